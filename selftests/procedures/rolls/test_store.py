"""The store of a roll, on a real shell and a real file system."""

import os
import random
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.event_files import format_read_script
from rke2_acceptance.procedures.rolls.events import EventType, RollEvent
from rke2_acceptance.procedures.rolls.state import NodeStatus, replay_events
from rke2_acceptance.procedures.rolls.store import RollConflictError, RollStore
from rke2_acceptance.session.rolls.shared_state import redact_event_data

EXAMPLES = Path(__file__).parents[3] / "inventories" / "examples"
NOW = datetime(2026, 1, 1, tzinfo=UTC)


class LocalHosts:
    """A client that runs each host's commands here, below a directory for that host."""

    def __init__(self, root):
        self.root, self.unreachable, self.loses_response, self.truncates = root, set(), False, False
        self.workstation_ahead = timedelta()

    def refresh(self, requests):
        return {request: self.run(request) for request in requests}

    send = refresh

    def run(self, request):
        if request.host in self.unreachable:
            return NoResponse(request, f"{request.host} is unreachable", NOW, 0)
        home = self.root / request.host
        home.mkdir(exist_ok=True)
        command = request.command.removeprefix("sudo -n ").replace("/var/lib", str(home))
        stdin = (request.stdin or b"")[: -5 if self.truncates else None]
        environment = {"HOME": str(home), "PATH": os.defpath}
        sent = datetime.now(UTC)
        result = subprocess.run(
            ["/bin/sh", "-c", command],
            input=stdin,
            capture_output=True,
            env=environment,
            check=False,
        )
        if self.loses_response:
            return NoResponse(request, "the connection was lost", NOW, 0)
        seconds = (datetime.now(UTC) - sent).total_seconds()
        at = sent + self.workstation_ahead
        return CommandResult(request, result.returncode, result.stdout, result.stderr, at, seconds)


@pytest.fixture(scope="module")
def cluster():
    return load_inventory(EXAMPLES / "load-balancer.yaml")


@pytest.fixture
def hosts(tmp_path):
    return LocalHosts(tmp_path)


def build_event(event_type, node=None, *, roll="first", run="run", **data):
    return RollEvent(event_type, roll, NOW, "operator", run, node, data)


def build_opening(cluster, roll="first", **changes):
    data = {
        "kind": "upgrade",
        "target": "v1.36.4+rke2r1",
        "order": rules.order_nodes(cluster.nodes),
        "drains": False,
        "identity": "identity",
        "baseline_sha256": "",
    }
    return build_event(EventType.OPENED, roll=roll, **data | changes)


def read_store(cluster, hosts, replaced_node=None):
    store = RollStore(cluster, hosts, replaced_node)
    store.read()
    return store


def open_roll(cluster, hosts, roll="first"):
    store = read_store(cluster, hosts)
    store.open_roll(build_opening(cluster, roll), {"roll": roll})
    return store


@pytest.mark.parametrize("example", ["load-balancer", "edge"])
def test_another_process_reads_the_roll_and_its_baseline(example, hosts):
    cluster = load_inventory(EXAMPLES / f"{example}.yaml")
    assert RollStore(cluster, hosts).read() is None
    name, reason = cluster.nodes[0].name, "it's $(broken)\n`here`; sudo -n ü"
    open_roll(cluster, hosts).append(build_event(EventType.NODE_FAILED, name, reason=reason))
    store = RollStore(cluster, hosts)
    roll = store.read()
    assert roll.nodes[name].latest.data == {"reason": reason}
    assert store.read_baseline(roll) == {"roll": "first"}


@pytest.mark.thorough
def test_only_one_of_many_concurrent_reservations_succeeds(cluster, hosts):
    open_roll(cluster, hosts)
    stores = [read_store(cluster, hosts) for _ in range(6)]

    def reserve(index):
        event = build_event(EventType.RESERVED, cluster.nodes[index % 2].name, run=str(index))
        try:
            return bool(stores[index].append(event))
        except RollConflictError:
            return False

    with ThreadPoolExecutor(6) as pool:
        assert sum(pool.map(reserve, range(6))) == 1
    assert len(RollStore(cluster, hosts).read().list_nodes(NodeStatus.RESERVED)) == 1


def test_a_write_whose_response_was_lost_can_be_repeated(cluster, hosts):
    store, event = open_roll(cluster, hosts), build_event(EventType.RESERVED, cluster.nodes[0].name)
    hosts.loses_response = True
    with pytest.raises(InconclusiveError):
        store.append(event)
    hosts.loses_response = False
    assert len(store.append(event).events) == 2


def test_a_truncated_event_is_not_stored(cluster, hosts):
    store = open_roll(cluster, hosts)
    hosts.truncates = True
    with pytest.raises(InconclusiveError):
        store.append(build_event(EventType.RESERVED, cluster.nodes[0].name))
    assert len(store.read().events) == 1


@pytest.mark.thorough
def test_a_writer_from_the_previous_roll_changes_nothing(cluster, hosts):
    first = open_roll(cluster, hosts)
    late = read_store(cluster, hosts)
    first.append(build_event(EventType.ABANDONED, reason="no time"))
    second = open_roll(cluster, hosts, "second")
    assert len(list(hosts.root.glob("*/*/roll/*"))) == 3
    with pytest.raises(RollConflictError):
        late.append(build_event(EventType.RESERVED, cluster.nodes[0].name))
    assert (second.read().id, second.read().has_started) == ("second", False)


@pytest.mark.thorough
@pytest.mark.parametrize("entry", [0, 1])
def test_two_rolls_cannot_be_opened_at_once(cluster, hosts, entry):
    other = replace(cluster, entry_node=cluster.control_planes[entry].name)
    late = read_store(other, hosts)
    open_roll(cluster, hosts)
    with pytest.raises(RollConflictError):
        late.open_roll(build_opening(cluster, "second"), {})
    assert RollStore(other, hosts).read().id == "first"


