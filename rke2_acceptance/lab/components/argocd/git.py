"""What the lab's Git repository has for each Application.

A scenario describes only the cluster, so Git is taken to have what the Applications list when the
lab starts, and the hooks of their last syncs. Faults can add what the cluster does not show.
"""

from typing import Final

from rke2_acceptance.lab.api.objects import KubeObject, copy_json, get_object_key
from rke2_acceptance.lab.components.argocd.state import Hook
lazy from rke2_acceptance.lab.model.world import World

HOOK: Final = "argocd.argoproj.io/hook"
HELM_HOOK: Final = "helm.sh/hook"
SYNC_OPTIONS: Final = "argocd.argoproj.io/sync-options"

_FIELDS_FROM_GIT: Final = ("apiVersion", "kind", "data", "spec")
_METADATA_FROM_GIT: Final = ("name", "namespace", "labels", "annotations")


def get_row_key(row: KubeObject) -> tuple[str, str, str]:
    """Return the store's key of the object that a row of an Application's status names."""
    return row.get("kind", ""), row.get("namespace", ""), row.get("name", "")


def list_rows(application: KubeObject) -> list[KubeObject]:
    """Return the rows of the objects that the Application has in the cluster or in Git."""
    rows: list[KubeObject] = application.get("status", {}).get("resources", [])
    return rows


def list_desired_rows(application: KubeObject) -> list[KubeObject]:
    """Return the rows of the objects that Git has, without hooks."""
    rows = list_rows(application)
    return [row for row in rows if not (row.get("hook") or row.get("requiresPruning"))]


def get_annotation(item: KubeObject, name: str) -> str:
    """Return the value of the object's annotation, or an empty string."""
    return str(item["metadata"].get("annotations", {}).get(name, ""))


def commit_object(world: World, item: KubeObject) -> None:
    """Make Git have the object as it is now, without the fields that the cluster adds."""
    metadata = {key: item["metadata"][key] for key in _METADATA_FROM_GIT if key in item["metadata"]}
    manifest = {key: item[key] for key in _FIELDS_FROM_GIT if key in item}
    world.gitops.manifests[get_object_key(item)] = copy_json(manifest | {"metadata": metadata})


def commit_listed_objects(world: World, application: KubeObject) -> None:
    """Add the objects and hooks that the Application's status shows, unless Git has them."""
    for row in list_desired_rows(application):
        live = world.objects.peek(*get_row_key(row))
        if live and get_row_key(row) not in world.gitops.manifests:
            commit_object(world, live)
    last_sync = application.get("status", {}).get("operationState", {})
    rows = [*list_rows(application), *last_sync.get("syncResult", {}).get("resources", [])]
    hook_rows = {get_row_key(row): row for row in rows if row.get("hook") or row.get("hookType")}
    for row in hook_rows.values():
        manifest = build_manifest(row, {HOOK: row.get("hookType", "PreSync")})
        world.gitops.hooks.append(Hook(application["metadata"]["name"], manifest))


def build_manifest(row: KubeObject, annotations: dict[str, str]) -> KubeObject:
    """Return the smallest manifest of the object that a row names."""
    kind, namespace, name = get_row_key(row)
    version = f"{row.get('group', '')}/{row.get('version', 'v1')}".removeprefix("/")
    metadata = {"annotations": annotations, "name": name, "namespace": namespace}
    return {"apiVersion": version, "kind": kind, "metadata": metadata}


def get_manifest(world: World, row: KubeObject) -> KubeObject:
    """Return what Git has for a row, of which a scenario may have left out the object."""
    return world.gitops.manifests.get(get_row_key(row)) or build_manifest(row, {})


def list_hooks(world: World, application: KubeObject, revision: str) -> list[KubeObject]:
    """Return the Application's hooks at a commit."""
    pushed = world.gitops.pushed_revisions
    history = pushed[: pushed.index(revision) + 1] if revision in pushed else []
    return [
        hook.manifest
        for hook in world.gitops.hooks
        if hook.application == application["metadata"]["name"] and hook.since in ("", *history)
    ]


def get_compared_revision(application: KubeObject) -> str:
    """Return the commit with which the Application's first source was last compared."""
    sync = application.get("status", {}).get("sync", {})
    return str((sync.get("revisions") or [sync.get("revision", "")])[0])


def push_commit(world: World) -> str:
    """Move the branch to a new commit, which Argo CD has not seen yet, and return that."""
    pushed = world.gitops.pushed_revisions
    pushed.append(world.seed.derive_hex(f"commit {len(pushed)}", digits=40))
    return pushed[-1]


def poll(world: World, application: KubeObject) -> None:
    """Compare the Application with the newest commit, as a refresh or a drift makes Argo CD do."""
    if not world.gitops.pushed_revisions or "status" not in application:
        return
    head = world.gitops.pushed_revisions[-1]
    sources = application.get("spec", {}).get("sources")
    sync = {"revisions": [head] * len(sources)} if sources else {"revision": head}
    world.objects.merge(*get_object_key(application), {"status": {"sync": sync}})
