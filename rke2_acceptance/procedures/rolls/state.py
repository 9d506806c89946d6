"""The state of a roll, derived from its events."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import Any, Final

from rke2_acceptance.procedures.rolls.events import EventType, RollEvent, RollKind, RollSetting

RELEASE_LABEL: Final = "rke2-acceptance/upgrade"
"""The label by which Plans select the node that may go now. Its value is the id of the roll."""


class NodeStatus(StrEnum):
    """Where a node is in a roll."""

    PENDING = "pending"
    RESERVED = "reserved"
    PASSED = "passed"
    FAILED = "failed"  # It was reserved or had passed, and its latest gates did not pass.


@dataclass(slots=True)
class NodeProgress:
    """What has happened to one node.

    Attributes:
        reservation: The event that first reserved it, with the facts from before its change.
        latest: Its latest event.
        needs_repair: Whether it has failed and has not passed since, even if it is reserved again.
    """

    status: NodeStatus = NodeStatus.PENDING
    reservation: RollEvent | None = None
    latest: RollEvent | None = None
    needs_repair: bool = False


@dataclass(slots=True)
class Roll:
    """One roll, open or closed.

    Attributes:
        id: Its id, which is also the value of `RELEASE_LABEL`.
        target: The RKE2 version to which an upgrade leads, or None for maintenance.
        nodes: The nodes that it changes, servers first. A skipped node is not among them.
        drains: Whether each node is drained before its change.
        identity: The identity of the cluster on which it was opened.
        baseline_sha256: The digest of the baseline, which is stored separately.
        accepted: The reason for each known failure that was accepted, by its name.
        facts: What the gates of `before` saved, such as the snapshot and the versions.
        before_passed_at: When `before` last passed, or None if its latest run did not pass.
        events: Its events, oldest first.
        settings: The latest value of each `RollSetting` that one of its events has set.
        skipped: The reason for each node that is left out, by its name.
        inventory: The names of the inventory's nodes when it was opened, and of those added since.
    """

    id: str
    kind: RollKind
    target: str | None
    nodes: dict[str, NodeProgress]
    drains: bool = False
    identity: str | None = None
    baseline_sha256: str = ""
    accepted: dict[str, str] = field(default_factory=dict)
    facts: dict[str, Any] = field(default_factory=dict)
    before_passed_at: datetime | None = None
    events: list[RollEvent] = field(default_factory=list)
    settings: dict[str, Any] = field(default_factory=dict)
    skipped: dict[str, str] = field(default_factory=dict)
    inventory: set[str] = field(default_factory=set)

    @property
    def parallel(self) -> int:
        """Return how many agents may be reserved at once, after the first one has passed."""
        return int(self.settings.get(RollSetting.PARALLEL, 1))

    @property
    def reserved_nodes(self) -> list[str]:
        """Return the reserved nodes in the roll's order: one server, or a batch of agents."""
        return self.list_nodes(NodeStatus.RESERVED)

    @property
    def has_unfinished_nodes(self) -> bool:
        """Return whether any node has yet to pass."""
        return len(self.list_nodes(NodeStatus.PASSED)) < len(self.nodes)

    @property
    def is_open(self) -> bool:
        """Return whether the roll is neither completed nor abandoned."""
        closing = {EventType.COMPLETED, EventType.ABANDONED}
        return not self.events or self.events[-1].type not in closing

    @property
    def has_started(self) -> bool:
        """Return whether any node has been reserved or has passed, even if it is skipped now."""
        return len(self.list_nodes(NodeStatus.PENDING)) < len(self.nodes) or any(
            event.type in STATUS_AFTER_EVENT for event in self.events
        )

    @property
    def may_be_unchanged(self) -> bool:
        """Return whether no node has started, or an upgrade is still at its first node."""
        has_passed = any(event.type is EventType.NODE_PASSED for event in self.events)
        return not self.has_started or (self.kind is RollKind.UPGRADE and not has_passed)

    def list_nodes(self, *statuses: NodeStatus) -> list[str]:
        """Return the names of the nodes that have one of these statuses, in the roll's order."""
        return [name for name, progress in self.nodes.items() if progress.status in statuses]

    def skip_nodes(self, reasons: Mapping[str, str]) -> None:
        """Take these nodes out of the roll."""
        for name, reason in reasons.items():
            self.nodes.pop(name, None)
            self.skipped.setdefault(name, str(reason))

    def apply(self, event: RollEvent) -> None:
        """Update the state with the roll's next event."""
        self.events.append(event)
        self.accepted |= event.data.get("accepted", {})
        self.settings |= event.data.get("settings", {})
        if event.type in {EventType.OPENED, EventType.BEFORE_PASSED}:
            self.skip_nodes(self.settings.get(RollSetting.SKIPPED, {}))
            self.before_passed_at = event.occurred_at
            self.facts |= event.data.get("facts", {})
        elif event.type in {EventType.BEFORE_FAILED, EventType.VIOLATION}:
            self.before_passed_at = None
        elif event.type is EventType.NODES_SKIPPED:
            self.skip_nodes(event.data["skipped"])
        elif event.type is EventType.NODES_ADDED:
            self._add_nodes(event.data["versions"], event.data["order"])
        elif event.node in self.skipped:
            # The run that was checking this node had not yet learned that it is skipped.
            return
        elif event.node is not None and event.type in STATUS_AFTER_EVENT:
            progress = self.nodes[event.node]
            progress.status, progress.latest = STATUS_AFTER_EVENT[event.type], event
            if event.type is EventType.RESERVED:
                progress.reservation = progress.reservation or event
            else:
                progress.needs_repair = event.type is EventType.NODE_FAILED

    def _add_nodes(self, versions: Mapping[str, str], order: Iterable[str]) -> None:
        """Remember the inventory's new nodes. Those that the new order names become pending."""
        self.inventory.update(versions)
        self.facts["versions"] = {**versions, **self.facts.get("versions", {})}
        names = [name for name in (*order, *self.nodes) if name not in self.skipped]
        self.nodes = {name: self.nodes.get(name) or NodeProgress() for name in names}


STATUS_AFTER_EVENT: Final[Mapping[EventType, NodeStatus]] = {
    EventType.RESERVED: NodeStatus.RESERVED,
    EventType.NODE_PASSED: NodeStatus.PASSED,
    EventType.NODE_FAILED: NodeStatus.FAILED,
}


def create_roll(opened: RollEvent) -> Roll:
    """Return the roll that the event opens, before any event is applied to it."""
    data = opened.data
    return Roll(
        opened.roll_id,
        RollKind(data["kind"]),
        data["target"],
        {name: NodeProgress() for name in data["order"]},
        drains=data["drains"],
        identity=data["identity"],
        baseline_sha256=data["baseline_sha256"],
        inventory={*data.get("inventory", ()), *data["order"]},
    )


def replay_events(events: Iterable[RollEvent]) -> Roll | None:
    """Return the latest roll that the events describe, or None if they open none.

    Raises:
        ValueError: An event does not fit its roll.
    """
    roll = None
    for event in events:
        try:
            if event.type is EventType.OPENED:
                roll = create_roll(event)
            if roll is not None and roll.id == event.roll_id and roll.is_open:
                roll.apply(event)
        except (AttributeError, KeyError, TypeError) as error:
            message = f"its `{event.type}` event is incomplete"
            raise ValueError(message) from error
    return roll
