"""Tests of the gates that check how workers joined: D.1 to D.4, D.6 and D2.labels."""

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.joined import (
    CP_TAINT,
    LIST_NODES,
    SIZE_OF_KUBECONFIG,
    STAT_KUBECONFIG,
    WORKERS,
    build_joined_world,
    show,
)
from selftests.components.world import Reply

WORKER = "rke-platform02"
LABEL = "wetopi.io/role"
PER_WORKER = ("D.1", "D.4", "D.6")
CLUSTER_WIDE = ("D.2", "D.3", "D2.labels")


@pytest.mark.parametrize("gate", [*PER_WORKER, *CLUSTER_WIDE])
def test_a_healthy_cluster_passes_at_once(gate):
    outcome = run_gate(build_joined_world(), gate, WORKER if gate in PER_WORKER else "")
    assert (outcome.verdict, outcome.waited) == ("PASS", 0.0), outcome.text


@pytest.mark.parametrize("gate", ["D.1", "D.6", *CLUSTER_WIDE])
@pytest.mark.parametrize(
    "body",
    [
        Reply(silent="no answer within 20 s"),
        Reply('{"kind":"Status","reason":"Forbidden","message":"no"}', rc=403),
        Reply('{"kind":"Status","message":"page not found"}', rc=404),
        Reply('{"kind":"PodList","items":[{}]}'),
        Reply(raw=b"\xff"),
    ],
)
def test_failed_api_request_is_unknown(gate, body):
    world = build_joined_world()
    world.bodies = {LIST_NODES: body, f"{LIST_NODES}/{WORKER}": body}
    outcome = run_gate(world, gate, WORKER if gate in PER_WORKER else "")
    assert (outcome.verdict, outcome.waited) == ("UNKNOWN", 0.0)


@pytest.mark.parametrize(
    ("addresses", "verdict", "waited"),
    [
        (["10.72.0.42"], "PASS", 0),
        (["10.72.0.42", "fd00::42"], "PASS", 0),
        (["10.72.0.4"], "FAIL", 0),
        (["10.72.0.142"], "FAIL", 0),
        (["10.72.0.42", "192.168.1.1"], "FAIL", 0),
        ([], "FAIL", 600),
        (["fd00::42"], "FAIL", 600),
        (["here"], "UNKNOWN", 0),
    ],
)
def test_the_address_is_the_inventorys(addresses, verdict, waited):
    world = build_joined_world()
    world.nodes[WORKER]["status"]["addresses"] = [
        {"type": "InternalIP", "address": address} for address in addresses
    ] + [{"type": "ExternalIP", "address": "192.0.2.1"}]
    outcome = run_gate(world, "D.1", WORKER)
    assert (outcome.verdict, outcome.waited) == (verdict, waited), outcome.text


def test_a_worker_that_is_late_is_waited_for():
    world = build_joined_world()
    late = world.nodes.pop(WORKER)
    world.unit(WORKER, ActiveState="activating", SubState="start")

    def arrive(world, now):
        if now >= 580:
            world.nodes[WORKER] = late
            world.unit(WORKER)

    world.happens = arrive
    outcome = run_gate(world, "D.1", WORKER)
    assert (outcome.verdict, outcome.waited) == ("PASS", 580), outcome.text


@pytest.mark.parametrize("name", ["rke-platform2", "RKE-PLATFORM02", "rke-platform02.local"])
def test_a_worker_under_another_name_is_not_registered(name):
    world = build_joined_world()
    world.nodes[name] = world.nodes.pop(WORKER)
    outcome = run_gate(world, "D.1", WORKER)
    assert (outcome.verdict, outcome.waited) == ("FAIL", 600)
    assert "rke-platform02 is not registered under that name" in outcome.text[:400]
    assert "for 10.72.0.42 under another name" in outcome.text[:400]


