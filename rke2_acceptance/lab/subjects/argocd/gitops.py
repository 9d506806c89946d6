"""Argo CD in the lab: the root Application, what registers its repository, and self-heal."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.lab.api.kinds import new, stamp
from rke2_acceptance.lab.api.objects import Object, copied, key_of, merged
from rke2_acceptance.lab.cluster.work import soon
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.subjects.argocd.manifest import MANIFEST, sha256, text
from rke2_acceptance.lab.subjects.preconditions.bastion import CHECKOUT
from rke2_acceptance.lab.subjects.preconditions.checkouts import infrastructure
from rke2_acceptance.lab.subjects.secrets.kube_secret import base64, secret

if TYPE_CHECKING:
    from datetime import datetime

    from rke2_acceptance.lab.model.world import World

NAMESPACE: Final = "argocd"
ROOT: Final = "root"
TARGET: Final = "platform"
REPOSITORY: Final = {"argocd.argoproj.io/secret-type": "repository"}
URL: Final = "https://github.com/wetopi-platform/infrastructure.git"
SECRET: Final = "repo-infra-https"  # noqa: S105 a name
ADMIN: Final = "argocd-initial-admin-secret"
VERSION: Final = "v3.4.8"
NAMES: Final = {
    "infrastructure_repository": URL,
    "argocd_namespace": NAMESPACE,
    "argocd_repository_secret": SECRET,
    "argocd_application": ROOT,
    "argocd_project": "platform",
    "argocd_path": "kubernetes/platform",
    "argocd_revision": "main",
    "argocd_target_namespace": TARGET,
    "argocd_manifest_sha256": sha256(),
}
"""As the inventory calls them."""

_CONTROLLER: Final = "argocd-application-controller-0"
_SOURCE: Final = {"path": "kubernetes/platform", "repoURL": URL, "targetRevision": "main"}
_SETTINGS: Final = ("ConfigMap", TARGET, "settings")
_ROW: Final = {"kind": "ConfigMap", "name": "settings", "namespace": TARGET, "version": "v1"}
_APPLIED: Final = {"group": "", "hookPhase": "Running", "status": "Synced", "version": "v1"}
_HEALED: Final = _APPLIED | _ROW | {"message": "configmap/settings configured", "syncPhase": "Sync"}
_NAMESPACE_CREATED: Final = _APPLIED | {
    "kind": "Namespace",
    "message": f"namespace/{TARGET} created",
    "name": TARGET,
    "namespace": "",
    "syncPhase": "PreSync",
}


@dataclass(slots=True)
class GitOps:
    """What Argo CD does, and what goes wrong with it."""

    # What Git says of the ConfigMap, if it manages it.
    tracked: Object = field(default_factory=dict)
    client: str = VERSION  # versions, without their build
    server: str = VERSION
    logged_in: bool = True  # the operator has a session that counts
    # What the server says of the repository: state and message.
    connection: tuple[str, str] = ("Successful", "")
    cached: bool = False  # it says so without having tried, as of long ago
    dateless: bool = False  # it does not say when it tried
    compares: bool = True  # the controller compares cluster and Git
    notices: bool = True  # it sees what differs
    heals: bool = True  # what drifts is brought back
    tells: bool = True  # of what it brought back, by a sync of its own
    new_commit: bool = False  # Git has moved on since the last sync, so a self-heal is a full sync


def prepare(world: World) -> None:
    """What there is of it at the world's phase."""
    if world.phase.reached(Phase.E):
        # The checkout is cloned then, and has the manifest since long.
        world.bastion.files.file(f"{CHECKOUT}/{MANIFEST}", text().encode(), owner=layout.USER)
    if not world.phase.reached(Phase.G):
        return
    world.bastion.files.binary("/usr/local/bin/argocd", "argocd")
    store = world.objects
    store.put(secret(world, NAMESPACE, ADMIN, {"password": "bGFiLW9ubHktbm8tcGFzc3dvcmQ="}))
    login = {"username": base64("box-daxter"), "password": base64("lab-only-no-token-at-all")}
    data = {"type": base64("git"), "url": base64(URL), **login}
    credential = secret(world, NAMESPACE, SECRET, data)
    credential["metadata"]["labels"] = dict(REPOSITORY)
    world.storage.awaited[NAMESPACE, SECRET] = credential
    store.put(_application(world))
    store.views["Application"] = partial(_bring_up_to_date, world)


def track(world: World) -> None:
    """Git manages a ConfigMap from now on."""
    item = new(*_SETTINGS, world.seed.born, world.seed.uuid("configmap", TARGET, "settings"))
    item["metadata"] |= {
        "annotations": {"argocd.argoproj.io/tracking-id": f"{ROOT}:/ConfigMap:{TARGET}/settings"},
        "labels": {"app.kubernetes.io/part-of": "platform"},
    }
    item["data"] = {"region": "gra", "tier": "platform"}
    world.gitops.tracked = copied(item)
    world.objects.put(item)
    _say(world, resources=[_ROW | {"status": "Synced"}])


def _resources(world: World, status: str) -> list[Object]:
    """Return the Application's resources, with this status for the tracked ConfigMap."""
    application = world.objects.peek("Application", NAMESPACE, ROOT) or {}
    rows = application.get("status", {}).get("resources", [])
    return [row | {"status": status} if _ROW.items() <= row.items() else row for row in rows]