def test_an_unreachable_server_may_hide_an_open_roll(cluster, hosts):
    open_roll(cluster, hosts)
    hosts.unreachable = {cluster.control_planes[1].name}
    assert RollStore(cluster, hosts).read().is_open
    hosts.unreachable = {cluster.admin_host}
    with pytest.raises(InconclusiveError, match="cannot tell whether a roll is open"):
        RollStore(cluster, hosts).read()


def test_the_node_to_replace_does_not_keep_the_roll(cluster, hosts):
    hosts.unreachable = {cluster.admin_host}
    opening = build_opening(cluster, kind="replace", target=None, order=[cluster.admin_host])
    read_store(cluster, hosts, cluster.admin_host).open_roll(opening, {})
    assert read_store(cluster, hosts).host == cluster.control_planes[1].name


@pytest.mark.parametrize("number", [1, 2, 3])
def test_a_missing_event_is_noticed(cluster, hosts, number):
    store, name = open_roll(cluster, hosts), cluster.nodes[0].name
    store.append(build_event(EventType.RESERVED, name))
    store.append(build_event(EventType.NODE_PASSED, name))
    next(hosts.root.glob(f"*/*/roll/*0{number}.json")).unlink()
    with pytest.raises(InconclusiveError, match="is damaged"):
        RollStore(cluster, hosts).read()


@pytest.mark.parametrize("changes", [{"roll": "first\nreboot"}, {"target": "v1; reboot"}])
def test_an_id_or_a_target_that_is_unsafe_in_a_command_is_damage(cluster, hosts, changes):
    with pytest.raises(InconclusiveError, match="is malformed"):
        read_store(cluster, hosts).open_roll(build_opening(cluster, **changes), {})


def test_saved_facts_keep_their_values_under_names_that_look_like_secrets():
    facts = {"node_states": {"vault-secrets1": {"boot_id": "ab12"}}, "token_sha256": "cd" * 32}
    facts["snapshot"] = {"path": "/mnt/secrets=yes/etcd/before-upgrade"}
    assert redact_event_data({"facts": facts}) == {"facts": facts}
    assert "hunter2" not in redact_event_data({"reason": "it said password=hunter2"})["reason"]


@pytest.mark.thorough
def test_damaged_state_never_gives_a_traceback(cluster, hosts):
    store, generator = open_roll(cluster, hosts), random.Random(1)
    store.append(build_event(EventType.RESERVED, cluster.nodes[0].name))
    script = format_read_script(store.directory)
    content = hosts.run(HostCommand(store.host, script, 1)).stdout
    pieces, refused = [b"", b"null", b"[]", b'"', b"1e999", b"\xff", b"{}", b"\n"], 0
    for _ in range(500):
        start = generator.randrange(len(content))
        end = start + generator.randrange(12)
        damaged = content[:start] + generator.choice(pieces) + content[end:]
        hosts.run = lambda request, out=damaged: CommandResult(request, 0, out, b"", NOW, 0)
        try:
            RollStore(cluster, hosts).read()
        except InconclusiveError:
            refused += 1
    assert refused > 250


def explain(cluster, events, node, *, minutes=0, resume=False):
    names = rules.order_nodes(cluster.nodes)
    history = [
        build_event(event_type, None if index is None else names[index])
        for event_type, index in events
    ]
    roll = replay_events([build_opening(cluster), *history])
    if node is None:
        return rules.explain_after_refusal(roll, str) or ""
    now = datetime.fromtimestamp(NOW.timestamp() + 60 * minutes, UTC)
    return rules.explain_next_refusal(roll, names[node], cluster, now, str, resume=resume) or ""


RESERVED, PASSED, FAILED = EventType.RESERVED, EventType.NODE_PASSED, EventType.NODE_FAILED
ALL_PASSED = [(PASSED, index) for index in range(7)]


@pytest.mark.parametrize(
    ("events", "node", "options", "expected"),
    [
        ([], 1, {}, ""),
        ([], 0, {"minutes": 61}, "passed 61 minutes ago"),
        ([(PASSED, 0)], 1, {"minutes": 600}, ""),
        ([(PASSED, 0)], 3, {}, "all servers go first"),
        ([(PASSED, 0)], 0, {"resume": True}, "has already passed"),
        ([(RESERVED, 0)], 0, {}, "is reserved"),
        ([(RESERVED, 0)], 0, {"resume": True}, ""),
        ([(RESERVED, 0)], 1, {"resume": True}, "is reserved"),
        ([(PASSED, 0), (PASSED, 1), (FAILED, 0)], 2, {}, "did not pass"),
        ([(FAILED, 0), (RESERVED, 1)], 0, {"resume": True}, "is reserved"),
        ([(FAILED, 0), (RESERVED, 1)], 1, {"resume": True}, "did not pass"),
        ([(FAILED, 0), (FAILED, 1)], 0, {"resume": True}, ""),
        ([(EventType.VIOLATION, None)], 0, {}, "a rule was broken"),
        ([(EventType.BEFORE_FAILED, None), (EventType.BEFORE_PASSED, None)], 0, {}, ""),
        (ALL_PASSED, None, {}, ""),
        (ALL_PASSED[:-1], None, {}, "not every node has passed"),
        ([*ALL_PASSED, (FAILED, 0)], None, {}, "did not pass"),
        ([*ALL_PASSED, (EventType.VIOLATION, None)], None, {}, "a rule was broken"),
    ],
)
def test_the_state_decides_what_may_go(cluster, events, node, options, expected):
    refusal = explain(cluster, events, node, **options)
    assert expected in refusal
    assert bool(refusal) == bool(expected)
