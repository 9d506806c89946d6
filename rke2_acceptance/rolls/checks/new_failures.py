"""Decides which hosts health checks during a roll, and which of its failures stop the roll."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rke2_acceptance.health.rolls import is_about_chart_installer
from rke2_acceptance.inventory.finding_catalog import find_entry, has_policy
from rke2_acceptance.inventory.finding_catalog.policy import Policy
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Level
from rke2_acceptance.queries.kube.lists import get_objects, get_pods
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.kube.storage import Claim
from rke2_acceptance.rolls.checks.context import find_acceptance
from rke2_acceptance.rolls.checks.maintenance import is_repaired
from rke2_acceptance.rolls.checks.next_node import list_nodes_that_may_be_down
from rke2_acceptance.rolls.checks.workload_states import has_pod_records, is_system_namespace
from rke2_acceptance.rolls.events import EventType, RollKind
from rke2_acceptance.rolls.state import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.rolls.checks.context import RollContext

_COUNTERS: Final = "health_counters"


def list_hosts_to_check(roll: RollContext) -> set[str]:
    """Return the servers, the next node, and the nodes that have passed since the last release.

    The other agents are checked at their own turn, so that a roll's cost stays linear.
    """
    hosts = {roll.node.name, *(node.name for node in roll.cluster.control_planes)}
    for event in reversed(roll.state.events):
        if event.type is EventType.RESERVED:
            break
        if event.type is EventType.NODE_PASSED and event.node:
            hosts.add(event.node)
    return hosts.difference(list_nodes_that_may_be_down(roll))


def is_ended_by_upgrade(finding: Finding, roll: RollContext) -> bool:
    """Return whether the roll is an upgrade, and the finding comes from mixed versions."""
    if roll.state.kind is not RollKind.UPGRADE:
        return False
    may_be_chart = has_policy(finding.code, Policy.ENDED_BY_CHART_UPGRADE)
    if may_be_chart and is_about_chart_installer(finding, roll):
        # RKE2's charts cannot be installed for as long as a server has the old version.
        with suppress(InconclusiveError):
            nodes = roll.query(Nodes).via_api().nodes
            servers = {node.name for node in roll.cluster.control_planes}
            return len({node.kubelet for node in nodes if node.name in servers}) > 1
    return has_policy(finding.code, Policy.ENDED_BY_UPGRADE)


def is_yet_to_be_repaired(finding: Finding, roll: RollContext) -> bool:
    """Return whether the finding will end with the changes that the roll has yet to make."""
    if roll.current_node is None:
        return False
    is_node_step = roll.check.startswith("node.")
    if is_node_step or finding.where in roll.state.list_nodes(NodeStatus.PASSED):
        # Until the last server has the new key, even those that have it report a mismatch.
        needs_new_key = has_policy(finding.code, Policy.REPAIRED_BY_KEY_ROTATION)
        return needs_new_key and is_repaired(finding, roll.state)
    # An operator may cordon the next node before asking for it.
    if has_policy(finding.code, Policy.CAUSED_BY_CORDON) and finding.where == roll.node.name:
        return True
    return is_repaired(finding, roll.state) or is_ended_by_upgrade(finding, roll)


def is_left_to_workload_gates(finding: Finding, roll: RollContext) -> bool:
    """Return whether the finding is about pods that only the baseline can tell from damage.

    Without a grace period, health would otherwise fail for every CronJob, deployment or autoscaler.
    """
    if finding.level is Level.UNKNOWN:
        return False
    if has_policy(finding.code, Policy.USER_ACTIVITY):
        return True
    if has_policy(finding.code, Policy.USER_ACTIVITY_IF_PENDING):
        claims = get_objects(roll, Claim)
        return any(str(claim) == finding.where and claim.phase == "Pending" for claim in claims)
    namespace, has_namespace, _ = finding.where.partition("/")
    if not has_namespace:
        return False
    if not is_system_namespace(namespace):
        return has_policy(finding.code, Policy.WORKLOAD) or (
            has_policy(finding.code, Policy.WORKLOAD_IF_RECORDED) and has_pod_records(roll)
        )
    return has_policy(finding.code, Policy.SYSTEM_WORKLOAD) and not any(
        pod.owner == "Node" and pod.workload == finding.where for pod in get_pods(roll)
    )


def find_gate_acceptance(finding: Finding, accepted: Mapping[str, str]) -> str | None:
    """Return the reason with which the same object was accepted by name for a gate of the roll."""
    if finding.level is Level.UNKNOWN:
        return None
    by_name = {entry: reason for entry, reason in accepted.items() if "=" in entry}
    catalog_entry = find_entry(finding.code)
    gates = catalog_entry.accepted_with if catalog_entry else ()
    return find_acceptance(by_name, gates, [finding.where])


@dataclass
class CounterWatch:
    """Remembers since when each counter has had its current value, during one gate."""

    _first_seen: dict[str, tuple[int, float]] = field(default_factory=dict)

    def has_stopped_rising(self, finding: Finding, roll: RollContext) -> bool:
        """Return whether it is as it was for the previous node, or for the whole settling time."""
        count = finding.occurrences
        roll.saved.setdefault(_COUNTERS, {})[finding.id] = count
        # Release 0.3 stored a digest, which equals no count and so costs one settling time.
        if any(
            event.data.get("facts", {}).get(_COUNTERS, {}).get(finding.id) == count
            for event in roll.state.events
        ):
            return True
        earlier_count, since = self._first_seen.get(finding.id, (None, 0.0))
        if count != earlier_count:
            self._first_seen[finding.id] = (count, time.monotonic())
            return False
        return time.monotonic() - since >= roll.limits.roll_settle
