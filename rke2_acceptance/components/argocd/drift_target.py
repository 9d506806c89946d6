"""Chooses the ConfigMap that the drift drill edits, from the root Application or its children.

A child Application deploys a real workload, so its ConfigMaps qualify only in this cluster's
platform namespace, and one that no pod uses is preferred.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix
from rke2_acceptance.cluster.queries.identities import identify
from rke2_acceptance.cluster.queries.json_models import parse_optional_time
from rke2_acceptance.cluster.queries.kube.config_map_usage import ConfigMapUsage
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.application import (
    Application,
    get_source_path,
    get_target_namespace,
)
from rke2_acceptance.components.argocd.cli import format_argocd_hint, get_argocd_namespace
from rke2_acceptance.components.argocd.drift_edit import ConfigMap, ManagedObjects

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.cluster.inventory.cluster import Cluster
    from rke2_acceptance.cluster.queries.kube.argocd import IgnoredDifference, ManagedResource
    from rke2_acceptance.components.argocd.argocd import ArgoCd

_MAX_REASONS = 5


@dataclass(frozen=True, slots=True)
class DriftTarget:
    """A ConfigMap that may be edited, and the Application that would restore it.

    Attributes:
        usage: Says whether pods use the ConfigMap of a child Application.
    """

    application: Application
    resource: ManagedResource
    config_map: ConfigMap
    usage: str = ""


class TargetSearch:
    """One search for a ConfigMap, which remembers why it has skipped the others."""

    def __init__(self, argocd: ArgoCd, root: Application) -> None:
        self._argocd = argocd
        self._cluster = argocd.cluster
        self._root = root
        self._skipped: list[str] = []

    def find_in_root(self) -> DriftTarget | None:
        """Return the root Application's first ConfigMap that can be edited, if there is one."""
        root = self._root
        resources = list_drift_candidates(root, self._cluster)
        if not resources:
            self._skipped.append(f"{root} manages no ConfigMap that qualifies")
        return self._find_editable((root, resource) for resource in resources)

    def require_in_children(self) -> DriftTarget:
        """Return the child's ConfigMap that is safest to edit, or raise `InconclusiveError`."""
        namespace = get_target_namespace(self._cluster)
        candidates = []
        for child in self._iterate_children():
            resources = list_drift_candidates(child, self._cluster)
            eligible = [(child, item) for item in resources if item.namespace == namespace]
            if not eligible:
                self._skipped.append(f"{child} manages no ConfigMap in {namespace} that qualifies")
            candidates += eligible
        if not candidates:
            raise InconclusiveError(self._describe_missing_target())
        used_names = self._argocd.observer_for(ConfigMapUsage).used_names.refresh(namespace)

        def rank(candidate: tuple[Application, ManagedResource]) -> tuple[bool, bool]:
            child, resource = candidate
            return resource.name in (used_names or ()), child.status.health.status != "Healthy"

        target = self._find_editable(sorted(candidates, key=rank))
        if target is None:
            raise InconclusiveError(self._describe_missing_target())
        if used_names is None:
            usage = "its use by pods was not checked, because listing them is forbidden"
        elif target.resource.name in used_names:
            usage = "a pod uses it, and may reload it"
        else:
            usage = "no pod uses it"
        return replace(target, usage=usage)

    def _iterate_children(self) -> Iterator[Application]:
        """Yield the Applications at any depth below the root that are Synced and self-healing."""
        # An Application may manage itself or its parent.
        visited = {(self._root.namespace, self._root.name)}
        pending = deque(self._root.status.resources)
        while pending:
            resource = pending.popleft()
            key = (resource.namespace, resource.name)
            if (resource.group, resource.kind) != ("argoproj.io", "Application") or key in visited:
                continue
            visited.add(key)
            if child := self._fetch_child(resource):
                pending += child.status.resources
                yield child

    def _fetch_child(self, resource: ManagedResource) -> Application | None:
        """Return the child Application if it would heal an edit, or else note why it would not."""
        try:
            child = self._argocd.child_application.refresh(resource.namespace, resource.name)
        except InconclusiveError as error:
            self._skipped.append(f"{excerpt(str(resource))} was not checked: {excerpt(str(error))}")
            return None
        if child is None:
            reason = "does not exist"
        elif not _is_synced_from_git(resource):
            reason = "is a hook, differs from Git or is due for pruning"
        elif self._has_stale_status(child):
            reason = "has not been compared with Git recently"
        else:
            reason = get_self_heal_obstacle(child)
        if reason:
            self._skipped.append(f"{excerpt(str(resource))} {reason}")
            return None
        return child

    def _has_stale_status(self, child: Application) -> bool:
        """Return whether the controller last reconciled the child long before the root."""
        root_time = parse_optional_time(self._root.status.reconciled_at)
        child_time = parse_optional_time(child.status.reconciled_at)
        if root_time is None or child_time is None:
            return False
        return (root_time - child_time).total_seconds() > self._cluster.limits.argocd_self_heal

    def _find_editable(
        self, candidates: Iterable[tuple[Application, ManagedResource]]
    ) -> DriftTarget | None:
        """Return the first candidate that exists, is mutable and has data, if there is one."""
        managed_objects = self._argocd.observer_for(ManagedObjects)
        for application, resource in candidates:
            config_map = managed_objects.config_map.refresh(resource.namespace, resource.name)
            reason = get_uneditable_reason(config_map)
            if config_map is not None and not reason:
                return DriftTarget(application, resource, config_map)
            self._skipped.append(f"{excerpt(str(resource))} {reason}")
        return None

    def _describe_missing_target(self) -> Finding:
        """Return the finding that says what to add to Git."""
        exclusions = (
            "system namespaces, hooks, and objects that are ignored, not Synced or due for pruning "
            "are excluded"
        )
        advice = (
            f"add a ConfigMap to Git under {get_source_path(self._cluster)}, with the namespace "
            f"{get_target_namespace(self._cluster)} and one key under `data`; no pod needs it"
        )
        details = self._skipped[:_MAX_REASONS]
        if omitted := len(self._skipped) - len(details):
            details.append(f"and {omitted} more")
        finding = Finding(
            f"no ConfigMap of {self._root} or its children can be edited",
            details=[*details, exclusions],
            hint=Fix(advice),
        )
        return identify(finding, self._skipped)


