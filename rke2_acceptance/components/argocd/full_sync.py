"""What a heal could do, and has done, besides restoring the edited ConfigMap.

Argo CD sometimes heals only the edited object, but an Application does not show whether it will.
Every heal is therefore assumed to be a full sync, which writes even an object that is Synced: it
applies an empty field that the comparison drops, and passes through any new mutating webhook.
"""

from collections.abc import Sequence

from rke2_acceptance.cluster.queries.results import excerpt
lazy from rke2_acceptance.cluster.queries.kube.argocd import ManagedResource, Operation
lazy from rke2_acceptance.components.argocd.application import Application


def find_risk(
    application: Application, target: ManagedResource, manifests: Sequence[ManagedResource] = ()
) -> str:
    """Return what else a full sync could write, worded to follow "a full sync", or "" if nothing.

    The status omits hooks, so only a call with the manifests in Git finds every risk.
    """
    # Git may omit the namespace.
    names = {str(target), f"{target.kind} {target.name}"}
    for objects in (application.status.resources, manifests):
        others = [item for item in objects if item.group or str(item) not in names]
        if others := others or list(objects[1:]):
            more = f" and {len(others) - 1} more" if others[1:] else ""
            return f"could also change {excerpt(str(others[0]))}{more}"
    if application.spec.sync_policy.managed_namespace_metadata is not None:
        return (
            "would reset the labels and annotations of the namespace "
            f"{excerpt(application.spec.destination.namespace)} (managedNamespaceMetadata)"
        )
    return ""


def list_side_effects(sync: Operation, target: ManagedResource) -> list[str]:
    """Return what a sync has done besides restoring the target, each worded to follow "it".

    An unchanged object can be `configured` or `serverside-applied` too, so those mean nothing.
    """
    effects = []
    for resource in sync.result.resources:
        name = excerpt(str(resource))
        if resource.hook_type:
            effects.append(f"ran the hook {name}")
        elif resource.sync == "Pruned" or resource.message == "pruned":
            effects.append(f"pruned {name}")
        elif resource.identity != target.identity:
            effects += [
                f"{verb} {name}"
                for verb in ("replaced", "created")
                if f"/{resource.name} {verb}" in resource.message
            ]
    return effects
