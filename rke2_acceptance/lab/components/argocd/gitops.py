"""A simulation of Argo CD: its Applications, its repository Secret and self-heal."""

from __future__ import annotations

from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.api.objects import (
    KubeObject,
    apply_merge_patch,
    build_object,
    copy_json,
    format_timestamp,
    get_object_key,
)
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.components.argocd.manifest import (
    ARGOCD_MANIFEST_PATH,
    build_argocd_manifest,
    get_manifest_sha256,
)
from rke2_acceptance.lab.components.argocd.state import NAMESPACE, get_argocd_namespace
from rke2_acceptance.lab.components.preconditions.bastion import get_checkout_dir
from rke2_acceptance.lab.components.preconditions.checkouts import build_infrastructure_history
from rke2_acceptance.lab.components.secrets.kube_secret import build_secret, encode_base64
from rke2_acceptance.lab.model.phase import Phase

if TYPE_CHECKING:
    from datetime import datetime

    from rke2_acceptance.lab.model.world import World

ROOT_APPLICATION: Final = "root"
TARGET_NAMESPACE: Final = "platform"
REPOSITORY_SECRET_LABELS: Final = {"argocd.argoproj.io/secret-type": "repository"}
REPOSITORY_URL: Final = "https://github.com/wetopi-platform/infrastructure.git"
REPOSITORY_SECRET: Final = "repo-infra-https"
ADMIN_SECRET: Final = "argocd-initial-admin-secret"
INVENTORY_VALUES: Final = {
    "infrastructure_repository": REPOSITORY_URL,
    "argocd_namespace": NAMESPACE,
    "argocd_repository_secret": REPOSITORY_SECRET,
    "argocd_application": ROOT_APPLICATION,
    "argocd_project": "platform",
    "argocd_path": "kubernetes/platform",
    "argocd_revision": "main",
    "argocd_target_namespace": TARGET_NAMESPACE,
    "argocd_manifest_sha256": get_manifest_sha256(),
}
"""The Argo CD settings of the lab, by their inventory keys."""

_CONTROLLER_POD: Final = "argocd-application-controller-0"
_APPLICATION_SOURCE: Final = {
    "path": "kubernetes/platform",
    "repoURL": REPOSITORY_URL,
    "targetRevision": "main",
}
_CONFIGMAP_KEY: Final = ("ConfigMap", TARGET_NAMESPACE, "settings")
_CONFIGMAP_RESOURCE: Final = {
    "kind": "ConfigMap",
    "name": "settings",
    "namespace": TARGET_NAMESPACE,
    "version": "v1",
}
_SYNC_RESULT_DEFAULTS: Final = {
    "group": "",
    "hookPhase": "Running",
    "status": "Synced",
    "version": "v1",
}
_CONFIGMAP_SYNC_RESULT: Final = (
    _SYNC_RESULT_DEFAULTS
    | _CONFIGMAP_RESOURCE
    | {"message": "configmap/settings configured", "syncPhase": "Sync"}
)
_NAMESPACE_SYNC_RESULT: Final = _SYNC_RESULT_DEFAULTS | {
    "kind": "Namespace",
    "message": f"namespace/{TARGET_NAMESPACE} created",
    "name": TARGET_NAMESPACE,
    "namespace": "",
    "syncPhase": "PreSync",
}


def set_up_argocd(world: World) -> None:
    """Create the Argo CD files and objects that exist at the lab's current runbook phase."""
    if not world.layout.has(Part.ARGOCD):
        return
    if world.layout.has(Part.RUNBOOK_SITE) and world.phase.has_reached(Phase.E):
        # The checkout is cloned in phase E and already contains the manifest.
        world.bastion.files.add_file(
            f"{get_checkout_dir(world)}/{ARGOCD_MANIFEST_PATH}",
            build_argocd_manifest().encode(),
            owner=world.bastion.machine.user,
        )
    if not world.phase.has_reached(Phase.G):
        return
    world.bastion.files.add_binary("/usr/local/bin/argocd", "argocd")
    store, namespace = world.objects, get_argocd_namespace(world.layout)
    store.put(
        build_secret(world, namespace, ADMIN_SECRET, {"password": "bGFiLW9ubHktbm8tcGFzc3dvcmQ="})
    )
    login = {
        "username": encode_base64("box-daxter"),
        "password": encode_base64("lab-only-no-token-at-all"),
    }
    data = {"type": encode_base64("git"), "url": encode_base64(REPOSITORY_URL), **login}
    credential = build_secret(world, namespace, REPOSITORY_SECRET, data)
    credential["metadata"]["labels"] = dict(REPOSITORY_SECRET_LABELS)
    world.storage.pending_secrets[namespace, REPOSITORY_SECRET] = credential
    store.put(_build_application(world))
    store.read_hooks["Application"] = partial(_refresh_application_status, world)


