"""Faults of a lab whose workers have joined."""

import json
from typing import Final

from machines import cluster, topology, workers
from machines.container import Container
from machines.fault import Fault

_SETTLE_TIMEOUT_SECONDS: Final = 90.0
_WORKER_TO_REBOOT, _WORKER_TO_STOP = (Container(machine) for machine in topology.WORKERS[1:])
_COREDNS_UNIT: Final = "rke2-container@coredns.service"
_NODE_TO_UNTAINT: Final = topology.CONTROL_PLANES[1].name
_NODE_TO_UNLABEL: Final = topology.WORKERS[1].name
_LABEL_KEY: Final = topology.WORKER_LABEL.partition("=")[0]
_FORBID_EVICTION_PATCH: Final = json.dumps({"spec": {"minAvailable": "100%"}})
_LAB_NAMESPACE: Final = "--namespace=machines-lab"
_STUCK_PODS: Final = ("pods", "--selector=app=stuck")
NEVER_TERMINATES_ANNOTATION: Final = "machines-lab/never-terminates"
"""kwok does not finish the deletion of a pod that has this annotation."""
_ALL_NODES: Final = tuple(Container(machine) for machine in topology.NODES)


def _stop_agent() -> None:
    """Stop the RKE2 agent on one worker, and wait until its Ready condition is Unknown."""
    _WORKER_TO_STOP.check_output("systemctl", "stop", workers.AGENT_UNIT)
    name = _WORKER_TO_STOP.machine.name
    # The node becomes Unknown only after the controller-manager's grace period.
    _WORKER_TO_STOP.wait_until(
        "Unknown node",
        lambda: workers.get_ready_status(name) == "Unknown",
        timeout=_SETTLE_TIMEOUT_SECONDS,
    )


def _start_agent(_: str) -> None:
    """Start the RKE2 agent again on the worker where it was stopped."""
    _WORKER_TO_STOP.check_output("systemctl", "start", workers.AGENT_UNIT)


def _remove_label() -> None:
    """Remove the worker label from one worker's Node object."""
    cluster.kubectl("label", "node", _NODE_TO_UNLABEL, f"{_LABEL_KEY}-")


def _restore_label(_: str) -> None:
    """Put the worker label back on the node that it was removed from."""
    cluster.kubectl("label", "node", _NODE_TO_UNLABEL, topology.WORKER_LABEL, "--overwrite")


def _remove_taint() -> None:
    """Remove the control-plane taint from one server's Node object."""
    cluster.kubectl("taint", "node", _NODE_TO_UNTAINT, f"{topology.CONTROL_PLANE_TAINT}-")


def _restore_taint(_: str) -> None:
    """Put the control-plane taint back on the node that it was removed from."""
    cluster.kubectl("taint", "node", _NODE_TO_UNTAINT, topology.CONTROL_PLANE_TAINT, "--overwrite")


def _stop_coredns() -> None:
    """Kill CoreDNS on all nodes, prevent its restart, and wait until DNS lookups fail."""
    # Mask it on every node, or a kubelet would restart the container within two seconds.
    for container in _ALL_NODES:
        container.check_output("systemctl", "mask", "--runtime", _COREDNS_UNIT)
        container.run(["systemctl", "kill", "--signal=SIGKILL", _COREDNS_UNIT])
    _WORKER_TO_STOP.wait_until(
        "DNS failure",
        lambda: bool(workers.check_dns_resolves()),
        timeout=_SETTLE_TIMEOUT_SECONDS,
    )


def _start_coredns(_: str) -> None:
    """Unmask the CoreDNS unit on all nodes, so that the kubelets restart it."""
    for container in _ALL_NODES:
        container.check_output("systemctl", "unmask", "--runtime", _COREDNS_UNIT)


def _forbid_eviction() -> None:
    """Patch the sample workload's PodDisruptionBudget so that no pod can be evicted."""
    workers.spread_workload()
    budget = (_LAB_NAMESPACE, "patch", "poddisruptionbudget", "shop")
    cluster.kubectl(*budget, "--type=merge", f"--patch={_FORBID_EVICTION_PATCH}")


def _allow_eviction(_: str) -> None:
    """Reapply the sample workload's manifest, which restores its PodDisruptionBudget."""
    workers.apply_manifest("workload")


def _add_stuck_pod() -> None:
    """Start a pod on the first worker that stays Terminating once it is evicted."""
    workers.apply_manifest("stuck")
    rollout = ("rollout", "status", "deployment/stuck", f"--timeout={_SETTLE_TIMEOUT_SECONDS:g}s")
    cluster.kubectl(_LAB_NAMESPACE, *rollout, timeout=2 * _SETTLE_TIMEOUT_SECONDS)
    # The template has no annotation, so that the pod's replacement can be deleted as usual.
    annotation = f"{NEVER_TERMINATES_ANNOTATION}=true"
    cluster.kubectl(_LAB_NAMESPACE, "annotate", *_STUCK_PODS, annotation, "--overwrite")


def _remove_stuck_pod(_: str) -> None:
    """Delete the workload, and force the deletion of its pod."""
    cluster.kubectl(_LAB_NAMESPACE, "delete", "deployment/stuck", "--ignore-not-found")
    force = ("--force", "--grace-period=0", "--ignore-not-found")
    cluster.kubectl(_LAB_NAMESPACE, "delete", *_STUCK_PODS, *force)


def _mask_reboot_target() -> None:
    """Mask `reboot.target` on one worker, so that it cannot reboot."""
    _WORKER_TO_REBOOT.check_output("systemctl", "mask", "--runtime", "reboot.target")


def _unmask_reboot_target(_: str) -> None:
    """Unmask `reboot.target` on the worker, so that it can reboot again."""
    _WORKER_TO_REBOOT.check_output("systemctl", "unmask", "--runtime", "reboot.target")


FAULTS: Final = (
    Fault(
        "label-removed",
        f"{_NODE_TO_UNLABEL} has lost the platform label",
        _remove_label,
        _restore_label,
        phase=topology.Phase.D,
    ),
    Fault(
        "taint-removed",
        f"{_NODE_TO_UNTAINT} has lost the control planes' taint",
        _remove_taint,
        _restore_taint,
        phase=topology.Phase.D,
    ),
    Fault(
        "coredns-stopped",
        "CoreDNS is stopped everywhere; its pods exist but are not Ready",
        _stop_coredns,
        _start_coredns,
        phase=topology.Phase.D,
    ),
    Fault(
        "reboot-ignored",
        f"{_WORKER_TO_REBOOT.machine.name} ignores the reboot command",
        _mask_reboot_target,
        _unmask_reboot_target,
        phase=topology.Phase.D,
    ),
    Fault(
        "eviction-forbidden",
        "a disruption budget forbids every eviction from rke-platform01",
        _forbid_eviction,
        _allow_eviction,
        phase=topology.Phase.D,
    ),
    Fault(
        "pod-never-terminates",
        "a pod on rke-platform01 stays Terminating after its eviction",
        _add_stuck_pod,
        _remove_stuck_pod,
        phase=topology.Phase.D,
    ),
    Fault(
        "agent-stopped",
        f"rke2-agent of {_WORKER_TO_STOP.machine.name} is stopped, its node Unknown",
        _stop_agent,
        _start_agent,
        phase=topology.Phase.D,
    ),
)
