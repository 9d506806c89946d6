"""H1 to H4: no certificate is about to expire."""

import shlex
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries import json_models
from rke2_acceptance.cluster.queries.context import Measurement
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency, declare_steps
from rke2_acceptance.cluster.queries.host.units import Units, get_rke2_unit_name, parse_start_time
from rke2_acceptance.cluster.queries.kube.events import Event
from rke2_acceptance.cluster.queries.kube.lists import get_nodes, read_pages
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    require_executed,
    require_known,
    value_or_unknown,
)
from rke2_acceptance.cluster.transport.kube import bastion_kubeconfig
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.components.ceph.inventory_keys import require_inventory_key
from rke2_acceptance.components.etcd.reclaim import format_crictl
from rke2_acceptance.components.nodes.certificates import (
    CA_FILES,
    Certificates,
    find_first_to_expire,
    list_required_files,
)
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE
from rke2_acceptance.operations.health import certificate_events
from rke2_acceptance.operations.health.api_findings import leave_out_if_forbidden, needs_api
from rke2_acceptance.procedures.rolls.version import parse_kubernetes_version
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.operations.health.certificate_events import ReportedCertificate
lazy from rke2_acceptance.operations.health.context import HealthContext

# A start of RKE2 renews the certificates that expire within this time. It grew in May 2025.
_RENEWAL_PERIOD: Final = timedelta(days=120)
_OLD_RENEWAL_PERIOD: Final = timedelta(days=90)
_FIRST_WITH_LONGER_PERIOD: Final = ((1, 30, 13), (1, 31, 9), (1, 32, 5), (1, 33, 1))


class AdminKubeconfig(Observer):
    """The kubeconfig on the admin host."""

    @query
    def client_chain(self) -> Query[str]:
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
    certificates = ctx.query(Certificates)
    # This is read first, so that it is sent in the same round as RKE2's own check.
    probed = value_or_unknown(
        lambda: certificates.probe_certificates(node) if node.runs_api_server else {}
    )
    expiries: dict[str, datetime] = {}
    for row in certificates.node_certificates(node):
        # A file that holds a chain has one row for each of its certificates.
        expiry = json_models.require_time(row.expiry_time, "ExpiryTime")
        expiries[row.filename] = min(expiry, expiries.get(row.filename, expiry))
        if row.status == "NOT YET VALID":
            message = f"{row.filename} is not valid yet"
            diagnose = (f"on {node.name}: timedatectl",)
            yield Finding(message, code="H1.not-yet-valid", where=node.name, diagnose=diagnose)
    self_signed: dict[str, datetime] = {}
    for filename, certificate in () if isinstance(probed, Unknown) else probed.items():
        component = filename.removesuffix(".crt")
        # A component's own certificate is for localhost, and RKE2's is named after the component.
        is_issued_by_rke2 = certificate.subject == f"CN={component}" != certificate.issuer
        if filename in expiries or is_issued_by_rke2:
            expiries.setdefault(filename, certificate.not_after)
        else:
            self_signed[component] = certificate.not_after
    if self_signed:
        yield from _check_probe_certificates(ctx, node, self_signed)
    if expiries:
        first = min(expiries.values())
        names = [name for name, expiry in expiries.items() if (expiry - first).days == 0]
        others = format_count(len(names) - 1, "more certificate")
        name = f"{names[0]} (and {others})" if names[1:] else names[0]
        yield from _check_renewable(ctx, "H1.expiry", node, name, first)
    # RKE2 exits 0 whatever it finds, and leaves out the files that it cannot read.
    if missing := sorted(list_required_files(node).keys() - expiries.keys()):
        message = f"`rke2 certificate check` does not list {', '.join(missing)}"
        yield Finding(message, code="H1.unknown", where=node.name, level=Level.UNKNOWN)
    require_known(probed)


