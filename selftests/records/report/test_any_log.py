"""Every command handles any log whose chain is intact, whatever its fields contain.

A log may come from another release, another workstation or an attacker. Its hashes prove that it
has not been changed, not that its fields are what this release writes.
"""

import hashlib
import json
import re
from datetime import datetime
from pathlib import Path
from tempfile import mkdtemp

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.milestones import (
    BEGIN,
    INSPECTED_AFTERWARDS,
    LOCKING,
    RECOVERED,
)
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.canonical_json import encode_canonical
from rke2_acceptance.records.applylog.chain import HEAD_FILE, LOG_FILE
from rke2_acceptance.records.applylog.record import EMPTY_HEAD, LineKind, LogLine
from rke2_acceptance.records.applylog.redaction.redact import REDACTED_MARKER
from rke2_acceptance.records.report.command import main
from selftests.records.applylog.log_builder import AT

COMMANDS = (["verify"], ["status"], ["dod"], ["show"], ["show", "--gate=C.5"], ["render"])
KEYS = [gate.id for gate in gates.GATES] + ["C.5.undo", "C.9", "[", ""]
FIELD_NAMES = """
gate node verdict summary evidence facts started seconds title section stop deviation identity step
state host command why output stales of expected after seen voids by what name scope until given
operator cluster mode commit inventory gates nodes drill target from to detail totals file sha256
status verdicts text attested authorization availability timeline applied combined gaps longest
total start end kinds blind interval connections trouble
row withdraws approves standing rows deviations
"""
NAMES = FIELD_NAMES.split()
SAMPLE_STRINGS = [
    *KEYS,
    *(verdict.value for verdict in Verdict),
    *(
        LOCKING,
        BEGIN,
        RECOVERED,
        INSPECTED_AFTERWARDS,
        "sending",
        "done",
        "failed",
        "set",
        "cleared",
    ),
    *("rke-cp01", "ab" * 32, "2026-11-30T03:04:05Z", "0001-01-01T00:00:00+23:59"),
    *("9999-12-31T23:59:59-23:59", "<svg onload=alert(1)>", "\ud800", "\x1b[2J", "a\nb\u202ec"),
]


def nested(depth):
    value = "bottom"
    for level in range(depth):
        value = [value] if level % 2 else {"it": value}
    return value


HIDDEN = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u202e]")
SCALARS = st.one_of(
    st.none(),
    st.booleans(),
    st.sampled_from([0, -1, 1, 3, 2**63, 10**98, -(10**98), 0.5, -1e308, 1e308, 5e-324]),
    st.sampled_from(SAMPLE_STRINGS),
    st.text(max_size=5),
)
VALUES = st.recursive(
    SCALARS,
    lambda inner: st.one_of(
        st.lists(inner, max_size=3),
        st.dictionaries(st.one_of(st.sampled_from(NAMES), st.text(max_size=2)), inner, max_size=4),
    ),
    max_leaves=8,
)
FIELDS = st.dictionaries(st.sampled_from(NAMES), VALUES, max_size=7).map(
    lambda fields: {name: value for name, value in fields.items() if name != "at"}
)
GATE = st.fixed_dictionaries(
    {"gate": st.sampled_from(KEYS), "verdict": st.sampled_from(["PASS", "FAIL", "UNKNOWN", 7])},
    optional=dict.fromkeys(("node", "evidence", "facts", "started", "seconds", "summary"), VALUES),
)
STEP = st.fixed_dictionaries(
    {
        "gate": st.sampled_from(["C.5", "C.6", "F6-3"]),
        "step": st.sampled_from(
            [LOCKING, BEGIN, RECOVERED, INSPECTED_AFTERWARDS, "begin the restore"]
        ),
        "state": st.sampled_from(["sending", "done", "failed", 3]),
    },
    optional=dict.fromkeys(("host", "output", "why", "expected", "after", "of"), VALUES),
)
LINES = st.lists(
    st.one_of(
        st.tuples(st.sampled_from(list(LineKind)), FIELDS),
        st.tuples(st.just(LineKind.GATE), GATE),
        st.tuples(st.just(LineKind.STEP), STEP),
    ),
    min_size=1,
    max_size=9,
)


def write_log(folder, lines):
    """Write a log with these lines into the directory, and return the directory."""
    head, rows = EMPTY_HEAD, []
    for number, (kind, fields) in enumerate(lines):
        run = f"run-{number % 2}"
        line = LogLine.from_previous(head, at=AT, run=run, kind=kind, fields=fields)
        head = line.head
        rows.append(line.encode() + b"\n")
    return write_log_files(folder, b"".join(rows), head.encode())


