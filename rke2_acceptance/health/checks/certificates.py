"""H1 to H4: no certificate is about to expire."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from cryptography import x509

from rke2_acceptance.components.ceph.inventory_keys import require_inventory_key
from rke2_acceptance.health.causes import API_CAUSE
from rke2_acceptance.inventory.access import Rke2Paths
from rke2_acceptance.inventory.cluster import Node, Role
from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.commands import RKE2, TLS
from rke2_acceptance.queries.context import Measurement
from rke2_acceptance.queries.findings import Finding, Level, Urgency
from rke2_acceptance.queries.host.units import get_rke2_unit_name
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.transport.kube import bastion_kubeconfig

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.health.context import HealthContext

_CA_FILES: Final = tuple(
    f"{name}-ca.crt" for name in ("server", "client", "request-header", "etcd/server", "etcd/peer")
)
_UNKNOWN_OPTION: Final = re.compile("flag provided but not defined|No help topic for")


class _Certificate(JsonModel, frozen=True, rename="pascal"):
    filename: str
    status: str
    expiry_time: Any = None


class _Report(JsonModel, frozen=True, rename="pascal"):
    certificates: list[Any] | None = None


class Certificates(Observer):
    """The certificates on a node and on the bastion."""

    @query
    def node_certificates(self, node: Node) -> Query[Iterator[_Certificate]]:
        """Return the certificates that `rke2 certificate check` can read.

        Older releases lack that command or its JSON output, so the essential files are read there.
        """
        command = f"sudo -n {RKE2} certificate check --output json"
        output = require_executed((yield self.command_on(node.name, command)))
        if output.rc and _UNKNOWN_OPTION.search(output.text + output.stderr_text):
            paths = " ".join(_list_required_files(node).values())
            loop = f'for crt in {paths}; do echo "file $crt"; sudo -n cat $crt; done'
            files = require_success((yield self.command_on(node.name, loop)))
            return iter(parse_stdout(files, _parse_certificate_files))
        report = parse_stdout(require_success(output), as_json(_Report))
        return (convert_json(row, _Certificate) for row in report.certificates or ())

    @query
    def supervisor_expiry(self, node: Node) -> Query[datetime]:
        """Return when the certificate that the supervisor presents expires."""
        address = f"127.0.0.1:{self.cluster.network.supervisor_port}"
        fetch = f"timeout 5 openssl s_client -connect {address} </dev/null 2>/dev/null"
        result = yield self.command_on(node.name, f"{fetch} | openssl x509 -noout -enddate")
        text = require_success(result).text.strip()
        return datetime.strptime(text, "notAfter=%b %d %H:%M:%S %Y GMT").replace(tzinfo=UTC)

    @query
    def ca_files(self, node: Node) -> Query[dict[str, str]]:
        """Return the content of each CA file, which is empty if the file cannot be read."""
        loop = f'for ca in {" ".join(_CA_FILES)}; do echo "file $ca"; sudo -n cat {TLS}/$ca; done'
        output = require_executed((yield self.command_on(node.name, loop)))
        _, *parts = re.split(r"file (\S+-ca\.crt)\n", output.text)
        return dict(zip(parts[::2], parts[1::2], strict=True))

    @query
    def kubeconfig_chain(self) -> Query[str]:
        """Return the client certificate of the bastion's kubeconfig, with its chain."""
        request = require_inventory_key(
            bastion_kubeconfig.build_kubeconfig_request(self.cluster),
            f"operations: {bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY}",
            self.cluster,
        )
        return bastion_kubeconfig.Kubeconfig.from_result(
            require_executed((yield request))
        ).admin.certificate


