"""The subcommands `run`, `plan`, `ping` and `adopt`, which translate into options of pytest.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import argparse
import os
from typing import Any, Final

from rke2_acceptance.cli.arguments import select_options, split_positional
from rke2_acceptance.cli.declarations import load_for_run
from rke2_acceptance.cli.help import Help
from rke2_acceptance.cli.selectors import PHASES, PHASES_AND_GATES, find_gate, find_phase
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.common.messages.text import find_similar, quote_argument
from rke2_acceptance.common.workstation.installation import COMMAND_NAME, SUITE_DIR
from rke2_acceptance.procedures.gates import list_gates
from rke2_acceptance.session.arguments.options import SUDO_OPTIONS
from rke2_acceptance.session.commands import launcher
lazy from rke2_acceptance.procedures.model.gate import Step

_TARGET_OPTIONS: Final = ("--inventory", "--lab")
_SELECTION_HELP: Final = f"""\
PHASE is one of {", ".join(PHASES)}, in running order, or one of your own.
GATE is an id such as C.1; `{COMMAND_NAME} list gates` shows them. PATH holds custom checks."""
_RUN_HELP: Final = f"""\
Run gates of the bring-up runbook, and record their verdicts in the apply log.
{_SELECTION_HELP}
A drill runs only with --authorize. pytest's options, such as -v and -m, work too.
Exit status: 0 go on; 1 a gate did not pass; 2 interrupted; 3 the log cannot be written; \
4 the run was refused."""
_PLAN_HELP: Final = f"""\
Print every command that `run` would send, and to which host. Nothing is contacted.
{_SELECTION_HELP}"""
_PING_HELP: Final = """\
Log in to every host of the cluster, and say why a host is unreachable.
No gate runs and nothing is recorded. Exit status: 0 if every host is reachable."""
_ADOPT_HELP: Final = """\
Start the apply log of a cluster that is already running. Gates that only read are run now.
Drills and other steps that cannot be repeated are recorded as attested by a named person.
PHASES is a list such as b,c,f6,e,d. The form 'PHASES=NAME: WHERE' of --adopt works too."""
_ADOPT_OPTIONS: Final[dict[str, dict[str, Any]]] = {
    "--by": {"metavar": "NAME", "help": "the person who attests that the phases were applied"},
    "--record": {"metavar": "WHERE", "help": "where that is written down, such as a ticket"},
    "--not-done": {"metavar": "REASON", "help": "instead of --record: their drills were left out"},
}


def run(arguments: list[str]) -> int:
    """Run the selected gates, and return the exit status."""
    return launcher.main(translate_selection(arguments))


def plan(arguments: list[str]) -> int:
    """Print the plan of the selected gates, and return the exit status."""
    return launcher.main(["--plan", *translate_selection(arguments)])


def ping(arguments: list[str]) -> int:
    """Test the connection to every host, and return the exit status."""
    if positional := split_positional(arguments)[0]:
        raise UsageError(
            f"ping tests every host and takes only options, not {quote_argument(positional[0])}. "
            f"See `{COMMAND_NAME} ping --help`."
        )
    return launcher.main(["--ping", *arguments])


def adopt(arguments: list[str]) -> int:
    """Adopt phases of a running cluster, and return the exit status."""
    return launcher.main(translate_adoption(arguments))


def translate_selection(arguments: list[str]) -> list[str]:
    """Return the arguments for pytest, with phases as `-m` and gate ids as `--gate`.

    Raises:
        UsageError: A word is no phase, gate or path, or phases are given together with `-m`.
    """
    positional, options = split_positional(arguments)
    problem = load_for_run(options) if positional else None
    phases: list[Step] = []
    gate_ids: list[str] = []
    paths: list[str] = []
    for word in positional:
        if not all(find_phase(name) or find_gate(name) for name in word.split(",")):
            paths.append(_require_path(word, problem))
            continue
        phases += filter(None, map(find_phase, word.split(",")))
        gate_ids += (gate.id for gate in map(find_gate, word.split(",")) if gate)
    if phases and any(option.startswith("-m") for option in options):
        raise UsageError("select phases either by name or with -m, not both")
    if gate_ids or (phases and any(option.startswith("--gate") for option in options)):
        # `-m` together with `--gate` would select only the gates that both of them name.
        gate_ids += (gate.id for gate in list_gates() if gate.phase in phases)
        return [f"--gate={','.join(dict.fromkeys(gate_ids))}", *paths, *options]
    markers = " or ".join(dict.fromkeys(phase.marker for phase in phases))
    return [*(("-m", markers) if markers else ()), *paths, *options]


def translate_adoption(arguments: list[str]) -> list[str]:
    """Return the arguments for pytest, with the phases and the attestation as `--adopt`.

    Raises:
        UsageError: The phases, the person or the record is missing.
    """
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False)
    for name, settings in _ADOPT_OPTIONS.items():
        parser.add_argument(name, **settings)
    try:
        given, remaining = parser.parse_known_args(arguments)
    except argparse.ArgumentError as error:
        raise UsageError(str(error)) from None
    positional, options = split_positional(remaining)
    adoptions = [word for word in positional if "=" in word]
    phases = ",".join(word for word in positional if "=" not in word)
    if phases or not adoptions or any(vars(given).values()):
        if not (phases and given.by) or bool(given.record) == bool(given.not_done):
            raise UsageError(
                "adopt needs the phases, --by, and either --record or --not-done, for example:\n"
                f"  {COMMAND_NAME} adopt b,c,f6,e,d --by=NAME --record='where it is written down'"
            )
        if ("," if given.not_done else ":") in given.by:
            raise UsageError(f"--by takes a person's name only, not {quote_argument(given.by)}")
        adoptions.append(
            f"{phases}=not done: {given.by}, {given.not_done}"
            if given.not_done
            else f"{phases}={given.by}: {given.record}"
        )
    return [*(f"--adopt={adoption}" for adoption in adoptions), *options]


def _require_path(word: str, problem: str | None) -> str:
    """Return the word if it is an existing path, and else raise `UsageError` with a suggestion.

    `problem` says why the user's own phases and gates are not known, if they are not.
    """
    path = word.partition("::")[0]
    if os.path.lexists(path) or os.path.lexists(SUITE_DIR / path):
        return word
    if problem:
        raise UsageError(problem)
    similar = find_similar(word, (gate.id for gate in list_gates()))
    raise UsageError(
        f"{quote_argument(word)} is not a phase, a gate or an existing path. "
        + (f"Did you mean {similar}? " if similar else "")
        + f"`{COMMAND_NAME} list gates` shows the phases and their gates."
    )


def describe_run(_step: str | None) -> Help:
    """Return the help of `run`."""
    options = select_options(
        *_TARGET_OPTIONS,
        *("--authorize", "--scope", "--window"),
        *("--attest", "--operator", "--with-prerequisites", "--reports", "--scenario"),
    )
    return Help("run [PHASE|GATE|PATH…] [OPTIONS]", _RUN_HELP, options, words=PHASES_AND_GATES)


def describe_plan(_step: str | None) -> Help:
    """Return the help of `plan`."""
    options = select_options(*_TARGET_OPTIONS)
    return Help("plan [PHASE|GATE…] [OPTIONS]", _PLAN_HELP, options, words=PHASES_AND_GATES)


def describe_ping(_step: str | None) -> Help:
    """Return the help of `ping`."""
    options = select_options(*_TARGET_OPTIONS, "--ssh", "--ssh-config", *SUDO_OPTIONS)
    return Help("ping [OPTIONS]", _PING_HELP, options)


def describe_adopt(_step: str | None) -> Help:
    """Return the help of `adopt`."""
    options = _ADOPT_OPTIONS | select_options(
        *_TARGET_OPTIONS, "--adopt-details", "--attest", "--operator", "--reports"
    )
    return Help(
        "adopt PHASES --by=NAME --record='WHERE' [OPTIONS]", _ADOPT_HELP, options, words=PHASES
    )
