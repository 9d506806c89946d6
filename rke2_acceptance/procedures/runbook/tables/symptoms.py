"""Groups of causes that several gates list in `symptom_of`, so that one fault gets one card.

Each is a measured cause, another gate's failure, or a fault that another gate shows. It
explains only the findings that are marked with `may_be_effect` and, with `{node}`, only those about
the same node. List a cause only if the gate cannot pass while that cause is present, because those
findings then lose their own card.
"""

from typing import Final

from rke2_acceptance.common.findings.causes import IF_INCONCLUSIVE, Cause
from rke2_acceptance.procedures.model.gate import Gate
from rke2_acceptance.procedures.runbook.phases import Phase

ETCD: Final = (Cause.API_DOWN.on(),)
REGISTRATION: Final = (Cause.UNREGISTERED.on(),)
AGENT: Final = (Cause.CILIUM_AGENT.on(), Cause.UNREGISTERED.on())
READINESS: Final = (Cause.RKE2_DOWN.on(), *AGENT)
STATIC_POD: Final = (Cause.RKE2_DOWN.on(), Cause.UNREGISTERED.on(), "D2.nodes {node}")
POD: Final = (*STATIC_POD, Cause.CILIUM_AGENT.on(), Cause.CILIUM_ABSENT)
HUBBLE: Final = (Cause.HUBBLE_RELAY, *AGENT)
CEPH_ROUTE: Final = (Cause.GATEWAY_DOWN, "F1.gw", "F1.c", "F1.f {node}")
CEPH_PATH: Final = (*CEPH_ROUTE, "F1.ping {node}")

_FAILED_QUERY: Final = (Cause.QUERY_FAILS.on(), Cause.UNREGISTERED.on(), Cause.ENDPOINT_DOWN)


def list_possible_causes(gate: Gate) -> tuple[str, ...]:
    """Return the causes in the gate's entry, and those that can explain any gate of its kind."""
    if gate.drill:
        return gate.symptom_of
    causes = (Cause.UNREACHABLE.on(), *gate.symptom_of)
    if gate.uses_api and gate.phase is not Phase.ZERO:
        return (*causes, *(IF_INCONCLUSIVE + name for name in _FAILED_QUERY))
    return causes