@pytest.mark.parametrize(
    ("reply", "verdict", "waited"),
    [
        ({"LoadState": "not-found", "ActiveState": "inactive", "SubState": "dead"}, "FAIL", 0),
        ({"ActiveState": "failed", "SubState": "failed"}, "FAIL", 600),
        ({"ActiveState": "activating", "SubState": "auto-restart"}, "FAIL", 600),
        ({"ActiveState": "inactive", "SubState": "dead"}, "FAIL", 600),
    ],
)
def test_the_agent_must_be_active(reply, verdict, waited):
    world = build_joined_world()
    world.unit(WORKER, **reply)
    outcome = run_gate(world, "D.1", WORKER)
    assert (outcome.verdict, outcome.waited) == (verdict, waited), outcome.text
    assert "rke2-agent.service" in outcome.text[:400]


def test_unreachable_agent_is_unknown():
    world = build_joined_world()
    world.say(WORKER, show(WORKER), Reply(silent=f"{WORKER}: no answer within 15 s"))
    assert run_gate(world, "D.1", WORKER).verdict == "UNKNOWN"


@pytest.mark.thorough
@pytest.mark.parametrize("gate", ["D.2", "D2.labels"])
@pytest.mark.parametrize(
    ("name", "labels", "verdict"),
    [
        (WORKER, {LABEL: "platform", "other": "platform"}, "PASS"),
        (WORKER, {LABEL: "platform2"}, "FAIL"),
        (WORKER, {LABEL: "Platform"}, "FAIL"),
        (WORKER, {LABEL: ""}, "FAIL"),
        (WORKER, {"wetopi.io/roles": "platform"}, "FAIL"),
        (WORKER, {}, "FAIL"),
        ("rke-cp02", {LABEL: "platform"}, "FAIL"),
        ("rke-cp02", {LABEL: "control"}, "PASS"),
        ("foreign", {LABEL: "platform"}, "FAIL"),
        ("foreign", {}, "PASS"),
        (WORKER, {LABEL: 1}, "UNKNOWN"),
    ],
)
def test_the_label_is_exact_and_on_exactly_the_workers(gate, name, labels, verdict):
    world = build_joined_world()
    if name == "foreign":
        world.nodes[name] = {"metadata": {"name": name}}
    world.nodes[name]["metadata"]["labels"] = labels
    outcome = run_gate(world, gate)
    assert outcome.verdict == verdict, outcome.text
    if verdict == "FAIL":
        assert name in outcome.text


@pytest.mark.parametrize("gate", ["D.2", "D2.labels"])
def test_a_worker_that_is_missing_has_no_label(gate):
    world = build_joined_world()
    del world.nodes[WORKER]
    assert run_gate(world, gate).verdict == "FAIL"
    world.nodes.clear()
    assert run_gate(world, gate).verdict == "FAIL"


OTHER = {"key": "CriticalAddonsOnly", "value": "true", "effect": "NoExecute"}


@pytest.mark.parametrize(
    ("taints", "verdict"),
    [
        ([CP_TAINT], "PASS"),
        ([OTHER, CP_TAINT | {"timeAdded": "2026-11-30T12:00:00Z"}], "PASS"),
        ([OTHER], "FAIL"),
        ([], "FAIL"),
        ([CP_TAINT | {"effect": "NoExecute"}], "PASS"),
        ([CP_TAINT | {"effect": "PreferNoSchedule"}], "FAIL"),
        ([CP_TAINT | {"value": ""}], "PASS"),
        ([CP_TAINT | {"value": "True"}], "PASS"),
        ([CP_TAINT | {"key": "node-role.kubernetes.io/master"}], "FAIL"),
        ([{"key": "x"}], "UNKNOWN"),
    ],
)
def test_each_control_plane_has_the_taint_or_an_equivalent_one(taints, verdict):
    world = build_joined_world()
    world.taint("rke-cp03", *taints)
    outcome = run_gate(world, "D.3")
    assert outcome.verdict == verdict, outcome.text
    if verdict == "FAIL":
        assert outcome.text.startswith("rke-cp03: its taints are ")
        assert "expected node-role.kubernetes.io/control-plane=true:NoSchedule" in outcome.text


def test_a_control_plane_that_is_missing_has_no_taint():
    world = build_joined_world()
    del world.nodes["rke-cp01"]
    assert run_gate(world, "D.3").verdict == "FAIL"