def _check_probe_certificates(
    ctx: HealthContext, node: Node, expiries: Mapping[str, datetime]
) -> Iterator[Finding]:
    """Yield a finding if certificates that components made for Rancher's probes expire soon."""
    components = [name for name, expiry in expiries.items() if _get_level(ctx, expiry)]
    first = min(expiries.values())
    if (level := _get_level(ctx, first)) is None:
        return
    data_dir = ctx.query(Installation).get_data_dir(node)
    crictl = format_crictl(data_dir)
    fix = [
        Fix(
            "Neither a restart nor `rke2 certificate rotate` renews it. Use Rotate Certificates "
            "in Rancher, or make each component generate a new one, on one server at a time."
        )
    ]
    for name in components:
        stem = f"{data_dir}/server/tls/{name}/{name}"
        moves = [f"sudo mv {stem}.{suffix} {stem}.{suffix}.old" for suffix in ("crt", "key")]
        selector = f"--name '^{name}$' --label io.kubernetes.pod.namespace=kube-system"
        stop = f'{crictl} stop "$({crictl} ps -q {selector})"'
        fix.append(Fix(f"on {node.name}: {' && '.join([*moves, stop])}"))
    yield Finding(
        f"a certificate for Rancher's probes {_describe_expiry(ctx, first)}",
        code="H1.probe-expiry",
        where=node.name,
        level=level,
        urgency=Urgency.AT_RISK,
        details=(
            *(f"{name}.crt {_describe_expiry(ctx, expiries[name])}" for name in components),
            "Rancher cannot change or upgrade a cluster while its probes fail.",
        ),
        fix=tuple(fix),
        cause=f"probe certificates {node.name}",
    )


