"""Nodes are Ready, and stay so (D.5, D2.nodes; drills of phase W).

Ready is more than the word: a dead node still says it for 40 s, and a living one says it before
its Cilium agent serves (facts, section 9). So it counts only with a fresh Lease and without the
taints that speak against it.

A node that flaps is Ready at many a look. The time of the condition's last change tells it apart:
what has been Ready for `ready_holds` by the node's own clock needs no watching, so that a healthy
cluster is not slowed down; what has not is looked at until the same Ready has held so long.
"""

from __future__ import annotations

from collections import Counter
from datetime import datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.node_heartbeat import Heartbeat, compute_elapsed_bounds
from rke2_acceptance.inventory.text import format_times, sanitize
from rke2_acceptance.queries.findings import (
    Finding,
    Findings,
    PermanentFinding,
    ProvisionalFinding,
    combine_findings,
)
from rke2_acceptance.queries.host.units import format_unit_hint, get_rke2_unit_name
from rke2_acceptance.queries.results import Unknown

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.inventory.limits import Limits

CILIUM_NOT_READY_TAINT: Final = "node.cilium.io/agent-not-ready"
NOT_READY_TAINTS: Final = (
    CILIUM_NOT_READY_TAINT,
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
)
"""Keys of the taints that say that a node is not Ready, whatever its condition says."""
# The API writes the times of conditions in whole seconds, cut off.
_TIMESTAMP_RESOLUTION_SECONDS: Final = 1.0
_MAX_TEXT_LENGTH: Final = 80
_RKE2_UNIT_GLOB: Final = "'rke2-*'"
_CILIUM_AGENT_HINT: Final = (
    "its Cilium agent: kubectl -n kube-system get pods -l k8s-app=cilium -o wide"
)


def check_nodes_ready(heartbeats: Iterable[Heartbeat], limits: Limits) -> Findings:
    """Each of these nodes is Ready just now."""
    heartbeats = tuple(heartbeats)
    return combine_findings(
        (why for e in heartbeats for why in _check_node_ready(e, limits)),
        _list_inconclusive_reasons(heartbeats, limits),
    )


