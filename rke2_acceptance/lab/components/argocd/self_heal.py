"""The lab's application controller, which detects and heals drift in managed ConfigMaps."""

from functools import partial

from rke2_acceptance.lab.api.objects import KubeObject, copy_json, format_timestamp, get_object_key
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.components.argocd import full_sync, git, gitops
lazy from rke2_acceptance.lab.model.world import World

type _Key = tuple[str, str, str]


def start_drift_detection(world: World) -> None:
    """Start watching the managed ConfigMaps for differences from Git."""
    gitops.complete_sketched_applications(world)
    for application in world.objects.select("Application"):
        git.commit_listed_objects(world, application)
    world.objects.watch(partial(_on_object_changed, world))
    # A scenario may have changed a ConfigMap's data before the controller began to watch it.
    for application in world.objects.select("Application"):
        rows = _list_drifted_rows(world, application)
        if any(world.objects.peek(*git.get_row_key(row)) for row in rows):
            _reconcile(world, get_object_key(application))


def _on_object_changed(world: World, before: KubeObject | None, after: KubeObject | None) -> None:
    """Schedule a reconciliation of each Application that has drifted."""
    item = after or before
    if item and item["kind"] == "ConfigMap" and get_object_key(item) in world.gitops.manifests:
        for application in world.objects.iterate("Application"):
            if _list_drifted_rows(world, application):
                delay = world.delays.argocd_drift_detection
                schedule_action(world, delay, _reconcile, get_object_key(application))


def _list_drifted_rows(world: World, application: KubeObject) -> list[KubeObject]:
    """Return the rows of the ConfigMaps in which the controller sees a difference from Git."""
    if not (world.gitops.reconciles and world.gitops.detects_drift):
        return []
    rows = git.list_desired_rows(application)
    return [row for row in rows if row.get("kind") == "ConfigMap" and _has_drifted(world, row)]


def _has_drifted(world: World, row: KubeObject) -> bool:
    """Return whether the ConfigMap is missing or differs. Keys that Git lacks are no drift."""
    manifest = world.gitops.manifests.get(git.get_row_key(row))
    live = world.objects.peek(*git.get_row_key(row))
    if manifest is None or live is None:
        return manifest is not None
    return not manifest.get("data", {}).items() <= live.get("data", {}).items()


def _reconcile(world: World, key: _Key) -> None:
    """Mark the Application OutOfSync if it has drifted, and start a self-heal if that works."""
    application = world.objects.get(*key)
    drifted = _list_drifted_rows(world, application) if application else []
    if application is None or not drifted:
        return
    git.poll(world, application)
    rows = [
        row | {"status": "OutOfSync"} if row in drifted else row
        for row in git.list_rows(application)
    ]
    status = {"resources": rows, "sync": {"status": "OutOfSync"}}
    gitops.patch_application(world, key, {"status": status})
    if not world.gitops.self_heals:
        return
    if world.gitops.records_sync:
        _record_start(world, key)
    schedule_action(world, world.delays.argocd_self_heal, _self_heal, key)


def _record_start(world: World, key: _Key) -> None:
    """Record a running sync. Argo CD keeps `operation` on the Application until it ends."""
    application = world.objects.get(*key) or {}
    sync = {"prune": True} | _describe_revisions(application)
    operation = {"initiatedBy": {"automated": True}, "retry": {"limit": 5}, "sync": sync}
    started_at = format_timestamp(gitops.get_controller_time(world))
    state = {"operation": operation, "phase": "Running", "startedAt": started_at}
    gitops.patch_application(world, key, {"status": {"operationState": None}})
    status = {"operationState": state}
    gitops.patch_application(world, key, {"operation": operation, "status": status})


def _describe_revisions(application: KubeObject) -> KubeObject:
    """Return the fields of a sync that name its sources and their revisions."""
    fields = application["spec"] | application["status"]["sync"]
    keys = ("sources", "revisions") if fields.get("sources") else ("source", "revision")
    return {key: copy_json(fields[key]) for key in keys if key in fields}


def _self_heal(world: World, key: _Key) -> None:
    """Run a full sync, and mark the Application as Synced."""
    application = world.objects.get(*key)
    if application is None:
        return
    results = full_sync.run_full_sync(world, application)
    pruned = [git.get_row_key(result) for result in results if result["status"] == "Pruned"]
    desired = git.list_desired_rows(application)
    rows = [
        row | {"status": "Synced"} if row in desired else row
        for row in git.list_rows(application)
        if git.get_row_key(row) not in pruned
    ]
    status: KubeObject = {"resources": rows, "sync": {"status": "Synced"}}
    if world.gitops.records_sync:
        now = format_timestamp(gitops.get_controller_time(world))
        revisions = _describe_revisions(application)
        history = application["status"].get("history", [])
        status["history"] = [*history, {"deployedAt": now, "id": len(history)} | revisions]
        status["operationState"] = {
            "finishedAt": now,
            "message": "successfully synced (all tasks run)",
            "phase": "Succeeded",
            "syncResult": {"resources": results} | revisions,
        }
    gitops.patch_application(world, key, {"operation": None, "status": status})
