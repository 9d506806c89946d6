"""Tests of the workers' setup and of the gates that the lab runs on them."""

import json
from pathlib import Path
from string import Template

import pytest
import yaml

from machines import (
    ceph_routing,
    cluster,
    dirs,
    expectations,
    gateway,
    gateway_plan,
    lab,
    render,
    topology,
    workers,
    workstation,
)
from machines import inventory as lab_inventory
from machines.dirs import PROJECT_ROOT
from machines.errors import LabError
from machines.pki import CertificatePair
from machines.worker_faults import NEVER_TERMINATES_ANNOTATION
from rke2_acceptance.cluster.inventory import loader as inventory_file
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.components.pods import system_components
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.gates import Phase, list_phase_gates
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import GateRecord, LineKind
from rke2_acceptance.records.applylog.state.valid_records import get_line_identity
from rke2_acceptance.session.order.prerequisites import describe_unsatisfied
from selftests.machines import unasked

_MANIFESTS = Path(workers.__file__).parent / "manifests"


def _objects(name):
    values = {"dns": "10.68.0.10", "coredns": "1.13.1", "cilium": "1.20.1"}
    text = Template((_MANIFESTS / f"{name}.yaml").read_text()).substitute(values)
    return list(yaml.safe_load_all(text))


def test_the_stuck_pod_is_on_the_drained_worker_and_kwok_leaves_it():
    (deployment,) = _objects("stuck")
    selector = deployment["spec"]["template"]["spec"]["nodeSelector"]
    assert selector == {"kubernetes.io/hostname": topology.WORKERS[0].name}
    stages = yaml.safe_load_all((PROJECT_ROOT / "machines/guest/files/kwok.yaml").read_text())
    (deletion,) = [stage for stage in stages if stage["metadata"]["name"] == "pod-delete"]
    key = f'.metadata.annotations["{NEVER_TERMINATES_ANNOTATION}"]'
    conditions = deletion["spec"]["selector"]["matchExpressions"]
    assert {"key": key, "operator": "DoesNotExist"} in conditions


@pytest.mark.parametrize(
    "component",
    [
        *(
            system_components.COREDNS,
            system_components.COREDNS_AUTOSCALER,
            system_components.METRICS_SERVER,
        ),
        *(
            system_components.CILIUM_OPERATOR,
            system_components.HUBBLE_RELAY,
            system_components.CILIUM_AGENT,
        ),
    ],
    ids=lambda component: component.name,
)
def test_every_component_of_d2_has_enough_replicas(component):
    label, name = component.label, component.hint.split()[-1]
    matches = [
        item
        for manifest in ("rke2", "placeholders", "cilium")
        for item in _objects(manifest)
        if item["metadata"]["name"] == name
    ]
    (workload,) = [item for item in matches if item["kind"] in {"Deployment", "DaemonSet"}]
    spec = workload["spec"]
    assert spec["template"]["metadata"]["labels"][label.key] == label.value
    assert workload["kind"] == "DaemonSet" or spec.get("replicas", 1) >= component.min_pods


def test_only_cilium_s_agents_run_on_a_cordoned_node():
    manifests = ("rke2", "placeholders", "cilium", "workload")
    objects = [item for manifest in manifests for item in _objects(manifest)]
    templates = {
        item["metadata"]["name"]: item["spec"]["template"]["spec"]
        for item in objects
        if "template" in item.get("spec", {})
    }
    tolerant = [
        name
        for name, pod in templates.items()
        if {"operator": "Exists"} in pod.get("tolerations", ())
    ]
    assert tolerant == ["cilium"]


def test_a_worker_joins_through_the_vip_with_its_label_and_no_taint():
    config = yaml.safe_load(render.render_agent_config("f" * 32))
    assert config == {
        "server": "https://10.72.0.20:9345",
        "token": "f" * 32,
        "node-label": ["wetopi.io/role=platform"],
    }


