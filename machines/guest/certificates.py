"""The certificates of a joining node, which creates the keys and has a server sign them."""

from __future__ import annotations

import dataclasses
import re
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from . import supervisor
from .paths import AGENT, TLS

if TYPE_CHECKING:
    from .config import Config

_CERTIFICATE_KINDS: Final = ("serving-kubelet", "client-kubelet", "client-kube-proxy")

KINDS_BY_URL_PATH: Final = {f"/v1-rke2/{kind}.crt": kind for kind in _CERTIFICATE_KINDS}
"""The kind of certificate that the supervisor issues at each URL path."""

_VALIDITY_DAYS: Final = "365"
_NODE_NAME_PATTERN: Final = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?")
_IPV4_PATTERN: Final = re.compile(r"(\d{1,3}\.){3}\d{1,3}")


def fetch_node_certificates(config: Config, server: str) -> Config:
    """Fetch the CA and certificates, and return `config` with the cluster's networks.

    The CA is trusted on first use, because a short token of 32 digits does not identify it.

    Raises:
        OSError, http.client.HTTPException: The supervisor is unreachable.
        SupervisorError: The status was not 200. It is 401 for a wrong token.
    """
    AGENT.mkdir(parents=True, exist_ok=True)
    AGENT.chmod(0o700)
    authority = AGENT / "server-ca.crt"
    _write_pem_file(authority, supervisor.fetch_ca_certificate(server))
    for path, kind in KINDS_BY_URL_PATH.items():
        body = {"csr": _create_csr(kind), "node": config.node_name, "address": config.node_ip}
        response = supervisor.call_supervisor(
            server, "POST", path, config.token, body=body, ca_file=authority
        )
        _write_pem_file(AGENT / f"{kind}.crt", response["certificate"])
    networks = supervisor.call_supervisor(
        server, "GET", supervisor.CONFIG_URL_PATH, config.token, ca_file=authority
    )
    return dataclasses.replace(
        config, cluster_cidr=networks["cluster-cidr"], service_cidr=networks["service-cidr"]
    )


def fetch_client_ca(config: Config) -> None:
    """Fetch the CA with which an agent's kubelet verifies its clients.

    Raises:
        OSError, http.client.HTTPException, SupervisorError: See `fetch_node_certificates`.
    """
    certificate = supervisor.call_supervisor(
        str(config.server),
        "GET",
        supervisor.CLIENT_CA_URL_PATH,
        config.token,
        ca_file=AGENT / "server-ca.crt",
    )
    _write_pem_file(AGENT / "client-ca.crt", certificate)


def issue_certificate(kind: str, body: Any) -> dict[str, str]:
    """Sign a node's request for a certificate of this kind. The server chooses the subject.

    Raises:
        RuntimeError: The body names no valid node, or openssl rejected the request.
    """
    node, address = str(body["node"]), str(body["address"])
    if not _NODE_NAME_PATTERN.fullmatch(node) or not _IPV4_PATTERN.fullmatch(address):
        raise RuntimeError(f"not a node: {node!r} {address!r}")
    authority, subject = {
        "serving-kubelet": ("server-ca", f"/CN={node}"),
        "client-kubelet": ("client-ca", f"/O=system:nodes/CN=system:node:{node}"),
        "client-kube-proxy": ("client-ca", "/CN=system:kube-proxy"),
    }[kind]
    usage = "serverAuth" if kind == "serving-kubelet" else "clientAuth"
    names = f"DNS:{node},DNS:localhost,IP:{address},IP:127.0.0.1"
    with tempfile.TemporaryDirectory() as directory:
        request, extensions = Path(directory) / "csr", Path(directory) / "extensions"
        request.write_text(str(body["csr"]))
        extensions.write_text(f"extendedKeyUsage={usage}\nsubjectAltName={names}\n")
        certificate = _run_openssl(
            *("x509", "-req", "-in", str(request), "-days", _VALIDITY_DAYS, "-subj", subject),
            *("-CA", str(TLS / f"{authority}.crt"), "-CAkey", str(TLS / f"{authority}.key")),
            *("-extfile", str(extensions)),
        )
    return {"certificate": certificate}


def _create_csr(kind: str) -> str:
    """Return a certificate signing request for `<kind>.key`, creating the key if needed."""
    key = AGENT / f"{kind}.key"
    if not key.exists():
        _write_pem_file(key, _run_openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout"))
    return _run_openssl("req", "-new", "-key", str(key), "-subj", f"/CN={kind}")


def _run_openssl(*arguments: str) -> str:
    """Run `openssl` and return its output, or raise `RuntimeError` if it fails."""
    result = subprocess.run(["openssl", *arguments], capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise RuntimeError(f"openssl {arguments[0]}: {result.stderr.strip()}")
    return result.stdout


def _write_pem_file(path: Path, content: str) -> None:
    """Write a PEM file, which only its owner can read if it is a private key."""
    path.touch(mode=0o600)
    path.chmod(0o600 if path.suffix == ".key" else 0o644)
    path.write_text(content)
