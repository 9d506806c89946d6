"""How kubectl finds its API server: kubeconfig, certificate, connection, and what may go wrong."""

import asyncio
import re
from base64 import b64decode
from dataclasses import dataclass
from urllib.parse import urlsplit

from rke2_acceptance.lab.api.objects import BY_KIND, Object, Store, resource_named
from rke2_acceptance.lab.api.statuses import existing
from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.model.filesystem import NO_SUCH_FILE, FileError
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.pki import Client, client_of
from rke2_acceptance.lab.model.world import Door
from rke2_acceptance.lab.tools.call import Call, Options, UsageError

# kubectl's own time-out for finding out what the server offers.
_PATIENCE = 32.0


class KubectlError(Exception):
    """What the real kubectl says before it ends with 1; a gap of the lab is a `UsageError`."""


@dataclass(frozen=True, slots=True)
class Kubectl:
    """One run that has reached the API server on `host`, which takes it for `client`."""

    call: Call
    options: Options
    host: Host
    client: Client

    @property
    def store(self) -> Store:
        """The objects as that server has them."""
        return self.call.world.objects_of(self.host)

    def namespace(self, kind: str) -> str:
        """Where objects of that kind are meant; empty is everywhere."""
        if not BY_KIND[kind].namespaced or "-A" in self.options:
            return ""
        return self.options.get("-n") or "default"

    def named(self, kind: str, name: str) -> Object:
        """The object that `NAME` or `KIND/NAME` means."""
        return existing(self.store, kind, self.namespace(kind), bare(kind, name))

    async def until(self, item: Object, condition: str = "", status: str = "True") -> None:
        """Wait until the object's condition has that status; without one, until it is no more."""
        while True:
            now = self.store.current(item)
            if now and condition and conditions.of(now, condition).lower() == status.lower():
                return
            if not now and not condition:
                return
            await asyncio.sleep(0.02)


def bare(kind: str, name: str) -> str:
    """The name in `NAME` or `KIND/NAME`."""
    prefix, _, own = name.rpartition("/")
    if prefix and resource_named(prefix) != BY_KIND[kind]:
        raise UsageError(f"error: the lab knows this for a {kind} only, not for {name}")
    return own


async def connect(call: Call, options: Options) -> Kubectl | None:
    """Reach the API server and authenticate; None when that fails, with kubectl's complaint."""
    try:
        config = _read(call, options.get("--kubeconfig"))
        server = options.get("-s") or config.get("server", "http://localhost:8080")
        return Kubectl(call, options, await _dial(call, server), _client(call, config))
    except KubectlError as error:
        call.complain(str(error))
        return None


def _read(call: Call, named: str | None) -> dict[str, str]:
    path = named or call.shell.variables.get("KUBECONFIG")
    try:
        text = call.files.read(call.path(path), call.user).decode() if path else ""
    except FileError as error:
        absent = error.reason == NO_SUCH_FILE
        if absent and not named:  # A path of the environment that is not there is as good as none.
            return {}
        what = "stat" if absent else f'error loading config file "{path}": open'
        raise KubectlError(f"error: {what} {path}: {error.reason.lower()}") from None
    return dict(reversed(re.findall(r"(?m)^\s*(server|client-certificate-data):\s*(\S+)", text)))


def _client(call: Call, config: dict[str, str]) -> Client:
    if not (data := config.get("client-certificate-data")):
        call.write("Please enter Username: ")
        raise KubectlError("error: EOF")
    if not (client := client_of(b64decode(data))).valid:
        raise KubectlError("error: You must be logged in to the server (Unauthorized)")
    return client


async def _dial(call: Call, server: str) -> Host:
    url = urlsplit(server)
    name, port = url.hostname or "localhost", url.port or 443
    address = "127.0.0.1" if name == "localhost" else name
    reached, place = call.world.connect(call.host, address, port), f"{name}:{port}"
    host = reached.host if reached.door is Door.OPEN else None
    if host and not host.api_hangs:
        return host
    if host or reached.door is Door.DROPPED:
        await asyncio.sleep(_PATIENCE)
        why = "net/http: TLS handshake timeout" if host else f"dial tcp {place}: i/o timeout"
        raise KubectlError(f"Unable to connect to the server: {why}")
    reason = "connection refused" if reached.door is Door.REFUSED else "no route to host"
    for index in range(5):
        call.complain(
            f"E{call.world.now(call.host):%m%d %H:%M:%S}.{100000 + index * 731}   12825 "
            'memcache.go:265] "Unhandled Error" err="couldn\'t get current server API group list: '
            f'Get \\"{server}/api?timeout=32s\\": dial tcp {address}:{port}: connect: {reason}"'
        )
    if reached.door is Door.REFUSED:
        hint = "did you specify the right host or port?"
        raise KubectlError(f"The connection to the server {place} was refused - {hint}")
    raise KubectlError(f"Unable to connect to the server: dial tcp {place}: connect: {reason}")
