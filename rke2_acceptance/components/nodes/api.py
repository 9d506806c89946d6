"""Checks of the API's `/readyz`, at its endpoint and on each server (gates B.1 and C.2)."""

import re
from dataclasses import dataclass

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.commands import TLS
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Fix
from rke2_acceptance.cluster.queries.host.partial_results import unexpected_result_error
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import (
    ApiGet,
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    NoResponse,
    Result,
)
from rke2_acceptance.cluster.queries.results import ParseError, parse_stdout, require_executed
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.nodes.role_steps import APPLY_THE_ROLE
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node

_CURL_NOT_SERVING_REASONS = {
    7: "refused",
    35: "TLS handshake failed",
    52: "empty reply",
    56: "reset",
}
_CURL_RESTARTING_REASONS = {7: "refused", 28: "timed out", 35: "TLS handshake failed", 56: "reset"}
_MAX_SUMMARY_LENGTH = 120
_MAX_REFUSAL_LENGTH = 500  # A TLS error has its cause at the end, after up to two host names.
_NAME_MISMATCH = "certificate is not valid for"  # Python's words for a name or an address.
# RKE2 creates this Secret in every cluster. A single object is read from etcd and decrypted,
# whereas a list may come from the API server's cache.
_SECRET_PATH = "/api/v1/namespaces/kube-system/secrets/rke2-serving"
API_CLIENT_OPTIONS = (
    f"--cacert {TLS}/server-ca.crt"
    f" --cert {TLS}/client-kube-apiserver.crt --key {TLS}/client-kube-apiserver.key"
)
"""The options with which curl logs in to a server's own API server."""


class _ApiVersion(JsonModel, frozen=True):
    git_version: str


@dataclass(frozen=True, slots=True)
class Readyz:
    """The response to `GET /readyz` at an address.

    If the connection was rejected, `status` is None and `refusal` holds the reason.
    """

    address: str
    status: int | None
    body: str = ""
    refusal: str = ""

    @property
    def ready(self) -> bool:
        """Return whether the status is 200 and the body is exactly `ok`.

        A substring match would be wrong, because every failing verbose response also contains `ok`.
        """
        return self.status == 200 and self.body == "ok"

    @property
    def unauthorized(self) -> bool:
        """Return whether the credentials were rejected, which leaves readiness unknown."""
        return self.status in {401, 403}

    @property
    def failing_checks(self) -> tuple[str, ...]:
        """Return the names of the checks that the response marks as failed with `[-]`."""
        return tuple(re.findall(r"(?m)^\[-\](\S*)", self.body))

    def __str__(self) -> str:
        body = f"body `{self.body}`" if self.body else "no body"
        summary = f"failing {', '.join(self.failing_checks)}" if self.failing_checks else body
        if self.refusal:
            return sanitize(self.refusal, _MAX_REFUSAL_LENGTH)
        return sanitize(f"HTTP {self.status}, {summary}", _MAX_SUMMARY_LENGTH)


class Api(Observer):
    """Queries of the Kubernetes API's readiness, and of the API server on one node."""

    @query
    def readyz_through_vip(self) -> Query[Readyz]:
        """Request `/readyz` at the API endpoint from the admin host, with the admin certificate."""
        host = self.cluster.api_endpoint.host
        match (yield ApiGet(host, "/readyz", self.cluster.limits.api_request)):
            case HttpResponse(status=status, body=body):
                return Readyz(host, status, body.decode("utf-8", errors="replace"))
            case ConnectionRejected(reason=reason):
                return Readyz(host, None, refusal=reason)
            case NoResponse(reason=reason):
                raise InconclusiveError(reason)
        observed = f"the API endpoint {host} sent no HTTP response to GET /readyz"
        hint = Diagnose(f"find out what answers at {self.cluster.api_endpoint}")
        raise InconclusiveError(Finding(observed, hint=hint))

    @query
    def local_readyz(self, node: Node) -> Query[Readyz]:
        """Request `/readyz` from the API server on the node itself."""
        return read_local_readyz((yield build_local_readyz_command(self.cluster, node.name)))

    @query
    def local_response(self, node: Node, path: str) -> Query[Readyz]:
        """Request a path from the API server on a node that may be restarting.

        Unlike `local_readyz`, this returns a timeout or any HTTP status instead of raising.
        """
        request = build_local_readyz_command(self.cluster, node.name, path)
        output = require_executed((yield request))
        if output.rc in _CURL_RESTARTING_REASONS:
            refusal = f"connection {_CURL_RESTARTING_REASONS[output.rc]}"
            return Readyz("127.0.0.1", None, refusal=refusal)
        if output.rc != 0:
            raise unexpected_result_error(output, "curl cannot query the local API")
        return parse_stdout(output, parse_readyz)

    @query
    def local_secret_status(self, node: Node) -> Query[Readyz]:
        """Read a Secret through the node's own API server. Its content is discarded on the node."""
        return self.local_response.subquery(node, f"{_SECRET_PATH} -o /dev/null")

    @query
    def local_version(self, node: Node) -> Query[str | Readyz]:
        """Return the version of the node's own API server, or else its response."""
        response = yield from self.local_response.subquery(node, "/version")
        try:
            return as_json(_ApiVersion)(response.body).git_version
        except ParseError:
            return response


