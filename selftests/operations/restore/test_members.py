"""What a server is after the reset, and which advice that rules out."""

import re
import subprocess
from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory import edits
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.schema.writer import render_inventory
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.backup.member_database import RecordedMember
from rke2_acceptance.operations.restore import conditions, failures, members, overwrite
from rke2_acceptance.operations.restore.actions import Wait
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.commands import CommandFailure
from rke2_acceptance.operations.restore.decision import choose_next
from rke2_acceptance.operations.restore.observation import RestoreObserver
from rke2_acceptance.operations.restore.parsing import build_member
from rke2_acceptance.operations.restore.state import AttemptRecord, EtcdMember
from rke2_acceptance.operations.restore.way_back import choose_way_back
from selftests.operations.health.harness import load_example
from selftests.operations.restore.test_restarts import build_server, observe

CLUSTER = load_example("hardened")
DATABASE = frozenset({"db/etcd/member/wal"})
OWN = EtcdMember(1, "a-0000000a", "a")
NEW = EtcdMember(22, "b-0000000b", "b")
UNREACHABLE = Finding("b is unreachable", code=FindingCode.SSH_UNREACHABLE)
OTHER_MACHINE = Finding("b was not identified", code=FindingCode.OTHER_MACHINE)
DANGEROUS_ADVICE = re.compile("power|--back|--off|delete|reboot")


def build_first(*listed, **fields):
    defaults = {"members": (OWN, *listed), "files": DATABASE, "reset_age": 600}
    return build_server("a", "record", "reset", "stopping", "started", **defaults | fields)


def build_newcomer(name="b", *markers, **fields):
    defaults = {
        "record": AttemptRecord(),
        "files": DATABASE,
        "reset_signs": (f"member {name}-0000000{name}",),
    }
    return build_server(name, *markers, **defaults | fields)


def build_attempt(**fields):
    return Attempt(**{"id": "one", "server": "a", "off": {"b": "no power"}} | fields)


def observe_answering(first, state):
    return observe(first, answering={"b": "a"}, off_servers={"b": state})


@pytest.mark.parametrize(
    ("old_ids", "changes", "has_rejoined"),
    [
        ({"b": 2}, {}, True),
        ({}, {"database_age": 30}, True),
        ({}, {"database_age": 601}, False),
        ({}, {"database_age": -5}, False),
        ({}, {}, False),
        ({"b": 2}, {"files": frozenset()}, False),
        ({"b": 2}, {"reset_signs": ("member b-0123abcd",)}, False),
    ],
)
@pytest.mark.parametrize("is_learner", [False, True])
def test_a_server_has_rejoined_only_on_evidence(old_ids, changes, has_rejoined, is_learner):
    attempt = build_attempt(old_member_ids=old_ids)
    first = build_first(replace(NEW, is_learner=is_learner))
    observation = observe_answering(first, build_newcomer(**changes))
    names = [state.name for state in members.list_running_members(attempt, observation)]
    assert ("b" in names) is has_rejoined
    findings = list(members.check_servers(attempt, observation))
    assert [finding.level for finding in findings] == ([] if has_rejoined else [Level.UNKNOWN])
    assert not DANGEROUS_ADVICE.search("".join(findings))


@pytest.mark.parametrize(
    ("observation", "message"),
    [
        (observe(build_first(NEW)), "cannot be read"),
        (observe(build_first(NEW), unreachable={"b": UNREACHABLE}), "cannot be read"),
        (
            observe(
                build_first(NEW), answering={"b": "a"}, unreadable_off_servers={"b": OTHER_MACHINE}
            ),
            "was not identified",
        ),
        (
            observe(
                build_first(), answering={"b": "a"}, unreadable_off_servers={"b": OTHER_MACHINE}
            ),
            "was not identified",
        ),
        (observe(build_first(EtcdMember(3, "c-0000000c", ""))), "add c to the inventory"),
        (observe(build_first(EtcdMember(3, "", "", is_learner=True))), "still joining"),
        (observe(build_first(EtcdMember(3, "c-0000000c", "b"))), "it has the address of b"),
        (observe(build_first(members=()), answering={"b": "a"}), "not known whether b has joined"),
        (observe(build_first(members=()), build_newcomer()), "not known whether b has joined"),
        (observe(build_first(members=()), recorded_members=(OWN, NEW)), "cannot be read"),
        (observe_answering(build_first(), build_newcomer(files=frozenset())), "let it join"),
    ],
)
def test_a_doubt_about_a_member_is_unknown_and_advises_nothing_dangerous(observation, message):
    (finding,) = choose_next(CLUSTER, build_attempt(), observation).findings
    assert finding.level is Level.UNKNOWN
    assert message in finding
    assert not DANGEROUS_ADVICE.search(finding)


