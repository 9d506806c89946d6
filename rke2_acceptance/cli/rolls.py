"""The subcommands `upgrade` and `maintenance`, which translate into a marker and its options.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from typing import Final

from rke2_acceptance.cli.arguments import has_option, select_options, split_positional
from rke2_acceptance.cli.help import Help
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.common.messages.text import quote_argument
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.procedures.rolls.events import MAINTENANCE_KINDS
from rke2_acceptance.session.commands import launcher
from rke2_acceptance.session.rolls.options import ACTIONS, ROLL_OPTIONS, list_actions_of_option

_INTRODUCTIONS: Final = {
    "upgrade": "Gate an upgrade node by node. You or your automation perform it.",
    "maintenance": (
        "Gate maintenance node by node. You or your automation perform it.\n"
        f"KIND is one of {', '.join(MAINTENANCE_KINDS)}."
    ),
}
_ARGUMENTS: Final = {
    "check": "[--to=VERSION]",
    "next": "[NAME]",
    "node": "NAME",
    "abandon": "--reason='TEXT'",
}
_BEFORE_ARGUMENTS: Final = {"upgrade": "--to=VERSION", "maintenance": "KIND [NODE…]"}
_COMMON_OPTIONS: Final = (
    *("--inventory", "--reports", "--operator", "--plan"),
    *("--lab", "--lab-inventory", "--scenario"),
)
_EXIT_STATUS: Final = """\
Without a name, `next` prints only the name of the node that it reserved, or nothing if all passed.
Exit status: 0 go on; 1 do not go on; 2 interrupted; 3 the log cannot be written; 4 refused."""


def upgrade(arguments: list[str]) -> int:
    """Run a step of an upgrade, and return the exit status."""
    return launcher.main(to_pytest_arguments("upgrade", arguments))


def maintenance(arguments: list[str]) -> int:
    """Run a step of maintenance, and return the exit status."""
    return launcher.main(to_pytest_arguments("maintenance", arguments))


def describe_upgrade(step: str | None) -> Help:
    """Return the help of `upgrade` or of one of its steps."""
    return _describe("upgrade", step)


def describe_maintenance(step: str | None) -> Help:
    """Return the help of `maintenance` or of one of its steps."""
    return _describe("maintenance", step)


def to_pytest_arguments(command: str, arguments: list[str]) -> list[str]:
    """Return the arguments for pytest: the step as `-m`, and the other words as options.

    Raises:
        UsageError: The step is missing or unknown.
    """
    positional, options = split_positional(arguments)
    if (
        command == "maintenance"
        and positional[1:]
        and positional[1] in ACTIONS
        and positional[0] not in ACTIONS
    ):
        options.append(f"--rke2-kind={positional.pop(0)}")
    action, *names = positional or [""]
    if action not in ACTIONS:
        offered = _list_steps(command)
        raise UsageError(
            (f"{quote_argument(action)} is not a step. " if action else f"{command} needs a step. ")
            + f"The steps are {', '.join(offered)}; see `{COMMAND_NAME} {command} --help`."
        )
    if any(option.startswith("-m") for option in options):
        raise UsageError(f"`{command} {action}` selects its gates itself, so leave out -m")
    has_kind = has_option(options, "--kind")
    if (command, action) == ("maintenance", "before") and names and not has_kind:
        options.append(f"--rke2-kind={names.pop(0)}")
    if names and action not in list_actions_of_option("--node"):
        raise UsageError(
            f"`{command} {action}` takes only options, not {quote_argument(names[0])}. "
            f"See `{COMMAND_NAME} {command} {action} --help`."
        )
    nodes = [f"--rke2-node={name}" for name in names]
    return ["-m", f"{command}_{action}", *nodes, *options]


def _list_steps(command: str) -> list[str]:
    """Return the steps of `upgrade` or of `maintenance`."""
    return [name for name in ACTIONS if name != "check" or command == "upgrade"]


def _describe(command: str, action: str | None) -> Help:
    """Return the help of one step or of all steps."""
    arguments = _ARGUMENTS | {"before": _BEFORE_ARGUMENTS[command]}
    steps = {name: f"{name} {arguments.get(name, '')}".strip() for name in ACTIONS}
    actions = [action] if action else _list_steps(command)
    hidden = {"--kind", "--node", *(["--to"] if command == "maintenance" else [])}
    if not action:
        # The overview has to fit on one screen.
        hidden |= {"--no-checks", "--no-network"}
    names = [
        name
        for name in ROLL_OPTIONS
        if name not in hidden and set(actions) & set(list_actions_of_option(name))
    ]
    discovery = ("--ssh", "--ssh-config", "--fail-on", "--format") if action == "check" else ()
    sudo = ("--ask-sudo-password", "--sudo-password-file") if action else ()
    options = select_options(*names, *discovery, *sudo, *_COMMON_OPTIONS)
    if "watch" in actions:
        options["--authorize"] = {
            "metavar": "NAME",
            "help": "watch: the person who lets the suite release nodes to a Plan",
        }
        options["--window"] = {"metavar": "4h", "help": "watch: how long the authorization lasts"}
    takes_kind = (command, action) == ("maintenance", "before")
    return Help(
        f"{command} {steps[action] if action else 'STEP'} [OPTIONS]",
        _INTRODUCTIONS[command],
        options,
        epilog=_EXIT_STATUS,
        steps={steps[name]: ACTIONS[name] for name in actions},
        words=list(MAINTENANCE_KINDS) if takes_kind else [],
        takes_nodes=takes_kind or action in {"next", "node"},
    )
