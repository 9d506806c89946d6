"""Tests that the gates of C, D2 and W, drills included, pass on each example cluster."""

import json

import pytest

from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR
from rke2_acceptance.lab.child_process import LabProcess
from selftests.session.suite import log_lines, suite, verdicts

pytestmark = pytest.mark.thorough

EVERYWHERE = {"C.1", "C.2", "C.4", "C.7", "D2.nodes", "D2.coredns", "D2.dns", "D2.sched"}
DRILLS = {"C.5", "C.6", "W-1", "W-2"}
TARGETS = {
    "load-balancer": {"C.6": "server-2", "W-1": "agent-1", "W-2": "agent-2"},
    "single-server": {},
    "hardened": {"C.6": "cp-2", "W-1": "worker-a", "W-2": "worker-b"},
    "split-roles": {"C.6": "api-2", "W-1": "agent-1", "W-2": "agent-2"},
    "dual-stack": {"C.5": "node1.example.com", "C.6": "node2.example.com"},
    "edge": {"W-1": "edge-agent-1", "W-2": "edge-agent-2"},
}


def read_log(reports):
    (log,) = reports.glob("*/apply-log.jsonl")
    return log_lines(reports, log.parent.name), verdicts(reports, log.parent.name)


@pytest.mark.parametrize("example", TARGETS)
def test_every_gate_that_applies_passes(tmp_path, example):
    result = suite(
        "--lab",
        f"--lab-inventory={EXAMPLES_DIR / example}.yaml",
        f"--reports={tmp_path}",
        "--authorize=ada",
        "-m",
        "gate_c or gate_d2 or gate_w",
    )
    assert result.status == 0, result.text
    lines, by_gate = read_log(tmp_path)
    assert set(by_gate.values()) == {"PASS"}, result.text
    assert by_gate.keys() >= EVERYWHERE
    assert ("D2.netpol" in by_gate) is (example != "single-server")
    assert DRILLS & by_gate.keys() == TARGETS[example].keys()
    begun = (line for line in lines if "machine" in line)
    assert {line["gate"]: line["host"] for line in begun} == TARGETS[example]


AGENTS_IN_TROUBLE = """
name: one agent depends on the first server, one is silent, and one is not Ready
faults:
  - node-needs-server: {node: agent-1, server: server-1}
  - node-needs-server: {node: agent-2, server: server-3}
  - lease-stale: agent-3
  - node-ready: agent-4
"""


def test_the_chosen_server_is_stopped_and_the_agents_that_fall_silent_are_named(tmp_path):
    inventory = tmp_path / "cluster.yaml"
    example = (EXAMPLES_DIR / "load-balancer.yaml").read_text()
    inventory.write_text(f"{example}admin_node: server-2\noutage_target: server-1\n")
    scenario = tmp_path / "scenario.yaml"
    scenario.write_text(AGENTS_IN_TROUBLE)
    options = f"--lab-inventory={inventory}", f"--scenario={scenario}", f"--reports={tmp_path}"
    result = suite("--lab", *options, "--authorize=ada", "--gate=C.6")
    lines, _ = read_log(tmp_path)
    (record,) = (line for line in lines if line.get("verdict") == "FAIL")
    assert result.status == 1, result.text
    assert record["summary"].startswith(
        "agent-1, agent-3 did not renew their Leases while server-1 was stopped"
    )
    assert record["facts"]["not exercised"] == ["the nodes that were not Ready (agent-4)"]


UNUSUAL = """
name: unusual
parts: [kube-vip]
stop_method: killall
admin_node: c
control_plane_taint: CriticalAddonsOnly=true:NoExecute
ssh: {user: root, sudo: false}
rke2: {prefix: /opt/rke2, data_dir: /data/rke2}
network: {vip: 192.0.2.10, cni: calico, domain: k8s.example.com}
nodes:
  - {name: a, role: server, address: a.example.com}
  - {name: b, role: server, address: b.example.com}
  - {name: c, role: server, address: c.example.com}
  - {name: w1, role: agent, address: w1.example.com}
  - {name: w2, role: agent, address: w2.example.com}
"""


@pytest.fixture
def unusual(tmp_path):
    """Provide the options that simulate a cluster whose nodes are known only by DNS name."""
    (tmp_path / "unusual.yaml").write_text(UNUSUAL)
    return f"--lab-inventory={tmp_path / 'unusual.yaml'}", f"--reports={tmp_path}"


