"""H18, H21 and H22: the leaders are working, and so is everything that the API server calls."""

from base64 import b64decode
from collections.abc import Iterable, Iterator
from datetime import timedelta
from typing import Final

from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.kube.lists import get_endpoints, get_nodes, get_objects
from rke2_acceptance.cluster.queries.kube.namespaces import NamespaceObject
from rke2_acceptance.cluster.queries.kube.nodes import Lease
from rke2_acceptance.cluster.queries.kube.services import (
    ApiService,
    MutatingWebhooks,
    ValidatingWebhooks,
    Webhook,
)
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.cluster.queries.x509 import parse_certificates
from rke2_acceptance.common.messages.text import format_age
from rke2_acceptance.components.nodes.kubelets import measure_age
from rke2_acceptance.operations.diagnosis.causes import (
    ETCD_NOSPACE_CAUSE,
    ETCD_QUORUM_CAUSE,
    ETCD_SLOW_DISK_CAUSE,
    list_dead_member_ids,
    list_dead_node_ids,
    workload_cause,
)
from rke2_acceptance.operations.health.api_findings import (
    build_object_finding,
    is_recent,
    needs_api,
)
from rke2_acceptance.operations.health.checks.webhook_calls import check_calls
from rke2_acceptance.operations.health.leases import get_read_time, observe_renewals
lazy from rke2_acceptance.cluster.queries.kube.model import Reference
lazy from rke2_acceptance.operations.health.context import HealthContext

# A CA that lives for less than cert-manager's default of 90 days is renewed later than the limit
# assumes. KubeVirt, for example, renews its CA of 7 days when a fifth of that time is left.
_SHORT_LIFETIME: Final = timedelta(days=89)
_SHORT_LIFETIME_RESERVE: Final = 0.1


