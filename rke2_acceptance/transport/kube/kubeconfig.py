"""Parses the cluster admin's credentials from a kubeconfig, and keeps them in memory only.

No message quotes the kubeconfig, because any part of it may be a secret.
"""

from __future__ import annotations

import base64
import os
import ssl
import tempfile
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rke2_acceptance.inventory.document import YAML_ERRORS, load_yaml
from rke2_acceptance.queries.findings import Fix
from rke2_acceptance.queries.x509 import parse_certificate
from rke2_acceptance.transport.errors import TransportError

if TYPE_CHECKING:
    from collections.abc import Iterator

_EMBED_HINT: Final = "embed it: kubectl config view --raw --minify --flatten"
_USE_CERTIFICATE_HINT: Final = (
    "use a client certificate: copy /etc/rancher/rke2/rke2.yaml from a server"
)
_UNSUPPORTED_LOGINS: Final = {
    "exec": "an exec credential plugin",
    "auth-provider": "an auth-provider",
    "token": "a bearer token",
    "tokenFile": "a token file",
    "username": "a username and password",
}

RKE2_YAML_PATH = "/etc/rancher/rke2/rke2.yaml"
READ_RKE2_YAML_COMMAND = f"sudo -n cat {RKE2_YAML_PATH}"


class _UnsupportedKubeconfigError(Exception):
    """The kubeconfig cannot be used. `problem` completes "The file …"; `fix` may be empty."""

    def __init__(self, problem: str, fix: str = "") -> None:
        super().__init__(problem)
        self.problem, self.fix = problem, fix


class KubeconfigCredentials(NamedTuple):
    """The current context's server URL, and its CA, client certificate and key as PEM."""

    server: str
    authority: str
    certificate: str
    key: str


def _extract_credentials(content: bytes) -> KubeconfigCredentials:
    """Return the credentials of the current context, or raise `_UnsupportedKubeconfigError`."""
    config = _load_yaml(content)
    if not config.get("current-context"):
        raise _build_malformed_error("it has no current-context")
    context = _find_named_entry(config, "context", config["current-context"], "current-context")
    cluster = _find_named_entry(config, "cluster", context.get("cluster"), "the current context")
    user = _find_named_entry(config, "user", context.get("user"), "the current context")
    if not cluster.get("server"):
        raise _build_malformed_error("its cluster has no server")
    _reject_other_logins(user)
    if cluster.get("insecure-skip-tls-verify") and not cluster.get("certificate-authority-data"):
        problem = "sets insecure-skip-tls-verify, but the API's certificate is always verified"
        raise _UnsupportedKubeconfigError(problem, "replace it with certificate-authority-data")
    authority = _read_certificate(cluster, "certificate-authority")
    certificate = _read_certificate(user, "client-certificate")
    key = _read_embedded_data(user, "client-key")
    if "PRIVATE KEY-----" not in key:
        raise _build_malformed_error("its client-key-data is not a PEM private key")
    if "ENCRYPTED" in key:
        # OpenSSL would prompt for the passphrase on the terminal.
        problem = "has an encrypted client key, which is not supported"
        raise _UnsupportedKubeconfigError(problem, _USE_CERTIFICATE_HINT)
    return KubeconfigCredentials(str(cluster["server"]), authority, certificate, key)


def _load_yaml(content: bytes) -> dict[str, Any]:
    """Parse a kubeconfig as a YAML mapping, without quoting its content in errors."""
    try:
        config = load_yaml(content)
    except YAML_ERRORS as error:
        mark = getattr(error, "problem_mark", None)
        line = f" at line {mark.line + 1}" if mark else ""
        raise _build_malformed_error(f"it is not valid YAML{line}") from None
    if not isinstance(config, dict):
        raise _build_malformed_error(
            "it is empty" if config is None else "it is not a YAML mapping"
        )
    return config


def _find_named_entry(
    config: dict[str, Any], kind: str, name: object, named_by: str
) -> dict[str, Any]:
    """Return the fields of the kubeconfig's context, cluster or user with that name."""
    entries = config.get(f"{kind}s")
    for entry in entries if isinstance(entries, list) and isinstance(name, str | int) else ():
        if isinstance(entry, dict) and entry.get("name") == name:
            fields = entry.get(kind)
            return fields if isinstance(fields, dict) else {}
    raise _build_malformed_error(f"the {kind} that {named_by} names is not in its list of {kind}s")


def _reject_other_logins(user: dict[str, Any]) -> None:
    """Raise if the user impersonates someone or logs in without a client certificate."""
    if user.get("as") or user.get("as-groups"):
        problem = "impersonates another user, which is not supported"
        raise _UnsupportedKubeconfigError(problem, "remove `as` and `as-groups` from its user")
    if user.get("client-certificate-data") or user.get("client-certificate"):
        return
    for key, description in _UNSUPPORTED_LOGINS.items():
        if user.get(key):
            problem = f"logs in with {description}, which is not supported"
            raise _UnsupportedKubeconfigError(problem, _USE_CERTIFICATE_HINT)


