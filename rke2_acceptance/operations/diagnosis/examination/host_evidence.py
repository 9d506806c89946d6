"""Applies the host rules to a failed node, and finds what differs from a stock host."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.known_causes import get_cause
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.nodes.start_rules.host_rules import (
    HOST_RULES,
    check_host,
    query_host,
)
from rke2_acceptance.components.nodes.startup import Startup, StartupSettings
from rke2_acceptance.operations.diagnosis.premises import get_host_premises
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.common.findings.repairs import Premise
lazy from rke2_acceptance.components.nodes.start_rules.host import Host

_HARMFUL_AFTER_START: Final = {"read-only", "execution-denied", "port-in-use", "localhost-unknown"}
"""The rules that also explain a failure of a node on which RKE2 has finished starting."""


@dataclass(frozen=True, slots=True)
class HostEvidence:
    """What the host of a failed node shows.

    Attributes:
        causes: The failed rules with which RKE2 certainly does not work.
        violations: The failed rules with which RKE2 may start nevertheless.
        unusual: A difference from a stock host that is suspected if nothing else is.
        observations: The other findings, and what differs from a stock host and from its peers.
        premises: Whether the premises about its operating system hold.
    """

    causes: Sequence[Finding] = ()
    violations: Sequence[Finding] = ()
    unusual: Finding | None = None
    observations: Sequence[str] = ()
    premises: Mapping[Premise, bool] = field(default_factory=dict)


def query_host_evidence(ctx: Context, node: Node, peers: Sequence[Node]) -> Query[HostEvidence]:
    """Read the node's host, and those of the peers with which it is compared."""
    queries = [or_unknown(_query_differences(ctx, machine)) for machine in (node, *peers)]
    result, *peer_results = yield queries
    if not isinstance(result, tuple):
        return HostEvidence(
            observations=["its host could not be read, so no host rule was checked"]
        )
    host, differences = result
    for peer, harmless in (entry for entry in peer_results if isinstance(entry, tuple)):
        with suppress(ParseError):
            if peer.is_running:
                differences = [finding for finding in differences if finding not in harmless]
    return judge_host(host, differences)


def _query_differences(ctx: Context, node: Node) -> Query[tuple[Host, list[Finding]]]:
    """Return the host, and what distinguishes it from a stock one."""
    host, startup = yield (
        query_host(ctx, node),
        or_unknown(ctx.query(Startup).settings.subquery(node)),
    )
    proxies = startup.unit.proxies if isinstance(startup, StartupSettings) else {}
    return host, list(list_differences(host, proxies))


def list_differences(host: Host, proxies: Mapping[str, str]) -> Iterator[Finding]:
    """Yield what an operator has added to the host that can break RKE2 without any error."""
    if any(not name.endswith("NO_PROXY") for name in proxies):
        variables = ", ".join(f"{name}={value}" for name, value in sorted(proxies.items()))
        yield Finding(f"RKE2's unit has a proxy: {variables}")
    with suppress(ParseError):
        for path in host.facts.templates:
            observed = f"containerd is configured by {path.removeprefix(f'{host.facts.data_dir}/')}"
            if path in host.facts.get_matches("template-actions"):
                yield Finding(observed)
            else:
                yield Finding(
                    f"{observed}, which uses none of RKE2's values", code="fixed-template"
                )
    with suppress(ParseError):
        yield from map(Finding, host.facts.get_text("links").splitlines())


def judge_host(host: Host, differences: Sequence[Finding]) -> HostEvidence:
    """Sort the findings about a host by how well they explain that its node has failed."""
    is_running = False
    with suppress(ParseError):
        is_running = host.is_running
    causes = []
    violations = []
    observations = []
    unchecked = []
    for finding in check_host(host, has_run=False):
        certainty = HOST_RULES[finding.code].running
        has_failed = finding.level is Level.FAIL
        # etcd has to bind its address, but a kubelet may be running behind NAT.
        if finding.code == "address-not-on-host" and host.runs_etcd:
            certainty = Level.WARN
        if certainty is None:
            continue
        if finding.level is Level.UNKNOWN:
            unchecked.append(finding.code)
        elif not has_failed or (is_running and finding.code not in _HARMFUL_AFTER_START):
            observations.append(finding.headline)
        elif certainty is Level.FAIL:
            causes.append(_add_repair(finding, host))
        else:
            violations.append(_add_repair(finding, host))
    observations += [finding for finding in differences if not finding.code]
    if unchecked:
        observations.append(f"not checked, because a fact is missing: {', '.join(unchecked)}")
    unusual = next((_add_repair(finding, host) for finding in differences if finding.code), None)
    return HostEvidence(causes, violations, unusual, observations, get_host_premises(host.facts))


def _add_repair(finding: Finding, host: Host) -> Finding:
    """Return the finding with the catalogue's whole repair, which may include a restart."""
    return Finding(finding, fix=get_cause(finding.code).list_steps(host.unit))
