"""Which nodes may have stale caches after a reset, and how their platform is restarted."""

from dataclasses import replace
from datetime import UTC, datetime
from importlib import import_module
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.lab.components.restore import late_boot
from rke2_acceptance.operations.restore import after, restarts
from rke2_acceptance.operations.restore.actions import Stop
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.decision import choose_next
from rke2_acceptance.operations.restore.failures import describe_failure
from rke2_acceptance.operations.restore.state import (
    AttemptRecord,
    EtcdMember,
    NodeSettings,
    NodeState,
    Observation,
)
from rke2_acceptance.session.restore.procedure import STEPS
from selftests.operations.health.harness import load_example
from selftests.operations.restore.harness import AGENT, FIRST, SECOND, THIRD, WITHOUT_API

SERVER = load_example("single-server").first_control_plane
BOTH_OFF = {
    "off": {SECOND: "no power", THIRD: "no power"},
    "accepted": WITHOUT_API | {"off-majority": "both are unplugged"},
}


def build_server(name, *markers, **fields):
    defaults = {"record": AttemptRecord("one"), "unit_state": "active", "restart_round": 0}
    node = replace(SERVER, name=name)
    return NodeState(node, markers=frozenset({"procedure", *markers}), **defaults | fields)


def observe(*states, **fields):
    return Observation(datetime.now(UTC), {state.name: state for state in states}, **fields)


RESTORED = build_server("a", "reset", "started")
STOPPED = build_server("b", "stopped", unit_state="inactive")


@pytest.mark.parametrize(
    "observation",
    [
        observe(RESTORED, answering={"b": "a"}),
        observe(RESTORED, replace(STOPPED, record=AttemptRecord())),
        observe(RESTORED, replace(STOPPED, markers=frozenset())),
        observe(RESTORED, replace(STOPPED, unit_state="activating")),
        observe(RESTORED, replace(STOPPED, has_listeners=True)),
    ],
)
def test_each_return_of_a_server_begins_one_round(observation):
    attempt = Attempt(id="one", accepted={"stale-caches a": "Lead", "loss": "Lead"})
    for expected in (1, 2):
        assert restarts.record_returned_servers(attempt, observation)
        assert not restarts.record_returned_servers(attempt, observation)
        assert restarts.record_returned_servers(attempt, observe(RESTORED, STOPPED))
        assert attempt.restart_round == expected
    assert list(attempt.accepted) == ["loss"]


@pytest.mark.parametrize("listed_name", ["a-new", "a-old"])
def test_servers_that_have_overwritten_the_restored_one_do_not_count_as_rejoined(listed_name):
    members = (EtcdMember(1, listed_name, "a"), EtcdMember(2, "b-any", "b"))
    first = replace(RESTORED, members=members, reset_signs=("etcd-old-1", "member a-new"))
    peer = build_server("b", record=AttemptRecord(), files=frozenset({"db/etcd/member/wal"}))
    attempt = Attempt(id="one", server="a", old_member_ids={"b": 7})
    decision = choose_next(load_example("single-server"), attempt, observe(first, peer))
    if listed_name == "a-new":
        assert [command.step for command in decision.commands] == ["guard", "admit"]
    else:
        assert isinstance(decision, Stop)
        assert "have overwritten the restored data" in decision.findings[0]


def test_no_round_begins_before_the_reset_after_the_end_or_for_a_stopped_server():
    answering = {"answering": {"b": "a"}}
    cases = [
        (Attempt(id="one"), observe(build_server("a"), **answering)),
        (Attempt(id="one", is_over=True), observe(RESTORED, **answering)),
        (Attempt(id="one"), observe(RESTORED, STOPPED)),
    ]
    assert not any(restarts.record_returned_servers(*case) for case in cases)


@pytest.mark.parametrize(("stopped_at", "expected"), [(400, 0), (505, 0), (600, 1)])
def test_a_return_that_an_earlier_release_has_handled_is_seen_by_its_times(stopped_at, expected):
    first = replace(RESTORED, restart_round=None, clock=9000, marker_times={"started": 8500})
    peer = replace(STOPPED, restart_round=None, clock=1000, marker_times={"stopped": stopped_at})
    attempt = Attempt(id="one")
    for _ in range(2):
        restarts.record_returned_servers(attempt, observe(first, peer))
    assert attempt.restart_round == expected


def test_a_part_that_is_not_ready_is_restarted_on_no_other_node():
    def list_commands(*states, is_retry=False):
        action = restarts.build_platform_restart(
            Attempt(id="one"), observe(*states), is_retry=is_retry
        )
        assert action is None or action.stops_at_failure
        return [(command.node, *command.arguments) for command in action.commands] if action else []

    timed_out = build_server("b", "started", "unready-coredns", "unready-$(reboot)")
    postponed = build_server("c", "started", "postponed-coredns")
    assert list_commands(RESTORED, timed_out, postponed) == [("a", "coredns")]
    assert list_commands(RESTORED, timed_out, postponed, is_retry=True) == [("b",)]
    assert list_commands(build_server("b", "started", "refreshed"), postponed) == [("c",)]


