"""Says where a roll stands and which command continues it, as text and as JSON."""

from __future__ import annotations

import json
import shlex
from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.describe import format_value
from rke2_acceptance.applylog.escaping import to_single_line
from rke2_acceptance.inventory.installation import COMMAND_NAME
from rke2_acceptance.inventory.text import format_count, format_first_names
from rke2_acceptance.report import layout
from rke2_acceptance.report.advice import Advice, format_age
from rke2_acceptance.rolls.events import EventType, RollKind
from rke2_acceptance.rolls.rules import list_nodes_in_transition
from rke2_acceptance.rolls.state import RELEASE_LABEL, NodeStatus

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from datetime import datetime

    from rke2_acceptance.rolls.events import RollEvent
    from rke2_acceptance.rolls.state import Roll

_MAX_NAMES: Final = 8
_TAKE_SNAPSHOT: Final = "take a new etcd snapshot, now that the last node has passed"
_NODE_CHANGES: Final = {
    RollKind.UPGRADE: "install the new version on {} and restart RKE2",
    RollKind.RESTART: "restart RKE2 on {}",
    RollKind.REBOOT: "reboot {}",
    RollKind.CERTIFICATES: "rotate the certificates of {}",
    RollKind.ENCRYPTION_KEY: "restart RKE2 on {}, once the keys have been rotated",
    RollKind.REPLACE: "start RKE2 on {}",
}


def format_roll_title(roll: Roll) -> str:
    """Return a name such as `upgrade to v1.36.4+rke2r1` or `maintenance (reboot)`."""
    if roll.kind is RollKind.UPGRADE:
        return to_single_line(f"upgrade to {roll.target}")
    return f"maintenance ({roll.kind})"


def format_progress(roll: Roll) -> str:
    """Return how far the roll has come, such as `open, 2 of 6 nodes passed`."""
    state = "open" if roll.is_open else roll.events[-1].type.value
    passed = len(roll.list_nodes(NodeStatus.PASSED))
    return f"{state}, {passed} of {format_count(len(roll.nodes), 'node')} passed"


def format_selector(roll: Roll) -> str:
    """Return the label selector by which a Plan finds the node that this roll has released."""
    return f"{RELEASE_LABEL}={roll.id}"


def get_roll_advice(roll: Roll, target_options: Sequence[str]) -> Advice | None:
    """Return the command that continues the roll, or None if the roll is closed."""

    def advise(*arguments: str, first: str = "") -> Advice:
        command = shlex.join([COMMAND_NAME, roll.kind.command, *arguments, *target_options])
        return Advice(to_single_line(command), [to_single_line(first)] if first else [])

    if not roll.is_open:
        return None
    for name in roll.list_nodes(NodeStatus.FAILED):
        return advise("node", name, first=f"wait for {name} to recover, or repair it")
    for name in roll.list_nodes(NodeStatus.RESERVED):
        change = _NODE_CHANGES[roll.kind].format(name)
        # A node that is being replaced was drained before it was reserved.
        drains = roll.drains and roll.kind is not RollKind.REPLACE
        return advise(
            "node",
            name,
            first=f"drain {name}, {change}, and uncordon it" if drains else change,
        )
    if roll.before_passed_at is None:
        subject = f"--to={roll.target}" if roll.kind is RollKind.UPGRADE else roll.kind.value
        return advise("before", subject, first="resolve what paused the roll")
    if roll.list_nodes(NodeStatus.PENDING):
        return advise("next")
    # A roll that needed a snapshot at its start needs another one at its end.
    return advise("after", first=_TAKE_SNAPSHOT if "snapshot" in roll.facts else "")


def format_roll_lines(
    roll: Roll | None, now: datetime, target_options: Sequence[str] = ()
) -> Iterator[str]:
    """Yield the state of the latest roll, followed by the command that continues it."""
    if roll is None:
        yield "no upgrade or maintenance has been started on this cluster"
        return
    headline = f"{format_roll_title(roll)}, roll {roll.id}: {format_progress(roll)}"
    yield from layout.wrap_text("", to_single_line(headline))
    for label, text in _list_status_rows(roll, now):
        yield from layout.wrap_text(f"  {label:<10}", to_single_line(text))
    if advice := get_roll_advice(roll, target_options):
        yield from (f"first: {line}" for line in advice.preparation)
        yield f"next: {advice.step}"


def _list_status_rows(roll: Roll, now: datetime) -> Iterator[tuple[str, str]]:
    """Yield the labels and texts that describe the roll and its nodes."""

    def describe(event: RollEvent) -> str:
        reason = f": {format_value(event.data['reason'])}" if event.data.get("reason") else ""
        when = f"{event.at:%Y-%m-%d %H:%M}Z ({format_age(event.at, now)} ago)"
        return f"{when} by {event.operator}{reason}"

    yield "opened", describe(roll.events[0])
    if not roll.is_open:
        yield roll.events[-1].type.value, describe(roll.events[-1])
    elif roll.kind is RollKind.UPGRADE:
        yield "selector", format_selector(roll)
    if isinstance(snapshot := roll.facts.get("snapshot"), dict):
        yield "snapshot", f"{snapshot.get('name')} on {snapshot.get('node')}"
    yield from (("accepted", f"{name}: {reason}") for name, reason in roll.accepted.items())
    for status in (NodeStatus.PASSED, NodeStatus.PENDING):
        if names := roll.list_nodes(status):
            yield status.value, format_first_names(names, _MAX_NAMES)
    for name in list_nodes_in_transition(roll):
        progress = roll.nodes[name]
        assert progress.latest is not None
        label = "FAILED" if progress.status is NodeStatus.FAILED else "reserved"
        yield label, f"{name}, {describe(progress.latest)}"
    pauses = {EventType.BEFORE_FAILED, EventType.VIOLATION}
    if roll.is_open and roll.before_passed_at is None:
        for event in [event for event in roll.events if event.type in pauses][-1:]:
            yield "PAUSED", describe(event)


def format_roll_json(roll: Roll | None) -> str:
    """Return the state of the latest roll as a JSON object, for playbooks and pipelines.

    A node that has failed its gates is still the reserved one, because no other node may go.
    """
    nodes = {name: progress.status.value for name, progress in roll.nodes.items()} if roll else {}
    is_open = roll is not None and roll.is_open
    in_progress = list_nodes_in_transition(roll) if roll and is_open else []
    document = {
        "open": is_open,
        "outcome": roll.events[-1].type.value if roll and not is_open else None,
        "id": roll and roll.id,
        "kind": roll and roll.kind.value,
        "target": roll and roll.target,
        "drains": roll is not None and roll.drains,
        "selector": roll and format_selector(roll),
        "nodes": nodes,
        "remaining": [name for name, status in nodes.items() if status != NodeStatus.PASSED],
        "reserved": next(iter(in_progress), None),
    }
    return json.dumps(document, indent=2)
