"""The bootstrap key in etcd. The fake stores only a hash of the token, not the real data."""

from __future__ import annotations

import base64
import hashlib
from typing import Final

from . import etcd

_BOOTSTRAP_KEY_PREFIX: Final = "/bootstrap/"


class WrongTokenError(Exception):
    """The data in etcd was written with another token. The message matches the real server's."""


def reconcile_bootstrap_key(token: str) -> bool:
    """Store the token's bootstrap key in etcd if needed, and return whether it already existed.

    Raises:
        WrongTokenError: etcd has the key of another token.
        EtcdError: etcd is unreachable.
    """
    key = f"{_BOOTSTRAP_KEY_PREFIX}{hashlib.sha256(token.encode()).hexdigest()[:12]}"
    entries = etcd.run_etcdctl_json("get", _BOOTSTRAP_KEY_PREFIX, "--prefix", "--keys-only").get(
        "kvs", []
    )
    names = {base64.b64decode(entry["key"]).decode() for entry in entries}
    if not names:
        etcd.run_etcdctl_json("put", key, "{}")
        return False
    if key not in names:
        raise WrongTokenError(
            "failed to save bootstrap data: bootstrap data already found and encrypted with "
            "different token"
        )
    return True
