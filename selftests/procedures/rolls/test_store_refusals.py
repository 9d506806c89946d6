"""The store refuses to read or change a roll whose state it cannot be sure of."""

import json
import os
import shlex
import subprocess
from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from rke2_acceptance.cluster.queries.requests import CommandResult, NoResponse
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.procedures.rolls.event_files import (
    HostClock,
    format_file_name,
    format_marker_name,
    format_read_script,
)
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.store import DamagedRollError, RollConflictError, RollStore
from selftests.operations.rolls.test_skips import CLUSTER, SERVERS
from selftests.procedures.rolls.test_store import (
    NOW,
    LocalHosts,
    build_event,
    build_opening,
    open_roll,
)

S1, S2, S3 = SERVERS
OPENED = build_opening(CLUSTER)
RESERVED = build_event(EventType.RESERVED, S1)
CLOSED = build_event(EventType.ABANDONED)
BEFORE_YEAR_ONE = datetime.fromisoformat("0001-01-01T00:00:00+10:00")
CLOCK = f"{NOW.timestamp():.0f}"


def build_later_opening(**changes):
    return replace(build_opening(CLUSTER, "second", **changes), at=NOW + timedelta(days=1))


def format_event(number, event):
    return json.dumps({"number": number, "event": event.to_json()})


class StoredRolls:
    """A client that keeps each host's event files in memory, so that no shell is needed.

    Attributes:
        files: The content of each host's files by their numbers.
        changes: The hosts that were told to write or to remove something.
        requests: All requests, in order.
        baseline: The fields of the result of reading the baseline.
    """

    def __init__(self, events_by_host=()):
        self.files = {host: {} for host in SERVERS}
        self.markers = {}
        self.unreachable = set()
        self.changes = []
        self.requests = []
        self.baseline = {}
        for host, events in dict(events_by_host).items():
            self.store(host, *events)

    def store(self, host, *events):
        for event in events:
            number = max(self.files[host], default=0) + 1
            self.files[host][number] = format_event(number, event)
            self.markers[host] = number

    def refresh(self, requests):
        return {request: self._run(request) for request in requests}

    send = refresh

    def _run(self, request):
        self.requests.append(request)
        if request.host in self.unreachable:
            return NoResponse(request, f"{request.host} is unreachable", NOW, 0)
        script = shlex.split(request.command)[-1]
        files = self.files[request.host]
        result = CommandResult(request, 0, b"", b"", NOW, 0)
        if script.startswith("test -r "):
            return replace(result, **self.baseline)
        if request.stdin or "rm -f" in script:
            self.changes.append(request.host)
        if ' ln "$new" ' in script:
            files.setdefault(json.loads(request.stdin)["number"], request.stdin.decode().strip())
        lines = [f"{format_file_name(number)}:{content}" for number, content in files.items()]
        if request.host in self.markers:
            lines.append(format_marker_name(self.markers[request.host]))
        return replace(result, stdout="\n".join([*lines, CLOCK]).encode())


def read_store(hosts, **options):
    store = RollStore(CLUSTER, hosts, **options)
    store.read()
    return store


