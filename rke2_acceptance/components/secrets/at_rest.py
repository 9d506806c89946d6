"""How etcd keeps one Secret: the first bytes of the stored value and its length, no more.

The value is read on a control plane and cut there, so that none of its content leaves that host
(runbook 0 item 8, check ii; facts 1.4). Of what is not encrypted nothing leaves it but the mark of
Kubernetes, or one byte; of what another provider has encrypted, `k8s:enc:`.
"""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.commands import KUBECTL, TLS
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.query import Observer, Query, Uncached, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import ParseError, parse_stdout, require_success

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence
    from datetime import datetime

    from rke2_acceptance.inventory.cluster import Cluster

PASSED_AT_KEY: Final = "clock"
"""The fact of a check (i) that tells when it was over: seconds since 1970."""
FAILED_AT_KEY: Final = "fell"
"""When a check (i) that failed began, likewise."""
VALUE_PREFIX_BYTES: Final = 18
"""Bytes that are looked at: as long as `k8s:enc:aescbc:v1:`, whose next byte is the key's name."""
_MASKED_BYTE: Final = "--"
_HEX_DUMP_PATTERN = re.compile(rf"(?P<shown>(?: [0-9a-f]{{2}})*)(?P<hidden>(?: {_MASKED_BYTE})*)")


def _build_mask_expression(allowed_prefix: str, visible_bytes: int) -> str:
    """For sed: hide all bytes behind the first `visible_bytes` ones, unless the value begins so."""
    return f"/^{allowed_prefix}/!s/ ../ {_MASKED_BYTE}/{visible_bytes + 1}g"


_K8S_PREFIX_HEX, _ENCRYPTED_PREFIX_HEX = " 6b 38 73", " 6b 38 73 3a 65 6e 63 3a"
_KNOWN_PROVIDER_PREFIX_HEX = (
    f"{_ENCRYPTED_PREFIX_HEX} (61 65 73 63 62 63|73 65 63 72 65 74 62 6f 78) 3a"
)
_MASK_SED_SCRIPT: Final = "; ".join(
    (
        _build_mask_expression(_K8S_PREFIX_HEX, 1),
        _build_mask_expression(_ENCRYPTED_PREFIX_HEX, 4),
        _build_mask_expression(_KNOWN_PROVIDER_PREFIX_HEX, 8),
    )
)
"""What sed makes of the bytes as `od` prints them."""
_METADATA_JSONPATH = "{.metadata.uid} {.metadata.resourceVersion} {.metadata.creationTimestamp}"
_METADATA_PATTERN = re.compile(
    r"(?P<uid>[0-9a-f-]{8,64}) (?P<version>\d{1,20}) (?P<created>\S{1,40})"
)


class StorageFormat(StrEnum):
    """What the first bytes say."""

    AESCBC = "aescbc"
    SECRETBOX = "secretbox"
    PLAIN = "plaintext"
    EMPTY = "empty"
    OTHER = "neither"


@dataclass(frozen=True, slots=True)
class SecretRef:
    """A Secret by namespace and name; of its content nothing."""

    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class SecretVersion:
    """Which Secret it is, and which state; `created` by its API server's clock, to the second."""

    uid: str
    version: str
    created: datetime


@dataclass(frozen=True, slots=True)
class RawEtcdValue:
    """The stored value: its first bytes as far as they are no content, and its whole length."""

    prefix: bytes
    length: int

    @property
    def storage_format(self) -> StorageFormat:
        """What the first bytes say; a key's name behind them is never looked at."""
        for form in (StorageFormat.AESCBC, StorageFormat.SECRETBOX):
            if self.prefix.startswith(f"k8s:enc:{form}:".encode()):
                return form
        if not self.prefix:
            return StorageFormat.EMPTY
        return (
            StorageFormat.PLAIN if self.prefix.startswith((b"k8s\0", b"{")) else StorageFormat.OTHER
        )


@dataclass(frozen=True, slots=True)
class StoredSecret:
    """The stored value, and the Secret before and after it was read: None if the API had none."""

    secret: SecretRef
    before: SecretVersion | None
    raw: RawEtcdValue
    after: SecretVersion | None

    @property
    def is_plaintext(self) -> bool:
        """Whether whoever reads etcd can read it, whatever the API says of the Secret."""
        return self.raw.storage_format is StorageFormat.PLAIN

    @property
    def uid(self) -> str:
        """Which Secret's value was read; empty if that is not sure."""
        return self.before.uid if self.before and self.before == self.after else ""


