"""Tests of parsing journals and container logs."""

import gzip
import subprocess
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.journal import (
    parse_epoch_timestamp,
    parse_journal,
    parse_pod_log,
)
from rke2_acceptance.components.restore_drill.journal import check_journal_clean
from selftests.components.restore_drill.test_journal import (
    LIMITS,
    POD,
    START,
    STARTED,
    check_entries,
    entry,
    read,
)
from selftests.components.world import Reply


@pytest.mark.parametrize(
    "journal",
    [
        Reply("half a li"),
        Reply("[]\n"),
        Reply('{"MESSAGE": "x"}\n'),
        Reply(entry("x", __REALTIME_TIMESTAMP="-1")),
        Reply(entry({"a": 1})),
        Reply(STARTED, "Hint: You are currently not seeing messages from other users\n"),
        Reply(stderr="Failed to determine timestamp\n", rc=1),
        Reply(STARTED, cut=7),
    ],
)
def test_an_unreadable_journal_is_inconclusive(journal):
    with pytest.raises(InconclusiveError, match="rke-cp02"):
        read(journal=journal)


def test_every_message_encoding_is_decoded():
    lines = [entry("a"), entry(list(b"b\xff")), entry(["c", "d"]), entry([[101], None])]
    assert [log_entry.text for log_entry in parse_journal("\n".join(lines))] == [
        "a",
        "b\ufffd",
        "c\nd",
        None,
    ]


def test_partial_container_log_lines_are_joined():
    text = (
        "cut off at the beginning\n"
        "2026-11-30T13:24:00.1Z stderr P one \n"
        "2026-11-30T13:24:00.2Z stderr F two\n"
        "2026-11-30T14:24:01+01:00 stdout F three\n"
        "neither time nor stream\n"
    )
    entries = parse_pod_log(text)
    assert [log_entry.text for log_entry in entries] == [
        "one two",
        "three",
        "neither time nor stream",
    ]
    assert [log_entry.timestamp - START - 240 for log_entry in entries] == pytest.approx(
        [0.2, 1, 1]
    )
    with pytest.raises(ParseError):
        parse_pod_log("nothing\n")


def test_epoch_timestamps_are_parsed():
    assert parse_epoch_timestamp("1796044509.123456789\n") == pytest.approx(1796044509.123456789)
    with pytest.raises(ParseError):
        parse_epoch_timestamp("today\n")


@pytest.mark.thorough
@given(st.text(max_size=80))
def test_any_text_is_read_or_refused(text):
    for parse in (parse_journal, parse_pod_log):
        with suppress(ParseError):
            parse(text)


@pytest.mark.thorough
def test_a_real_shell_finds_damage_in_what_the_kubelet_rotated(tmp_path):
    directory = tmp_path / "kube-system_etcd-a_1" / "etcd"
    directory.mkdir(parents=True)
    line = '2026-11-30T13:25:00Z stderr F {"level":"warn","msg":"%s"}\n'
    slow = line % "apply request took too long" * 60_000
    rotated = slow + line % "found different hash values from remote peer" + slow
    (directory / "0.log.20261130-132600.gz").write_bytes(gzip.compress(rotated.encode()))
    (directory / "0.log").write_text(slow)
    command = POD.removeprefix("sudo -n ").replace("/var/log/pods", str(tmp_path))
    text = subprocess.check_output(command, shell=True, text=True)
    assert len(text) < 1_000
    assert "different hash" in check_entries(etcd=text)[0]


@pytest.mark.parametrize(
    ("entries", "expected_text"),
    [
        ([entry("ok", 500)], "begins 500 s after the restore"),
        ([STARTED, entry("Suppressed 812 messages from rke2-server.service")], "dropped lines"),
        ([entry("rke2 is up and running", 0)], "rotated away"),
    ],
)
def test_a_window_that_is_not_covered_proves_nothing(entries, expected_text):
    with pytest.raises(InconclusiveError, match=expected_text):
        check_journal_clean(read(*entries), LIMITS, 0)


def test_a_normal_stop_and_an_empty_entry_are_not_damage():
    stop = entry('level=fatal msg="Error: context canceled"')
    assert check_entries(stop, '{"__REALTIME_TIMESTAMP": "1796044820000000"}\n') == ()


def test_an_entry_without_a_message_is_empty_and_not_too_long():
    assert [log_entry.text for log_entry in parse_journal('{"__REALTIME_TIMESTAMP": "1"}')] == [""]
