"""Faults of Argo CD's repository connection, drift handling, CLI and manifest."""

from datetime import timedelta

from rke2_acceptance.lab.api.objects import format_timestamp
from rke2_acceptance.lab.components.argocd import git, gitops
from rke2_acceptance.lab.components.argocd.manifest import ARGOCD_MANIFEST_PATH
from rke2_acceptance.lab.components.argocd.state import ARGOCD_VERSION
from rke2_acceptance.lab.components.preconditions.bastion import get_checkout_dir
from rke2_acceptance.lab.faults.registry import FaultError, fault
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World

_MANIFEST_VARIANTS = ("absent", "changed", "longer")
_DRIFT_MODES = ("ignored", "not-healed", "not-told")
_HOOK_ANNOTATIONS = {
    "argocd": {git.HOOK: "PreSync"},
    "helm": {git.HELM_HOOK: "pre-install,pre-upgrade"},
    "helm-test": {git.HELM_HOOK: "test"},
}


@fault(
    "gitops-repository", "Argo CD reports this connection `state` and `message` for the repository"
)
def inject_gitops_repository_state(
    world: World,
    *,
    state: str = "Failed",
    message: str = "",
    cached: bool = False,
    dateless: bool = False,
    noticed: bool = False,
) -> None:
    """Set the connection state that the Argo CD server reports for the repository.

    With `cached`, even a hard refresh returns an old, successful result. With `dateless`, the time
    of the last attempt is missing. With `noticed`, the controller has since failed to compare the
    Application, which happens within three minutes on a real cluster.
    """
    world.gitops.connection_state = (state, message)
    world.gitops.connection_cached, world.gitops.omits_attempt_time = cached, dateless
    if noticed:
        error = {"type": "ComparisonError", "message": f"Failed to load target state: {message}"}
        gitops.set_status(world, conditions=[error], sync={"status": "Unknown"})


@fault("gitops-logged-out", "the operator's Argo CD session has expired")
def inject_gitops_logged_out(world: World) -> None:
    """Expire the operator's session token, which is valid for one day."""
    world.gitops.logged_in = False
    world.gitops.operator_renews_login = False


@fault("gitops-login-expired", "the Argo CD session has expired, and is renewed once a run says so")
def inject_gitops_login_expired(world: World) -> None:
    """Expire the session. After a run has noticed, the operator logs in when phase G starts."""
    world.gitops.logged_in = False
    world.gitops.operator_renews_login = True


@fault(
    "gitops-stalled", "Argo CD's controller has stopped reconciling, although its pod looks healthy"
)
def inject_gitops_stalled(world: World) -> None:
    """Leave the Application with the status that the controller wrote an hour ago."""
    world.gitops.reconciles = False
    gitops.set_status(world, reconciledAt=format_timestamp(world.now() - timedelta(hours=1)))


@fault("gitops-version", "the Argo CD client or server has a different version")
def inject_gitops_version(
    world: World, client: str = ARGOCD_VERSION, server: str = ARGOCD_VERSION
) -> None:
    """Set the client and server versions, which are given without a build suffix."""
    world.gitops.client_version, world.gitops.server_version = client, server


@fault("gitops-manages", "Git manages a ConfigMap in namespace platform")
def add_managed_configmap(world: World) -> None:
    """Add a ConfigMap that Argo CD manages, as if the first workload had been deployed."""
    if world.phase.has_reached(Phase.G):
        gitops.add_tracked_configmap(world)


@fault("gitops-child-application", "the root Application has a child, which manages a ConfigMap")
def add_child_application(world: World, name: str = "web") -> None:
    """Deploy the first workload as a child Application that heals itself."""
    if world.phase.has_reached(Phase.G):
        gitops.add_child_application(world, name)


@fault("gitops-drift-check", "a child Application manages only the ConfigMap that G.9 edits")
def add_drift_check(world: World) -> None:
    """Add the Application and the ConfigMap `drift-check`, beside any earlier workload."""
    if world.phase.has_reached(Phase.G):
        gitops.add_child_application(world, gitops.DRIFT_CHECK, gitops.DRIFT_CHECK)


@fault("gitops-workload", "Git manages a Deployment and its Service beside the ConfigMap")
def add_managed_workload(world: World, name: str = "web") -> None:
    """Add the workload beside the ConfigMap `drift-check` if that exists, or else `settings`."""
    if world.phase.has_reached(Phase.G):
        gitops.add_workload(world, name)


@fault("gitops-new-commit", "Git has a new commit that changes no object")
def inject_gitops_new_commit(world: World) -> None:
    """Push a commit, with which every Application has since been compared."""
    gitops.push_commit(world, is_polled=True)


@fault("gitops-hook", f"a new commit adds a hook of the kind {', '.join(_HOOK_ANNOTATIONS)}")
def inject_gitops_hook(
    world: World, kind: str = "argocd", name: str = "db-migrate", *, polled: bool = True
) -> None:
    """Add a hook beside the managed ConfigMap. No Application shows it until it has run.

    Unless `polled` is set, Argo CD finds the commit only with a refresh or the next drift.
    """
    if kind not in _HOOK_ANNOTATIONS:
        raise FaultError(f"`kind` is one of {', '.join(_HOOK_ANNOTATIONS)}, not `{kind}`")
    gitops.push_hook(world, name, _HOOK_ANNOTATIONS[kind], is_polled=polled)


@fault("gitops-drift", f"drift is {', '.join(_DRIFT_MODES)}")
def inject_gitops_drift(world: World, how: str) -> None:
    """Make Argo CD mishandle drift.

    With `ignored` it does not detect the drift, with `not-healed` it detects but does not correct
    it, and with `not-told` it corrects it without recording a sync.
    """
    if how not in _DRIFT_MODES:
        raise FaultError(f"`how` is one of {', '.join(_DRIFT_MODES)}, not `{how}`")
    world.gitops.detects_drift = how != "ignored"
    world.gitops.self_heals = how == "not-told"
    world.gitops.records_sync = False


@fault("gitops-manifest", f"the pinned manifest on ops01 is {', '.join(_MANIFEST_VARIANTS)}")
def inject_gitops_manifest(world: World, how: str = "changed") -> None:
    """Remove the pinned manifest, or make it differ from the reviewed one."""
    if how not in _MANIFEST_VARIANTS:
        raise FaultError(f"`how` is one of {', '.join(_MANIFEST_VARIANTS)}, not `{how}`")
    files, path = world.bastion.files, f"{get_checkout_dir(world)}/{ARGOCD_MANIFEST_PATH}"
    if not files.exists(path):
        return
    if how == "absent":
        files.remove(path)
        return
    appended = "# changed\n" if how == "changed" else "---\napiVersion: v1\nkind: Secret\n"
    files.add_file(path, files.read(path) + appended.encode())