@pytest.mark.parametrize(
    ("printed", "resolves"),
    [
        ("Server:\t\t10.68.0.10\nAddress:\t10.68.0.10#53\n\nName:\tx\nAddress: 10.68.0.1\n", True),
        ("Server:\t\t10.68.0.10\nAddress:\t10.68.0.10#53\n\n** server can't find x\n", False),
        (";; communications error to 10.68.0.10#53: connection refused\n", False),
    ],
)
def test_the_resolver_address_is_not_mistaken_for_a_result(printed, monkeypatch, *, resolves):
    class Done:
        stdout = printed

    monkeypatch.setattr(workers.Container, "run", lambda *_: Done())
    assert bool(workers.check_dns_resolves()) is not resolves


def _node(name, *, ready="True", **spec):
    worker = name.startswith("rke-platform")
    key, effect = "node-role.kubernetes.io/control-plane", "NoSchedule"
    taints = [] if worker else [{"key": key, "value": "true", "effect": effect}]
    return {
        "metadata": {"name": name, "labels": {"wetopi.io/role": "platform"} if worker else {}},
        "spec": {"taints": taints, "podCIDRs": ["10.64.0.0/24"], **spec},
        "status": {"conditions": [{"type": "Ready", "status": ready}]},
    }


_NODES = [_node(item.name) for item in (*topology.CONTROL_PLANES, *topology.WORKERS)]
_TAINT = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}


@pytest.mark.parametrize(
    ("nodes", "expected_problem"),
    [
        (_NODES, None),
        (_NODES[:5], "rke-platform03 is not registered"),
        ([*_NODES[:5], _node("rke-platform03", ready="Unknown")], "Unknown"),
        ([*_NODES[:5], _node("rke-platform03", taints=[_TAINT])], "unschedulable"),
        ([_node("rke-cp01", taints=[]), *_NODES[1:]], "rke-cp01"),
    ],
)
def test_an_unhealthy_node_is_reported(nodes, expected_problem, monkeypatch):
    def kubectl(*arguments, **_):
        return json.dumps({"items": nodes if "nodes" in arguments else []})

    monkeypatch.setattr(cluster, "kubectl", kubectl)
    monkeypatch.setattr(cluster, "get_unit_state", lambda *_: "active")
    monkeypatch.setattr(workers, "check_dns_resolves", list)
    problems = workers.check_workers_healthy()
    assert len(problems) == (expected_problem is not None)
    assert expected_problem is None or expected_problem in problems[0]


def test_a_healthy_lab_advances_without_being_recreated(state, monkeypatch):
    calls: list[str] = []

    class Built:
        lowerdir = "layers"

    def reach(phase):
        lab.LabState(phase, "layers", CertificatePair("certificate", "key")).save()
        return phase

    def boot(_, **__):
        calls.append("boot")
        return reach(topology.Phase.ZERO)

    def apply(phase):
        calls.append(f"apply {phase}")
        return reach(min(phase, topology.Phase.C))

    token = dirs.make_private_dir(state) / workstation.NODE_TOKEN_PATH
    token.parent.mkdir(parents=True)
    token.write_text("secret\n")
    monkeypatch.setattr(lab, "build_layers", lambda **_: Built)
    monkeypatch.setattr(lab, "boot_machines", boot)
    monkeypatch.setattr(lab, "_apply_control_planes", apply)
    monkeypatch.setattr(lab, "stop_lab", lambda: calls.append("down"))
    monkeypatch.setattr(lab, "check_lab_healthy", lambda _: [])
    monkeypatch.setattr(workers, "join_workers", lambda token, **_: calls.append(f"join {token}"))
    for module, name, step in (
        (ceph_routing, "create_bastion_checkout", "checkout"),
        (gateway_plan, "prepare_gateway_plan", "plan"),
        (lab, "_start_ceph", "monitor"),
        (gateway, "attach_ceph_interface", "leg"),
        (ceph_routing, "enable_ceph_routing", "flip"),
        (gateway, "configure_ceph_routing", "configure"),
    ):
        monkeypatch.setattr(module, name, lambda *_, step=step: calls.append(step))
    joining = ["join secret", "checkout", "plan"]
    routing = ["monitor", "leg", "flip", "configure"]
    assert lab.get_current_phase() is None
    for phase, steps in (
        (topology.Phase.ZERO, ["down", "boot"]),
        (topology.Phase.ZERO, []),
        (topology.Phase.C, ["apply c"]),
        (topology.Phase.D, joining),
        (topology.Phase.D, []),
        (topology.Phase.F, routing),
        (topology.Phase.F, []),
        (topology.Phase.D, ["down", "boot", "apply d", *joining]),
        (topology.Phase.C, ["down", "boot", "apply c"]),
        (topology.Phase.F, [*joining, *routing]),
        (topology.Phase.B, ["down", "boot", "apply b"]),
        (topology.Phase.F, ["down", "boot", "apply f", *joining, *routing]),
    ):
        calls.clear()
        lab.start_lab(phase)
        assert (calls, lab.get_current_phase()) == (steps, phase)