def test_faults_are_found_and_the_holder_of_a_kube_vip_is_stopped(tmp_path, unusual):
    scenario = tmp_path / "scenario.yaml"
    faults = ["policies-ignored", {"node-cordoned": "w2"}]
    # RKE2's `node-name` lets a node's name differ from its host name, which must not stop C.6.
    replies = [{"host": "a", "command": "(^|[ ;(])hostname($|[ ;)])", "stdout": "ip-192-0-2-11\n"}]
    scenario.write_text(json.dumps({"name": "no room", "faults": faults, "replies": replies}))
    options = "--lab", *unusual, f"--scenario={scenario}", "--authorize=ada"
    # In one run, the failure of D2.netpol would keep W-1 from looking for room.
    drain = suite(*options, "--gate=W-1")
    result = suite(*options, "--gate=C.6,C.8,D2.dns,D2.netpol")
    lines, by_gate = read_log(tmp_path)
    problems = {gate: verdict for gate, verdict in by_gate.items() if verdict != "PASS"}
    assert problems == {"D2.netpol": "FAIL", "W-1": "BLOCKED"}, result.text
    assert "Calico does not enforce" in result.text
    assert "ip-192-0-2-11" in str(lines)
    assert "the pods of w1 have nowhere to go" in drain.text
    changes = {
        (line["host"], line["command"])
        for line in lines
        if "Type=oneshot" in str(line.get("command"))
    }
    assert {host for host, _ in changes} == {"a"}
    assert any(
        command.endswith("/data/rke2 /opt/rke2/bin/rke2-killall.sh") for _, command in changes
    )
    assert not any("sudo" in command for _, command in changes)


UNSAFE_TARGETS = """
name: no drill has a safe target
faults: [{volume-mounted: b}]
replies:
  - {host: a, command: '(^|[ ;(])hostname($|[ ;)])', stdout: "another-machine\\n"}
objects:
  - {kind: Node, name: a, merge: {status: {nodeInfo: {bootID: not-the-boot-of-this-machine}}}}
  - {kind: Node, name: w1, merge: {spec: {taints: [{key: gpu, effect: NoSchedule}]}}}
"""


def test_no_drill_starts_on_another_machine_with_volumes_or_on_a_tainted_agent(tmp_path, unusual):
    (tmp_path / "unusual.yaml").write_text(UNUSUAL.replace("kube-vip", "keepalived"))
    (tmp_path / "scenario.yaml").write_text(UNSAFE_TARGETS)
    options = f"--scenario={tmp_path / 'scenario.yaml'}", "--authorize=ada"
    # C.5 fails, which would keep the other drills of its run from looking at their targets.
    for gates in ("C.6,W-1", "C.5"):
        result = suite("--lab", *unusual, *options, f"--gate={gates}")
    lines, by_gate = read_log(tmp_path)
    problems = {gate: verdict for gate, verdict in by_gate.items() if verdict != "PASS"}
    assert problems == {"C.5": "FAIL", "C.6": "BLOCKED", "W-1": "BLOCKED"}, result.text
    summaries = {line["gate"]: line["summary"] for line in lines if "verdict" in line}
    assert "the machine's hostname is `another-machine`" in summaries["C.5"]
    assert "1 volume mounted" in summaries["C.6"]
    assert "w1 has the taint gpu:NoSchedule" in summaries["W-1"]
    assert not any("systemd-run" in str(line.get("command")) for line in lines)


def test_the_next_run_undoes_a_killed_drain_without_a_bastion(tmp_path, unusual):
    lab = LabProcess.start(unusual)
    try:
        options = f"--inventory={lab.inventory}", f"--reports={tmp_path}"
        killed = suite(
            *("-p", "selftests.drills.killing", *options, "--gate=W-1", "--authorize=ada"),
            KILL_GATE="W-1",
            KILL_AT="the fault is proved: done: w1",
            KILL_WITH="SIGKILL",
            KILL_NOTE=str(tmp_path / "note"),
        )
        assert killed.status == -9, killed.text
        next_run = suite(*options, "--gate=C.2")
        assert "w1 was uncordoned, and its units were removed" in next_run.text
        assert "keepalived" not in next_run.text
        assert "--release-lock" in next_run.text
        released = suite(*options, "--release-lock=ada: the run was killed")
        assert released.status == 0, released.text
    finally:
        lab.stop()
