"""Finds what a full sync of an Application would do besides restoring an edited ConfigMap.

Argo CD sometimes heals only the edited object, but an Application does not show whether it will.
Every heal is therefore assumed to be a full sync. Each risk is worded to follow "a full sync".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec import structs

from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.components.argocd.application_manifests import (
    HELM_HOOK,
    HOOK,
    SYNC_OPTIONS,
    SYNC_WAVE,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rke2_acceptance.cluster.queries.kube.argocd import (
        IgnoredDifference,
        ManagedResource,
        Operation,
    )
    from rke2_acceptance.components.argocd.application import Application
    from rke2_acceptance.components.argocd.application_manifests import Manifest

_HELM_SYNC_HOOKS: Final = frozenset({"pre-install", "post-install", "pre-upgrade", "post-upgrade"})
"""A sync does not run Helm's other hooks, such as tests."""
_REPLACING_OPTIONS: Final = ("Force=true", "Replace=true")


def list_status_risks(
    application: Application, shared_rules: Sequence[IgnoredDifference] | None
) -> list[str]:
    """Return the risks that the Application itself shows.

    Args:
        application: It must be Synced, or else its objects look the same as leftovers.
        shared_rules: The `ignoreDifferences` rules in argocd-cm, or None if they cannot be read.
    """
    policy = application.spec.sync_policy
    risks = []
    for resource in application.status.resources:
        if resource.hook:
            risks.append(_describe_hook(resource))
        elif resource.requires_pruning:
            risks.append(f"could delete {excerpt(str(resource))}, which is not in Git")
        elif resource.sync_wave and not application.is_healthy:
            risks.append(_describe_wave(resource))
    if "Replace=true" in policy.sync_options:
        risks.append("would replace every object (Replace=true), and so reset what is not in Git")
    if policy.managed_namespace_metadata is not None:
        namespace = excerpt(application.spec.destination.namespace)
        risks.append(
            f"would reset the labels and annotations of the namespace {namespace} "
            "(managedNamespaceMetadata)"
        )
    if not policy.respects_ignored_differences:
        risks += _describe_ignored_fields(application, shared_rules)
    return risks


def _describe_ignored_fields(
    application: Application, shared_rules: Sequence[IgnoredDifference] | None
) -> Iterator[str]:
    """Yield a risk for each object that may differ from Git although it is Synced."""
    for resource in application.status.resources:
        if resource.hook or resource.requires_pruning:
            continue
        if any(rule.matches(resource) for rule in application.spec.ignore_differences):
            reason = "ignoreDifferences in the Application"
        elif any(rule.matches(resource) for rule in shared_rules or ()):
            reason = "ignoreDifferences in argocd-cm"
        elif shared_rules is None and resource.kind != "ConfigMap":
            reason = "argocd-cm was not checked, because reading it is forbidden"
        else:
            continue
        yield f"could overwrite ignored fields of {excerpt(str(resource))} ({reason})"


def list_manifest_risks(application: Application, manifests: Iterable[Manifest]) -> list[str]:
    """Return the risks in the annotations of the Application's objects, live and in Git."""
    # Git may omit the namespace, and the same object must be named only once.
    cluster_scoped = {
        (resource.kind, resource.name)
        for resource in application.status.resources
        if not resource.namespace
    }
    risks = []
    for manifest in manifests:
        resource = manifest.resource
        if not resource.namespace and (resource.kind, resource.name) not in cluster_scoped:
            resource = structs.replace(resource, namespace=application.spec.destination.namespace)
        is_helm_hook = not _HELM_SYNC_HOOKS.isdisjoint(manifest.list_values(HELM_HOOK))
        options = [
            item for item in _REPLACING_OPTIONS if item in manifest.list_values(SYNC_OPTIONS)
        ]
        if HOOK in manifest.annotations or is_helm_hook:
            risks.append(_describe_hook(resource))
        elif options:
            risks.append(f"could replace {excerpt(str(resource))} ({', '.join(options)})")
        elif SYNC_WAVE in manifest.annotations and not application.is_healthy:
            risks.append(_describe_wave(resource))
    return list(dict.fromkeys(risks))


def _describe_hook(resource: ManagedResource) -> str:
    """Return the risk of a hook."""
    return f"could run the hook {excerpt(str(resource))}"


def _describe_wave(resource: ManagedResource) -> str:
    """Return the risk of a sync wave, which starts only when the earlier waves are healthy."""
    return (
        f"could hang, because {excerpt(str(resource))} has a sync-wave and the Application is "
        "not Healthy"
    )


def list_side_effects(sync: Operation, checked_revisions: Sequence[str]) -> list[str]:
    """Return what a sync has done besides updating objects, each worded to follow "it".

    An unchanged object can be `configured` or `serverside-applied` too, so those mean nothing.
    """
    effects = []
    revisions = sync.result.revisions or (sync.result.revision,)
    effects += [
        f"applied the revision {excerpt(revision)}, which was not checked"
        for revision in dict.fromkeys(revisions)
        if revision and revision not in checked_revisions
    ]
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
