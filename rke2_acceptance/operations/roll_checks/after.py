"""Checks of the versions, labels, taints and encryption at the end of a roll."""

import shlex
from collections import Counter

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Hint, Level
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.common.messages.text import format_count, join_abbreviated, sanitize
from rke2_acceptance.components.nodes.installation import normalize_version
from rke2_acceptance.components.secrets.encryption import Encryption, check_servers_agree
from rke2_acceptance.operations.disruption.control_plane import (
    check_leader_and_alarms,
    describe_members,
)
from rke2_acceptance.operations.roll_checks import versions
from rke2_acceptance.operations.roll_checks.baseline import (
    get_labels,
    get_taints,
    is_managed_label,
    query_versions,
)
from rke2_acceptance.operations.roll_checks.etcd import query_members
from rke2_acceptance.operations.roll_checks.next_node import VERSION_CHECKS
from rke2_acceptance.operations.roll_checks.sentences import describe_versions
from rke2_acceptance.operations.roll_checks.waiting import check_each_node
from rke2_acceptance.procedures.rolls.rules import format_skip_option
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext


def check_etcd(roll: RollContext) -> Query[Findings]:
    """Return findings unless etcd has one leader, and no learner or alarm."""
    members = yield query_members(roll)
    roll.record_observed(describe_members(members), "after.etcd")
    return check_leader_and_alarms(members)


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
    roll.record_observed(describe_versions(running), "after.versions")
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
            hint=Hint(
                "give it that version, or else leave it out by adding "
                + format_skip_option(sanitize(name, 253))
            ),
        )
        for name, found in running.items()
        if found not in allowed and name not in roll.state.skipped
    )


def check_labels_and_taints(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that lost a label, or whose taints have changed."""
    nodes = yield roll.query(Nodes).via_api.subquery()
    findings = []
    compared = 0
    # A label that another node has gained was moved, as a controller does to mark its leader.
    gained = Counter(
        label
        for node in nodes.nodes
        if node.name in roll.baseline["nodes"]
        for label in get_labels(node).items() - roll.baseline["nodes"][node.name]["labels"].items()
    )
    for node in nodes.nodes:
        recorded = roll.baseline["nodes"].get(node.name)
        if recorded is None or node.name in roll.state.skipped:
            continue
        compared += 1
        labels, taints, name = get_labels(node), get_taints(node), sanitize(node.name, 253)
        lost_labels = []
        for key, value in recorded["labels"].items():
            if labels.get(key) == value or is_managed_label(key):
                continue
            if gained[key, value]:
                gained[key, value] -= 1
                moved = f"the label {key}={value} has moved from {name} to another node"
                findings.append(Finding(sanitize(moved, 600), level=Level.WARN))
            else:
                lost_labels.append(f"{key}={value}")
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
    roll.record_observed(
        f"The labels and taints of {format_count(compared, 'node')} were compared with the "
        f"baseline, which showed {format_count(len(findings), 'difference')}.",
        "after.labels",
    )
    return tuple(findings)


def check_encryption_hashes(roll: RollContext) -> Query[Findings]:
    """Return a finding unless all servers have the same encryption configuration."""
    state = yield roll.query(Encryption).cluster_status.subquery()
    servers_by_status: dict[str, list[str]] = {}
    for name, status in state.statuses.items():
        servers_by_status.setdefault(str(status), []).append(name)
    phrases = (f"{text} on {join_abbreviated(names)}" for text, names in servers_by_status.items())
    roll.record_observed(
        f"The stage and the active key of the encryption are {', and '.join(phrases)}.",
        "after.encryption",
    )
    return check_servers_agree(state, roll.cluster)