def get_ceph_secret_ref(cluster: Cluster) -> SecretRef:
    """The Secret with the Ceph user's key (runbook F2)."""
    return SecretRef("kube-system", cluster.names.get("ceph_secret", "csi-rbd-secret"))


class SecretsAtRest(Observer):
    """Secrets as etcd keeps them."""

    @query
    def version(self, secret: SecretRef) -> Query[SecretVersion | None]:
        """Which Secret of that name there is; None if the API answers that there is none."""
        node = self.cluster.first_control_plane.name
        get = f"{KUBECTL} -n {secret.namespace} get secret {secret.name}"
        command = f"{get} --ignore-not-found -o jsonpath='{_METADATA_JSONPATH}'"
        output = require_success((yield HostCommand(node, command, self.cluster.limits.kubectl)))
        if kube.filter_kubectl_stderr(output) and not output.stdout.strip():
            unsure = f"kubectl only complains, so Secret {secret} may be there"
            raise InconclusiveError(Finding(unsure, where=node, hint=f"on {node}: {get}"))
        return parse_stdout(output, parse_secret_version)

    @query
    def read_prefix(self, secret: SecretRef) -> Query[RawEtcdValue]:
        """Return the first bytes of the stored value, which are empty if there is no Secret."""
        return parse_stdout(
            require_success((yield _build_raw_value_command(self.cluster, secret))),
            parse_raw_etcd_value,
            quote=False,
        )

    @query
    def stored_secret(self, secret: SecretRef) -> Query[StoredSecret]:
        """The beginning of its stored value, and what it was before and after that was read."""
        before = yield self.version.subquery(secret)
        answer = yield Uncached(_build_raw_value_command(self.cluster, secret))
        raw = parse_stdout(require_success(answer), parse_raw_etcd_value, quote=False)
        after = yield Uncached(self.version.subquery(secret))
        return StoredSecret(secret, before, raw, after)


def _build_raw_value_command(cluster: Cluster, secret: SecretRef) -> HostCommand:
    node = cluster.first_control_plane.name
    return HostCommand(
        node,
        f"set -o pipefail; {KUBECTL} -n kube-system exec etcd-{node} -- etcdctl"
        f" --endpoints=https://127.0.0.1:2379 --cacert={TLS}/etcd/server-ca.crt"
        f" --cert={TLS}/etcd/server-client.crt --key={TLS}/etcd/server-client.key"
        f" get --print-value-only /registry/secrets/{secret}"
        f" | {{ head -c {VALUE_PREFIX_BYTES} | od -An -v -tx1 -w{VALUE_PREFIX_BYTES} | sed -E '{_MASK_SED_SCRIPT}'; wc -c; }}",
        cluster.limits.etcd,
    )


def parse_secret_version(text: str) -> SecretVersion | None:
    """What `_METADATA_JSONPATH` prints; nothing is an absent Secret."""
    if not text.strip():
        return None
    if (match := _METADATA_PATTERN.fullmatch(text.strip())) is None:
        raise ParseError("not a UID, a resourceVersion and a time")
    return SecretVersion(
        match["uid"], match["version"], fields.require_time(match["created"], "created")
    )


def parse_raw_etcd_value(text: str) -> RawEtcdValue:
    """The prefix as `od` prints it, its hidden bytes struck out, then the count of the rest.

    `etcdctl` ends what it prints with a newline that is not the value's.
    """
    *rows, count = text.splitlines() or [""]
    match = _HEX_DUMP_PATTERN.fullmatch("".join(rows))
    if match is None or len(rows) > 1 or not re.fullmatch(r" *\d{1,12} *", count, re.ASCII):
        raise ParseError("not bytes and a count")
    shown, rest = bytes.fromhex(match["shown"]), int(count)
    looked_at = len(shown) + len(match["hidden"].split())
    if looked_at > VALUE_PREFIX_BYTES or (rest and looked_at < VALUE_PREFIX_BYTES):
        raise ParseError("the bytes are not the first ones")
    if not rest and not match["hidden"]:
        shown = shown.removesuffix(b"\n")
    return RawEtcdValue(shown, max(0, looked_at + rest - 1))


