"""`rke2-acceptance backup verify`: with a cluster it runs `pytest -m backup_verify`.

It ignores `inventories/default.yaml`, so that a file can be verified while that cluster is down.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import json
import os
from pathlib import Path
from typing import Final

from rke2_acceptance.cli.arguments import (
    has_option,
    list_option_values,
    select_options,
    split_positional,
)
from rke2_acceptance.cli.help import Help
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.common.messages.text import quote_argument, suggest_names
from rke2_acceptance.common.workstation.installation import (
    COMMAND_NAME,
)
from rke2_acceptance.common.workstation.secret_files import check_secret_file_option
from rke2_acceptance.session.arguments.options import SUDO_OPTIONS
lazy from rke2_acceptance.cli.backup_file import verify_file
lazy from rke2_acceptance.records.monitoring.backup import BackupResult
lazy from rke2_acceptance.records.monitoring.result import build_schema
lazy from rke2_acceptance.session.commands import launcher

_USAGE: Final = "backup verify [FILE] --token-file=PATH [OPTIONS]"
_DESCRIPTION: Final = (
    "Check that an etcd snapshot is intact, and that your saved token opens it. FILE is a "
    "snapshot, a .zip with one, or - for standard input. This needs neither a cluster nor etcd.\n"
    "With an inventory or --ssh, it also checks that the snapshot is of that cluster, says what a "
    "restore would lose, and records the result. FILE then defaults to the servers' newest.\n"
    "Exit status: 0 verified; 1 it cannot be restored, or a part could not be checked; "
    "2 interrupted; 3 the log cannot be written; 4 the run was refused."
)
_CLUSTER_OPTIONS: Final = ("--ssh", "--inventory", "--lab")
_FILE_OPTIONS: Final = ("--token-file", "--format", "--fail-on")


def describe(step: str | None) -> Help:
    """Return the help of the command."""
    options = select_options(
        *_FILE_OPTIONS, *_CLUSTER_OPTIONS, "--ssh-config", "--reports", "--plan", *SUDO_OPTIONS
    )
    options["--token-file"] = {
        "metavar": "PATH",
        "help": "your saved server token (default: the inventory's controller.node_token)",
    }
    options["--print-schema"] = {"action": "store_true", "help": "print the JSON Schema"}
    steps = {} if step else {"verify [FILE]": "verify a snapshot and the saved token"}
    return Help(_USAGE, _DESCRIPTION, options, steps=steps)


def main(arguments: list[str]) -> int:
    """Verify a backup and return the exit status."""
    if "--print-schema" in arguments:
        print(json.dumps(build_schema(BackupResult), indent=2))
        return 0
    words, options = split_positional(arguments)
    files = words[1:]
    if words[:1] != ["verify"] or files[1:]:
        raise UsageError(f"expected `verify` and at most one file: {COMMAND_NAME} {_USAGE}")
    if files and has_option(options, "--backup-file"):
        raise UsageError("FILE and --backup-file both name the snapshot: choose one")
    for file in files:
        _require_readable(file)
    for mistake in check_secret_file_option("--token-file", options):
        raise UsageError(mistake)
    token_files = list_option_values(options, "--token-file")
    names = [option.partition("=")[0] for option in options if option.startswith("-")]
    has_cluster = os.environ.get("RKE2_INVENTORY") or not set(names).isdisjoint(_CLUSTER_OPTIONS)
    if has_cluster or not files:
        options += [f"--rke2-backup-file={file}" for file in files]
        return launcher.main(["-m", "backup_verify", *options])
    _refuse_other_options(names)
    if not token_files:
        raise UsageError("name your saved copy of the server token with --token-file=PATH")

    return verify_file(
        files[0],
        Path(token_files[-1]),
        as_json="--json" in names or _choose(options, "--format", "text", "json") == "json",
        fail_on_warning=_choose(options, "--fail-on", "failure", "warning") == "warning",
    )


def _require_readable(file: str) -> None:
    """Raise `UsageError` unless the argument names something from which a snapshot can be read."""
    if file == "-":
        if os.isatty(0):
            raise UsageError("`-` reads the snapshot from standard input, which is a terminal")
    elif "://" in file:
        raise UsageError(
            "a URL cannot be read. Pipe the snapshot in, as in "
            f"`aws s3 cp s3://BUCKET/NAME - | {COMMAND_NAME} backup verify - --token-file=PATH`"
        )
    elif not os.access(file, os.R_OK) or Path(file).is_dir():
        raise UsageError(f"{quote_argument(file)} is not a readable file on this machine")


def _refuse_other_options(names: list[str]) -> None:
    """Raise `UsageError` for an option that has no meaning without a cluster."""
    known = list(describe("verify").options)
    for name in names:
        if name in {*_FILE_OPTIONS, "--json"}:
            continue
        if name in known:
            raise UsageError(f"{name} needs a cluster: add --inventory, --ssh or --lab")
        suggestion = suggest_names(name, known)
        raise UsageError(f"unknown option {quote_argument(name)}. {suggestion}".strip())


def _choose(options: list[str], name: str, default: str, other: str) -> str:
    """Return the value of an option that has two choices."""
    value = [default, *list_option_values(options, name)][-1]
    if value not in {default, other}:
        raise UsageError(f"{name} takes `{default}` or `{other}`, not {quote_argument(value)}")
    return value
