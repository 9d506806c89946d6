"""Phase B, the first server."""

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.procedures.model.gate import Gate, GateScope
from rke2_acceptance.procedures.runbook.phases import Phase
from rke2_acceptance.procedures.runbook.tables import deviations, symptoms

_SECTION = "Validation gate B"
_STOP_B = (
    "any playbook play fails (do not re-run blindly; read the failure first); /readyz via VIP "
    "fails; etcd member count != 1; keepalived not active on cp01"
)

GATES: tuple[Gate, ...] = (
    Gate(
        id="B.1",
        phase=Phase.B,
        section=_SECTION,
        stop=_STOP_B,
        queries=("api.readyz_through_vip",),
        deviation=deviations.READYZ,
        examines_nodes=True,
        extra_demands=(
            "The API's certificate must be valid for the VIP, because clients verify it."
        ),
        keeps_history=False,
        symptom_of=(Cause.ENDPOINT_DOWN,),
    ),
    Gate(
        id="B.2",
        phase=Phase.B,
        section=_SECTION,
        stop=_STOP_B,
        queries=("units.keepalived",),
        reads="on {node}: whether keepalived is active, until it is",
        requires=frozenset({Part.KEEPALIVED}),
        extra_demands=(
            "keepalived must not restart while it is watched, because a crash-looping unit is "
            "active most of the time."
        ),
        acceptable=True,
        keeps_history=False,
        symptom_of=(Cause.KEEPALIVED_DOWN.on(),),
    ),
    Gate(
        id="B.3",
        phase=Phase.B,
        section=_SECTION,
        stop=_STOP_B,
        queries=("vip.status", "vip.worker_addresses"),
        requires=frozenset({Part.KEEPALIVED}),
        extra_demands=(
            "The VIP must stay where it is, and no worker may have it, because either fault "
            "breaks connections to the API."
        ),
        acceptable=True,
        keeps_history=False,
    ),
    Gate(
        id="B.4",
        phase=Phase.B,
        section=_SECTION,
        stop=_STOP_B,
        queries=("network.ping_vip",),
        requires=frozenset({Part.KEEPALIVED}),
        acceptable=True,
        keeps_history=False,
        symptom_of=(Cause.VIP_UNASSIGNED,),
    ),
    Gate(
        id="B.5",
        phase=Phase.B,
        section=_SECTION,
        stop=_STOP_B,
        queries=("etcd.membership", "rke2.applied_servers"),
        deviation=deviations.ETCDCTL,
        extra_demands=deviations.HEALTHY_VOTERS,
        keeps_history=False,
        symptom_of=symptoms.ETCD,
    ),
    Gate(
        id="B.6",
        phase=Phase.B,
        section=_SECTION,
        stop=_STOP_B,
        queries=("nodes.via_kubectl",),
        examines_nodes=True,
        acceptable=True,
        keeps_history=False,
        symptom_of=symptoms.REGISTRATION,
    ),
    Gate(
        id="B.7",
        phase=Phase.B,
        section="Phase B, keepalived design facts",
        stop=_STOP_B,
        queries=("rke2.applied_servers", "keepalived.configuration"),
        requires=frozenset({Part.KEEPALIVED}),
        extra_demands=(
            "keepalived must accept the design's settings and send from the node's own address, "
            "and only root may be able to change the check script, or failover would be broken or "
            "unsafe. No further VIP may be the address of a host."
        ),
        acceptable=True,
        keeps_history=False,
        covered_role=GateScope.CONTROL_PLANE,
        symptom_of=(Cause.KEEPALIVED_ABSENT.on(),),
    ),
    Gate(
        id="B.8",
        phase=Phase.B,
        section="0 item 7; Phase B",
        stop=_STOP_B,
        queries=("rke2.applied_servers", "rke2.configuration", "rke2.fixed_settings"),
        acceptable=True,
        keeps_history=False,
        covered_role=GateScope.CONTROL_PLANE,
    ),
)