@pytest.mark.parametrize(
    ("declared", "observation"),
    [
        ("b", observe(answering={"b": "w"}, unreachable={"a": UNREACHABLE})),
        ("ab", observe(answering={"b": "w"})),
        ("b", observe(build_newcomer("a", files=frozenset()), answering={"b": "a"})),
    ],
    ids=["unreachable", "declared off", "rebuilt"],
)
def test_no_server_is_to_be_powered_off_while_the_restored_one_is_missing(declared, observation):
    attempt = build_attempt(off=dict.fromkeys(declared, "no power"), has_reset=True)
    text = "\n".join(choose_next(CLUSTER, attempt, observation).findings)
    assert "not known whether b has joined" in text
    assert not DANGEROUS_ADVICE.search(text)


def test_a_restored_server_that_was_declared_off_and_answers_is_to_come_back():
    attempt = build_attempt(off={"a": "no answer"}, has_reset=True)
    (finding,) = members.check_servers(attempt, observe(answering={"a": "w"}))
    assert finding.hint == "add `--back=a` to `next`"


def test_an_unreachable_member_keeps_its_code_for_monitoring():
    reason = UNREACHABLE.copy_with(where="b")
    observation = observe(build_first(NEW), unreachable={"b": reason})
    (finding,) = members.check_servers(build_attempt(off={}), observation)
    assert finding.id == reason.id


def test_a_server_without_etcd_is_not_expected_to_join_it():
    state = build_newcomer(files=frozenset(), unit_state="active")
    state = replace(state, node=replace(state.node, has_etcd=False))
    (finding,) = members.check_servers(build_attempt(), observe_answering(build_first(), state))
    assert "--back=b" in finding.hint


def test_an_old_server_that_is_not_a_member_is_still_to_be_powered_off():
    observation = observe_answering(build_first(), build_newcomer())
    (finding,) = members.check_servers(build_attempt(), observation)
    assert "power it off" in finding.hint


def test_a_member_that_was_started_by_hand_after_its_stop_is_not_stopped_again():
    peer = build_newcomer("b", "stopping", "stopped", record=AttemptRecord("one"), database_age=1)
    decision = choose_next(CLUSTER, build_attempt(off={}), observe(build_first(NEW), peer))
    assert "leave it running" in decision.findings[0]


def test_neither_a_failed_nor_a_hanging_command_costs_a_member():
    failure = CommandFailure("b", "admit", 1, 2, "the disk is full")
    assert "power it off" in failures.describe_failure(build_attempt(), failure)
    assert not DANGEROUS_ADVICE.search(failures.describe_failure(build_attempt(), failure, {"b"}))
    assert not DANGEROUS_ADVICE.search(conditions.wait_for_command(build_first()).hint)


def test_a_wait_names_the_member_that_does_not_answer():
    peer = build_newcomer(
        "b", "record", "started", record=AttemptRecord("one"), unit_state="activating"
    )
    decision = choose_next(CLUSTER, build_attempt(off={}), observe(build_first(NEW), peer))
    assert decision.reason == "etcd does not answer on b, and may have no quorum"


def test_a_started_server_whose_member_has_no_name_yet_is_waited_for():
    peer = build_newcomer("b", "record", "started", record=AttemptRecord("one"))
    observation = observe(build_first(EtcdMember(3, "", "", is_learner=True)), peer)
    assert isinstance(choose_next(CLUSTER, build_attempt(off={}), observation), Wait)


def test_a_member_belongs_to_the_node_with_its_name_rather_than_its_address():
    record = RecordedMember(id=1, name="cp-4-0123abcd", peer_urls=("https://192.0.2.13:2380",))
    member = build_member(CLUSTER, record)
    assert (member.node, member.address) == ("cp-4", "192.0.2.13")


OLD_MEMBERS = (EtcdMember(2, "b-0000000b", "b"), EtcdMember(3, "c-0000000c", "c"))


def observe_overwrite(*, markers=("can-keep-cluster",), names="bc", **changes):
    """Return three servers of the old cluster. None has an API server that could be unready."""
    files = DATABASE | {"db/etcd-before-one/member/wal"}
    first = build_first(*OLD_MEMBERS, files=files)
    first = replace(first, markers=first.markers.union(markers))
    node = replace(first.node, has_api_server=False)
    fields = {"members": first.members} | changes
    others = [
        replace(build_newcomer(name, **fields), node=replace(node, name=name)) for name in names
    ]
    return observe(first, *others)


