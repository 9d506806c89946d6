"""Remembers that a lost server was running between the copy of `--keep-data` and the reset.

With other lost servers it may have formed a quorum and taken writes that the copy lacks. Nothing
shows that once they are off again, so the attempt keeps the time of each server's latest sighting,
and the time of the sighting that someone has accepted. Both only grow, so copies of them from
several workstations can be merged. This is pure.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.operations.restore import conditions, survivors
from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import Observation

RISK: Final = "lost-writes"


def _is_watching(attempt: Attempt, observation: Observation) -> bool:
    """Return whether the restore uses the copy of a survivor's database, and has not reset yet."""
    has_reset = attempt.has_reset or observation.list_marked(attempt.id, "reset")
    return bool(attempt.keeps_data or attempt.sightings) and not (has_reset or attempt.is_over)


def record_sightings(attempt: Attempt, observation: Observation, *, is_accepted: bool) -> None:
    """Record the lost servers that are running, and the acceptance if none of them is.

    Args:
        attempt: The restore, which this changes.
        observation: The present state of the nodes.
        is_accepted: Whether this very command has accepted the risk. An earlier one does not count.
    """
    if not _is_watching(attempt, observation):
        return
    running = set(observation.answering)
    returned = set()
    if attempt.keeps_data:
        running.update(survivors.list_servers_with_quorum(observation))
        # The database of a server that takes part again is compared, unless it is declared off.
        returned = {state.name for state in survivors.list_survivors(observation)}
        returned -= attempt.database_indexes.keys()
    # An agent can see the lost servers while no server can be read.
    observers = observation.servers or list(observation.nodes.values())
    now = max((state.clock for state in observers), default=0)
    for name in running | returned:
        _add_sighting(attempt, name, now)
    _count_answers(attempt, observation)
    if is_accepted and not running:
        for name in attempt.unaccepted_sightings:
            attempt.accepted_sightings[name] = attempt.sightings[name]
    if attempt.unaccepted_sightings or not attempt.accepted_sightings:
        attempt.accepted.pop(RISK, None)


def _add_sighting(attempt: Attempt, name: str, seen_at: int) -> None:
    """Record a sighting that no earlier acceptance covers, even if a clock has gone back."""
    accepted_at = attempt.accepted_sightings.get(name, 0)
    attempt.sightings[name] = max(seen_at, attempt.sightings.get(name, 0), accepted_at + 1)


def _count_answers(attempt: Attempt, observation: Observation) -> None:
    """Record, once each, the sightings that the node's script stored when it refused the reset."""
    for state in observation.list_marked(attempt.id, "record"):
        for marker, server in state.answers.items():
            if marker in attempt.counted_answers:
                continue
            attempt.counted_answers += (marker,)
            for name in [server] if server else attempt.off:
                _add_sighting(attempt, name, state.marker_times[marker])


def list_local_sightings(attempt: Attempt, observation: Observation) -> list[str]:
    """Return the lost servers whose sighting is not yet stored on the server that will reset."""
    first = observation.nodes.get(attempt.server)
    if not (first and first.shared and first.record.id == attempt.id):
        return []
    if not _is_watching(attempt, observation):
        return []
    stored = set(first.shared.unaccepted_sightings)
    for marker, name in first.answers.items():
        if marker not in first.shared.counted_answers:
            stored.add(name)
    return [name for name in attempt.unaccepted_sightings if name not in stored]


def merge_sightings(attempt: Attempt, copies: Iterable[Attempt]) -> None:
    """Add what other copies of the attempt know, or earlier attempts."""
    for other in copies:
        for name, seen_at in other.sightings.items():
            attempt.sightings[name] = max(seen_at, attempt.sightings.get(name, 0))
        for name, seen_at in other.accepted_sightings.items():
            attempt.accepted_sightings[name] = max(seen_at, attempt.accepted_sightings.get(name, 0))


def inherit_sightings(attempt: Attempt, copies: Sequence[Attempt], last_write: float) -> None:
    """Add the sightings of earlier attempts, unless the new snapshot has their writes.

    Args:
        attempt: The new restore, which this changes.
        copies: What the workstation and the servers have kept of restores, also abandoned ones.
        last_write: The time of the last Lease renewal in the new snapshot, in seconds.
    """
    for earlier in copies:
        is_same_data = attempt.digest == earlier.digest
        if not (attempt.keeps_data or is_same_data or earlier.id in attempt.replaces):
            continue
        merged = Attempt()
        merge_sightings(merged, (copy for copy in copies if copy.id == earlier.id))
        for name, seen_at in merged.sightings.items():
            # A database that was still written after the sighting has followed that quorum.
            is_covered = not is_same_data and last_write > seen_at
            if not is_covered and seen_at > merged.accepted_sightings.get(name, 0):
                attempt.sightings[name] = max(seen_at, attempt.sightings.get(name, 0))


def _format_way_back(names: Iterable[str]) -> str:
    """Return the command that keeps whatever these servers have written."""
    options = " ".join(f"--back={name}" for name in names)
    return f"`rke2-acceptance restore abandon {options}`"


def check_lost_servers_are_silent(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding if a server that was given up answers again before the reset.

    Powering it off, as for a snapshot, would lose whatever a new quorum has written since the copy.
    """
    names = sorted(observation.answering)
    if not (names and _is_watching(attempt, observation)):
        return
    hints = [
        f"to lose no write, run {_format_way_back(names)}",
        "if etcd has no quorum even then, begin again with `restore before --keep-data`",
    ]
    if silent := sorted(set(attempt.unaccepted_sightings).difference(names)):
        hints[0] = f"boot {', '.join(silent)} too, and run {_format_way_back([*names, *silent])}"
    yield Finding(
        f"etcd may have regained its quorum, because {', '.join(names)} can be reached again",
        details=[f"the copy of {attempt.server}'s database lacks whatever is written now"],
        hint=Hint("\n".join(hints)),
    )


def check_no_writes_lost(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding if a lost server was seen running, unless `lost-writes` was accepted."""
    names = attempt.unaccepted_sightings
    if names and not observation.answering and _is_watching(attempt, observation):
        yield Finding(
            f"{', '.join(names)} ran after the database of {attempt.server} was copied",
            details=["a quorum may have taken writes meanwhile, and the reset would lose them"],
            hint=Hint(
                f"to lose no write, boot {', '.join(names)}, and run {_format_way_back(names)}\n"
                + conditions.format_acceptance_hint(RISK)
            ),
        )
