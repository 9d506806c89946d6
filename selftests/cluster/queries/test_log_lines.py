"""Tests of the log line parser. A line keeps its level even if it quotes another line."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.log_lines import LogLevel, parse_log_line, unquote_go_string
from selftests.components import k3s

TIMESTAMP = "2026-11-30T13:22:42Z"


@pytest.mark.parametrize(
    ("line", "level", "message"),
    [
        (
            f'time="{TIMESTAMP}" level=info msg="Snapshot a saved."',
            LogLevel.INFO,
            "Snapshot a saved.",
        ),
        (f'time="{TIMESTAMP}" level=error msg="said: \\"no\\""', LogLevel.ERROR, 'said: "no"'),
        (f'time="{TIMESTAMP}" level=info msg=start', LogLevel.INFO, "start"),
        ('level=warning msg="Unknown flag\\n"', LogLevel.WARNING, "Unknown flag\n"),
        (f'time="{TIMESTAMP}" level=fatal msg="x"', LogLevel.FATAL, "x"),
        (
            f'time="{TIMESTAMP}" level=info msg="it printed level=error msg=\\"bad\\""',
            LogLevel.INFO,
            'it printed level=error msg="bad"',
        ),
        ("\x1b[36mINFO\x1b[0m[0000] Snapshot a saved.      \r", LogLevel.INFO, "Snapshot a saved."),
        ('\x1b[31mERRO\x1b[0m[0042] Shutdown: "x"  \r', LogLevel.ERROR, 'Shutdown: "x"'),
        ("\x1b[31mFATA\x1b[0m[0000] Error: x \r", LogLevel.FATAL, "Error: x"),
        ('{"level":"error","ts":1,"caller":"a/corrupt.go:1","msg":"m"}', LogLevel.ERROR, "m"),
        ('{"level":"dpanic","msg":"m"}', LogLevel.PANIC, "m"),
        ('{"level":"warn","msg":"m"}', LogLevel.WARNING, "m"),
        ('{"level":"warn","msg":', None, '{"level":"warn","msg":'),
        ('{"msg":"no level"}', None, '{"msg":"no level"}'),
        ('E1130 13:17:02.788254   24660 a.go:413] "lost"', LogLevel.ERROR, '"lost"'),
        ("F1130 13:17:02.788254   24660 a.go:413] gone", LogLevel.FATAL, "gone"),
        ("I1130 13:17:02.788254   24660 a.go:413] E1130 quoted", LogLevel.INFO, "E1130 quoted"),
        (
            "panic: tocommit(640) is out of range",
            LogLevel.PANIC,
            "panic: tocommit(640) is out of range",
        ),
        ("fatal error: fault", LogLevel.PANIC, "fatal error: fault"),
        ("[signal SIGBUS: bus error]", LogLevel.PANIC, "[signal SIGBUS: bus error]"),
        ("panicking is not a crash", None, "panicking is not a crash"),
        ("goroutine 1 [running]:", None, "goroutine 1 [running]:"),
        ("rke2-server.service: Failed with result 'exit-code'.", None, None),
        ("", None, ""),
    ],
)
def test_level_and_message_are_parsed(line, level, message):
    parsed = parse_log_line(line)
    assert parsed.level is level
    assert message is None or parsed.message == message
    assert parsed.is_error is (level in {LogLevel.ERROR, LogLevel.FATAL, LogLevel.PANIC})


def test_the_source_location_is_not_part_of_the_text():
    line = '{"level":"error","caller":"corrupt.go:1","msg":"m","error":"e","stacktrace":"panic"}'
    assert parse_log_line(line).text == "m e"


def test_logrus_fields_become_the_detail():
    parsed = parse_log_line('level=error msg="m" error="disk" url="wss://x"')
    assert (parsed.message, parsed.detail) == ("m", 'error="disk" url="wss://x"')


@pytest.mark.thorough
@given(st.text())
def test_no_input_raises(line):
    parse_log_line(line)


@pytest.mark.thorough
@given(
    st.sampled_from(["info", "error", "fatal"]),
    st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\x1b")),
)
def test_a_quoted_message_round_trips(level, message):
    parsed = parse_log_line(f'time="{TIMESTAMP}" level={level} msg={json.dumps(message)}')
    assert (parsed.level, parsed.message) == (level, message)


@pytest.mark.thorough
@given(st.text(max_size=40))
def test_unquoted_text_is_unchanged(content):
    assert unquote_go_string(f"x{content}") == f"x{content}"


@pytest.mark.parametrize("name", ["snapshot", "encrypt", "reset", "logs"])
def test_every_complete_captured_logrus_line_has_a_level(name):
    lines = [line for line in k3s.text(name).splitlines() if line.startswith('time="')]
    assert lines
    without_level = [line for line in lines if parse_log_line(line).level is None]
    assert all(
        line.endswith(("[...]", "GET /readyz failed: the server is currently unable to "))
        or line.count('"') % 2
        for line in without_level
    ), without_level
