"""The entry point of the simulated cilium CLI v0.19.1 on the bastion."""

from importlib import import_module

from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.kubectl.kubeconfig import open_kubectl_session
from rke2_acceptance.lab.shell.streams import Streams
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, UsageError

_COMMANDS = (("connectivity", "test"), ("hubble", "port-forward"), ("status",))
# This maps a phrase in kubectl's connection errors to the Go client's wording.
_GO_DIAL_ERRORS = {
    "refused": "connect: connection refused",
    "no route": "connect: no route to host",
    "timeout": "i/o timeout",
}


async def cilium(call: Invocation) -> int:
    """Simulate `cilium COMMAND …` by calling `run` in the module of that subcommand."""
    if call.arguments in (("version",), ("version", "--client")):
        await _print_version(call)
        return 0
    for subcommand in _COMMANDS:
        if call.arguments[: len(subcommand)] == subcommand:
            module = import_module(f"{__package__}.{subcommand[0]}")
            return int(await module.run(call, call.arguments[len(subcommand) :]))
    raise UsageError(f'Error: unknown command "{" ".join(call.arguments[:2])}" for "cilium"')


async def _print_version(call: Invocation) -> None:
    """Print the output of `cilium version`."""
    operations = call.world.operations
    version = operations.versions["cilium-cli"]
    call.print_lines(f"cilium-cli: {version} compiled with go1.25.5 on linux/amd64")
    call.print_lines("cilium image (default): v1.18.5\ncilium image (stable): unknown")
    if "--client" not in call.arguments:
        store = await connect_to_object_store(call, "/api/v1/namespaces/kube-system/secrets")
        reason = store if isinstance(store, str) else "release: not found"
        versions = [
            release.app_version
            for release in operations.releases
            if release.name in ("cilium", "rke2-cilium")
        ]
        unknown = f"unknown. Unable to obtain cilium version. Reason: {reason}"
        call.print_lines(
            f"cilium image (running): {versions[0] if versions and reason != store else unknown}"
        )


async def connect_to_object_store(call: Invocation, path: str) -> ObjectStore | str:
    """Return the object store of the API server that KUBECONFIG names.

    If the connection fails, return the error message for a request to `path` instead.
    """
    quiet = Invocation(call.shell, call.argv, Streams())
    api = await open_kubectl_session(quiet, ParsedOptions({}, []))
    if api is not None:
        return call.world.get_host_store(api.host)
    stderr = bytes(quiet.streams.err).decode()
    if "Unauthorized" in stderr:
        return "Unauthorized"
    reason = next((error for phrase, error in _GO_DIAL_ERRORS.items() if phrase in stderr), "EOF")
    address = call.world.layout.api_endpoint
    return f'Get "https://{address}{path}": dial tcp {address}: {reason}'
