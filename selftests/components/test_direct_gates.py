"""Tests of what the gates that use `host` and `kube` have in common."""

import inspect
import json
import subprocess
import sys
from annotationlib import Format
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.transport import lazy_kubernetes
from rke2_acceptance.cluster.transport.api_client import BastionApiClient
from rke2_acceptance.cluster.transport.gate_reader import GateReader
from rke2_acceptance.cluster.transport.host import ClusterHost
from rke2_acceptance.procedures.gates import Phase, get_gate
from selftests.components.gate_runner import FixtureClient, load_gate_functions, run_gate
from selftests.components.joined import (
    KUBECONFIG,
    LIST_NODES,
    SIZE_OF_KUBECONFIG,
    STAT_KUBECONFIG,
    WORKERS,
    build_joined_world,
    not_found_response,
    pod_object,
)
from selftests.components.world import ROOT, Reply
from selftests.passed import pass_all_before

WORKER = WORKERS[0]
world = pytest.fixture(build_joined_world, name="world")


def test_exactly_the_gates_that_read_directly_describe_their_reads():
    for gate_id, test in load_gate_functions().items():
        fixtures = inspect.signature(test, annotation_format=Format.STRING).parameters.keys() & {
            "host",
            "get_host",
            "kube",
        }
        assert bool(fixtures) == bool(get_gate(gate_id).reads), gate_id


@pytest.mark.thorough
def test_phases_b_and_c_do_not_import_the_kubernetes_client(tmp_path):
    reports = pass_all_before(tmp_path, Phase.C)
    script = (
        "import sys, pytest\n"
        f"assert pytest.main(['--lab', '--reports={reports}', '--gate=B.2,C.3']) == 0\n"
        "assert 'kubernetes' not in sys.modules\n"
    )
    subprocess.run([sys.executable, "-c", script], cwd=ROOT, check=True, timeout=120)


def test_the_kubeconfig_takes_two_commands_in_the_nodes_own_data_directory(world):
    paths = Rke2Paths(data_dir="/srv/rke2")
    nodes = tuple(replace(node, paths=paths) for node in world.cluster.nodes)
    world.cluster = replace(world.cluster, nodes=nodes)
    for command in (STAT_KUBECONFIG, SIZE_OF_KUBECONFIG):
        moved = command.replace("/var/lib/rancher/rke2", "/srv/rke2")
        world.say(WORKER, moved, *world.replies.pop((WORKER, command)))
    run_gate(world, "D.4", WORKER).expect("PASS")
    assert len(world.sent) == 2


def test_a_gate_that_polls_a_file_sees_it_change(world):
    client = FixtureClient(world)
    reader = GateReader(client)
    host = ClusterHost(client, WORKER, get_reader=lambda: reader)
    file = host.file(KUBECONFIG)
    with host.sudo():
        assert file.mode == 0o600
        world.say(WORKER, STAT_KUBECONFIG, Reply("644 root root regular file\n"))
        assert file.mode == 0o644


def build_core_api(world):
    client = FixtureClient(world)
    reader = GateReader(client)
    kube = BastionApiClient(
        client, may_change=lambda: False, register_secret=str, get_reader=lambda: reader
    )
    return lazy_kubernetes.CoreV1Api(kube)


def test_only_the_first_read_takes_the_result_that_an_observer_has(world):
    core = build_core_api(world)
    Nodes(world.cluster, world).via_api()
    del world.nodes[WORKER]
    assert len(core.list_node().items) == 6
    assert len(core.list_node().items) == 5


def test_a_gate_can_catch_a_missing_object_as_usual(world):
    with pytest.raises(lazy_kubernetes.ApiException) as caught:
        build_core_api(world).read_node("nobody")
    assert caught.value.status == 404


@pytest.mark.parametrize("body", ["null", "{}", '{"spec": {}}', '{"kind": "Status", "spec": {}}'])
def test_something_other_than_a_node_is_not_a_node_without_taints(world, body):
    world.bodies[f"{LIST_NODES}/{WORKER}"] = Reply(body)
    run_gate(world, "D.6", WORKER).expect("UNKNOWN", "could not be parsed")


@pytest.mark.parametrize("gate", ["D.2", "D2.labels"])
def test_every_node_with_a_wrong_label_is_named(world, gate):
    del world.nodes["rke-platform01"]
    world.nodes["rke-platform02"]["metadata"]["labels"] = {"wetopi.io/role": "platform "}
    world.nodes["rke-cp01"]["metadata"]["labels"] = {"wetopi.io/role": "platform"}
    run_gate(world, gate).expect(
        "FAIL",
        "rke-platform01 is not registered",
        "rke-platform02: wetopi.io/role is 'platform ', expected 'platform'; next: ",
        "rke-cp01: wetopi.io/role is 'platform', expected only on workers; next: ",
    )


@pytest.mark.parametrize("gate", ["D.2", "D2.labels"])
def test_a_joined_worker_is_to_be_added_to_the_inventory(world, gate):
    world.nodes["rke-platform04"] = node = json.loads(json.dumps(world.nodes["rke-platform03"]))
    node["metadata"]["name"] = "rke-platform04"
    run_gate(world, gate).expect(
        "FAIL",
        "rke-platform04 has the worker label, but is not in the inventory",
        "if you have joined rke-platform04, add it to `nodes` in the inventory",
    )


def test_a_missing_namespace_fails_with_advice(world):
    status, body = not_found_response("platform")
    world.bodies["/api/v1/namespaces/platform"] = Reply(json.dumps(body), rc=status)
    run_gate(world, "G.8").expect("FAIL", "no namespaces/platform", "CreateNamespace=true")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda world: world.remove("csi-0"), "component=provisioner"),
        (lambda world: world.remove("csi-1"), f"no pod on {WORKER}"),
        (lambda world: world.copy("csi-1", "twin"), f"2 pods on {WORKER}"),
        (lambda world: world.pod("csi-0")["status"].update(phase="Pending"), "`csi-0`"),
        (lambda world: world.pod("csi-4")["status"].update(phase="Pending"), "`csi-4`"),
        (lambda world: world.pod("csi-4")["spec"].update(nodeName="x"), "not in the inventory"),
    ],
)
def test_a_missing_or_unready_csi_pod_fails(world, change, message):
    for number, node in enumerate((WORKER, *WORKERS, "rke-cp01")):
        labels = {"app": "ceph-csi-rbd", "component": "nodeplugin" if number else "provisioner"}
        world.pods.append(pod_object(f"csi-{number}", node, labels))
    run_gate(world, "F2.pods").expect("PASS")
    change(world)
    run_gate(world, "F2.pods").expect("FAIL", message, "next: ")


@pytest.mark.thorough
def test_the_csi_node_plugin_may_have_another_name(world):
    for number, node in enumerate((WORKER, *WORKERS)):
        labels = {"app": "ceph-csi-rbd", "component": "mounter" if number else "provisioner"}
        kind = "DaemonSet" if number else "ReplicaSet"
        pod = pod_object(f"csi-{number}", node, labels)
        owner = {"apiVersion": "apps/v1", "kind": kind, "name": "csi", "uid": "1"}
        pod["metadata"]["ownerReferences"] = [owner]
        world.pods.append(pod)
    run_gate(world, "F2.pods").expect("PASS")
    world.remove("csi-1")
    run_gate(world, "F2.pods").expect("FAIL", f"no pod on {WORKER}")
