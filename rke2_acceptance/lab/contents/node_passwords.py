"""A node's password, which proves at each start that the node owns its name."""

import hashlib
from base64 import b64encode
from typing import Final

from rke2_acceptance.lab.components.secrets.kube_secret import build_secret, encode_base64
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World

PASSWORD_PATH: Final = "/etc/rancher/node/password"
# RKE2 uses 15, which would take a tenth of a second for each node.
_SCRYPT_LOG_COST: Final = 1


def get_password_name(node: str) -> str:
    """Return the name of the Secret in kube-system that has the node's password."""
    return f"{node}.node-password.rke2"


def register_password(world: World, host: Host) -> None:
    """Write the node's password to its disk, and the password's hash to its Secret."""
    password = world.seed.derive_hex("node password", host.name, digits=32)
    host.files.add_file(PASSWORD_PATH, f"{password}\n".encode(), 0o600)
    data = {"hash": _hash_password(world, host)}
    world.objects.put(build_secret(world, "kube-system", get_password_name(host.name), data))


def replace_secret(world: World, host: Host) -> None:
    """Delete the node's Secret and create it again, as the first start after a reset does."""
    store, name = world.get_host_store(host), get_password_name(host.name)
    if store.peek("Secret", "kube-system", name):
        secret = build_secret(world, "kube-system", name, {"hash": _hash_password(world, host)})
        secret["metadata"]["uid"] = world.seed.derive_uuid(name, str(world.serial))
        store.delete("Secret", "kube-system", name)
        store.put(secret)


def is_rejected(world: World, host: Host) -> bool:
    """Return whether the node's Secret has another password than its disk."""
    secret = world.objects.peek("Secret", "kube-system", get_password_name(host.name))
    return secret is not None and secret["data"]["hash"] != _hash_password(world, host)


def _hash_password(world: World, host: Host) -> str:
    """Return the password on the node's disk as its Secret would have it."""
    password = host.files.read(PASSWORD_PATH).strip() if host.files.exists(PASSWORD_PATH) else b""
    salt = world.seed.derive_hex("node password salt", host.name, digits=16)
    key = hashlib.scrypt(password, salt=bytes.fromhex(salt), n=2**_SCRYPT_LOG_COST, r=8, p=1)
    digest = b64encode(key).decode().rstrip("=")
    return encode_base64(f"$1:{salt}:{_SCRYPT_LOG_COST}:8:1:{digest}")
