"""Decides which of the measured faults explains each finding of a gate."""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.causes import (
    HOST_OUTAGES,
    IF_INCONCLUSIVE,
    Cause,
    is_shown_by_gate,
)
from rke2_acceptance.operations.diagnosis.examination.gate_causes import Causes
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster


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
    is_worth_measuring = Cause.GATEWAY_DOWN in gate_causes or any(
        finding.may_be_effect
        or finding.code == FindingCode.CHANGE_NOTHING
        or (is_inconclusive and finding.cause)
        for finding in findings
    )
    causes = measure() if is_worth_measuring else Causes()
    # A host that is down is reported even if it explains none of the findings.
    used = {cause.id: cause for cause in causes.by_name.values() if cause.code in HOST_OUTAGES}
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
            shared = [name for name in groups[0] if all(name in group for group in groups)]
            links = tuple(filter(is_shown_by_gate, shared)) if finding.may_be_effect else ()
            linked.append(finding.copy_with(symptom_of=links))
    return Match(linked, unexplained, list(used.values()))


def list_subjects(cluster: Cluster, finding: Finding) -> list[str]:
    """Return the names of the nodes that a finding is about."""
    node_names = {node.name for node in cluster.nodes}
    return [name for name in finding.nodes if name in node_names]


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
        for subject in subjects or [finding.where]
    ]


def _find_cause(causes: Causes, finding: Finding, names: Iterable[str]) -> Finding | None:
    """Return the measured fault that explains the finding, if one does."""
    present = [causes.by_name[name] for name in names if name in causes.by_name]
    if not finding.may_be_effect:
        # The measurement may have met the very same fault, which is then reported once.
        present = [cause for cause in present if finding.cause and cause.cause == finding.cause]
    return next(iter(present), None)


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
