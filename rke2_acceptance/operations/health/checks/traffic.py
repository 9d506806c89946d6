"""H38: the load balancers, Ingresses and Gateways through which traffic enters lead somewhere.

The check only warns, because the objects do not say whether anyone depends on them.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency
from rke2_acceptance.cluster.queries.kube.lists import (
    get_endpoints,
    get_first_page,
    get_objects,
    get_pods,
    is_kind_absent,
)
from rke2_acceptance.cluster.queries.kube.routing import Gateway, HttpRoute, Ingress, IngressClass
from rke2_acceptance.cluster.queries.kube.services import Service
from rke2_acceptance.cluster.queries.kube.workloads import WORKLOAD_KINDS, CronJob
from rke2_acceptance.operations.health.api_findings import (
    build_object_finding,
    is_recent,
    leave_out_if_forbidden,
    needs_api,
)
lazy from rke2_acceptance.cluster.queries.kube.model import Object, Status
lazy from rke2_acceptance.cluster.queries.kube.workloads import Workload
lazy from rke2_acceptance.operations.health.context import HealthContext

# No pod template has these labels, so they match nothing while their workload or VM is stopped.
_RUNTIME_LABEL: Final = re.compile(
    r"statefulset\.kubernetes\.io/pod-name|apps\.kubernetes\.io/pod-index"
    r"|rollouts-pod-template-hash|(.*\.)?(kubevirt|harvesterhci)\.io/.*"
)


class _LabelIndex:
    """Matches the selectors of Services without comparing each of them with every pod."""

    def __init__(self, objects: Iterable[tuple[str, Mapping[str, str]]]) -> None:
        self._positions: defaultdict[tuple[str, str, str], set[int]] = defaultdict(set)
        for position, (namespace, labels) in enumerate(objects):
            for key, value in labels.items():
                self._positions[namespace, key, value].add(position)

    def has_match(self, service: Service) -> bool:
        """Return whether the Service has a selector that matches one of the objects."""
        candidates = [
            self._positions[service.namespace, key, value]
            for key, value in service.spec.selector.items()
        ]
        fewest = min(candidates, key=len, default=set())
        return any(all(position in others for others in candidates) for position in fewest)


@needs_api
def check_load_balancers(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a warning for each Service of type LoadBalancer that has no address."""
    pending = [
        service
        for service in _select_settled(ctx, get_objects(ctx, Service))
        if service.spec.type == "LoadBalancer"
        and not (service.status.has_address or service.spec.external_ips)
    ]
    if not pending:
        return
    workloads = _list_workloads(ctx)
    stopped = _index_templates(workload for workload in workloads if not workload.desired)
    running = _index_templates(workload for workload in workloads if workload.desired)
    for service in pending:
        # Some load balancers withdraw the address of a workload that is scaled to zero.
        if running.has_match(service) or not stopped.has_match(service):
            message = "the LoadBalancer Service has no external address"
            yield _warn("H38.no-address", service, message, cause="load balancer addresses")


