"""Tests of commands that run on the workstation."""

import pytest

from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.workstation import run_local_command

CAP = 1000


def command(line, limit=5.0, stdin=None):
    return HostCommand(WORKSTATION, line, limit, stdin=stdin)


def test_streams_and_status_are_kept_apart():
    output = run_local_command(command("echo out; echo err >&2; exit 3"), CAP)
    assert (output.rc, output.stdout, output.stderr) == (3, b"out\n", b"err\n")
    assert run_local_command(command("kill -9 $$"), CAP).rc == 137
    assert (
        run_local_command(command("cat", stdin=b"run_with_stdin"), CAP).stdout == b"run_with_stdin"
    )
    assert run_local_command(command("cat"), CAP).stdout == b""


def test_git_variables_are_removed_and_the_locale_is_fixed(monkeypatch):
    monkeypatch.setenv("GIT_DIR", "elsewhere")
    monkeypatch.setenv("LC_ALL", "es_ES.UTF-8")
    assert run_local_command(command('echo "$GIT_DIR $LC_ALL"'), CAP).stdout == b" C.UTF-8\n", (
        "Ansible refuses plain C"
    )


def test_excess_output_is_truncated_and_counted():
    output = run_local_command(command("head -c 1500 /dev/zero"), CAP)
    assert (len(output.stdout), output.cut) == (CAP, 500)


def test_a_command_that_hangs_times_out():
    with pytest.raises(
        TransportError, match=rf"{WORKSTATION}: .* timed out after 0.2 s .`sleep 60"
    ):
        run_local_command(command("sleep 60 & wait", limit=0.2), CAP)
