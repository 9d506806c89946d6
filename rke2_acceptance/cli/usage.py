"""The list of subcommands, the top-level help, and the error for an unknown command.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from rke2_acceptance.cli.help import Help, format_table, wrap
from rke2_acceptance.common.messages.text import quote_argument
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.procedures.model.run_kinds import load_function


class UsageError(Exception):
    """The command line is wrong. The command prints the message and exits with status 4."""


class Subcommand(NamedTuple):
    """A subcommand.

    Attributes:
        function: `module:function` below `rke2_acceptance`. It takes the remaining arguments and
            returns the exit status.
        summary: Its line in the help.
        describe: The function that takes a step or None, and returns its `Help`.
    """

    function: str
    summary: str
    describe: str

    def get_help(self, arguments: Sequence[str] = ()) -> Help:
        """Return the help of the step that the arguments name, or else of the whole subcommand."""
        describe: Callable[[str | None], Help] = load_function(self.describe)
        overview = describe(None)
        step = next((word for word in arguments if word in overview.step_names), None)
        return describe(step) if step else overview


SUBCOMMANDS: Final = {
    "health": Subcommand(
        "cli.health:main", "check a running cluster without changing it", "cli.health:describe"
    ),
    "network": Subcommand(
        "cli.network:main", "test the pod network with a pod on each node", "cli.network:describe"
    ),
    "preflight": Subcommand(
        "cli.preflight:main",
        "check machines before RKE2 first starts on them",
        "cli.preflight:describe",
    ),
    "init": Subcommand(
        "cli.init:main", "discover a running cluster and write its inventory", "cli.init:describe"
    ),
    "run": Subcommand(
        "cli.runbook:run",
        "run gates of the bring-up runbook, or custom checks",
        "cli.runbook:describe_run",
    ),
    "plan": Subcommand(
        "cli.runbook:plan",
        "print the commands that `run` would send; send none",
        "cli.runbook:describe_plan",
    ),
    "ping": Subcommand(
        "cli.runbook:ping", "test the SSH connection to every host", "cli.runbook:describe_ping"
    ),
    "adopt": Subcommand(
        "cli.runbook:adopt",
        "record phases that were applied before this log",
        "cli.runbook:describe_adopt",
    ),
    "note": Subcommand(
        "cli.note:main", "record a decision or a rollback in the apply log", "cli.note:describe"
    ),
    "upgrade": Subcommand(
        "cli.rolls:upgrade", "gate an upgrade of RKE2 node by node", "cli.rolls:describe_upgrade"
    ),
    "maintenance": Subcommand(
        "cli.rolls:maintenance",
        "gate restarts, rotations and rebuilds",
        "cli.rolls:describe_maintenance",
    ),
    "backup": Subcommand(
        "cli.backup:main", "verify an etcd snapshot and your saved token", "cli.backup:describe"
    ),
    "restore": Subcommand(
        "cli.restore:main", "gate a restore, or the rollback of an upgrade", "cli.restore:describe"
    ),
    "status": Subcommand(
        "cli.tools:status",
        "show what has passed, what is open and what is next",
        "cli.tools:describe_status",
    ),
    "list": Subcommand(
        "cli.catalog:list_items",
        "list the gates and the health checks",
        "cli.catalog:describe_list",
    ),
    "explain": Subcommand(
        "cli.catalog:explain",
        "describe a finding, a health check or a gate",
        "cli.catalog:describe_explain",
    ),
    "examples": Subcommand(
        "cli.examples:main",
        "list or print the playbook, inventories and more",
        "cli.examples:describe",
    ),
    "log": Subcommand(
        "cli.tools:log", "show, verify or render the apply log", "cli.tools:describe_log"
    ),
    "lab": Subcommand(
        "cli.tools:lab", "start the simulated cluster, or list its faults", "cli.tools:describe_lab"
    ),
}
GLOBAL_OPTIONS: Final = {
    "-h, --help": "show this help, or that of the command before it",
    "--inventory FILE": "use the cluster that this file describes",
    "--lab": "use the simulated cluster instead",
    "--version": "print the version",
    "--completion SHELL": "print the tab completion script for bash or zsh",
}
_EXAMPLES: Final = (
    ("health --lab --lab-inventory=load-balancer", "try it out"),
    ("health --ssh my-server", "check a real cluster"),
    ("init --ssh my-server", "write cluster.yaml"),
    ("upgrade check --ssh my-server", "see if it can be upgraded"),
)


def wants_help(arguments: Sequence[str]) -> bool:
    """Return whether `-h` or `--help` is among the arguments."""
    return "-h" in arguments or "--help" in arguments


def format_overview() -> str:
    """Return the text of `rke2-acceptance --help`."""
    return "\n".join(
        [
            f"usage: {COMMAND_NAME} COMMAND [OPTIONS]",
            f"       {COMMAND_NAME} [PYTEST OPTIONS] [PATH…]",
            "",
            "Check an RKE2 cluster, say whether the next step is safe, and record why.",
            "",
            "commands:",
            *format_table((name, command.summary) for name, command in SUBCOMMANDS.items()),
            "",
            "options:",
            *format_table(GLOBAL_OPTIONS.items()),
            "",
            "examples:",
            *(f"  {COMMAND_NAME} {example:<30}  # {purpose}" for example, purpose in _EXAMPLES),
            f'  eval "$({COMMAND_NAME} --completion bash)"     # for your ~/.bashrc',
            "Without a command, the arguments go to pytest, as in `-m health`.",
        ]
    )


def format_unknown_command(word: str) -> str:
    """Return the error for a word that is neither a subcommand nor a path."""
    problem = f"{quote_argument(word)} is neither a command nor an existing path."
    names = f"The commands are {', '.join(SUBCOMMANDS)}; see `{COMMAND_NAME} --help`."
    return "\n".join([problem, *wrap(names)])
