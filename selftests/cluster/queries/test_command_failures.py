"""Tests of how a failed command is reported, and of which stderr line is quoted."""

import pytest

from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.queries.results import build_rerun_hint, require_success, stderr_reason
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from selftests.components.world import AT

OBJECT_DUMP = 'error: no template\n\tobject was:\n\t\tmap[string]interface {}{"data":"hush"}\n'


@pytest.mark.parametrize(
    ("stderr", "expected"),
    [
        ("", "nothing"),
        ("a\nb\n", "`b`"),
        ("why\ncommand terminated with exit code 1\n", "`why`"),
        ('{"level":"warn"}\n', '`{"level":"warn"}`'),
        # Indented lines only add detail, so they are skipped.
        (OBJECT_DUMP, "`error: no template`"),
        ("\tonly that\n", "`only that`"),
        ("why\n  because\n\n", "`why`"),
    ],
)
def test_the_most_relevant_stderr_line_is_quoted(stderr, expected):
    request = HostCommand("rke-cp01", "true", 1.0)
    assert stderr_reason(CommandResult(request, 1, b"", stderr.encode(), AT, 0.0)) == expected


@pytest.mark.parametrize(
    ("command", "program"),
    [
        ("sudo -n env A=/b/c /usr/bin/kubectl get nodes", "kubectl"),
        ("hostname", "hostname"),
        ("timeout 5 nc host 22", "a command"),
        ("sudo -n /bin/sh -c true", "a command"),
        ("cat a | wc -l", "a command"),
    ],
)
def test_a_failure_names_the_program_only_for_simple_commands(command, program):
    with pytest.raises(InconclusiveError, match=f"^rke-cp01: {program} failed"):
        require_success(
            CommandResult(HostCommand("rke-cp01", command, 1.0), 1, b"", b"why", AT, 0.0)
        )


@pytest.mark.parametrize("stderr", [b"sh: 1: sudo: not found", b"bash: sudo: command not found"])
def test_a_host_without_sudo_is_told_to_install_it(stderr):
    result = CommandResult(HostCommand("rke-cp01", "sudo -n true", 1.0), 127, b"", stderr, AT, 0.0)
    with pytest.raises(InconclusiveError, match="install sudo on rke-cp01, or log in as root"):
        require_success(result)


@pytest.mark.parametrize(
    ("stderr", "expected"),
    [
        (b"", r"qm failed .* exited with status 1 and no error message"),
        (
            b"sudo: qm: command not found\n",
            r"a required command is missing .* install it on rke-cp01",
        ),
        (b"sudo: qm: Permission denied\n", r"sudo refused to run a command .* sudo -n -l"),
    ],
)
def test_a_failure_message_names_the_cause(stderr, expected):
    with pytest.raises(InconclusiveError, match=expected):
        require_success(
            CommandResult(HostCommand("rke-cp01", "sudo -n qm list", 1.0), 1, b"", stderr, AT, 0.0)
        )


@pytest.mark.parametrize(
    ("command", "is_from_test", "is_repeated"),
    [
        ("sudo -n systemctl show rke2-server", False, True),
        ("kubectl get pods -l app=web -o json", False, True),
        ("sudo -n systemctl stop 'drill-*'", False, False),
        ("rm -r /run/drill/lock", False, False),
        ("kubectl -n default delete secret probe", False, False),
        ("/opt/my-script", True, False),
    ],
)
def test_a_diagnose_line_repeats_only_a_command_that_reads(command, is_from_test, is_repeated):
    hint = build_rerun_hint(HostCommand("a", command, 1, is_from_test=is_from_test))
    assert (command in hint) is is_repeated


@pytest.mark.parametrize(
    "stderr",
    [
        "sh: 1: /usr/local/bin/cilium: not found",
        "bash: line 1: cilium: command not found",
        "env: \u2018cilium\u2019: No such file or directory",
        "timeout: failed to run command 'cilium': No such file or directory",
    ],
)
def test_a_missing_command_is_named(stderr):
    request = HostCommand("rke-cp01", "true && cilium status", 1.0)
    with pytest.raises(InconclusiveError) as raised:
        require_success(CommandResult(request, 127, b"", stderr.encode(), AT, 0.0))
    assert raised.value.args[0].obstacle == "a required command is missing: cilium"
