"""argocd, the command line v3.4.8 on the bastion (facts, section Argo CD)."""

import json
from datetime import timedelta

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object, Store
from rke2_acceptance.lab.subjects.argocd import gitops
from rke2_acceptance.lab.subjects.ceph.storage import missed
from rke2_acceptance.lab.subjects.cilium.cli.command import objects
from rke2_acceptance.lab.subjects.secrets.kube_secret import decoded
from rke2_acceptance.lab.tools.call import Call, Options, UsageError

_FATAL = 20
_BUILD = "1a2b3c4"
_LOGGED_OUT = (
    "rpc error: code = Unauthenticated desc = invalid session: token has invalid claims: "
    "token is expired"
)
_SERVER = {"app.kubernetes.io/name": "argocd-server"}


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
    if isinstance(store, str) or (words == "repo list" and not state.logged_in):
        why = json.dumps(store if isinstance(store, str) else _LOGGED_OUT)
        call.complain(f'time="{stamp(call.world.now(call.host))}" level=fatal msg={why}')
        return _FATAL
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


def _row(call: Call, item: Object, *, fresh: bool) -> Object:
    state = call.world.gitops
    status, message = state.connection
    tried = gitops.clock(call.world, "argocd-server-")
    if state.cached or not fresh:
        status, message, tried = "Successful", "", tried - timedelta(minutes=50)
    known: Object = {"attemptedAt": stamp(tried), "message": message, "status": status}
    if state.dateless:
        del known["attemptedAt"]
    return {
        "connectionState": known,
        "repo": decoded(item, "url"),
        "type": decoded(item, "type"),
        "username": decoded(item, "username"),
    }


async def _server(call: Call, options: Options) -> Store | str:
    """The API's objects, if Argo CD's server can be reached; else why not."""
    if "--port-forward" not in options and "--port-forward-namespace" not in options:
        return "Argo CD server address unspecified"
    namespace = options.get("--port-forward-namespace") or "default"
    store = await objects(call, f"/api/v1/namespaces/{namespace}/pods")
    if isinstance(store, str):
        return store
    pods = store.select("Pod", namespace, _SERVER)
    if not any(pod["status"].get("phase") == "Running" for pod in pods):
        selector = ",".join(f"{key}={value}" for key, value in _SERVER.items())
        return f"cannot find ready pod with selector: [{selector}] - use the --port-forward flags"
    return store