def write_log_files(folder, log, head):
    cluster = folder / "lab"
    cluster.mkdir(mode=0o700, exist_ok=True)
    for name, data in ((LOG_FILE, log), (HEAD_FILE, head)):
        (cluster / name).write_bytes(data)
        (cluster / name).chmod(0o600)
    return folder


def run_every_command(folder, capsys):
    for command in COMMANDS:
        code = main([*command, f"--reports={folder}"])
        yield code, *capsys.readouterr()


@pytest.mark.thorough
@settings(
    max_examples=80,
    deadline=None,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
@example([(LineKind.GATE, {"gate": "C.5", "verdict": "PASS", "seconds": 10**98})])
@example(
    [(LineKind.GATE, {"gate": "C.5", "verdict": "FAIL", "started": "0001-01-01T00:00:00+23:59"})]
)
@given(LINES)
def test_every_command_handles_any_log(tmp_path, capsys, lines):
    folder = write_log(Path(mkdtemp(dir=tmp_path)), lines)
    for command, (code, out, err) in zip(COMMANDS, run_every_command(folder, capsys), strict=True):
        assert code == int(command == ["dod"]), out + err
        assert not err
        assert not HIDDEN.search(out)
    page = (folder / "lab" / "apply-log.html").read_text(encoding="utf-8")
    assert "<svg onload" not in page
    assert not HIDDEN.search(page)


@pytest.mark.parametrize(
    "at", ["2026-13-01T00:00:00Z", "0000-01-01T00:00:00Z", "2026-11-30T25:00:00Z"]
)
def test_invalid_date_is_a_broken_log_and_not_a_traceback(tmp_path, capsys, at):
    line = LogLine.from_previous(
        EMPTY_HEAD, at=AT, run="one", kind=LineKind.RUN_END, fields={"status": 0}
    )
    body = json.loads(line.encode())
    assert datetime.fromisoformat(body["at"])
    body = {name: value for name, value in body.items() if name != "hash"} | {"at": at}
    digest = hashlib.sha256(encode_canonical(body)).hexdigest()
    raw = encode_canonical({**body, "hash": digest}) + b"\n"
    folder = write_log_files(tmp_path, raw, encode_canonical({"hash": digest, "seq": 1}) + b"\n")
    for code, out, err in run_every_command(folder, capsys):
        assert code == 1
        assert "`at` is not a UTC time" in out + err


@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        (LineKind.GATE, {"gate": "C.5", "verdict": "FAIL", "facts": {"it": nested(60)}}),
        (LineKind.RUN_START, {"nodes": nested(60), "operator": nested(60), "command": nested(60)}),
        (LineKind.STEP, {"gate": "C.5", "step": BEGIN, "state": "done", "expected": nested(60)}),
        (LineKind.IDENTITY, {"identity": nested(60)}),
    ],
)
def test_deeply_nested_fields_are_displayed(tmp_path, capsys, kind, fields):
    results = run_every_command(write_log(tmp_path, [(kind, fields)]), capsys)
    for command, (code, _out, err) in zip(COMMANDS, results, strict=True):
        # The work in this log is not complete.
        assert (code, err) == (int(command[0] == "dod"), "")


@pytest.mark.parametrize("depth", [70, 300, 900])
def test_excessive_nesting_is_a_broken_log_and_not_a_traceback(tmp_path, capsys, depth):
    with pytest.raises(ValueError, match="deeper than 64"):
        LogLine.from_previous(
            EMPTY_HEAD, at=AT, run="one", kind=LineKind.GATE, fields={"facts": nested(depth)}
        )
    inner = b'{"it":' * depth + b"1" + b"}" * depth
    raw = (
        b'{"at":"2026-11-30T03:04:05.000Z","facts":%b,"kind":"gate","prev":"%b","run":"one",'
        b'"seq":1}' % (inner, b"0" * 64)
    )
    digest = hashlib.sha256(raw).hexdigest()
    raw = raw.replace(b',"kind"', b',"hash":"%b","kind"' % digest.encode())
    folder = write_log_files(
        tmp_path, raw + b"\n", encode_canonical({"hash": digest, "seq": 1}) + b"\n"
    )
    for code, out, err in run_every_command(folder, capsys):
        assert code == 1
        assert "nests deeper" in out + err or "not JSON" in out + err


def test_any_value_that_is_written_can_be_read_back(ledger):
    line = ledger.append(LineKind.GATE, gate="C.5", facts={"deep": nested(900), "large": 10**5000})
    (stored,) = ledger.lines()
    assert stored == line
    assert stored.fields["facts"]["large"] == REDACTED_MARKER
