"""Which line of stderr says why."""

import pytest

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.requests import CommandResult, HostCommand
from rke2_acceptance.queries.results import require_success, stderr_reason
from selftests.components.world import AT

DUMP = 'error: no template\n\tobject was:\n\t\tmap[string]interface {}{"data":"hush"}\n'


@pytest.mark.parametrize(
    ("stderr", "said"),
    [
        ("", "nothing"),
        ("a\nb\n", "`b`"),
        ("why\ncommand terminated with exit code 1\n", "`why`"),
        ('{"level":"warn"}\n', '`{"level":"warn"}`'),
        # What is indented only explains it.
        (DUMP, "`error: no template`"),
        ("\tonly that\n", "`only that`"),
        ("why\n  because\n\n", "`why`"),
    ],
)
def test_the_telling_line(stderr, said):
    request = HostCommand("rke-cp01", "true", 1.0)
    assert stderr_reason(CommandResult(request, 1, b"", stderr.encode(), AT, 0.0)) == said


@pytest.mark.parametrize(
    ("command", "named"),
    [
        ("sudo -n env A=/b/c /usr/bin/kubectl get nodes", "kubectl"),
        ("hostname", "hostname"),
        ("timeout 5 nc host 22", "a command"),
        ("sudo -n /bin/sh -c true", "a command"),
        ("cat a | wc -l", "a command"),
    ],
)
def test_a_failure_names_the_program_only_where_there_is_one(command, named):
    with pytest.raises(InconclusiveError, match=f"^rke-cp01: {named} fails"):
        require_success(
            CommandResult(HostCommand("rke-cp01", command, 1.0), 1, b"", b"why", AT, 0.0)
        )


@pytest.mark.parametrize(
    ("stderr", "said"),
    [
        (b"", r"qm fails .* ended with rc 1, without a word"),
        (b"sudo: qm: command not found\n", r"a tool is missing .* install it on rke-cp01"),
        (b"sudo: qm: Permission denied\n", r"sudo does not run a command .* sudo -n -l"),
    ],
)
def test_a_failure_is_told_by_its_cause(stderr, said):
    with pytest.raises(InconclusiveError, match=said):
        require_success(
            CommandResult(HostCommand("rke-cp01", "sudo -n qm list", 1.0), 1, b"", stderr, AT, 0.0)
        )
