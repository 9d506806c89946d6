"""Errors, re-run lines and `status` fit what happened and what was typed."""

import shlex

import pytest

from rke2_acceptance.common.messages.argument_errors import explain_argparse_error
from rke2_acceptance.common.workstation.installation import COMMAND, COMMAND_NAME
from rke2_acceptance.records.applylog.chain import LOG_FILE
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.standing.commands import make_command_formatter
from rke2_acceptance.session.arguments.options import ALL_OPTIONS


def log_run(reports, cluster, line, status=0):
    ledger = Ledger.open(reports, cluster)
    ledger.append(LineKind.RUN_START, command=f"{COMMAND_NAME} {line}", discovered=True, parts=[])
    ledger.append(LineKind.RUN_END, status=status)
    return ledger


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("unrecognized arguments: --shh a", "unknown option --shh. Did you mean --ssh?"),
        ("unrecognized arguments: --inv=a", "unknown option --inv. Did you mean --inventory?"),
        ("unrecognized arguments: --dry-run", "unknown option --dry-run. See `x --help`."),
        ("unrecognized arguments: --force", "unknown option --force. See `x --help`."),
        ("unrecognized arguments: --zzz=secret", "unknown option --zzz. See `x --help`."),
        ("argument --rke2-wait: expected one argument", "--wait needs a value. See `x --help`."),
        ("argument --lab: ignored explicit argument 'a'", "--lab takes no value. See `x --help`."),
    ],
)
def test_an_error_of_argparse_becomes_one_line(message, expected):
    assert explain_argparse_error(message, ALL_OPTIONS, "x") == expected


@pytest.mark.parametrize(
    ("typed", "options", "expected"),
    [
        ("health --ssh a --ssh b", "-m health --check=H1,H2", "health H1,H2 --ssh=b"),
        ("-m health --lab", "-m health --check=H1", "-m health --check=H1 --lab"),
        ("network --lab", "-m network", "network --lab"),
        ("preflight a --lab", "-m preflight --rke2-node=a", "preflight a --lab"),
        ("-m preflight --rke2-node=a", "-m preflight --rke2-node=a", "-m preflight --rke2-node=a"),
        ("run b", "-m gate_c", "run c"),
        ("run c", "--gate=C.5 --authorize=NAME", "run C.5 --authorize=NAME"),
        ("run c", "-m 'gate_c and not drill'", "-m 'gate_c and not drill'"),
        ("--gate=C.1", "--gate=C.1", "--gate=C.1"),
    ],
)
def test_a_command_is_advised_as_it_was_typed(tmp_path, monkeypatch, typed, options, expected):
    monkeypatch.setattr(COMMAND, "gates", COMMAND_NAME)
    format_command = make_command_formatter(log_run(tmp_path, "a", typed).read())
    assert format_command(*shlex.split(options)) == f"{COMMAND_NAME} {expected}"


def test_status_gives_an_overview_without_mistyped_hosts(command, tmp_path):
    status_command = f"status --reports={tmp_path}"
    log_run(tmp_path, "typo-undiscovered", "health --ssh typo", status=1)
    assert command(status_command)[1].startswith("No cluster has been reached")
    log_run(tmp_path, "one", "health --ssh a")
    (tmp_path / "lost+found").symlink_to(tmp_path / "lost+found")
    assert "--ssh=a" in command(status_command)[1]

    log_run(tmp_path, "two", "upgrade check --ssh b", status=1)
    status, output, _ = command(status_command)
    rows = output.partition("\n\n")[0].splitlines()[1:]
    states = {row.split()[0]: row.partition("Z  ")[2] for row in rows}
    assert (status, states) == (0, {"one": "no open problem", "two": "last run did not pass"})
    assert "--ssh=b" in command(f"{status_command} --ssh b")[1]

    log = tmp_path / "one" / LOG_FILE
    log.write_text(log.read_text().replace("health", "wealth"))
    status, output, _ = command(status_command)
    assert (status, "log is broken" in output) == (1, True)

    # Permissions would not stop root, so a loop of links makes the directory unreachable.
    log.parent.rename(tmp_path.with_name(f"{tmp_path.name}-moved"))
    log.parent.symlink_to(log.parent)
    status, output, _ = command(status_command)
    assert (status, "unreadable" in output) == (1, True)
