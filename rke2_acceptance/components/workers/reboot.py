"""Checks that a machine really rebooted and kept its identity (drill W-2)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.components.nodes.readiness import NOT_READY_TAINTS, build_unregistered_finding
from rke2_acceptance.components.workers.agents import (
    build_node_finding,
    check_node_untainted,
    check_worker_label,
    format_agent_journal_hint,
)
from rke2_acceptance.drills.units import (
    TransientUnit,
    UnitProgress,
    build_transient_unit_request,
    read_transient_unit,
)
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix
from rke2_acceptance.queries.host.machine import (
    MachineIdentity,
    build_boot_id_request,
    parse_boot_id,
)
from rke2_acceptance.queries.query import Observer, Query, by_request, query
from rke2_acceptance.queries.results import parse_stdout, require_success

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.host.units import Unit
    from rke2_acceptance.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.queries.kube.pod import Pod


@dataclass(frozen=True, slots=True)
class BootIdentity:
    """The boot ID, the machine ID and the Node object's UID of a machine before its reboot."""

    id: str
    machine_id: str
    uid: str


@dataclass(frozen=True, slots=True)
class RebootRun:
    """A machine's current boot ID and the unit that requests the reboot, which a reboot removes."""

    boot_id: str
    unit: TransientUnit


class Reboots(Observer):
    """Queries of the reboots that this suite requested."""

    @query
    def for_unit(self, node: Node, unit_name: str) -> Query[RebootRun]:
        """Return the node's boot ID and the state of the unit, named without its suffix."""
        show = build_transient_unit_request(self.cluster, node.name, unit_name)
        boot, units = yield build_boot_id_request(self.cluster, node), by_request([show])
        boot_id = parse_stdout(require_success(boot), parse_boot_id)
        return RebootRun(boot_id, read_transient_unit(units, show, unit_name))


def check_unit_enabled_at_boot(unit: Unit, node: Node) -> Findings:
    """Return a finding unless the unit is enabled, so that it starts at boot."""
    observed = f"would not start {unit.name} after a reboot: it is {unit.file_state or unit.load}"
    hint = Fix(f"on {node.name}: sudo systemctl enable {unit.name}")
    return () if unit.enabled else (build_node_finding(node, observed, hint=hint),)


def check_node_reports_boot_id(
    registered_node: RegisteredNode | None, boot_id: str, node: Node
) -> Findings:
    """Return a finding unless the Node object has the machine's current boot ID."""
    if registered_node is None:
        return (build_unregistered_finding(node),)
    finding = build_node_finding(node, "has not reported this boot, or another machine answers")
    detail = (
        f"the API has boot id {sanitize(registered_node.boot_id, 80) or 'none'}, the machine "
        f"{boot_id}"
    )
    return (
        ()
        if registered_node.boot_id == boot_id
        else (Finding(finding, hint=format_agent_journal_hint(node), details=[detail]),)
    )


def check_node_reports_new_boot(
    registered_node: RegisteredNode | None, previous_boot: BootIdentity, node: Node
) -> Findings:
    """Return a finding unless the kubelet has reported a new boot ID to the API.

    Raises:
        InconclusiveError: The boot ID is unchanged but the node is still Ready.
    """
    if registered_node is None:
        return (build_unregistered_finding(node),)
    if registered_node.boot_id and registered_node.boot_id != previous_boot.id:
        return ()
    if registered_node.ready_status == "True":
        # The API may lag behind, so only the machine itself can show whether it rebooted.
        raise InconclusiveError(
            build_node_finding(node, "has reported no new boot, and still counts as Ready")
        )
    observed = f"has reported no new boot, and is not Ready ({registered_node.ready_status})"
    return (build_node_finding(node, observed, hint=format_agent_journal_hint(node)),)


def was_reboot_never_requested(run: RebootRun, previous_boot: BootIdentity) -> bool:
    """Return whether the boot ID is unchanged and the reboot's unit was never created."""
    return run.boot_id == previous_boot.id and run.unit.progress is UnitProgress.ABSENT


def check_machine_rebooted(run: RebootRun, previous_boot: BootIdentity, node: Node) -> Findings:
    """Return a finding if the machine still has its previous boot ID.

    Raises:
        InconclusiveError: The reboot was never requested.
    """
    if was_reboot_never_requested(run, previous_boot):
        raise InconclusiveError(build_node_finding(node, "was never told to reboot"))
    hint = Diagnose(f"on {node.name}: systemctl list-jobs; systemd-inhibit --list")
    finding = build_node_finding(
        node, f"was not rebooted: its boot id is still {previous_boot.id}", hint=hint
    )
    return (finding,) if run.boot_id == previous_boot.id else ()


def check_node_identity_preserved(
    registered_node: RegisteredNode | None,
    machine: MachineIdentity,
    previous_boot: BootIdentity,
    node: Node,
    cluster: Cluster,
) -> Findings:
    """Return findings unless the machine ID, Node UID and worker label survived the reboot."""
    findings = []
    if machine.machine_id != previous_boot.machine_id:
        findings.append(Finding("the machine ID changed during the reboot", where=node.name))
    if registered_node and registered_node.uid != previous_boot.uid:
        findings.append(
            build_node_finding(node, "was registered again: its Node object has a new UID")
        )
    return (*findings, *check_label_if_required(registered_node, node, cluster))


def check_label_if_required(
    registered_node: RegisteredNode | None, node: Node, cluster: Cluster
) -> Findings:
    """Return a finding if the inventory requires a worker label and the node lacks it."""
    return check_worker_label(registered_node, node, cluster) if cluster.worker_label else ()


def list_ready_daemonsets(pods: Iterable[Pod]) -> frozenset[str]:
    """Return the DaemonSets that have a Ready pod among these, as `namespace/name`."""
    return frozenset(
        f"{pod.namespace}/{pod.controller.name}"
        for pod in pods
        if pod.healthy and pod.controller and pod.controller.kind == "DaemonSet"
    )


def check_daemonsets_ready(pods: Iterable[Pod], expected: frozenset[str], node: Node) -> Findings:
    """Return a finding for each expected DaemonSet, such as the CNI's, without a Ready pod."""
    hint = Diagnose(f"kubectl get pods -A --field-selector spec.nodeName={node.name}")
    return tuple(
        build_node_finding(node, f"has no Ready pod of DaemonSet {sanitize(name, 160)}", hint=hint)
        for name in sorted(expected - list_ready_daemonsets(pods))
    )


def check_no_not_ready_taints(registered_node: RegisteredNode | None, node: Node) -> Findings:
    """Return a finding if the node still has a taint that marks it as not Ready."""
    return check_node_untainted(registered_node, node, lambda taint: taint.key in NOT_READY_TAINTS)
