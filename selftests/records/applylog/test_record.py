import hashlib
import json
from datetime import UTC, datetime, timedelta, timezone

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.times import parse_utc
from rke2_acceptance.records.applylog.canonical_json import (
    encode_canonical,
    format_timestamp,
)
from rke2_acceptance.records.applylog.errors import RecordError
from rke2_acceptance.records.applylog.record import (
    EMPTY_HEAD,
    GENESIS_HASH,
    GateRecord,
    LineKind,
    LogHead,
    LogLine,
)
from selftests.records.applylog.log_builder import LogBuilder, build_record

AT = datetime(2026, 11, 30, 3, 4, 5, 678901, tzinfo=UTC)
LINE = LogLine.from_previous(
    EMPTY_HEAD, at=AT, run="one", kind=LineKind.STEP, fields={"text": "ü", "list": [1, 2.5]}
)

values = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=8,
)
fields = st.dictionaries(
    st.text().filter(lambda key: key not in {"seq", "at", "run", "kind", "prev", "hash"}),
    values,
    max_size=4,
)


@pytest.mark.thorough
@given(fields)
def test_a_line_is_read_as_it_was_written(given_fields):
    line = LogLine.from_previous(
        EMPTY_HEAD, at=AT, run="one", kind=LineKind.STEP, fields=given_fields
    )
    raw = line.encode()
    assert LogLine.decode(raw) == line
    assert b"\n" not in raw
    assert raw.isascii()


def test_the_hash_covers_everything_but_itself():
    body = json.loads(LINE.encode())
    digest = body.pop("hash")
    canonical = json.dumps(body, sort_keys=True, separators=(",", ":")).encode()
    assert body["prev"] == GENESIS_HASH
    assert hashlib.sha256(canonical).hexdigest() == digest


@given(st.binary(max_size=200))
def test_arbitrary_bytes_raise_record_error(raw):
    with pytest.raises(RecordError):
        LogLine.decode(raw)


@pytest.mark.thorough
@given(st.data())
def test_any_change_of_a_line_is_found(data):
    raw = bytearray(LINE.encode())
    index = data.draw(st.integers(0, len(raw) - 1))
    raw[index] = data.draw(st.integers(0, 255).filter(lambda byte: byte != raw[index]))
    with pytest.raises(RecordError):
        LogLine.decode(bytes(raw))


@pytest.mark.parametrize(
    ("raw", "reason"),
    [
        (b"", "not JSON"),
        (b"[]", "not a JSON object"),
        (b"{}", "`seq`"),
        (b"\xff\xfe", "not ASCII"),
        (b"\x00" * 80, "not JSON"),
        (b"[" * 100_000, "not JSON"),
        (b'{"a":' * 50_000, "not JSON"),
        (b'{"seq":' + b"9" * 5000 + b"}", "a number of 5000 digits"),
        (b'{"a":NaN}', "the number NaN"),
        (b'{"a":-Infinity}', "the number -Infinity"),
        (b'{"a":1e999}', "not JSON"),
        (b'{"seq":1,"seq":1}', "same key twice"),
        (b'{"seq": 1}', "not canonical"),
        (b'{"b":1,"a":1}', "not canonical"),
        (b'{"a":"\\u0041"}', "not canonical"),
        (b'{"seq":true}', "`seq`"),
        (b'{"seq":1.0}', "`seq`"),
        (b'{"seq":0}', "`seq`"),
        (b'{"at":"yesterday","seq":1}', "`at`"),
        (b'{"at":"2026-11-30T03:04:05+01:00","seq":1}', "`at`"),
        (b'{"at":"2026-11-30T03:04:05Z","run":"","seq":1}', "`run`"),
        (b'{"at":"2026-11-30T03:04:05Z","kind":"party","run":"r","seq":1}', "`kind`"),
        (b'{"at":"2026-11-30T03:04:05Z","kind":"step","prev":"no","run":"r","seq":1}', "`prev`"),
    ],
)
def test_malformed_line_is_refused(raw, reason):
    with pytest.raises(RecordError, match=reason):
        LogLine.decode(raw)


@pytest.mark.parametrize("value", [float("nan"), float("inf"), {1, 2}, b"bytes", object()])
def test_non_json_value_cannot_be_written(value):
    with pytest.raises(ValueError, match=r"JSON"):
        encode_canonical({"value": value})


def test_times_are_utc_whatever_zone_they_come_from():
    elsewhere = AT.astimezone(timezone(timedelta(hours=5, minutes=30)))
    assert format_timestamp(elsewhere) == "2026-11-30T03:04:05.678Z"
    assert parse_utc(format_timestamp(elsewhere)) == AT.replace(microsecond=678000)


@pytest.mark.parametrize("raw", [b"", b"{}\n", b'{"hash":"x","seq":1}\n', b'{"seq":1}', b"\xff"])
def test_a_damaged_head_is_refused(raw):
    with pytest.raises(RecordError):
        LogHead.decode(raw)


def test_a_head_is_read_as_it_was_written():
    assert LogHead.decode(LINE.head.encode()) == LINE.head


def gate_line(**changes):
    record = build_record("C.3[rke-cp01]", evidence=[{"host": "rke-cp01", "rc": 0}], stop="stop")
    return LogBuilder().add(LineKind.GATE, **record.to_fields() | changes).lines[0]


def test_a_gates_record_is_read_as_it_was_written():
    record = GateRecord.from_line(gate_line(identity="ab"))
    assert record.key == "C.3[rke-cp01]"
    assert record.verdict is Verdict.PASS
    assert record.evidence == [{"host": "rke-cp01", "rc": 0}]
    assert (record.identity, record.seq, record.run) == ("ab", 1, "one")
    assert record.started == AT.replace(microsecond=0)


@pytest.mark.parametrize("verdict", ["GREAT", "pass", 1, None, ["PASS"], {"a": 1}])
def test_a_verdict_that_cannot_be_read_is_unknown(verdict):
    assert GateRecord.from_line(gate_line(verdict=verdict)).verdict is Verdict.UNKNOWN


@pytest.mark.parametrize("field", ["node", "summary", "evidence", "facts", "started", "seconds"])
@pytest.mark.parametrize("value", [None, 1, "x", [1], {"a": 1}, True])
def test_gate_line_with_malformed_fields_is_still_read(field, value):
    assert GateRecord.from_line(gate_line(**{field: value})).gate == "C.3"
