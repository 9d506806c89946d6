"""Choose an object for the drift drill, and check that its drift is detected and healed (G.9)."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from rke2_acceptance.components.argocd.application import Application, check_root_application
from rke2_acceptance.components.argocd.messages import get_argocd_namespace, quote_error
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, Fix, format_findings
from rke2_acceptance.queries.results import Unknown, excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.components.argocd.drift_edit import ConfigMap
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.clock import Skew
    from rke2_acceptance.queries.kube.argocd import (
        IgnoredDifference,
        ManagedResource,
        Operation,
    )


def get_deferral_reason(application: Application, cluster: Cluster, clock: Skew | Unknown) -> str:
    """Return why the drill is deferred, or "" if it can run.

    It is deferred if the Application's current status shows that it manages no resources.
    """
    if application.status.resources:
        return ""
    if findings := check_root_application(application, cluster, clock):
        raise InconclusiveError(
            format_findings(
                findings,
                f"{application} lists no resources, but the desired state in Git is unknown",
            )
        )
    message = f"{application} is Synced and manages 0 resources: nothing can drift"
    return Finding(message, hint="run this drill once kubernetes/platform has a workload")


def list_drift_candidates(
    application: Application, cluster: Cluster
) -> tuple[ManagedResource, ...]:
    """Return the managed ConfigMaps that are safe to edit, in the Application's order.

    Those that Kubernetes, Cilium or Argo CD depend on are excluded. Other kinds are never edited,
    because that could destroy data, credentials or dependent objects.
    """
    candidates = tuple(
        resource
        for resource in application.status.resources
        if (resource.group, resource.kind) == ("", "ConfigMap")
        and _would_self_heal(resource, application)
        and resource.name != "kube-root-ca.crt"
        and resource.namespace not in {"", get_argocd_namespace(cluster)}
        and not resource.namespace.startswith(("kube-", "cilium"))
    )
    if candidates:
        return candidates
    kinds = excerpt(", ".join(sorted({resource.kind for resource in application.status.resources})))
    message = (
        f"{application} manages no ConfigMap outside the system's namespaces that it would heal"
    )
    details = [
        f"it manages {kinds}",
        "hooks and objects that are ignored, not Synced or due for pruning do not count",
    ]
    hint = Fix("add one to Git: the drill edits nothing else")
    raise InconclusiveError(Finding(message, details=details, hint=hint))


def _would_self_heal(resource: ManagedResource, application: Application) -> bool:
    """Return whether Argo CD would undo an edit. It ignores hooks and what has left Git."""
    if resource.sync != "Synced" or resource.hook or resource.requires_pruning:
        return False
    return not any(_ignores_data(rule, resource) for rule in application.spec.ignore_differences)


def _ignores_data(rule: IgnoredDifference, resource: ManagedResource) -> bool:
    """Return whether the `ignoreDifferences` rule covers more of the resource than its metadata."""
    matches = (
        fnmatchcase(resource.group, rule.group)
        and fnmatchcase(resource.kind, rule.kind)
        and rule.namespace in {"", resource.namespace}
        and rule.name in {"", resource.name}
    )
    paths = (*rule.json_pointers, *rule.jq_path_expressions)
    return matches and any(not path[1:].startswith("metadata") for path in paths)


def get_uneditable_reason(config_map: ConfigMap | None) -> str:
    """Return why the drill cannot edit the ConfigMap, or "" if it can."""
    if config_map is None:
        return "does not exist: wait until it is synced (G.6)"
    if config_map.immutable:
        return "is immutable"
    return "" if config_map.data_from_git else "has no data"


@dataclass(slots=True)
class SelfHealTracker:
    """The Application and ConfigMap from before the edit, and whether drift was seen since."""

    original_application: Application
    original_config_map: ConfigMap
    target: ManagedResource
    saw_out_of_sync: bool = False

    def check_healed(
        self, application: Application | None, config_map: ConfigMap | None
    ) -> Findings:
        """Return findings unless an automated sync has restored the ConfigMap and all is Synced.

        Each call also notes whether Argo CD has reported the drift.
        """
        if application is None:
            return (Finding(f"{self.original_application} is gone"),)
        status, last_sync = application.status, application.operation
        # Another object's drift proves nothing about this one.
        self.saw_out_of_sync |= self._contains_target(
            resource for resource in status.resources if resource.sync == "OutOfSync"
        )
        # A self-heal may be over between two polls. It lists what was not Synced, without
        # namespaces, but after a new commit it is a full sync and has only its result.
        if last_sync and not self._check_healed_by_sync(last_sync):
            self.saw_out_of_sync |= self._contains_target(
                last_sync.order.sync.resources, self.target.namespace
            )
            applied = (
                resource
                for resource in last_sync.result.resources
                if not resource.message.endswith("unchanged")
            )
            self.saw_out_of_sync |= self._contains_target(applied)
        unsynced = status.sync.status != "Synced"
        state = f"{application} is {excerpt(status.sync.status)}" if unsynced else ""
        details = ["drift was seen" if self.saw_out_of_sync else "drift was not seen as OutOfSync"]
        problems = (
            self._check_config_map_restored(config_map),
            state,
            self._check_healed_by_sync(last_sync),
        )
        return tuple(Finding(problem, details=details) for problem in problems if problem)

    def _check_config_map_restored(self, config_map: ConfigMap | None) -> str:
        """Return how the ConfigMap differs from the original, or "" if it does not."""
        if config_map is None:
            return f"{self.target} is gone"
        if config_map.labels_and_data != self.original_config_map.labels_and_data:
            return f"{self.target} still differs from its original state"
        if config_map.metadata.uid != self.original_config_map.metadata.uid:
            return (
                f"{self.target} is a different object now (UID {excerpt(config_map.metadata.uid)})"
            )
        return ""

    def _check_healed_by_sync(self, operation: Operation | None) -> str:
        """Return "" if this is a new, successful, automated sync of the target, or else why not."""
        before = self.original_application.operation
        if operation is None or operation.started is None:
            return "no sync operation has healed it"
        if operation == before or (before and _started_before_edit(operation, before)):
            return "no sync operation has started since the edit"
        if not operation.order.initiated_by.automated:
            return "the newer operation was started manually, not by Argo CD"
        if operation.phase != "Succeeded" or operation.finished is None:
            return (
                f"the newer operation is {excerpt(operation.phase)}: "
                f"{quote_error(operation.message)}"
            )
        includes_target = self._contains_target(operation.resources)
        return "" if includes_target else f"the newer operation does not include {self.target}"

    def _contains_target(self, resources: Iterable[ManagedResource], namespace: str = "") -> bool:
        """Return whether `resources` includes the edited object.

        `namespace` fills in a missing one.
        """
        identities = [
            (resource.group, resource.kind, resource.namespace or namespace, resource.name)
            for resource in resources
        ]
        target = self.target
        return (target.group, target.kind, target.namespace, target.name) in identities

    def require_drift_detected(self) -> None:
        """Raise `InconclusiveError` unless Argo CD was seen to report the drift.

        A drift that was healed between two polls does not prove that it is detected.
        """
        if not self.saw_out_of_sync:
            message = f"{self.target} is healed, but OutOfSync was never seen"
            raise InconclusiveError(
                Finding(message, hint="run the drill again: it healed between two polls")
            )


def _started_before_edit(current: Operation, previous: Operation) -> bool:
    """Return whether `current` is older than `previous`, or is that sync and ran at the edit."""
    if current.started is None or previous.started is None:
        return False
    # Times are in whole seconds, so a new sync may start in the same second as a finished one.
    was_running = previous.running or previous.finished is None
    return current.started < previous.started or (
        was_running and current.started == previous.started
    )
