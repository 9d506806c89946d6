"""Checks that a restore brought back the snapshot's cluster and nothing else (gate F6-3).

A new etcd cluster ID proves nothing either way. The evidence is the markers, the new member names
and one cluster ID that all members share.
"""

import re
from collections.abc import Sequence
from typing import Annotated, Any, Literal

from msgspec import Meta

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Hint, check_all
from rke2_acceptance.cluster.queries.host.machine import (
    SERVER_DB_DIR,
    EtcdRemnants,
    MachineIdentity,
)
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import Unknown, excerpt, parse_stdout, require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.etcd import check_etcd_voter_on_every_server, get_member_list
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.host.units import Unit
lazy from rke2_acceptance.cluster.queries.kube.pods import PodList
lazy from rke2_acceptance.components.etcd.etcd import Member, Membership
lazy from rke2_acceptance.components.restore_drill.snapshot import Marker
lazy from rke2_acceptance.drills.units import ServerServices

_CRICTL_PODS = (
    "sudo -n /var/lib/rancher/rke2/bin/crictl "
    "--runtime-endpoint unix:///run/k3s/containerd/containerd.sock pods"
)


class _Metadata(JsonModel, frozen=True):
    namespace: str
    name: str
    uid: Annotated[str, Meta(min_length=1)]


class PodSandbox(JsonModel, frozen=True):
    """One pod as the container runtime lists it."""

    metadata: _Metadata
    state: Literal["SANDBOX_READY", "SANDBOX_NOTREADY"]

    @property
    def uid(self) -> str:
        """Return the kubelet's UID of the pod, which for a static pod is its manifest's hash."""
        return self.metadata.uid

    @property
    def ready(self) -> bool:
        """Return whether the sandbox is running, as opposed to stopped but still listed."""
        return self.state == "SANDBOX_READY"

    def __str__(self) -> str:
        return f"{self.metadata.namespace}/{self.metadata.name}"


class _Listing(JsonModel, frozen=True):
    items: Any


def parse_pod_sandboxes(text: str) -> tuple[PodSandbox, ...]:
    """Parse the output of `crictl pods -o json`. An empty list is valid."""
    return convert_json(as_json(_Listing)(text).items or [], tuple[PodSandbox, ...])


class ContainerRuntime(Observer):
    """Queries of the container runtime on nodes."""

    @query
    def pod_sandboxes(self, node: Node) -> Query[tuple[PodSandbox, ...]]:
        """Return the pod sandboxes on the node."""
        result = yield self.command_on(node.name, f"{_CRICTL_PODS} -o json")
        return parse_stdout(require_success(result), parse_pod_sandboxes)


def check_runtime_matches_api(
    host: str, sandboxes: Sequence[PodSandbox], pods: PodList
) -> Findings:
    """Return findings if the node's runtime and the API disagree on which pods run there.

    Pods are compared by the kubelet's UID, because names are reused after a restore.
    """
    hint = Diagnose(f"delete nothing; on {host}: {_CRICTL_PODS}")
    api_pods, ready = pods.on_node(host), [sandbox for sandbox in sandboxes if sandbox.ready]
    if not ready:
        observed, expected = "the runtime lists no running pod", "expected etcd and kube-apiserver"
        raise InconclusiveError(Finding(observed, where=host, expected=expected, hint=hint))
    api_uids, running_uids = (
        {pod.kubelet_uid for pod in api_pods},
        {sandbox.uid for sandbox in ready},
    )
    unexpected = [f"{sandbox} ({sandbox.uid})" for sandbox in ready if sandbox.uid not in api_uids]
    missing = [
        f"{pod} ({pod.kubelet_uid})"
        for pod in api_pods
        if pod.phase == "Running" and not pod.deleting and pod.kubelet_uid not in running_uids
    ]
    differences = {
        f"{host} runs pods that the API does not list on that node": unexpected,
        f"the API lists pods on {host} that are not running there": missing,
    }
    return tuple(
        Finding(observed, where=host, details=[excerpt(", ".join(sorted(names)))], hint=hint)
        for observed, names in differences.items()
        if names
    )


def _build_stop_finding(observed: str, *details: str, where: str = "") -> Finding:
    """Return a finding that tells the operator to stop and use the recovery options."""
    hint = Hint("STOP, start nothing more; runbook F6-3, recovery options")
    return Finding(observed, where=where, details=details, hint=hint)


def check_both_markers_exist(first: Marker | None, second: Marker | None) -> Findings:
    """Return a finding for each marker that is missing before the servers are stopped.

    If a marker is already missing, its absence after the restore proves nothing.
    """
    return tuple(
        Finding(f"marker {number} is gone before the restore", hint=Hint("find out who removed it"))
        for number, marker in ((1, first), (2, second))
        if marker is None
    )


def check_markers_restored(
    original: Marker, first: Marker | None, second: Marker | None
) -> Findings:
    """Return findings unless marker 1 has the UID of `original` and marker 2 is gone.

    Marker 1 was created before the snapshot, and marker 2 after it.
    """
    findings = []
    if first is None:
        missing_detail = f"marker {original.name} from before the snapshot is gone"
        findings.append(
            _build_stop_finding(
                "the cluster is not the snapshot's, it may have started empty", missing_detail
            )
        )
    elif first.uid != original.uid:
        uid_detail = f"{original.name} has UID {excerpt(first.uid)}, not {excerpt(original.uid)}"
        findings.append(_build_stop_finding("the snapshot's marker was recreated", uid_detail))
    if second is not None:
        leftover_detail = f"marker {second.name} from after the snapshot still exists"
        findings.append(
            _build_stop_finding(
                "the snapshot was not restored, as happens in a reset without its restore path",
                leftover_detail,
            )
        )
    return tuple(findings)


