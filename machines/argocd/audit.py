"""Reads from the API servers' audit logs which objects have changed.

The logs begin with the cluster and hold the result of every write, so each result can be compared
with the version before it. They hold Secrets too, and therefore stay in the machines.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final, NamedTuple

from machines import cluster, topology, workers
from machines.container import Container

_POLICY_PATH: Final = "/etc/rancher/rke2/audit-policy.json"
_LOG_PATH: Final = "/var/log/kube-audit.log"
# Events and leases are written all the time, and the other requests store nothing.
_IGNORED_RESOURCES: Final = (
    {"group": "", "resources": ["events", "pods/exec", "pods/portforward", "*/token"]},
    {"group": "events.k8s.io"},
    {"group": "coordination.k8s.io"},
    {"group": "authentication.k8s.io"},
    {"group": "authorization.k8s.io"},
)
_POLICY: Final = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["RequestReceived"],
    "omitManagedFields": True,
    "rules": [
        {"level": "None", "resources": _IGNORED_RESOURCES},
        {
            "level": "RequestResponse",
            "verbs": ["create", "update", "patch", "delete", "deletecollection"],
        },
    ],
}
_REFRESH_ANNOTATIONS: Final = frozenset(
    {"argocd.argoproj.io/refresh", "argocd.argoproj.io/hydrate"}
)
"""`argocd app get --refresh` sets both, and the controller removes them."""
_QUIET_PERIOD: Final = timedelta(seconds=3)


class Change(NamedTuple):
    """A write that changed an object. `target` has the form `configmaps platform/settings`."""

    user: str
    verb: str
    target: str

    def __str__(self) -> str:
        return f"{self.user}: {self.verb} {self.target}"


def enable_audit_logs() -> None:
    """Configure an audit log on each control plane, before RKE2 is installed there."""
    flags = [f"audit-policy-file={_POLICY_PATH}", f"audit-log-path={_LOG_PATH}"]
    for server in map(Container, topology.CONTROL_PLANES):
        server.write_file(_POLICY_PATH, json.dumps(_POLICY))
        server.write_file(
            f"{cluster.CONFIG_PATH}.d/audit.yaml", json.dumps({"kube-apiserver-arg": flags})
        )


def wait_until_quiet() -> datetime:
    """Wait until the controllers have stopped changing objects, and return the time.

    Raises:
        LabError: They did not stop. The message lists their latest changes.
    """
    workers.wait_until_passing(
        lambda: [str(change) for change in read_changes(datetime.now(UTC) - _QUIET_PERIOD)]
    )
    # The machines share this host's clock.
    return datetime.now(UTC)


def read_changes(since: datetime) -> list[Change]:
    """Return the changes that any API server has made since that time, in their order."""
    events = [
        json.loads(line)
        for server in map(Container, topology.CONTROL_PLANES)
        # The last line may be only half written.
        for line in server.read_file(_LOG_PATH).split("\n")[:-1]
    ]
    return list(iterate_changes(events, since))


def iterate_changes(events: Iterable[Mapping[str, Any]], since: datetime) -> Iterator[Change]:
    """Yield each write since that time that created, deleted or changed an object."""
    contents: dict[str, object] = {}
    # A response can be logged after that of a write which reacts to it, but not its request.
    for event in sorted(events, key=lambda event: event["requestReceivedTimestamp"]):
        if event["responseStatus"]["code"] >= 300 or "dryRun=" in event["requestURI"]:
            continue
        response, reference = event.get("responseObject", {}), event["objectRef"]
        name = reference.get("name") or response.get("metadata", {}).get("name", "")
        path = "/".join(filter(None, (reference.get("namespace"), name)))
        target = f"{reference['resource']} {path}"
        content = _get_content(response)
        is_update = event["verb"] in {"update", "patch"}
        is_unchanged = is_update and (
            reference.get("subresource") == "status" or contents.get(target) == content
        )
        contents[target] = content
        if not is_unchanged and datetime.fromisoformat(event["requestReceivedTimestamp"]) >= since:
            yield Change(event["user"]["username"], event["verb"], target)


def _get_content(item: Mapping[str, Any]) -> dict[str, Any]:
    """Return an object without its status, its counters, and any request to sync or refresh it."""
    metadata = dict(item.get("metadata", {}))
    for counter in ("resourceVersion", "generation"):
        metadata.pop(counter, None)
    annotations = metadata.get("annotations", {})
    metadata["annotations"] = {
        key: annotations[key] for key in annotations.keys() - _REFRESH_ANNOTATIONS
    }
    # The status of this kind has no subresource and no controller, so only a sync can write it.
    status = item.get("status") if item.get("kind") == "Database" else None
    return {**item, "metadata": metadata, "status": status, "operation": None}
