"""What runs in the lab's containers beside measured outputs: nslookup and wget."""

import asyncio

import pytest

from rke2_acceptance.lab.api.builders import build_metadata
from rke2_acceptance.lab.components.pods.in_container import run_in_pod
from rke2_acceptance.lab.components.pods.objects import PodTemplate, build_pod
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Streams
from selftests.components.captured import captured
from selftests.lab.world import SEED, Said, world_at

FQDN = "kubernetes.default.svc.cluster.local"
BUSYBOX, BIND = "busybox:1.36", "registry.k8s.io/e2e-test-images/jessie-dnsutils:1.7"
CAPTURED = {each.command: each for each in captured("dns2.out")}


def put(world, image, name="client", address="10.64.3.200"):
    """A pod that runs on a worker."""
    shape = PodTemplate(name, "default", "rke-platform01", {"app": name}, None, "main", image)
    shape.address, shape.host_address = address, "10.72.0.41"
    world.objects.put(build_pod(world.seed, shape, SEED.created_at))
    return world.objects.get("Pod", "default", name)


def inside(world, pod, *argv):
    """Run a program in the pod."""
    shell = Shell.login(world, world.first_control_plane, layout.SSH_USER)
    streams = Streams()
    rc = asyncio.run(run_in_pod(shell, streams, pod, "main", list(argv)))
    return Said(rc, streams.out.decode(), streams.err.decode(), not shell.session.unsupported)


@pytest.mark.parametrize(("image", "prefix"), [(BUSYBOX, "busybox "), (BIND, "")])
def test_nslookup_as_measured_and_without_an_answer(image, prefix):
    world = world_at("d2")
    client = put(world, image)
    for name in (FQDN, "kubernetes.default", *(["kubernetes"] if image == BUSYBOX else [])):
        said, real = inside(world, client, "nslookup", name), CAPTURED[f"{prefix}nslookup {name}"]
        assert said == Said(
            real.rc, real.stdout.replace("127.0.0.53", layout.CLUSTER_DNS_IP), "", known=True
        )
    said = inside(world, client, "nslookup", "nope.default.svc.cluster.local")
    assert said.rc == 1
    assert "** server can't find nope.default.svc.cluster.local: NXDOMAIN\n" in said.out
    for each in world.objects.select("Pod", "kube-system", {"k8s-app": "kube-dns"}):
        world.objects.delete("Pod", "kube-system", each["metadata"]["name"])
    said = inside(world, client, "nslookup", FQDN)
    assert (said.rc, said.out) == (1, ";; connection timed out; no servers could be reached\n\n")


def make(world, kind, **spec):
    metadata = build_metadata("web", kind, SEED.created_at, namespace="default")
    world.objects.put({"kind": kind, "metadata": metadata, "spec": spec})


def policy(world, **spec):
    make(world, "NetworkPolicy", policyTypes=["Ingress"], **spec)


def fetch(world, client, url="http://web"):
    return inside(world, client, "wget", "-qO-", "--timeout=1", url)


def test_wget_obeys_names_services_and_policies():
    world = world_at("d2")
    client = put(world, BUSYBOX)
    assert fetch(world, client).err == "wget: bad address 'web'\n"
    ports = [{"port": 80, "targetPort": 80}]
    make(world, "Service", clusterIP="10.68.9.9", ports=ports, selector={"app": "web"})
    refused = "wget: can't connect to remote host (10.68.9.9): Connection refused\n"
    assert fetch(world, client).err == refused
    put(world, "nginx:1.27", "web", "10.64.3.201")
    reached = fetch(world, client)
    assert (reached.rc, reached.err) == (0, "")
    assert "Welcome to nginx!" in reached.out
    assert fetch(world, client, "http://10.64.3.201").out == reached.out
    assert "10.64.3.201): Connection refused" in fetch(world, client, "http://10.64.3.201:81").err

    policy(world, podSelector={})
    denied = fetch(world, client)
    assert (denied.rc, denied.out, denied.err) == (1, "", "wget: download timed out\n")
    verdicts = [(each.verdict, each.reason) for each in world.flows.events]
    assert verdicts[-1] == ("DROPPED", "POLICY_DENIED")
    assert ("FORWARDED", "") in verdicts

    allowed = {"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}
    policy(world, podSelector={"matchLabels": {"app": "web"}}, ingress=[allowed])
    assert fetch(world, client).rc == 0
    stranger = {"from": [{"podSelector": {"matchLabels": {"app": "other"}}}]}
    policy(world, podSelector={}, ingress=[stranger])
    assert fetch(world, client).rc == 1
    policy(world, podSelector={"matchLabels": {"app": "other"}})
    assert fetch(world, client).rc == 0

    said = inside(world, client, "wget", "--tries=1", "http://web")
    assert (said.rc, said.known) == (1, False)
    assert said.err == "wget: unrecognized option '--tries'\n"