@needs_api
def check_selectors(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a warning for each published Service that selects neither a pod nor a workload."""
    endpoints = get_endpoints(ctx)
    empty = [
        service
        for service in _select_settled(ctx, _list_published_services(ctx))
        if _has_static_selector(service) and not endpoints.get(str(service))
    ]
    if not empty:
        return
    namespaces = {service.namespace for service in empty}
    pods = _LabelIndex(
        (pod.namespace, pod.labels) for pod in get_pods(ctx) if pod.namespace in namespaces
    )
    # A workload without pods is either scaled to zero on purpose, or reported by H30.
    templates = _index_templates(_list_workloads(ctx))
    cron_jobs = _LabelIndex((job.namespace, job.pod_labels) for job in get_objects(ctx, CronJob))
    for service in empty:
        if not any(index.has_match(service) for index in (pods, templates, cron_jobs)):
            selector = ",".join(f"{key}={value}" for key, value in service.spec.selector.items())
            message = f"the Service's selector {selector} matches no pod and no workload"
            yield _warn("H38.selector", service, message)


def _list_published_services(ctx: HealthContext) -> list[Service]:
    """Return the Services that get traffic from outside, directly or through a route."""
    routed = {
        f"{ingress.namespace}/{backend.name}"
        for ingress in _get_if_permitted(ctx, Ingress) or ()
        for backend in ingress.backends
    }
    for route in _get_if_installed(ctx, HttpRoute) or ():
        routed.update(route.services)
    return [
        service
        for service in get_objects(ctx, Service)
        if service.spec.type in {"LoadBalancer", "NodePort"}
        or service.spec.external_ips
        or str(service) in routed
    ]


def _has_static_selector(service: Service) -> bool:
    """Return whether the Service's selector has to match a pod template even while no pod runs."""
    # An operator keeps Services for roles that no pod has at present, such as a read replica.
    if service.controller or service.spec.type == "ExternalName":
        return False
    selector = service.spec.selector
    return bool(selector) and not any(map(_RUNTIME_LABEL.fullmatch, selector))


@needs_api
def check_ingress_backends(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a warning for each Service or port that an Ingress names and that does not exist."""
    ingresses = _select_settled(ctx, _get_if_permitted(ctx, Ingress) or ())
    services = {str(service): service for service in get_objects(ctx, Service)}
    for ingress in ingresses:
        for backend in ingress.backends:
            service = services.get(f"{ingress.namespace}/{backend.name}")
            port = backend.port.name or backend.port.number
            if service is None:
                problem = "does not exist"
            elif not _accepts_port(service, port):
                problem = f"has no port {port}"
            else:
                continue
            message = f"the Ingress routes to the Service {backend.name}, which {problem}"
            yield _warn("H38.backend", ingress, message)


def _accepts_port(service: Service, wanted: str | int) -> bool:
    """Return whether an Ingress may name this port. ingress-nginx also accepts a target port."""
    return service.spec.type == "ExternalName" or any(
        wanted in {port.name, port.port, port.target_port} for port in service.spec.ports
    )


@needs_api
def check_ingress_classes(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a warning for each Ingress for which no controller is responsible."""
    classes = _get_if_permitted(ctx, IngressClass)
    if classes is None:
        return
    names = {ingress_class.name for ingress_class in classes}
    has_default = any(ingress_class.serves_ingresses_without_class for ingress_class in classes)
    for ingress in _select_settled(ctx, _get_if_permitted(ctx, Ingress) or ()):
        name = ingress.spec.ingress_class_name
        # Without that field, a controller may serve it by rules of its own, as an address shows.
        # With the field, an address may be left over from a controller that was removed.
        if not name and ingress.status.has_address:
            continue
        name = name or ingress.metadata.annotations.get("kubernetes.io/ingress.class", "")
        if name and name not in names:
            message = f"the Ingress names the IngressClass {name}, which does not exist"
        elif not name and not has_default:
            message = "the Ingress has no class and no address, and no IngressClass is the default"
        else:
            continue
        yield _warn(
            "H38.ingress-class",
            ingress,
            message,
            diagnose=("kubectl get ingressclasses",),
            cause=f"ingress class {name or '(none)'}",
        )


@needs_api
def check_gateways(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a warning for each Gateway or listener that its controller has not programmed."""
    for gateway in _select_settled(ctx, _get_if_installed(ctx, Gateway) or ()):
        if not gateway.status.find("Programmed"):
            yield _warn("H38.gateway", gateway, "no controller has programmed the Gateway")
        elif conditions := _list_unmet_conditions(ctx, gateway.status):
            yield _warn("H38.gateway", gateway, "the Gateway is not programmed", details=conditions)
        for listener in gateway.status.listeners:
            if conditions := _list_unmet_conditions(ctx, listener):
                message = f"the Gateway's listener {listener.name} is not ready"
                yield _warn("H38.gateway", gateway, message, details=conditions)


@needs_api
def check_routes(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a warning for each HTTPRoute that has no Gateway, is rejected or lacks a backend."""
    routes = _select_settled(ctx, _get_if_installed(ctx, HttpRoute) or ())
    gateways = _get_if_installed(ctx, Gateway)
    gateway_names = set(map(str, gateways or ()))
    for route in routes:
        for name in route.gateways:
            if gateways is not None and name not in gateway_names:
                message = f"the HTTPRoute attaches to the Gateway {name}, which does not exist"
                yield _warn("H38.route", route, message)
        for status in route.parent_statuses:
            if conditions := _list_unmet_conditions(ctx, status):
                yield _warn(
                    "H38.route",
                    route,
                    "the HTTPRoute is rejected or has an invalid backend",
                    details=conditions,
                )


def _list_unmet_conditions(ctx: HealthContext, status: Status) -> list[str]:
    """Return the Gateway API's conditions that have not been true for longer than a transition."""
    return [
        str(condition)
        for condition in status.conditions
        if condition.type in {"Accepted", "Programmed", "ResolvedRefs"}
        and condition.status != "True"
        and not is_recent(ctx, condition.changed_at)
    ]


def _get_if_installed[ObjectT: Object](
    ctx: HealthContext, kind: type[ObjectT]
) -> list[ObjectT] | None:
    """Return what `_get_if_permitted` does, or an empty list if the API does not serve the kind."""
    if is_kind_absent(ctx, get_first_page(ctx, kind.path)):
        return []
    return _get_if_permitted(ctx, kind)


def _get_if_permitted[ObjectT: Object](
    ctx: HealthContext, kind: type[ObjectT]
) -> list[ObjectT] | None:
    """Return the objects of a kind, or None if the user may not list them."""
    _, _, group, _, plural = kind.path.split("/")
    if leave_out_if_forbidden(ctx, get_first_page(ctx, kind.path), plural, f"{plural}.{group}"):
        return None
    return get_objects(ctx, kind)


def _select_settled[ObjectT: Object](
    ctx: HealthContext, objects: Iterable[ObjectT]
) -> list[ObjectT]:
    """Return the objects that are neither new nor being deleted.

    A recent write is no excuse, because a controller may keep rewriting a broken object.
    """
    return [
        item
        for item in objects
        if not (item.deleting or is_recent(ctx, item.metadata.exists_since))
    ]


def _list_workloads(ctx: HealthContext) -> list[Workload]:
    """Return all Deployments, StatefulSets and DaemonSets."""
    return [workload for kind in WORKLOAD_KINDS for workload in get_objects(ctx, kind)]


def _index_templates(workloads: Iterable[Workload]) -> _LabelIndex:
    """Return an index of the labels that the workloads give their pods."""
    return _LabelIndex(
        (workload.namespace, workload.spec.template.metadata.labels) for workload in workloads
    )


def _warn(code: str, item: Object, message: str, **fields: Any) -> Finding:
    """Return a warning about an object."""
    resource = item.kind_name.lower()
    if isinstance(item, Gateway | HttpRoute):
        # Service meshes have kinds of the same names.
        resource += ".gateway.networking.k8s.io"
    return build_object_finding(
        code, resource, item.metadata, message, level=Level.WARN, urgency=Urgency.AT_RISK, **fields
    )
