"""A simulation of Argo CD: its Applications, their objects and its repository Secret."""

from datetime import datetime, timedelta
from functools import partial
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.api.objects import (
    UNMANAGED_ANNOTATION,
    KubeObject,
    apply_merge_patch,
    build_object,
    copy_json,
    format_timestamp,
    get_object_key,
)
from rke2_acceptance.lab.components.argocd import git
from rke2_acceptance.lab.components.argocd.manifest import (
    ARGOCD_MANIFEST_PATH,
    build_argocd_manifest,
    get_manifest_sha256,
)
from rke2_acceptance.lab.components.argocd.state import NAMESPACE, Hook, get_argocd_namespace
from rke2_acceptance.lab.components.preconditions.bastion import get_checkout_dir
from rke2_acceptance.lab.components.preconditions.checkouts import build_infrastructure_history
from rke2_acceptance.lab.components.secrets.kube_secret import build_secret, encode_base64
from rke2_acceptance.lab.model.phase import Phase
lazy from rke2_acceptance.lab.model.world import World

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
DRIFT_CHECK: Final = "drift-check"
"""The name of the ConfigMap that the drift drill edits, and of its Application."""
_SETTINGS: Final = "settings"
_NAMESPACE_SYNC_RESULT: Final = {
    "group": "",
    "hookPhase": "Running",
    "status": "Synced",
    "version": "v1",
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


def _build_configmap_row(name: str) -> KubeObject:
    """Return the row with which an Application's status lists a ConfigMap that is Synced."""
    row = {"version": "v1", "kind": "ConfigMap", "namespace": TARGET_NAMESPACE, "name": name}
    return row | {"status": "Synced"}


def _get_owner_key(
    world: World, names: tuple[str, ...] = (DRIFT_CHECK, _SETTINGS)
) -> tuple[str, str, str]:
    """Return the key of the Application that lists the first of these ConfigMaps, or the root's."""
    for name in names:
        for application in world.objects.iterate("Application", get_argocd_namespace(world.layout)):
            keys = map(git.get_row_key, git.list_rows(application))
            if ("ConfigMap", TARGET_NAMESPACE, name) in keys:
                return get_object_key(application)
    return _get_root_key(world)


def add_child_application(world: World, name: str, configmap: str = _SETTINGS) -> None:
    """Give the root Application a child Application, which manages a ConfigMap."""
    child = _build_child_application(world, name)
    child["status"]["resources"] = [_build_configmap_row(configmap)]
    world.objects.put(child)
    row = {
        "group": "argoproj.io",
        "version": "v1alpha1",
        "kind": "Application",
        "namespace": get_argocd_namespace(world.layout),
        "name": name,
        "status": "Synced",
    }
    rows = git.list_rows(world.objects.peek(*_get_root_key(world)) or {})
    set_status(world, resources=[*rows, row])
    add_tracked_configmap(world, configmap)


def _build_child_application(world: World, name: str) -> KubeObject:
    """Build an Application like the root, which has been synced from a directory of its own."""
    child = _build_application(world)
    child["metadata"] |= {"name": name, "uid": world.seed.derive_uuid("application", name)}
    child["spec"]["source"]["path"] = f"kubernetes/apps/{name}"
    child["status"]["operationState"]["syncResult"]["source"] = dict(child["spec"]["source"])
    return child


def complete_sketched_applications(world: World) -> None:
    """Give a source and a first sync to each Synced Application that a scenario has left without.

    Argo CD cannot report an Application as Synced unless it has a source.
    """
    for item in world.objects.select("Application", get_argocd_namespace(world.layout)):
        is_synced = item.get("status", {}).get("sync", {}).get("status") == "Synced"
        if is_synced and not item.get("spec", {}).keys() & {"source", "sources"}:
            defaults = _build_child_application(world, item["metadata"]["name"])
            world.objects.put(apply_merge_patch(defaults, item))


def push_commit(world: World, *, is_polled: bool) -> str:
    """Move the branch without changing an object, so that no Application is synced again."""
    revision = git.push_commit(world)
    if is_polled:
        for item in world.objects.select("Application", get_argocd_namespace(world.layout)):
            git.poll(world, item)
    return revision


def push_hook(world: World, name: str, annotations: dict[str, str], *, is_polled: bool) -> None:
    """Push a commit that adds a Job with these annotations beside the tracked ConfigMap."""
    row = {"group": "batch", "kind": "Job", "namespace": TARGET_NAMESPACE, "name": name}
    _, _, owner = _get_owner_key(world)
    revision = push_commit(world, is_polled=is_polled)
    world.gitops.hooks.append(Hook(owner, git.build_manifest(row, annotations), revision))


def _get_head_revision(world: World) -> str:
    """Return the commit that the Applications' branch points to."""
    first_sync = build_infrastructure_history(world.layout).commits[-1]
    return [first_sync, *world.gitops.pushed_revisions][-1]


def add_tracked_configmap(world: World, name: str = _SETTINGS) -> None:
    """Create a ConfigMap that the root Application manages, unless a child already lists it."""
    owner = _get_owner_key(world, (name,))
    uid = world.seed.derive_uuid("configmap", TARGET_NAMESPACE, name)
    item = build_object("ConfigMap", TARGET_NAMESPACE, name, world.seed.created_at, uid)
    item["metadata"] |= {
        "annotations": {
            "argocd.argoproj.io/tracking-id": f"{owner[2]}:/ConfigMap:{TARGET_NAMESPACE}/{name}"
        },
        "labels": {"app.kubernetes.io/part-of": "platform"},
    }
    item["data"] = {"region": "gra", "tier": "platform"}
    git.commit_object(world, item)
    world.objects.put(item)
    patch_application(world, owner, {"status": {"resources": [_build_configmap_row(name)]}})


def add_workload(world: World, name: str) -> None:
    """Add a Deployment and its Service to the Application that manages the tracked ConfigMap."""
    labels = {"app": name}
    container = {"name": "main", "image": f"registry.example.com/{name}:1"}
    specs: dict[str, KubeObject] = {
        "Deployment": {
            "replicas": 1,
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
        },
        "Service": {"ports": [{"port": 80, "targetPort": 8080}], "selector": labels},
    }
    rows = list(git.list_rows(world.objects.peek(*_get_owner_key(world)) or {}))
    for kind, spec in specs.items():
        key = (kind, TARGET_NAMESPACE, name)
        item = build_object(*key, world.seed.created_at, world.seed.derive_uuid(*key))
        item["metadata"]["annotations"] = {UNMANAGED_ANNOTATION: "true"}
        item["spec"] = spec
        git.commit_object(world, item)
        world.objects.put(item)
        row = _build_configmap_row(name) | {"kind": kind}
        rows.append(row | {"group": "apps"} if kind == "Deployment" else row)
    patch_application(world, _get_owner_key(world), {"status": {"resources": rows}})


def set_status(world: World, **status: object) -> None:
    """Change these fields of the root Application's status."""
    patch_application(world, _get_root_key(world), {"status": status})


def patch_application(world: World, key: tuple[str, str, str], patch: KubeObject) -> None:
    """Merge the patch into an Application, if that exists."""
    if world.objects.peek(*key) is not None:
        world.objects.merge(*key, patch)
        world.timeline.notify_watchers()


def _refresh_application_status(world: World, application: KubeObject) -> None:
    """Update the reconciliation time and the compared source when the Application is read.

    A running controller reconciles continuously, against the current spec.
    """
    # A scenario may give any other Application a time of its own, to make its status stale.
    compared_at = application.get("status", {}).get("reconciledAt")
    owners = {_get_owner_key(world, (name,)) for name in (DRIFT_CHECK, _SETTINGS)}
    is_main = get_object_key(application) in {_get_root_key(world), *owners}
    is_followed = is_main or compared_at == format_timestamp(world.seed.created_at)
    if is_followed and "status" in application and is_controller_working(world):
        application["status"]["reconciledAt"] = format_timestamp(get_controller_time(world))
        source = application.get("spec", {}).get("source")
        if source and "sync" in application["status"]:
            application["status"]["sync"]["comparedTo"] = {"source": copy_json(source)}


def is_controller_working(world: World) -> bool:
    """Return whether the application controller runs and compares Applications with Git."""
    pod = world.objects.peek("Pod", get_argocd_namespace(world.layout), _CONTROLLER_POD)
    return world.gitops.reconciles and pod is not None and pod["status"].get("phase") == "Running"


def get_controller_time(world: World) -> datetime:
    """Return the time by the application controller's clock."""
    return get_pod_time(world, _CONTROLLER_POD)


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
            "operationState": _build_first_sync(world),
            "reconciledAt": format_timestamp(created_at),
            "sourceType": "Directory",
            "sync": {"revision": _get_head_revision(world), "status": "Synced"},
        },
    }


def _build_first_sync(world: World) -> KubeObject:
    """Return the `operationState` of the first sync, which the operator has started."""
    finished = get_controller_time(world) - timedelta(minutes=5)
    revision = build_infrastructure_history(world.layout).commits[-1]
    sync = {"prune": True, "revision": revision}
    return {
        "finishedAt": format_timestamp(finished),
        "message": "successfully synced (no more tasks)",
        "operation": {"initiatedBy": {"username": "admin"}, "retry": {"limit": 5}, "sync": sync},
        "phase": "Succeeded",
        "startedAt": format_timestamp(finished - timedelta(seconds=1)),
        "syncResult": {
            "revision": revision,
            "source": dict(_APPLICATION_SOURCE),
            "resources": [_NAMESPACE_SYNC_RESULT],
        },
    }