@pytest.mark.parametrize(
    ("reply", "verdict"),
    [
        (Reply("600 root root regular file\n"), "PASS"),
        (Reply("600 root adm regular file\n"), "PASS"),
        (Reply("600 root root regular empty file\n"), "FAIL"),
        (Reply("777 root root symbolic link\n"), "FAIL"),
        (Reply("600 root root directory\n"), "FAIL"),
        (Reply("600 ubuntu root regular file\n"), "FAIL"),
        (Reply("640 root root regular file\n"), "FAIL"),
        (Reply("400 root root regular file\n"), "PASS"),
        (Reply("4600 root root regular file\n"), "FAIL"),
        (
            Reply(
                rc=1,
                stderr="stat: cannot statx '/var/lib/rancher/rke2/agent/kubelet.kubeconfig': "
                "No such file or directory\n",
            ),
            "FAIL",
        ),
        (Reply(rc=1, stderr="stat: cannot statx 'x': Permission denied\n"), "UNKNOWN"),
        (Reply(rc=1, stderr="sudo: a password is required\n"), "UNKNOWN"),
        (Reply(silent="rke-platform02: no answer within 15 s"), "UNKNOWN"),
        (Reply(""), "UNKNOWN"),
        (Reply("root root 600 regular file\n"), "UNKNOWN"),
    ],
)
def test_kubeconfig_must_be_private_to_root(reply, verdict):
    world = build_joined_world()
    world.say(WORKER, STAT_KUBECONFIG, reply)
    world.say(WORKER, "sudo -n /bin/sh -c true", reply)
    world.say(WORKER, SIZE_OF_KUBECONFIG, Reply("0\n" if "empty" in reply.stdout else "464\n"))
    outcome = run_gate(world, "D.4", WORKER)
    assert outcome.verdict == verdict, outcome.text
    assert WORKER in outcome.text or verdict == "PASS"
    assert run_gate(world, "D.4", WORKERS[0]).verdict == "PASS"


@pytest.mark.parametrize(
    "taint",
    [
        {"key": "node.cilium.io/agent-not-ready", "effect": "NoExecute"},
        {"key": "node.kubernetes.io/disk-pressure", "effect": "NoSchedule"},
        {"key": "dedicated", "value": "x", "effect": "PreferNoSchedule"},
    ],
)
def test_permanent_taint_fails_and_temporary_taint_passes(taint):
    world = build_joined_world()
    world.taint(WORKER, taint)
    outcome = run_gate(world, "D.6", WORKER)
    assert (outcome.verdict, outcome.waited) == ("FAIL", 600)
    assert f"{WORKER} has the taint {taint['key']}" in outcome.text[:400]

    def remove_taint_later(world, now):
        world.taint(WORKER, *([taint] if now < 500 else []))

    world.happens = remove_taint_later
    outcome = run_gate(world, "D.6", WORKER)
    assert (outcome.verdict, outcome.waited) == ("PASS", 500)


def test_taint_on_another_node_is_ignored():
    world = build_joined_world()
    world.taint("rke-platform03", {"key": "x", "effect": "NoSchedule"})
    assert run_gate(world, "D.6", WORKER).verdict == "PASS"


def test_missing_worker_fails_the_taint_check():
    world = build_joined_world()
    del world.nodes[WORKER]
    assert run_gate(world, "D.6", WORKER).verdict == "FAIL"


@pytest.mark.parametrize(
    ("gate", "change"),
    [
        ("D.2", lambda world: world.nodes[WORKER]["metadata"].update(labels={LABEL: "\x1b[31m\n"})),
        ("D.6", lambda world: world.taint(WORKER, {"key": "\x1b[31m\n" * 99, "effect": "\r"})),
        ("D.3", lambda world: world.taint("rke-cp01", {"key": "\x1b[31m\n", "effect": "\r"})),
    ],
)
def test_hostile_text_is_harmless(gate, change):
    world = build_joined_world()
    change(world)
    outcome = run_gate(world, gate, WORKER if gate in PER_WORKER else "")
    assert outcome.verdict == "FAIL"
    assert outcome.is_printable()
