"""Checks of the versions, charts, labels, taints and encryption at the end of a roll."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.control_plane.charts import list_pending_charts
from rke2_acceptance.components.nodes.installation import normalize_version
from rke2_acceptance.components.secrets.encryption import Encryption, check_servers_agree
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix
from rke2_acceptance.queries.kube.custom_resources import HelmChart
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.kube.workloads import Job
from rke2_acceptance.queries.results import excerpt
from rke2_acceptance.rolls.checks import versions
from rke2_acceptance.rolls.checks.baseline import get_labels, get_taints, query_list, query_versions
from rke2_acceptance.rolls.checks.etcd import check_leader_and_alarms, query_members
from rke2_acceptance.rolls.checks.next_node import VERSION_CHECKS
from rke2_acceptance.rolls.checks.waiting import check_each_node

if TYPE_CHECKING:
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.rolls.checks.context import RollContext

_RKE2_CHART_PREFIX: Final = "kube-system/rke2-"


def check_etcd(roll: RollContext) -> Query[Findings]:
    """Return findings unless etcd has one leader, and no learner or alarm."""
    return check_leader_and_alarms((yield query_members(roll)))


def check_versions(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that does not run the target, and save the versions.

    This includes the nodes that are registered but are not in the inventory.
    """
    cluster, target = roll.cluster, roll.state.target
    running, nodes, servers, agents = yield (
        query_versions(roll),
        roll.query(Nodes).via_api.subquery(),
        check_each_node(roll, cluster.control_planes, VERSION_CHECKS if target else ()),
        check_each_node(roll, cluster.workers, [versions.check_rke2_version]),
    )
    roll.saved["versions"] = {node.name: sanitize(node.kubelet, 60) for node in nodes.nodes}
    if target:
        allowed = [[normalize_version(target)]]
    else:
        allowed = [entry["versions"] for entry in roll.baseline["nodes"].values()]
    return (*servers, *agents) or tuple(
        Finding(
            f"the kubelet and static pods of {sanitize(name, 253)} run {' and '.join(found)}",
            where=sanitize(name, 253),
            expected=f"expected {target or 'a version that the cluster had before the roll'}",
            hint=Diagnose("kubectl get nodes"),
        )
        for name, found in running.items()
        if found not in allowed
    )


def check_charts(roll: RollContext) -> Query[Findings]:
    """Return a finding for each of RKE2's charts whose installation has not succeeded."""
    charts, jobs = yield (
        query_list(roll.cluster, HelmChart.path, HelmChart),
        query_list(roll.cluster, Job.path_in("kube-system"), Job),
    )
    return tuple(
        Finding(
            f"the chart {chart.name} is not installed",
            where=str(chart.name),
            details=[
                excerpt(str(chart.failure))
                if chart.failure
                else f"{chart.installer.name} has not succeeded"
            ],
            hint=Diagnose(chart.logs_command),
        )
        for chart in list_pending_charts(charts.values(), jobs.values())
        if str(chart.name).startswith(_RKE2_CHART_PREFIX) and str(chart.name) in charts
    )


def check_labels_and_taints(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that lost a label, or whose taints have changed."""
    nodes = yield roll.query(Nodes).via_api.subquery()
    findings = []
    for node in nodes.nodes:
        if (recorded := roll.baseline["nodes"].get(node.name)) is None:
            continue
        labels, taints, name = get_labels(node), get_taints(node), sanitize(node.name, 253)
        lost_labels = [
            f"{key}={value}"
            for key, value in recorded["labels"].items()
            if labels.get(key) != value
        ]
        lost_taints = [taint for taint in recorded["taints"] if taint not in taints]
        new_taints = [taint for taint in taints if taint not in recorded["taints"]]
        for change, items, verb, suffix in (
            ("has lost the label", lost_labels, "label", ""),
            ("has the new taint", new_taints, "taint", "-"),
            ("has lost the taint", lost_taints, "taint", ""),
        ):
            if entries := [sanitize(item, 400) for item in items]:
                command = ["kubectl", verb, "node", name, *(item + suffix for item in entries)]
                hint = Fix(shlex.join(command if suffix else [*command, "--overwrite"]))
                observed = f"{name} {change}{'s' if entries[1:] else ''} {', '.join(entries)}"
                findings.append(Finding(observed, where=name, hint=hint))
    return tuple(findings)


def check_encryption_hashes(roll: RollContext) -> Query[Findings]:
    """Return a finding unless all servers have the same encryption configuration."""
    state = yield roll.query(Encryption).cluster_status.subquery()
    return check_servers_agree(state, roll.cluster)
