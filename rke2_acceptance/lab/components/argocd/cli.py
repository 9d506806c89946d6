"""A simulation of the Argo CD CLI v3.4.8 on the bastion."""

import json
from datetime import timedelta

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, format_timestamp
from rke2_acceptance.lab.components.argocd import gitops, login
from rke2_acceptance.lab.components.argocd.app_commands import run_app_command
from rke2_acceptance.lab.components.argocd.state import get_argocd_namespace
from rke2_acceptance.lab.components.ceph.storage import create_pending_secret
from rke2_acceptance.lab.components.secrets.kube_secret import decode_secret_value
from rke2_acceptance.lab.kubectl.kubeconfig import connect_to_object_store
from rke2_acceptance.lab.tools.call import (
    Invocation,
    ParsedOptions,
    UsageError,
    format_compact_json,
)

_FATAL_EXIT_CODE = 20
_BUILD_COMMIT = "1a2b3c4"
_SESSION_EXPIRED_ERROR = (
    "rpc error: code = Unauthenticated desc = invalid session: token has invalid claims: "
    "token is expired"
)
_BROKEN_PIPE_ERROR = (
    "error copying from remote stream to local connection: readfrom tcp4 "
    "127.0.0.1:44271->127.0.0.1:49390: write tcp4 127.0.0.1:44271->127.0.0.1:49390: "
    "write: broken pipe"
)
_REPO_SERVER_DOWN_ERROR = (
    "Unable to connect to repository: rpc error: code = Unavailable desc = connection error: "
    'desc = "transport: Error while dialing: dial tcp 10.68.0.81:8081: connect: connection refused"'
)
_NO_SYNC_WINDOWS = "ID  STATUS  KIND  SCHEDULE  DURATION  APPLICATIONS  NAMESPACES  CLUSTERS"
_SERVER_LABELS = {"app.kubernetes.io/name": "argocd-server"}
_REPO_SERVER_LABELS = {"app.kubernetes.io/name": "argocd-repo-server"}


async def argocd(call: Invocation) -> int:
    """Simulate the subcommands `version`, `login`, `repo list`, `proj windows` and `app`.

    The supported forms are `version [--short|--client]`, `repo list [--refresh hard] [-o json]`,
    `proj windows list PROJECT`, `app get NAME [--refresh]`, `app manifests NAME`, and
    `login [--username NAME]`, which asks for no password.
    """
    flags = "--short --client --port-forward --insecure"
    value_options = "--port-forward-namespace -o|--output --username"
    is_about_app = list(call.arguments[:2]) in (["app", "get"], ["app", "manifests"])
    if is_about_app:
        flags += " --refresh --show-operation"
        value_options += " --revision --revisions --source-positions"
    else:
        value_options += " --refresh"
    options = call.parse_options(flags, value_options, "unknown flag: {flag}", _FATAL_EXIT_CODE)
    subcommand, state = " ".join(options.positional), call.world.gitops
    lists_windows = subcommand.startswith("proj windows list ")
    if subcommand == "version":
        if "--short" not in options:
            call.record_unsupported("argocd version in full")
        call.print_lines(f"argocd: {state.client_version}+{_BUILD_COMMIT}")
        if "--client" in options:
            return 0
    elif is_about_app and len(options.positional) != 3:
        raise UsageError("Usage: argocd app COMMAND APPNAME [flags]", 1)
    elif subcommand not in {"login", "repo list"} and not (lists_windows or is_about_app):
        raise UsageError(f'Error: unknown command "{subcommand}" for "argocd"', _FATAL_EXIT_CODE)
    store = await _connect_to_server(call, options)
    if isinstance(store, str):
        return _log_fatal(call, store, rc=1)
    if subcommand == "login":
        login.log_in(state)
        user = options.get("--username") or "admin"
        call.print_lines(f"'{user}:login' logged in successfully", "Context 'port-forward' updated")
        return 0
    if subcommand == "repo list" or is_about_app:
        return _run_logged_in(call, options, store)
    server_version = f"argocd-server: {state.server_version}+{_BUILD_COMMIT}"
    call.print_lines(_NO_SYNC_WINDOWS if lists_windows else server_version)
    return 0