@pytest.mark.parametrize("listed", [(OWN, NEW), ()])
@pytest.mark.parametrize("doubt", [{"unreachable": {"b": UNREACHABLE}}, {"answering": {"b": "a"}}])
def test_no_server_is_to_be_powered_off_after_the_restore_has_ended(listed, doubt):
    server = build_server("a", "record", "reset", "started", "closed", members=listed)
    (finding,) = choose_way_back(CLUSTER, Attempt(), observe(server, **doubt)).findings
    assert finding.startswith("b is ")
    assert "power" not in finding


def build_overwritten_attempt(**fields):
    defaults = {"off": {}, "old_peer_ids": {"b": 2, "c": 3}, "database_indexes": {"a": 7}}
    return build_attempt(**defaults | fields)


def test_an_overwrite_is_reported_first_and_is_remembered():
    observation = replace(observe_overwrite(names="c"), unreachable={"b": UNREACHABLE})
    decision = choose_next(CLUSTER, build_overwritten_attempt(), observation)
    assert "have overwritten" in decision.findings[0]
    assert members.is_overwritten(build_attempt(is_overwritten=True), observe(build_first()))


@pytest.mark.parametrize(
    ("changes", "observation", "reason"),
    [
        ({"database_indexes": {}}, observe_overwrite(), "was meant to replace"),
        ({"is_over": True}, observe_overwrite(), "has ended"),
        ({}, observe_overwrite(markers=()), "an earlier release"),
        ({"off": {"b": "no power"}}, observe_overwrite(names="c"), "cannot spare a without b"),
        ({}, observe_overwrite(files=frozenset()), "has no database of the old cluster"),
        ({"is_overwritten": True}, observe(), "a cannot be read"),
    ],
)
def test_the_old_cluster_is_kept_only_if_that_can_work(changes, observation, reason):
    attempt = build_overwritten_attempt(**changes)
    assert reason in next(overwrite.check_cluster_can_be_kept(attempt, observation))
    assert "have overwritten" in choose_way_back(CLUSTER, attempt, observation).findings[0]


def test_the_restored_server_restarts_only_once_etcd_can_spare_it():
    attempt = build_overwritten_attempt()
    decision = choose_way_back(CLUSTER, attempt, observe_overwrite(members=()))
    assert isinstance(decision, Wait)
    assert decision.condition == "etcd can spare a"
    (command,) = choose_way_back(CLUSTER, attempt, observe_overwrite()).commands
    assert (command.node, command.step, len(command.arguments)) == ("a", "keep-cluster", 2)


def write_draft(directory):
    """Write an inventory in which every node has a machine ID, and logs in through an alias."""
    nodes = tuple(
        replace(
            node,
            machine_id=f"{number:032x}",
            login=replace(node.login, alias="my-server", address=str(node.address)),
        )
        for number, node in enumerate(CLUSTER.nodes, 1)
    )
    path = directory / "my inventory.yaml"
    path.write_text(render_inventory(replace(CLUSTER, nodes=nodes)))
    return path


def run_edit(command, path):
    subprocess.run(["/bin/sh", "-c", command], check=True)
    return load_inventory(path)


def test_the_printed_command_removes_the_machine_id_of_a_replaced_server(tmp_path):
    path = write_draft(tmp_path)
    observer = RestoreObserver(load_inventory(path), None)
    reason = observer._list_reasons({"cp-2": Unknown(OTHER_MACHINE)})["cp-2"]
    cluster = run_edit(reason.hint.splitlines()[-1], path)
    assert [node.name for node in cluster.nodes if not node.machine_id] == ["cp-2"]


@pytest.mark.parametrize("is_draft", [True, False])
def test_the_printed_commands_add_and_rename_a_server(tmp_path, is_draft):
    path = write_draft(tmp_path)
    if not is_draft:
        path.write_text(CLUSTER.source.read_text())
    cluster = run_edit(edits.format_server_addition(path, "cp-6", "192.0.2.16"), path)
    login = cluster.node("cp-6").login
    assert cluster.control_planes[-1].name == "cp-6"
    assert login == replace(cluster.node("cp-5").login, address="192.0.2.16")
    cluster = run_edit(edits.format_node_renaming(path, "cp-3", "cp-7"), path)
    assert str(cluster.node("cp-7").address) == "192.0.2.13"


def test_no_command_is_printed_for_an_inventory_of_another_layout(tmp_path):
    path = tmp_path / "inventory.yaml"
    path.write_text('{"nodes": [{"name": "a", "role": "server"}]}')
    assert not edits.format_server_addition(path, "b", "192.0.2.16")
