"""Chooses the ConfigMap that the drift drill edits, from the root Application or its children.

A child Application deploys a real workload, so its ConfigMaps qualify only in this cluster's
platform namespace, and one that no pod uses is preferred. Before that, an Application that would
restore only the ConfigMap is preferred to one that would be synced as a whole.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, TypeAlias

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
from rke2_acceptance.components.argocd.children import Child, iterate_children
from rke2_acceptance.components.argocd.cli import format_argocd_hint, get_argocd_namespace
from rke2_acceptance.components.argocd.drift_edit import ConfigMap, ManagedObjects
from rke2_acceptance.components.argocd.full_sync import find_full_sync_risk, heals_with_full_sync

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.cluster.inventory.cluster import Cluster
    from rke2_acceptance.cluster.queries.kube.argocd import IgnoredDifference, ManagedResource
    from rke2_acceptance.components.argocd.argocd import ArgoCd

_MAX_REASONS = 5
_Candidate: TypeAlias = "tuple[Application, ManagedResource]"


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
    """One search for a ConfigMap.

    Attributes:
        skipped: Why Applications and ConfigMaps were passed over.
        children: The child Applications that the search has read.
    """

    def __init__(self, argocd: ArgoCd, root: Application) -> None:
        self._argocd = argocd
        self._cluster = argocd.cluster
        self._root = root
        self._risks: list[str] = []
        self.skipped: list[str] = []
        self.children: list[Child] = []

    def require_target(self) -> DriftTarget:
        """Return the ConfigMap that is safest to edit, or raise `InconclusiveError`."""
        root = self._root
        in_root = self._find_editable(self._list_candidates(root))
        if in_root and not heals_with_full_sync(root):
            return in_root
        candidates = self._list_candidates_of_children()
        if in_root:
            candidates = [item for item in candidates if not heals_with_full_sync(item[0])]
        if target := self._find_in_children(candidates) or in_root:
            return target
        raise InconclusiveError(self._describe_missing_target())

    def _list_candidates(self, application: Application) -> list[_Candidate]:
        """Return the Application's ConfigMaps that may be edited, or note why there are none."""
        resources = list_drift_candidates(application, self._cluster)
        place = ""
        if application is not self._root:
            namespace = get_target_namespace(self._cluster)
            resources = tuple(item for item in resources if item.namespace == namespace)
            place = f" in {namespace}"
        if not resources:
            self.skipped.append(f"{application} manages no ConfigMap{place} that qualifies")
        elif risk := _describe_full_sync_risk(application):
            self._risks.append(f"{application} {risk}")
            self.skipped.append(f"{application} {risk}")
            return []
        return [(application, resource) for resource in resources]

    def _list_candidates_of_children(self) -> list[_Candidate]:
        """Return the ConfigMaps of the self-healing Applications at any depth below the root."""
        self.children = list(
            iterate_children(self._argocd, self._root, lambda child: not self._find_obstacle(child))
        )
        candidates = []
        for child in self.children:
            if obstacle := self._find_obstacle(child):
                self.skipped.append(f"{excerpt(str(child.resource))} {obstacle}")
            elif child.application:
                candidates += self._list_candidates(child.application)
        return candidates

    def _find_in_children(self, candidates: list[_Candidate]) -> DriftTarget | None:
        """Return the safest of the children's ConfigMaps that can be edited, if there is one."""
        if not candidates:
            return None
        namespace = get_target_namespace(self._cluster)
        used_names = self._argocd.observer_for(ConfigMapUsage).used_names.refresh(namespace)

        def rank(candidate: _Candidate) -> tuple[bool, ...]:
            child, resource = candidate
            is_used = resource.name in (used_names or ())
            return heals_with_full_sync(child), is_used, child.status.health.status != "Healthy"

        target = self._find_editable(sorted(candidates, key=rank))
        if target is None:
            return None
        if used_names is None:
            usage = "its use by pods was not checked, because listing them is forbidden"
        elif target.resource.name in used_names:
            usage = "a pod uses it, and may reload it"
        else:
            usage = "no pod uses it"
        return replace(target, usage=usage)

    def _find_obstacle(self, child: Child) -> str:
        """Return why the child Application would not heal an edit, or "" if it would."""
        if child.application is None:
            return child.read_problem
        if not _is_synced_from_git(child.resource):
            return "is a hook, differs from Git or is due for pruning"
        if self._has_stale_status(child.application):
            return "has not been compared with Git recently"
        return get_self_heal_obstacle(child.application)

    def _has_stale_status(self, child: Application) -> bool:
        """Return whether the controller last reconciled the child long before the root."""
        root_time = parse_optional_time(self._root.status.reconciled_at)
        child_time = parse_optional_time(child.status.reconciled_at)
        if root_time is None or child_time is None:
            return False
        return (root_time - child_time).total_seconds() > self._cluster.limits.argocd_self_heal

    def _find_editable(self, candidates: Iterable[_Candidate]) -> DriftTarget | None:
        """Return the first candidate that exists, is mutable and has data, if there is one."""
        managed_objects = self._argocd.observer_for(ManagedObjects)
        for application, resource in candidates:
            config_map = managed_objects.config_map.refresh(resource.namespace, resource.name)
            reason = get_uneditable_reason(config_map)
            if config_map is not None and not reason:
                return DriftTarget(application, resource, config_map)
            self.skipped.append(f"{excerpt(str(resource))} {reason}")
        return None

    def _describe_missing_target(self) -> Finding:
        """Return the finding that says how to get a ConfigMap that can be edited."""
        exclusions = (
            "system namespaces, hooks, and objects that are ignored, not Synced or due for pruning "
            "are excluded"
        )
        advice = (
            f"add a ConfigMap to Git under {get_source_path(self._cluster)}, with the namespace "
            f"{get_target_namespace(self._cluster)} and one key under `data`; no pod needs it"
        )
        if self._risks:
            advice = (
                "either ask the Application's owner to sync it at a suitable time, and run this "
                "drill before the next commit; or add a plain ConfigMap to Git in an Application "
                "without hooks that has selfHeal, with the namespace "
                f"{get_target_namespace(self._cluster)} and one key under `data`"
            )
        reasons = list(dict.fromkeys([*self._risks, *self.skipped]))
        details = reasons[:_MAX_REASONS]
        if omitted := len(reasons) - len(details):
            details.append(f"and {omitted} more")
        finding = Finding(
            f"no ConfigMap of {self._root} or its children can be edited",
            details=details if self._risks else [*details, exclusions],
            hint=Fix(advice),
        )
        return identify(finding, self.skipped)


