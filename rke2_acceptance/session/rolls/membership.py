"""Decides which nodes a command skips or adds to its roll, and records that ahead of the step."""

import re
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Fix, require_no_findings
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.common.messages.text import (
    find_similar,
    format_first_names,
    quote_argument,
    sanitize,
)
from rke2_acceptance.operations.roll_checks import skips
from rke2_acceptance.operations.roll_checks.withdrawal import Withdrawal
from rke2_acceptance.procedures.rolls.events import EventType, RollKind, RollSetting
from rke2_acceptance.procedures.rolls.rules import describe_skipped, format_skip_option, order_nodes
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
from rke2_acceptance.session.rolls.procedure import STATE_TITLE
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.session.rolls.request import RollRequest
lazy from rke2_acceptance.session.rolls.runner import RollRunner

_MAX_NAMES: Final = 8
_MAX_NAME_LENGTH: Final = 253
_NODE_NAME: Final = re.compile(r"[\w.-]{1,253}", re.ASCII)


@dataclass(frozen=True, slots=True)
class NodeChanges:
    """How a command changes the nodes of its roll.

    Attributes:
        skipped: The reason for each node that was not skipped before.
        added: The version of each node that the inventory has gained since the roll was opened.
    """

    skipped: Mapping[str, str] = field(default_factory=dict)
    added: Mapping[str, str] = field(default_factory=dict)


def find_node_changes(
    request: RollRequest, cluster: Cluster, client: Client, roll: Roll
) -> NodeChanges:
    """Compare the roll with `--skip`, the inventory and the API, or raise `UsageError`."""
    listed = {node.name for node in cluster.nodes}
    known = roll.inventory or listed
    skipped = {name: reason for name, reason in request.skips.items() if name not in roll.skipped}
    removed = known - listed - roll.skipped.keys() - skipped.keys()
    added = listed - known - roll.skipped.keys() - skipped.keys()
    # The cost of `node` must not grow with the cluster, and the API may be restarting.
    if request.action == "node" and not (skipped or removed or added):
        _require_part_of_roll(request, roll)
        return NodeChanges()
    registered = _list_registered_nodes(cluster, client)
    _require_known(skipped, [*sorted(listed | known), *(registered or ())], cluster)
    unexplained = {
        "lacks": removed if registered is None else removed & registered.keys(),
        "adds": added if registered is None else added - registered.keys(),
    }
    if any(unexplained.values()):
        raise pytest.UsageError(_describe_difference(request, roll, unexplained))
    skipped |= dict.fromkeys(sorted(removed), "it was removed from the inventory and the cluster")
    versions = {}
    for name, node in (registered or {}).items():
        if not node.is_linux and name not in roll.skipped:
            skipped.setdefault(name, "it runs Windows")
        elif name in added:
            versions[name] = sanitize(node.kubelet, _MAX_NAME_LENGTH)
    _require_remaining_nodes(request, cluster, roll, skipped)
    joining = [name for name in versions if _needs_change(roll, cluster.node(name))]
    _require_part_of_roll(request, roll, [*skipped, *joining])
    return NodeChanges(skipped, versions)


def _needs_change(roll: Roll, node: Node) -> bool:
    """Return whether a node that has joined the cluster during the roll must go through it."""
    needs_key = roll.kind is RollKind.ENCRYPTION_KEY and node.runs_api_server
    return roll.kind is RollKind.UPGRADE or needs_key


def _require_part_of_roll(request: RollRequest, roll: Roll, others: Iterable[str] = ()) -> None:
    """Raise `UsageError` unless the node of the step is the roll's, or one of the others."""
    if request.node and request.node not in {*roll.nodes, *roll.skipped, *others}:
        raise pytest.UsageError(
            f"{request.node} is not part of roll {roll.id}, "
            f"which covers {_format_names(roll.nodes)}"
        )


def _list_registered_nodes(cluster: Cluster, client: Client) -> dict[str, RegisteredNode] | None:
    """Return the Node objects by name, or None if the API is unavailable, which gates report."""
    try:
        nodes = Nodes(cluster, client).via_api().nodes
    except InconclusiveError:
        return None
    return {node.name: node for node in nodes if _NODE_NAME.fullmatch(node.name)}


def _require_known(skipped: Iterable[str], names: list[str], cluster: Cluster) -> None:
    """Raise `UsageError` with a suggestion if `--skip` names no node of any kind."""
    for name in skipped:
        if name not in names:
            similar = find_similar(name, names)
            raise pytest.UsageError(
                f"--skip: {cluster.name} has no node {quote_argument(name)}. "
                + (f"Did you mean {similar}? " if similar else "")
                + f"Its nodes are {_format_names(dict.fromkeys(names))}."
            )


def _require_remaining_nodes(
    request: RollRequest, cluster: Cluster, roll: Roll, skipped: Mapping[str, str]
) -> None:
    """Raise `UsageError` if the skips would leave no API server, or no node to change."""
    left_out = {*roll.skipped, *skipped}
    if all(server.name in left_out for server in cluster.api_servers):
        problem = "no API server would be left. Repair one of them"
    elif skipped and left_out.issuperset(roll.nodes):
        problem = "no node of the roll would be left"
    else:
        return
    abandon = request.format_command("abandon --reason='no node is left'")
    advice = f"\nTo close the roll: {abandon}" if roll.events else ""
    raise pytest.UsageError(f"--skip: {problem}.{advice}")


