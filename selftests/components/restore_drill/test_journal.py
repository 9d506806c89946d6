"""Tests of how F6-3.journal classifies corruption, transient errors and incomplete logs."""

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.journal import Journals
from rke2_acceptance.components.restore_drill.journal import check_journal_clean
from selftests.components import k3s
from selftests.components.drill_world import build_drill_world, node
from selftests.components.texts import unit
from selftests.components.world import Reply, wetopi
from selftests.drills.test_drill_units import SHOW_SERVICES

HOST = "rke-cp02"
START = 1796044800
NOW = START + 600.5
_, JOURNAL, POD, _ = (
    item.command for item in Journals.for_node.first_requests(wetopi(), node(HOST), START)
)
CLOCK = "date -u +%s.%N"
LIMITS = Limits()


def entry(message, at=10, **changes):
    row = {
        "MESSAGE": message,
        "__REALTIME_TIMESTAMP": str(int((START + at) * 1e6)),
        "_SYSTEMD_UNIT": "rke2-server.service",
        "_SYSTEMD_INVOCATION_ID": "one",
        "PRIORITY": "6",
    }
    return json.dumps({key: value for key, value in (row | changes).items() if value is not None})


def logged(level, message):
    return f'time="2026-11-30T13:22:42Z" level={level} msg={json.dumps(message)}'


STARTED = entry(logged("info", "Starting rke2 v1.36.3+rke2r1"))
ETCD = '2026-11-30T13:24:00.123456789Z stderr F {"level":"info","msg":"ready"}\n'


def read(*entries, etcd=None, restarts=0, journal=None):
    world = build_drill_world()
    server = unit("rke2-server.service", NRestarts=str(restarts))
    world.say(HOST, SHOW_SERVICES, Reply(unit("keepalived.service") + "\n" + server))
    world.say(HOST, JOURNAL, journal or Reply("".join(f"{item}\n" for item in entries)))
    world.say(HOST, POD, etcd or Reply(ETCD))
    world.say(HOST, CLOCK, Reply(f"{NOW:.9f}\n"))
    return Journals(world.cluster, world).for_node(node(), START)


def check_entries(*entries, etcd="", restarts=0):
    journal = read(STARTED, *entries, etcd=Reply(ETCD + etcd), restarts=restarts)
    return check_journal_clean(journal, LIMITS, 0)


@pytest.mark.parametrize(
    "line",
    [
        logged("info", "Polling for API server readiness: GET /readyz failed: an error"),
        logged("info", 'it said level=error msg="database corruption"'),
        logged("warning", "panic is only a word here"),
        '{"level":"warn","caller":"etcdserver/corrupt.go:494","msg":"failed hash kv request"}',
        "I1130 13:17:02.788254   1 x.go:1] checksum mismatch",
        "rke2-server.service: Main process exited, code=exited, status=0/SUCCESS",
        "goroutine 1 [running]:",
    ],
)
def test_lines_below_error_level_pass(line):
    assert check_entries(entry(line, at=599)) == ()


TRANSIENT_ERRORS = [
    logged("error", "Failed to check local etcd status for learner management: context deadline"),
    logged("error", "Failed to connect to proxy. Empty dialer response"),
    'E1130 13:27:17.039634 5233 options.go:205] "manifest file is empty"',
    '{"level":"error","caller":"a.go:1","msg":"request sent was ignored"}',
    'E1130 13:16:57.787848 1 finisher.go:175] "Unhandled Error" err="panicked: false, err: x"',
    logged("error", "post-timeout activity, panicked: false, panic-reason: <nil>"),
    '{"level":"error","caller":"corrupt.go:1","msg":"m","stacktrace":"panic"}',
]


@pytest.mark.parametrize("line", TRANSIENT_ERRORS)
def test_error_that_stopped_passes(line):
    assert check_entries(*(entry(line, at) for at in (20, 30, 40))) == ()
    assert check_entries(etcd=ETCD.replace('{"level":"info","msg":"ready"}', line)) == ()


@pytest.mark.parametrize("line", TRANSIENT_ERRORS)
@pytest.mark.parametrize("times", [1, 3])
def test_recent_error_is_inconclusive_and_counted(line, times):
    with pytest.raises(InconclusiveError) as raised:
        check_entries(*(entry(line, 590 + n) for n in range(times)))
    text = str(raised.value)
    assert text.startswith("rke-cp02: rke2-server still logs an error, ")
    assert ("once" if times == 1 else "3 times") in text
    assert "s before the journal was read" in text