def _run_logged_in(call: Invocation, options: ParsedOptions, store: ObjectStore) -> int:
    """Run `repo list` or a subcommand of `app`, which need a login."""
    # The CLI's port-forward often logs this when it closes, also if the call succeeds.
    _log_json(
        call,
        error=_BROKEN_PIPE_ERROR,
        level="error",
        logger="UnhandledError",
        msg="Unhandled Error",
    )
    if not call.world.gitops.logged_in:
        login.record_refusal(call.world.gitops)
        return _log_fatal(call, _SESSION_EXPIRED_ERROR, rc=_FATAL_EXIT_CODE)
    if options.positional[0] == "repo":
        return _list_repositories(call, options, store)
    error = run_app_command(call, options)
    return _log_fatal(call, error, rc=_FATAL_EXIT_CODE) if error else 0


def _list_repositories(call: Invocation, options: ParsedOptions, store: ObjectStore) -> int:
    """Print the result of `argocd repo list`."""
    if "--refresh" in options:
        # Only the gate tests the connection. A check of the login must not create the Secret early.
        namespace = get_argocd_namespace(call.world.layout)
        create_pending_secret(call.world, store, namespace, gitops.REPOSITORY_SECRET)
    if options.get("-o") != "json":
        call.record_unsupported("argocd repo list as a table")
    secrets = store.select(
        "Secret", get_argocd_namespace(call.world.layout), gitops.REPOSITORY_SECRET_LABELS
    )
    rows = [
        _build_repository_row(call, secret, hard_refresh=options.get("--refresh") == "hard")
        for secret in secrets
    ]
    call.print_lines(json.dumps(rows, indent=2))
    return 0


def _log_json(call: Invocation, **fields: str) -> None:
    """Print a JSON log line with these fields and the current time to stderr."""
    call.print_error(
        format_compact_json(fields | {"time": format_timestamp(call.world.now(call.host))})
    )


def _log_fatal(call: Invocation, message: str, *, rc: int) -> int:
    """Log the message at level fatal and return the exit status `rc`."""
    _log_json(call, level="fatal", msg=message)
    return rc


def _build_repository_row(
    call: Invocation, secret: KubeObject, *, hard_refresh: bool
) -> KubeObject:
    """Return the entry that `argocd repo list` prints for a repository Secret."""
    state = call.world.gitops
    status, message = state.connection_state
    if not _has_running_pod(
        call.world.objects, get_argocd_namespace(call.world.layout), _REPO_SERVER_LABELS
    ):
        status, message = "Failed", _REPO_SERVER_DOWN_ERROR
    attempted_at = gitops.get_pod_time(call.world, "argocd-server-")
    if state.connection_cached or not hard_refresh:
        status, message, attempted_at = "Successful", "", attempted_at - timedelta(minutes=50)
    connection_state: KubeObject = {
        "status": status,
        "message": message,
        "attemptedAt": format_timestamp(attempted_at),
    }
    if state.omits_attempt_time:
        del connection_state["attemptedAt"]
    return {
        "repo": decode_secret_value(secret, "url"),
        "connectionState": connection_state,
        "type": decode_secret_value(secret, "type"),
    }


def _has_running_pod(store: ObjectStore, namespace: str, labels: dict[str, str]) -> bool:
    """Return whether a pod with these labels is running in the namespace."""
    pods = store.select("Pod", namespace, labels)
    return any(pod["status"].get("phase") == "Running" for pod in pods)


async def _connect_to_server(call: Invocation, options: ParsedOptions) -> ObjectStore | str:
    """Return the object store if the Argo CD server is reachable, or else an error message."""
    if "--port-forward" not in options and "--port-forward-namespace" not in options:
        return "Argo CD server address unspecified"
    namespace = options.get("--port-forward-namespace") or "default"
    store = await connect_to_object_store(call, f"/api/v1/namespaces/{namespace}/pods")
    if isinstance(store, str):
        return store
    if not _has_running_pod(store, namespace, _SERVER_LABELS):
        selector = ",".join(f"{key}={value}" for key, value in _SERVER_LABELS.items())
        return f"cannot find ready pod with selector: [{selector}] - use the --port-forward flags"
    return store
