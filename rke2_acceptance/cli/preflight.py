"""`rke2-acceptance preflight`: translates its arguments into those of `pytest -m preflight`.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from typing import Final

from rke2_acceptance.cli.arguments import select_options, split_positional
from rke2_acceptance.cli.help import Help
from rke2_acceptance.session.arguments.options import SUDO_OPTIONS
from rke2_acceptance.session.commands import launcher

_DESCRIPTION: Final = (
    "Check machines before RKE2 starts on them, or after a failed first start: the hosts, their "
    "settings, the paths between them, and the join. Nothing is installed, started or changed.\n"
    "Name the hosts with --server and --agent, or use an inventory, all of whose nodes are checked "
    "unless you name some.\n"
    "Exit status: 0 no obstacle was found; 1 there is one, or a host could not be checked; "
    "2 interrupted; 3 the log cannot be written; 4 the run was refused."
)
_HELP_BY_OPTION: Final = {
    "--server": ("HOST", "the SSH alias of a future server (repeatable)"),
    "--ssh": ("HOST", "a server of the running cluster that the hosts will join"),
    "--to": ("VERSION", "the RKE2 version to be installed, such as v1.36.4+rke2r1"),
}


def describe(_step: str | None) -> Help:
    """Return the help of the command."""
    options = select_options(
        *("--server", "--agent", "--ssh", "--to", "--node-config", "--ssh-config", "--inventory"),
        *("--lab", "--reports", "--plan", *SUDO_OPTIONS, "--format", "--fail-on"),
    )
    for name, (metavar, text) in _HELP_BY_OPTION.items():
        options[name] = {"metavar": metavar, "help": text}
    return Help("preflight [NODE…] [OPTIONS]", _DESCRIPTION, options, takes_nodes=True)


def main(arguments: list[str]) -> int:
    """Check the machines and return the exit status."""
    names, options = split_positional(arguments)
    return launcher.main(["-m", "preflight", *options, *(f"--rke2-node={name}" for name in names)])
