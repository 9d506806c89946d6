"""Checks that the nodes can be changed: the suite's own access, room for images, and drains."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, combine_findings
from rke2_acceptance.cluster.queries.host.files import is_file_missing
from rke2_acceptance.cluster.queries.host.machine import MachineIdentity, Machines
from rke2_acceptance.cluster.queries.kube.lists import read_pages, request_list
from rke2_acceptance.cluster.queries.kube.pods import summarize_pods
from rke2_acceptance.cluster.queries.kube.scheduling import Obstacle, Scheduler, UnplacedPod
from rke2_acceptance.cluster.queries.kube.storage import PersistentVolume
from rke2_acceptance.cluster.queries.kube.workloads import Budgets
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.cluster.transport import routes
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.common.messages.text import (
    count_and_name,
    format_count,
    format_first_names,
    sanitize,
)
from rke2_acceptance.components.etcd.reclaim import format_size
from rke2_acceptance.components.etcd.snapshot_files import parse_available_bytes
from rke2_acceptance.operations.disruption.control_plane import explain_outage
from rke2_acceptance.operations.roll_checks.baseline import read_nodes, read_pods
from rke2_acceptance.operations.roll_checks.plans import find_drained_nodes
from rke2_acceptance.operations.roll_checks.workload_states import is_system_namespace
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
lazy from rke2_acceptance.cluster.queries.kube.workloads import Budget
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

MACHINE_ID_FILE: Final = Path("/etc/machine-id")

_MAX_LISTED: Final = 5
_MAX_NAME_LENGTH: Final = 320


def find_own_nodes(roll: RollContext) -> Query[list[str]]:
    """Return the nodes that have the machine ID of the workstation. Clones may share one."""
    registered = yield read_nodes(roll)
    machine_ids = {name: node.status.node_info.machine_id for name, node in registered.items()}
    # A node that is neither registered nor reachable is dead, so the suite does not run on it.
    identities = yield {
        node.name: or_unknown(roll.query(Machines).identity.subquery(node))
        for node in roll.cluster.nodes
        if not machine_ids.get(node.name)
    }
    machine_ids |= {
        name: identity.machine_id
        for name, identity in identities.items()
        if isinstance(identity, MachineIdentity)
    }
    try:
        local_id = MACHINE_ID_FILE.read_text(encoding="ascii", errors="replace").strip()
    except OSError:
        # Every node has a readable machine ID, but macOS and many containers have none.
        return []
    return [
        node.name
        for node in roll.cluster.nodes
        if local_id and machine_ids.get(node.name) == local_id
    ]


def check_access(roll: RollContext) -> Query[Findings]:
    """Return a finding if the roll would reboot or replace the host on which the suite runs.

    The nodes that carry the suite, its jump host or its lock are named in notes.
    """
    kind = roll.state.kind
    own_nodes = yield from find_own_nodes(roll)
    findings, carriers = [], {}
    for name in roll.state.nodes:
        roles = {
            "runs the suite": name in own_nodes,
            "is the suite's jump host": list_hosts_behind(roll, name),
            "keeps the lock": name == roll.cluster.admin_host,
        }
        if carried := [role for role, applies in roles.items() if applies]:
            carriers[name] = carried
            roll.note(f"The suite depends on {name}, which {' and '.join(carried)}.")
        if name in own_nodes and kind in {RollKind.REBOOT, RollKind.REPLACE}:
            finding = Finding(
                f"the suite runs on {name}, so it refuses to {kind} that node",
                where=name,
                details=[f"this workstation and {name} have the same {MACHINE_ID_FILE}"],
                hint=Fix("run the suite on another machine"),
            )
            findings.append(finding)
    roll.facts["carriers"] = carriers
    roll.record_observed(
        f"The suite, its jump host and its lock depend on {count_and_name(carriers, 'node')} of "
        "this roll.",
        "before.access",
    )
    return tuple(findings)


def announce_outages(roll: RollContext) -> None:
    """Say for which nodes `next` requires that an outage of the API is acknowledged."""
    if roll.cluster.is_undiscovered:
        return
    for name in roll.state.list_nodes(NodeStatus.PENDING):
        if reason := explain_outage(roll.cluster, roll.cluster.node(name)):
            advice = (
                "This has been acknowledged."
                if roll.state.accepted.keys() & {"next.outage", f"next.outage={name}"}
                else "`next` refuses that node until you add --accept='next.outage: REASON'."
            )
            roll.note(
                f"The Kubernetes API will be down while {name} restarts, because {reason}. {advice}"
            )


def list_hosts_behind(roll: RollContext, name: str) -> list[str]:
    """Return the hosts that are reached through the node. Only a real client resolves aliases."""
    if isinstance(roll.client, RemoteClient):
        return roll.client.bastion.list_hosts_behind(name)
    return routes.list_hosts_behind(roll.cluster, name)


def check_disk_space(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that has not started yet and has too little free space.

    In a rolling step, this concerns only the node that is about to go.
    """
    names = roll.state.list_nodes(NodeStatus.PENDING)
    if roll.current_node:
        names = [name for name in names if name == roll.node.name]
    needed = roll.limits.roll_disk_free_bytes
    results = yield {name: or_unknown(_read_free_bytes(roll.cluster, name)) for name in names}
    measured = [(free, name) for name, free in results.items() if not isinstance(free, Unknown)]
    if measured:
        least, fullest = min(measured)
        roll.facts["observed"] = (
            f"The least free space is {format_size(least)}, on {fullest}. "
            f"The roll needs {format_size(needed)}."
        )
    findings = (
        Finding(
            f"only {format_size(free)} are free for RKE2's files and images",
            where=name,
            expected=f"expected at least {format_size(needed)} (limits.roll_disk_free_bytes)",
            hint=Diagnose(f"on {name}: df -h"),
        )
        for name, free in results.items()
        if not isinstance(free, Unknown) and free < needed
    )
    # One dead agent must not keep a whole cluster on its old version, so it can be accepted too,
    # but only by its name: accepting a small disk does not accept one that cannot be measured.
    unknown = (
        Finding(free.reason, where=name)
        for name, free in results.items()
        if isinstance(free, Unknown)
    )
    unmeasured = roll.drop_accepted(unknown, by_name_only=True)
    return combine_findings(roll.drop_accepted(findings), unmeasured)


