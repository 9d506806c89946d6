"""Condenses the results of the probes into the matrix that the log and the report show."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from rke2_acceptance.operations.network.prober import is_self_test
from rke2_acceptance.operations.network.probes import PATH_KINDS, Kind, Probe, Results
from rke2_acceptance.records.applylog.network import Cell, CellStatus, Matrix

_WORST_FIRST: Final[tuple[CellStatus, ...]] = ("failed", "lossy", "unknown", "passed")
_COLUMNS: Final = {Kind.SERVICE: "services", Kind.API: "api", Kind.DNS: "dns", Kind.RESOLVER: "dns"}


def build_matrix(
    nodes: Sequence[str],
    results: Results,
    inconclusive: Iterable[Probe],
    untested: Mapping[str, str],
    *,
    sampled: bool,
) -> Matrix:
    """Return the matrix of the probes that ran and of those that could not."""
    paths: dict[tuple[str, str], list[Probe]] = {}
    services: dict[tuple[str, str], list[Probe]] = {}
    for probe in (*results, *inconclusive):
        if probe.kind not in PATH_KINDS:
            services.setdefault((probe.source, _COLUMNS[probe.kind]), []).append(probe)
        elif not is_self_test(probe):
            paths.setdefault(probe.pair, []).append(probe)
    return Matrix(
        nodes=list(nodes),
        families=sorted({probe.family for probe in results}),
        sampled=sampled,
        untested=dict(untested),
        paths=[_build_cell(*key, probes, results) for key, probes in sorted(paths.items())],
        services=[_build_cell(*key, probes, results) for key, probes in sorted(services.items())],
    )


def _build_cell(source: str, target: str, probes: Sequence[Probe], results: Results) -> Cell:
    """Return the cell with the worst status of its probes."""
    statuses = set()
    problems = []
    for probe in probes:
        result = results.get(probe)
        status = result.status.value if result else "unknown"
        statuses.add(status)
        if status != "passed":
            reason = result.last_error if result else "could not run"
            problems.append(f"{probe.pod or probe.kind} over IPv{probe.family}: {reason}")
    worst = next(status for status in _WORST_FIRST if status in statuses)
    return Cell(source, target, worst, problems)
