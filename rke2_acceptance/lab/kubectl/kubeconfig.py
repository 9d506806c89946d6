"""How kubectl reads its kubeconfig, connects to the API server and authenticates."""

import asyncio
import re
from base64 import b64decode
from dataclasses import dataclass
from urllib.parse import urlsplit

from rke2_acceptance.lab.api.objects import (
    RESOURCE_TYPES_BY_KIND,
    KubeObject,
    ObjectStore,
    find_resource_type,
)
from rke2_acceptance.lab.api.protocol import require_existing_object
from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.model.filesystem import NO_SUCH_FILE, FileError
from rke2_acceptance.lab.model.host import Host, LinkState
from rke2_acceptance.lab.model.pki import ClientIdentity, parse_client_identity
from rke2_acceptance.lab.model.world import TcpOutcome
from rke2_acceptance.lab.shell.streams import Streams
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, UsageError

# kubectl's timeout for API discovery.
_DISCOVERY_TIMEOUT_SECONDS = 32.0
# This maps a phrase in kubectl's connection errors to the Go client's wording.
_GO_DIAL_ERRORS = {
    "refused": "connect: connection refused",
    "no route": "connect: no route to host",
    "timeout": "i/o timeout",
}


class KubectlError(Exception):
    """An error of the real kubectl, with exit status 1. Unmodelled usage is a `UsageError`."""


@dataclass(frozen=True, slots=True)
class KubectlSession:
    """A kubectl run that is connected to the API server on `host` as `client`."""

    call: Invocation
    options: ParsedOptions
    host: Host
    client: ClientIdentity

    @property
    def store(self) -> ObjectStore:
        """Return the object store of the connected API server."""
        return self.call.world.get_host_store(self.host)

    def get_namespace(self, kind: str) -> str:
        """Return the namespace that applies to this kind. An empty string means all."""
        if not RESOURCE_TYPES_BY_KIND[kind].namespaced or "-A" in self.options:
            return ""
        return self.options.get("-n") or "default"

    def get_object(self, kind: str, name: str) -> KubeObject:
        """Return the object named by `NAME` or `KIND/NAME`, or raise a 404 `StatusError`."""
        return require_existing_object(
            self.store, kind, self.get_namespace(kind), strip_kind_prefix(kind, name)
        )

    async def wait_until(self, item: KubeObject, condition: str = "", status: str = "True") -> None:
        """Wait until the object's condition has this status, or without one until it is deleted."""
        while True:
            current = self.store.get_current(item)
            if (
                current
                and condition
                and conditions.get_condition_status(current, condition).lower() == status.lower()
            ):
                return
            if not current and not condition:
                return
            await asyncio.sleep(0.02)


def strip_kind_prefix(kind: str, name: str) -> str:
    """Return the name in `NAME` or `KIND/NAME`."""
    prefix, _, bare_name = name.rpartition("/")
    if prefix and find_resource_type(prefix) != RESOURCE_TYPES_BY_KIND[kind]:
        raise UsageError(f"error: the lab knows this for a {kind} only, not for {name}")
    return bare_name


async def open_kubectl_session(call: Invocation, options: ParsedOptions) -> KubectlSession | None:
    """Connect to the API server and authenticate, or print the error and return None."""
    try:
        if options.get("--kubeconfig") == f"{call.host.data_dir}/agent/kubelet.kubeconfig":
            return _open_kubelet_session(call, options)
        config = _read_kubeconfig(call, options.get("--kubeconfig"))
        server = options.get("-s") or config.get("server", "http://localhost:8080")
        return KubectlSession(
            call, options, await _connect_to_server(call, server), _authenticate(call, config)
        )
    except KubectlError as error:
        call.print_error(str(error))
        return None


def _open_kubelet_session(call: Invocation, options: ParsedOptions) -> KubectlSession:
    """Connect as the node's kubelet, through the load balancer that RKE2 runs on the node."""
    world = call.world
    for server in (call.host, *world.control_planes):
        if server.link is LinkState.UP and world.is_api_ready(server):
            client = ClientIdentity(f"system:node:{call.host.name}", is_valid=True)
            return KubectlSession(call, options, server, client)
    raise KubectlError("Unable to connect to the server: EOF")


def _read_kubeconfig(call: Invocation, explicit_path: str | None) -> dict[str, str]:
    """Return the server URL and client certificate from the kubeconfig, if there is one."""
    path = explicit_path or call.shell.variables.get("KUBECONFIG")
    try:
        text = call.files.read(call.make_absolute(path), call.user).decode() if path else ""
    except FileError as error:
        absent = error.reason == NO_SUCH_FILE
        # kubectl ignores a KUBECONFIG path that does not exist.
        if absent and not explicit_path:
            return {}
        operation = "stat" if absent else f'error loading config file "{path}": open'
        raise KubectlError(f"error: {operation} {path}: {error.reason.lower()}") from None
    return dict(reversed(re.findall(r"(?m)^\s*(server|client-certificate-data):\s*(\S+)", text)))


def _authenticate(call: Invocation, config: dict[str, str]) -> ClientIdentity:
    """Return the identity in the kubeconfig's certificate; raise if missing or invalid."""
    if not (data := config.get("client-certificate-data")):
        call.write("Please enter Username: ")
        raise KubectlError("error: EOF")
    if not (client := parse_client_identity(b64decode(data))).is_valid:
        raise KubectlError("error: You must be logged in to the server (Unauthorized)")
    return client


async def _connect_to_server(call: Invocation, server: str) -> Host:
    """Return the host that serves the API URL, or raise kubectl's connection error."""
    url = urlsplit(server)
    name, port = url.hostname or "localhost", url.port or 443
    address = "127.0.0.1" if name == "localhost" else name
    attempt, endpoint = call.world.connect(call.host, address, port), f"{name}:{port}"
    host = attempt.host if attempt.outcome is TcpOutcome.OPEN else None
    if host and not host.api_hangs:
        return host
    if host or attempt.outcome is TcpOutcome.DROPPED:
        await asyncio.sleep(_DISCOVERY_TIMEOUT_SECONDS)
        message = "net/http: TLS handshake timeout" if host else f"dial tcp {endpoint}: i/o timeout"
        raise KubectlError(f"Unable to connect to the server: {message}")
    reason = "connection refused" if attempt.outcome is TcpOutcome.REFUSED else "no route to host"
    for index in range(5):
        call.print_error(
            f"E{call.world.now(call.host):%m%d %H:%M:%S}.{100000 + index * 731}   12825 "
            'memcache.go:265] "Unhandled Error" err="couldn\'t get current server API group list: '
            f'Get \\"{server}/api?timeout=32s\\": dial tcp {address}:{port}: connect: {reason}"'
        )
    if attempt.outcome is TcpOutcome.REFUSED:
        hint = "did you specify the right host or port?"
        raise KubectlError(f"The connection to the server {endpoint} was refused - {hint}")
    raise KubectlError(f"Unable to connect to the server: dial tcp {endpoint}: connect: {reason}")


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