def _get_root_key(world: World) -> tuple[str, str, str]:
    """Return the kind, namespace and name of the root Application."""
    name = world.layout.names.get("argocd_application", ROOT_APPLICATION)
    return "Application", get_argocd_namespace(world.layout), name


def _get_owner_key(world: World) -> tuple[str, str, str]:
    """Return the key of the Application that lists the tracked ConfigMap, or else of the root."""
    for application in world.objects.iterate("Application", get_argocd_namespace(world.layout)):
        rows = application.get("status", {}).get("resources", [])
        if any(_CONFIGMAP_RESOURCE.items() <= row.items() for row in rows):
            return get_object_key(application)
    return _get_root_key(world)


def add_child_application(world: World, name: str) -> None:
    """Make the root Application manage only a child Application, which manages a ConfigMap."""
    child = _build_child_application(world, name)
    child["status"]["resources"] = [_CONFIGMAP_RESOURCE | {"status": "Synced"}]
    world.objects.put(child)
    row = {
        "group": "argoproj.io",
        "version": "v1alpha1",
        "kind": "Application",
        "namespace": get_argocd_namespace(world.layout),
        "name": name,
        "status": "Synced",
    }
    set_status(world, resources=[row])
    add_tracked_configmap(world)


def _build_child_application(world: World, name: str) -> KubeObject:
    """Build an Application like the root, which has been synced from a directory of its own."""
    child = _build_application(world)
    child["metadata"] |= {"name": name, "uid": world.seed.derive_uuid("application", name)}
    child["spec"]["source"]["path"] = f"kubernetes/apps/{name}"
    child["status"]["operationState"]["syncResult"]["source"] = dict(child["spec"]["source"])
    return child


def _complete_sketched_applications(world: World) -> None:
    """Give a source and a first sync to each Synced Application that a scenario has left without.

    Argo CD cannot report an Application as Synced unless it has a source.
    """
    for item in world.objects.select("Application", get_argocd_namespace(world.layout)):
        is_synced = item.get("status", {}).get("sync", {}).get("status") == "Synced"
        if is_synced and not item.get("spec", {}).keys() & {"source", "sources"}:
            defaults = _build_child_application(world, item["metadata"]["name"])
            world.objects.put(apply_merge_patch(defaults, item))


def push_unrelated_commit(world: World) -> None:
    """Move the branch without changing a manifest, so that no Application is synced again."""
    revision = world.seed.derive_hex("unrelated commit", digits=40)
    world.gitops.has_new_commit = True
    world.gitops.newer_revision = revision
    for item in world.objects.select("Application", get_argocd_namespace(world.layout)):
        _patch_application(
            world, get_object_key(item), {"status": {"sync": {"revision": revision}}}
        )


def _get_head_revision(world: World) -> str:
    """Return the commit that the Applications' branch points to."""
    return world.gitops.newer_revision or build_infrastructure_history(world.layout).commits[-1]


def add_tracked_configmap(world: World) -> None:
    """Create a ConfigMap that the root Application manages, unless a child already lists it."""
    _, _, owner = _get_owner_key(world)
    item = build_object(
        *_CONFIGMAP_KEY,
        world.seed.created_at,
        world.seed.derive_uuid("configmap", TARGET_NAMESPACE, "settings"),
    )
    item["metadata"] |= {
        "annotations": {
            "argocd.argoproj.io/tracking-id": (f"{owner}:/ConfigMap:{TARGET_NAMESPACE}/settings")
        },
        "labels": {"app.kubernetes.io/part-of": "platform"},
    }
    item["data"] = {"region": "gra", "tier": "platform"}
    world.gitops.tracked_configmap = copy_json(item)
    world.objects.put(item)
    _patch_owner(world, {"status": {"resources": [_CONFIGMAP_RESOURCE | {"status": "Synced"}]}})