def begin(world: World) -> None:
    """Compare from now on."""
    world.objects.watch(partial(_notice, world))


def _notice(world: World, before: Object | None, after: Object | None) -> None:
    item, state = after or before, world.gitops
    watches = state.tracked and state.compares and state.notices
    if watches and item and key_of(item) == _SETTINGS and _drifted(world):
        soon(world, world.pace.compare, _compare)


def _drifted(world: World) -> bool:
    there = world.objects.peek(*_SETTINGS)
    return there is None or there != _desired(world, there)


def _desired(world: World, there: Object) -> Object:
    """Git's content and labels; the other metadata are the cluster's."""
    wanted: Object = copied(world.gitops.tracked)
    return wanted | {"metadata": there["metadata"] | {"labels": wanted["metadata"]["labels"]}}


def _compare(world: World) -> None:
    if not _drifted(world):
        return
    _say(world, resources=_resources(world, "OutOfSync"), sync={"status": "OutOfSync"})
    if world.gitops.heals:
        if world.gitops.tells:
            _begin_sync(world)
        soon(world, world.pace.heal, _heal)


def _begin_sync(world: World) -> None:
    """Argo CD keeps `operation` on the Application until the sync has ended."""
    running = {"phase": "Running", "finishedAt": None, "message": None, "syncResult": None}
    state = _operation(world, heals=True) | running
    _change(world, {"status": {"operationState": None}})
    _change(world, {"operation": state["operation"], "status": {"operationState": state}})


def _heal(world: World) -> None:
    if (there := world.objects.peek(*_SETTINGS)) is None:
        uid = world.seed.uuid("ConfigMap", "settings", world.next_serial())
        there = merged(world.gitops.tracked, {"metadata": {"uid": uid}})
    world.objects.put(_desired(world, there))
    if world.gitops.tells:
        _change(
            world, {"operation": None, "status": {"operationState": _operation(world, heals=True)}}
        )
        world.gitops.new_commit = False
    _say(world, resources=_resources(world, "Synced"), sync={"status": "Synced"})


def _say(world: World, **status: object) -> None:
    _change(world, {"status": status})


def _change(world: World, patch: Object) -> None:
    if world.objects.peek("Application", NAMESPACE, ROOT) is not None:
        world.objects.merge("Application", NAMESPACE, ROOT, patch)
        world.timeline.changed()


def _bring_up_to_date(world: World, item: Object) -> None:
    """A controller that lives compares all the time, with what the Application says now."""
    pod = world.objects.peek("Pod", NAMESPACE, _CONTROLLER)
    lives = pod is not None and pod["status"].get("phase") == "Running"
    if item["metadata"]["name"] == ROOT and "status" in item and world.gitops.compares and lives:
        item["status"]["reconciledAt"] = stamp(clock(world, _CONTROLLER))
        source = item.get("spec", {}).get("source")
        if source and "sync" in item["status"]:
            item["status"]["sync"]["comparedTo"] = {"source": copied(source)}


def clock(world: World, name: str) -> datetime:
    """The time on the node on which pods of that name run: what they write has that time."""
    for pod in world.objects.each("Pod", NAMESPACE):
        if pod["metadata"]["name"].startswith(name):
            return world.now(world.hosts.get(pod["spec"].get("nodeName", "")))
    return world.now()


def _application(world: World) -> Object:
    born, uid = world.seed.born, world.seed.uuid("application", ROOT)
    revision = {"revision": infrastructure().commits[-1]}
    first = {"deployedAt": stamp(born), "id": 0, "initiatedBy": {"automated": True}}
    automated = {"prune": True, "selfHeal": True}
    return new("Application", NAMESPACE, ROOT, born, uid, generation=1) | {
        "spec": {
            "destination": {"namespace": TARGET, "server": "https://kubernetes.default.svc"},
            "project": "platform",
            "source": dict(_SOURCE),
            "syncPolicy": {"automated": automated, "syncOptions": ["CreateNamespace=true"]},
        },
        "status": {
            "controllerNamespace": NAMESPACE,
            "health": {"status": "Healthy"},
            "history": [first | revision],
            "operationState": _operation(world, heals=False),
            "reconciledAt": stamp(born),
            "sourceType": "Directory",
            "sync": revision | {"status": "Synced"},
        },
    }


def _operation(world: World, *, heals: bool) -> Object:
    now, revision = clock(world, _CONTROLLER), infrastructure().commits[-1]
    now -= timedelta(minutes=0 if heals else 5)
    sync: Object = {"prune": True, "revision": revision}
    result: Object = {"revision": revision, "source": dict(_SOURCE)}
    result["resources"] = [_HEALED if heals else _NAMESPACE_CREATED]
    if heals and not world.gitops.new_commit:
        sync["resources"] = [{"kind": _ROW["kind"], "name": _ROW["name"]}]
    by = {"automated": True} if heals else {"username": "admin"}
    return {
        "finishedAt": stamp(now),
        "message": f"successfully synced ({'all tasks run' if heals else 'no more tasks'})",
        "operation": {"initiatedBy": by, "retry": {"limit": 5}, "sync": sync},
        "phase": "Succeeded",
        "startedAt": stamp(now - timedelta(seconds=1)),
        "syncResult": result,
    }