def check_same_cluster_identity(before: str | None, after: str | None) -> Findings:
    """Return a finding unless the server CA and the UID of kube-system are unchanged."""
    if before is not None and before == after:
        return ()
    was, now = excerpt(before or "unreadable"), excerpt(after or "unreadable")
    return (
        _build_stop_finding("this is a different cluster", f"its identity is {now}, it was {was}"),
    )


def check_single_new_member(
    membership: Membership, node: Node, old_names: frozenset[str]
) -> Findings:
    """Return a finding unless etcd's only member is this node's, votes and has a new name."""
    members = get_member_list(membership, node).members
    if len(members) != 1:
        observed = f"etcd has {len(members)} members, expected only this node's"
    elif not members[0].started or members[0].learner:
        observed = "the only member has not started as a voter"
    elif not re.fullmatch(rf"{re.escape(node.name)}-[0-9a-f]{{8}}", members[0].name):
        observed = "the only member is not this node's"
    elif members[0].name in old_names:
        observed = "etcd was not reset: the only member still has its old name"
    else:
        return ()
    return (_build_stop_finding(observed, _format_members(members), where=node.name),)


def check_voting_members(
    membership: Membership, queried_node: Node, expected_nodes: Sequence[Node]
) -> Findings:
    """Return a finding unless `queried_node` lists exactly the expected nodes, all as voters."""
    members, expected_names = (
        get_member_list(membership, queried_node).members,
        {node.name for node in expected_nodes},
    )
    voters = [member.name for member in members if member.started and not member.learner]
    voting = {re.sub(r"-[0-9a-f]{8}$", "", name) for name in voters}
    if voting == expected_names and len(members) == len(expected_nodes):
        return ()
    observed = f"{len(voters)} of {len(members)} etcd members vote"
    if missing := ", ".join(sorted(expected_names - voting)):
        observed += f", none of them on {missing}"
    expected = f"expected those of {', '.join(sorted(expected_names))}"
    return (
        Finding(
            observed, where=queried_node.name, expected=expected, details=[_format_members(members)]
        ),
    )


def _format_members(members: Sequence[Member]) -> str:
    """Join the names of etcd members, marking learners and unstarted members."""
    names = (
        f"{member.name or 'unstarted'}{' (learner)' if member.learner else ''}"
        for member in members
    )
    return excerpt(", ".join(names))


def check_members_rejoined(
    membership: Membership, old_names: frozenset[str], cluster: Cluster
) -> Findings:
    """Return findings unless every server has a voter with a new name, all in one cluster.

    Two separate clusters can both look healthy and differ only in their cluster ID.
    """
    return check_all(
        lambda: check_etcd_voter_on_every_server(membership, cluster),
        lambda: _check_member_names_changed(membership, old_names),
    )


def _check_member_names_changed(membership: Membership, old_names: frozenset[str]) -> Findings:
    """Return a finding if any etcd member still has its name from before the restore."""
    old = {
        member.name
        for view in membership.views
        if not isinstance(view.member_list, Unknown)
        for member in view.member_list.members
        if member.name in old_names
    }
    names = excerpt(", ".join(sorted(old)))
    return (
        (_build_stop_finding("members kept their names from before the restore", names),)
        if old
        else ()
    )


def check_services_unchanged(host: str, before: ServerServices, after: ServerServices) -> Findings:
    """Return a finding if keepalived or rke2-server is not in its state from before the drill.

    This includes whether the unit is enabled or masked.
    """
    return tuple(
        Finding(
            f"{new.name} is {excerpt(_format_unit_state(new))}",
            where=host,
            details=[f"before the drill {excerpt(_format_unit_state(old))}"],
            hint=Diagnose(f"on {host}: systemctl status {new.name}"),
        )
        for old, new in ((before.keepalived, after.keepalived), (before.server, after.server))
        if _format_unit_state(old) != _format_unit_state(new)
    )


def _format_unit_state(unit: Unit) -> str:
    """Format a systemd unit's load, active and unit file states for a message."""
    return f"{unit.load}, {unit.active} ({unit.sub}), {unit.file_state or 'without a unit file'}"


def check_safe_to_move_database(
    node: Node,
    before: MachineIdentity,
    current: MachineIdentity,
    services: ServerServices,
    remains: EtcdRemnants,
) -> Findings:
    """Return a finding for each reason not to move the peer's database.

    It must be the same machine as before, its server must be stopped, no etcd process may be
    running, and the database path must not be a symlink.
    """
    problems: list[str] = []
    if current != before:
        problems.append(
            f"machine {excerpt(current.machine_id)} ({excerpt(current.hostname)}) answers, "
            f"before the drill it was {before.machine_id} ({before.hostname})"
        )
    if services.server.active not in {"inactive", "failed"}:
        problems.append(f"rke2-server is {services.server.active}")
    if remains.processes:
        processes = excerpt("; ".join(remains.processes))
        problems.append(f"an etcd process is still running ({processes})")
    if remains.db != SERVER_DB_DIR:
        problems.append(f"{SERVER_DB_DIR} is a symlink to {excerpt(remains.db)}")
    return tuple(
        Finding(problem, where=node.name, details=["its database was not touched"])
        for problem in problems
    )