def build_local_readyz_command(cluster: Cluster, host: str, path: str = "/readyz") -> HostCommand:
    """Build a curl command that requests `/readyz`, or another path, from a server's local API.

    keepalived's health check makes the same request (runbook, phase B), so the runbook's site gets
    exactly that command. Elsewhere, a proxy in the host's environment must not receive it.
    """
    no_proxy = "" if cluster.has(Part.RUNBOOK_SITE) else " --noproxy '*'"
    return HostCommand(
        host,
        f"sudo -n curl -s --max-time 5 {API_CLIENT_OPTIONS}"
        f"{no_proxy} -w '\\n%{{http_code}}' https://127.0.0.1:{cluster.network.api_port}{path}",
        cluster.limits.command,
    )


def parse_readyz(text: str) -> Readyz:
    """Parse curl's output: the response body, a newline and the HTTP status.

    Status 000 means that there was no response, and raises `ParseError`.
    """
    if not (match := re.fullmatch(r"(?s)(.*)\n(?!000)([0-9]{3})", text)):
        raise ParseError("no HTTP status at the end")
    return Readyz("127.0.0.1", int(match[2]), match[1])


def read_local_readyz(result: Result) -> Readyz:
    """Interpret the result of the command from `build_local_readyz_command`.

    A timeout or a bad certificate raises `InconclusiveError`.
    """
    output = require_executed(result)
    if output.rc in _CURL_NOT_SERVING_REASONS:
        return Readyz("127.0.0.1", None, refusal=_CURL_NOT_SERVING_REASONS[output.rc])
    if output.rc != 0:
        raise unexpected_result_error(output, "curl cannot query the local API")
    readyz = parse_stdout(output, parse_readyz)
    if readyz.unauthorized or (readyz.status == 200 and not readyz.ready):
        raise unexpected_result_error(
            output, f"the local API returned HTTP {readyz.status} without its readiness"
        )
    return readyz


def check_api_ready(readyz: Readyz, cluster: Cluster | None = None) -> Findings:
    """Return a finding unless `/readyz` returned status 200 with the body `ok`.

    Without `cluster`, the advice assumes a bastion and keepalived, as the runbook does.
    """
    api = f"the API at {readyz.address}"
    if readyz.unauthorized:
        observed = f"{api} rejects the admin certificate with HTTP {readyz.status}"
        details = ["a TLS server responds there, but its readiness is unknown"]
        hint = "compare rke2.yaml on the first server with the running API"
        raise InconclusiveError(Finding(observed, details=details, hint=Diagnose(hint)))
    if _NAME_MISMATCH in readyz.refusal:
        return (_build_certificate_finding(readyz, cluster),)
    origin = "the bastion" if cluster is None or cluster.bastion else cluster.admin_host
    keepalived = " -u keepalived" if cluster is None or cluster.has(Part.KEEPALIVED) else ""
    details = [f"/readyz through {origin}: {readyz}", "expected 200 and `ok`"]
    hint = f"on each server: sudo journalctl -u rke2-server{keepalived} -n 50"
    return (
        ()
        if readyz.ready
        else (
            Finding(
                f"{api} is not ready", details=details, hint=Diagnose(hint), may_be_effect=True
            ),
        )
    )


def _build_certificate_finding(readyz: Readyz, cluster: Cluster | None) -> Finding:
    """Return the finding that the API's certificate lacks the address of the endpoint."""
    address = readyz.address
    if cluster is None or cluster.has(Part.RUNBOOK_SITE):
        step = (
            f"Add {address} to `tls-san` in the rke2-server role's variables. Do not edit the host "
            "by hand. Nothing has to be wiped."
        )
        fix = [Fix(step, Effect.HARMLESS), APPLY_THE_ROLE]
    else:
        step = (
            f"Add {address} to `tls-san` on every server. RKE2 renews the certificate when it is "
            "next restarted, which must be done on one server at a time."
        )
        fix = [Fix(step, Effect.HARMLESS)]
    return Finding(
        f"the API's certificate is not valid for {address}, which `tls-san` must list",
        details=[str(readyz)],
        cause=f"the certificate lacks {address}",
        fix=fix,
    )
