"""Queries of the certificates that a node has on disk, and of those that it serves."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from cryptography import x509

from rke2_acceptance.inventory.cluster import Node, Role
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import RKE2, TLS
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host.files import read_file_content
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.transport.adaptation import DATA_DIR
from rke2_acceptance.transport.kube.kubeconfig import parse_certificate

if TYPE_CHECKING:
    from collections.abc import Iterator

CA_FILES: Final = tuple(
    f"{name}-ca.crt" for name in ("server", "client", "request-header", "etcd/server", "etcd/peer")
)
_UNKNOWN_OPTION: Final = re.compile("flag provided but not defined|No help topic for")


class ListedCertificate(JsonModel, frozen=True, rename="pascal"):
    """One certificate in the report of `rke2 certificate check`."""

    filename: str
    status: str
    expiry_time: Any = None


class _Report(JsonModel, frozen=True, rename="pascal"):
    certificates: list[Any] | None = None


class Certificates(Observer):
    """The certificates of a node."""

    @query
    def node_certificates(self, node: Node) -> Query[Iterator[ListedCertificate]]:
        """Return the certificates that `rke2 certificate check` can read.

        Older releases lack that command or its JSON output, so the essential files are read there.
        """
        command = f"sudo -n {RKE2} certificate check --output json"
        output = require_executed((yield self.command_on(node.name, command)))
        if output.rc and _UNKNOWN_OPTION.search(output.text + output.stderr_text):
            paths = " ".join(list_required_files(node).values())
            loop = f'for crt in {paths}; do echo "file $crt"; sudo -n cat $crt; done'
            files = require_success((yield self.command_on(node.name, loop)))
            return iter(parse_stdout(files, _parse_certificate_files))
        report = parse_stdout(require_success(output), as_json(_Report))
        return (convert_json(row, ListedCertificate) for row in report.certificates or ())

    @query
    def supervisor_expiry(self, node: Node) -> Query[datetime]:
        """Return when the certificate that the supervisor presents expires."""
        fetch = _build_fetch_command(self.cluster.network.supervisor_port)
        result = yield self.command_on(node.name, f"{fetch} -noout -enddate")
        text = require_success(result).text.strip()
        return datetime.strptime(text, "notAfter=%b %d %H:%M:%S %Y GMT").replace(tzinfo=UTC)

    @query
    def ca_files(self, node: Node) -> Query[dict[str, str]]:
        """Return the content of each CA file, which is empty if the file cannot be read."""
        loop = f'for ca in {" ".join(CA_FILES)}; do echo "file $ca"; sudo -n cat {TLS}/$ca; done'
        output = require_executed((yield self.command_on(node.name, loop)))
        _, *parts = re.split(r"file (\S+-ca\.crt)\n", output.text)
        return dict(zip(parts[::2], parts[1::2], strict=True))

    @query
    def file_digest(self, node: Node, path: str) -> Query[str]:
        """Return the digest of a certificate file. It is empty if the file does not exist."""
        result = yield self.command_on(node.name, f"sudo -n cat {path}")
        return compute_digest(read_file_content(result) or "")

    @query
    def served_digest(self, node: Node, port: int) -> Query[str]:
        """Return the digest of the certificate at a port. It is empty if nothing answers there."""
        result = yield self.command_on(node.name, _build_fetch_command(port))
        return compute_digest(require_executed(result).text)

    @query
    def served_names(self, node: Node, port: int) -> Query[list[str]]:
        """Return the DNS names and the addresses for which the certificate at a port is valid."""
        result = yield self.command_on(node.name, _build_fetch_command(port))
        return parse_stdout(require_success(result), _parse_names)

    @query
    def authorities(self, node: Node) -> Query[list[str]]:
        """Return the digests of the CAs that the node trusts, or raise if it has none."""
        digests: list[str] = yield [
            self.file_digest.subquery(node, f"{DATA_DIR}/agent/{name}-ca.crt")
            for name in ("server", "client")
        ]
        if not all(digests):
            raise InconclusiveError(Finding("RKE2 has not written its CA files", where=node.name))
        return digests


def _build_fetch_command(port: int) -> str:
    """Return a command that prints the certificate that is served at a port of the node."""
    # `openssl x509` passes on only the certificate, and not the keys of the TLS session.
    connect = f"timeout 5 openssl s_client -connect 127.0.0.1:{port} </dev/null 2>/dev/null"
    return f"{connect} | openssl x509"


def _parse_names(pem: str) -> list[str]:
    """Return the alternative names of a certificate, which are all that clients look at."""
    try:
        extensions = x509.load_pem_x509_certificate(pem.encode()).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    except (ValueError, x509.DuplicateExtension):
        raise ParseError("not a certificate in the PEM format") from None
    addresses = names.get_values_for_type(x509.IPAddress)
    return [*names.get_values_for_type(x509.DNSName), *map(str, addresses)]


def compute_digest(pem: str) -> str:
    """Return a short digest of the first certificate in the text, or "" if there is none."""
    try:
        return parse_certificate(pem).fingerprint[:16]
    except ValueError:
        return ""


def list_required_files(node: Node) -> dict[str, str]:
    """Return the path of each certificate that the node cannot work without, by file name."""
    agent = f"{DATA_DIR}/agent"
    required = {
        f"{agent}/client-kubelet.crt": node.role is Role.WORKER,
        f"{agent}/serving-kubelet.crt": node.role is Role.WORKER,
        f"{TLS}/client-admin.crt": node.runs_api_server,
        f"{TLS}/serving-kube-apiserver.crt": node.runs_api_server,
        f"{TLS}/etcd/peer-server-client.crt": node.runs_etcd,
    }
    return {path.rpartition("/")[2]: path for path in filter(required.get, required)}


def _parse_certificate_files(text: str) -> list[ListedCertificate]:
    """Return the certificate that expires first in each of the files that a loop has printed."""
    _, *parts = re.split(r"file \S+/(\S+\.crt)\n", text)
    try:
        certificates = dict(zip(parts[::2], map(find_first_to_expire, parts[1::2]), strict=True))
    except ValueError:
        raise ParseError("a certificate is missing, or is not in the PEM format") from None
    return [
        ListedCertificate(name, "", f"{certificate.not_valid_after_utc:%Y-%m-%dT%H:%M:%SZ}")
        for name, certificate in certificates.items()
    ]


def find_first_to_expire(pem: str) -> x509.Certificate:
    """Return the certificate in a PEM chain that expires first."""
    chain = x509.load_pem_x509_certificates(pem.encode())
    return min(chain, key=lambda certificate: certificate.not_valid_after_utc)
