"""H16: every node is registered, Ready, schedulable and free of bad conditions."""

import re
from collections.abc import Iterator
from datetime import datetime
from typing import Any, Final

from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.kube.lists import get_first_page, get_nodes, get_objects
from rke2_acceptance.cluster.queries.kube.model import Reference
from rke2_acceptance.cluster.queries.kube.nodes import STARTUP_TAINT, NodeLease, RegisteredNode
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import format_age
from rke2_acceptance.components.nodes.kubelets import measure_age
from rke2_acceptance.components.nodes.readiness import NOT_READY_TAINTS
from rke2_acceptance.components.nodes.unlisted import (
    describe_alias,
    find_aliases,
    list_alias_repairs,
)
from rke2_acceptance.operations.diagnosis import causes
from rke2_acceptance.operations.diagnosis.state_rules import check_shared_addresses
from rke2_acceptance.operations.health.api_findings import (
    build_object_finding,
    is_recent,
    leave_out_if_forbidden,
    needs_api,
)
from rke2_acceptance.operations.health.leases import get_read_time, observe_renewals
from rke2_acceptance.operations.health.scaling import REMOVAL_TAINTS
lazy from rke2_acceptance.operations.health.context import HealthContext

# By convention a node's condition names a problem. These endings name the good state instead.
_GOOD_WHEN_TRUE: Final = re.compile(r"(?<!Not)(Ready|Healthy|Available|Voter|Valid|Up|OK)$")
# These report a completed step or a feature, so neither of their states is a problem.
_INFORMATIONAL: Final = re.compile(
    r"(?<!Not)(Drained|Initialized|Registered|Provisioned|Installed|Configured|Applied|Synced"
    r"|Updated|Upgraded|UpToDate|Completed?|Succeeded|Enabled|Supported|Schedulable)$"
    r"|^(SysctlChanged|Swap)$"
)
_PLANNED_WORK: Final = re.compile(
    r"(Maintenance|Drain|Reboot|Upgrade|Update|VMEvent)"
    r"(Mode|Planned|Scheduled|Required|Requested|Pending|InProgress)"
)
_OUT_OF_SERVICE_TAINTS: Final = frozenset(
    {"node.kubernetes.io/out-of-service", "node.cloudprovider.kubernetes.io/shutdown"}
)
_CONDITION_CAUSES: Final = {
    "DiskPressure": causes.full_disk_cause,
    "MemoryPressure": causes.memory_cause,
    "ReadonlyFilesystem": causes.read_only_disk_cause,
    "EtcdIsVoter": causes.etcd_member_cause,
    "NetworkUnavailable": node_cause,
}


