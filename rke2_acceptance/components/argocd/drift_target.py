"""Chooses the ConfigMap that the drift drill edits, from the root Application or its children.

An Application qualifies only if a full sync would do nothing but restore the edit. A child deploys
a real workload, so its ConfigMaps qualify only in this cluster's platform namespace.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, TypeAlias

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.identities import identify
from rke2_acceptance.cluster.queries.json_models import parse_optional_time
from rke2_acceptance.cluster.queries.kube.argocd import ManagedResource
from rke2_acceptance.cluster.queries.kube.config_map_usage import ConfigMapUsage
from rke2_acceptance.cluster.queries.results import Unknown, excerpt, value_or_unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_omitted
from rke2_acceptance.components.argocd.application import (
    Application,
    get_source_path,
    get_target_namespace,
)
from rke2_acceptance.components.argocd.children import Child, iterate_children
from rke2_acceptance.components.argocd.cli import get_argocd_namespace
from rke2_acceptance.components.argocd.drift_edit import ConfigMap, ManagedObjects
from rke2_acceptance.components.argocd.full_sync import list_manifest_risks, list_status_risks
from rke2_acceptance.components.argocd.ignored_differences import ArgoCdSettings
from rke2_acceptance.components.argocd.inspection import (
    build_refusal,
    format_app_get,
    has_exact_revisions,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.cluster.inventory.cluster import Cluster
    from rke2_acceptance.cluster.queries.kube.argocd import IgnoredDifference
    from rke2_acceptance.components.argocd.argocd import ArgoCd
    from rke2_acceptance.components.argocd.inspection import ApplicationInspector

_MAX_REASONS: Final = 10
_UNUSED: Final = "no pod uses it"
_USE_NOT_CHECKED: Final = "its use by pods was not checked, because they cannot be listed"
_USED: Final = "a pod uses it, and may reload it"
_USAGES_BY_PREFERENCE: Final = (_UNUSED, _USE_NOT_CHECKED, _USED)
_ANY_CONFIG_MAP: Final = ManagedResource(kind="ConfigMap")
_PATH_OUTSIDE_DATA: Final = re.compile(r"/(?!data\b)\w|\.(?!.*\bdata\b)[A-Za-z]")
"""Matches a JSON pointer or a jq expression that begins with another field than `data`."""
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
        self._has_unsettled_application = False
        self._syncing: Application | None = None
        self._uncompared: Application | None = None
        self._used_names: dict[str, frozenset[str] | Unknown | None] = {}
        self._inspected: dict[tuple[str, str], Application | None] = {}
        self.skipped: list[str] = []
        self.children: list[Child] = []
        self.shared_rules: tuple[IgnoredDifference, ...] | None = ()

    def require_target(self) -> DriftTarget:
        """Return the ConfigMap that is safest to edit, or raise `InconclusiveError`."""
        self.shared_rules = self._argocd.observer_for(ArgoCdSettings).ignored_differences.refresh()
        candidates = [*self._list_candidates(self._root), *self._list_candidates_of_children()]
        for listed, resource in sorted(candidates, key=self._rank):
            key = (listed.namespace, listed.name)
            if key not in self._inspected:
                # A refresh is a change, so none is spent on a ConfigMap that cannot be edited.
                if not self._fetch_editable(resource):
                    continue
                self._inspected[key] = self._inspect(listed)
            application = self._inspected[key]
            if application is None or resource not in self._list_config_maps(application):
                continue
            if config_map := self._fetch_editable(resource):
                usage = self._describe_usage(resource)
                return DriftTarget(application, resource, config_map, usage)
        raise InconclusiveError(self._describe_missing_target())

    def fetch_again(self, application: Application) -> Application | None:
        """Return the current state of the root or of a child, or None if it no longer exists."""
        if self._is_root(application):
            return self._argocd.application.refresh()
        return self._argocd.child_application.refresh(application.namespace, application.name)

    def require_unchanged(self, target: DriftTarget) -> Application:
        """Return the target's Application if it still qualifies, or raise `InconclusiveError`."""
        checked = target.application
        application = self.fetch_again(checked)
        if application is None:
            reason = "does not exist"
        elif application.revisions != checked.revisions:
            reason = "has moved to another revision since its manifests were checked"
        elif obstacle := get_self_heal_obstacle(application):
            reason = obstacle
        elif application.spec != checked.spec or application.is_healthy < checked.is_healthy:
            reason = "has changed since its manifests were checked"
        elif risks := list_status_risks(application, self.shared_rules):
            reason = f"has changed, and a full sync {risks[0]}"
        elif target.resource not in self._list_config_maps(application):
            reason = f"would no longer restore {excerpt(str(target.resource))}"
        else:
            return application
        raise build_refusal(checked, reason, self._cluster)

    def _is_root(self, application: Application) -> bool:
        """Return whether this is a state of the root Application."""
        return (application.namespace, application.name) == (self._root.namespace, self._root.name)

    def _list_config_maps(self, application: Application) -> list[ManagedResource]:
        """Return the Application's ConfigMaps whose edit Argo CD would heal."""
        resources = list_drift_candidates(application, self._cluster, self.shared_rules or ())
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
            self.skipped += (
                f"ignoreDifferences in {application} may cover the data of {excerpt(str(item))}"
                for item in application.status.resources
                if item.kind == "ConfigMap"
                and any(_ignores_data(rule, item) for rule in application.spec.ignore_differences)
            )
        # The root's risks would also rule out a ConfigMap that is added to it.
        is_relevant = resources or self._is_root(application)
        if is_relevant and (risks := list_status_risks(application, self.shared_rules)):
            self._note_risks(application, risks)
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

    def _inspect(self, listed: Application) -> Application | None:
        """Refresh the Application, and return it if a full sync would only restore an edit."""
        self._inspector.refresh(listed)
        application = self.fetch_again(listed)
        if application is None:
            raise build_refusal(listed, "does not exist", self._cluster)
        if application.has_comparison_error:
            self.skipped.append(f"{application} could not be compared with Git")
            self._uncompared = application
            return None
        if obstacle := get_self_heal_obstacle(application):
            self.skipped.append(f"{application} {obstacle}")
            self._has_unsettled_application |= not application.has_failed_commit
            return None
        if not self._list_candidates(application):
            return None
        if not has_exact_revisions(application):
            reason = "does not report the revision with which it was compared"
            raise build_refusal(application, reason, self._cluster)
        live = self._inspector.read_live_manifests(application)
        in_git = self._inspector.read_git_manifests(application)
        if risks := list_manifest_risks(application, (*in_git, *live)):
            self._note_risks(application, risks)
            return None
        # Output that is empty for some other reason must not count as free of hooks.
        if not live or not any(manifest.resource.kind == "ConfigMap" for manifest in in_git):
            reason = "has no ConfigMap in the output of `argocd app manifests`"
            raise build_refusal(application, reason, self._cluster)
        return application

    def _note_risks(self, application: Application, risks: Iterable[str]) -> None:
        """Note what a full sync of the Application would do."""
        reasons = [f"a full sync of {application} {risk}" for risk in risks]
        self._risks += reasons
        self.skipped += reasons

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
        reasons = list(dict.fromkeys([*self._risks, *self.skipped]))
        details = reasons[:_MAX_REASONS]
        if omitted := len(reasons) - len(details):
            details.append(f"and {format_omitted(omitted)}")
        path = get_source_path(self._cluster)
        config_map = (
            f"with the namespace {get_target_namespace(self._cluster)} and one key under `data`; "
            "no pod needs it"
        )
        diagnose = []
        if uncompared := self._uncompared:
            advice = f"repair the cause of the ComparisonError of {uncompared}"
            diagnose.append(format_app_get(uncompared, self._cluster))
        elif self._has_unsettled_application:
            advice = (
                "the refresh may have found a new commit; wait until the Application is Synced "
                "and idle"
            )
        elif any(_ignores_data(rule, _ANY_CONFIG_MAP) for rule in self.shared_rules or ()):
            advice = (
                "narrow the ignoreDifferences rule in argocd-cm that may cover the data of every "
                "ConfigMap"
            )
        elif self._risks:
            advice = (
                f"add a child Application to Git under {path} that has automated.selfHeal and "
                f"manages only one ConfigMap, {config_map}"
            )
            if self.shared_rules is None:
                advice = f"let the kubeconfig's user read the ConfigMap argocd-cm, or {advice}"
            elif any(rule.kind in {"*", "ConfigMap"} for rule in self.shared_rules):
                advice += "; give that Application the sync option RespectIgnoreDifferences=true"
        else:
            advice = f"add a ConfigMap to Git under {path}, {config_map}"
            details.append(
                "system namespaces, hooks, and objects that are ignored, not Synced or due for "
                "pruning are excluded"
            )
        if self._syncing:
            advice = f"wait until {self._syncing} has finished its sync, or {advice}"
        finding = Finding(
            f"no ConfigMap of {self._root} or its children can be edited",
            details=details,
            diagnose=diagnose,
            fix=[Fix(advice)],
        )
        return identify(finding, self.skipped)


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
    application: Application, cluster: Cluster, shared_rules: Iterable[IgnoredDifference] = ()
) -> tuple[ManagedResource, ...]:
    """Return the managed ConfigMaps that are safe to edit, in the Application's order.

    Those that Kubernetes, Cilium or Argo CD depend on are excluded. Other kinds are never edited,
    because that could destroy data, credentials or dependent objects.
    """
    rules = (*application.spec.ignore_differences, *shared_rules)
    return tuple(
        resource
        for resource in application.status.resources
        if (resource.group, resource.kind) == ("", "ConfigMap")
        and _is_synced_from_git(resource)
        and not any(_ignores_data(rule, resource) for rule in rules)
        and resource.name != "kube-root-ca.crt"
        and resource.namespace not in {"", get_argocd_namespace(cluster)}
        and not resource.namespace.startswith(("kube-", "cilium"))
    )


def _is_synced_from_git(resource: ManagedResource) -> bool:
    """Return whether Argo CD keeps it as in Git. It ignores hooks and what has left Git."""
    return resource.sync == "Synced" and not (resource.hook or resource.requires_pruning)


def _ignores_data(rule: IgnoredDifference, resource: ManagedResource) -> bool:
    """Return whether the `ignoreDifferences` rule may cover the ConfigMap's data."""
    paths = (*rule.json_pointers, *rule.jq_path_expressions)
    return rule.matches(resource) and not all(map(_PATH_OUTSIDE_DATA.match, paths))


def get_uneditable_reason(config_map: ConfigMap | None) -> str:
    """Return why the drill cannot edit the ConfigMap, or "" if it can."""
    if config_map is None:
        return "does not exist: wait until it is synced (G.6)"
    if config_map.immutable:
        return "is immutable"
    return "" if config_map.data_from_git else "has no data"
