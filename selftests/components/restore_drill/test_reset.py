"""Tests that a reset succeeds only if it exits 0 and logs its success message."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.log_lines import parse_log_line
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.restore_drill.reset import (
    DB_MOVED_ASIDE,
    DB_RESTORED_WITH_FLAG,
    DB_STATE_UNKNOWN,
    DB_UNTOUCHED,
    ClusterResets,
    ResetState,
    evaluate_reset,
    is_reset_success_line,
)
from selftests.components import k3s
from selftests.components.drill_world import build_drill_world, node
from selftests.components.world import Reply
from selftests.drills.test_drill_units import shown

RUN = "20261130T120000Z-ab12"
UNIT = f"rke2-reset-{RUN}.service"
SHOW = f"systemctl show -p Id,LoadState,ActiveState,SubState,Result,ExecMainStatus {UNIT}"
TAIL = f"sudo -n tail -c 2000000 /var/lib/rancher/rke2-acceptance/reset-{RUN}.err"
HOST = "rke-cp01"
SUCCESS_MESSAGE = (
    "Managed etcd cluster membership has been reset, restart without --cluster-reset flag now. "
    "Backup and delete ${datadir}/server/db on each peer etcd server and rejoin the nodes"
)
OLDER = SUCCESS_MESSAGE.replace("Managed etcd cluster membership has been reset", "Etcd is running")
NOISE = "\n".join(
    f'time="2026-11-30T13:22:40Z" level=error msg="Failed to test etcd connection {n}"'
    for n in range(10)
)


def line(message, level="error"):
    return f'time="2026-11-30T13:22:42Z" level={level} msg={json.dumps(message)}\n'


GOOD = line(f'Shutdown request received: "{SUCCESS_MESSAGE}"')
UNIT_STATES = {
    0: ("loaded", "active", "exited", "success"),
    "running": ("loaded", "activating", "start", "success"),
    "waiting": ("loaded", "inactive", "dead", "success"),
    "absent": ("not-found", "inactive", "dead", "success"),
}


def query_reset(rc, output, result="exit-code"):
    load, active, sub, unit_result = UNIT_STATES.get(rc, ("loaded", "failed", "failed", result))
    status = str(rc) if isinstance(rc, int) else "0"
    world = build_drill_world()
    text = shown(UNIT, load, active, sub, Result=unit_result, ExecMainStatus=status)
    world.say(HOST, SHOW, Reply(text))
    world.say(HOST, TAIL, output)
    return ClusterResets(world.cluster, world).reset_run(node(HOST), RUN)


def evaluate(rc, text, result="exit-code"):
    return evaluate_reset(query_reset(rc, Reply(text), result))


@pytest.mark.parametrize(
    "text",
    [
        GOOD,
        line(f'Shutdown request received: "{SUCCESS_MESSAGE}"', "info"),
        line(SUCCESS_MESSAGE, "info"),
        line(SUCCESS_MESSAGE, "fatal"),
        line(f"{SUCCESS_MESSAGE}.", "info"),
        line(OLDER, "info"),
        f'\x1b[31mERRO\x1b[0m[0042] Shutdown request received: "{SUCCESS_MESSAGE}"  \r\n',
        f"\x1b[36mINFO\x1b[0m[0042] {SUCCESS_MESSAGE}  \r\n",
        f"{NOISE}\n{GOOD}",
        f"{GOOD}{line('Stopping etcd server...', 'info')}",
        f"half of a line that was cut off\n{GOOD}",
    ],
)
def test_exit_0_with_the_success_message_succeeds(text):
    assert evaluate(0, text).state is ResetState.SUCCEEDED


@pytest.mark.parametrize(
    "text",
    [
        "",
        NOISE,
        line("Running kube-apiserver --advertise-address=10.72.0.21", "info"),
        line(f"it would print: {SUCCESS_MESSAGE}", "info"),
        line(f'it would print: level=error msg="{SUCCESS_MESSAGE}"', "info"),
        line(SUCCESS_MESSAGE.replace("has been reset", "was previously reset")),
        line(SUCCESS_MESSAGE[:60]),
        SUCCESS_MESSAGE,
        line('Shutdown request received: "context canceled"'),
        line("k3s is up and running", "info"),
    ],
)
def test_exit_0_without_the_success_message_fails(text):
    verdict = evaluate(0, text)
    assert verdict.state is ResetState.FAILED
    assert "exited with status 0 without its success message" in verdict.reason
    assert "start nothing" in verdict.reason


def test_ordinary_server_start_is_reported():
    verdict = evaluate(0, line("Running kube-apiserver --x", "info"))
    assert "it started as an ordinary server" in verdict.reason


@pytest.mark.parametrize("rc", [1, 2, 137])
def test_success_message_with_nonzero_exit_fails(rc):
    verdict = evaluate(rc, GOOD)
    assert verdict.state is ResetState.FAILED
    assert f"status {rc} although it printed its success message" in verdict.reason


@pytest.mark.parametrize("rc", ["running", "waiting"])
@pytest.mark.parametrize("text", ["", NOISE, GOOD])
def test_running_unit_is_running_whatever_it_printed(rc, text):
    assert evaluate(rc, text).state is ResetState.RUNNING


def test_a_running_reset_shows_its_last_line():
    assert "Failed to test etcd connection 9" in evaluate("running", NOISE).reason


def test_missing_unit_is_inconclusive():
    with pytest.raises(InconclusiveError, match="never began, or the node was rebooted"):
        evaluate("absent", GOOD)


ASIDE_LINE = line("Pre-restore etcd database moved to /var/lib/rancher/rke2/x/etcd-old-1", "info")
PREFIX = "Error: starting kubernetes: failed to start cluster: start managed database: "


@pytest.mark.parametrize(
    ("text", "name", "database"),
    [
        (f"{PREFIX}etcd: snapshot path does not exist: /x", "not at that path", DB_UNTOUCHED),
        (
            f"{PREFIX}etcd: snapshot path must be a file, not a directory: /x",
            "is a directory",
            DB_UNTOUCHED,
        ),
        (f"{PREFIX}open /a/a/x.zip: no such file or directory", "compressed", DB_UNTOUCHED),
        (f"{PREFIX}expected sha256 [211 88], got [27 112]", "is corrupt", DB_MOVED_ASIDE),
        (
            f"{PREFIX}snapshot missing hash but --skip-hash-check=false",
            "is truncated",
            DB_MOVED_ASIDE,
        ),
        (
            f"{PREFIX}seek /x/zero: invalid argument",
            "is empty or is not a snapshot",
            DB_MOVED_ASIDE,
        ),
        (f'{PREFIX}data-dir "/x/db/etcd" not empty', "target is not empty", DB_STATE_UNKNOWN),
        (
            f"{PREFIX}rename /x/db/etcd /x/old: no such file or directory",
            "no database",
            DB_STATE_UNKNOWN,
        ),
        (
            (
                f"{PREFIX}Managed etcd cluster membership was previously reset, please remove the "
                "cluster-reset flag and start rke2 normally. If you need to perform another "
                "cluster reset, you must first manually delete the file at /x/db/reset-flag"
            ),
            "bare reset",
            DB_UNTOUCHED,
        ),
        (
            (
                "Error: cannot perform cluster-reset while server URL is set - remove server from "
                "configuration before resetting"
            ),
            "joins another one",
            DB_UNTOUCHED,
        ),
        (
            "Error: invalid flag use; --cluster-reset required with --cluster-reset-restore-path",
            "without --cluster-reset",
            DB_UNTOUCHED,
        ),
        (
            "Error: listen tcp 127.0.0.1:6444: bind: address already in use",
            "still running",
            DB_STATE_UNKNOWN,
        ),
        ("Error: static pod cleanup timed out", "static pods timed out", DB_STATE_UNKNOWN),
        (
            "Error: /x/token does not exist, please pass --token to complete the restoration",
            "no token",
            DB_UNTOUCHED,
        ),
        (
            "Error: can not mkdir /x/server: mkdir /x: permission denied",
            "a directory cannot be created",
            DB_UNTOUCHED,
        ),
        ("Error: something nobody has seen", "Error: something nobody has seen", DB_STATE_UNKNOWN),
    ],
)
def test_a_known_failure_is_named(text, name, database):
    verdict = evaluate(1, f"{NOISE}\n{line(text, 'fatal')}")
    assert verdict.state is ResetState.FAILED
    assert name in verdict.reason
    assert database in verdict.reason


def test_moved_database_is_reported_whatever_failed():
    verdict = evaluate(1, ASIDE_LINE + line("Error: static pod cleanup timed out", "fatal"))
    assert DB_MOVED_ASIDE in verdict.reason


def test_wrong_token_is_recognized_from_the_shutdown_line():
    text = line(
        'Shutdown request received: "failed to save bootstrap data: bootstrap data already found '
        'and encrypted with different token"'
    )
    verdict = evaluate(1, ASIDE_LINE + text + line("context canceled", "fatal"))
    assert "the token does not match the snapshot" in verdict.reason
    assert DB_RESTORED_WITH_FLAG in verdict.reason


@pytest.mark.parametrize(
    ("text", "expected_text"),
    [
        ("panic: tocommit(640) is out of range\ngoroutine 1 [running]:\n", "panic: tocommit"),
        ("mv: cannot move '/x/spare': No space left on device\n", "mark could not be"),
        ("/bin/sh: 1: exec: /usr/local/bin/rke2: not found\n", "the rke2 command was not found"),
        ("", "it logged no error"),
    ],
)
def test_other_failures_are_described(text, expected_text):
    assert expected_text in evaluate(127, text).reason


def test_a_reset_that_was_ended_by_a_signal():
    assert "was terminated by oom-kill (status 9)" in evaluate(9, NOISE, "oom-kill").reason


CAPTURED = [run for _, run in k3s.runs("reset", r"^server .*cluster-reset") if run.stdout == ""]


@pytest.mark.parametrize("run", CAPTURED, ids=range(len(CAPTURED)))
def test_the_captured_resets(run):
    verdict = evaluate(run.rc, run.stderr)
    assert verdict.state is (ResetState.SUCCEEDED if run.rc == 0 else ResetState.FAILED)
    if run.rc:
        assert verdict.reason.observed != f"the reset failed; {DB_STATE_UNKNOWN}"


def test_captures_include_success_and_failure():
    assert {run.rc for run in CAPTURED} == {0, 1}
    assert len(CAPTURED) >= 15


def test_missing_output_file_counts_as_empty():
    path = TAIL.rpartition(" ")[2]
    absent = f"tail: cannot open '{path}' for reading: No such file or directory\n"
    run = query_reset("running", Reply(stderr=absent, rc=1))
    assert run.lines == ()
    assert evaluate_reset(run).state is ResetState.RUNNING


@pytest.mark.parametrize(
    "output",
    [
        Reply(silent="rke-cp01: no answer"),
        Reply(stderr="tail: x: Permission denied\n", rc=1),
        Reply(GOOD, cut=5),
    ],
)
def test_unreadable_output_is_inconclusive(output):
    with pytest.raises(InconclusiveError, match="rke-cp01"):
        query_reset(0, output)


def test_invalid_utf8_does_not_hide_the_success_message():
    run = query_reset(0, Reply(raw=b"\xff\xfe\n" + GOOD.encode()))
    assert evaluate_reset(run).state is ResetState.SUCCEEDED


@pytest.mark.thorough
@given(st.lists(st.text(max_size=60), max_size=6))
def test_any_output_gets_a_printable_verdict(lines):
    verdict = evaluate(1, "\n".join(lines))
    assert verdict.state is ResetState.FAILED
    assert verdict.reason.isprintable()


@given(st.text(max_size=100))
def test_arbitrary_text_is_not_the_success_message(text):
    assert not is_reset_success_line(parse_log_line(text))