def _describe_full_sync_risk(application: Application) -> str:
    """Return the harm that healing an edit could do, worded to follow the Application's name."""
    risk = "" if application.has_failed_commit else find_full_sync_risk(application)
    return risk and f"would heal the edit with a full sync, which {risk}"


def get_self_heal_obstacle(application: Application) -> str:
    """Return why the Application would not undo an edit in this cluster now, or "" if it would."""
    automated = application.spec.sync_policy.automated
    status = application.status
    obstacles = {
        "deploys to another cluster": not application.is_in_cluster,
        "is being deleted": application.deleting,
        "does not have automated.selfHeal": not (automated.enabled and automated.self_heal),
        "is not Synced": status.sync.status != "Synced",
        "has an error condition": any(item.type.endswith("Error") for item in status.conditions),
        "is syncing": application.is_syncing,
        "does not heal drift until a sync of its commit succeeds": application.has_failed_commit,
    }
    return next((reason for reason, applies in obstacles.items() if applies), "")


def require_self_healing(
    application: Application | None, target: DriftTarget, cluster: Cluster
) -> Application:
    """Return the Application if it would still restore the target, or raise `InconclusiveError`."""
    if application is None:
        reason = "does not exist"
    elif not (
        reason := get_self_heal_obstacle(application) or _describe_full_sync_risk(application)
    ):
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
