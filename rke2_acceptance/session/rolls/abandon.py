"""`abandon`, which closes the roll and says what it leaves behind."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.inventory.text import format_first_names, sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.roll_checks.plans import remove_release_labels
from rke2_acceptance.rolls.events import EventType
from rke2_acceptance.rolls.rules import list_nodes_in_transition
from rke2_acceptance.rolls.state import RELEASE_LABEL

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.session.rolls.runner import RollRunner
    from rke2_acceptance.session.run import Run

_MAX_NAMES, _MAX_NAME_LENGTH = 10, 80


def run_abandon(runner: RollRunner) -> bool:
    """Close the roll, remove its labels, and return whether it is closed. The API may be down."""
    run = runner.run

    def abandon() -> None:
        # Closing comes first, so that `watch` cannot release a node after the labels are gone.
        runner.record(EventType.ABANDONED, reason=runner.request.reason)
        if changing := list_nodes_in_transition(runner.roll):
            run.add_note(f"not passed, and possibly still being changed: {_format(changing)}")
        for note in (*_remove_labels(run), *_describe_nodes(run)):
            run.add_note(note)
        run.record_fact("notes", list(run.notes))

    return runner.run_check("abandon.state", "The roll is closed", "", abandon)


def _remove_labels(run: Run) -> Iterator[str]:
    """Remove the label that releases a node to a Plan, and yield a note about it."""
    try:
        if names := remove_release_labels(run.cluster, run.client):
            yield f"removed the label {RELEASE_LABEL} from {_format(names)}"
    except InconclusiveError as error:
        yield (
            f"the label {RELEASE_LABEL} could not be removed: {_first_finding(error)}. Once the "
            f"API answers, run `kubectl label nodes --all {RELEASE_LABEL}-`"
        )


def _describe_nodes(run: Run) -> Iterator[str]:
    """Yield notes about the nodes that are cordoned and about mixed versions."""
    try:
        nodes = Nodes(run.cluster, run.client).via_api.refresh().nodes
    except InconclusiveError as error:
        yield f"cordoned nodes and versions could not be listed: {_first_finding(error)}"
        return
    if cordoned := [node.name for node in nodes if node.unschedulable]:
        yield f"still cordoned: {_format(cordoned)}"
    versions = dict.fromkeys(node.kubelet for node in nodes)
    for version in versions if len(versions) > 1 else ():
        names = _format(node.name for node in nodes if node.kubelet == version)
        yield f"mixed versions: {sanitize(version, _MAX_NAME_LENGTH)} on {names}"


def _first_finding(error: InconclusiveError) -> str:
    """Return what was observed first, without the advice that belongs to a gate."""
    finding = next(iter(getattr(str(error), "findings", ())), str(error))
    return str(getattr(finding, "observed", finding))


def _format(names: Iterable[str]) -> str:
    """Return the first few names, made safe to print."""
    return format_first_names([sanitize(name, _MAX_NAME_LENGTH) for name in names], _MAX_NAMES)
