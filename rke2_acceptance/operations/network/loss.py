"""Measures packet loss by counting the datagrams that one pod sends and another receives.

The kernels do the counting, so a busy node makes the measurement slower but does not change it.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Final

from rke2_acceptance.operations.network.probes import Kind, Probe, ProbeResult, Status
lazy from rke2_acceptance.operations.network.prober import Prober

MIN_DATAGRAMS: Final = 250
"""The smallest burst that is judged. At 10 % loss, fewer than 1 in 20,000 such bursts pass."""
LOSS_LIMIT_PERCENT: Final = 3
"""A burst fails if it loses at least this share of its datagrams."""
BURSTS_TO_FAIL: Final = 2
"""How many bursts in a row must fail, so that a brief interruption is not reported."""
# A pod that gets little CPU time sends fewer datagrams per command.
_MAX_COMMANDS_PER_BURST: Final = 12
_PEERS_OF_SUSPECT: Final = 3


def is_lossy(sent: int, lost: int) -> bool:
    """Return whether a burst has lost too many of its datagrams."""
    return 100 * lost >= LOSS_LIMIT_PERCENT * sent


def measure_loss(prober: Prober) -> None:
    """Send a burst from and to each node, and add the results to those of the prober.

    Both ends of a lossy path are then tested with further peers, to tell which one is at fault.
    """
    candidates = _list_candidates(prober)
    first = _choose_bursts(candidates, candidates, peers=1)
    lossy = _run_bursts(prober, first)
    further = _choose_bursts(candidates, lossy, peers=_PEERS_OF_SUSPECT)
    _run_bursts(prober, [probe for probe in further if probe not in prober.results])


def _list_candidates(prober: Prober) -> list[Probe]:
    """Return a burst for each path that carries UDP, starting with a ring through all nodes."""
    positions = {node: position for position, node in enumerate(prober.pods)}
    bursts = [
        replace(probe, kind=Kind.BURST)
        for probe, result in prober.results.items()
        if probe.kind is Kind.UDP and probe.source != probe.target
        if result.status is not Status.FAILED
    ]
    return sorted(
        bursts,
        key=lambda probe: (positions[probe.target] - positions[probe.source]) % len(positions),
    )


def _get_ends(probe: Probe) -> set[tuple[str, str, int]]:
    """Return the two counters that a burst uses: one of its sender and one of its receiver."""
    return {("sent", probe.source, probe.family), ("received", probe.target, probe.family)}


def _choose_bursts(
    candidates: Sequence[Probe], paths: Collection[Probe], peers: int
) -> list[Probe]:
    """Return the first candidates that give each end of these paths this many peers."""
    needed = Counter({end: peers for probe in paths for end in _get_ends(probe)})
    chosen = []
    for probe in candidates:
        if any(needed[end] > 0 for end in _get_ends(probe)):
            chosen.append(probe)
            needed.subtract(_get_ends(probe))
    return chosen


def _split_into_rounds(probes: Sequence[Probe]) -> Iterator[list[Probe]]:
    """Yield groups of bursts that share no counter, because a counter does not know the peer."""
    while probes:
        in_use: set[tuple[str, str, int]] = set()
        group = []
        postponed = []
        for probe in probes:
            if in_use.isdisjoint(_get_ends(probe)):
                in_use |= _get_ends(probe)
                group.append(probe)
            else:
                postponed.append(probe)
        yield group
        probes = postponed


def _run_bursts(prober: Prober, probes: Sequence[Probe]) -> list[Probe]:
    """Repeat the bursts until each is decided, record the results, and return the lossy ones."""
    attempts = dict.fromkeys(probes, ProbeResult(()))
    pending = probes
    while pending:
        for group in _split_into_rounds(pending):
            for probe, (sent, lost) in _count_datagrams(prober, group).items():
                error = "datagrams were lost" if is_lossy(sent, lost) else ""
                earlier = attempts[probe]
                result = ProbeResult(
                    (*earlier.errors, error), earlier.sent + sent, earlier.lost + lost
                )
                attempts[probe] = result
                if not error or len(result.errors) >= BURSTS_TO_FAIL:
                    prober.results[probe] = result
        pending = [
            probe
            for probe in pending
            if probe not in prober.results and not prober.has_given_up(probe)
        ]
    return [probe for probe in probes if attempts[probe].failure_count >= BURSTS_TO_FAIL]


def _count_datagrams(prober: Prober, probes: Sequence[Probe]) -> dict[Probe, tuple[int, int]]:
    """Send one round of bursts, and return how many datagrams of each were sent and lost.

    A burst that could not be counted is left out, and recorded as an inconclusive attempt.
    """
    prober.send((), also_ask=dict.fromkeys(node for probe in probes for node in probe.pair))
    before = {probe: prober.get_received_count(probe.target, probe.family) for probe in probes}
    sent = _send_bursts(prober, probes)
    prober.send((), also_ask=[probe.target for probe in probes])
    counts = {}
    for probe in probes:
        earlier = before[probe]
        later = prober.get_received_count(probe.target, probe.family)
        if earlier is None or later is None:
            prober.add_inconclusive(probe, f"the pod on {probe.target} reported no UDP counters")
        elif sent[probe] < MIN_DATAGRAMS:
            reason = f"it reported {sent[probe]} sent datagrams; a burst needs {MIN_DATAGRAMS}"
            prober.add_inconclusive(probe, reason)
        else:
            counts[probe] = (sent[probe], max(0, sent[probe] - (later - earlier)))
    return counts


def _send_bursts(prober: Prober, probes: Sequence[Probe]) -> Counter[Probe]:
    """Let each sender send until its burst is large enough, and return the bursts' sizes."""
    before = {probe: prober.get_sent_count(probe.source, probe.family) for probe in probes}
    pending = {probe: count for probe, count in before.items() if count is not None}
    sent: Counter[Probe] = Counter()
    for _ in range(_MAX_COMMANDS_PER_BURST):
        if not pending:
            break
        prober.send(pending)
        for probe, earlier in list(pending.items()):
            later = prober.get_sent_count(probe.source, probe.family)
            if later is not None:
                sent[probe] = later - earlier
            if later is None or sent[probe] >= MIN_DATAGRAMS:
                del pending[probe]
    return sent
