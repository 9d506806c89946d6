"""`rke2-acceptance init`: translates its arguments into those of `pytest --write-inventory`.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from typing import Final

from rke2_acceptance.cli.arguments import select_options, split_positional
from rke2_acceptance.cli.help import Help
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.common.messages.text import quote_argument
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.session.arguments.options import SUDO_OPTIONS
from rke2_acceptance.session.commands import launcher
lazy from rke2_acceptance.cluster.inventory.schema.json_schema import format_json_schema

_DEFAULT_FILE: Final = "cluster.yaml"
_DESCRIPTION: Final = f"""\
Log in to a server, discover its cluster, and write the result as an inventory.
FILE is {_DEFAULT_FILE} by default, and is never overwritten. The cluster is only read.
While the API is down, a draft is written from etcd's data on that server.
Exit status: 0 written; 1 not written, a draft, or a node is not verified; 4 the run was refused."""
_PRINT_OPTION: Final = {
    "--print-schema": {"action": "store_true", "help": "print the JSON Schema of inventories"}
}


def describe(_step: str | None) -> Help:
    """Return the help of the command."""
    options = select_options("--ssh", "--ssh-config", *SUDO_OPTIONS, "--lab", "--lab-inventory")
    return Help("init --ssh HOST [OPTIONS] [FILE]", _DESCRIPTION, options | _PRINT_OPTION)


def main(arguments: list[str]) -> int:
    """Write the inventory, and return the exit status."""
    if "--print-schema" in arguments:
        print(format_json_schema().rstrip())
        return 0
    files, options = split_positional(arguments)
    if not any(option.partition("=")[0] == "--ssh" for option in options):
        raise UsageError(f"init needs a server to log in to: {COMMAND_NAME} init --ssh HOST [FILE]")
    if files[1:]:
        raise UsageError(f"init writes one file, but {quote_argument(files[1])} names a second")
    return launcher.main([f"--write-inventory={files[0] if files else _DEFAULT_FILE}", *options])