@needs_api
def check_nodes(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the problems of all nodes, including those that the inventory does not list."""
    nodes, listed = get_nodes(ctx), {node.name for node in ctx.cluster.nodes}
    ready = sum(node.is_ready for node in nodes.values())
    ctx.record(Measurement("ready_nodes", ready, minimum=len(listed | nodes.keys())))
    yield from check_shared_addresses(nodes.values())
    for name in sorted(listed - nodes.keys()):
        yield _build_node_down_finding("H16.missing", name, "is not registered with the cluster")
    aliases = find_aliases(nodes.values(), ctx.cluster)
    for name, node in nodes.items():
        if name not in listed:
            step = "Run the checks again" if ctx.cluster.discovered else "Add it to the inventory"
            message = f"{name} is registered but not in the inventory"
            fix = [Fix(f"{step}; until then it is checked through the API only.")]
            # One of its two Nodes also fails: as missing, as NotReady, or for the shared address.
            if original := aliases.get(name):
                message, fix = describe_alias(name, original), list_alias_repairs(original)
            yield build_object_finding(
                "H16.unlisted",
                "node",
                node.metadata,
                message,
                level=Level.WARN,
                urgency=Urgency.AT_RISK,
                fix=fix,
                cause=f"unlisted node {name}",
                waivable_as=(("H16", "nodes"),),
            )
        if name in listed or not is_recent(ctx, node.metadata.exists_since):
            yield from _check_node(ctx, node)


def _check_node(ctx: HealthContext, node: RegisteredNode) -> Iterator[Finding]:
    """Yield findings if the node is NotReady, flapping, cordoned or has a bad condition."""
    name, ready = node.metadata.name, node.status.find("Ready")
    if ready is None or ready.status != "True":
        details = (str(ready or "its kubelet has never reported"),)
        yield _build_node_down_finding("H16.not-ready", name, "is NotReady", details=details)
    elif taints := [taint.key for taint in node.spec.taints if taint.key in NOT_READY_TAINTS]:
        yield _build_node_down_finding(
            "H16.not-ready", name, f"is Ready but has the taint {taints[0]}"
        )
    else:
        yield from _check_flapping(ctx, node, ready.changed_at)
    yield from _check_taints(node)
    if node.spec.unschedulable:
        yield build_object_finding(
            "H16.cordoned",
            "node",
            node.metadata,
            f"{name} is cordoned",
            urgency=Urgency.AT_RISK,
            fix=(
                Fix("Find out who cordoned it, and then:"),
                Fix(node.metadata.kubectl("uncordon")),
            ),
            symptom_of=(node_cause(name),),
        )
    for condition in node.status.conditions:
        if _INFORMATIONAL.search(condition.type):
            continue
        bad = "False" if _GOOD_WHEN_TRUE.search(condition.type) else "True"
        if condition.type != "Ready" and condition.status == bad:
            cause = _CONDITION_CAUSES.get(condition.type)
            yield build_object_finding(
                "H16.condition",
                "node",
                node.metadata,
                f"{name} has the condition {condition}",
                level=Level.WARN if _PLANNED_WORK.fullmatch(condition.type) else Level.FAIL,
                cause=cause(name) if cause else "",
                symptom_of=(node_cause(name),),
                subjects=[Subject(Kind.NODE, name)],
            )


def _check_taints(node: RegisteredNode) -> Iterator[Finding]:
    """Yield the taints that keep pods off the node, and that are meant to be temporary."""
    for taint in node.taints:
        if taint.key in NOT_READY_TAINTS or taint.effect == "PreferNoSchedule":
            continue
        if STARTUP_TAINT.fullmatch(taint.key):
            state = "has not been initialized"
            fix = Fix(
                "Repair the controller that removes this taint, such as the cloud controller "
                "manager. Removing it by hand does not initialize the node."
            )
        elif taint.key in REMOVAL_TAINTS:
            state = "is waiting to be removed"
            fix = Fix("Read the autoscaler's log, and look for pods that cannot be evicted.")
        elif taint.key in _OUT_OF_SERVICE_TAINTS:
            state = "is marked as shut down"
            fix = Fix(
                "Start the node, and remove the taint once its volumes have been detached.",
                Effect.STARTS_RKE2,
                Effect.CHANGES_ETCD,
            )
        else:
            continue
        yield build_object_finding(
            "H16.taint",
            "node",
            node.metadata,
            f"{node.name} {state}: it has the taint {taint.key}",
            fix=(fix,),
            cause=f"taint {taint.key}",
            symptom_of=(node_cause(node.name),),
            subjects=[Subject(Kind.TAINT, node.name)],
        )


def _check_flapping(
    ctx: HealthContext, node: RegisteredNode, ready_since: datetime
) -> Iterator[Finding]:
    """Warn if the node has become Ready again too often in the last 24 hours.

    A run counts one recovery if the Ready condition's timestamp differs from that in the previous
    run.
    """
    name = node.metadata.name
    counter, state = f"recoveries {name}", f"{name} Ready since {ready_since:%FT%TZ}"
    previous = ctx.history.counters.get(counter)
    total = previous.value + (state not in ctx.history.states) if previous else 0
    ctx.measure_duration(state)
    if (flaps := ctx.measure_growth(counter, total)) > ctx.limits.node_flaps:
        message = f"{name} is flapping: it became Ready again {flaps} times in 24 hours"
        yield build_object_finding("H16.flapping", "node", node.metadata, message, level=Level.WARN)


@needs_api
def check_heartbeats(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the nodes that still count as Ready although their kubelet has gone silent.

    The Ready condition alone is not enough, because it stays as it is while the controller manager
    is down.
    """
    page = get_first_page(ctx, NodeLease.path)
    resource = "leases.coordination.k8s.io"
    if ctx.cluster.is_api_only and leave_out_if_forbidden(
        ctx, page, "heartbeats", resource, "H16.heartbeat"
    ):
        return
    renewed = {lease.metadata.name: lease.spec.renew_time for lease in get_objects(ctx, NodeLease)}
    read_at = get_read_time(ctx, NodeLease)
    ready = [name for name, node in get_nodes(ctx).items() if node.is_ready]
    renewals = observe_renewals(ctx, NodeLease, ready, ctx.limits.lease_age)
    for name in ready:
        if (written := renewed.get(name)) is None:
            yield _build_node_down_finding(
                "H16.heartbeat", name, "is Ready but has never renewed its Lease"
            )
        elif name in renewals:
            if not renewals[name]:
                message = "is Ready but does not renew its Lease"
                yield _build_node_down_finding("H16.heartbeat", name, message)
        elif not ctx.includes(name) and (read_at - written).total_seconds() <= ctx.limits.lease_age:
            # The Lease looks fresh, so this node's clock is not worth a login.
            continue
        elif (age := measure_age(ctx, written, read_at, name)) > ctx.limits.lease_age:
            message = f"is Ready but has not renewed its Lease for {format_age(age)}"
            yield _build_node_down_finding("H16.heartbeat", name, message)


def _build_node_down_finding(code: str, name: str, message: str, **fields: Any) -> Finding:
    """Return a finding that a node is down, with commands to diagnose it."""
    describe = Reference(name).kubectl("describe", "node")
    return Finding(
        f"{name} {message}",
        code=code,
        where=name,
        urgency=Urgency.NODE_DOWN,
        diagnose=(describe, f"on {name}: sudo journalctl -u 'rke2-*' -n 100"),
        cause=node_cause(name),
        symptom_of=(
            causes.ETCD_NOSPACE_CAUSE,
            causes.full_disk_cause(name),
            causes.read_only_disk_cause(name),
            causes.ETCD_QUORUM_CAUSE,
            # A server's kubelet reports to its own API server, which uses its own etcd member.
            *causes.list_dead_member_ids(name),
        ),
        subjects=[Subject(Kind.RKE2, name), Subject(Kind.NODE, name)],
        **fields,
    )
