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
        short_title="API answers through the VIP",
        phase=Phase.B,
        title="/readyz through the VIP is ok, queried from the bastion's network",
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
        title="keepalived is active on the first server",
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
        short_title="VIP on {holder} only",
        phase=Phase.B,
        title="only the highest-priority server with a ready API holds the VIP",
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
        short_title="the VIP answers every ping",
        phase=Phase.B,
        title="pings from the bastion to the VIP have no packet loss",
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
        short_title="etcd: a voter on each applied server",
        phase=Phase.B,
        title=(
            "etcd has one started voting member on each server where RKE2 is applied, "
            "including the first"
        ),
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
        short_title="the first server is registered",
        phase=Phase.B,
        title="the first server is registered; its Ready state is recorded but not checked",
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
        short_title="keepalived: as designed, its check works",
        phase=Phase.B,
        title="keepalived is configured as designed and its check script works",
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
        short_title="RKE2 is configured as the inventory says",
        phase=Phase.B,
        title="RKE2's effective configuration matches the inventory",
        section="0 item 7; Phase B",
        stop=_STOP_B,
        queries=("rke2.applied_servers", "rke2.configuration", "rke2.fixed_settings"),
        acceptable=True,
        keeps_history=False,
        covered_role=GateScope.CONTROL_PLANE,
    ),
)