@pytest.mark.parametrize(
    "text",
    [
        "Sending HTTP/1.1 502 response to 127.0.0.1:40112: dial tcp: i/o timeout",
        "Sending HTTP/2.0 503 response to 127.0.0.1:47170: starting",
    ],
)
def test_a_recent_error_that_a_healthy_server_logs_too_passes(text):
    line = logged("error", text)
    assert check_entries(entry(line, 599)) == ()


def test_errors_that_differ_only_in_numbers_are_one_kind():
    lines = [entry(logged("error", f"error ID {n}: 10.72.0.{n}:{n}"), 599) for n in range(100, 105)]
    with pytest.raises(InconclusiveError, match="5 times"):
        check_entries(*lines)


@pytest.mark.parametrize(
    ("line", "expected_text"),
    [
        (logged("error", "database corruption found"), "`corruption`"),
        (logged("error", "file is corrupt"), "`corrupt`"),
        (logged("error", "checksums do not match"), "`checksums`"),
        (logged("error", "the handler panicked"), "`panicked`"),
        (logged("error", "found a damaged database"), "`damaged database`"),
        (logged("error", "the data directory is damaged"), "data directory is damaged"),
        (logged("error", "Checksum differs"), "`checksum`"),
        (logged("fatal", "wal: crc mismatch"), "`crc mismatch`"),
        (logged("error", "recovered from panic"), "`panic`"),
        (logged("error", "the data-dir is damaged"), "data-dir is damaged"),
        (logged("error", "data-dir used by this member must be removed"), "must be removed"),
        (logged("fatal", "/x/cred.json newer than datastore and could cause"), "newer than"),
        (logged("error", "etcd cluster join failed: duplicate node name found"), "duplicate node"),
        (logged("fatal", "starting kubernetes: preparing server"), "a fatal error"),
        ("\x1b[31mFATA\x1b[0m[0003] Error: x", "a fatal error"),
        ('{"level":"fatal","msg":"failed to purge wal file","error":"open x"}', "purge wal file"),
        ('{"level":"error","msg":"snap: crc mismatch"}', "crc mismatch"),
        ('{"level":"panic","msg":"tocommit(640) is out of range"}', "a crash"),
        ("panic: tocommit(640) is out of range [lastIndex(7)]", "a crash"),
        ("fatal error: fault", "a crash"),
        ("F1130 13:17:02.788254   1 x.go:1] gone", "a fatal error"),
        ('E1130 13:17:02.788254   1 x.go:1] "checksum mismatch"', "`checksum`"),
    ],
)
@pytest.mark.parametrize("at", [15, 599])
def test_corruption_fails_whenever_it_was_logged(line, expected_text, at):
    (finding,) = check_entries(entry(line, at))
    assert finding.startswith("rke-cp02: rke2-server: ")
    assert expected_text in finding
    assert "STOP" in finding


@pytest.mark.parametrize(
    "line",
    [
        '{"level":"panic","msg":"x"}',
        "panic: x",
        '{"level":"error","msg":"checksum mismatch"}',
        '{"level":"fatal","msg":"x"}',
    ],
)
def test_damage_in_etcd_s_own_log_is_a_failure(line):
    (finding,) = check_entries(etcd=f"2026-11-30T13:25:00Z stdout F {line}\n")
    assert finding.startswith("rke-cp02: etcd: ")


def test_crash_in_invalid_utf8_fails():
    message = list(b"panic: \xff\xfe")
    assert check_entries(entry(message))


def test_lines_before_the_drill_are_ignored():
    assert check_entries(etcd="2026-11-30T13:00:00Z stderr F panic: old\n") == ()


@pytest.mark.parametrize(("at", "fails"), [(100, False), (129, False), (131, True)])
@pytest.mark.parametrize("level", ["info", "warning", "error"])
@pytest.mark.parametrize("message", ["failed to start etcd", "Failed to start networking: timeout"])
def test_failed_to_start_may_recur_for_two_minutes_after_the_start(message, level, at, fails):
    line = logged(level, message)
    assert bool(check_entries(entry(line, 20), entry(line, at))) is fails


def test_a_recent_failure_to_start_is_inconclusive_even_as_a_warning():
    with pytest.raises(InconclusiveError, match="failed to start etcd"):
        check_entries(entry(logged("warning", "failed to start etcd"), 595))


def test_a_single_failure_to_start_does_not_recur():
    assert check_entries(entry(logged("error", "failed to start a watch"), 300)) == ()