def test_the_images_are_the_real_cluster_s(tmp_path):
    path = tmp_path / "inventory.yaml"
    path.write_text(
        lab_inventory.render_inventory(
            key="key",
            known_hosts="hosts",
            workstation_paths={"node_token": "token"},
            commits={"docs": "5740404"},
            group_vars={"vip": "rke2_api_vip"},
            versions={"rke2": topology.RKE2_VERSION},
        )
    )
    lab_cluster, real = (
        inventory_file.load_inventory(path),
        # This copy of the real inventory also lists the paths that have defaults.
        inventory_file.load_inventory(PROJECT_ROOT / "selftests/kept/inventory-0.8.yaml"),
    )
    assert lab_cluster.images.items() <= real.images.items()
    assert lab_cluster.operations.items() <= real.operations.items()


def test_each_gate_of_d2_is_run_or_listed_as_unsupported():
    listed = [*expectations.SUPPORTED_D2_GATES, *expectations.UNSUPPORTED_D2_GATES]
    assert sorted(listed) == sorted(gate.id for gate in list_phase_gates(Phase.D2))


def test_an_unsupported_gate_is_never_recorded_as_passed(tmp_path):
    Ledger.open(tmp_path, "c").append(LineKind.IDENTITY, identity="a" * 64)
    unasked.record(tmp_path, "c", ["E.2", "D2.status"])
    lines = [line for line in Ledger.open(tmp_path, "c").lines() if line.kind is LineKind.GATE]
    records = [GateRecord.from_line(line) for line in lines]
    assert [record.key for record in records] == ["E.2", "D2.status"]
    for record in records:
        assert record.verdict is Verdict.ATTESTED
        assert record.identity == "a" * 64
        assert "not run" in record.summary


def test_unsupported_gates_satisfy_prerequisites_only_with_the_plugin(monkeypatch):
    names = [*expectations.UNSUPPORTED_E_GATES, *expectations.UNSUPPORTED_D2_GATES]
    recorded = dict.fromkeys(names, Verdict.ATTESTED)
    assert describe_unsatisfied(names, recorded)
    monkeypatch.setattr(gates, "_BY_ID", dict(gates._BY_ID))
    unasked.pytest_configure()
    assert describe_unsatisfied(names, recorded) == []
    assert describe_unsatisfied(["D.1"], {"D.1": Verdict.ATTESTED}) == ["D.1 (ATTESTED)"]


def test_nothing_is_recorded_for_an_unknown_cluster(tmp_path):
    with pytest.raises(ValueError, match="knows no cluster"):
        unasked.record(tmp_path, "c", ["E.2"])
    assert not any(get_line_identity(line) for line in Ledger.open(tmp_path, "c").lines())


def test_a_worker_without_workload_pods_is_reported(monkeypatch):
    pods = [{"spec": {"nodeName": name}} for name in ("rke-platform01", "rke-platform03")]
    monkeypatch.setattr(cluster, "kubectl", lambda *_, **__: json.dumps({"items": pods}))
    monkeypatch.setattr(workers, "check_workers_healthy", list)
    with pytest.raises(LabError, match=r"scheduled on rke-platform02$"):
        workers.spread_workload()