def _set_sync_status(world: World, status: str) -> None:
    """Set the sync status of the tracked ConfigMap and of the Application that manages it."""
    application = world.objects.peek(*_get_owner_key(world)) or {}
    rows = [
        row | {"status": status} if _CONFIGMAP_RESOURCE.items() <= row.items() else row
        for row in application.get("status", {}).get("resources", [])
    ]
    _patch_owner(world, {"status": {"resources": rows, "sync": {"status": status}}})


def start_drift_detection(world: World) -> None:
    """Start watching the tracked ConfigMap for differences from Git."""
    _complete_sketched_applications(world)
    world.objects.watch(partial(_on_object_changed, world))
    # A scenario may have changed the ConfigMap's data before the controller began to watch it.
    # Fields that Git does not set, such as `immutable`, are no drift to Argo CD.
    state, live = world.gitops, world.objects.peek(*_CONFIGMAP_KEY)
    tracked = state.tracked_configmap if state.reconciles and state.detects_drift else None
    if tracked and live and live.get("data") != tracked["data"]:
        _reconcile(world)


def _on_object_changed(world: World, before: KubeObject | None, after: KubeObject | None) -> None:
    """Schedule a reconciliation if the change made the tracked ConfigMap drift."""
    item, state = after or before, world.gitops
    watches = state.tracked_configmap and state.reconciles and state.detects_drift
    if watches and item and get_object_key(item) == _CONFIGMAP_KEY and _has_drifted(world):
        schedule_action(world, world.delays.argocd_drift_detection, _reconcile)


def _has_drifted(world: World) -> bool:
    """Return whether the tracked ConfigMap is missing or differs from Git."""
    live = world.objects.peek(*_CONFIGMAP_KEY)
    return live is None or live != _build_desired_configmap(world, live)


def _build_desired_configmap(world: World, live: KubeObject) -> KubeObject:
    """Return the ConfigMap with Git's content and labels and the other metadata of `live`."""
    desired: KubeObject = copy_json(world.gitops.tracked_configmap)
    return desired | {"metadata": live["metadata"] | {"labels": desired["metadata"]["labels"]}}


def _reconcile(world: World) -> None:
    """Mark the Application OutOfSync if it has drifted, and schedule a self-heal if enabled."""
    if not _has_drifted(world):
        return
    _set_sync_status(world, "OutOfSync")
    if world.gitops.self_heals:
        if world.gitops.records_sync:
            _start_sync(world)
        schedule_action(world, world.delays.argocd_self_heal, _self_heal)


def _start_sync(world: World) -> None:
    """Record a running sync. Argo CD keeps `operation` on the Application until it ends."""
    running = {"phase": "Running", "finishedAt": None, "message": None, "syncResult": None}
    state = _build_operation_state(world, is_self_heal=True) | running
    _patch_owner(world, {"status": {"operationState": None}})
    _patch_owner(world, {"operation": state["operation"], "status": {"operationState": state}})


def _self_heal(world: World) -> None:
    """Restore the tracked ConfigMap from Git and mark the Application as Synced."""
    if (live := world.objects.peek(*_CONFIGMAP_KEY)) is None:
        uid = world.seed.derive_uuid("ConfigMap", "settings", world.next_serial())
        live = apply_merge_patch(world.gitops.tracked_configmap, {"metadata": {"uid": uid}})
    world.objects.put(_build_desired_configmap(world, live))
    if world.gitops.records_sync:
        _patch_owner(
            world,
            {
                "operation": None,
                "status": {"operationState": _build_operation_state(world, is_self_heal=True)},
            },
        )
        world.gitops.has_new_commit = False
    _set_sync_status(world, "Synced")


def set_status(world: World, **status: object) -> None:
    """Change these fields of the root Application's status."""
    _patch_application(world, _get_root_key(world), {"status": status})


def _patch_owner(world: World, patch: KubeObject) -> None:
    """Merge the patch into the Application that manages the tracked ConfigMap."""
    _patch_application(world, _get_owner_key(world), patch)


