"""Queries of the certificates that a node has on disk, and of those that it serves."""

import posixpath
import re
import shlex
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Node, Role
from rke2_acceptance.cluster.queries.commands import RKE2, TLS
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.host.files import read_file_content
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.cluster.queries.x509 import Certificate, parse_certificate, parse_certificates
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.listeners import Listeners
lazy from rke2_acceptance.cluster.queries.requests import HostCommand, Result

CA_FILES: Final = tuple(
    f"{name}-ca.crt" for name in ("server", "client", "request-header", "etcd/server", "etcd/peer")
)
_UNKNOWN_OPTION: Final = re.compile(
    "flag provided but not defined|No help topic for|invalid output format"
)
_AGENT_FILES: Final = tuple(
    f"{DATA_DIR}/agent/{name}.crt"
    for name in ("client-kubelet", "serving-kubelet", "client-kube-proxy", "client-rke2-controller")
)
_SERVER_FILES: Final = tuple(
    f"{TLS}/{name}.crt"
    for name in (
        "client-admin",
        "client-auth-proxy",
        "client-controller",
        "client-kube-apiserver",
        "client-rke2-cloud-controller",
        "client-scheduler",
        "client-supervisor",
        "serving-kube-apiserver",
        "etcd/client",
        "etcd/peer-server-client",
        "etcd/server-client",
    )
)
_PROBED_COMPONENTS: Final = ("kube-controller-manager", "kube-scheduler")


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

        Older releases lack that command or its JSON output, so the same files are read there.
        """
        command = f"sudo -n {RKE2} certificate check --output json"
        output = require_executed((yield self.command_on(node.name, command)))
        if output.rc and _UNKNOWN_OPTION.search(output.text + output.stderr_text):
            paths = _AGENT_FILES if node.role is Role.WORKER else (*_AGENT_FILES, *_SERVER_FILES)
            files = yield from self._read_files(node, paths)
            return (_build_row(name, certificate, output.at) for name, certificate in files.items())
        report = parse_stdout(require_success(output), as_json(_Report))
        return (convert_json(row, ListedCertificate) for row in report.certificates or ())

    @query
    def probe_certificates(self, node: Node) -> Query[dict[str, Certificate]]:
        """Return the serving certificates of the controller manager and scheduler, by file name.

        Newer releases of RKE2 issue them. On older ones, they exist only where Rancher has told the
        components to generate their own, so that it can probe them.
        """
        return self._read_files(node, (f"{TLS}/{name}/{name}.crt" for name in _PROBED_COMPONENTS))

    def _read_files(self, node: Node, paths: Iterable[str]) -> Query[dict[str, Certificate]]:
        """Query the certificate that expires first in each of the files that exist, by name."""
        script = (
            'for crt in "$@"; do if test -e "$crt"; then echo "file $crt"; cat "$crt"; fi; done'
        )
        result = yield self.command_on(node.name, f"sudo -n sh -c '{script}' sh {' '.join(paths)}")
        return parse_stdout(require_success(result), _parse_certificate_files)

    def _fetch(self, node: Node, port: int, options: str = "") -> Query[Result]:
        """Query the certificate that is served at a port, with these options of `openssl x509`."""

        def build_command(endpoint: str) -> HostCommand:
            connect = f"timeout 5 openssl s_client -connect {shlex.quote(endpoint)}"
            # `openssl x509` passes on only the certificate, and not the keys of the TLS session.
            command = f"{connect} </dev/null 2>/dev/null | openssl x509{options}"
            return self.command_on(node.name, command)

        return self.observer_for(Listeners).probe.subquery(node, port, build_command)

    @query
    def supervisor_expiry(self, node: Node) -> Query[datetime]:
        """Return when the certificate that the supervisor presents expires."""
        result = yield self._fetch(node, self.cluster.network.supervisor_port, " -noout -enddate")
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
        result = yield self._fetch(node, port)
        return compute_digest(require_executed(result).text)

    @query
    def served_names(self, node: Node, port: int) -> Query[list[str]]:
        """Return the DNS names and the addresses for which the certificate at a port is valid."""
        result = yield self._fetch(node, port)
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


def _parse_names(pem: str) -> list[str]:
    """Return the alternative names of a certificate, which are all that clients look at."""
    try:
        return list(parse_certificate(pem).alternative_names)
    except ValueError:
        raise ParseError("not a certificate in the PEM format") from None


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


def _parse_certificate_files(text: str) -> dict[str, Certificate]:
    """Return the certificate that expires first in each of the files that a loop has printed."""
    preamble, *parts = re.split(r"file (\S+\.crt)\n", text)
    if preamble.strip():
        raise ParseError("not a list of certificate files")
    certificates = {}
    for path, pem in zip(parts[::2], parts[1::2], strict=True):
        name = posixpath.basename(path)
        try:
            certificates[name] = find_first_to_expire(pem)
        except ValueError:
            raise ParseError(f"{name} is not a certificate in the PEM format") from None
    return certificates


def _build_row(name: str, certificate: Certificate, now: datetime) -> ListedCertificate:
    """Return the row that `rke2 certificate check` would report for a file."""
    status = "NOT YET VALID" if certificate.not_before > now else ""
    return ListedCertificate(name, status, f"{certificate.not_after:%Y-%m-%dT%H:%M:%SZ}")


def find_first_to_expire(pem: str) -> Certificate:
    """Return the certificate in a PEM chain that expires first."""
    return min(parse_certificates(pem), key=lambda certificate: certificate.not_after)
