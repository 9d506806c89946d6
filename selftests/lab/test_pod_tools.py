"""Tests of nslookup and wget in the lab's containers, compared with captures."""

import asyncio

import pytest

from rke2_acceptance.lab.api.objects import build_metadata
from rke2_acceptance.lab.components.pods.in_container import run_in_pod
from rke2_acceptance.lab.components.pods.objects import PodTemplate, build_pod
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Streams
from selftests.components.captured import load_captures
from selftests.lab.world import SEED, CommandResult, world_at

FQDN = "kubernetes.default.svc.cluster.local"
BUSYBOX, BIND = "busybox:1.36", "registry.k8s.io/e2e-test-images/jessie-dnsutils:1.7"
CAPTURED = {pod.command: pod for pod in load_captures("dns2.out")}


def add_pod(world, image, name="client", address="10.64.3.200"):
    """Add a running pod on a worker and return it."""
    template = PodTemplate(name, "default", "rke-platform01", {"app": name}, None, "main", image)
    template.address, template.host_address = address, "10.72.0.41"
    world.objects.put(build_pod(world.seed, template, SEED.created_at))
    return world.objects.get("Pod", "default", name)


def exec_in_pod(world, pod, *argv):
    """Run a program in the pod."""
    shell = Shell.login(world, world.first_control_plane, "ubuntu")
    streams = Streams()
    rc = asyncio.run(run_in_pod(shell, streams, pod, "main", list(argv)))
    return CommandResult(
        rc, streams.out.decode(), streams.err.decode(), not shell.session.unsupported
    )


@pytest.mark.parametrize(("image", "prefix"), [(BUSYBOX, "busybox "), (BIND, "")])
def test_nslookup_matches_the_captures_and_times_out_without_dns(image, prefix):
    world = world_at("d2")
    client = add_pod(world, image)
    for name in (FQDN, "kubernetes.default", *(["kubernetes"] if image == BUSYBOX else [])):
        result, real = (
            exec_in_pod(world, client, "nslookup", name),
            CAPTURED[f"{prefix}nslookup {name}"],
        )
        assert result == CommandResult(
            real.rc, real.stdout.replace("127.0.0.53", "10.68.0.10"), "", known=True
        )
    result = exec_in_pod(world, client, "nslookup", "nope.default.svc.cluster.local")
    assert result.rc == 1
    assert "** server can't find nope.default.svc.cluster.local: NXDOMAIN\n" in result.out
    for pod in world.objects.select("Pod", "kube-system", {"k8s-app": "kube-dns"}):
        world.objects.delete("Pod", "kube-system", pod["metadata"]["name"])
    result = exec_in_pod(world, client, "nslookup", FQDN)
    assert (result.rc, result.out) == (
        1,
        ";; connection timed out; no servers could be reached\n\n",
    )


def add_object(world, kind, **spec):
    metadata = build_metadata("web", kind, SEED.created_at, namespace="default")
    world.objects.put({"kind": kind, "metadata": metadata, "spec": spec})


def set_policy(world, **spec):
    add_object(world, "NetworkPolicy", policyTypes=["Ingress"], **spec)


def fetch(world, client, url="http://web"):
    return exec_in_pod(world, client, "wget", "-qO-", "--timeout=1", url)


def test_wget_obeys_names_services_and_policies():
    world = world_at("d2")
    client = add_pod(world, BUSYBOX)
    assert fetch(world, client).err == "wget: bad address 'web'\n"
    ports = [{"port": 80, "targetPort": 80}]
    add_object(world, "Service", clusterIP="10.68.9.9", ports=ports, selector={"app": "web"})
    refused = "wget: can't connect to remote host (10.68.9.9): Connection refused\n"
    assert fetch(world, client).err == refused
    add_pod(world, "nginx:1.27", "web", "10.64.3.201")
    reached = fetch(world, client)
    assert (reached.rc, reached.err) == (0, "")
    assert "Welcome to nginx!" in reached.out
    assert fetch(world, client, "http://10.64.3.201").out == reached.out
    assert "10.64.3.201): Connection refused" in fetch(world, client, "http://10.64.3.201:81").err

    set_policy(world, podSelector={})
    denied = fetch(world, client)
    assert (denied.rc, denied.out, denied.err) == (1, "", "wget: download timed out\n")
    verdicts = [(event.verdict, event.reason) for event in world.flows.events]
    assert verdicts[-1] == ("DROPPED", "POLICY_DENIED")
    assert ("FORWARDED", "") in verdicts

    allowed = {"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}
    set_policy(world, podSelector={"matchLabels": {"app": "web"}}, ingress=[allowed])
    assert fetch(world, client).rc == 0
    other_app = {"from": [{"podSelector": {"matchLabels": {"app": "other"}}}]}
    set_policy(world, podSelector={}, ingress=[other_app])
    assert fetch(world, client).rc == 1
    set_policy(world, podSelector={"matchLabels": {"app": "other"}})
    assert fetch(world, client).rc == 0

    result = exec_in_pod(world, client, "wget", "--tries=1", "http://web")
    assert (result.rc, result.known) == (1, False)
    assert result.err == "wget: unrecognized option '--tries'\n"