def check_secret_encrypted(stored: StoredSecret) -> Findings:
    """The stored value begins as an encrypted one, and is that of the Secret that is there."""
    # No colon behind a Secret's name: what follows one would be taken for its value, and hidden.
    name, rows = f"Secret {stored.secret}", [format_stored_prefix(stored)]
    if stored.is_plaintext:
        look = "create no further Secret, and find out why encryption does not reach etcd"
        return (Finding(f"etcd keeps {name} as PLAINTEXT", details=rows, hint=look),)
    if stored.before is None or stored.after is None:
        look = "make it as the runbook says, and check it at once"
        raise InconclusiveError(Finding(f"{name} is not there", hint=look))
    if stored.before != stored.after:
        rows = [
            f"UID {at.uid}, resourceVersion {at.version}" for at in (stored.before, stored.after)
        ]
        look = "wait until nobody changes it"
        raise InconclusiveError(
            Finding(f"{name} was changed while it was read", details=rows, hint=look)
        )
    if stored.raw.storage_format is StorageFormat.EMPTY:
        look = f"look for /registry/secrets/{stored.secret} with etcdctl"
        raise InconclusiveError(Finding(f"{name} has no value in etcd", hint=look))
    if stored.raw.storage_format is StorageFormat.OTHER:
        neither = "etcd keeps the Secret neither as aescbc, secretbox nor plaintext"
        raise InconclusiveError(
            Finding(neither, details=[*rows, name], hint="find out who wrote it")
        )
    return ()


def format_stored_prefix(stored: StoredSecret) -> str:
    """All that may be shown of the value."""
    return (
        f"it begins with `{summarize_stored_secret(stored)['begins']}`, {stored.raw.length} bytes"
    )


def summarize_stored_secret(stored: StoredSecret) -> dict[str, Any]:
    """For the record: how the value begins, its length, and which Secret it was.

    No name of a fact may look like a secret's: what it holds would be hidden.
    """
    begins = stored.raw.prefix.decode("ascii", errors="backslashreplace")
    return {
        "of": str(stored.secret),
        "kept as": str(stored.raw.storage_format),
        "begins": sanitize(begins.replace("\0", "\\0"), VALUE_PREFIX_BYTES),
        "bytes": stored.raw.length,
        "uid": stored.before.uid if stored.before else None,
        "resourceVersion": stored.before.version if stored.before else None,
    }


def require_encryption_checked_first(
    recorded_checks: Sequence[Mapping[str, Any]],
    secret: SecretRef,
    version: SecretVersion | None,
    get_statement: Callable[[], object] | None = None,
) -> None:
    """`InconclusiveError` unless the last check (i) before the Secret held, or it is yet to be made.

    `recorded_checks` are their facts, of this run and earlier ones; a `get_statement` stands for a check that
    is older than this log.
    """
    if version is None:
        return
    made = int(version.created.timestamp())
    unproved = f"order not proved: Secret {secret} is of {version.created:%Y-%m-%dT%H:%M:%SZ}"
    # All are whole seconds: in the same one, nobody knows which came first.
    before = [each for each in _list_timestamps(recorded_checks, PASSED_AT_KEY) if each < made]
    if not before:
        with suppress(InconclusiveError):
            if get_statement and get_statement():
                return
        rows = ["the log has no check (i) that held before", "leave it there, it may be in use"]
        look = "if check (i) was recorded elsewhere, state where with --attest and --operator"
        raise InconclusiveError(Finding(unproved, details=rows, hint=look))
    if any(
        max(before) <= each <= made for each in _list_timestamps(recorded_checks, FAILED_AT_KEY)
    ):
        rows = ["after a check (i) that failed, and none has held in between"]
        raise InconclusiveError(
            Finding(unproved, details=rows, hint="the lead decides how it is replaced")
        )


def _list_timestamps(checks: Iterable[Mapping[str, Any]], key: str) -> list[int]:
    return [check[key] for check in checks if isinstance(check.get(key), int)]
