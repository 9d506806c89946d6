"""Attributes that results about Leases, encryption and keepalived had in release 0.1."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from rke2_acceptance.compat.adapters.containers import as_rows

if TYPE_CHECKING:
    from collections.abc import Mapping
    from datetime import datetime

    from rke2_acceptance.cluster.queries.results import Unknown
    from rke2_acceptance.components.nodes.readiness import Heartbeat
    from rke2_acceptance.components.secrets.encryption import ClusterEncryption, EncryptionStatus
    from rke2_acceptance.components.vip.keepalived_config import CheckScript, KeepalivedConfig


@dataclass(frozen=True, slots=True)
class Lease:
    """A node's Lease, and when its kubelet last renewed it."""

    name: str
    renewed: datetime | None


@dataclass(frozen=True, slots=True)
class StatusOf:
    """One server's encryption status."""

    node: str
    status: EncryptionStatus | Unknown


class Key(str):
    """An encryption key as `TYPE NAME`. Older releases of RKE2 print only the name."""

    __slots__ = ()

    @property
    def type(self) -> str:
        """Return the encryption key's type, such as `AES-CBC`, or "" if RKE2 does not print it."""
        return self.partition(" ")[0] if " " in self else ""

    @property
    def name(self) -> str:
        """Return the encryption key's name without its type."""
        return self.split(" ", 1)[-1]


def lease(sign: Heartbeat) -> Lease | None:
    """Return the node's Lease, or None if its kubelet has never renewed one."""
    return Lease(sign.name, sign.lease_renewed_at) if sign.lease_renewed_at else None


def encryption_statuses(
    _owner: ClusterEncryption, by_node: Mapping[str, Any], for_0_1: bool
) -> Any:
    """Return each server's encryption status, as a tuple for release 0.1 or else as a dict."""
    return as_rows(by_node, StatusOf, for_0_1)


def active_key(_status: EncryptionStatus, key: str, for_0_1: bool) -> str | None:
    """Return the active encryption key as a string with `type` and `name` attributes.

    If there is no key, return None to code written for release 0.1, and otherwise the empty string.
    """
    if key:
        return Key(key)
    return None if for_0_1 else key


def is_unannotated(encrypted: ClusterEncryption, node: str) -> bool:
    """Return whether the hash of the node's encryption configuration is missing or unknown."""
    return not encrypted.get_config_hash(node)


def block_user(script: CheckScript, user: str, for_0_1: bool) -> str:
    """Return the user of a keepalived check script, as the caller's release defined it.

    Release 0.1 gave only the user in the script's own block. Later releases fall back to
    `global_defs`.
    """
    return script.block_user if for_0_1 else user


def script_user(config: KeepalivedConfig, script: CheckScript) -> str:
    """Return the user that runs a keepalived check script, or "" if none is configured."""
    return script.user or config.script_user
