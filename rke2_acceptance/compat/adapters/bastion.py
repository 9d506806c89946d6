"""Attributes that the result of the `provisioning` fixture had in release 0.1."""

from __future__ import annotations

from dataclasses import dataclass, fields
from datetime import datetime
from typing import TYPE_CHECKING, Any

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.compat.adapters.containers import as_rows
from rke2_acceptance.subjects.preconditions.bastion.admin_kubeconfig import Public

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.asking.answers import Unknown
    from rke2_acceptance.subjects.preconditions.bastion.copied_files import HostsCopy
    from rke2_acceptance.subjects.preconditions.bastion.provisioning import Provisioned


@dataclass(frozen=True, slots=True)
class Leftovers:
    """The kubeconfigs and snapshots in one host's temporary directory."""

    host: str
    paths: tuple[str, ...] | Unknown


@dataclass(frozen=True, slots=True)
class Broken:
    """The file on the bastion is not a kubeconfig of RKE2."""

    reason: str


@dataclass(frozen=True, slots=True)
class Transferred:
    """The kubeconfig on the bastion and the server's own; `server` is the URL of the VIP."""

    where: str
    server: str
    found: Public | Broken | Unknown | None
    original: Public | Unknown

    def __getattr__(self, name: str) -> Any:
        """Serve the attributes of release 0.2, in which this value is the bastion's copy."""
        __tracebackhide__ = True
        if name not in {"digests", "mode", "reason"}:
            raise AttributeError(f"'Transferred' object has no attribute {name!r}")
        return getattr(self.found, name)


@dataclass(frozen=True, slots=True, kw_only=True)
class _PublicWithOriginal(Public):
    found: Public
    original: Public | Unknown


def kubeconfig(provisioned: Provisioned, copy: Public | Finding | Unknown, for_0_1: bool) -> Any:
    """Adapt the kubeconfig, which held both the bastion's copy and the server's own."""
    if for_0_1:
        # The finding about a missing file has no details; that about an unusable one has.
        found = (
            copy if not isinstance(copy, Finding) else Broken(copy.rows[0]) if copy.rows else None
        )
        return Transferred(
            provisioned.kubeconfig_location, provisioned.vip_url, found, provisioned.original
        )
    if not isinstance(copy, Public):
        return copy
    values = {field.name: getattr(copy, field.name) for field in fields(copy)}
    return _PublicWithOriginal(**values, found=copy, original=provisioned.original)


def ca_digest(public: Public) -> str:
    """Return the SHA-256 of the CA's certificate."""
    return public.digests["CA"]


def certificate_digest(public: Public) -> str:
    """Return the SHA-256 of the client certificate."""
    return public.digests["client certificate"]


def leftovers(_provisioned: Provisioned, by_host: Mapping[str, Any], for_0_1: bool) -> Any:
    """Adapt the leftover files, which were a tuple."""
    return as_rows(by_host, Leftovers, for_0_1)


def file_mode(hosts: HostsCopy) -> str:
    """Return the permissions of hosts.json in octal digits."""
    return hosts.provenance["mode"]


def file_owner(hosts: HostsCopy) -> str:
    """Return the owner of hosts.json."""
    return hosts.provenance["owner"]


def changed_at(hosts: HostsCopy) -> datetime:
    """Return when hosts.json was last written."""
    return datetime.fromisoformat(hosts.provenance["changed"])
