"""Reads what the command line asks of a roll, and refuses it before any host is contacted."""

import re
import shlex
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import pytest

from rke2_acceptance.common.messages.text import (
    MAX_ARGUMENT_LENGTH,
    find_similar,
    format_first_names,
    quote_argument,
    sanitize,
)
from rke2_acceptance.common.workstation.installation import COMMAND_NAME, ROLL_TESTS, SUITE_DIR
from rke2_acceptance.procedures.rolls.events import MAINTENANCE_KINDS, PARALLEL_KINDS, RollKind
from rke2_acceptance.procedures.rolls.version import Rke2Version
from rke2_acceptance.records.standing.commands import parse_target_options
from rke2_acceptance.session.arguments.parsing import clean_option_text, parse_masked_text
from rke2_acceptance.session.rolls.options import (
    GATE_OPTIONS,
    list_actions_of_option,
    list_given_options,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

_PARTIAL_SELECTIONS: Final = {
    "keyword": "-k",
    "deselect": "--deselect",
    "ignore": "--ignore",
    "ignore_glob": "--ignore-glob",
    "lf": "--lf",
    "stepwise": "--stepwise",
    "stepwise_skip": "--stepwise-skip",
    "gate": "--gate",
}
_RUNBOOK_OPTIONS: Final = (
    *("--scope", "--attest", "--adopt", "--with-prerequisites"),
    *("--ping", "--clear-latch", "--release-lock"),
)


@dataclass(frozen=True, slots=True)
class RollRequest:
    """One command of a roll.

    Attributes:
        command: `upgrade` or `maintenance`.
        action: A step, or `check`, `status`, `abandon` or `watch`.
        kind: The kind of the roll, unless only the open roll can tell.
        nodes: The names of the nodes that were given.
        acceptances: The values of `--accept`, as they were typed.
        options: The values for `RollContext.options`.
        skips: The reason for each node that `--skip` names.
    """

    command: str
    action: str
    kind: RollKind | None
    target: str | None
    nodes: tuple[str, ...]
    drains: bool
    acceptances: tuple[str, ...]
    reason: str
    options: Mapping[str, Any]
    skips: Mapping[str, str] = field(default_factory=dict)

    @property
    def node(self) -> str | None:
        """Return the name that `next` or `node` was given, if any."""
        return next(iter(self.nodes), None)

    def format_command(self, step: str, command: str = "") -> str:
        """Return the whole command for a step such as `node NAME`, with this run's cluster."""
        options = shlex.join(parse_target_options(shlex.join(sys.argv[1:])))
        return f"{COMMAND_NAME} {command or self.command} {step} {options}".rstrip()

    def require_known_nodes(self, cluster: Cluster) -> None:
        """Raise `UsageError` with a suggestion if the inventory lacks one of the nodes."""
        names = [node.name for node in cluster.nodes]
        for name in self.nodes:
            if name not in names and name not in self.skips:
                similar = find_similar(name, names)
                raise pytest.UsageError(
                    f"{cluster.name} has no node {quote_argument(name)}. "
                    + (f"Did you mean {similar}? " if similar else "")
                    + f"Its nodes are {format_first_names(names, 8)}."
                )


def parse_request(config: pytest.Config, command: str, action: str) -> RollRequest:
    """Return the request, or raise `UsageError` for the first thing that is wrong with it."""
    given = list_given_options(config)
    for mistake in (*_check_selection(config, action), *_check_options(given, command, action)):
        raise pytest.UsageError(f"{command} {action}: {mistake}")
    kind = RollKind.UPGRADE if command == "upgrade" else given.get("--kind")
    reason = given.get("--reason")
    options = {name[2:].replace("-", "_"): given.get(name) for name in GATE_OPTIONS}
    for name in ("ask_sudo_password", "sudo_password_file"):
        options[name] = config.getoption(name)
    return RollRequest(
        command,
        action,
        RollKind(kind) if kind else None,
        _parse_target(given["--to"]) if "--to" in given else None,
        tuple(dict.fromkeys(given.get("--node", ()))),
        drains="--drain" in given or kind == RollKind.REPLACE,
        acceptances=tuple(given.get("--accept", ())),
        reason="" if reason is None else parse_masked_text(reason, "--reason"),
        options=options,
        skips=dict(map(_parse_skip, given.get("--skip", ()))),
    )


def _parse_skip(value: str) -> tuple[str, str]:
    """Return the node and the reason of a `--skip`, or raise `UsageError`."""
    text = clean_option_text(value, "--skip")
    name, colon, reason = text.partition(":")
    if not colon or len(name.split()) != 1:
        shown = sanitize(text, MAX_ARGUMENT_LENGTH)
        raise pytest.UsageError(f'--skip="{shown}": expected "NODE: reason", for one node')
    return name.strip(), parse_masked_text(reason, "--skip")


def _check_selection(config: pytest.Config, action: str) -> Iterator[str]:
    """Yield a message for each option that would run part of the step, or something besides it."""
    partial = [name for dest, name in _PARTIAL_SELECTIONS.items() if config.getoption(dest, None)]
    if config.args_source is pytest.Config.ArgsSource.ARGS:
        complete_paths = {SUITE_DIR, ROLL_TESTS.parent, ROLL_TESTS}
        directory = config.invocation_params.dir
        partial += [
            quote_argument(word)
            for word in config.args
            if Path(directory, word).resolve() not in complete_paths
        ]
    for word in partial:
        yield f"a step runs only as a whole and on its own, so leave out {word}"
    for name in filter(config.getoption, _RUNBOOK_OPTIONS):
        yield f"{name} does not apply to a roll"
    if config.option.authorize is not None and action != "watch":
        yield "it needs no --authorize; only `watch` takes one"
    if config.option.ssh is not None and action != "check":
        yield (
            "a roll needs an inventory, so that every step expects the same nodes.\n"
            f"To write one: {COMMAND_NAME} init {shlex.quote(f'--ssh={config.option.ssh}')}"
        )


def _check_options(given: Mapping[str, Any], command: str, action: str) -> Iterator[str]:
    """Yield a message for each option of a roll that is missing, misplaced or malformed."""
    nodes = given.get("--node", ())
    for name, value in given.items():
        if action not in (actions := list_actions_of_option(name)):
            yield f"{name} belongs to {', '.join(f'`{other}`' for other in actions)}"
        elif isinstance(value, str) and not value.strip():
            yield f"{name}= is empty: is a variable unset?"
        elif name.startswith("--no-") and f"--{name.removeprefix('--no-')}" in given:
            yield f"{name} contradicts --{name.removeprefix('--no-')}"
    if not all(path.strip() for path in given.get("--checks", ())):
        yield "--checks= is empty: is a variable unset?"
    if not all(name.strip() for name in nodes):
        yield "the node's name is empty: is a variable unset?"
    if action == "node" and not nodes:
        yield "name the node that was changed"
    if action != "before" and len(nodes) > 1:
        yield "it takes one node at a time"
    if action == "abandon" and "--reason" not in given:
        yield "say why, with --reason='TEXT'"
    yield from _check_subject(given, command, action)
    if "--parallel" in given:
        yield from _check_parallel(given["--parallel"], given.get("--kind", RollKind.UPGRADE))


def _check_parallel(text: str, kind: str) -> Iterator[str]:
    """Yield a message unless this many agents may go at once in this kind of roll."""
    if not re.fullmatch(r"[1-9][0-9]{0,3}", text.strip()):
        yield f"--parallel={quote_argument(text)}: expected a number of agents from 1 to 9999"
    elif int(text) > 1 and kind not in PARALLEL_KINDS:
        yield (
            f"`{kind}` changes one node at a time, so leave out --parallel. "
            f"It applies to {', '.join(PARALLEL_KINDS)}."
        )


def _check_subject(given: Mapping[str, Any], command: str, action: str) -> Iterator[str]:
    """Yield a message for each mistake in the target of an upgrade or the kind of maintenance."""
    if action == "check" and command == "maintenance":
        yield f"`{COMMAND_NAME} upgrade check` without --to checks that RKE2 will start again"
    if action == "before" and command == "upgrade":
        if "--to" not in given:
            yield "name the target version, such as --to=v1.36.4+rke2r1"
        if nodes := given.get("--node"):
            yield f"an upgrade covers every node, so leave out {quote_argument(nodes[0])}"
    if command == "upgrade" and "--kind" in given:
        yield f"--kind belongs to `{COMMAND_NAME} maintenance`"
    if command == "maintenance" and (action == "before" or "--kind" in given):
        if "--to" in given:
            yield f"maintenance keeps the version; use `{COMMAND_NAME} upgrade` to change it"
        if (kind := given.get("--kind", "")) not in MAINTENANCE_KINDS:
            similar = find_similar(kind, MAINTENANCE_KINDS)
            yield (
                (f"there is no kind {quote_argument(kind)}. " if kind else "name the kind. ")
                + (f"Did you mean {similar}? " if similar else "")
                + f"The kinds are {', '.join(MAINTENANCE_KINDS)}."
            )


def _parse_target(text: str) -> str:
    """Return the version in RKE2's own spelling, or raise `UsageError`."""
    try:
        return str(Rke2Version.parse(text.strip()))
    except ValueError as error:
        lacks_revision = re.fullmatch(r"v?\d+\.\d+\.\d+", text.strip())
        why = ", with its rke2rN, because releases differ in that too" if lacks_revision else ""
        raise pytest.UsageError(
            f"--to={sanitize(text, MAX_ARGUMENT_LENGTH)}: {error}{why}"
        ) from None