def _patch_application(world: World, key: tuple[str, str, str], patch: KubeObject) -> None:
    """Merge the patch into an Application, if that exists."""
    if world.objects.peek(*key) is not None:
        world.objects.merge(*key, patch)
        world.timeline.notify_watchers()


def _refresh_application_status(world: World, application: KubeObject) -> None:
    """Update the reconciliation time and the compared source when the Application is read.

    A running controller reconciles continuously, against the current spec.
    """
    pod = world.objects.peek("Pod", get_argocd_namespace(world.layout), _CONTROLLER_POD)
    is_running = pod is not None and pod["status"].get("phase") == "Running"
    if (
        get_object_key(application) in {_get_root_key(world), _get_owner_key(world)}
        and "status" in application
        and world.gitops.reconciles
        and is_running
    ):
        application["status"]["reconciledAt"] = format_timestamp(
            get_pod_time(world, _CONTROLLER_POD)
        )
        source = application.get("spec", {}).get("source")
        if source and "sync" in application["status"]:
            application["status"]["sync"]["comparedTo"] = {"source": copy_json(source)}


def get_pod_time(world: World, name_prefix: str) -> datetime:
    """Return the time on the node of the Argo CD pod whose name has this prefix.

    The timestamps that the pod writes come from that clock.
    """
    for pod in world.objects.iterate("Pod", get_argocd_namespace(world.layout)):
        if pod["metadata"]["name"].startswith(name_prefix):
            return world.now(world.hosts.get(pod["spec"].get("nodeName", "")))
    return world.now()


def _build_application(world: World) -> KubeObject:
    """Build the initial Kubernetes object for Argo CD's root Application."""
    created_at, uid = world.seed.created_at, world.seed.derive_uuid("application", ROOT_APPLICATION)
    revision = {"revision": build_infrastructure_history(world.layout).commits[-1]}
    first = {
        "deployedAt": format_timestamp(created_at),
        "id": 0,
        "initiatedBy": {"automated": True},
    }
    automated = {"prune": True, "selfHeal": True}
    return build_object(*_get_root_key(world), created_at, uid, generation=1) | {
        "spec": {
            "destination": {
                "namespace": TARGET_NAMESPACE,
                "server": "https://kubernetes.default.svc",
            },
            "project": "platform",
            "source": dict(_APPLICATION_SOURCE),
            "syncPolicy": {"automated": automated, "syncOptions": ["CreateNamespace=true"]},
        },
        "status": {
            "controllerNamespace": get_argocd_namespace(world.layout),
            "health": {"status": "Healthy"},
            "history": [first | revision],
            "operationState": _build_operation_state(world, is_self_heal=False),
            "reconciledAt": format_timestamp(created_at),
            "sourceType": "Directory",
            "sync": {"revision": _get_head_revision(world), "status": "Synced"},
        },
    }


def _build_operation_state(world: World, *, is_self_heal: bool) -> KubeObject:
    """Return the `operationState` of a successful self-heal, or of the initial sync."""
    now = get_pod_time(world, _CONTROLLER_POD)
    revision = build_infrastructure_history(world.layout).commits[-1]
    source = _APPLICATION_SOURCE
    if is_self_heal:
        owner = world.objects.peek(*_get_owner_key(world)) or {}
        revision = _get_head_revision(world)
        source = owner.get("spec", {}).get("source", source)
    now -= timedelta(minutes=0 if is_self_heal else 5)
    sync: KubeObject = {"prune": True, "revision": revision}
    result: KubeObject = {"revision": revision, "source": copy_json(source)}
    result["resources"] = [_CONFIGMAP_SYNC_RESULT if is_self_heal else _NAMESPACE_SYNC_RESULT]
    if is_self_heal and not world.gitops.has_new_commit:
        sync["resources"] = [
            {"kind": _CONFIGMAP_RESOURCE["kind"], "name": _CONFIGMAP_RESOURCE["name"]}
        ]
    initiated_by = {"automated": True} if is_self_heal else {"username": "admin"}
    return {
        "finishedAt": format_timestamp(now),
        "message": f"successfully synced ({'all tasks run' if is_self_heal else 'no more tasks'})",
        "operation": {"initiatedBy": initiated_by, "retry": {"limit": 5}, "sync": sync},
        "phase": "Succeeded",
        "startedAt": format_timestamp(now - timedelta(seconds=1)),
        "syncResult": result,
    }