def check_node_certificates(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if one of the node's certificates expires soon or is not valid yet."""
    expiries: dict[str, datetime] = {}
    for row in ctx.query(Certificates).node_certificates(node):
        # A file that holds a chain has one row for each of its certificates.
        expiry = fields.require_time(row.expiry_time, "ExpiryTime")
        expiries[row.filename] = min(expiry, expiries.get(row.filename, expiry))
        if row.status == "NOT YET VALID":
            message = f"{row.filename} is not valid yet"
            diagnose = (f"on {node.name}: timedatectl",)
            yield Finding(message, code="H1.not-yet-valid", where=node.name, diagnose=diagnose)
    if expiries:
        first = min(expiries.values())
        names = [name for name, expiry in expiries.items() if (expiry - first).days == 0]
        name = f"{names[0]}, like {len(names) - 1} more," if names[1:] else names[0]
        yield from _check_renewable(ctx, "H1.expiry", node, name, first)
    # RKE2 exits 0 whatever it finds, and leaves out the files that it cannot read.
    if missing := sorted(_list_required_files(node).keys() - expiries.keys()):
        message = f"`rke2 certificate check` does not list {', '.join(missing)}"
        yield Finding(message, code="H1.unknown", where=node.name, level=Level.UNKNOWN)


def _list_required_files(node: Node) -> dict[str, str]:
    """Return the path of each certificate that the node cannot work without, by file name."""
    agent = f"{Rke2Paths().data_dir}/agent"
    required = {
        f"{agent}/client-kubelet.crt": node.role is Role.WORKER,
        f"{agent}/serving-kubelet.crt": node.role is Role.WORKER,
        f"{TLS}/client-admin.crt": node.runs_api_server,
        f"{TLS}/serving-kube-apiserver.crt": node.runs_api_server,
        f"{TLS}/etcd/peer-server-client.crt": node.runs_etcd,
    }
    return {path.rpartition("/")[2]: path for path in filter(required.get, required)}


def _parse_certificate_files(text: str) -> list[_Certificate]:
    """Return the certificate that expires first in each of the files that a loop has printed."""
    _, *parts = re.split(r"file \S+/(\S+\.crt)\n", text)
    try:
        certificates = dict(zip(parts[::2], map(_find_first_to_expire, parts[1::2]), strict=True))
    except ValueError:
        raise ParseError("a certificate is missing, or is not in the PEM format") from None
    return [
        _Certificate(name, "", f"{certificate.not_valid_after_utc:%Y-%m-%dT%H:%M:%SZ}")
        for name, certificate in certificates.items()
    ]


def check_supervisor_certificate(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if the certificate that agents see expires soon. H1 does not list it."""
    expiry = ctx.query(Certificates).supervisor_expiry(node)
    yield from _check_renewable(ctx, "H2.expiry", node, "the supervisor's certificate", expiry)


def check_ca_certificates(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding for each CA file with a certificate that expires. RKE2 never renews CAs."""
    files = ctx.query(Certificates).ca_files(node)
    limit, days_left = ctx.limits.ca_fail_days, []
    for name in _CA_FILES:
        try:
            certificate = _find_first_to_expire(files[name])
        except ValueError:
            message = f"{name} is missing, or is not a PEM certificate"
            yield Finding(message, code="H3.unknown", where=node.name, level=Level.UNKNOWN)
            continue
        expiry = certificate.not_valid_after_utc
        days_left.append(_count_days(ctx, expiry))
        if days_left[-1] < limit:
            yield Finding(
                f"a certificate in {name} {_describe_expiry(ctx, expiry)}",
                code="H3.expiry",
                where=node.name,
                urgency=Urgency.AT_RISK if expiry > ctx.now else Urgency.CLUSTER_DOWN,
                expected=f"expected at least {limit:g} days",
                details=(f"{name}: {certificate.subject.rfc4514_string()}",),
                fix=("Plan a rotation with `rke2 certificate rotate-ca`; a restart renews no CA.",),
                cause="CA certificates",
            )
    if days_left:
        _record_days_remaining(ctx, node.name, min(days_left), limit)


def check_kubeconfig_certificate(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding if the admin host's kubeconfig expires soon. RKE2 never renews a copy."""
    host, limit = ctx.cluster.admin_host, ctx.limits.certificate_fail_days
    expiry = _find_first_to_expire(ctx.query(Certificates).kubeconfig_chain()).not_valid_after_utc
    _record_days_remaining(ctx, host, days := _count_days(ctx, expiry), limit)
    if days < limit:
        server = ctx.cluster.api_servers[0]
        source = (server.paths or Rke2Paths()).kubeconfig
        yield Finding(
            f"the kubeconfig's certificate {_describe_expiry(ctx, expiry)}",
            code="H4.expiry",
            where=host,
            urgency=Urgency.AT_RISK,
            expected=f"expected at least {limit:g} days",
            fix=(
                (
                    f"Copy {source} from {server.name} again, "
                    f"and set its `server` to https://{ctx.cluster.api_endpoint}."
                ),
            ),
            cause=API_CAUSE if expiry <= ctx.now else "",
        )


def _check_renewable(
    ctx: HealthContext, code: str, node: Node, name: str, expiry: datetime
) -> Iterator[Finding]:
    """Yield a finding if a certificate that RKE2 renews at a restart expires soon."""
    limits, days = ctx.limits, _count_days(ctx, expiry)
    _record_days_remaining(ctx, node.name, days, limits.certificate_fail_days)
    fails = days < limits.certificate_fail_days
    if fails or days <= limits.certificate_warn_days:
        yield Finding(
            f"{name} {_describe_expiry(ctx, expiry)}",
            code=code,
            where=node.name,
            level=Level.FAIL if fails else Level.WARN,
            urgency=Urgency.AT_RISK if expiry > ctx.now else Urgency.NODE_DOWN,
            fix=(
                "A restart renews it. Restart one node at a time, and not while etcd is full.",
                f"on {node.name}: sudo systemctl restart {get_rke2_unit_name(node)}",
            ),
            cause=f"certificates {node.name}",
        )


def _find_first_to_expire(pem: str) -> x509.Certificate:
    """Return the certificate in a PEM chain that expires first."""
    chain = x509.load_pem_x509_certificates(pem.encode())
    return min(chain, key=lambda certificate: certificate.not_valid_after_utc)


def _count_days(ctx: HealthContext, expiry: datetime) -> int:
    """Return the number of days until the expiry date, which is negative if it has passed."""
    return (expiry.date() - ctx.now.date()).days


def _describe_expiry(ctx: HealthContext, expiry: datetime) -> str:
    """Return a phrase that says when a certificate expires or expired."""
    if expiry <= ctx.now:
        return f"expired on {expiry:%Y-%m-%d}"
    return f"expires in {format_count(_count_days(ctx, expiry), 'day')}, on {expiry:%Y-%m-%d}"


def _record_days_remaining(ctx: HealthContext, host: str, days: int, minimum: float) -> None:
    """Record the days until a host's certificate expires as a measurement."""
    ctx.record(Measurement("certificate_lifetime", days, "days", host, minimum, trend=True))
