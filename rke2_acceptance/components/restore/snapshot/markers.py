"""ConfigMaps created before and after a snapshot, the only proof that a restore worked."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from rke2_acceptance.queries.commands import KUBECTL
from rke2_acceptance.queries.findings import Finding, Findings, Fix
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube.configuration import ConfigMap
from rke2_acceptance.queries.kube.model import parse_object
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)

if TYPE_CHECKING:
    from collections.abc import Mapping
    from datetime import datetime

    from rke2_acceptance.components.etcd.snapshots import SnapshotName
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.requests import Request, Result

_MARKER_NAME = re.compile(r"rke2-acceptance-marker-[12]-[a-z0-9-]+")
_RUN_ID = re.compile(r"[A-Za-z0-9-]{1,100}")
_KUBECTL = f"{KUBECTL} -n default"


@dataclass(frozen=True, slots=True)
class Marker:
    """A run's ConfigMap in the default namespace. `created` is on the server's clock."""

    name: str
    uid: str
    created: datetime
    run: str


def get_marker_name(run: str, number: Literal[1, 2]) -> str:
    """Return the name of a run's marker, in lower case as Kubernetes requires."""
    if not _RUN_ID.fullmatch(run):
        raise ValueError(f"not a run id: {run!r}")
    return f"rke2-acceptance-marker-{number}-{run}".lower().rstrip("-")


def build_create_marker_command(
    cluster: Cluster, node: Node, run: str, number: Literal[1, 2]
) -> HostCommand:
    """Return the command that creates a marker. `parse_created_marker` reads its result."""
    name = get_marker_name(run, number)
    return _build_kubectl_command(
        cluster, node, f"create configmap {name} --from-literal=run={run} -o json"
    )


def build_delete_marker_command(
    cluster: Cluster, node: Node, run: str, number: Literal[1, 2]
) -> HostCommand:
    """Return the command that deletes a marker. It exits 0 even if the marker is missing."""
    return _build_kubectl_command(
        cluster, node, f"delete configmap {get_marker_name(run, number)} --ignore-not-found"
    )


def parse_created_marker(results: Mapping[Request, Result], request: HostCommand) -> Marker:
    """Return the marker from the result of `build_create_marker_command`."""
    return parse_stdout(require_success(results[request]), parse_marker)


def parse_marker(text: str) -> Marker:
    """Parse the JSON of a marker's ConfigMap."""
    item = parse_object(text, ConfigMap)
    if not _MARKER_NAME.fullmatch(item.name) or not item.uid:
        raise ParseError("it is not a marker, or has no UID")
    return Marker(item.name, item.uid, item.metadata.require_created(), item.data.get("run", ""))


def _build_kubectl_command(cluster: Cluster, node: Node, arguments: str) -> HostCommand:
    """Build a command that runs kubectl with the given arguments on a node."""
    return HostCommand(node.name, f"{_KUBECTL} {arguments}", cluster.limits.kubectl)


class Markers(Observer):
    """Queries of a run's markers."""

    @query
    def marker(self, node: Node, run: str, number: Literal[1, 2]) -> Query[Marker | None]:
        """Return the marker from the node's API server, or None if that reports NotFound."""
        name = get_marker_name(run, number)
        output = require_executed(
            (yield _build_kubectl_command(self.cluster, node, f"get configmap {name} -o json"))
        )
        absent = f'Error from server (NotFound): configmaps "{name}" not found'
        if (
            output.rc == 1
            and not output.stdout.strip()
            and kube.filter_kubectl_stderr(output) == (absent,)
        ):
            return None
        return parse_stdout(require_success(output), parse_marker)


def check_taken_after_marker(snapshot: SnapshotName, marker: Marker) -> Findings:
    """Return a finding if the snapshot is older than the marker, by the same node's clock."""
    seconds_early = int(marker.created.timestamp()) - snapshot.timestamp
    observed = f"{snapshot.name} is {seconds_early} s older than the marker that it must contain"
    return (
        (Finding(observed, where=snapshot.node, hint=Fix("save another one")),)
        if seconds_early > 0
        else ()
    )
