"""Lists the running pods that a restore ends, because the snapshot does not have their UIDs."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from rke2_acceptance.cluster.queries.kube.lists import read_pages, request_list
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_count, format_first_names
from rke2_acceptance.components.backup.contents import clean_name
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.nodes.private_files import build_root_request
from rke2_acceptance.components.restore_drill.verification import parse_pod_sandboxes
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.operations.restore.state import NodeState

_MAX_PODS: Final = 10
_MAX_NODES: Final = 5
# The kubelet knows a static pod by a hash without dashes, and a restore does not end such a pod.
_UID: Final = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_LOG_DIRECTORY: Final = re.compile(rf"(?m)^/var/log/pods/([^_\s]+)_([^_\s]+)_({_UID})$")
_POD_DIRECTORY: Final = re.compile(rf"(?m)/pods/({_UID})$")
_VOLUME_DIRECTORY: Final = re.compile(
    rf"/pods/({_UID})/volume(?:s|Devices)/"
    r"(?!kubernetes\.io~(?:projected|secret|configmap|downward-api|empty-dir)\b)"
)


@dataclass(frozen=True, slots=True)
class RunningPod:
    """A pod on a node. Its name includes the namespace, and only persistent volumes count."""

    uid: str
    name: str
    node: str
    has_volume: bool


class NodePods(Observer):
    """Queries of the pods on the nodes, which need no API server."""

    @query
    def on_nodes(self, states: Iterable[NodeState]) -> Query[dict[str, list[RunningPod]]]:
        """Return the pods of each node that can list them."""
        results = yield {state.name: or_unknown(self._read_node(state)) for state in states}
        return {name: pods for name, pods in results.items() if not isinstance(pods, Unknown)}

    def _read_node(self, state: NodeState) -> Query[list[RunningPod]]:
        """Return the runtime's pods, or the kubelet's if RKE2 has stopped its containerd."""
        _, kubelet = yield self.observer_for(Installation).moved_directories.subquery(state.node)
        script = 'ls -d /var/log/pods/* "$1"/pods/* "$1"/pods/*/volume*/*'
        command = f"sudo -n sh -c '{script}' sh {kubelet or '/var/lib/kubelet'}"
        crictl = f"{state.paths.data_dir}/bin/crictl -r unix:///run/k3s/containerd/containerd.sock"
        request = build_root_request(self.cluster, state.node, f"{crictl} pods -o json")
        # The runtime also lists each pod's annotations, which may hold secrets.
        listing, runtime = yield self.command_on(state.name, command), replace(request, secret=True)
        directories = require_executed(listing).text
        try:
            sandboxes = parse_stdout(require_success(runtime), parse_pod_sandboxes, quote=False)
            names = {sandbox.uid: str(sandbox) for sandbox in sandboxes if sandbox.ready}
        except InconclusiveError:
            names = _name_pod_directories(directories)
            if not names:
                raise
        with_volumes = set(_VOLUME_DIRECTORY.findall(directories))
        return [
            RunningPod(uid, name, state.name, uid in with_volumes)
            for uid, name in names.items()
            if re.fullmatch(_UID, uid)
        ]


def _name_pod_directories(listing: str) -> dict[str, str]:
    """Return the names of the kubelet's pods by UID. Only their logs' directories have names."""
    names = {uid: f"{namespace}/{name}" for namespace, name, uid in _LOG_DIRECTORY.findall(listing)}
    return {uid: names.get(uid, uid) for uid in _POD_DIRECTORY.findall(listing)}


def describe_lost_pods(ctx: RestoreContext) -> list[str]:
    """Return lines that list the pods which the restore ends, and say what is not known."""
    saved = ctx.contents.pod_uids
    if saved is None:
        return ["The pods that the restore ends cannot be listed: the snapshot's are unreadable."]
    if ctx.observation.find_api_server(ctx.attempt.uid):
        with suppress(InconclusiveError):
            lines = format_lost_pods(pod for pod in _list_from_api(ctx) if pod.uid not in saved)
            return lines or ["Every running pod is in the snapshot."]
    by_node = ctx.query(NodePods).on_nodes(ctx.observation.nodes.values())
    lines = format_lost_pods(
        pod for pods in by_node.values() for pod in pods if pod.uid not in saved
    )
    if lines:
        lines.append("Without the API, hostPath and local-path volumes are not recognized.")
    elif by_node:
        lines.append(f"Every pod on {format_first_names(by_node, _MAX_NODES)} is in the snapshot.")
    accounted_for = {*by_node, *ctx.attempt.off, *ctx.observation.unjoined_agents}
    if unlisted := [node.name for node in ctx.cluster.nodes if node.name not in accounted_for]:
        lines.append(
            f"The pods on {format_first_names(unlisted, _MAX_NODES)} cannot be listed. "
            "The restore ends those that are not in the snapshot."
        )
    return lines


def _list_from_api(ctx: RestoreContext) -> Iterator[RunningPod]:
    """Yield the running pods except static ones, or raise `InconclusiveError`."""
    request = request_list(ctx.cluster, PodObject.path)
    for pod in read_pages(ctx.client, ctx.client.send([request])[request], PodObject):
        is_static = any(owner.kind == "Node" for owner in pod.metadata.owner_references)
        if pod.spec.node_name and not (pod.finished or is_static):
            has_volume = any(
                volume.claim or volume.ephemeral or volume.host_path.path
                for volume in pod.spec.volumes
            )
            yield RunningPod(pod.uid, f"{pod.namespace}/{pod.name}", pod.spec.node_name, has_volume)


def format_lost_pods(pods: Iterable[RunningPod]) -> list[str]:
    """Return a sentence and the first pods, beginning with those that have volumes."""
    lost = sorted(pods, key=lambda pod: (not pod.has_volume, pod.name))
    if not lost:
        return []
    count = format_count(len(lost), "running pod")
    with_volumes = sum(pod.has_volume for pod in lost)
    lines = [f"The restore ends {count} that the snapshot lacks, {with_volumes:,} with volumes:"]
    for pod in lost[:_MAX_PODS]:
        remark = ", with a volume" if pod.has_volume else ""
        lines.append(f"{clean_name(pod.name)} on {clean_name(pod.node)}{remark}")
    if len(lost) > _MAX_PODS:
        lines.append(f"and {len(lost) - _MAX_PODS:,} more")
    return lines
