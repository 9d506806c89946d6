"""Decides which paths to one target are open, from the rise of its counters during bursts.

A kernel counts the packets that arrive for a closed port, but not those that a firewall drops or
rejects. All senders send at once. If the target counted every packet, all their paths are open, and
if it counted none, all are blocked. Otherwise the paths are divided, and each part is tested again.
"""

from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from rke2_acceptance.operations.preflight.path_plan import Path

BURST_SIZES: Final = (10, 25, 60, 150, 300, 300)
"""The packets per path in successive trials. A quiet target needs only the first two."""
NO_REPLY: Final = "nothing answers, but the target's counter rises, so its replies may be dropped"
# A connection that timed out may have reached the target twice, because its SYN is sent again.
_MAX_IN_FLIGHT: Final = 2
_MAX_STARTS: Final = 3
# A clump of unrelated packets can easily be about as large as a smaller burst.
_MIN_INEXACT_BURST: Final = 60


class Status(StrEnum):
    """What is known about a path."""

    OPEN = "open"
    BLOCKED = "blocked"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Outcome:
    """The status of a path and the reason for it. `mtu` is set if the path limits the packets."""

    status: Status
    reason: str = ""
    mtu: int = 0


@dataclass(frozen=True, slots=True)
class Burst:
    """What the sender saw of one burst.

    Attributes:
        attempts: The connections or datagrams that it tried.
        expected: How many of them the target must have counted if the path is open. These are the
            connections that were refused, or the datagrams that left the sender.
        error: What happened to the others.
        mtu: The MTU of the sender's route afterwards, if a router or the route limits it.
    """

    attempts: int
    expected: int
    error: str = ""
    mtu: int = 0


@dataclass(frozen=True, slots=True)
class Sample:
    """The result of one trial.

    Attributes:
        bursts: What each sender saw. A burst that did not run is left out.
        rise: How much the target's counter rose.
        noise: How much it would have risen anyway, at its rate while nothing was sent.
    """

    bursts: Mapping[Path, Burst]
    rise: int
    noise: float

    @property
    def _max_noise(self) -> float:
        """Return a generous limit for the unrelated packets, whose rate is only an estimate."""
        return 2 * self.noise + 2 if self.noise else 0

    @property
    def _expected(self) -> list[int]:
        return [burst.expected for burst in self.bursts.values()]

    @property
    def _in_flight(self) -> int:
        bursts = self.bursts.values()
        return _MAX_IN_FLIGHT * sum(burst.expected < burst.attempts for burst in bursts)

    @property
    def is_silent(self) -> bool:
        """Return whether the rise is too small for any one of the bursts to have arrived."""
        attempts = min(burst.attempts for burst in self.bursts.values())
        return self.rise <= self._max_noise and self.rise < attempts / 4

    @property
    def is_complete(self) -> bool:
        """Return whether every burst arrived, and other packets cannot have replaced one."""
        smallest = min(self._expected)
        excess = self.rise - sum(self._expected)
        tolerance = smallest // 10 if smallest >= _MIN_INEXACT_BURST else 0
        others = self._max_noise + (self._in_flight if len(self.bursts) > 1 else 0)
        is_in_range = -tolerance <= excess <= tolerance + self._max_noise + self._in_flight
        return is_in_range and others < smallest / 2

    @property
    def is_mixed(self) -> bool:
        """Return whether the paths seem to differ, so that they must be tested apart."""
        if len(self.bursts) == 1 or not any(self._expected) or self.is_silent:
            return False
        smallest = min(self._expected)
        is_short = self._max_noise < self.rise < sum(self._expected) - smallest // 10
        return is_short or self._in_flight >= smallest / 2


type Search = Generator[tuple[Sequence[Path], int], Sample, dict[Path, Outcome]]
"""A generator that yields the paths and the burst size of each trial, and receives its sample."""


def search_ports(paths: Sequence[Path]) -> Search:
    """Return the outcomes of paths that share a target and a protocol.

    A path that has a size is tested with small packets only if its full-sized ones do not arrive.
    """
    outcomes = yield from _search(paths)
    doubtful = [path for path in paths if path.size and outcomes[path].status is not Status.OPEN]
    small_outcomes = yield from _search([replace(path, size=0) for path in doubtful])
    for path in doubtful:
        small_path = replace(path, size=0)
        if small_outcomes[small_path].status is not Status.OPEN:
            del outcomes[path]
            outcomes[small_path] = small_outcomes[small_path]
    return outcomes


def _search(paths: Sequence[Path]) -> Search:
    """Test the paths together until the trials agree, and divide them if they differ."""
    if not paths:
        return {}
    samples: list[Sample] = []
    for trial, count in enumerate(BURST_SIZES):
        # On a busy sender, a burst can time out before it has started.
        for _ in range(_MAX_STARTS):
            sample = yield paths, count
            if len(sample.bursts) == len(paths):
                break
        else:
            unsent = Outcome(Status.UNKNOWN, "the test's packets could not be sent or counted")
            return dict.fromkeys(paths, unsent) | (yield from _search(list(sample.bursts)))
        # A sender loses its first large packets, until a router has told it to fragment them.
        if trial == 0 and any(burst.mtu for burst in sample.bursts.values()):
            continue
        samples.append(sample)
        if sample.is_mixed:
            outcomes: dict[Path, Outcome] = {}
            for part in _divide(sample.bursts):
                outcomes |= yield from _search(part)
            return outcomes
        if status := judge_samples(samples):
            bursts = sample.bursts.items()
            return {path: Outcome(status, burst.error, burst.mtu) for path, burst in bursts}
    return dict.fromkeys(paths, Outcome(Status.UNKNOWN, _explain_doubt(samples)))


def judge_samples(samples: Sequence[Sample]) -> Status | None:
    """Return the status that two samples show and none contradicts, or None.

    On a target with unrelated traffic, three samples in a row must show that a path is open.
    """
    needed = 3 if any(sample.noise for sample in samples) else 2
    silent = [sample.is_silent for sample in samples]
    complete = [sample.is_complete for sample in samples]
    if complete[-needed:] == [True] * needed and not any(silent):
        return Status.OPEN
    if silent.count(True) > 1 and not any(complete):
        return Status.BLOCKED
    return None


def _divide(bursts: Mapping[Path, Burst]) -> list[list[Path]]:
    """Divide paths by whether their senders got an answer, or else by port, or else in halves."""
    by_answer: dict[bool, list[Path]] = {}
    by_port: dict[int, list[Path]] = {}
    for path, burst in bursts.items():
        by_answer.setdefault(burst.expected > 0, []).append(path)
        by_port.setdefault(path.port.number, []).append(path)
    for parts in (list(by_answer.values()), list(by_port.values())):
        if len(parts) > 1:
            return parts
    paths = list(bursts)
    return [paths[: len(paths) // 2], paths[len(paths) // 2 :]]


def _explain_doubt(samples: Sequence[Sample]) -> str:
    """Return why the samples decide nothing."""
    if not any(burst.expected for burst in samples[-1].bursts.values()):
        return NO_REPLY
    if any(sample.noise for sample in samples):
        return "the target receives too many other packets for closed ports"
    return "the target's count differs from what was sent, as with packet loss or a rate limit"
