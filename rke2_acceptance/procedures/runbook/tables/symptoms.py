"""What can explain the failure of each gate, so that one fault gets one card.

An entry is a measured cause, another gate's failure, or a fault that another gate shows. It
explains only the findings that are marked with `may_be_effect` and, with `{node}`, only those about
the same node. List a cause only if the gate cannot pass while that cause is present, because those
findings then lose their own card.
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
_CEPH_ROUTE: Final = (Cause.GATEWAY_DOWN, "F1.gw", "F1.c", "F1.f {node}")
_CEPH_PATH: Final = (*_CEPH_ROUTE, "F1.ping {node}")
_ARGOCD_SERVER: Final = (Cause.POD_DOWN.on("argocd-server"), "G.1 argocd-server")
_ARGOCD_CONTROLLER: Final = (
    Cause.POD_DOWN.on("argocd-application-controller"),
    "G.1 argocd-application-controller",
)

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
    "E.5": _REGISTRATION,
    "E.6": (Cause.CILIUM_AGENT.on(), Cause.CILIUM_ABSENT),
    "E.7": (Cause.CILIUM_ABSENT,),
    "D.1": (Cause.RKE2_DOWN.on(), *_REGISTRATION),
    "D.2": _REGISTRATION,
    "D.3": _REGISTRATION,
    "D.4": _REGISTRATION,
    "D.5": _READINESS,
    "D.6": (*_READINESS, "D.5 {node}"),
    "D2.nodes": _READINESS,
    "D2.labels": (*_REGISTRATION, "D2.nodes {node}"),
    "D2.coredns": (Cause.COREDNS.on(), *_POD),
    "D2.autoscaler": _POD,
    "D2.metrics": _POD,
    "D2.operator": (Cause.CILIUM_OPERATOR.on(), *_STATIC_POD, Cause.CILIUM_ABSENT),
    "D2.relay": (Cause.HUBBLE_RELAY.on(), *_POD),
    "D2.agents": _POD,
    "D2.kube-proxy": _STATIC_POD,
    "D2.ciliumnodes": (*_AGENT, Cause.CILIUM_ABSENT),
    "D2.dns": (Cause.COREDNS, Cause.TUNNEL_BLOCKED),
    "D2.dns-utils": (Cause.COREDNS, "D2.dns"),
    "D2.status": (Cause.CILIUM_ABSENT,),
    "D2.connectivity": (
        Cause.GATEWAY_DOWN,
        Cause.CILIUM_AGENT,
        Cause.COREDNS,
        Cause.TUNNEL_BLOCKED,
    ),
    "D2.hubble": _HUBBLE,
    "D2.flows": _HUBBLE,
    "F1.e": _CEPH_PATH,
    "F1.ping": _CEPH_ROUTE,
    "F1.trace": _CEPH_PATH,
    "F1.3300": _CEPH_PATH,
    "F1.6789": _CEPH_PATH,
    "F2.pre": (Cause.GATEWAY_DOWN,),
    "F2.pods": _STATIC_POD[:2],
    "F2.bound": (Cause.GATEWAY_DOWN,),
    "G.1": _READINESS,
    "G.5": (Cause.GATEWAY_DOWN,),
    "G.7": ("G.6",),
    "G.8": ("G.6", "G.7"),
}
_CAUSES_IF_INCONCLUSIVE: Final[dict[str, tuple[str, ...]]] = {
    "E.5": (Cause.CILIUM_AGENT.on(), "E.3 {node}"),
    "D2.netpol": (Cause.CILIUM_AGENT, Cause.TUNNEL_BLOCKED),
    "F1.d": (Cause.GATEWAY_DOWN, "F1.gw", "F1.ping"),
    "G.2": _ARGOCD_SERVER,
    "G.5": _ARGOCD_SERVER,
    "G.6": _ARGOCD_CONTROLLER,
}
_FAILED_QUERY: Final = (Cause.QUERY_FAILS.on(), Cause.UNREGISTERED.on(), Cause.ENDPOINT_DOWN)
_GATES_WITHOUT_API: Final = ("0.", "F0.", "F1.", "E.0")


def list_possible_causes(gate: Gate) -> tuple[str, ...]:
    """Return the names of the causes and the gates that can explain the gate's findings."""
    uses_api = not gate.id.startswith(_GATES_WITHOUT_API)
    if_inconclusive = _CAUSES_IF_INCONCLUSIVE.get(gate.id, ())
    if uses_api and not gate.drill:
        if_inconclusive += _FAILED_QUERY
    causes = _CAUSES.get(gate.id, ())
    if not gate.drill:
        causes = (Cause.UNREACHABLE.on(), *causes)
    return (*causes, *(IF_INCONCLUSIVE + name for name in if_inconclusive))