@pytest.mark.parametrize(
    ("number", "content", "message"),
    [
        (1, None, "its first event is missing"),
        (2, None, "00000002.json is missing"),
        (3, None, "00000003.json is missing"),
        (2, "", "00000002.json is empty"),
        (3, "{", "00000003.json is truncated"),
        (3, "[]", "00000003.json is malformed"),
        (3, "{}", "00000003.json is malformed"),
        (3, "[" * 200_000, "00000003.json is"),
        (3, format_event(3, replace(RESERVED, at=BEFORE_YEAR_ONE)), "00000003.json is malformed"),
        (3, format_event(2, RESERVED), "the number of another event"),
        (3, format_event(3, replace(RESERVED, roll_id="other")), "belongs to another roll"),
        (3, format_event(3, replace(RESERVED, node="unknown")), "event is incomplete"),
        (3, format_event(3, build_opening(CLUSTER, "a b")), "its id or its target is malformed"),
        (3, format_event(3, build_opening(CLUSTER, target="$(id)")), "its target is malformed"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_damage_is_refused_by_a_new_reader_and_by_one_that_knows_the_roll(number, content, message):
    hosts = StoredRolls({S2: [OPENED, RESERVED, RESERVED]})
    earlier = read_store(hosts)
    if content is None:
        del hosts.files[S2][number]
    else:
        hosts.files[S2][number] = content
    for store in (RollStore(CLUSTER, hosts), earlier):
        with pytest.raises(DamagedRollError, match=message):
            store.read()
    assert hosts.changes == []


def test_damage_in_the_files_of_an_earlier_roll_does_not_matter():
    hosts = StoredRolls({S1: [OPENED, CLOSED, build_later_opening()]})
    hosts.files[S1][1] = ""
    assert RollStore(CLUSTER, hosts).read().id == "second"


def test_a_roll_of_a_newer_release_is_not_called_damaged():
    hosts = StoredRolls({S1: [build_opening(CLUSTER, settings={"zones": 2})]})
    with pytest.raises(InconclusiveError, match="stored by a newer release") as raised:
        RollStore(CLUSTER, hosts).read()
    assert not isinstance(raised.value, DamagedRollError)


@pytest.mark.parametrize(
    "fields", [{"rc": 1}, {"stdout": b""}, {"stdout": b"00000001.json:{\n12"}], ids=str
)
def test_a_failed_or_incomplete_listing_does_not_mean_that_no_roll_is_open(fields):
    hosts = StoredRolls()
    run = hosts._run
    hosts._run = lambda request: replace(run(request), **fields)
    with pytest.raises(InconclusiveError, match="cannot tell whether a roll is open"):
        RollStore(CLUSTER, hosts).read()


@pytest.mark.parametrize(
    ("events", "unreachable", "skipped"),
    [([], [S3], []), ([OPENED, CLOSED], [S3], [S2]), ([], SERVERS, SERVERS)],
)
def test_an_unreachable_server_may_keep_an_open_roll(events, unreachable, skipped):
    hosts = StoredRolls({S1: events})
    hosts.unreachable = unreachable
    with pytest.raises(InconclusiveError, match="cannot tell whether a roll is open"):
        RollStore(CLUSTER, hosts, skipped=skipped).read()


@pytest.mark.parametrize(
    ("skipped", "is_later", "expected"),
    [({}, True, "first"), ({S2: "dead"}, False, "first"), ({S2: "dead"}, True, "second")],
)
def test_only_a_later_roll_that_skipped_its_host_supersedes_an_open_roll(
    skipped, is_later, expected
):
    other = build_later_opening(settings={"skipped": skipped})
    other = other if is_later else replace(other, at=NOW - timedelta(days=1))
    hosts = StoredRolls({S1: [other, replace(CLOSED, roll_id="second")], S2: [OPENED]})
    assert RollStore(CLUSTER, hosts).read().id == expected


def test_a_store_whose_roll_was_closed_finds_the_next_one_on_another_server():
    hosts = StoredRolls({S1: [OPENED]})
    store = read_store(hosts)
    hosts.store(S1, CLOSED)
    hosts.store(S2, build_later_opening())
    assert (store.read().id, store.host) == ("second", S2)


def test_no_roll_is_opened_while_one_is_open():
    hosts = StoredRolls({S1: [OPENED]})
    with pytest.raises(RollConflictError):
        read_store(hosts).open_roll(build_later_opening(), {})
    assert hosts.changes == []


def test_a_roll_is_abandoned_if_another_was_opened_on_another_server_meanwhile():
    hosts = StoredRolls()
    store = read_store(hosts)
    hosts.store(S3, OPENED)
    with pytest.raises(RollConflictError, match="opened first"):
        store.open_roll(build_later_opening(), {})
    assert RollStore(CLUSTER, hosts).read().id == "first"
    assert set(hosts.changes) == {S1}


def test_a_roll_does_not_begin_if_another_server_cannot_be_asked_again():
    hosts = StoredRolls()
    store = read_store(hosts)
    hosts.unreachable = {S3}
    with pytest.raises(InconclusiveError, match="is unreachable"):
        store.open_roll(OPENED, {})


@pytest.mark.parametrize(
    "meanwhile",
    [[build_event(EventType.RESERVED, S2)], [replace(RESERVED, run="other")], [CLOSED]],
)
def test_an_event_that_was_decided_on_an_outdated_state_is_refused(meanwhile):
    hosts = StoredRolls({S1: [OPENED]})
    store = read_store(hosts)
    hosts.store(S1, *meanwhile)
    with pytest.raises(RollConflictError):
        store.append(RESERVED)
    assert RollStore(CLUSTER, hosts).read().events == [OPENED, *meanwhile]


def test_an_equal_event_under_another_number_does_not_count_as_stored():
    hosts = StoredRolls({S1: [OPENED, RESERVED]})
    store = read_store(hosts)
    hosts.store(S1, build_event(EventType.VIOLATION))
    with pytest.raises(RollConflictError):
        store.append(RESERVED)


def test_an_event_for_a_closed_roll_is_refused():
    with pytest.raises(RollConflictError):
        read_store(StoredRolls({S1: [OPENED, CLOSED]})).append(RESERVED)


def test_an_event_is_refused_if_the_roll_was_damaged_meanwhile():
    hosts = StoredRolls({S1: [OPENED, RESERVED]})
    store = read_store(hosts)
    hosts.files[S1][2] = ""
    with pytest.raises(DamagedRollError):
        store.append(build_event(EventType.NODE_PASSED, S1))


@pytest.mark.parametrize(
    ("fields", "is_damage"),
    [
        ({"rc": 66}, True),
        ({"stdout": b'{"nodes":{}}'}, True),
        ({"stdout": b"{}", "cut": 100}, False),
        ({"stdout": b"{}", "rc": 1}, False),
    ],
    ids=["missing", "changed", "cut off", "not read"],
)
def test_a_baseline_that_is_not_the_stored_one_is_refused(fields, is_damage):
    hosts = StoredRolls({S1: [OPENED]})
    hosts.baseline = fields
    store = RollStore(CLUSTER, hosts)
    with pytest.raises(InconclusiveError) as raised:
        store.read_baseline(store.read())
    assert isinstance(raised.value, DamagedRollError) is is_damage


@pytest.mark.parametrize("host_time", [None, "1000", 0, -1, 2001, float("nan")])
def test_a_stored_time_that_is_not_in_the_host_s_past_is_not_used(host_time):
    assert HostClock(2000, 5000, 5010).from_host_time(host_time) is None


def test_a_slow_connection_never_makes_an_event_seem_more_recent():
    clock = HostClock(2000, NOW.timestamp(), NOW.timestamp() + 10)
    assert clock.from_host_time(2000) == NOW
    assert clock.to_host_time(NOW) == 1990


def test_a_new_roll_keeps_a_baseline_that_equals_the_previous_one(tmp_path):
    store = open_roll(CLUSTER, LocalHosts(tmp_path))
    store.append(CLOSED)
    roll = store.open_roll(build_later_opening(), {"roll": "first"})
    assert store.read_baseline(roll) == {"roll": "first"}
    assert all(path.stat().st_mode & 0o077 == 0 for path in tmp_path.glob("**/roll/*"))


def test_no_roll_is_opened_if_its_baseline_was_not_stored_completely(tmp_path):
    hosts = LocalHosts(tmp_path)
    store = read_store(hosts)
    run = hosts.run
    hosts.run = lambda request: run(
        replace(request, stdin=b"{") if ".baseline" in request.command else request
    )
    with pytest.raises(InconclusiveError):
        store.open_roll(OPENED, {})
    assert [path.suffix for path in tmp_path.glob("**/roll/*")] == [".new"]


def test_an_open_roll_is_read_although_the_other_servers_are_down_or_damaged():
    hosts = StoredRolls({S1: [OPENED], S2: [OPENED]})
    hosts.files[S2][1] = ""
    hosts.unreachable = {S3}
    assert RollStore(CLUSTER, hosts).read().is_open


def test_a_roll_is_never_read_from_the_cache():
    hosts = StoredRolls({S1: [OPENED]})
    hosts.send = StoredRolls().refresh
    assert RollStore(CLUSTER, hosts).read().is_open


def test_a_store_keeps_to_its_open_roll():
    hosts = StoredRolls({S1: [OPENED]})
    store = read_store(hosts)
    hosts.store(S2, build_later_opening())
    assert store.read().id == "first"


@pytest.mark.parametrize(("skipped", "expected"), [([], S1), ([S1], S2)])
def test_a_new_roll_is_kept_on_the_first_server_that_it_does_not_skip(skipped, expected):
    hosts = StoredRolls({S3: [OPENED, CLOSED]})
    hosts.unreachable = skipped
    read_store(hosts, skipped=skipped).open_roll(build_later_opening(), {})
    assert set(hosts.changes) == {expected}


def test_a_roll_that_replaces_a_server_yields_to_a_roll_on_a_third_server():
    hosts = StoredRolls()
    store = read_store(hosts)
    hosts.store(S3, OPENED)
    hosts.unreachable = {S2}
    with pytest.raises(RollConflictError):
        store.open_roll(build_later_opening(kind="replace", target=None, order=[S2]), {})


def test_a_roll_does_not_yield_to_the_one_that_it_supersedes():
    hosts = StoredRolls()
    store = read_store(hosts)
    hosts.store(S3, OPENED)
    assert store.open_roll(build_later_opening(settings={"skipped": {S3: "dead"}}), {}).is_open


def test_an_event_is_refused_if_the_roll_was_removed_meanwhile():
    hosts = StoredRolls({S1: [OPENED]})
    store = read_store(hosts)
    run = hosts._run
    hosts._run = lambda request: replace(run(request), stdout=CLOCK.encode())
    with pytest.raises(RollConflictError, match="was removed"):
        store.append(RESERVED)


@pytest.mark.parametrize(
    "difference",
    [
        {"type": EventType.NODE_FAILED},
        {"at": NOW + timedelta(seconds=1)},
        {"operator": "another"},
        {"data": {"facts": {"boot": "1"}}},
    ],
    ids=["type", "at", "operator", "data"],
)
def test_an_event_that_differs_in_one_field_is_not_taken_for_ours(difference):
    hosts = StoredRolls({S1: [OPENED]})
    store = read_store(hosts)
    hosts.store(S1, replace(RESERVED, **difference))
    with pytest.raises(RollConflictError):
        store.append(RESERVED)


def test_opening_a_roll_uses_no_cached_reply():
    hosts = StoredRolls()
    hosts.send = StoredRolls().refresh
    store = read_store(hosts)
    hosts.store(S3, OPENED)
    with pytest.raises(RollConflictError, match="opened first"):
        store.open_roll(build_later_opening(), {})
    assert len(hosts.files[S1]) == 2


def test_a_roll_that_was_opened_at_the_same_time_supersedes_nothing():
    other = replace(build_later_opening(settings={"skipped": {S2: "dead"}}), at=NOW)
    hosts = StoredRolls({S1: [other, replace(CLOSED, roll_id="second")], S2: [OPENED]})
    assert RollStore(CLUSTER, hosts).read().is_open


def test_a_new_roll_removes_the_events_and_the_baseline_of_the_previous_one(tmp_path):
    store = open_roll(CLUSTER, LocalHosts(tmp_path))
    store.append(CLOSED)
    roll = store.open_roll(build_later_opening(), {"roll": "second"})
    names = {path.name for path in tmp_path.glob("**/roll/*")}
    assert names == {"00000003.json", "00000003.stored", f"{roll.baseline_sha256}.baseline"}


def test_a_roll_stays_open_if_the_previous_one_cannot_be_removed():
    hosts = StoredRolls({S1: [OPENED, CLOSED]})
    run = hosts._run
    failures = []

    def fail_to_remove(request):
        if "rm -f 00000001.json" not in request.command:
            return run(request)
        failures.append(request.host)
        return NoResponse(request, "the connection was lost", NOW, 0)

    hosts._run = fail_to_remove
    assert read_store(hosts).open_roll(build_later_opening(), {}).is_open
    assert failures == [S1]


def test_the_removal_of_the_previous_roll_leaves_the_new_one_readable(tmp_path):
    store = open_roll(CLUSTER, LocalHosts(tmp_path))
    store.append(CLOSED)
    store.read()
    store.open_roll(build_later_opening(), {})
    assert RollStore(CLUSTER, LocalHosts(tmp_path)).read().id == "second"


def test_a_roll_that_is_set_aside_keeps_its_files(tmp_path):
    store = open_roll(CLUSTER, LocalHosts(tmp_path))
    store.set_aside(S1)
    assert list(tmp_path.glob("**/roll")) == []
    assert len(list(tmp_path.glob("**/roll.damaged-*/00000001.json"))) == 1


def test_a_roll_that_could_not_be_set_aside_is_reported(tmp_path):
    with pytest.raises(InconclusiveError):
        RollStore(CLUSTER, LocalHosts(tmp_path)).set_aside(S1)


def test_a_server_that_the_last_roll_skipped_may_stay_unreachable():
    hosts = StoredRolls({S1: [build_opening(CLUSTER, settings={"skipped": {S3: "dead"}}), CLOSED]})
    hosts.unreachable = {S3}
    assert not RollStore(CLUSTER, hosts).read().is_open


@pytest.mark.parametrize("garbage", [b"\xff\n", b"\0\n"])
def test_binary_data_in_an_event_s_file_is_not_hidden_from_the_reader(tmp_path, garbage):
    (tmp_path / "00000001.json").write_bytes(b"{}\n" + garbage)
    output = subprocess.check_output(
        ["sh", "-c", format_read_script(shlex.quote(str(tmp_path)))],
        env={"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8"},
    )
    assert output.startswith(b"00000001.json:{}\n00000001.json:" + garbage)
