"""A full sync in the lab, which runs hooks, prunes, replaces and overwrites as Argo CD does.

Every self-heal is such a sync, so that the lab can contradict a gate that takes one for harmless.
"""

from typing import Final

from rke2_acceptance.lab.api.objects import (
    KubeObject,
    apply_merge_patch,
    format_timestamp,
    get_object_key,
)
from rke2_acceptance.lab.components.argocd import git
lazy from rke2_acceptance.lab.model.world import World

_HELM_PHASES: Final = {
    "pre-install": "PreSync",
    "pre-upgrade": "PreSync",
    "post-install": "PostSync",
    "post-upgrade": "PostSync",
}


def run_full_sync(world: World, application: KubeObject) -> list[KubeObject]:
    """Make the cluster match Git, and return the rows of the sync's result."""
    policy = application["spec"].get("syncPolicy", {})
    if metadata := policy.get("managedNamespaceMetadata"):
        namespace = ("Namespace", "", application["spec"]["destination"]["namespace"])
        if world.objects.peek(*namespace):
            world.objects.merge(*namespace, {"metadata": metadata})
    hooks = git.list_hooks(world, application, git.get_compared_revision(application))
    results = [_run_hook(world, hook, phase) for hook in hooks if (phase := _get_phase(hook))]
    rows = git.list_rows(application)
    leftovers = (row for row in rows if row.get("requiresPruning") and not row.get("hook"))
    results += [_prune(world, row, policy) for row in leftovers]
    results += [_apply(world, row, policy) for row in git.list_desired_rows(application)]
    return results


def _build_result(row: KubeObject, message: str, **fields: str) -> KubeObject:
    """Return the row of a sync's result for this object."""
    identity = {key: row.get(key, "") for key in ("group", "version", "kind", "namespace", "name")}
    defaults = {"hookPhase": "Running", "status": "Synced", "syncPhase": "Sync"}
    return identity | defaults | {"message": message} | fields


def _get_phase(hook: KubeObject) -> str:
    """Return the phase in which a sync runs the hook, or "" if it is a test."""
    helm_hooks = git.get_annotation(hook, git.HELM_HOOK).split(",")
    helm_phase = next((_HELM_PHASES[name] for name in helm_hooks if name in _HELM_PHASES), "")
    return git.get_annotation(hook, git.HOOK) or helm_phase


def _create(world: World, manifest: KubeObject) -> None:
    """Create the object anew, after deleting any that has its name."""
    key = get_object_key(manifest)
    metadata = {
        "creationTimestamp": format_timestamp(world.now()),
        "uid": world.seed.derive_uuid(*key, world.next_serial()),
    }
    world.objects.delete(*key)
    world.objects.put(apply_merge_patch(manifest, {"metadata": metadata}))


def _run_hook(world: World, hook: KubeObject, phase: str) -> KubeObject:
    """Create a hook's object, which succeeds at once."""
    _create(world, hook)
    group, _, version = hook["apiVersion"].rpartition("/")
    row = hook["metadata"] | {"group": group, "version": version, "kind": hook["kind"]}
    message = "Reached expected number of succeeded pods"
    return _build_result(row, message, hookPhase="Succeeded", hookType=phase, syncPhase=phase)


def _prune(world: World, row: KubeObject, policy: KubeObject) -> KubeObject:
    """Delete an object that is not in Git, unless pruning is off for it."""
    live = world.objects.peek(*git.get_row_key(row))
    is_protected = live and "Prune=false" in git.get_annotation(live, git.SYNC_OPTIONS)
    if is_protected or not policy.get("automated", {}).get("prune"):
        return _build_result(row, "ignored (no prune)", status="PruneSkipped")
    world.objects.delete(*git.get_row_key(row))
    return _build_result(row, "pruned", status="Pruned")


def _apply(world: World, row: KubeObject, policy: KubeObject) -> KubeObject:
    """Apply or replace an object. One that a scenario only lists is left alone."""
    key = git.get_row_key(row)
    name = f"{row['kind'].lower()}.{row.get('group', '')}".rstrip(".") + f"/{row['name']}"
    manifest = world.gitops.manifests.get(key)
    live = world.objects.peek(*key)
    if manifest is None:
        return _build_result(row, f"{name} unchanged")
    if live is None:
        _create(world, manifest)
        return _build_result(row, f"{name} created")
    options = list(policy.get("syncOptions", ()))
    for item in (manifest, live):
        options += git.get_annotation(item, git.SYNC_OPTIONS).split(",")
    if "Replace=true" in options:
        if "Force=true" in options:
            _create(world, manifest)
        else:
            world.objects.put(live | manifest | {"metadata": live["metadata"]})
        return _build_result(row, f"{name} replaced")
    # The lab sees drift only in ConfigMaps, so any other difference is an ignored one.
    applied = apply_merge_patch(live, manifest)
    if applied == live:
        return _build_result(row, f"{name} unchanged")
    world.objects.put(applied)
    return _build_result(row, f"{name} configured")
