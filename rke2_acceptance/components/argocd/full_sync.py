"""Decides whether an Application is plain: a full sync would only restore an edited ConfigMap.

Argo CD sometimes heals only the edited object, but an Application does not show whether it will.
Every heal is therefore assumed to be a full sync. Each risk is worded to follow "a full sync".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from msgspec import structs

from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.argocd.application_manifests import (
    HELM_HOOK,
    HOOK,
    SYNC_OPTIONS,
    SYNC_WAVE,
    Manifest,
)
from rke2_acceptance.components.argocd.ignored_differences import SERVER_SIDE_DIFF

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rke2_acceptance.cluster.queries.kube.argocd import (
        IgnoredDifference,
        ManagedResource,
        Operation,
    )
    from rke2_acceptance.components.argocd.application import Application

_HELM_SYNC_HOOKS: Final = frozenset({"pre-install", "post-install", "pre-upgrade", "post-upgrade"})
"""A sync does not run Helm's other hooks, such as tests."""
_MAX_OPTIONS_LENGTH: Final = 120
_HARMLESS_OPTIONS: Final = re.compile(
    r"(ApplyOutOfSyncOnly|ClientSideApplyMigration|CreateNamespace|Delete|FailOnSharedResource"
    r"|Prune|PruneLast|PrunePropagationPolicy|SkipDryRunOnMissingResource|Validate)=\w+"
    r"|(Force|Replace|RespectIgnoreDifferences|ServerSideApply)=false"
)
"""With these, a sync writes nothing to an object that exists and is Synced.

A server-side apply removes the fields that `kubectl apply` has added, and RespectIgnoreDifferences
does not protect a Secret that Git has as `stringData`. Neither shows as a difference beforehand.
"""


def list_risks(
    application: Application,
    shared_rules: Sequence[IgnoredDifference] | None,
    manifests: Iterable[Manifest] = (),
    shared_options: Sequence[str] | None = (),
) -> list[str]:
    """Return why the Application is not plain. Only a call with its manifests finds every reason.

    Args:
        application: It must be Synced, or else its objects look the same as leftovers.
        shared_rules: The `ignoreDifferences` rules in argocd-cm, or None if they cannot be read.
        manifests: Its objects, both live and in Git.
        shared_options: The compare options of all Applications, or None if they cannot be read.
    """
    spec, resources = application.spec, application.status.resources
    kinds = [item.kind for item in resources if (item.group, item.kind) != ("", "Namespace")]
    # No wave can wait for a Namespace or a ConfigMap, and neither has pods that could be replaced.
    is_minimal = kinds == ["ConfigMap"]
    risks = []

    def check_options(subject: str, options: Iterable[str]) -> None:
        allowed = {"", "ServerSideApply=true"} if is_minimal else {""}
        if risky := {item for item in options if not _HARMLESS_OPTIONS.fullmatch(item)} - allowed:
            verb = "replace" if risky & {"Force=true", "Replace=true"} else "change"
            names = sanitize(", ".join(sorted(risky)), _MAX_OPTIONS_LENGTH)
            risks.append(f"could {verb} {subject} ({names})")

    for manifest in _list_objects(application, manifests):
        resource = manifest.resource
        name = excerpt(str(resource))
        is_helm_hook = not _HELM_SYNC_HOOKS.isdisjoint(manifest.list_values(HELM_HOOK))
        if resource.hook or is_helm_hook or HOOK in manifest.annotations:
            risks.append(f"could run the hook {name}")
        elif resource.requires_pruning:
            risks.append(f"could delete {name}, which is not in Git")
        else:
            check_options(name, manifest.list_values(SYNC_OPTIONS))
            has_wave = resource.sync_wave or manifest.annotations.get(SYNC_WAVE, "0") != "0"
            if has_wave and not is_minimal:
                risks.append(f"could hang, because {name} has a sync-wave")
            if reason := _find_ignoring_rule(resource, spec.ignore_differences, shared_rules):
                risks.append(f"could overwrite ignored fields of {name} ({reason})")
    check_options("any of its objects", spec.sync_policy.sync_options)
    if not is_minimal and (reason := _find_server_side_diff(application, shared_options)):
        risks.append(f"could remove fields that are no longer in Git ({reason})")
    if spec.sync_policy.managed_namespace_metadata is not None:
        risks.append(
            "would reset the labels and annotations of the namespace "
            f"{excerpt(spec.destination.namespace)} (managedNamespaceMetadata)"
        )
    return list(dict.fromkeys(risks))


def _list_objects(application: Application, manifests: Iterable[Manifest]) -> Iterator[Manifest]:
    """Yield the objects of the status, which has no annotations, and those of the manifests."""
    resources = application.status.resources
    yield from (Manifest(resource, {}) for resource in resources)
    # Git may omit the namespace, and the same object must be named only once.
    cluster_scoped = {(item.kind, item.name) for item in resources if not item.namespace}
    for manifest in manifests:
        resource = manifest.resource
        if not resource.namespace and (resource.kind, resource.name) not in cluster_scoped:
            resource = structs.replace(resource, namespace=application.spec.destination.namespace)
        yield manifest._replace(resource=resource)


def _find_ignoring_rule(
    resource: ManagedResource,
    own_rules: Iterable[IgnoredDifference],
    shared_rules: Iterable[IgnoredDifference] | None,
) -> str:
    """Return why the object may differ from Git although it is Synced, or "" if it cannot."""
    if any(rule.matches(resource) for rule in own_rules):
        return "ignoreDifferences in the Application"
    if any(rule.matches(resource) for rule in shared_rules or ()):
        return "ignoreDifferences in argocd-cm"
    if shared_rules is None and resource.kind != "ConfigMap":
        return "argocd-cm was not checked, because reading it is forbidden"
    return ""


def _find_server_side_diff(application: Application, shared_options: Sequence[str] | None) -> str:
    """Return why the Application may be compared on the server, or "" if it is not.

    That comparison is the dry run of a server-side apply, which keeps whatever a client-side sync
    has set. A commit that only removes a field therefore stays Synced until the next full sync.
    """
    if "ServerSideDiff=false" in application.compare_options:
        return ""
    if SERVER_SIDE_DIFF in application.compare_options:
        return SERVER_SIDE_DIFF
    if shared_options is None:
        return "argocd-cmd-params-cm was not checked, because reading it is forbidden"
    return (
        "ServerSideDiff is on in argocd-cmd-params-cm" if SERVER_SIDE_DIFF in shared_options else ""
    )


def list_side_effects(sync: Operation) -> list[str]:
    """Return what a sync has done besides updating objects, each worded to follow "it".

    An unchanged object can be `configured` or `serverside-applied` too, so those mean nothing.
    """
    effects = []
    for resource in sync.result.resources:
        name = excerpt(str(resource))
        if resource.hook_type:
            effects.append(f"ran the hook {name}")
        elif resource.sync == "Pruned" or resource.message == "pruned":
            effects.append(f"pruned {name}")
        else:
            effects += [
                f"{verb} {name}"
                for verb in ("replaced", "created")
                if f"/{resource.name} {verb}" in resource.message
            ]
    return effects