@needs_api
def check_leader_leases(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the components without a leader. Their pods can be Running while they do nothing."""
    leases = {lease.metadata.name: lease.spec for lease in get_objects(ctx, Lease)}
    read_at = get_read_time(ctx, Lease)
    components = ("kube-scheduler", "kube-controller-manager")
    renewals = observe_renewals(ctx, Lease, components, ctx.limits.leader_lease_age)
    # A Lease names the host, which may have capitals or a domain that the node's name lacks.
    servers = {_shorten_host_name(node.name): node.name for node in ctx.cluster.api_servers}
    for name in components:
        lease, message = leases.get(name), "its Lease has no holder"
        if lease is None and (reason := _explain_no_election(ctx, name)):
            ctx.leave_out(f"the Lease of {name}", reason)
            continue
        explanations = [ETCD_NOSPACE_CAUSE, ETCD_QUORUM_CAUSE, ETCD_SLOW_DISK_CAUSE]
        if lease and lease.holder_identity and lease.renew_time:
            holder = servers.get(_shorten_host_name(lease.holder_identity.partition("_")[0]), "")
            age = max(0.0, measure_age(ctx, lease.renew_time, read_at, holder))
            if renewals.get(name):
                age = 0.0
            limit = max(ctx.limits.leader_lease_age, lease.lease_duration_seconds)
            ctx.record(Measurement("lease_age", round(age), "seconds", name, maximum=limit))
            if age > limit:
                message = f"its Lease has not been renewed for {format_age(age)}"
            elif (
                read_at + timedelta(seconds=limit) < lease.renew_time
                and renewals.get(name) is False
            ):
                message = "its Lease is dated in the future, and is not being renewed"
            else:
                continue
            explanations += [node_cause(holder), *list_dead_member_ids(holder)]
        yield Finding(
            f"{name} has no leader: {message}",
            code="H18.no-leader",
            where=name,
            urgency=Urgency.CLUSTER_DOWN,
            diagnose=(f"kubectl -n kube-system logs -l component={name} --tail=200",),
            symptom_of=tuple(explanations),
            subjects=[Subject(Kind.COMPONENT, name)],
        )


def _explain_no_election(ctx: HealthContext, component: str) -> str:
    """Return why RKE2's settings give the component no Lease, or "" if it must have one."""
    servers = [node for node in get_nodes(ctx).values() if node.has_role("control-plane")]
    if not servers:
        return ""
    if all(node.disables(component.removeprefix("kube-")) for node in servers):
        return "it is disabled on every server"
    has_datastore = ctx.cluster.etcd_nodes or servers[0].has_option("datastore-endpoint")
    if not (servers[1:] or has_datastore):
        return "a single server with SQLite elects no leader"
    options = (node.read_arguments().get(f"{component}-arg", ()) for node in servers)
    if all(any("leader-elect=false" in option for option in values) for values in options):
        return "leader election is turned off"
    return ""


def _shorten_host_name(host: str) -> str:
    """Return the host name in lower case and without its domain."""
    return host.lower().partition(".")[0]


@needs_api
def check_webhooks(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the admission webhooks that the API server cannot call, or soon cannot trust."""
    webhooks = _list_webhooks(ctx)
    ctx.record(Measurement("webhooks", len(webhooks)))
    for kind, name, webhook in webhooks:
        if webhook.client_config.ca_bundle:
            yield from ctx.isolate(str(name), _check_ca_bundle(ctx, kind, name, webhook))
    yield from _check_backends(ctx, [(name, webhook) for _, name, webhook in webhooks])


def check_pod_webhooks(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the webhooks that cannot be called, and so refuse new pods in kube-system."""
    namespaces = {item.name: item.metadata.labels for item in get_objects(ctx, NamespaceObject)}
    labels = namespaces.get("kube-system", {})
    webhooks = [
        (name, hook) for _, name, hook in _list_webhooks(ctx) if hook.matches_pods_in(labels)
    ]
    yield from _check_backends(ctx, webhooks)


def _list_webhooks(ctx: HealthContext) -> list[tuple[str, Reference, Webhook]]:
    """Return each webhook after the resource and the name of its configuration."""
    return [
        (kind.path.rpartition("/")[2], configuration.metadata, webhook)
        for kind in (ValidatingWebhooks, MutatingWebhooks)
        for configuration in get_objects(ctx, kind)
        for webhook in configuration.webhooks
    ]


def _check_backends(
    ctx: HealthContext, webhooks: Iterable[tuple[Reference, Webhook]]
) -> Iterator[Finding]:
    """Yield the required webhooks that have no ready endpoint, or whose calls fail."""
    endpoints = get_endpoints(ctx)
    served = []
    for name, webhook in webhooks:
        service = webhook.client_config.service
        backends = endpoints.get(str(service), [])
        is_required = webhook.failure_policy != "Ignore"
        if is_required and service and not any(backend.ready for backend in backends):
            yield Finding(
                f"webhook {webhook.name} has no ready endpoint",
                code="H21.no-endpoint",
                where=str(name),
                details=("The API server rejects every request that the webhook matches.",),
                diagnose=(service.kubectl("describe", "service"),),
                cause=workload_cause(service),
                symptom_of=list_dead_node_ids(*(backend.node_name for backend in backends)),
                subjects=[Subject(Kind.SERVICE, str(service))],
            )
        elif is_required:
            served.append((name, webhook))
    if served:
        yield from check_calls(ctx, served)


def _check_ca_bundle(
    ctx: HealthContext, kind: str, name: Reference, webhook: Webhook
) -> Iterator[Finding]:
    """Yield a finding if the newest certificate in the webhook's caBundle expires soon."""
    bundle = b64decode(webhook.client_config.ca_bundle).decode(errors="replace")
    certificates = parse_certificates(bundle)
    # After a rotation the bundle holds the old CA as well, so the newest one counts.
    newest = max(certificates, key=lambda certificate: certificate.not_after)
    expiry = newest.not_after
    lifetime = max(expiry - newest.not_before, timedelta())
    limit = ctx.limits.webhook_ca_days
    if lifetime < _SHORT_LIFETIME:
        limit = min(limit, _SHORT_LIFETIME_RESERVE * lifetime / timedelta(days=1))
    if (days := (expiry - ctx.now) / timedelta(days=1)) < limit:
        verb = "expired" if days < 0 else "expires"
        yield build_object_finding(
            "H21.ca-bundle",
            kind,
            name,
            f"the caBundle of webhook {webhook.name} {verb} on {expiry:%F}",
            level=Level.WARN if webhook.failure_policy == "Ignore" else Level.FAIL,
            urgency=Urgency.DEGRADED if days < 0 else Urgency.AT_RISK,
            fix=(Fix("Renew the webhook's CA and certificate with the tool that installed it."),),
        )


@needs_api
def check_api_services(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the APIServices that are unavailable. One of them blocks all namespace deletions."""
    services = get_objects(ctx, ApiService)
    if not services:
        raise ParseError("the list has no APIService, although the built-in ones always exist")
    unavailable = [item for item in services if not item.status.find("Available", "True")]
    ctx.record(Measurement("unavailable_api_services", len(unavailable), maximum=0))
    for item in unavailable:
        condition, backend = item.status.find("Available"), item.spec.service
        if not is_recent(ctx, condition.changed_at if condition else item.metadata.exists_since):
            yield build_object_finding(
                "H22.unavailable",
                "apiservice",
                item.metadata,
                "the APIService is not Available",
                details=(str(condition),) if condition else (),
                symptom_of=(workload_cause(backend),) if backend else (),
                subjects=[Subject(Kind.API_SERVICE, str(item.metadata))],
            )
