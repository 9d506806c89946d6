"""Reads and changes the roll on the cluster, while other runs may be changing it too.

A step holds no lock while it waits, so a killed step leaves nothing to release.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.procedures.rolls.store import (
    DamagedRollError,
    RollConflictError,
    describe_conflict,
)
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR
from rke2_acceptance.session.outcomes import summarize_error
lazy from rke2_acceptance.procedures.rolls.events import RollEvent
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.procedures.rolls.store import RollStore
lazy from rke2_acceptance.session.output.live import LiveLine

# Each attempt that fails means that another run has succeeded, so this is above any batch's size.
_MAX_WRITE_ATTEMPTS: Final = 200


class OutdatedDecisionError(CheckFailedError):
    """Another run has changed the roll, so that a step's decision no longer stands."""


class SharedState:
    """The roll as this run last saw it.

    Attributes:
        roll: The latest roll, open or not, or None if there is none.
        retry_seconds: How long to wait for the host that keeps the roll, which may be rebooting.
        on_read: Is called with the roll whenever it has been read or written.
    """

    def __init__(self, store: RollStore, live: LiveLine, retry_seconds: float) -> None:
        self.store, self._live, self.retry_seconds = store, live, retry_seconds
        self.roll: Roll | None = None
        self.on_read: Callable[[Roll], None] = lambda _: None

    def read(self) -> Roll | None:
        """Return the latest roll as it is now, or raise `InconclusiveError`."""
        return self._remember(self._retry(self.store.read, self.retry_seconds))

    def open(self, event: RollEvent, baseline: Mapping[str, Any]) -> None:
        """Open a roll, or raise `CheckFailedError` if another run has just opened one."""
        try:
            self._remember(self.store.open_roll(event, baseline))
        except RollConflictError as conflict:
            self.read()
            raise CheckFailedError(str(conflict)) from None

    def append(self, event: RollEvent, decided_on: Roll) -> None:
        """Add an event, unless one that was added after `decided_on` was read contradicts it.

        Raises:
            OutdatedDecisionError: The roll has changed so that the decision no longer stands.
            InconclusiveError: It is not known whether the event was stored.
        """
        # A response may be lost after the event was stored, which a second attempt finds out.
        retry_seconds = max(self.retry_seconds, self.store.cluster.limits.command)
        for _ in range(_MAX_WRITE_ATTEMPTS):
            if _is_superfluous(event, self.roll):
                return
            if self.roll is None or not _still_stands(event, decided_on, self.roll):
                hint = Hint("run the command again, which decides on the present state")
                raise OutdatedDecisionError(Finding(describe_conflict(self.roll), hint=hint))
            try:
                self._remember(self._retry(lambda: self.store.append(event), retry_seconds))
            except RollConflictError:
                known_events = self.roll.events
                if (current := self.read()) and current.events == known_events:
                    break
            else:
                return
        finding = Finding(
            f"the event `{event.type}` could not be added to the roll",
            where=self.store.host,
            hint=Hint("run the command again, which decides on the present state"),
        )
        raise InconclusiveError(finding)

    def _remember(self, roll: Roll | None) -> Roll | None:
        """Keep the roll as the latest known state, and return it."""
        self.roll = roll
        if roll is not None:
            self.on_read(roll)
        return roll

    def _retry[T](self, action: Callable[[], T], within: float) -> T:
        """Return the action's result, and repeat it for a while if it is inconclusive."""
        if not within:
            return action()
        errors: list[str] = []

        def attempt() -> T | DamagedRollError:
            try:
                return action()
            except DamagedRollError as damage:
                return damage
            except InconclusiveError as error:
                if not errors:
                    errors.append(summarize_error(error))
                    self._live.print_notice(f"note: trying again for {within:g} s: {errors[0]}")
                raise

        try:
            result = poll_until(
                attempt,
                lambda _: True,
                within=within,
                every=self.store.cluster.limits.roll_poll,
                description=f"the state of the roll can be reached on {self.store.host}",
                on_wait=self._live.show_wait,
            )
        finally:
            self._live.clear()
        if isinstance(result, DamagedRollError):
            raise result
        return result


def redact_event_data(data: Mapping[str, Any]) -> dict[str, Any]:
    """Return the data of an event as it is stored on the cluster, with its free text redacted.

    The `facts` are names, paths and digests that later gates compare and use, so they are kept as
    they are. The log redacts its own copy of them.
    """
    return {key: _convert_to_json(value, keep_text=key == "facts") for key, value in data.items()}


def _convert_to_json(value: Any, *, keep_text: bool) -> Any:
    """Return a value as JSON. Nothing is hidden because of its key, which may be a node's name."""
    if isinstance(value, dict):
        return {key: _convert_to_json(item, keep_text=keep_text) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_convert_to_json(item, keep_text=keep_text) for item in value]
    return str(value) if keep_text and isinstance(value, str) else REDACTOR.redact_value(value)


def _is_superfluous(event: RollEvent, current: Roll | None) -> bool:
    """Return whether the event is a pass, and another run has completed its roll already."""
    return (
        event.type in {EventType.NODE_PASSED, EventType.COMPLETED}
        and current is not None
        and current.id == event.roll_id
        and current.events[-1].type is EventType.COMPLETED
    )


def _still_stands(event: RollEvent, decided_on: Roll, current: Roll) -> bool:
    """Return whether the events that other runs have added since leave the decision valid."""
    if current.id != decided_on.id or not current.is_open:
        return False
    added = current.events[len(decided_on.events) :]
    if event.type in {EventType.RESERVED, EventType.COMPLETED, EventType.BEFORE_PASSED}:
        # A repeated pass says nothing new, and the pass of a batch mate only shrinks the batch.
        may_pass = decided_on.list_nodes(NodeStatus.PASSED)
        if event.type is EventType.RESERVED:
            may_pass += [name for name in decided_on.reserved_nodes if name != event.node]
        return all(
            (other.type is EventType.BEFORE_PASSED and current.settings == decided_on.settings)
            or (other.type is EventType.NODE_PASSED and other.node in may_pass)
            for other in added
        )
    if event.type is EventType.NODES_SKIPPED:
        # A failure needs an acceptance, and any other change may have used up etcd's reserve.
        return all(other.type is EventType.NODE_PASSED for other in added)
    if event.type is EventType.NODE_PASSED and event.node in current.skipped:
        return False
    if event.type is EventType.NODE_PASSED and event.node is not None:
        # Someone who has taken the node over is about to change it again.
        return decided_on.nodes[event.node].status is NodeStatus.PENDING or not any(
            other.type is EventType.RESERVED and other.node == event.node for other in added
        )
    return True