def check_supervisor_certificate(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if the certificate that agents see expires soon. H1 does not list it."""
    expiry = ctx.query(Certificates).supervisor_expiry(node)
    yield from _check_renewable(ctx, "H2.expiry", node, "the supervisor's certificate", expiry)


def check_ca_certificates(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding for each CA file with a certificate that expires. RKE2 never renews CAs."""
    files = ctx.query(Certificates).ca_files(node)
    limit = ctx.limits.ca_fail_days
    days_left = []
    for name in CA_FILES:
        try:
            certificate = find_first_to_expire(files[name])
        except ValueError:
            message = f"{name} is missing, or is not a PEM certificate"
            yield Finding(message, code="H3.unknown", where=node.name, level=Level.UNKNOWN)
            continue
        expiry = certificate.not_after
        days_left.append(_count_days(ctx, expiry))
        if days_left[-1] < limit:
            yield _describe_ca_expiry(ctx, node.name, name, certificate.subject, expiry)
    if days_left:
        _record_days_remaining(ctx, node.name, min(days_left), limit)


def check_kubeconfig_certificate(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding if the admin host's kubeconfig expires soon. RKE2 never renews a copy."""
    host = ctx.cluster.admin_host
    limit = ctx.limits.certificate_fail_days
    expiry = find_first_to_expire(ctx.query(AdminKubeconfig).client_chain()).not_after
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
            hint=Fix(
                f"Copy {source} from {server.name} again, "
                f"and set its `server` to https://{ctx.cluster.api_endpoint}.",
                Effect.HARMLESS,
            ),
            cause=API_CAUSE if expiry <= ctx.now else "",
        )


@needs_api
def check_certificate_events(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the nodes whose certificates expire soon, according to RKE2's Events."""
    return _check_events(ctx, "H1", _check_reported_certificates)


@needs_api
def check_ca_events(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the nodes whose CAs expire soon, according to RKE2's Events."""
    return _check_events(ctx, "H3", _check_reported_cas)


def _check_events(
    ctx: HealthContext,
    check_id: str,
    check: Callable[[HealthContext, RegisteredNode, ReportedCertificate], Iterator[Finding]],
) -> Iterator[Finding]:
    """Yield what `check` finds about the most urgent certificate that each node has reported."""
    request = certificate_events.build_events_request(ctx.cluster)
    result = ctx.client.send([request])[request]
    if leave_out_if_forbidden(ctx, result, "RKE2's warnings", "events"):
        return
    nodes = get_nodes(ctx)
    events = read_pages(ctx.client, result, Event)
    for name, warning in certificate_events.find_warnings(events, nodes.values(), check_id).items():
        diagnose = (f"kubectl -n default events --for {shlex.quote(f'node/{name}')}",)
        if not warning:
            message = "RKE2 warns of a certificate, but its Event has no date that can be read"
            code = f"{check_id}.unknown"
            yield Finding(message, code=code, where=name, level=Level.UNKNOWN, diagnose=diagnose)
        expiring = [item for item in warning if not item.is_start]
        premature = [item for item in warning if item.is_start and item.date > ctx.now]
        for certificate in premature[:1] + sorted(expiring, key=lambda item: item.date)[:1]:
            source = f"RKE2 reported this in an Event at {certificate.reported_at:%F %R}Z."
            for finding in check(ctx, nodes[name], certificate):
                yield finding.copy_with(details=(*finding.details, source), diagnose=diagnose)


def _check_reported_certificates(
    ctx: HealthContext, node: RegisteredNode, certificate: ReportedCertificate
) -> Iterator[Finding]:
    """Yield a finding if a certificate that RKE2 renews is not valid yet, or expires soon."""
    expiry = certificate.date
    if certificate.is_start:
        message = f"{certificate.file} is not valid yet"
        yield Finding(message, code="H1.not-yet-valid", where=node.name)
        return
    _record_days_remaining(
        ctx, node.name, _count_days(ctx, expiry), ctx.limits.certificate_fail_days
    )
    if level := _get_level(ctx, expiry):
        unit = "rke2-server" if node.role is Role.CONTROL_PLANE else "rke2-agent"
        yield Finding(
            f"{certificate.file} {_describe_expiry(ctx, expiry)}",
            code="H1.expiry",
            where=node.name,
            level=level,
            urgency=Urgency.AT_RISK if expiry > ctx.now else Urgency.NODE_DOWN,
            fix=_format_renewal_steps(
                ctx, node.name, unit, expiry, get_renewal_period(node.kubelet)
            ),
            cause=f"certificates {node.name}",
        )


def _check_reported_cas(
    ctx: HealthContext, node: RegisteredNode, certificate: ReportedCertificate
) -> Iterator[Finding]:
    """Yield a finding if a CA expires soon. H1 reports one that is not valid yet."""
    days = _count_days(ctx, certificate.date)
    _record_days_remaining(ctx, node.name, days, ctx.limits.ca_fail_days)
    if days < ctx.limits.ca_fail_days:
        yield _describe_ca_expiry(
            ctx, node.name, certificate.file, certificate.subject, certificate.date
        )


def check_own_certificate(ctx: HealthContext) -> Iterator[Finding]:
    """Warn if the run's own kubeconfig expires soon. That is no fault of the cluster."""
    login = ctx.cluster.api_login
    if login is None or login.certificate_expiry is None:
        return
    limit = ctx.limits.certificate_fail_days
    if _count_days(ctx, login.certificate_expiry) < limit:
        yield Finding(
            f"its client certificate {_describe_expiry(ctx, login.certificate_expiry)}",
            code="H4.expiry",
            where="kubeconfig",
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            expected=f"expected at least {limit:g} days",
            details=("If it is a copy of rke2.yaml, that server's certificates may expire too.",),
            fix=declare_steps(
                Effect.HARMLESS,
                "Get a new kubeconfig from a server or from the cluster's owner.",
            ),
        )


def _describe_ca_expiry(
    ctx: HealthContext, node_name: str, file: str, subject: str, expiry: datetime
) -> Finding:
    """Return the finding for a CA that expires soon."""
    return Finding(
        f"a certificate in {file} {_describe_expiry(ctx, expiry)}",
        code="H3.expiry",
        where=node_name,
        urgency=Urgency.AT_RISK if expiry > ctx.now else Urgency.CLUSTER_DOWN,
        expected=f"expected at least {ctx.limits.ca_fail_days:g} days",
        details=(f"{file}: {subject}",),
        fix=(Fix("Plan a rotation with `rke2 certificate rotate-ca`; a restart renews no CA."),),
        cause="CA certificates",
    )


def _check_renewable(
    ctx: HealthContext, code: str, node: Node, name: str, expiry: datetime
) -> Iterator[Finding]:
    """Yield a finding if a certificate that RKE2 renews at a restart expires soon."""
    days = _count_days(ctx, expiry)
    _record_days_remaining(ctx, node.name, days, ctx.limits.certificate_fail_days)
    if level := _get_level(ctx, expiry):
        finding = Finding(
            f"{name} {_describe_expiry(ctx, expiry)}",
            code=code,
            where=node.name,
            level=level,
            urgency=Urgency.AT_RISK if expiry > ctx.now else Urgency.NODE_DOWN,
            fix=_list_renewal_steps(ctx, node, expiry),
            cause=f"certificates {node.name}",
        )
        if started := _find_futile_restart(ctx, node, finding.id, expiry):
            finding = finding.copy_with(
                details=(f"RKE2 started at {format_minute(started)}, and did not renew it.",),
                fix=declare_steps(
                    Effect.STOPS_NODE, *_list_rotation_steps(ctx, node, code, expiry)
                ),
            )
        yield finding


def _find_futile_restart(
    ctx: HealthContext, node: Node, finding_id: str, expiry: datetime
) -> datetime | None:
    """Return when RKE2 started, if that was after the expiry or after a restart was advised."""
    due = expiry
    if (earlier := ctx.history.findings.get(finding_id)) and earlier.since:
        advised = max(datetime.fromisoformat(earlier.since), expiry - _OLD_RENEWAL_PERIOD)
        due = min(due, advised)
    if due < ctx.now:
        with suppress(InconclusiveError, ParseError):
            started = parse_start_time(ctx.query(Units).rke2_in_utc(node).started or "")
            return started if started > due else None
    return None


def _describe_pacing(ctx: HealthContext, expiry: datetime) -> tuple[str, str]:
    """Return how to go from one node to the next, and the option that a start needs for that.

    A start that blocks keeps a working cluster from losing two servers at once. After the expiry it
    might never return, because the quorum may need the next server's new certificates.
    """
    if expiry > ctx.now:
        return "one node at a time.", ""
    return "one node at a time. Wait for each to be active, unless no API answers.", " --no-block"


def _list_rotation_steps(
    ctx: HealthContext, node: Node, code: str, expiry: datetime
) -> Iterator[str]:
    """Yield the steps that replace a certificate which a restart has not renewed."""
    if ctx.cluster.has(Part.RANCHER_PROVISIONED):
        yield "Use Rotate Certificates in Rancher."
    else:
        unit = get_rke2_unit_name(node)
        pacing, no_block = _describe_pacing(ctx, expiry)
        yield f"Rotate on {pacing}"
        yield f"on {node.name}: sudo systemctl stop {unit}"
        yield ctx.query(Installation).format_command(node, "certificate rotate")
        yield f"on {node.name}: sudo systemctl start {unit}{no_block}"
    if code == "H2.expiry":
        # RKE2 caches this certificate in both places (rancher/rke2#4372, k3s-io/k3s#3144).
        yield (
            "If it stays, delete the Secret kube-system/rke2-serving, move "
            "server/tls/dynamic-cert.json out of the data directory, and restart RKE2."
        )


def _list_renewal_steps(ctx: HealthContext, node: Node, expiry: datetime) -> tuple[Fix, ...]:
    """Return the restart that renews a certificate, or from when a restart will do so."""
    period = _OLD_RENEWAL_PERIOD
    if expiry - ctx.now > period:
        version = value_or_unknown(lambda: ctx.query(Installation).binary_version(node))
        if not isinstance(version, Unknown):
            period = get_renewal_period(version)
    return _format_renewal_steps(ctx, node.name, get_rke2_unit_name(node), expiry, period)


def _format_renewal_steps(
    ctx: HealthContext, node_name: str, unit: str, expiry: datetime, period: timedelta
) -> tuple[Fix, ...]:
    """Return the renewal steps for a release whose restart renews within this period."""
    if expiry - ctx.now > period:
        advice = (
            f"Restart RKE2 after {expiry - period:%Y-%m-%d}, because a restart is only sure to "
            f"renew it in its last {period.days} days. To renew it now, rotate the certificates."
        )
        return (Fix(advice, Effect.STOPS_NODE),)
    # RKE2 can crash-loop if it starts while etcd is full, but an expired certificate cannot wait.
    caution = ", but wait if etcd is full" if expiry > ctx.now else ""
    pacing, no_block = _describe_pacing(ctx, expiry)
    return declare_steps(
        Effect.STOPS_NODE,
        f"A restart renews it{caution}. Restart {pacing}",
        f"on {node_name}: sudo systemctl restart {unit}{no_block}",
    )


def get_renewal_period(version: str) -> timedelta:
    """Return how long before its expiry a start of this RKE2 version renews a certificate."""
    numbers = parse_kubernetes_version(version) or ()
    same_minor = (first for first in _FIRST_WITH_LONGER_PERIOD if first[:2] == numbers[:2])
    first = next(same_minor, _FIRST_WITH_LONGER_PERIOD[-1])
    return _RENEWAL_PERIOD if numbers >= first else _OLD_RENEWAL_PERIOD


def _get_level(ctx: HealthContext, expiry: datetime) -> Level | None:
    """Return how serious a certificate's expiry date is, or None if it is far enough away."""
    days = _count_days(ctx, expiry)
    if days < ctx.limits.certificate_fail_days:
        return Level.FAIL
    return Level.WARN if days <= ctx.limits.certificate_warn_days else None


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