def _read_free_bytes(cluster: Cluster, name: str) -> Query[int]:
    """Return the free space of the data directory or of containerd's, whichever has less."""
    commands = (
        f"sudo -n df -B1 --output=avail {path}"
        for path in (DATA_DIR, f"{DATA_DIR}/agent/containerd")
    )
    data, images = yield [
        HostCommand(name, command, cluster.limits.command) for command in commands
    ]
    # A node with its own container runtime has no containerd directory.
    results = [data] if is_file_missing(require_executed(images)) else [data, images]
    return min(parse_stdout(require_success(result), parse_available_bytes) for result in results)


def check_budgets(roll: RollContext) -> Query[Findings]:
    """Return a finding for each PodDisruptionBudget or unmanaged pod that would block a drain.

    In a rolling step, this concerns the node that is about to go, and otherwise all of the roll's.
    """
    current = roll.current_node.name if roll.current_node else None
    budgets, pods, drains = yield (
        roll.query(Budgets).all_budgets.subquery(),
        read_pods(roll, current),
        find_drained_nodes(roll),
    )
    pods = [pod for pod in pods if pod.is_evicted_by_drain and pod.spec.node_name in drains]
    blocked: dict[tuple[Budget, str], set[str]] = {}
    for pod in pods:
        # The API evicts a pending pod without consulting any budget.
        if pod.status.phase != "Pending" and not drains[pod.spec.node_name].disable_eviction:
            for reason in _explain_blocked_eviction(pod, budgets):
                blocked.setdefault(reason, set()).add(pod.spec.node_name)
    unmanaged = [
        _describe_unmanaged_pod(pod)
        for pod in pods
        if not pod.controller and not drains[pod.spec.node_name].force
    ]
    forbidding = [
        Finding(
            f"the PodDisruptionBudget {_format_name(budget)} {problem}",
            where=_format_name(budget),
            details=[
                f"it blocks the drain of {format_first_names(sorted(nodes), _MAX_LISTED)}",
                budget.format_counts(),
            ],
            hint=Fix(
                "ask its owner to add a replica or to change the budget: "
                + budget.metadata.kubectl("describe", "pdb")
            ),
        )
        for (budget, problem), nodes in blocked.items()
    ]
    return (*forbidding, *unmanaged)


