"""Faults of Argo CD: its repository, what it does about drift, its command line, its manifest."""

from datetime import timedelta

from rke2_acceptance.lab.api.builders import format_timestamp
from rke2_acceptance.lab.components.argocd import gitops
from rke2_acceptance.lab.components.argocd.manifest import ARGOCD_MANIFEST_PATH
from rke2_acceptance.lab.components.argocd.state import ARGOCD_VERSION
from rke2_acceptance.lab.components.preconditions.bastion import CHECKOUT_DIR
from rke2_acceptance.lab.faults.registry import FaultError, fault
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World

_MANIFEST_VARIANTS = ("absent", "changed", "longer")
_DRIFT_MODES = ("ignored", "not-healed", "not-told")


@fault("gitops-repository", "the server says of the repository: `state`, `message`; or of long ago")
def inject_gitops_repository_state(
    world: World,
    *,
    state: str = "Failed",
    message: str = "",
    cached: bool = False,
    dateless: bool = False,
    noticed: bool = False,
) -> None:
    """`cached`: even a hard refresh does not try it anew. `dateless`: nobody knows when it did.

    With `noticed`, the controller has failed to compare the Application since. On a real cluster
    that happens within three minutes.
    """
    world.gitops.connection_state = (state, message)
    world.gitops.connection_cached, world.gitops.omits_attempt_time = cached, dateless
    if noticed:
        error = {"type": "ComparisonError", "message": f"Failed to load target state: {message}"}
        gitops.set_status(world, conditions=[error], sync={"status": "Unknown"})


@fault("gitops-logged-out", "the operator's session with Argo CD is over")
def inject_gitops_logged_out(world: World) -> None:
    """The token lives a day."""
    world.gitops.logged_in = False


@fault("gitops-stalled", "Argo CD's controller compares nothing any more; its pod looks healthy")
def inject_gitops_stalled(world: World) -> None:
    """Leave the Application with the status that the controller wrote an hour ago."""
    world.gitops.reconciles = False
    gitops.set_status(world, reconciledAt=format_timestamp(world.now() - timedelta(hours=1)))


@fault("gitops-version", "client or server of Argo CD is of another version")
def inject_gitops_version(
    world: World, client: str = ARGOCD_VERSION, server: str = ARGOCD_VERSION
) -> None:
    """Without their build."""
    world.gitops.client_version, world.gitops.server_version = client, server


@fault("gitops-manages", "Git manages a ConfigMap in namespace platform")
def add_managed_configmap(world: World) -> None:
    """The first workload has landed."""
    if world.phase.has_reached(Phase.G):
        gitops.add_tracked_configmap(world)


@fault("gitops-new-commit", "Git has a new commit, so that the next self-heal is a full sync")
def inject_gitops_new_commit(world: World) -> None:
    """Such a sync has no `operation.sync.resources`."""
    world.gitops.has_new_commit = True


@fault("gitops-drift", f"drift is {', '.join(_DRIFT_MODES)}")
def inject_gitops_drift(world: World, how: str) -> None:
    """Not compared; seen and left alone; or healed without a sync of its own."""
    if how not in _DRIFT_MODES:
        raise FaultError(f"`how` is one of {', '.join(_DRIFT_MODES)}, not `{how}`")
    world.gitops.detects_drift = how != "ignored"
    world.gitops.self_heals = how == "not-told"
    world.gitops.records_sync = False


@fault("gitops-manifest", f"the pinned manifest on ops01 is {', '.join(_MANIFEST_VARIANTS)}")
def inject_gitops_manifest(world: World, how: str = "changed") -> None:
    """Not there, or not the reviewed one."""
    if how not in _MANIFEST_VARIANTS:
        raise FaultError(f"`how` is one of {', '.join(_MANIFEST_VARIANTS)}, not `{how}`")
    files, path = world.bastion.files, f"{CHECKOUT_DIR}/{ARGOCD_MANIFEST_PATH}"
    if not files.exists(path):
        return
    if how == "absent":
        files.remove(path)
        return
    more = "# changed\n" if how == "changed" else "---\napiVersion: v1\nkind: Secret\n"
    files.add_file(path, files.read(path) + more.encode())
