"""cilium, the command line v0.19.1 on the bastion; each of its commands is a file of its own."""

from importlib import import_module

from rke2_acceptance.lab.api.objects import Store
from rke2_acceptance.lab.kubectl.kubeconfig import connect
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.shell.streams import Streams
from rke2_acceptance.lab.tools.call import Call, Options, UsageError

_COMMANDS = (("connectivity", "test"), ("hubble", "port-forward"), ("status",))
# What kubectl says of the way to the API, and the same in the words of the Go client.
_WAYS = {
    "refused": "connect: connection refused",
    "no route": "connect: no route to host",
    "timeout": "i/o timeout",
}


async def cilium(call: Call) -> int:
    """`cilium COMMAND …`: the file of that command has a function `run(call, arguments)`."""
    if call.arguments in (("version",), ("version", "--client")):
        await _version(call)
        return 0
    for words in _COMMANDS:
        if call.arguments[: len(words)] == words:
            file = import_module(f"{__package__}.{words[0]}")
            return int(await file.run(call, call.arguments[len(words) :]))
    raise UsageError(f'Error: unknown command "{" ".join(call.arguments[:2])}" for "cilium"')


async def _version(call: Call) -> None:
    operations = call.world.operations
    version = operations.versions["cilium-cli"]
    call.say(f"cilium-cli: {version} compiled with go1.25.5 on linux/amd64")
    call.say("cilium image (default): v1.18.5\ncilium image (stable): unknown")
    if "--client" not in call.arguments:
        store = await objects(call, "/api/v1/namespaces/kube-system/secrets")
        why = store if isinstance(store, str) else "release: not found"
        found = [each.app_version for each in operations.releases if each.name == "cilium"]
        unknown = f"unknown. Unable to obtain cilium version. Reason: {why}"
        call.say(f"cilium image (running): {found[0] if found and why != store else unknown}")


async def objects(call: Call, path: str) -> Store | str:
    """What the API that KUBECONFIG names has, or why the request for `path` failed."""
    quiet = Call(call.shell, call.argv, Streams())
    api = await connect(quiet, Options({}, []))
    if api is not None:
        return call.world.objects_of(api.host)
    said = bytes(quiet.streams.err).decode()
    if "Unauthorized" in said:
        return "Unauthorized"
    why = next((way for word, way in _WAYS.items() if word in said), "EOF")
    address = f"{layout.VIP}:6443"
    return f'Get "https://{address}{path}": dial tcp {address}: {why}'
