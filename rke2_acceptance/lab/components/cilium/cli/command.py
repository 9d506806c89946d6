"""cilium, the command line v0.19.1 on the bastion; each of its commands is a file of its own."""

from importlib import import_module

from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.kubectl.kubeconfig import open_kubectl_session
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.shell.streams import Streams
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, UsageError

_COMMANDS = (("connectivity", "test"), ("hubble", "port-forward"), ("status",))
# What kubectl says of the way to the API, and the same in the words of the Go client.
_GO_DIAL_ERRORS = {
    "refused": "connect: connection refused",
    "no route": "connect: no route to host",
    "timeout": "i/o timeout",
}


async def cilium(call: Invocation) -> int:
    """`cilium COMMAND …`: the file of that command has a function `run(call, arguments)`."""
    if call.arguments in (("version",), ("version", "--client")):
        await _print_version(call)
        return 0
    for words in _COMMANDS:
        if call.arguments[: len(words)] == words:
            file = import_module(f"{__package__}.{words[0]}")
            return int(await file.run(call, call.arguments[len(words) :]))
    raise UsageError(f'Error: unknown command "{" ".join(call.arguments[:2])}" for "cilium"')


async def _print_version(call: Invocation) -> None:
    operations = call.world.operations
    version = operations.versions["cilium-cli"]
    call.print_lines(f"cilium-cli: {version} compiled with go1.25.5 on linux/amd64")
    call.print_lines("cilium image (default): v1.18.5\ncilium image (stable): unknown")
    if "--client" not in call.arguments:
        store = await connect_to_object_store(call, "/api/v1/namespaces/kube-system/secrets")
        why = store if isinstance(store, str) else "release: not found"
        found = [each.app_version for each in operations.releases if each.name == "cilium"]
        unknown = f"unknown. Unable to obtain cilium version. Reason: {why}"
        call.print_lines(
            f"cilium image (running): {found[0] if found and why != store else unknown}"
        )


async def connect_to_object_store(call: Invocation, path: str) -> ObjectStore | str:
    """What the API that KUBECONFIG names has, or why the request for `path` failed."""
    quiet = Invocation(call.shell, call.argv, Streams())
    api = await open_kubectl_session(quiet, ParsedOptions({}, []))
    if api is not None:
        return call.world.get_host_store(api.host)
    said = bytes(quiet.streams.err).decode()
    if "Unauthorized" in said:
        return "Unauthorized"
    why = next((way for word, way in _GO_DIAL_ERRORS.items() if word in said), "EOF")
    address = f"{layout.VIP}:6443"
    return f'Get "https://{address}{path}": dial tcp {address}: {why}'
