"""After a FREEZE, `restore status` offers a start only if all of its conditions are measured."""

import re
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.lab.components.restore.faults import inject_frozen_drill
from rke2_acceptance.operations.restore import freeze_status
from rke2_acceptance.operations.restore.actions import Action
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.freeze import DrillState, choose_way_out, has_recovered
from rke2_acceptance.operations.restore.state import EtcdMember, NodeSettings, NodeState
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.monitoring.restore import add_restore
from rke2_acceptance.records.monitoring.result import build_result
from selftests.components.nodes.stock_hosts import CLUSTER
from selftests.operations.restore.harness import FIRST, SERVER_DIR, THIRD, LabClient
from selftests.operations.restore.test_restarts import observe
from selftests.records.applylog.log_builder import AT, LogBuilder, build_record
from selftests.records.applylog.test_ended_freeze import freeze

NODES = CLUSTER.control_planes
NAMES = [node.name for node in NODES]
MEMBERS = tuple(EtcdMember(index, f"{name}-0123abcd", name) for index, name in enumerate(NAMES))
LEARNER = replace(MEMBERS[1], is_learner=True)


def build_servers(started):
    """Return the states after this many servers have been started as printed."""
    servers = []
    for index, node in enumerate(NODES):
        state = NodeState(
            node,
            settings=NodeSettings(server_url="https://first:9345"),
            unit_state="inactive",
            has_drill_guard=True,
            drill_markers=("sealed-one" if index else "reset-one",),
            preserved=("/db.sealed-one/etcd",),
        )
        if index < started:
            state = replace(
                state,
                unit_state="active",
                drill_markers=() if index else ("restored-one",),
                preserved=("/db.before-one/etcd",),
                members=MEMBERS[:started],
                readyz=SimpleNamespace(ready=True),
            )
        servers.append(state)
    return servers


def decide(servers, run="one", **changes):
    """Return the commands as pairs of a step and a server's number, or the decision as text."""
    measured = {"is_fully_restored": True, "serves_snapshot": servers[0].is_api_ready} | changes
    decision = choose_way_out(DrillState(CLUSTER, observe(*servers), run, **measured))
    if isinstance(decision, Action):
        return [(command.step, NAMES.index(command.node)) for command in decision.commands]
    return repr(decision)


def test_the_servers_are_started_one_at_a_time():
    decisions = [decide(build_servers(started)) for started in range(4)]
    assert decisions == [[("lift", 0)], [("lift", 1)], [("lift", 2)], "Done()"]


@pytest.mark.parametrize(
    ("started", "server", "changes", "message"),
    [
        (0, 0, {"running_reset": "rke2-reset-one"}, "has ended"),
        (0, 0, {"unit_state": "active"}, "although the server is sealed"),
        (0, 0, {"drill_markers": ()}, "is no longer sealed"),
        (0, 1, {"drill_markers": ("sealed-two",)}, "several drills"),
        (0, 1, {"drill_markers": ()}, "its seal was removed"),
        (0, 2, {"has_listeners": True}, "although the server is sealed"),
        (0, 2, {"unit_state": "activating"}, "although the server is sealed"),
        (1, 1, {"preserved": ("/db.sealed-two/etcd",)}, "has not been set aside"),
        (1, 1, {"files": {"db/etcd"}}, "has a database again"),
        (1, 1, {"settings": NodeSettings()}, "may found an empty cluster"),
        (1, 0, {"readyz": None}, "Wait"),
        (1, 0, {"readyz": None, "seal_age": 86400}, "nothing proves"),
        (1, 0, {"members": MEMBERS}, "etcd lists"),
        (1, 0, {"members": (MEMBERS[0], LEARNER)}, "etcd lists"),
        (2, 0, {"members": (MEMBERS[0], LEARNER)}, "is a voting etcd member"),
        (2, 1, {"unit_state": "failed"}, "RKE2 is failed"),
        (2, 1, {"members": (replace(MEMBERS[1], id=9),)}, "another etcd cluster"),
        (3, 2, {"members": ()}, "etcd does not answer"),
    ],
)
def test_nothing_is_started_in_an_unexpected_state(started, server, changes, message):
    servers = build_servers(started)
    servers[server] = replace(servers[server], **changes)
    assert message in decide(servers)


@pytest.mark.parametrize("started", [1, 3])
def test_a_healthy_cluster_without_the_snapshot_is_a_stop(started):
    assert "does not serve the snapshot" in decide(build_servers(started), serves_snapshot=False)


@pytest.mark.parametrize(
    ("changes", "has_succeeded"),
    [
        ({}, True),
        ({"drill_markers": ("reset-one",)}, False),
        ({"unit_state": "failed"}, False),
        ({"running_reset": "rke2-reset-one"}, False),
    ],
)
def test_an_api_with_the_snapshot_does_not_prove_a_normal_start(changes, has_succeeded):
    first, *peers = build_servers(1)
    observation = observe(replace(first, **changes), *peers)
    drill = DrillState(CLUSTER, observation, "one", serves_snapshot=True)
    assert drill.has_started_normally is has_succeeded