def test_the_completion_waits_for_every_gate_but_the_workloads():
    import_module("tests.restore.test_after")
    *others, complete, workloads = (declared.gate for declared in STEPS["after"].list_gates())
    assert (complete.id, workloads.id) == ("restore.after.complete", "restore.after.workloads")
    assert set(complete.depends_on) == {gate.id for gate in others}


@pytest.mark.parametrize(
    ("changes", "other_node", "levels"),
    [
        ({}, "off", [Level.FAIL]),
        ({}, "on", [Level.WARN]),
        ({"namespace": "shop"}, "off", [Level.WARN]),
        ({"namespace": "argocd"}, "off", [Level.FAIL]),
        ({"namespace": "argocd"}, "on", [Level.WARN]),
        ({"runs_to_completion": True}, "off", [Level.WARN]),
        ({"owner": "DaemonSet"}, "off", []),
        ({"finished": True}, "off", []),
    ],
)
def test_a_stranded_pod_fails_only_if_the_platform_has_no_other(changes, other_node, levels):
    fields = {
        "name": "dns-a",
        "namespace": "kube-system",
        "workload": "kube-system/dns",
        "owner": "StatefulSet",
        "ready": True,
        "finished": False,
        "runs_to_completion": False,
    }
    pods = [SimpleNamespace(node=node, **fields | changes) for node in ("off", other_node)]
    findings = list(after.check_stranded_pods(pods, {"off"}, ["argo*"]))
    assert [finding.level for finding in findings] == levels
    assert all("dns-a on off" in finding for finding in findings)


def restore_without_two_servers(lab):
    for name in (SECOND, THIRD):
        lab.call(late_boot.inject_late_boot, lab.world, name)
    lab.pass_time()
    lab.begin(**BOTH_OFF)
    assert lab.advance().headline == "No action is left."


def boot_both_servers(lab):
    lab.call(late_boot.boot_late_servers, lab.world)
    lab.pass_time(10.0)
    assert lab.world.faults.stale_kubelets == {AGENT}


@pytest.mark.thorough
def test_servers_that_boot_late_make_the_restore_restart_everything_again(lab):
    restore_without_two_servers(lab)
    boot_both_servers(lab)
    assert "is declared off, but answers" in lab.step("next").failures["action"]
    assert not lab.step("next", back=(SECOND,)).commands
    lab.obey(lab.step("next", back=(THIRD,)))
    lab.obey(lab.advance(until="restart-again"))
    assert not lab.world.faults.stale_kubelets
    restart = lab.advance(until="refresh")
    assert [node for node, step, *_ in restart.steps if step == "refresh"] == [
        FIRST,
        SECOND,
        THIRD,
        AGENT,
    ]
    assert lab.step("after").failures
    lab.finish()
    assert "rke2-acceptance network" in lab.step("after").text


@pytest.mark.thorough
def test_a_server_that_only_status_has_seen_counts_although_it_is_destroyed_afterwards(lab):
    restore_without_two_servers(lab)
    boot_both_servers(lab)
    lab.step("status")
    for name in (SECOND, THIRD):
        lab.call(late_boot.inject_late_boot, lab.world, name)
    lab.pass_time()
    failures = lab.step("after").failures
    assert f"{AGENT}: has not been restarted since a server came back" in failures["complete"]
    assert f"{AGENT} is Ready, but its kubelet ignores" in failures["workloads"]
    lab.step("next", destroyed=dict.fromkeys((SECOND, THIRD), "shredded"), authorized_by="Lead")
    lab.advance()
    assert not lab.world.faults.stale_kubelets
    assert lab.step("after").headline == "The cluster is restored."


def test_an_agent_whose_server_is_gone_is_told_to_name_another():
    failure = SimpleNamespace(node="c", step="restart-again", message="any wording")
    assert "name a running one as `server`" in describe_failure(Attempt(), failure).hint
    assert "`server`" not in describe_failure(Attempt(), failure, connected=["c"]).hint


def test_after_names_the_nodes_that_would_register_at_a_destroyed_server():
    settings = NodeSettings(server_url=f"https://{SERVER.name}:9345")
    ctx = SimpleNamespace(
        cluster=SimpleNamespace(control_planes=[SERVER]),
        observation=observe(RESTORED, build_server("b", settings=settings)),
        attempt=Attempt(),
    )
    assert not list(after.list_lost_registration_addresses(ctx))
    ctx.attempt.destroyed = {SERVER.name: "wiped"}
    (note,) = after.list_lost_registration_addresses(ctx)
    assert note.startswith("Change `server` on b:")
