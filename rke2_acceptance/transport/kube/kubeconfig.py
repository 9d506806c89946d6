"""The cluster admin's certificate from a kubeconfig, which is kept in memory only."""

from __future__ import annotations

import os
import ssl
import tempfile
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from rke2_acceptance.queries.findings import Fix
from rke2_acceptance.transport.errors import TransportError
from rke2_acceptance.transport.kube.certificate import parse_certificate
from rke2_acceptance.transport.kube.kubeconfig_parser import (
    UnsupportedKubeconfigError,
    extract_credentials,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

RKE2_YAML_PATH = "/etc/rancher/rke2/rke2.yaml"
READ_RKE2_YAML_COMMAND = f"sudo -n cat {RKE2_YAML_PATH}"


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
            server, authority, certificate, key = extract_credentials(content)
        except UnsupportedKubeconfigError as error:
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
                hint=f"is it {now:%F %R}Z, as this machine says?\n{self.renewal_hint}",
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
