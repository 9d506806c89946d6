"""Chooses the ConfigMap that the drift drill edits, from the root Application or its children.

Only a plain Application qualifies. A child deploys a real workload, so its ConfigMaps qualify only
in this cluster's platform namespace. The search only reads.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, TypeAlias

from msgspec import structs

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.identities import identify
from rke2_acceptance.cluster.queries.json_models import parse_optional_time
from rke2_acceptance.cluster.queries.kube.argocd import ManagedResource
from rke2_acceptance.cluster.queries.kube.config_map_usage import ConfigMapUsage
from rke2_acceptance.cluster.queries.results import Unknown, excerpt, value_or_unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_omitted
from rke2_acceptance.components.argocd import full_sync
from rke2_acceptance.components.argocd.application import (
    Application,
    get_source_path,
    get_target_namespace,
)
from rke2_acceptance.components.argocd.children import Child, iterate_children
from rke2_acceptance.components.argocd.cli import get_argocd_namespace
from rke2_acceptance.components.argocd.drift_edit import ConfigMap, ManagedObjects
from rke2_acceptance.components.argocd.ignored_differences import ArgoCdSettings
from rke2_acceptance.components.argocd.inspection import build_refusal

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.cluster.inventory.cluster import Cluster
    from rke2_acceptance.cluster.queries.kube.argocd import IgnoredDifference
    from rke2_acceptance.components.argocd.application_manifests import Manifest
    from rke2_acceptance.components.argocd.argocd import ArgoCd
    from rke2_acceptance.components.argocd.inspection import ApplicationInspector

_MAX_REASONS: Final = 10
_UNUSED: Final = "no pod uses it"
_USE_NOT_CHECKED: Final = "its use by pods was not checked, because they cannot be listed"
_USED: Final = "a pod uses it, and may reload it"
_USAGES_BY_PREFERENCE: Final = (_UNUSED, _USE_NOT_CHECKED, _USED)
_Candidate: TypeAlias = "tuple[Application, ManagedResource]"


@dataclass(frozen=True, slots=True)
class DriftTarget:
    """A ConfigMap that may be edited, and the Application that would restore it.

    Attributes:
        application: The Application as it was when its manifests were checked.
        usage: Says whether pods use the ConfigMap.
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
        shared_rules: The `ignoreDifferences` rules in argocd-cm, or None if that is forbidden.
    """

    def __init__(self, argocd: ArgoCd, inspector: ApplicationInspector, root: Application) -> None:
        self._argocd = argocd
        self._inspector = inspector
        self._cluster = argocd.cluster
        self._root = root
        self._risks: list[str] = []
        self._syncing: Application | None = None
        self._used_names: dict[str, frozenset[str] | Unknown | None] = {}
        self.skipped: list[str] = []
        self.children: list[Child] = []
        self.shared_rules: tuple[IgnoredDifference, ...] | None = ()
        self._shared_options: tuple[str, ...] | None = ()

    def require_target(self) -> DriftTarget:
        """Return the ConfigMap that is safest to edit, or raise `InconclusiveError`."""
        settings = self._argocd.observer_for(ArgoCdSettings)
        self.shared_rules = settings.ignored_differences.refresh()
        self._shared_options = settings.compare_options.refresh()
        candidates = [*self._list_candidates(self._root), *self._list_candidates_of_children()]
        inspected = set()
        for application, resource in sorted(candidates, key=self._rank):
            key = (application.namespace, application.name)
            if key in inspected or not (config_map := self._fetch_editable(resource)):
                continue
            inspected.add(key)
            if self._check_plain(application, self._inspector.read_manifests(application)):
                usage = self._describe_usage(resource)
                return DriftTarget(application, resource, config_map, usage)
        raise InconclusiveError(self._describe_missing_target())

    def fetch_again(self, application: Application) -> Application | None:
        """Return the current state of the root or of a child, or None if it no longer exists."""
        if self._is_root(application):
            return self._argocd.application.refresh()
        return self._argocd.child_application.refresh(application.namespace, application.name)

    def require_unchanged(self, target: DriftTarget) -> Application:
        """Return the refreshed Application if it still qualifies, or raise `InconclusiveError`."""
        checked = target.application
        application = self.fetch_again(checked)
        advice = "wait until it is Synced and idle"
        if application is None:
            reason, advice = "does not exist", ""
        elif application.has_comparison_error:
            # Its revision is then the name of the branch, which is no new commit.
            reason = "could not be compared with Git"
            advice = f"repair the cause of the ComparisonError of {checked}"
        elif application.revisions != checked.revisions:
            reason = "has found a new commit in the refresh, and may be deploying it now"
        elif obstacle := get_self_heal_obstacle(application):
            reason = obstacle
        elif application.spec != checked.spec:
            reason = "has changed since its manifests were checked"
        elif risks := self._list_risks(application):
            reason = f"has changed, and a full sync {risks[0]}"
        elif target.resource not in self._list_config_maps(application):
            reason = f"would no longer restore {excerpt(str(target.resource))}"
        else:
            return application
        raise build_refusal(checked, reason, self._cluster, advice)

    def _is_root(self, application: Application) -> bool:
        """Return whether this is a state of the root Application."""
        return (application.namespace, application.name) == (self._root.namespace, self._root.name)

    def _list_config_maps(self, application: Application) -> list[ManagedResource]:
        """Return the Application's ConfigMaps whose edit Argo CD would heal."""
        resources = list_drift_candidates(application, self._cluster)
        namespace = get_target_namespace(self._cluster)
        is_root = self._is_root(application)
        return [item for item in resources if is_root or item.namespace == namespace]

    def _list_candidates(self, application: Application) -> list[_Candidate]:
        """Return the ConfigMaps that the Application's status allows, or note why it has none."""
        resources = self._list_config_maps(application)
        if not resources:
            namespace = get_target_namespace(self._cluster)
            place = "" if self._is_root(application) else f" in {namespace}"
            self.skipped.append(f"{application} manages no ConfigMap{place} that qualifies")
        elif obstacle := get_self_heal_obstacle(application):
            self.skipped.append(f"{application} {obstacle}")
        elif self._check_plain(application):
            return [(application, resource) for resource in resources]
        return []

    def _list_candidates_of_children(self) -> list[_Candidate]:
        """Return the ConfigMaps of the self-healing Applications at any depth below the root."""
        self.children = list(
            iterate_children(self._argocd, self._root, lambda child: not self._find_obstacle(child))
        )
        candidates = []
        for child in self.children:
            if obstacle := self._find_obstacle(child):
                self.skipped.append(f"{excerpt(str(child.resource))} {obstacle}")
                application = child.application
                if application and application.is_syncing and self._list_config_maps(application):
                    self._syncing = application
            elif child.application:
                candidates += self._list_candidates(child.application)
        return candidates

    def _rank(self, candidate: _Candidate) -> tuple[int, int, bool]:
        """Return the key that sorts unused ConfigMaps first, and then small Applications."""
        application, resource = candidate
        usage = _USAGES_BY_PREFERENCE.index(self._describe_usage(resource))
        return usage, len(application.status.resources), not application.is_healthy

    def _describe_usage(self, resource: ManagedResource) -> str:
        """Return the words that say whether a pod uses the ConfigMap."""
        namespace = resource.namespace
        if namespace not in self._used_names:
            query = self._argocd.observer_for(ConfigMapUsage).used_names
            self._used_names[namespace] = value_or_unknown(lambda: query.refresh(namespace))
        used_names = self._used_names[namespace]
        if not isinstance(used_names, frozenset):
            return _USE_NOT_CHECKED
        return _USED if resource.name in used_names else _UNUSED

    def _list_risks(
        self, application: Application, manifests: Iterable[Manifest] = ()
    ) -> list[str]:
        """Return why the Application is not plain under Argo CD's settings."""
        return full_sync.list_risks(application, self.shared_rules, manifests, self._shared_options)

    def _check_plain(self, application: Application, manifests: Iterable[Manifest] = ()) -> bool:
        """Return whether the Application is plain, and note the reasons if it is not."""
        risks = self._list_risks(application, manifests)
        reasons = [f"a full sync of {application} {risk}" for risk in risks]
        self._risks += reasons
        self.skipped += reasons
        return not risks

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

    def _fetch_editable(self, resource: ManagedResource) -> ConfigMap | None:
        """Return the ConfigMap if it exists, is mutable and has data, or note why not."""
        query = self._argocd.observer_for(ManagedObjects).config_map
        config_map = query.refresh(resource.namespace, resource.name)
        if reason := get_uneditable_reason(config_map):
            self.skipped.append(f"{excerpt(str(resource))} {reason}")
            return None
        return config_map

    def _describe_missing_target(self) -> Finding:
        """Return the finding that says how to get a ConfigMap that can be edited."""
        steps = self._list_steps()
        if self._syncing:
            steps[0] = f"wait until {self._syncing} has finished its sync, or {steps[0]}"
        risks = dict.fromkeys(self._risks)
        reasons = list(risks | dict.fromkeys(self.skipped))
        details = reasons[:_MAX_REASONS]
        if omitted := len(reasons) - len(details):
            details.append(f"and {format_omitted(omitted)}")
        message = f"no ConfigMap of {self._root} or its children can be edited"
        # Why an Application is not plain is no fault, so an acceptance does not depend on that.
        faults = [reason for reason in self.skipped if reason not in risks]
        return identify(Finding(message, details=details, fix=map(Fix, steps)), faults)

    def _list_steps(self) -> list[str]:
        """Return the steps after which a plain Application manages a ConfigMap."""
        cluster, root = self._cluster, self._root
        namespace, path = get_target_namespace(cluster), get_source_path(cluster)
        added = ManagedResource(kind="ConfigMap", namespace=namespace, name="drift-check")
        content = f"with the namespace {namespace} and one key under `data`; no pod needs it"
        if not self._risks and self._stays_plain_with(added):
            return [f"add a ConfigMap to Git under {path}, {content}"]
        allow = (
            f"make sure that the AppProject {excerpt(root.spec.project)} allows Applications in "
            f"the namespace {get_argocd_namespace(cluster)}, or every sync of {root} will fail"
        )
        add_child = (
            f"then add a child Application to Git under {path} that has automated.selfHeal and "
            f"manages only one ConfigMap, {content}. That commit starts a full sync of {root}, "
            "so treat it as a deployment"
        )
        if any(rule.matches(added) for rule in self.shared_rules or ()):
            narrow = (
                "narrow the ignoreDifferences rule in argocd-cm so that it matches no ConfigMap, "
                "after you have copied it to the Applications that need it"
            )
            return [narrow, allow, add_child]
        settings = {"argocd-cm": self.shared_rules, "argocd-cmd-params-cm": self._shared_options}
        if unread := [f"the ConfigMap {name}" for name, read in settings.items() if read is None]:
            allow = f"let the kubeconfig's user read {' and '.join(unread)}, or {allow}"
        return [allow, add_child]

    def _stays_plain_with(self, added: ManagedResource) -> bool:
        """Return whether the root is known to be plain once it manages this object too."""
        status = self._root.status
        status = structs.replace(status, resources=(*status.resources, added))
        root = replace(self._root, status=status)
        if not self._check_plain(root):
            return False
        manifests = value_or_unknown(lambda: self._inspector.read_manifests(self._root))
        return not isinstance(manifests, Unknown) and self._check_plain(root, manifests)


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
        # `argocd app manifests` would render its unhydrated source instead of what is synced.
        "has a sourceHydrator, so its hooks cannot be listed": (
            application.spec.source_hydrator is not None
        ),
    }
    return next((reason for reason, applies in obstacles.items() if applies), "")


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
        and resource.name != "kube-root-ca.crt"
        and resource.namespace not in {"", get_argocd_namespace(cluster)}
        and not resource.namespace.startswith(("kube-", "cilium"))
    )


def _is_synced_from_git(resource: ManagedResource) -> bool:
    """Return whether Argo CD keeps it as in Git. It ignores hooks and what has left Git."""
    return resource.sync == "Synced" and not (resource.hook or resource.requires_pruning)


def get_uneditable_reason(config_map: ConfigMap | None) -> str:
    """Return why the drill cannot edit the ConfigMap, or "" if it can."""
    if config_map is None:
        return "does not exist: wait until it is synced (G.6)"
    if config_map.immutable:
        return "is immutable"
    return "" if config_map.data_from_git else "has no data"
