"""How kubectl finds its API server: kubeconfig, certificate, connection, and what may go wrong."""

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
from rke2_acceptance.lab.api.responses import require_existing_object
from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.model.filesystem import NO_SUCH_FILE, FileError
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.pki import ClientIdentity, parse_client_identity
from rke2_acceptance.lab.model.world import TcpOutcome
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, UsageError

# kubectl's own time-out for finding out what the server offers.
_DISCOVERY_TIMEOUT_SECONDS = 32.0


class KubectlError(Exception):
    """What the real kubectl says before it ends with 1; a gap of the lab is a `UsageError`."""


@dataclass(frozen=True, slots=True)
class KubectlSession:
    """One run that has reached the API server on `host`, which takes it for `client`."""

    call: Invocation
    options: ParsedOptions
    host: Host
    client: ClientIdentity

    @property
    def store(self) -> ObjectStore:
        """The objects as that server has them."""
        return self.call.world.get_host_store(self.host)

    def get_namespace(self, kind: str) -> str:
        """Where objects of that kind are meant; empty is everywhere."""
        if not RESOURCE_TYPES_BY_KIND[kind].namespaced or "-A" in self.options:
            return ""
        return self.options.get("-n") or "default"

    def get_object(self, kind: str, name: str) -> KubeObject:
        """The object that `NAME` or `KIND/NAME` means."""
        return require_existing_object(
            self.store, kind, self.get_namespace(kind), strip_kind_prefix(kind, name)
        )

    async def wait_until(self, item: KubeObject, condition: str = "", status: str = "True") -> None:
        """Wait until the object's condition has that status; without one, until it is no more."""
        while True:
            now = self.store.get_current(item)
            if (
                now
                and condition
                and conditions.get_condition_status(now, condition).lower() == status.lower()
            ):
                return
            if not now and not condition:
                return
            await asyncio.sleep(0.02)


def strip_kind_prefix(kind: str, name: str) -> str:
    """The name in `NAME` or `KIND/NAME`."""
    prefix, _, own = name.rpartition("/")
    if prefix and find_resource_type(prefix) != RESOURCE_TYPES_BY_KIND[kind]:
        raise UsageError(f"error: the lab knows this for a {kind} only, not for {name}")
    return own


async def open_kubectl_session(call: Invocation, options: ParsedOptions) -> KubectlSession | None:
    """Reach the API server and authenticate; None when that fails, with kubectl's complaint."""
    try:
        config = _read_kubeconfig(call, options.get("--kubeconfig"))
        server = options.get("-s") or config.get("server", "http://localhost:8080")
        return KubectlSession(
            call, options, await _connect_to_server(call, server), _authenticate(call, config)
        )
    except KubectlError as error:
        call.print_error(str(error))
        return None


def _read_kubeconfig(call: Invocation, explicit_path: str | None) -> dict[str, str]:
    path = explicit_path or call.shell.variables.get("KUBECONFIG")
    try:
        text = call.files.read(call.make_absolute(path), call.user).decode() if path else ""
    except FileError as error:
        absent = error.reason == NO_SUCH_FILE
        if (
            absent and not explicit_path
        ):  # A path of the environment that is not there is as good as none.
            return {}
        what = "stat" if absent else f'error loading config file "{path}": open'
        raise KubectlError(f"error: {what} {path}: {error.reason.lower()}") from None
    return dict(reversed(re.findall(r"(?m)^\s*(server|client-certificate-data):\s*(\S+)", text)))


def _authenticate(call: Invocation, config: dict[str, str]) -> ClientIdentity:
    if not (data := config.get("client-certificate-data")):
        call.write("Please enter Username: ")
        raise KubectlError("error: EOF")
    if not (client := parse_client_identity(b64decode(data))).is_valid:
        raise KubectlError("error: You must be logged in to the server (Unauthorized)")
    return client


async def _connect_to_server(call: Invocation, server: str) -> Host:
    url = urlsplit(server)
    name, port = url.hostname or "localhost", url.port or 443
    address = "127.0.0.1" if name == "localhost" else name
    reached, place = call.world.connect(call.host, address, port), f"{name}:{port}"
    host = reached.host if reached.outcome is TcpOutcome.OPEN else None
    if host and not host.api_hangs:
        return host
    if host or reached.outcome is TcpOutcome.DROPPED:
        await asyncio.sleep(_DISCOVERY_TIMEOUT_SECONDS)
        why = "net/http: TLS handshake timeout" if host else f"dial tcp {place}: i/o timeout"
        raise KubectlError(f"Unable to connect to the server: {why}")
    reason = "connection refused" if reached.outcome is TcpOutcome.REFUSED else "no route to host"
    for index in range(5):
        call.print_error(
            f"E{call.world.now(call.host):%m%d %H:%M:%S}.{100000 + index * 731}   12825 "
            'memcache.go:265] "Unhandled Error" err="couldn\'t get current server API group list: '
            f'Get \\"{server}/api?timeout=32s\\": dial tcp {address}:{port}: connect: {reason}"'
        )
    if reached.outcome is TcpOutcome.REFUSED:
        hint = "did you specify the right host or port?"
        raise KubectlError(f"The connection to the server {place} was refused - {hint}")
    raise KubectlError(f"Unable to connect to the server: dial tcp {place}: connect: {reason}")
