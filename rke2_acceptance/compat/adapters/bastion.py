"""Attributes that the result of the `provisioning` fixture had in release 0.1."""

from __future__ import annotations

from dataclasses import dataclass, fields
from datetime import datetime
from typing import TYPE_CHECKING, Any

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.compat.adapters.containers import as_rows
from rke2_acceptance.components.preconditions.bastion import KubeconfigSummary

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.cluster.queries.results import Unknown
    from rke2_acceptance.components.preconditions.bastion import BastionState, HostsJsonCopy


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
    found: KubeconfigSummary | Broken | Unknown | None
    original: KubeconfigSummary | Unknown

    def __getattr__(self, name: str) -> Any:
        """Return `digests`, `mode` or `reason` of the bastion's kubeconfig, as release 0.2 did."""
        __tracebackhide__ = True
        if name not in {"digests", "mode", "reason"}:
            raise AttributeError(f"'Transferred' object has no attribute {name!r}")
        return getattr(self.found, name)


@dataclass(frozen=True, slots=True, kw_only=True)
class _PublicWithOriginal(KubeconfigSummary):
    found: KubeconfigSummary
    original: KubeconfigSummary | Unknown


def kubeconfig(
    provisioned: BastionState, copy: KubeconfigSummary | Finding | Unknown, for_0_1: bool
) -> Any:
    """Return the bastion's kubeconfig summary together with that of the server's original.

    Release 0.1 had both in one object. If `for_0_1` is true, the result is such an object.
    Otherwise it is `copy`, with the attributes `found` and `original` added if it is a valid
    summary.
    """
    if for_0_1:
        # The finding about a missing file has no details; that about an unusable one has.
        found = (
            copy
            if not isinstance(copy, Finding)
            else Broken(copy.details[0])
            if copy.details
            else None
        )
        return Transferred(
            provisioned.kubeconfig_location,
            provisioned.vip_url,
            found,
            provisioned.server_kubeconfig,
        )
    if not isinstance(copy, KubeconfigSummary):
        return copy
    values = {field.name: getattr(copy, field.name) for field in fields(copy)}
    return _PublicWithOriginal(**values, found=copy, original=provisioned.server_kubeconfig)


def ca_digest(public: KubeconfigSummary) -> str:
    """Return the SHA-256 digest of the CA certificate in a kubeconfig."""
    return public.digests["CA"]


def certificate_digest(public: KubeconfigSummary) -> str:
    """Return the SHA-256 digest of the client certificate in a kubeconfig."""
    return public.digests["client certificate"]


def leftovers(_provisioned: BastionState, by_host: Mapping[str, Any], for_0_1: bool) -> Any:
    """Return each host's leftover temporary files, as a tuple for release 0.1 or as a dict."""
    return as_rows(by_host, Leftovers, for_0_1)


def file_mode(hosts: HostsJsonCopy) -> str:
    """Return the permissions of hosts.json in octal digits."""
    return hosts.provenance["mode"]


def file_owner(hosts: HostsJsonCopy) -> str:
    """Return the owner of hosts.json."""
    return hosts.provenance["owner"]


def changed_at(hosts: HostsJsonCopy) -> datetime:
    """Return when hosts.json was last written."""
    return datetime.fromisoformat(hosts.provenance["changed"])
