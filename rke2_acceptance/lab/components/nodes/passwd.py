"""A server's `cred/passwd`, which every start compares with the datastore and then rewrites."""

from contextlib import suppress
from datetime import datetime, timedelta

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World

_PASSWD = "cred/passwd"
_EGRESS_CONFIG = "etc/egress-selector-config.yaml"


def get_path(host: Host) -> str:
    """Return the file's path."""
    return f"{host.data_dir}/server/{_PASSWD}"


def get_stored_agent_password(world: World) -> str:
    """Return the password that the datastore has for agents. Rancher gives them their own."""
    if world.layout.has(Part.RANCHER_PROVISIONED):
        return world.seed.derive_hex("agent token", digits=54)
    return world.seed.join_secret


def render(world: World, agent_password: str = "") -> bytes:
    """Return the file with this password for agents, or else the datastore's copy."""
    agent = agent_password or get_stored_agent_password(world)
    rows = f"{agent},node,node,rke2:agent\n{world.seed.join_secret},server,server,rke2:server\n"
    return rows.encode()


def provision(world: World, host: Host) -> None:
    """Write the file and the key beside it, as the cluster's first start has."""
    _write(host, _PASSWD, render(world), _get_first_start(world))
    _write(host, "cred/ipsec.psk", b"lab-only\n", _get_first_start(world))


def _get_first_start(world: World) -> datetime:
    """Return a time well before any start in the lab."""
    return world.seed.created_at - timedelta(days=1)


def _write(host: Host, name: str, content: bytes, modified: datetime) -> None:
    """Write a private file below the `server` directory."""
    path = f"{host.data_dir}/server/{name}"
    host.files.add_file(path, content, 0o600)
    host.files.update_entry(path, modified=modified.timestamp())


def find_start_error(world: World, host: Host) -> str:
    """Return the message with which RKE2 exits if the file differs from the datastore's copy."""
    path = get_path(host)
    if not host.files.exists(path) or host.files.read(path) == render(world):
        return ""
    return (
        f"{path} newer than datastore and could cause a cluster outage. Remove the file(s) from "
        "disk and restart to be recreated from datastore."
    )


def write_from_settings(world: World, host: Host) -> None:
    """Write the file and the token for agents as a start or a reset does, but not the datastore."""
    settings = host.read_settings()
    token = str(settings.get("agent-token", [""])[-1])
    for path in settings.get("agent-token-file", [])[-1:]:
        with suppress(FileError):
            token = host.files.read(str(path)).decode().strip()
    password = token.rpartition("::node:")[2] or world.seed.join_secret
    content = render(world, password)
    now = world.now(host)
    _write(host, _EGRESS_CONFIG, b"kind: EgressSelectorConfiguration\n", now)
    path = get_path(host)
    if host.files.exists(path) and host.files.read(path) == content:
        return
    # A file that comes from the datastore keeps its time.
    _write(host, _PASSWD, content, _get_first_start(world) if content == render(world) else now)
    stored = f"{host.data_dir}/server/agent-token"
    host.files.remove(stored)
    if token:
        host.files.add_file(stored, f"K10::node:{password}\n".encode(), 0o600)
