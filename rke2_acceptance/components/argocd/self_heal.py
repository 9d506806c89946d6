"""Which object may be made to drift, and whether the drift was seen and healed (gate G.9)."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from rke2_acceptance.components.argocd.application import Application, check_root_application
from rke2_acceptance.components.argocd.messages import get_argocd_namespace, quote_error
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, format_findings
from rke2_acceptance.queries.results import Unknown, excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.components.argocd.api_types import (
        IgnoredDifference,
        ManagedResource,
        Operation,
    )
    from rke2_acceptance.components.argocd.drift_edit import ConfigMap
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.clock import Skew


def get_deferral_reason(application: Application, cluster: Cluster, clock: Skew | Unknown) -> str:
    """Why the drill is deferred: nothing is managed, as was just compared; empty if it may run."""
    if application.status.resources:
        return ""
    if found := check_root_application(application, cluster, clock):
        raise InconclusiveError(
            format_findings(found, f"{application} lists nothing, but what Git wants is not known")
        )
    nothing = f"{application} is Synced and manages 0 resources: nothing can drift"
    return Finding(nothing, hint="run this drill once kubernetes/platform has a workload")


def list_drift_candidates(
    application: Application, cluster: Cluster
) -> tuple[ManagedResource, ...]:
    """ConfigMaps in Git's order, but for those that Kubernetes, its network or Argo CD live by.

    Never another kind: data, credentials, or everything below it might go with it.
    """
    found = tuple(
        each
        for each in application.status.resources
        if (each.group, each.kind) == ("", "ConfigMap")
        and _would_self_heal(each, application)
        and each.name != "kube-root-ca.crt"
        and each.namespace not in {"", get_argocd_namespace(cluster)}
        and not each.namespace.startswith(("kube-", "cilium"))
    )
    if found:
        return found
    kinds = excerpt(", ".join(sorted({each.kind for each in application.status.resources})))
    none = f"{application} manages no ConfigMap outside the system's namespaces that it would heal"
    rows = [
        f"it manages {kinds}",
        "hooks, leftovers, and what is ignored or not Synced do not count",
    ]
    look = "add one to Git: the drill edits nothing else"
    raise InconclusiveError(Finding(none, details=rows, hint=look))


def _would_self_heal(resource: ManagedResource, application: Application) -> bool:
    """Return whether Argo CD would undo an edit. It ignores hooks and what has left Git."""
    if resource.sync != "Synced" or resource.hook or resource.requires_pruning:
        return False
    return not any(_ignores_data(rule, resource) for rule in application.spec.ignore_differences)


def _ignores_data(rule: IgnoredDifference, resource: ManagedResource) -> bool:
    matches = (
        fnmatchcase(resource.group, rule.group)
        and fnmatchcase(resource.kind, rule.kind)
        and rule.namespace in {"", resource.namespace}
        and rule.name in {"", resource.name}
    )
    paths = (*rule.json_pointers, *rule.jq_path_expressions)
    return matches and any(not path[1:].startswith("metadata") for path in paths)


def get_uneditable_reason(config_map: ConfigMap | None) -> str:
    """Why that ConfigMap cannot be made to drift; empty if it can."""
    if config_map is None:
        return "is not there: wait until it is synced (G.6)"
    if config_map.immutable:
        return "is immutable"
    return "" if config_map.data_from_git else "has no data"


@dataclass(slots=True)
class SelfHealTracker:
    """Application and object from before the edit, and whether the drift was seen since."""

    original_application: Application
    original_config_map: ConfigMap
    target: ManagedResource
    saw_out_of_sync: bool = False

    def check_healed(
        self, application: Application | None, config_map: ConfigMap | None
    ) -> Findings:
        """What is still missing: the drift is seen, then the object is back, then it is told."""
        if application is None:
            return (Finding(f"{self.original_application} is gone"),)
        status, last = application.status, application.operation
        # Another object's drift says nothing of this one.
        self.saw_out_of_sync |= self._contains_target(
            row for row in status.resources if row.sync == "OutOfSync"
        )
        # A self-heal may be over between two polls. It lists what was not Synced, without
        # namespaces, but after a new commit it is a full sync and has only its result.
        if last and not self._check_healed_by_sync(last):
            self.saw_out_of_sync |= self._contains_target(
                last.order.sync.resources, self.target.namespace
            )
            applied = (
                row for row in last.result.resources if not row.message.endswith("unchanged")
            )
            self.saw_out_of_sync |= self._contains_target(applied)
        unsynced = status.sync.status != "Synced"
        state = f"{application} is {excerpt(status.sync.status)}" if unsynced else ""
        rows = ["drift was seen" if self.saw_out_of_sync else "drift was not seen as OutOfSync"]
        missing = (
            self._check_config_map_restored(config_map),
            state,
            self._check_healed_by_sync(last),
        )
        return tuple(Finding(why, details=rows) for why in missing if why)

    def _check_config_map_restored(self, config_map: ConfigMap | None) -> str:
        if config_map is None:
            return f"{self.target} is gone"
        if config_map.labels_and_data != self.original_config_map.labels_and_data:
            return f"{self.target} still differs from what it was"
        if config_map.metadata.uid != self.original_config_map.metadata.uid:
            return f"{self.target} is another one now (UID {excerpt(config_map.metadata.uid)})"
        return ""

    def _check_healed_by_sync(self, operation: Operation | None) -> str:
        """Why no newer automated operation tells of the object; empty if one does."""
        before = self.original_application.operation
        if operation is None or operation.started is None:
            return "no operation tells of its healing"
        if operation == before or (before and _started_before_edit(operation, before)):
            return "no newer operation tells of its healing"
        if not operation.order.initiated_by.automated:
            return "somebody began the newer operation, not Argo CD itself"
        if operation.phase != "Succeeded" or operation.finished is None:
            return (
                f"the newer operation is {excerpt(operation.phase)}: "
                f"{quote_error(operation.message)}"
            )
        named = self._contains_target(operation.resources)
        return "" if named else f"the newer operation does not name {self.target}"

    def _contains_target(self, resources: Iterable[ManagedResource], namespace: str = "") -> bool:
        named = [(row.group, row.kind, row.namespace or namespace, row.name) for row in resources]
        ours = self.target
        return (ours.group, ours.kind, ours.namespace, ours.name) in named

    def require_drift_detected(self) -> None:
        """Drift that was healed between two looks does not show that it is detected."""
        if not self.saw_out_of_sync:
            seen = f"{self.target} is healed, but OutOfSync was never seen"
            raise InconclusiveError(
                Finding(seen, hint="run the drill again: it healed between two looks")
            )


def _started_before_edit(current: Operation, previous: Operation) -> bool:
    """It is older than the last one, or that itself, which ran when the edit was made."""
    if current.started is None or previous.started is None:
        return False
    # Times are whole seconds: one that had ended may have another of the same second behind it.
    ran = previous.running or previous.finished is None
    return current.started < previous.started or (ran and current.started == previous.started)
