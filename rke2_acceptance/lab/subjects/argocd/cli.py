"""argocd, the command line v3.4.8 on the bastion (facts, section Argo CD)."""

import json
from datetime import timedelta

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object, Store
from rke2_acceptance.lab.subjects.argocd import gitops
from rke2_acceptance.lab.subjects.ceph.storage import missed
from rke2_acceptance.lab.subjects.cilium.cli.command import objects
from rke2_acceptance.lab.subjects.imitation import compact
from rke2_acceptance.lab.subjects.secrets.kube_secret import decoded
from rke2_acceptance.lab.tools.call import Call, Options, UsageError

_FATAL = 20
_BUILD = "1a2b3c4"
_LOGGED_OUT = (
    "rpc error: code = Unauthenticated desc = invalid session: token has invalid claims: "
    "token is expired"
)
_BROKEN_PIPE = (
    "error copying from remote stream to local connection: readfrom tcp4 "
    "127.0.0.1:44271->127.0.0.1:49390: write tcp4 127.0.0.1:44271->127.0.0.1:49390: "
    "write: broken pipe"
)
_REPO_SERVER_DOWN = (
    "Unable to connect to repository: rpc error: code = Unavailable desc = connection error: "
    'desc = "transport: Error while dialing: dial tcp 10.68.0.81:8081: connect: connection refused"'
)
_SERVER = {"app.kubernetes.io/name": "argocd-server"}
_REPO_SERVER = {"app.kubernetes.io/name": "argocd-repo-server"}


async def argocd(call: Call) -> int:
    """`argocd version [--short|--client]`, `argocd repo list [--refresh hard] [-o json]`."""
    flags, refuse = "--short --client --port-forward --insecure", "unknown flag: {flag}"
    options = call.options(flags, "--port-forward-namespace -o|--output --refresh", refuse, _FATAL)
    words, state = " ".join(options.rest), call.world.gitops
    if words == "version":
        if "--short" not in options:
            call.mystery("argocd version in full")
        call.say(f"argocd: {state.client}+{_BUILD}")
        if "--client" in options:
            return 0
    elif words != "repo list":
        raise UsageError(f'Error: unknown command "{words}" for "argocd"', _FATAL)
    store = await _server(call, options)
    if isinstance(store, str):
        return _fatal(call, store, rc=1)
    if words == "repo list":
        # The CLI's port-forward often logs this when it closes, also if the call succeeds.
        _log(
            call, error=_BROKEN_PIPE, level="error", logger="UnhandledError", msg="Unhandled Error"
        )
        if not state.logged_in:
            return _fatal(call, _LOGGED_OUT, rc=_FATAL)
    if words == "version":
        call.say(f"argocd-server: {state.server}+{_BUILD}")
        return 0
    missed(call.world, store, gitops.NAMESPACE, gitops.SECRET)
    if options.get("-o") != "json":
        call.mystery("argocd repo list as a table")
    secrets = store.select("Secret", gitops.NAMESPACE, gitops.REPOSITORY)
    rows = [_row(call, item, fresh=options.get("--refresh") == "hard") for item in secrets]
    call.say(json.dumps(rows, indent=2))
    return 0


def _log(call: Call, **fields: str) -> None:
    call.complain(compact(fields | {"time": stamp(call.world.now(call.host))}))


def _fatal(call: Call, message: str, *, rc: int) -> int:
    _log(call, level="fatal", msg=message)
    return rc


def _row(call: Call, item: Object, *, fresh: bool) -> Object:
    state = call.world.gitops
    status, message = state.connection
    if not _runs(call.world.objects, gitops.NAMESPACE, _REPO_SERVER):
        status, message = "Failed", _REPO_SERVER_DOWN
    tried = gitops.clock(call.world, "argocd-server-")
    if state.cached or not fresh:
        status, message, tried = "Successful", "", tried - timedelta(minutes=50)
    known: Object = {"status": status, "message": message, "attemptedAt": stamp(tried)}
    if state.dateless:
        del known["attemptedAt"]
    return {"repo": decoded(item, "url"), "connectionState": known, "type": decoded(item, "type")}


def _runs(store: Store, namespace: str, labels: dict[str, str]) -> bool:
    pods = store.select("Pod", namespace, labels)
    return any(pod["status"].get("phase") == "Running" for pod in pods)


async def _server(call: Call, options: Options) -> Store | str:
    """The API's objects, if Argo CD's server can be reached; else why not."""
    if "--port-forward" not in options and "--port-forward-namespace" not in options:
        return "Argo CD server address unspecified"
    namespace = options.get("--port-forward-namespace") or "default"
    store = await objects(call, f"/api/v1/namespaces/{namespace}/pods")
    if isinstance(store, str):
        return store
    if not _runs(store, namespace, _SERVER):
        selector = ",".join(f"{key}={value}" for key, value in _SERVER.items())
        return f"cannot find ready pod with selector: [{selector}] - use the --port-forward flags"
    return store
