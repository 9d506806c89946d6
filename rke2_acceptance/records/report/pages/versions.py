"""Finds the cluster's versions for the log's page. They are only shown, and decide nothing."""

import re
from collections.abc import Collection, Iterator
from datetime import date, datetime
from typing import Final, NamedTuple

from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.records.applylog.health.results import VERSIONS
from rke2_acceptance.records.applylog.record import parse_name_set
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.applylog.state.valid_records import get_line_identity
from rke2_acceptance.records.report.health.open_checks import split_checks_by_cluster

_RKE2: Final = "RKE2"
_VERSION: Final = r'(v?\d[\w.+-]{1,40})["@]'
_PATTERNS: Final = {
    _RKE2: rf'"kubeletVersion": ?"{_VERSION}',
    "etcd": rf'"version": ?"{_VERSION},\s*"dbSize"',
    "Cilium": rf"cilium[/-]cilium:{_VERSION}",
    "Ceph CSI": rf"/cephcsi:{_VERSION}",
    "Argo CD": rf"/argocd:{_VERSION}",
    "OS": r'"osImage": ?"([\w .()/-]{1,60})"',
    "kernel": rf'"kernelVersion": ?"{_VERSION}',
}
"""The logs of all releases have these in their evidence, which may be too abridged to parse."""


class _Observation(NamedTuple):
    """The versions of one component that were seen at one time."""

    component: str
    versions: Collection[str]
    at: datetime


def group_versions_by_date(log: LogState) -> dict[date, list[str]]:
    """Return a text such as `etcd 3.6.14` for each component, by the day it was last seen."""
    observations = [*_search_evidence(log), *_list_recorded_versions(log)]
    observations.sort(key=lambda observation: observation.at)
    latest = {item.component: item for item in observations if item.versions}
    by_date: dict[date, list[str]] = {}
    for observation in filter(None, map(latest.get, _PATTERNS)):
        versions = format_first_names(sorted(observation.versions), 3)
        by_date.setdefault(observation.at.date(), []).append(f"{observation.component} {versions}")
    return by_date


def _search_evidence(log: LogState) -> Iterator[_Observation]:
    """Yield the versions in the evidence of each run that has a current verdict."""
    outputs: dict[str | None, set[str]] = {}
    times: dict[str | None, datetime] = {}
    for record in log.historical.records.values():
        if gates.is_built_in(record.gate) and gates.is_about_cluster(record.gate):
            texts = (str(entry.get("stdout") or entry.get("body")) for entry in record.evidence)
            outputs.setdefault(record.run, set()).update(texts)
            times[record.run] = max(record.started, times.get(record.run, record.started))
    for run, run_outputs in outputs.items():
        # A Node's list of cached images may have versions that no longer run.
        text = re.sub(r'"names": ?\[[^]]*', "", "\n".join(run_outputs))
        for component, pattern in _PATTERNS.items():
            yield _Observation(component, set(re.findall(pattern, text)), times[run])


def _list_recorded_versions(log: LogState) -> Iterator[_Observation]:
    """Yield the versions of RKE2 that runs, health checks and completed upgrades have recorded."""
    identity = log.current.identity
    for line in log.lines:
        if VERSIONS in line.fields and identity in {None, get_line_identity(line)}:
            versions = parse_name_set(line.fields[VERSIONS])
            yield _Observation(_RKE2, versions, line.time)
    checks, _ = split_checks_by_cluster(log)
    for check in checks:
        yield _Observation(_RKE2, parse_name_set(check.facts.get(VERSIONS)), check.started)
    for _logged, roll in log.rolls.list_opened():
        has_changed_all = roll.events[-1].type is EventType.COMPLETED and not roll.skipped
        if roll.target and has_changed_all and identity in {None, roll.identity}:
            yield _Observation(_RKE2, parse_name_set([roll.target]), roll.events[-1].at)