def _read_certificate(fields: dict[str, Any], name: str) -> str:
    """Return the PEM certificate in the field `<name>-data`, or raise if it is invalid."""
    pem = _read_embedded_data(fields, name)
    try:
        parse_certificate(pem)
    except ValueError:
        raise _build_malformed_error(f"its {name}-data is not a PEM certificate") from None
    return pem


def _read_embedded_data(fields: dict[str, Any], name: str) -> str:
    """Return the base64-decoded field `<name>-data`, or raise if it is missing or invalid."""
    encoded = fields.get(f"{name}-data")
    if not encoded and fields.get(name):
        problem = f"refers to a separate file for {name}, which is not supported"
        raise _UnsupportedKubeconfigError(problem, _EMBED_HINT)
    if not encoded or not isinstance(encoded, str):
        raise _build_malformed_error(f"it has no {name}-data")
    try:
        # kubectl accepts line breaks in base64, and comments in any encoding between PEM blocks.
        return base64.b64decode("".join(encoded.split()), validate=True).decode("ascii", "ignore")
    except ValueError:
        raise _build_malformed_error(f"its {name}-data is not valid base64") from None


def _build_malformed_error(reason: str) -> _UnsupportedKubeconfigError:
    """Return the error that a file is not a kubeconfig as RKE2 writes it."""
    return _UnsupportedKubeconfigError(f"is not the kubeconfig that RKE2 writes: {reason}")


@dataclass(frozen=True, slots=True)
class AdminCertificate:
    """The cluster's CA, a client certificate and its key from an RKE2 kubeconfig, as PEM.

    Attributes:
        where: The file's `host:path`.
        renewal_hint: A sentence that says what to do if the certificate has expired.
        server: The API's URL as the file gives it.
    """

    where: str
    renewal_hint: str
    server: str
    authority: str
    certificate: str
    key: str = field(repr=False)
    not_before: datetime
    not_after: datetime

    @classmethod
    def from_rke2_yaml(
        cls, content: bytes, host: str, path: str = RKE2_YAML_PATH
    ) -> AdminCertificate:
        """Parse the content of rke2.yaml from `host`."""
        renewal = f"RKE2 renews an expired certificate when rke2-server starts on {host}"
        return cls.from_kubeconfig(content, f"{host}:{path}", renewal)

    @classmethod
    def from_kubeconfig(cls, content: bytes, where: str, renewal_hint: str) -> AdminCertificate:
        """Parse a kubeconfig's current context, or raise `TransportError` without quoting it."""
        try:
            server, authority, certificate, key = _extract_credentials(content)
        except _UnsupportedKubeconfigError as error:
            raise TransportError(f"{where} {error.problem}", hint=Fix(error.fix)) from None
        parsed = parse_certificate(certificate)
        validity = parsed.not_before, parsed.not_after
        return cls(where, renewal_hint, server, authority, certificate, key, *validity)

    def require_valid_now(self) -> None:
        """Raise `TransportError` if the certificate has expired or is not valid yet.

        The workstation's clock decides.
        """
        now = datetime.now(UTC)
        if not self.not_before <= now <= self.not_after:
            state = "expired" if now > self.not_after else "is not valid yet"
            raise TransportError(
                f"the certificate in {self.where} {state}",
                f"valid from {self.not_before:%F %R}Z to {self.not_after:%F %R}Z",
                diagnose=[f"is it {now:%F %R}Z, as this machine says?"],
                fix=self.renewal_hint.splitlines(),
            )

    @property
    def authority_digest(self) -> str:
        """Return the SHA-256 fingerprint of the CA certificate in hexadecimal."""
        return parse_certificate(self.authority).fingerprint

    @property
    def certificate_digest(self) -> str:
        """Return the SHA-256 fingerprint of the client certificate in hexadecimal."""
        return parse_certificate(self.certificate).fingerprint

    def create_ssl_context(self) -> ssl.SSLContext:
        """Return a TLS context that trusts only this CA and presents the client certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        # Like kubectl, trust the kubeconfig's CA even if it is an intermediate without its root.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        try:
            context.load_verify_locations(cadata=self.authority)
            with _temporary_secret_file(self.certificate + "\n" + self.key) as path:
                context.load_cert_chain(path)
        except (ssl.SSLError, ValueError):
            raise TransportError(f"certificates and key in {self.where} do not match") from None
        return context


@contextmanager
def _temporary_secret_file(secret: str) -> Iterator[str]:
    """Yield a path from which OpenSSL can read `secret`, avoiding the disk if possible."""
    if hasattr(os, "memfd_create"):
        handle = os.memfd_create("rke2-admin", os.MFD_CLOEXEC)
        with os.fdopen(handle, "w", encoding="ascii") as file:
            file.write(secret)
            file.flush()
            path = f"/proc/self/fd/{handle}"
            if Path(path).exists():
                yield path
                return
    with tempfile.TemporaryDirectory(prefix="rke2-") as directory:
        path = str(Path(directory) / "admin.pem")
        handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(handle, "w", encoding="ascii") as file:
            file.write(secret)
        yield path