def test_the_two_minutes_restart_with_each_start():
    line = logged("error", "failed to start etcd")
    second_start = [entry(line, at, _SYSTEMD_INVOCATION_ID="two") for at in (400, 450, 530)]
    assert check_entries(entry(line, 20), *second_start[:2]) == ()
    (finding,) = check_entries(*second_start)
    assert "130 s after its start" in finding
    assert "failed to start etcd" in finding


def test_retrying_a_failed_start_does_not_restart_the_two_minutes():
    failed = "Failed to start Rancher Kubernetes Engine v2 (server)."
    entries = []
    for at in (100, 170, 240):
        entries.append(entry("starting", at, _SYSTEMD_INVOCATION_ID=str(at)))
        entries.append(entry(failed, at + 5, _SYSTEMD_UNIT="init.scope"))
    (finding,) = check_entries(*entries)
    assert "145 s after its start" in finding


def test_a_restart_by_systemd_is_a_failure():
    (finding,) = check_entries(restarts=2)
    assert "NRestarts is 2, it was 0" in finding


@pytest.mark.parametrize(
    ("journal", "expected_text"),
    [
        (Reply(""), "logged nothing"),
        (Reply("-- No entries --\n"), "logged nothing"),
        (
            Reply(entry("Started x.", _SYSTEMD_UNIT="init.scope", UNIT="rke2-server.service")),
            "logged nothing",
        ),
        (Reply(f"{STARTED}\n{entry(7).replace(': 7', ': null')}\n"), "too long"),
    ],
)
def test_empty_or_unreadable_journal_is_inconclusive(journal, expected_text):
    with pytest.raises(InconclusiveError, match=expected_text):
        check_journal_clean(read(journal=journal), LIMITS, 0)


@pytest.mark.parametrize(
    "etcd",
    [
        Reply("", "cat: '/var/log/pods/kube-system_etcd-*/etcd/*.log': No such file\n"),
        Reply(""),
        Reply("no container wrote this\n"),
        Reply("2026-11-30T13:00:00Z stderr F long ago\n"),
        Reply(silent="rke-cp02: no answer"),
    ],
)
def test_etcd_s_log_is_needed_too(etcd):
    with pytest.raises(InconclusiveError, match="etcd") as raised:
        check_journal_clean(read(STARTED, etcd=etcd), LIMITS, 0)
    assert str(raised.value).count("; next: ") == 1


def test_damage_is_found_although_etcd_s_log_cannot_be_read():
    assert check_journal_clean(read(STARTED, entry("panic: x"), etcd=Reply("")), LIMITS, 0)


@pytest.mark.thorough
def test_truncated_etcd_log_is_inconclusive():
    reply = Reply(ETCD * (8_000_000 // len(ETCD) + 1))
    journal = read(STARTED, etcd=reply)
    with pytest.raises(InconclusiveError, match="more than 8,000,000 bytes"):
        check_journal_clean(journal, LIMITS, 0)


def test_a_clean_restore_as_it_was_captured():
    """The errors captured during a clean restore pass when they are read ten minutes later."""
    table = k3s.text("logs").partition("level tables: clean restore run no. 2")[2]
    lines = [
        line.split(" ", 2)[2] for line in map(str.strip, table.splitlines()) if ".." in line[:30]
    ]
    assert len(lines) > 25
    assert check_entries(*(entry(line, 60) for line in lines)) == ()


@pytest.mark.parametrize(
    "piece",
    [
        "newer than datastore and could cause a cluster outage",
        "duplicate node name found",
        "failed to purge wal file",
        "panic: tocommit(640) is out of range",
    ],
)
def test_captured_damage(piece):
    lines = [
        line for name in ("reset", "logs") for line in k3s.text(name).splitlines() if piece in line
    ]
    assert lines
    for line in lines:
        assert check_entries(entry(line)), line


def test_quiet_period_is_configurable():
    journal = read(STARTED, entry(logged("error", "x"), 590))
    assert check_journal_clean(journal, replace(LIMITS, journal_quiet=5.0), 0) == ()
    with pytest.raises(InconclusiveError):
        check_journal_clean(journal, replace(LIMITS, journal_quiet=20.0), 0)


@pytest.mark.thorough
@given(st.text(max_size=60))
def test_hostile_lines_stay_harmless(text):
    findings = check_entries(entry(logged("error", f"the db {text} is damaged \x1b[2J")))
    assert all(finding.isprintable() for finding in findings)