class StableReadinessCheck:
    """Judges one look after the other: each node is Ready, and has been for `ready_holds`."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        # Of each node that is Ready: since when by its condition, and when we first saw that.
        self._ready_periods: dict[str, tuple[datetime | None, datetime]] = {}
        self._flap_counts = Counter[str]()

    def __call__(self, heartbeats: Iterable[Heartbeat]) -> Findings:
        """What speaks against it at this look."""
        heartbeats = tuple(heartbeats)
        return combine_findings(
            [why for e in heartbeats for why in self._check_node(e)],
            _list_inconclusive_reasons(heartbeats, self._limits),
        )

    def _check_node(self, heartbeat: Heartbeat) -> list[Finding]:
        name, against = heartbeat.name, list(_check_node_ready(heartbeat, self._limits))
        condition = heartbeat.node.get_condition("Ready") if heartbeat.node else None
        since = condition.since if condition else None
        if name in self._ready_periods and (against or self._ready_periods[name][0] != since):
            del self._ready_periods[name]
            self._flap_counts[name] += 1
        lost = self._flap_counts[name]
        flaps = (
            [f"it flaps: Ready was lost {format_times(lost)} while it was watched"] if lost else []
        )
        if against:
            return [Finding(why, details=[*why.details, *flaps]) for why in against]
        if self._is_ready_long_enough(
            heartbeat,
            *self._ready_periods.setdefault(name, (since, heartbeat.node_read_interval.end)),
        ):
            return []
        seen = f"{name} is Ready only since {_format_time(since)}"
        right = f"must hold for {self._limits.ready_holds:g} s"
        return [
            ProvisionalFinding(
                seen,
                where=name,
                expected=right,
                details=flaps,
                hint=format_unit_hint(name, _RKE2_UNIT_GLOB),
            )
        ]

    def _is_ready_long_enough(
        self, heartbeat: Heartbeat, ready_since: datetime | None, first_observed: datetime
    ) -> bool:
        holds = self._limits.ready_holds
        # An unknown clock is what decides then: watching longer tells nothing of the Lease.
        if isinstance(
            heartbeat.clock, Unknown
        ) or heartbeat.node_read_interval.begin - first_observed >= timedelta(seconds=holds):
            return True
        return (
            ready_since is not None
            and compute_elapsed_bounds(ready_since, heartbeat.node_read_interval, heartbeat.clock)[
                0
            ]
            - _TIMESTAMP_RESOLUTION_SECONDS
            >= holds
        )


def check_no_unexpected_nodes(registered_names: frozenset[str], cluster: Cluster) -> Findings:
    """No node is registered that the inventory does not have; missing ones are for `check_nodes_ready`."""
    look = "who joined it? Is it one of ours under another name? kubectl get nodes -o wide"
    return tuple(
        PermanentFinding(
            f"node `{sanitize(name, _MAX_TEXT_LENGTH)}` is registered and not in the inventory",
            hint=look,
        )
        for name in sorted(registered_names - {node.name for node in cluster.nodes})
    )


def build_unregistered_finding(node: Node) -> str:
    """A node of the inventory that the API does not have."""
    seen = f"{node.name} is not registered under that name"
    rows = [f"look for {node.address} under another name: kubectl get nodes -o wide"]
    return Finding(
        seen,
        where=node.name,
        details=rows,
        hint=format_unit_hint(node.name, get_rke2_unit_name(node)),
    )


def _check_node_ready(heartbeat: Heartbeat, limits: Limits) -> Iterator[Finding]:
    name, node, kubelet = (
        heartbeat.name,
        heartbeat.node,
        format_unit_hint(heartbeat.name, _RKE2_UNIT_GLOB),
    )
    found = partial(Finding, where=name, hint=kubelet)
    if node is None:
        yield found(f"{name} is not registered")
    elif (state := node.get_condition("Ready")) is None:
        yield found(
            f"{name} has no Ready condition: its kubelet has never reported",
            hint=_CILIUM_AGENT_HINT,
        )
    elif state.status != "True":
        why = sanitize(f"{state.status}, {state.reason}: {state.message}", 2 * _MAX_TEXT_LENGTH)
        look = kubelet if state.status == "Unknown" else _CILIUM_AGENT_HINT
        yield found(
            f"{name} is not Ready since {_format_time(state.since)}", details=[why], hint=look
        )
    elif taint := next((each for each in node.taints if each.key in NOT_READY_TAINTS), None):
        seen = f"{name} still has the taint {taint.key}:{sanitize(taint.effect, _MAX_TEXT_LENGTH)}"
        yield found(
            seen,
            details=[f"it says Ready since {_format_time(state.since)}"],
            hint=_CILIUM_AGENT_HINT,
        )
    elif heartbeat.lease_renewed_at is None:
        yield found(f"{name} says Ready, but its kubelet has never renewed a Lease")
    elif not isinstance(heartbeat.clock, Unknown):
        age, _ = compute_elapsed_bounds(
            heartbeat.lease_renewed_at, heartbeat.lease_read_interval, heartbeat.clock
        )
        if age > limits.lease_age:
            seen = (
                f"{name} has not renewed its Lease since {_format_time(heartbeat.lease_renewed_at)}"
            )
            why = f"it says Ready; {age:.0f} s by its own clock, at most {limits.lease_age:g} s"
            yield found(seen, details=[why])


def _list_inconclusive_reasons(heartbeats: Iterable[Heartbeat], limits: Limits) -> Iterator[str]:
    for sign in heartbeats:
        if sign.lease_renewed_at is None:
            continue
        if isinstance(sign.clock, Unknown):
            yield sign.clock.reason
        elif (
            age := compute_elapsed_bounds(
                sign.lease_renewed_at, sign.lease_read_interval, sign.clock
            )[1]
        ) < -limits.clock_skew:
            seen = f"its Lease is {-age:.0f} s ahead of its own clock, which was set back"
            yield Finding(seen, where=sign.name, hint=f"on {sign.name}: chronyc tracking")


def _format_time(moment: datetime | None) -> str:
    return f"{moment:%Y-%m-%dT%H:%M:%SZ}" if moment else "an unknown time"
