"""The bootstrap data in etcd: a server's CAs and keys, encrypted with the token as RKE2 does."""

from __future__ import annotations

import base64
import hashlib
import json
import secrets
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from . import aes_gcm, etcd
from .paths import DATA

if TYPE_CHECKING:
    from pathlib import Path

_BOOTSTRAP_KEY_PREFIX: Final = "/bootstrap/"
_AUTHORITIES: Final = {
    "ServerCA": "tls/server-ca",
    "ClientCA": "tls/client-ca",
    "RequestHeaderCA": "tls/request-header-ca",
    "ETCDServerCA": "tls/etcd/server-ca",
    "ETCDPeerCA": "tls/etcd/peer-ca",
}
_FILES: Final = {
    **{name: f"{stem}.crt" for name, stem in _AUTHORITIES.items()},
    **{f"{name}Key": f"{stem}.key" for name, stem in _AUTHORITIES.items()},
    "ServiceKey": "tls/service.key",
    "EncryptionConfig": "cred/encryption-config.json",
}


class WrongTokenError(Exception):
    """The data in etcd was written with another token. The message matches the real server's."""


def get_bootstrap_key(token: str) -> str:
    """Return the key in etcd of the data that this token encrypts."""
    return f"{_BOOTSTRAP_KEY_PREFIX}{hashlib.sha256(token.encode()).hexdigest()[:12]}"


def build_bootstrap_value(server_directory: Path, token: str) -> str:
    """Return the server's files with their modification times, encrypted with the token."""
    document = {
        name: {
            "Timestamp": datetime.fromtimestamp(path.stat().st_mtime, UTC).isoformat(),
            "Content": base64.b64encode(path.read_bytes()).decode(),
        }
        for name, relative_path in _FILES.items()
        if (path := server_directory / relative_path).exists()
    }
    salt = secrets.token_hex(8)
    nonce = secrets.token_bytes(12)
    key = hashlib.pbkdf2_hmac("sha1", token.encode(), salt.encode(), 4096, 32)
    sealed = nonce + aes_gcm.encrypt(key, nonce, json.dumps(document).encode())
    return f"{salt}:{base64.b64encode(sealed).decode()}"


def reconcile_bootstrap_key(token: str) -> bool:
    """Store the token's bootstrap key in etcd if needed, and return whether it already existed.

    Raises:
        WrongTokenError: etcd has the key of another token.
        EtcdError: etcd is unreachable.
    """
    key = get_bootstrap_key(token)
    entries = etcd.run_etcdctl_json("get", _BOOTSTRAP_KEY_PREFIX, "--prefix", "--keys-only").get(
        "kvs", []
    )
    names = {base64.b64decode(entry["key"]).decode() for entry in entries}
    if not names:
        etcd.run_etcdctl_json("put", key, build_bootstrap_value(DATA / "server", token))
        return False
    if key not in names:
        raise WrongTokenError(
            "failed to save bootstrap data: bootstrap data already found and encrypted with "
            "different token"
        )
    return True
