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

from rke2_acceptance.asking.answers import Unknown
from rke2_acceptance.asking.findings import Finding, Findings, Lasting, Watched, decide
from rke2_acceptance.asking.host.units import look_at, service_of
from rke2_acceptance.inventory.text import shown, times
from rke2_acceptance.subjects.nodes.node_heartbeat import Sign, elapsed

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.inventory.limits import Limits

AGENT_NOT_READY: Final = "node.cilium.io/agent-not-ready"
NOT_READY_TAINTS: Final = (
    AGENT_NOT_READY,
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
)
"""Keys of the taints that say that a node is not Ready, whatever its condition says."""
# The API writes the times of conditions in whole seconds, cut off.
_RESOLUTION: Final = 1.0
_WORDS: Final = 80
_RKE2: Final = "'rke2-*'"
_AGENT: Final = "its Cilium agent: kubectl -n kube-system get pods -l k8s-app=cilium -o wide"


def ready(signs: Iterable[Sign], limits: Limits) -> Findings:
    """Each of these nodes is Ready just now."""
    signs = tuple(signs)
    return decide((why for e in signs for why in _against(e, limits)), _unknown(signs, limits))


class Staying:
    """Judges one look after the other: each node is Ready, and has been for `ready_holds`."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        # Of each node that is Ready: since when by its condition, and when we first saw that.
        self._spells: dict[str, tuple[datetime | None, datetime]] = {}
        self._lost = Counter[str]()

    def __call__(self, signs: Iterable[Sign]) -> Findings:
        """What speaks against it at this look."""
        signs = tuple(signs)
        return decide([why for e in signs for why in self._found(e)], _unknown(signs, self._limits))

    def _found(self, sign: Sign) -> list[Finding]:
        name, against = sign.name, list(_against(sign, self._limits))
        condition = sign.node.condition("Ready") if sign.node else None
        since = condition.since if condition else None
        if name in self._spells and (against or self._spells[name][0] != since):
            del self._spells[name]
            self._lost[name] += 1
        lost = self._lost[name]
        flaps = [f"it flaps: Ready was lost {times(lost)} while it was watched"] if lost else []
        if against:
            return [Finding(why, rows=[*why.rows, *flaps]) for why in against]
        if self._held(sign, *self._spells.setdefault(name, (since, sign.seen.end))):
            return []
        seen = f"{name} is Ready only since {_at(since)}"
        right = f"must hold for {self._limits.ready_holds:g} s"
        return [Watched(seen, where=name, right=right, rows=flaps, look=look_at(name, _RKE2))]

    def _held(self, sign: Sign, since: datetime | None, watched: datetime) -> bool:
        holds = self._limits.ready_holds
        # An unknown clock is what decides then: watching longer tells nothing of the Lease.
        if isinstance(sign.clock, Unknown) or sign.seen.begin - watched >= timedelta(seconds=holds):
            return True
        return since is not None and elapsed(since, sign.seen, sign.clock)[0] - _RESOLUTION >= holds


def registered_exactly(names: frozenset[str], cluster: Cluster) -> Findings:
    """No node is registered that the inventory does not have; missing ones are for `ready`."""
    look = "who joined it? Is it one of ours under another name? kubectl get nodes -o wide"
    return tuple(
        Lasting(f"node `{shown(name, _WORDS)}` is registered and not in the inventory", look=look)
        for name in sorted(names - {node.name for node in cluster.nodes})
    )


def not_registered(node: Node) -> str:
    """A node of the inventory that the API does not have."""
    seen = f"{node.name} is not registered under that name"
    rows = [f"look for {node.address} under another name: kubectl get nodes -o wide"]
    return Finding(seen, where=node.name, rows=rows, look=look_at(node.name, service_of(node)))


def _against(sign: Sign, limits: Limits) -> Iterator[Finding]:
    name, node, kubelet = sign.name, sign.node, look_at(sign.name, _RKE2)
    found = partial(Finding, where=name, look=kubelet)
    if node is None:
        yield found(f"{name} is not registered")
    elif (state := node.condition("Ready")) is None:
        yield found(f"{name} has no Ready condition: its kubelet has never reported", look=_AGENT)
    elif state.status != "True":
        why = shown(f"{state.status}, {state.reason}: {state.message}", 2 * _WORDS)
        look = kubelet if state.status == "Unknown" else _AGENT
        yield found(f"{name} is not Ready since {_at(state.since)}", rows=[why], look=look)
    elif taint := next((each for each in node.taints if each.key in NOT_READY_TAINTS), None):
        seen = f"{name} still has the taint {taint.key}:{shown(taint.effect, _WORDS)}"
        yield found(seen, rows=[f"it says Ready since {_at(state.since)}"], look=_AGENT)
    elif sign.renewed is None:
        yield found(f"{name} says Ready, but its kubelet has never renewed a Lease")
    elif not isinstance(sign.clock, Unknown):
        age, _ = elapsed(sign.renewed, sign.lease_seen, sign.clock)
        if age > limits.lease_age:
            seen = f"{name} has not renewed its Lease since {_at(sign.renewed)}"
            why = f"it says Ready; {age:.0f} s by its own clock, at most {limits.lease_age:g} s"
            yield found(seen, rows=[why])


def _unknown(signs: Iterable[Sign], limits: Limits) -> Iterator[str]:
    for sign in signs:
        if sign.renewed is None:
            continue
        if isinstance(sign.clock, Unknown):
            yield sign.clock.reason
        elif (age := elapsed(sign.renewed, sign.lease_seen, sign.clock)[1]) < -limits.clock_skew:
            seen = f"its Lease is {-age:.0f} s ahead of its own clock, which was set back"
            yield Finding(seen, where=sign.name, look=f"on {sign.name}: chronyc tracking")


def _at(moment: datetime | None) -> str:
    return f"{moment:%Y-%m-%dT%H:%M:%SZ}" if moment else "an unknown time"