def _describe_unmanaged_pod(pod: PodObject) -> Finding:
    """Return the finding that `kubectl drain` refuses a pod which nothing would recreate."""
    return Finding(
        f"the pod {_format_name(pod)} has no controller",
        where=_format_name(pod),
        details=[f"it blocks the drain of {pod.spec.node_name}, unless that uses --force"],
        hint=Fix(
            f"nothing recreates it, so ask its owner first: {pod.metadata.kubectl('delete', 'pod')}"
        ),
    )


def _explain_blocked_eviction(
    pod: PodObject, budgets: Sequence[Budget]
) -> Iterator[tuple[Budget, str]]:
    """Yield each budget for which the API would refuse to evict the pod, with the reason."""
    covering = [budget for budget in budgets if budget.covers(pod.namespace, pod.metadata.labels)]
    for budget in covering:
        # An unready pod may be evicted as long as the budget has enough healthy ones.
        has_enough = budget.status.current_healthy >= budget.status.desired_healthy > 0
        is_exempt = has_enough and not pod.status.find("Ready", "True")
        if len(covering) > 1:
            yield budget, "shares a pod with another budget, and the API evicts no such pod"
        elif budget.status.disruptions_allowed <= 0 and not is_exempt:
            yield budget, "allows zero disruptions"


def read_persistent_volumes(roll: RollContext) -> Query[list[PersistentVolume]]:
    """Return the PersistentVolumes, some of which tie their pods to a node or a zone."""
    first_page = yield request_list(roll.cluster, PersistentVolume.path)
    return list(read_pages(roll.client, first_page, PersistentVolume))


def check_room(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node of the roll whose pods would not fit on the other nodes."""
    nodes, pod_objects, volumes, drains = yield (
        read_nodes(roll),
        read_pods(roll),
        read_persistent_volumes(roll),
        find_drained_nodes(roll),
    )
    pods = summarize_pods(pod_objects)
    scheduler = Scheduler(nodes, pods, volumes)
    ready_on: dict[str, set[str]] = {}
    for pod in pods:
        if pod.ready:
            ready_on.setdefault(pod.workload, set()).add(pod.node)
    findings = []
    for name in drains:
        # Nothing recreates a pod without an owner, and the pods of a dead node are already down.
        if name not in nodes or not nodes[name].is_ready:
            continue
        evicted = [pod for pod in scheduler.list_movable_pods(name) if pod.owner]
        problems = [
            str(unplaced)
            for unplaced in scheduler.place(evicted, without={name})
            if not _is_spare_add_on(unplaced, ready_on)
        ]
        if problems:
            finding = Finding(
                f"there is no room elsewhere for {format_count(len(problems), 'pod')} of {name}",
                where=name,
                details=problems[:_MAX_LISTED],
                hint=Fix("make room for them, or accept that they are down while it is drained"),
            )
            findings.append(finding)
    return tuple(findings)


def _is_spare_add_on(unplaced: UnplacedPod, ready_on: Mapping[str, set[str]]) -> bool:
    """Return whether the pod only waits because its add-on already runs on the other nodes.

    In a small cluster, RKE2 runs CoreDNS and the CNI's controllers on every node that can have one.
    """
    pod = unplaced.pod
    return (
        unplaced.obstacle is Obstacle.OTHER_PODS
        and is_system_namespace(pod.namespace)
        and bool(ready_on.get(pod.workload, set()) - {pod.node})
    )


def _format_name(name: Budget | PodObject) -> str:
    """Return `namespace/name` in a form that is safe to print."""
    return sanitize(str(name), _MAX_NAME_LENGTH)