def get_self_heal_obstacle(application: Application) -> str:
    """Return why the Application would not undo an edit in this cluster now, or "" if it would."""
    automated = application.spec.sync_policy.automated
    status = application.status
    last_sync = application.operation
    obstacles = {
        "deploys to another cluster": not application.is_in_cluster,
        "is being deleted": application.deleting,
        "does not have automated.selfHeal": not (automated.enabled and automated.self_heal),
        "is not Synced": status.sync.status != "Synced",
        "has an error condition": any(item.type.endswith("Error") for item in status.conditions),
        "is syncing": application.sync_requested or (last_sync and last_sync.running),
        "does not heal drift until a sync of its commit succeeds": application.has_failed_commit,
    }
    return next((reason for reason, applies in obstacles.items() if applies), "")


def require_self_healing(
    application: Application | None, target: DriftTarget, cluster: Cluster
) -> Application:
    """Return the Application if it would still restore the target, or raise `InconclusiveError`."""
    if application is None:
        reason = "does not exist"
    elif not (reason := get_self_heal_obstacle(application)):
        if target.resource in list_drift_candidates(application, cluster):
            return application
        reason = f"would no longer restore {excerpt(str(target.resource))}"
    hint = Diagnose(format_argocd_hint(cluster, "app", "get", target.application.name))
    raise InconclusiveError(
        Finding(f"nothing was edited, because {target.application} {reason}", hint=hint)
    )


def list_drift_candidates(
    application: Application, cluster: Cluster
) -> tuple[ManagedResource, ...]:
    """Return the managed ConfigMaps that are safe to edit, in the Application's order.

    Those that Kubernetes, Cilium or Argo CD depend on are excluded. Other kinds are never edited,
    because that could destroy data, credentials or dependent objects.
    """
    return tuple(
        resource
        for resource in application.status.resources
        if (resource.group, resource.kind) == ("", "ConfigMap")
        and _is_synced_from_git(resource)
        and not any(_ignores_data(rule, resource) for rule in application.spec.ignore_differences)
        and resource.name != "kube-root-ca.crt"
        and resource.namespace not in {"", get_argocd_namespace(cluster)}
        and not resource.namespace.startswith(("kube-", "cilium"))
    )


def _is_synced_from_git(resource: ManagedResource) -> bool:
    """Return whether Argo CD keeps it as in Git. It ignores hooks and what has left Git."""
    return resource.sync == "Synced" and not (resource.hook or resource.requires_pruning)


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
