"""Decides which of the measured faults explains each finding of a gate."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.causes import IF_INCONCLUSIVE, Cause
from rke2_acceptance.operations.health.examination.gate_causes import Causes

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Cluster


class Match(NamedTuple):
    """A gate's findings with their links, those that need an examination, and their causes."""

    linked: list[Finding]
    unexplained: list[Finding]
    causes: list[Finding]


def match_causes(
    cluster: Cluster,
    gate_causes: Sequence[str],
    findings: Sequence[Finding],
    measure: Callable[[], Causes],
    *,
    is_inconclusive: bool,
) -> Match:
    """Link each finding to its cause. `measure` is only called if a fault could explain one."""
    options = [
        _list_options(cluster, gate_causes, finding, is_inconclusive=is_inconclusive)
        for finding in findings
    ]
    names = {name.partition(" ")[0] for groups in options for row in groups for name in row}
    causes = Causes() if names.isdisjoint(Cause) else measure()
    used: dict[str, Finding] = {}
    linked = []
    unexplained = []
    for finding, groups in zip(findings, options, strict=True):
        matches = [_find_cause(causes, finding, group) for group in groups]
        chains = [causes.list_chain(match) for match in matches if match]
        if chains and all(matches):
            used |= {cause.id: cause for chain in chains for cause in chain}
            linked.append(finding.copy_with(symptom_of=(chains[0][0].id,)))
        else:
            # If the repair or the reason for a failed query is known, logs would only mislead.
            has_repair = isinstance(finding.hint, Fix)
            if not (finding.cause and (is_inconclusive or has_repair)):
                unexplained.append(finding)
            # A second cluster must be read first, and its card says which servers are down.
            if not has_split_etcd(findings):
                used |= {cause.id: cause for cause in _list_outages(cluster, causes, finding)}
            # Whether the gates among these names have failed is known only after the run.
            gates = groups[0] if len(groups) == 1 and not finding.cause else []
            linked.append(finding.copy_with(symptom_of=tuple(filter(_is_gate, gates))))
    return Match(linked, unexplained, list(used.values()))


def list_subjects(cluster: Cluster, finding: Finding) -> list[str]:
    """Return the names of the nodes that a finding is about."""
    node_names = {node.name for node in cluster.nodes}
    return [name for name in finding.where.split(", ") if name in node_names]


def _list_options(
    cluster: Cluster, gate_causes: Sequence[str], finding: Finding, *, is_inconclusive: bool
) -> list[list[str]]:
    """Return the names that could explain the finding, in one list for each of its nodes."""
    subjects = list_subjects(cluster, finding)
    declared = [
        name.removeprefix(IF_INCONCLUSIVE)
        for name in gate_causes
        if is_inconclusive or not name.startswith(IF_INCONCLUSIVE)
    ]
    if Cause.NOT_JOINED.on() in finding.symptom_of:
        # A server that goes down stays a member of etcd, so that cannot explain a missing member.
        declared = []
    if (subjects and is_inconclusive) or finding.code == FindingCode.CHANGE_NOTHING:
        # A query that was sent to a node, as those about etcd are, does not depend on the endpoint.
        declared = [name for name in declared if name != Cause.ENDPOINT_DOWN]
    return [
        [name.replace("{node}", subject) for name in (*finding.symptom_of, *declared)]
        for subject in subjects or [""]
    ]


def _find_cause(causes: Causes, finding: Finding, names: Iterable[str]) -> Finding | None:
    """Return the measured fault that explains the finding, if one does."""
    present = [causes.by_name[name] for name in names if name in causes.by_name]
    if not finding.cause:
        return next(iter(present), None)
    # A finding that states its own cause is a separate problem, with these exceptions.
    for cause in present:
        is_same = finding.cause in {cause.cause, cause.observed}
        is_missing_file = cause.code == Cause.RKE2_ABSENT and cause.where in finding.cause
        is_about_endpoint = finding.shows == Cause.ENDPOINT_DOWN
        if is_same or is_missing_file or is_about_endpoint:
            return cause
    return None


def has_split_etcd(findings: Iterable[Finding]) -> bool:
    """Return whether one of the findings says that there are several etcd clusters."""
    return any(finding.shows == Cause.ETCD_SPLIT for finding in findings)


def _list_outages(cluster: Cluster, causes: Causes, finding: Finding) -> list[Finding]:
    """Return the faults of the servers that need their own cards beside a finding about etcd."""
    names: list[str] = []
    if Cause.NOT_JOINED.on() in finding.symptom_of:
        names += [Cause.API_DOWN.on(name) for name in list_subjects(cluster, finding)]
    if finding.code == FindingCode.CHANGE_NOTHING:
        # During a bring-up, the later servers have not been set up yet.
        names += [
            Cause.RKE2_DOWN.on(server.name)
            for server in cluster.control_planes
            if server.name not in causes.absent_nodes
            if not causes.find([Cause.NOT_JOINED.on(server.name)])
        ]
    faults = (causes.find([name]) for name in names)
    return [cause for fault in faults if fault for cause in causes.list_chain(fault)]


def _is_gate(name: str) -> bool:
    """Return whether a name in `symptom_of` stands for the failure of a gate."""
    return name[:1].isupper()
