"""`rke2-acceptance restore STEP`: translates its arguments into `pytest -m restore_STEP`.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import json
from typing import Final

from rke2_acceptance.cli.arguments import has_option, select_options, split_positional
from rke2_acceptance.cli.help import Help
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.common.messages.text import quote_argument
from rke2_acceptance.procedures.model.run_kinds import RESTORE_STEPS
from rke2_acceptance.session.arguments.options import SUDO_OPTIONS
from rke2_acceptance.session.commands import launcher
from rke2_acceptance.session.restore.options import OPTIONS_BY_STEP
lazy from rke2_acceptance.records.monitoring.restore import RestoreResult
lazy from rke2_acceptance.records.monitoring.result import build_schema

_DESCRIPTION: Final = (
    "Gate the restore of an etcd snapshot, or the rollback of an upgrade. The suite observes the "
    "nodes, and you run the one command that it prints for each action. All steps of a "
    "restore share one report.\n"
    "Exit status: 0 do what was printed; 1 do not go on; 2 interrupted; "
    "3 the log cannot be written; 4 refused."
)
_TARGET_OPTIONS: Final = (
    "--inventory",
    "--ssh",
    "--ssh-config",
    "--reports",
    "--operator",
    "--lab",
)
_HELP_OF_SHARED_OPTIONS: Final = {
    "--token-file": "the server token of the snapshot's time (default: the inventory's)",
    "--to": "with --rollback: the version to install (default: the snapshot's)",
    "--accept": "accept a risk that a step has named",
    "--no-wait": "exit 1 at once instead of waiting",
    "--authorize": "the person who authorizes the downtime, and who accepts or declares",
}


def describe(step: str | None) -> Help:
    """Return the help of one step, or of the whole command."""
    shared = ("--format", "--authorize") if step == "status" else ("--authorize", "--window")
    own = (*OPTIONS_BY_STEP[step], *shared) if step else ()
    options = select_options(*own, *_TARGET_OPTIONS, *(SUDO_OPTIONS if step else ()))
    for name in options.keys() & _HELP_OF_SHARED_OPTIONS.keys():
        options[name] = options[name] | {"help": _HELP_OF_SHARED_OPTIONS[name]}
    if step == "status":
        options["--authorize"] |= {"help": "the lead who chooses a normal start after a FREEZE"}
        options["--print-schema"] = {"action": "store_true", "help": "print the JSON Schema"}
    return Help(f"restore {step or 'STEP'} [OPTIONS]", _DESCRIPTION, options, steps=RESTORE_STEPS)


def main(arguments: list[str]) -> int:
    """Run a step of a restore, and return the exit status."""
    if "--print-schema" in arguments:
        print(json.dumps(build_schema(RestoreResult), indent=2))
        return 0
    words, options = split_positional(arguments)
    steps = f"The steps are {', '.join(RESTORE_STEPS)}."
    if not words:
        raise UsageError(f"restore needs a step. {steps}")
    step, *rest = words
    if step not in RESTORE_STEPS:
        raise UsageError(f"{quote_argument(step)} is not a step. {steps}")
    if step == "before" and len(rest) == 1 and not has_option(options, "--snapshot"):
        options.append(f"--rke2-snapshot={rest.pop()}")
    if rest:
        raise UsageError(f"restore {step} takes only options, not {quote_argument(rest[0])}")
    if any(option.startswith("-m") for option in options):
        raise UsageError(f"restore {step} selects its gates itself, so leave out -m")
    return launcher.main(["-m", f"restore_{step}", *options])