def _describe_difference(
    request: RollRequest, roll: Roll, differences: Mapping[str, set[str]]
) -> str:
    """Return the message for an inventory whose changes the cluster does not confirm."""
    changes = [
        f"{verb} {_format_names(sorted(names))}" for verb, names in differences.items() if names
    ]
    names = sorted(set().union(*differences.values()))[:_MAX_NAMES]
    options = [format_skip_option(sanitize(name, _MAX_NAME_LENGTH)) for name in names]
    step = shlex.join([request.action, *(request.nodes if request.action != "before" else ())])
    advice = f"add {' '.join(options)}"
    if request.action != "before":
        advice = request.format_command(f"{step} {' '.join(options)}")
    return (
        f"roll {roll.id} was opened with other nodes: this inventory {' and '.join(changes)}, "
        "and the API does not confirm that change.\n"
        f"Use an inventory that matches the cluster, or leave these nodes out: {advice}"
    )


def _format_names(names: Iterable[str]) -> str:
    """Return the first few names of nodes, made safe to print."""
    return format_first_names([sanitize(name, _MAX_NAME_LENGTH) for name in names], _MAX_NAMES)


def apply_node_changes(runner: RollRunner, roll: Roll, changes: NodeChanges) -> Roll | None:
    """Check and record the changes, and return the changed roll, or None if one was refused."""
    step = runner.request.action
    if changes.added:
        title = f"The roll takes account of {_format_names(changes.added)}"
        if not runner.run_check(f"{step}.add", title, "", partial(_add, runner, changes.added)):
            return None
        roll = runner.roll
    if not changes.skipped:
        return roll
    # The check sees the roll as it would be. A new roll stores its settings when it is opened.
    changed = replace(roll, nodes=dict(roll.nodes), skipped=dict(roll.skipped))
    changed.skip_nodes(changes.skipped)
    title = f"The roll can go on without {_format_names(changes.skipped)}"
    skip = partial(_skip, runner, roll, changed, changes.skipped)
    if not runner.run_check(f"{step}.skip", title, "", skip):
        return None
    if roll.events:
        return runner.roll
    return replace(changed, settings={**roll.settings, RollSetting.SKIPPED: dict(changes.skipped)})


def _add(runner: RollRunner, versions: Mapping[str, str]) -> None:
    """Record the inventory's new nodes, and make those pending that need the roll's change."""
    roll = runner.roll
    cluster = runner.run.cluster.with_skipped_nodes
    nodes = [node for node in cluster.nodes if node.name in roll.nodes]
    nodes += [node for node in map(cluster.node, versions) if _needs_change(roll, node)]
    runner.record(EventType.NODES_ADDED, versions=dict(versions), order=order_nodes(nodes))


def _skip(runner: RollRunner, roll: Roll, changed: Roll, reasons: Mapping[str, str]) -> None:
    """Fail unless the nodes may be skipped. If the roll is open, record that they are."""
    require_no_findings(tuple(skips.check_failures_accepted(roll, reasons, runner.accepted)))
    context = runner.create_context(changed, None)
    format_command = runner.request.format_command
    context.require(
        partial(skips.check_servers_spared, names=reasons, format_command=format_command)
    )
    if not roll.events:
        return
    # A node that is still released would be upgraded without any gate as soon as it returns.
    withdrawal = Withdrawal(runner.run.cluster, runner.run.client, runner.run.log_step)
    withdrawal.withdraw(reasons)
    require_no_findings(tuple(map(_describe_running_job, sorted(withdrawal.running))))
    runner.record(
        EventType.NODES_SKIPPED,
        decided_on=roll,
        skipped=dict(reasons),
        accepted=dict(runner.accepted),
    )


def _describe_running_job(name: str) -> Finding:
    """Return the finding that the controller's job on a node has begun and has not ended."""
    selector = shlex.quote(f"upgrade.cattle.io/node={name}")
    return Finding(
        f"system-upgrade-controller is still upgrading {name}",
        where=name,
        hint=Fix(
            "wait for its job, which never ends if the node is dead\n"
            f"only if the node is switched off: kubectl label node {name} {RELEASE_LABEL}- && "
            f"kubectl delete jobs,pods -A -l {selector} --force"
        ),
    )


def report_skipped_node(runner: RollRunner, roll: Roll, name: str) -> bool:
    """Refuse a step for a skipped node, unless it is `node` and the command itself skips it."""
    request = runner.request
    if request.action == "node" and name in request.skips:
        title = f"{name} is skipped, so it is not checked"
        return runner.run_check("node.state", title, "", lambda: None)
    finding = describe_skipped(roll, name, request.format_command)
    runner.report_error(f"{request.action}.state", STATE_TITLE, CheckFailedError(finding))
    return False
