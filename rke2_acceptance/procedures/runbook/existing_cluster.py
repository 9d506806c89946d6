"""The procedure for a cluster that was not brought up with the runbook.

It has the same gates, but the phases that belong to the bring-up are left out. The others run in
any order and need no adoption. A drill waits only for the read-only gates that make it safe.
"""

from dataclasses import replace
from typing import Any, Final

from rke2_acceptance.cluster.inventory import drill_targets
from rke2_acceptance.procedures.model.gate import GateScope
from rke2_acceptance.procedures.model.procedure import Procedure
from rke2_acceptance.procedures.model.rules import Rules
from rke2_acceptance.procedures.runbook.bring_up import BRING_UP
from rke2_acceptance.procedures.runbook.phases import PHASE_TITLES, Phase

_SAFE_FOR_AGENT_DRILLS: Final = ("D2.nodes", "D2.coredns")
_STOP_PODS: Final = "the pods are missing, or not all of them are Running and Ready"
_STOP_DNS: Final = "there is no answer, or an answer is outside the service network"
_STOP_HUBBLE: Final = "Hubble shows no flows, or misses a node"

# The runbook's titles and STOP clauses name its own site: three servers, a VIP and a bastion.
_CHANGED_FIELDS: Final[dict[str, dict[str, Any]]] = {
    "C.1": {
        "title": "every etcd server has one started voting member, all alive, in one cluster",
        "short_title": "etcd: {members}, all alive",
        "stop": "a member is missing, unexpected, a learner or unreachable",
    },
    "C.2": {
        "title": "/readyz at the API endpoint is ok",
        "short_title": "the API is ready",
        "stop": "/readyz fails",
    },
    "C.3": {
        "title": "keepalived is active on each API server and exactly one holds the VIP",
        "stop": "keepalived is not active, or the VIP is not on exactly one server",
        "scope": GateScope.API_SERVER,
    },
    "C.4": {
        "title": "the servers are registered as in the inventory",
        "short_title": "",
        "stop": "a server is not registered, or differs from the inventory",
    },
    "C.5": {
        "title": "VIP failover: another server takes the VIP, and keepalived recovers",
        "stop": "the API fails during the failover",
        "find_refusal": drill_targets.find_reason_to_omit_failover,
    },
    "C.6": {
        "title": "one server stopped: the API stays available",
        "short_title": "one server stopped",
        "stop": "the API fails while one server is stopped",
        "find_refusal": drill_targets.find_reason_to_omit_server_stop,
    },
    "C.7": {
        "title": "the taints of each server are recorded",
        "stop": "a server is not registered",
    },
    "C.8": {"title": "no workload runs on a server", "stop": "a workload runs on a server"},
    "D2.nodes": {"stop": "a node is missing or unexpected, or does not stay Ready"},
    "D2.labels": {
        "title": "exactly the agents carry the worker label",
        "stop": "an agent lacks the label, or another node has it",
    },
    "D2.coredns": {"stop": _STOP_PODS},
    "D2.autoscaler": {"stop": _STOP_PODS},
    "D2.metrics": {"stop": _STOP_PODS},
    "D2.operator": {"title": "the Cilium operators are Running and Ready", "stop": _STOP_PODS},
    "D2.relay": {"stop": _STOP_PODS},
    "D2.agents": {"stop": _STOP_PODS},
    "D2.kube-proxy": {"stop": _STOP_PODS},
    "D2.ciliumnodes": {"stop": "a node has no CiliumNode, or a pod CIDR is wrong"},
    "D2.dns": {"stop": _STOP_DNS},
    "D2.dns-utils": {"stop": _STOP_DNS},
    "D2.sched": {
        "title": "a new pod is scheduled on a node that may run workloads",
        "short_title": "pods are scheduled",
        "stop": "a pod stays Pending, or lands on a node that may not run workloads",
    },
    "D2.status": {"stop": "`cilium status` reports an error, or a node has no agent"},
    "D2.connectivity": {"stop": "the connectivity test fails"},
    "D2.hubble": {"stop": _STOP_HUBBLE},
    "D2.flows": {"stop": _STOP_HUBBLE},
    "W-1": {
        "title": "a drained agent is emptied, its pods come back elsewhere, and it is uncordoned",
        "short_title": "drain of an agent",
        "stop": "the drain hangs on a pod that cannot be evicted, or the node stays unschedulable",
        "depends_on": _SAFE_FOR_AGENT_DRILLS,
        "find_refusal": drill_targets.find_reason_to_omit_drain,
    },
    "W-2": {
        "title": "a rebooted agent becomes and stays Ready",
        "short_title": "reboot of an agent",
        "stop": "the node does not become Ready, or does not stay Ready",
        "depends_on": (*_SAFE_FOR_AGENT_DRILLS, "W-1"),
        "find_refusal": drill_targets.find_reboot_refusal,
    },
}


class _ExistingClusterRules(Rules):
    """The rules for a cluster whose last check may have been months ago."""

    checks_again_before_drills = True
    membership_gate = BRING_UP.rules.membership_gate
    drain_gate = BRING_UP.rules.drain_gate


EXISTING_CLUSTER: Final = Procedure(
    step_titles=PHASE_TITLES
    | {Phase.C: "the servers and etcd", Phase.W: "drain and reboot drills on the agents"},
    gates={
        gate.id: replace(
            gate, section="", deviation=None, extra_demands="", **_CHANGED_FIELDS.get(gate.id, {})
        )
        for gate in BRING_UP.gates.values()
    },
    step_requirements=BRING_UP.step_requirements,
    done_criteria=BRING_UP.done_criteria,
    rules=_ExistingClusterRules(),
)
