"""Checks how etcd stores a Secret, using only the first bytes and the length of its value.

The value is read and truncated on a server, so that none of its content leaves that
host (runbook 0 item 8, check ii). For an unencrypted value, only Kubernetes' magic prefix or a
single byte is returned. For an unknown encryption provider, only `k8s:enc:` is returned.

The temporary Secret of gate 0.8 is created with kubectl on a server, because the gate
runs before the bastion has a kubeconfig. Its random value is passed on standard input and is never
saved by the suite.
"""

import json
import re
import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from functools import partial
from typing import Any, Final

from rke2_acceptance.cluster.queries import json_models
from rke2_acceptance.cluster.queries.commands import KUBECTL, TLS
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Fix, Hint
from rke2_acceptance.cluster.queries.kube import kubectl as kube
from rke2_acceptance.cluster.queries.ownership import (
    RUN_LABEL_KEY,
    build_ownership_labels,
    format_run_scoped_name,
)
from rke2_acceptance.cluster.queries.query import Observer, Query, Uncached, query
from rke2_acceptance.cluster.queries.requests import Client, HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.etcd.etcdctl import (
    DEFAULT_ENDPOINT,
    format_endpoint_option,
    require_etcdctl_success,
)
from rke2_acceptance.components.nodes.listeners import (
    ETCD_CLIENT_PORT,
    Listeners,
    has_connection_error,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.drills.read_only_context import StepLogger

PASSED_AT_KEY: Final = "clock"
"""The log key for when a passing check (i) finished, in Unix time."""
FAILED_AT_KEY: Final = "fell"
"""The log key for when a failing check (i) started, in Unix time."""
VALUE_PREFIX_BYTES: Final = 18
"""The number of bytes to read: the length of `k8s:enc:aescbc:v1:`, before the key's name."""
_MASKED_BYTE: Final = "--"
_HEX_DUMP_PATTERN = re.compile(rf"(?P<shown>(?: [0-9a-f]{{2}})*)(?P<hidden>(?: {_MASKED_BYTE})*)")

PROBE_SECRET_NAMESPACE: Final = "default"
"""An existing namespace is used, because F6 refuses to run if there is a custom one."""
CREATE_SECRET_STEP_PREFIX: Final = f"make Secret {PROBE_SECRET_NAMESPACE}/"
REMOVE_SECRET_STEP_PREFIX: Final = f"remove Secret {PROBE_SECRET_NAMESPACE}/"


def _build_mask_expression(allowed_prefix: str, visible_bytes: int) -> str:
    """Build a sed command that masks all but the first `visible_bytes` bytes of a hex dump.

    It does not apply to a dump that starts with `allowed_prefix`.
    """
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
"""The sed script that masks possible Secret content in the output of `od`."""
_METADATA_JSONPATH = "{.metadata.uid} {.metadata.resourceVersion} {.metadata.creationTimestamp}"
_METADATA_PATTERN = re.compile(
    r"(?P<uid>[0-9a-f-]{8,64}) (?P<version>\d{1,20}) (?P<created>\S{1,40})"
)


class StorageFormat(StrEnum):
    """The format of a value in etcd, according to its first bytes."""

    AESCBC = "aescbc"
    SECRETBOX = "secretbox"
    PLAIN = "plaintext"
    EMPTY = "empty"
    OTHER = "neither"


@dataclass(frozen=True, slots=True)
class SecretRef:
    """The namespace and name of a Secret."""

    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class SecretVersion:
    """A Secret's UID, resourceVersion and creation time (API server's clock, whole seconds)."""

    uid: str
    version: str
    created: datetime


@dataclass(frozen=True, slots=True)
class RawEtcdValue:
    """The unmasked first bytes of a value in etcd, and its total length."""

    prefix: bytes
    length: int

    @property
    def storage_format(self) -> StorageFormat:
        """Return the format that the first bytes indicate. The key's name is ignored."""
        for storage_format in (StorageFormat.AESCBC, StorageFormat.SECRETBOX):
            if self.prefix.startswith(f"k8s:enc:{storage_format}:".encode()):
                return storage_format
        if not self.prefix:
            return StorageFormat.EMPTY
        return (
            StorageFormat.PLAIN if self.prefix.startswith((b"k8s\0", b"{")) else StorageFormat.OTHER
        )


@dataclass(frozen=True, slots=True)
class StoredSecret:
    """A Secret's value in etcd, with its version before and after the read (None if absent)."""

    secret: SecretRef
    before: SecretVersion | None
    raw: RawEtcdValue
    after: SecretVersion | None

    @property
    def is_plaintext(self) -> bool:
        """Return whether the value in etcd is unencrypted, whatever the API reports."""
        return self.raw.storage_format is StorageFormat.PLAIN

    @property
    def uid(self) -> str:
        """Return the Secret's UID, or "" if it was absent or changed during the read."""
        return self.before.uid if self.before and self.before == self.after else ""


def get_ceph_secret_ref(cluster: Cluster) -> SecretRef:
    """Return a reference to the Secret that holds the Ceph user's key (runbook F2)."""
    return SecretRef("kube-system", cluster.names.get("ceph_secret", "csi-rbd-secret"))


class SecretsAtRest(Observer):
    """Queries for how etcd stores Secrets."""

    @query
    def version(self, secret: SecretRef) -> Query[SecretVersion | None]:
        """Return the Secret's identity and version, or None if it does not exist."""
        node = self.cluster.api_servers[0].name
        get_command = f"{KUBECTL} -n {secret.namespace} get secret {secret.name}"
        command = f"{get_command} --ignore-not-found -o jsonpath='{_METADATA_JSONPATH}'"
        output = require_success((yield HostCommand(node, command, self.cluster.limits.kubectl)))
        if kube.filter_kubectl_stderr(output) and not output.stdout.strip():
            message = f"kubectl printed only errors, so Secret {secret} may exist"
            raise InconclusiveError(
                Finding(message, where=node, hint=Diagnose(f"on {node}: {get_command}"))
            )
        return parse_stdout(output, parse_secret_version)

    @query
    def read_prefix(self, secret: SecretRef) -> Query[RawEtcdValue]:
        """Return the first bytes of the stored value, which are empty if there is no Secret."""
        if not self.cluster.etcd_nodes:
            raise InconclusiveError("this cluster has no embedded etcd to read the Secret from")
        build_command = partial(_build_raw_value_command, self.cluster, secret)
        result = yield self.observer_for(Listeners).probe.subquery(
            self.cluster.etcd_nodes[0], ETCD_CLIENT_PORT, build_command, has_connection_error
        )
        return parse_stdout(require_etcdctl_success(result), parse_raw_etcd_value, quote=False)

    @query
    def stored_secret(self, secret: SecretRef) -> Query[StoredSecret]:
        """Return the stored value's prefix, with the version before and after the read."""
        before = yield self.version.subquery(secret)
        raw = yield Uncached(self.read_prefix.subquery(secret))
        after = yield Uncached(self.version.subquery(secret))
        return StoredSecret(secret, before, raw, after)


def _build_raw_value_command(
    cluster: Cluster, secret: SecretRef, endpoint: str = DEFAULT_ENDPOINT
) -> HostCommand:
    """Build the command that prints the masked first bytes and remaining length of the value."""
    member = cluster.etcd_nodes[0]
    return HostCommand(
        member.name if member.runs_api_server else cluster.api_servers[0].name,
        f"set -o pipefail; {KUBECTL} -n kube-system exec etcd-{member.name} -- etcdctl"
        f" {format_endpoint_option(endpoint)} --cacert={TLS}/etcd/server-ca.crt"
        f" --cert={TLS}/etcd/server-client.crt --key={TLS}/etcd/server-client.key"
        f" get --print-value-only /registry/secrets/{secret}"
        f" | {{ head -c {VALUE_PREFIX_BYTES} | od -An -v -tx1 -w{VALUE_PREFIX_BYTES}"
        f" | sed -E '{_MASK_SED_SCRIPT}'; wc -c; }}",
        cluster.limits.etcd,
    )


def parse_secret_version(text: str) -> SecretVersion | None:
    """Parse the output of `_METADATA_JSONPATH`. Empty output means that there is no Secret."""
    if not text.strip():
        return None
    if (match := _METADATA_PATTERN.fullmatch(text.strip())) is None:
        raise ParseError("expected a UID, a resourceVersion and a time")
    return SecretVersion(
        match["uid"], match["version"], json_models.require_time(match["created"], "created")
    )


def parse_raw_etcd_value(text: str) -> RawEtcdValue:
    """Parse the masked hex dump of a value's prefix, followed by the count of remaining bytes.

    `etcdctl` appends a newline that is not part of the value.
    """
    *dump_lines, count = text.splitlines() or [""]
    match = _HEX_DUMP_PATTERN.fullmatch("".join(dump_lines))
    if match is None or len(dump_lines) > 1 or not re.fullmatch(r" *\d{1,12} *", count, re.ASCII):
        raise ParseError("expected a hex dump and a byte count")
    prefix, rest = bytes.fromhex(match["shown"]), int(count)
    prefix_length = len(prefix) + len(match["hidden"].split())
    if prefix_length > VALUE_PREFIX_BYTES or (rest and prefix_length < VALUE_PREFIX_BYTES):
        raise ParseError("the hex dump is not the start of the value")
    if not rest and not match["hidden"]:
        prefix = prefix.removesuffix(b"\n")
    return RawEtcdValue(prefix, max(0, prefix_length + rest - 1))


def check_secret_encrypted(stored: StoredSecret) -> Findings:
    """Return a finding if etcd stores the Secret as plaintext.

    Raises:
        InconclusiveError: The Secret is missing, changed while it was read, or has an unknown
            format.
    """
    # No colon may follow a Secret's name, because redaction would hide the text after it.
    name, details = f"Secret {stored.secret}", [format_stored_prefix(stored)]
    if stored.is_plaintext:
        hint = Hint("create no further Secret, and find out why encryption does not reach etcd")
        return (Finding(f"etcd stores {name} as PLAINTEXT", details=details, hint=hint),)
    if stored.before is None or stored.after is None:
        hint = Hint("create it as the runbook says, and check it immediately")
        raise InconclusiveError(Finding(f"{name} does not exist", hint=Fix(hint)))
    if stored.before != stored.after:
        details = [
            f"UID {version.uid}, resourceVersion {version.version}"
            for version in (stored.before, stored.after)
        ]
        hint = Hint("wait until it stops changing")
        raise InconclusiveError(
            Finding(f"{name} was changed while it was read", details=details, hint=hint)
        )
    if stored.raw.storage_format is StorageFormat.EMPTY:
        hint = Hint(f"look for /registry/secrets/{stored.secret} with etcdctl")
        raise InconclusiveError(Finding(f"{name} has no value in etcd", hint=Diagnose(hint)))
    if stored.raw.storage_format is StorageFormat.OTHER:
        message = "what etcdctl printed for the Secret is neither aescbc, secretbox nor plaintext"
        details += [name, "another provider may encrypt it, or etcdctl printed more than the value"]
        hint = Diagnose("on each server: sudo rke2 secrets-encrypt status")
        raise InconclusiveError(Finding(message, details=details, hint=hint))
    return ()


def format_stored_prefix(stored: StoredSecret) -> str:
    """Describe the value's prefix and length, which is all that may be shown of it."""
    return (
        f"it begins with `{summarize_stored_secret(stored)['begins']}`, {stored.raw.length} bytes"
    )


def summarize_stored_secret(stored: StoredSecret) -> dict[str, Any]:
    """Return the value's prefix and length and the Secret's identity, for the apply log.

    No key may look like the name of a secret, because its value would be redacted.
    """
    prefix = stored.raw.prefix.decode("ascii", errors="backslashreplace")
    return {
        "of": str(stored.secret),
        "kept as": str(stored.raw.storage_format),
        "begins": sanitize(prefix.replace("\0", "\\0"), VALUE_PREFIX_BYTES),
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
    """Raise `InconclusiveError` unless the last check (i) before the Secret's creation passed.

    A Secret that does not exist yet is accepted. `recorded_checks` are the recorded facts of check
    (i) from this run and earlier ones. An attestation from `get_statement` replaces a check that is
    older than this apply log.
    """
    if version is None:
        return
    created_at = int(version.created.timestamp())
    message = (
        f"order not proved: Secret {secret} was created at {version.created:%Y-%m-%dT%H:%M:%SZ}"
    )
    # The times are in whole seconds, so the order within one second is unknown.
    earlier_passes = [
        timestamp
        for timestamp in _list_timestamps(recorded_checks, PASSED_AT_KEY)
        if timestamp < created_at
    ]
    if not earlier_passes:
        with suppress(InconclusiveError):
            if get_statement and get_statement():
                return
        details = [
            "the log has no check (i) that passed before",
            "do not delete it, it may be in use",
        ]
        hint = Hint("if check (i) was recorded elsewhere, state where with --attest and --operator")
        raise InconclusiveError(
            Finding(message, details=details, hint=hint, code=FindingCode.ATTESTATION_REJECTED)
        )
    if any(
        max(earlier_passes) <= timestamp <= created_at
        for timestamp in _list_timestamps(recorded_checks, FAILED_AT_KEY)
    ):
        details = ["after a check (i) that failed, and none passed in between"]
        raise InconclusiveError(
            Finding(message, details=details, hint=Hint("the lead decides how it is replaced"))
        )


def _list_timestamps(checks: Iterable[Mapping[str, Any]], key: str) -> list[int]:
    """Return the integer timestamps that the recorded checks store under the key."""
    return [check[key] for check in checks if isinstance(check.get(key), int)]


@dataclass
class ProbeSecret:
    """The temporary Secret of one run."""

    cluster: Cluster
    client: Client
    run: str
    log: StepLogger
    _may_exist: bool = False

    @property
    def secret(self) -> SecretRef:
        """Return the Secret's namespace and name."""
        return SecretRef(
            PROBE_SECRET_NAMESPACE, format_run_scoped_name("rke2-acceptance-at-rest", self.run)
        )

    def create_and_read(self, secret: Mapping[str, object]) -> StoredSecret:
        """Create the Secret with this run's name and labels, and return how etcd stores it."""
        metadata = {"name": self.secret.name, "labels": build_ownership_labels(self.run)}
        manifest = {**secret, "metadata": metadata}
        request = self._build_kubectl_command("create -f -", json.dumps(manifest).encode())
        log = partial(self.log, f"{CREATE_SECRET_STEP_PREFIX}{self.secret.name}", host=request.host)
        if not log(state="sending", command=request.command):
            message = "the test Secret was not created: the apply log cannot be written"
            raise InconclusiveError(Finding(message, hint=Diagnose("is its disk full? df -h")))
        # The Secret may be created even if no response arrives.
        self._may_exist = True
        output = require_executed(self.client.refresh([request])[request])
        log(state="failed" if output.rc else "done")
        require_success(output)
        return SecretsAtRest(self.cluster, self.client).stored_secret.refresh(self.secret)

    def remove(self) -> None:
        """Delete the Secret if it may exist. Call this with signals deferred."""
        if self._may_exist:
            self._may_exist = False
            self.remove_for_run(self.secret.name, self.run)

    def remove_for_run(self, name: str, run: str) -> None:
        """Delete the Secrets that have the label of `run`.

        Raises:
            InconclusiveError: The Secret `name` is not confirmed to be gone.
        """
        request = self._build_kubectl_command(
            f"delete secret -l {shlex.quote(f'{RUN_LABEL_KEY}={run}')} --ignore-not-found"
        )
        log = partial(self.log, f"{REMOVE_SECRET_STEP_PREFIX}{name}", host=request.host, of=run)
        log(state="sending", command=request.command)
        if reason := self._delete_and_get_error(request, name):
            log(state="failed", why=reason)
            hint = Fix(
                f"remove it by hand: kubectl -n {PROBE_SECRET_NAMESPACE} delete secret "
                f"{shlex.quote(name)}"
            )
            raise InconclusiveError(
                Finding(
                    f"Secret {PROBE_SECRET_NAMESPACE}/{name} may still exist",
                    details=[reason],
                    hint=hint,
                )
            )
        log(state="done")

    def _delete_and_get_error(self, request: HostCommand, name: str) -> str:
        """Send the deletion, and return why the Secret may still exist, or "" if it is gone."""
        try:
            require_success(self.client.refresh([request])[request])
            version = SecretsAtRest(self.cluster, self.client).version.refresh(
                SecretRef(PROBE_SECRET_NAMESPACE, name)
            )
        except InconclusiveError as error:
            return str(error)
        return "it still exists" if version else ""

    def _build_kubectl_command(self, arguments: str, stdin: bytes | None = None) -> HostCommand:
        """Build a kubectl command for the test Secret's namespace, to run on the first server."""
        timeout = self.cluster.limits.kubectl
        node = self.cluster.api_servers[0].name
        return HostCommand(
            node, f"{KUBECTL} -n {PROBE_SECRET_NAMESPACE} {arguments}", timeout, stdin=stdin
        )