def test_the_first_server_is_freed_first_if_no_reset_began():
    first, *peers = build_servers(1)
    first = replace(first, drill_markers=(), unsealed_runs=("one",))
    assert decide([first, *peers]) == [("free", 0), ("free", 1), ("free", 2)]


def test_a_guard_without_marks_is_removed_without_a_start():
    servers = [replace(state, drill_markers=()) for state in build_servers(2)]
    assert decide(servers, run="") == [("end", 2), ("end", 1), ("end", 0)]


def test_a_start_needs_the_logged_choice_of_the_lead(lab):
    lab.call(inject_frozen_drill, lab.world)
    assert "seal.sh" not in lab.step("status").text
    assert "seal.sh lift" in lab.step("status", authorized_by="Lead").text
    first = lab.cluster.first_control_plane.name
    assert re.search(rf"seal\.sh lift \S+ {first}\b", lab.step("status").text)


def test_json_names_the_freeze_and_the_next_step(lab):
    def get_json(**options):
        record = build_record("restore.status.nodes", facts=lab.step("status", **options).facts)
        result = build_result({record.key: record}, cluster="lab", exit_code=0, started=AT)
        return add_restore(result, [record], LogState())

    healthy = get_json()
    assert (healthy.status, healthy.findings, healthy.next) == ("PASS", [], None)
    lab.call(inject_frozen_drill, lab.world)
    frozen = get_json()
    assert (frozen.status, frozen.next.kind) == ("WARN", "stop")
    assert "FROZEN" in frozen.findings[0].message
    assert frozen.next.description.endswith("restore status --authorize=NAME")
    chosen = get_json(authorized_by="Lead")
    assert (chosen.next.kind, chosen.next.nodes) == ("action", [FIRST])
    assert "seal.sh lift" in chosen.next.description


def test_a_freeze_that_a_colleague_has_ended_leads_to_clearing_the_latch(lab):
    for line in freeze(LogBuilder()).lines:
        lab.ledger.append(line.kind, **line.fields)
    assert "record in this log that the FREEZE has ended" in lab.step("status").text
    lab.disconnect(THIRD)
    text = lab.step("status").text
    assert "may be FROZEN" in text
    assert "has ended" not in text


def test_servers_have_recovered_only_if_all_are_observed_and_started():
    assert has_recovered(CLUSTER, observe(*build_servers(3)))
    assert not has_recovered(CLUSTER, observe(*build_servers(2)))
    assert not has_recovered(CLUSTER, observe(*build_servers(3)[:2]))


def take_lock(lab):
    DrillLocks(lab.cluster, LabClient(lab), {"run": "other", "name": "Grace"}).lock()


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (take_lock, "Grace holds the drill lock"),
        (lambda lab: lab.disconnect(THIRD), "could not be measured"),
        (lambda lab: lab.on(FIRST, f"rm -r {SERVER_DIR}/db/etcd"), "not fully restored"),
        (lambda lab: lab.on(FIRST, "rm /var/lib/rancher/rke2-acceptance/*.err"), "not fully"),
    ],
)
def test_the_choice_of_the_lead_overrules_no_obstacle(lab, change, message):
    lab.call(inject_frozen_drill, lab.world)
    change(lab)
    text = lab.step("status", authorized_by="Lead").text
    assert message in text
    assert "seal.sh" not in text
    assert "restore before" not in text


@pytest.mark.parametrize(
    ("has_node", "changes", "is_left_alone"),
    [
        (False, {}, True),
        (True, {}, False),
        (False, {"unit_state": "activating"}, False),
        (False, {"has_kubelet_certificate": True}, False),
    ],
)
def test_only_an_agent_that_has_never_joined_is_left_alone(has_node, changes, is_left_alone):
    agent = NodeState(CLUSTER.workers[0], **{"unit_state": "inactive"} | changes)
    attempt = Attempt(agents_without_node=() if has_node else (agent.name,))
    observation = observe(agent).without_unjoined_agents(attempt)
    assert (agent.name not in observation.nodes) is is_left_alone


def test_nothing_is_left_out_of_a_complete_cluster(lab):
    lab.begin()
    attempt = lab.workspace.load()
    assert not attempt.is_before_cni
    assert not attempt.agents_without_node
    (agent,) = lab.cluster.workers
    assert lab.step("status").observation.nodes[agent.name].has_kubelet_certificate


@pytest.mark.parametrize(
    ("markers", "serves_snapshot"),
    [(["before", None], True), (["before", "after"], False), ([None, None], False)],
    ids=["the snapshot", "the old database", "an empty database"],
)
def test_only_the_marker_from_before_the_snapshot_may_be_served(markers, serves_snapshot):
    observation = observe(*build_servers(1))
    ctx = Mock(cluster=CLUSTER, observation=observation)
    ctx.query.return_value.reset_output.return_value = ""
    ctx.query.return_value.marker.side_effect = markers
    drill = freeze_status._measure(ctx, DrillState(CLUSTER, observation, "one"))
    assert drill.serves_snapshot == serves_snapshot
