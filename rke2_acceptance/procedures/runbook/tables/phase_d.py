"""Phase D, workers join."""

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.procedures.model.gate import Gate, GateScope
from rke2_acceptance.procedures.runbook.phases import Phase
from rke2_acceptance.procedures.runbook.tables import symptoms

_SECTION = "Phase D, platform workers join"
_STOP_JOIN = (
    "a failed per-worker join gate aborts before the next worker joins; read what the play said of "
    "it before anything is run again"
)
_STOP_READY = (
    "a worker that stays NotReady is a FAILURE to investigate (Cilium agent attachment issue), "
    "never expected"
)

GATES: tuple[Gate, ...] = (
    Gate(
        id="D.1",
        phase=Phase.D,
        section=f"{_SECTION}, per-worker join gate",
        stop=_STOP_JOIN,
        queries=("nodes.node_object", "units.rke2", "rke2.config_values"),
        reads="on {node}: whether rke2-agent is active, until it is",
        scope=GateScope.WORKER,
        requires=frozenset({Part.AGENTS}),
        examines_nodes=True,
        extra_demands=(
            "The agent must not crash-loop, and the node must have its InternalIP, or the API "
            "could not reach its kubelet."
        ),
        acceptable=True,
        keeps_history=False,
        symptom_of=(Cause.RKE2_DOWN.on(), *symptoms.REGISTRATION),
    ),
    Gate(
        id="D.2",
        phase=Phase.D,
        section=f"{_SECTION}, per-worker join gate",
        stop=_STOP_JOIN,
        reads="from the Kubernetes API: the labels of all nodes",
        deviation="an agent with its own `label` in the inventory must have that label instead",
        requires=frozenset({Part.AGENTS, Part.WORKER_LABEL}),
        acceptable=True,
        keeps_history=False,
        symptom_of=symptoms.REGISTRATION,
    ),
    Gate(
        id="D.3",
        phase=Phase.D,
        section=f"{_SECTION}, play 2",
        stop="a server without the taint accepts ordinary workloads; do not join the workers yet",
        reads="from the Kubernetes API: the taints of all nodes",
        requires=frozenset({Part.SERVER_TAINT}),
        acceptable=True,
        keeps_history=False,
        symptom_of=symptoms.REGISTRATION,
    ),
    Gate(
        id="D.4",
        phase=Phase.D,
        section=f"{_SECTION}, data-dir gate",
        stop=_STOP_JOIN,
        reads="on {node}, as root: the type, owner, mode and size of kubelet.kubeconfig",
        scope=GateScope.WORKER,
        requires=frozenset({Part.AGENTS}),
        acceptable=True,
        keeps_history=False,
        symptom_of=symptoms.REGISTRATION,
    ),
    Gate(
        id="D.5",
        phase=Phase.D,
        section=f"{_SECTION}, Ready state after join",
        stop=_STOP_READY,
        queries=("node_heartbeat.for_node",),
        scope=GateScope.WORKER,
        requires=frozenset({Part.AGENTS}),
        examines_nodes=True,
        extra_demands=(
            "The node must stay Ready and renew its Lease, because a dead node is still listed as "
            "Ready for a while."
        ),
        acceptable=True,
        keeps_history=False,
        symptom_of=symptoms.READINESS,
    ),
    Gate(
        id="D.6",
        phase=Phase.D,
        section=f"{_SECTION}, play 3",
        stop=_STOP_READY,
        reads="from the Kubernetes API: the taints of {node}, until it has none",
        deviation=(
            "an agent with its own `label` in the inventory may have taints, except those of "
            "Kubernetes and Cilium"
        ),
        scope=GateScope.WORKER,
        requires=frozenset({Part.AGENTS}),
        acceptable=True,
        keeps_history=False,
        symptom_of=(*symptoms.READINESS, "D.5 {node}"),
    ),
)
