"""The API's `/readyz` is ok, from outside and on each control plane itself (B.1, C.2)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import TLS
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host.partial_results import unexpected_result_error
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import (
    ApiGet,
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    NoResponse,
    Result,
)
from rke2_acceptance.queries.results import ParseError, parse_stdout, require_executed

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster

_CURL_NOT_SERVING_REASONS = {
    7: "refused",
    35: "TLS handshake failed",
    52: "empty reply",
    56: "reset",
}
_MAX_SUMMARY_LENGTH = 120


@dataclass(frozen=True, slots=True)
class Readyz:
    """The answer to `GET /readyz` at an address; without a status, why it refused to connect."""

    address: str
    status: int | None
    body: str = ""
    refusal: str = ""

    @property
    def ready(self) -> bool:
        """Status 200 and exactly `ok`: `ok` is also a word of every failing verbose answer."""
        return self.status == 200 and self.body == "ok"

    @property
    def unauthorized(self) -> bool:
        """The credentials were not accepted, which says nothing about readiness."""
        return self.status in {401, 403}

    @property
    def failing_checks(self) -> tuple[str, ...]:
        """The checks a failing answer marks with `[-]`."""
        return tuple(re.findall(r"(?m)^\[-\](\S*)", self.body))

    def __str__(self) -> str:
        body = f"body `{self.body}`" if self.body else "no body"
        says = f"failing {', '.join(self.failing_checks)}" if self.failing_checks else body
        return sanitize(self.refusal or f"HTTP {self.status}, {says}", _MAX_SUMMARY_LENGTH)


class Api(Observer):
    """The Kubernetes API."""

    @query
    def readyz_through_vip(self) -> Query[Readyz]:
        """`GET /readyz` at the VIP, through the bastion, with the admin certificate."""
        vip = str(self.cluster.network.vip)
        match (yield ApiGet(vip, "/readyz", self.cluster.limits.api_request)):
            case HttpResponse(status=status, body=body):
                return Readyz(vip, status, body.decode("utf-8", errors="replace"))
            case ConnectionRejected(reason=reason):
                return Readyz(vip, None, refusal=reason)
            case NoResponse(reason=reason):
                raise InconclusiveError(reason)
        seen = f"the VIP {vip} gives no HTTP answer to GET /readyz"
        raise InconclusiveError(Finding(seen, hint="who holds the VIP (B.3)?"))


def build_local_readyz_command(cluster: Cluster, host: str) -> HostCommand:
    """Ask a control plane's own API, as keepalived's check does (runbook, phase B)."""
    return HostCommand(
        host,
        f"sudo -n curl -s --max-time 5 --cacert {TLS}/server-ca.crt"
        f" --cert {TLS}/client-kube-apiserver.crt --key {TLS}/client-kube-apiserver.key"
        f" -w '\\n%{{http_code}}' https://127.0.0.1:{cluster.network.api_port}/readyz",
        cluster.limits.command,
    )


def parse_readyz(text: str) -> Readyz:
    """Body, newline, status: what curl makes of an answer; 000 is none."""
    if not (told := re.fullmatch(r"(?s)(.*)\n(?!000)([0-9]{3})", text)):
        raise ParseError("no HTTP status at the end")
    return Readyz("127.0.0.1", int(told[2]), told[1])


def read_local_readyz(result: Result) -> Readyz:
    """Read the answer to `build_local_readyz_command`; a time-out or a bad certificate leaves it undecided."""
    output = require_executed(result)
    if output.rc in _CURL_NOT_SERVING_REASONS:
        return Readyz("127.0.0.1", None, refusal=_CURL_NOT_SERVING_REASONS[output.rc])
    if output.rc != 0:
        raise unexpected_result_error(output, "curl cannot ask the local API")
    readyz = parse_stdout(output, parse_readyz)
    if readyz.unauthorized or (readyz.status == 200 and not readyz.ready):
        raise unexpected_result_error(
            output, f"the local API answers {readyz.status}, not whether it is ready"
        )
    return readyz


def check_api_ready(readyz: Readyz) -> Findings:
    """Status 200 and exactly `ok`."""
    api = f"the API at {readyz.address}"
    if readyz.unauthorized:
        seen = f"{api} answers {readyz.status} to the admin certificate"
        rows = ["something answers TLS there, its readiness is not known"]
        look = "compare rke2.yaml on the first control plane with the running API"
        raise InconclusiveError(Finding(seen, details=rows, hint=look))
    rows = [f"/readyz through the bastion: {readyz}", "must be 200 and `ok`"]
    look = "on each control plane: journalctl -u rke2-server -u keepalived -n 50"
    return () if readyz.ready else (Finding(f"{api} is not ready", details=rows, hint=look),)
