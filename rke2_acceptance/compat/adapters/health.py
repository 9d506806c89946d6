"""The health checks of release 0.2 and their `Look`, on top of today's checks."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypeAlias

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.lists import get_first_page, read_pages
from rke2_acceptance.cluster.queries.query import Observer
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.operations.health.checks import (
    argocd,
    certificates,
    control_plane,
    etcd,
    nodes,
    resources,
    snapshots,
    system,
)
from rke2_acceptance.operations.health.checks import charts as chart_checks
from rke2_acceptance.operations.health.checks import cilium as cilium_checks
from rke2_acceptance.operations.health.checks import encryption as encryption_checks
from rke2_acceptance.operations.health.checks import pods as pod_checks
from rke2_acceptance.operations.health.checks import versions as version_checks
from rke2_acceptance.operations.health.checks import volumes as volume_checks
from rke2_acceptance.operations.health.checks.vip import check_keepalived
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.health.policy import classify_message
from rke2_acceptance.operations.health.registry import with_path_lookups
from rke2_acceptance.records.applylog.health.history import CheckHistory

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping
    from datetime import datetime

    from rke2_acceptance.cluster.inventory.cluster import Node

Found: TypeAlias = "Iterable[str | tuple[str, str]]"
"""Today's findings, or those of 0.2: a message, or a place for waivers and a message."""
_Check: TypeAlias = "Callable[[HealthContext], Iterable[Finding]]"


class Remark(Finding):
    """A message that becomes a warning."""


@dataclass(frozen=True, slots=True)
class Look(Observer):
    """The context object that health checks written for release 0.2 receive."""

    check: str
    now: datetime
    facts: dict[str, Any]
    earlier: Mapping[str, Any]
    growth: Callable[[str, int], int]
    _context: HealthContext | None = None
    _results: dict[_Check, list[Finding]] = field(default_factory=dict, init=False)

    @classmethod
    def from_context(cls, ctx: HealthContext) -> Look:
        """Wrap a `HealthContext` in the interface of release 0.2, sharing its recorded results."""
        shared = ctx.cluster, ctx.client, ctx.check, ctx.now, ctx.facts, ctx.previous_facts
        return cls(*shared, ctx.measure_growth, ctx)

    @property
    def context(self) -> HealthContext:
        """Return the `HealthContext` that this object wraps, or a new one if it wraps none."""
        shared = self.cluster, self.client, self.check, self.now, self.facts, self.earlier
        return self._context or HealthContext(*shared, CheckHistory())

    def items(self, listed: str, kind: type[Any]) -> Iterator[Any]:
        """Iterate over the Kubernetes objects at the API path `listed`, parsed as `kind`."""
        first_page = get_first_page(self.context, str(listed))
        return read_pages(self.client, first_page, kind)

    def grown(self, name: str, value: int) -> int:
        """Record a counter, and return how much it has grown in the last 24 hours."""
        return self.growth(name, value)

    def as_a_gate(self, where: str, judge: Callable[[], Iterable[str]]) -> Found:
        """Call `judge`, and return its messages as health findings about the subject `where`."""
        return self.context.from_gate(f"{self.check}.finding", where, judge)

    def on_each(self, nodes: Iterable[Node], judge: Callable[[Look, Node], Found]) -> Found:
        """Call `judge` for each node, and return all the findings."""

        def check(_ctx: HealthContext, node: Node) -> Iterator[Finding]:
            yield from self._convert(judge(self, node))

        return self.context.for_each_node(nodes, check)

    def require(self, *parts: Found) -> None:
        """Record the findings, and raise an exception unless the health check passes."""
        self.context.require(*map(self._convert, parts))

    def run_once(self, check: _Check) -> list[Finding]:
        """Run a health check on the first call, and return its cached findings afterwards.

        The cache keeps the check from recording its counters twice.
        """
        if check not in self._results:
            self._results[check] = list(
                self.context.isolate("cluster", check(with_path_lookups(self.context)))
            )
        return self._results[check]

    def _convert(self, found: Found) -> Iterator[Finding]:
        """Yield a `Finding` for each finding, plain message or (location, message) pair."""
        for item in found:
            if isinstance(item, Finding) and "." in item.code:
                yield item
                continue
            place, text = item if isinstance(item, tuple) else (getattr(item, "where", ""), item)
            kind, level = "finding", Level.WARN if isinstance(text, Remark) else Level.FAIL
            if isinstance(text, Unknown):
                kind, level = "unknown", Level.UNKNOWN
            fields = {"level": level, "waivable_as": ((self.check, place),)}
            code = f"{self.check}.{kind}"
            yield from classify_message(code, place or "cluster", text, self.cluster, **fields)


def _adapt(*checks: Callable[..., Iterable[Finding]]) -> Callable[..., Found]:
    """Combine health checks into one function with the signature used in release 0.2."""

    def run(look: Look, *node: Node) -> Found:
        for check in checks:
            subject = node[0].name if node else "cluster"
            yield from look.context.isolate(subject, check(with_path_lookups(look.context), *node))

    return run


def _adapt_per_node(check: _Check) -> Callable[[Look, Node], Found]:
    """Wrap a cluster-wide health check so that it omits the findings about other nodes.

    Release 0.2 called such checks once for each node.
    """

    def run(look: Look, node: Node) -> Found:
        others = {other.name for other in look.cluster.nodes} - {node.name}
        return (finding for finding in look.run_once(check) if finding.where not in others)

    return run


def cilium(look: Look) -> Found:
    """Yield the findings about Cilium, except those about its identities."""
    findings = look.run_once(cilium_checks.check_cilium)
    yield from (finding for finding in findings if finding.code != "H25.identities")


def identities(look: Look) -> Found:
    """Yield the findings about Cilium's identities, and whatever could not be checked."""
    for finding in look.run_once(cilium_checks.check_cilium):
        if finding.code == "H25.identities" or finding.level is Level.UNKNOWN:
            yield finding


agreement = _adapt(etcd.check_consistency)
apiservices = _adapt(control_plane.check_api_services)
applications = _adapt(argocd.check_applications)
authorities = _adapt(certificates.check_ca_certificates)
charts = _adapt(chart_checks.check_charts)
clock = _adapt(system.check_clock)
conditions = _adapt(nodes.check_nodes, nodes.check_heartbeats)
container_oom_kills = _adapt(pod_checks.check_container_oom_kills)
copied = _adapt(snapshots.check_snapshot_copies)
disks = _adapt(resources.check_disks)
encryption = _adapt(encryption_checks.check_encryption)
kernel_oom_kills = _adapt_per_node(pod_checks.check_kernel_oom_kills)
kubeconfig = _adapt(certificates.check_kubeconfig_certificate)
leaders = _adapt(control_plane.check_leader_leases)
leaves = _adapt(certificates.check_node_certificates)
lost_events = _adapt(cilium_checks.check_lost_events)
memory = _adapt(resources.check_memory)
pods = _adapt(pod_checks.check_pods, pod_checks.check_restarts, pod_checks.check_static_pods)
room = _adapt_per_node(etcd.check_quota)
room_in_volumes = _adapt(volume_checks.check_free_space)
scheduled = _adapt(snapshots.check_snapshots)
served = _adapt(certificates.check_supervisor_certificate)
speed = _adapt_per_node(etcd.check_performance)
units = _adapt(system.check_services)
versions = _adapt(version_checks.check_versions)
vip = _adapt(check_keepalived)
volumes = _adapt(volume_checks.check_volumes, volume_checks.check_ceph_driver)
voters = _adapt(etcd.check_members)
webhooks = _adapt(control_plane.check_webhooks)
