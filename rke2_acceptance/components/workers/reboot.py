"""Whether a machine was really rebooted, and what of it is as before (drill W-2)."""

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
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host.machine import (
    MachineIdentity,
    build_boot_id_request,
    parse_boot_id,
)
from rke2_acceptance.queries.query import Observer, Query, by_request, query
from rke2_acceptance.queries.results import parse_stdout, require_success

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.host.units import Unit
    from rke2_acceptance.queries.kube.nodes import RegisteredNode


@dataclass(frozen=True, slots=True)
class BootIdentity:
    """A machine before its reboot: the ids of that boot, of itself and of its Node object."""

    id: str
    machine_id: str
    uid: str


@dataclass(frozen=True, slots=True)
class RebootRun:
    """A machine's present boot, and the unit that asks for another: absent in the next one."""

    boot_id: str
    unit: TransientUnit


class Reboots(Observer):
    """The reboots of this suite."""

    @query
    def for_unit(self, node: Node, unit_name: str) -> Query[RebootRun]:
        """That machine, and the unit of that name, without suffix."""
        show = build_transient_unit_request(self.cluster, node.name, unit_name)
        boot, units = yield build_boot_id_request(self.cluster, node), by_request([show])
        boot_id = parse_stdout(require_success(boot), parse_boot_id)
        return RebootRun(boot_id, read_transient_unit(units, show, unit_name))


def check_unit_enabled_at_boot(unit: Unit, node: Node) -> Findings:
    """The agent is started at boot."""
    seen = f"would not start {unit.name} after a reboot: it is {unit.file_state or unit.load}"
    look = f"on {node.name}: sudo systemctl enable {unit.name}"
    return () if unit.enabled else (build_node_finding(node, seen, hint=look),)


def check_node_reports_boot_id(
    registered_node: RegisteredNode | None, boot_id: str, node: Node
) -> Findings:
    """The Node object tells of the machine's present boot."""
    if registered_node is None:
        return (build_unregistered_finding(node),)
    said = build_node_finding(node, "has not reported this boot, or another machine answers")
    ids = (
        f"the API has boot id {sanitize(registered_node.boot_id, 80) or 'none'}, the machine "
        f"{boot_id}"
    )
    return (
        ()
        if registered_node.boot_id == boot_id
        else (Finding(said, hint=format_agent_journal_hint(node), details=[ids]),)
    )


def check_node_reports_new_boot(
    registered_node: RegisteredNode | None, previous_boot: BootIdentity, node: Node
) -> Findings:
    """The kubelet has told the API of another boot."""
    if registered_node is None:
        return (build_unregistered_finding(node),)
    if registered_node.boot_id and registered_node.boot_id != previous_boot.id:
        return ()
    if registered_node.ready_status == "True":
        # Whether it was rebooted only the machine itself can tell.
        raise InconclusiveError(
            build_node_finding(node, "has reported no new boot, and still counts as Ready")
        )
    said = f"has reported no new boot, and is not Ready ({registered_node.ready_status})"
    return (build_node_finding(node, said, hint=format_agent_journal_hint(node)),)


def was_reboot_never_requested(run: RebootRun, previous_boot: BootIdentity) -> bool:
    """It is in the boot of before, where the unit that asks for another is there if it was made."""
    return run.boot_id == previous_boot.id and run.unit.progress is UnitProgress.ABSENT


def check_machine_rebooted(run: RebootRun, previous_boot: BootIdentity, node: Node) -> Findings:
    """The machine itself is in another boot; undecided if nobody has told it to."""
    if was_reboot_never_requested(run, previous_boot):
        raise InconclusiveError(build_node_finding(node, "was never told to reboot"))
    look = f"on {node.name}: systemctl list-jobs; systemd-inhibit --list"
    same = build_node_finding(
        node, f"was not rebooted: its boot id is still {previous_boot.id}", hint=look
    )
    return (same,) if run.boot_id == previous_boot.id else ()


def check_node_identity_preserved(
    registered_node: RegisteredNode | None,
    machine: MachineIdentity,
    previous_boot: BootIdentity,
    node: Node,
    cluster: Cluster,
) -> Findings:
    """It is the same machine with the same Node object, and it has the worker's label."""
    found = []
    if machine.machine_id != previous_boot.machine_id:
        found.append(Finding("another machine answers than before the reboot", where=node.name))
    if registered_node and registered_node.uid != previous_boot.uid:
        found.append(
            build_node_finding(node, "was registered anew: its Node object has another UID")
        )
    return (*found, *check_worker_label(registered_node, node, cluster))


def check_no_not_ready_taints(registered_node: RegisteredNode | None, node: Node) -> Findings:
    """None of the taints of a node that is not Ready is left."""
    return check_node_untainted(registered_node, node, lambda taint: taint.key in NOT_READY_TAINTS)
