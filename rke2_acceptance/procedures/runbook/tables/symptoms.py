"""What can explain the failure of each gate, so that one fault gets one card.

An entry is a measured cause or another gate's failure. With `{node}`, it explains only the findings
about the same node. List a cause only if the gate cannot pass while that cause is present, because
the gate's findings then lose their own card.
"""

from typing import Final

from rke2_acceptance.common.findings.causes import IF_INCONCLUSIVE, Cause
from rke2_acceptance.procedures.model.gate import Gate

_ETCD: Final = (Cause.API_DOWN.on(),)
_REGISTRATION: Final = (Cause.UNREGISTERED.on(),)
_AGENT: Final = (Cause.CILIUM_AGENT.on(), Cause.UNREGISTERED.on())
_READINESS: Final = (Cause.RKE2_DOWN.on(), *_AGENT)
_STATIC_POD: Final = (Cause.RKE2_DOWN.on(), Cause.UNREGISTERED.on(), "D2.nodes {node}")
_POD: Final = (*_STATIC_POD, Cause.CILIUM_AGENT.on(), Cause.CILIUM_ABSENT)
_HUBBLE: Final = (Cause.HUBBLE_RELAY, *_AGENT)
_CEPH_ROUTE: Final = ("F1.gw", "F1.c", "F1.f {node}")
_CEPH_PATH: Final = (*_CEPH_ROUTE, "F1.ping {node}")

_CAUSES: Final[dict[str, tuple[str, ...]]] = {
    "B.1": (Cause.ENDPOINT_DOWN,),
    "B.2": (Cause.KEEPALIVED_DOWN.on(),),
    "B.4": (Cause.VIP_UNASSIGNED,),
    "B.5": _ETCD,
    "B.6": _REGISTRATION,
    "B.7": (Cause.KEEPALIVED_ABSENT.on(),),
    "C.1": _ETCD,
    "C.2": (Cause.ENDPOINT_DOWN,),
    "C.3": (Cause.KEEPALIVED_DOWN.on(),),
    "C.4": _REGISTRATION,
    "C.7": _REGISTRATION,
    "F6-1": _ETCD,
    "F6-1R": _ETCD,
    "P1": (*_ETCD, Cause.ENDPOINT_DOWN),
    "E.2": (*_AGENT, Cause.CILIUM_ABSENT),
    "E.3": (*_AGENT, Cause.CILIUM_ABSENT),
    "E.4": (Cause.CILIUM_OPERATOR.on(), Cause.CILIUM_ABSENT),
    "E.5": (Cause.UNREACHABLE.on(), *_REGISTRATION),
    "E.6": (Cause.CILIUM_AGENT.on(), Cause.CILIUM_ABSENT),
    "E.7": (Cause.CILIUM_ABSENT,),
    "D.1": (Cause.RKE2_DOWN.on(), *_REGISTRATION),
    "D.2": _REGISTRATION,
    "D.3": _REGISTRATION,
    "D.4": _REGISTRATION,
    "D.5": _READINESS,
    "D.6": (*_READINESS, "D.5 {node}"),
    "D2.nodes": _READINESS,
    "D2.labels": _REGISTRATION,
    "D2.coredns": (Cause.COREDNS.on(), *_POD),
    "D2.autoscaler": _POD,
    "D2.metrics": _POD,
    "D2.operator": (Cause.CILIUM_OPERATOR.on(), *_STATIC_POD, Cause.CILIUM_ABSENT),
    "D2.relay": (Cause.HUBBLE_RELAY.on(), *_POD),
    "D2.agents": _POD,
    "D2.kube-proxy": _STATIC_POD,
    "D2.ciliumnodes": (*_AGENT, Cause.CILIUM_ABSENT),
    "D2.dns": (Cause.COREDNS,),
    "D2.dns-utils": (Cause.COREDNS, "D2.dns"),
    "D2.status": (Cause.CILIUM_ABSENT,),
    "D2.connectivity": (Cause.CILIUM_AGENT, Cause.HUBBLE_RELAY, Cause.COREDNS),
    "D2.hubble": _HUBBLE,
    "D2.flows": _HUBBLE,
    "F1.e": _CEPH_PATH,
    "F1.ping": _CEPH_ROUTE,
    "F1.trace": _CEPH_PATH,
    "F1.3300": _CEPH_PATH,
    "F1.6789": _CEPH_PATH,
    "F2.pods": _STATIC_POD[:2],
    "G.7": ("G.6",),
    "G.8": ("G.6", "G.7"),
}
_CAUSES_IF_INCONCLUSIVE: Final[dict[str, tuple[str, ...]]] = {
    "E.5": (Cause.CILIUM_AGENT.on(), "E.3 {node}"),
    "D2.netpol": (Cause.HUBBLE_RELAY, Cause.CILIUM_AGENT, "D2.status"),
    "F1.d": ("F1.gw", "F1.ping"),
    "G.2": ("G.1",),
    "G.5": ("G.1",),
}
_FAILED_QUERY: Final = (Cause.QUERY_FAILS.on(), Cause.UNREGISTERED.on(), Cause.ENDPOINT_DOWN)
_GATES_WITHOUT_API: Final = ("F0.", "F1.", "E.0")


def list_possible_causes(gate: Gate) -> tuple[str, ...]:
    """Return the names of the causes and the gates that can explain the gate's findings."""
    uses_api = gate.about_cluster and not gate.id.startswith(_GATES_WITHOUT_API)
    if_inconclusive = _CAUSES_IF_INCONCLUSIVE.get(gate.id, ())
    if uses_api and not gate.drill:
        if_inconclusive += _FAILED_QUERY
    return (*_CAUSES.get(gate.id, ()), *(IF_INCONCLUSIVE + name for name in if_inconclusive))
