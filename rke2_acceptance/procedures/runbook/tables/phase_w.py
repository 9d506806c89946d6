"""Phase W, worker lifecycle."""

from rke2_acceptance.cluster.inventory import drill_targets
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.procedures.model.gate import Gate
from rke2_acceptance.procedures.runbook.phases import Phase

_SECTION = "Phase W, worker lifecycle drill"
_SAFE_FOR_AGENT_DRILLS = ("D2.nodes", "D2.coredns")

GATES: tuple[Gate, ...] = (
    Gate(
        id="W-1",
        phase=Phase.W,
        section=f"{_SECTION}, W-1 (former F6-4)",
        stop=(
            "drain hangs on un-evictable pods (investigate PodDisruptionBudgets), node not "
            "Schedulable after uncordon; fix before phase F"
        ),
        drill=True,
        impact="evicts the pods of a worker",
        needs_authorization=True,
        deviation=(
            "the runbook's drain has no timeout and would retry a blocked eviction forever, so "
            "it is run with --timeout"
        ),
        requires=frozenset({Part.AGENTS}),
        extra_demands=(
            "Beforehand, all workers are schedulable, and each pod to evict has a controller "
            "whose replicas are Ready, so that the drain takes no workload down for good."
        ),
        acceptable=True,
        keeps_history=False,
        on_existing_cluster={
            "title": (
                "a drained agent is emptied, its pods come back elsewhere, and it is uncordoned"
            ),
            "short_title": "drain of an agent",
            "stop": (
                "the drain hangs on a pod that cannot be evicted, or the node stays unschedulable"
            ),
            "depends_on": _SAFE_FOR_AGENT_DRILLS,
            "find_refusal": drill_targets.find_reason_to_omit_drain,
        },
    ),
    Gate(
        id="W-2",
        phase=Phase.W,
        section=f"{_SECTION}, W-2 (former F6-5)",
        stop=(
            "node not Ready after 10 min, label lost, or the Cilium agent on that node not "
            "Running+Ready after reboot; fix before phase F"
        ),
        drill=True,
        impact="reboots a worker",
        needs_authorization=True,
        requires=frozenset({Part.AGENTS}),
        extra_demands=(
            "rke2-agent is enabled, or it would not start again, and the node keeps its machine "
            "ID and Node object, or it was replaced instead of rebooted. The platform's pods that "
            "were Ready on it must be Ready again, there or elsewhere."
        ),
        acceptable=True,
        keeps_history=False,
        on_existing_cluster={
            "title": "a rebooted agent becomes and stays Ready",
            "short_title": "reboot of an agent",
            "stop": "the node does not become Ready, or does not stay Ready",
            "depends_on": (*_SAFE_FOR_AGENT_DRILLS, "W-1"),
            "find_refusal": drill_targets.find_reboot_refusal,
        },
    ),
)
