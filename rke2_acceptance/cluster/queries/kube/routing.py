"""The models of Ingresses and of the Gateway API, which route outside traffic to Services."""

from typing import ClassVar, Final

from rke2_acceptance.cluster.queries.kube.model import Object, Reference, Status, Struct
from rke2_acceptance.cluster.queries.kube.services import LoadBalancerStatus

_GATEWAY_GROUP: Final = "gateway.networking.k8s.io"


class _BackendPort(Struct, frozen=True):
    name: str = ""
    number: int = 0


class ServiceBackend(Struct, frozen=True):
    """The Service and the port to which an Ingress sends requests."""

    name: str = ""
    port: _BackendPort = _BackendPort()


class _Backend(Struct, frozen=True):
    service: ServiceBackend | None = None


class _Path(Struct, frozen=True):
    backend: _Backend = _Backend()


class _HttpRule(Struct, frozen=True):
    paths: tuple[_Path, ...] = ()


class _IngressRule(Struct, frozen=True):
    http: _HttpRule = _HttpRule()


class _IngressSpec(Struct, frozen=True):
    ingress_class_name: str = ""
    default_backend: _Backend = _Backend()
    rules: tuple[_IngressRule, ...] = ()


class Ingress(Object, frozen=True):
    """An Ingress."""

    kind_name: ClassVar[str] = "Ingress"
    path: ClassVar[str] = "/apis/networking.k8s.io/v1/ingresses"
    spec: _IngressSpec = _IngressSpec()
    status: LoadBalancerStatus = LoadBalancerStatus()

    @property
    def backends(self) -> list[ServiceBackend]:
        """Return those of its backends that are Services."""
        backends = [path.backend for rule in self.spec.rules for path in rule.http.paths]
        return [
            backend.service
            for backend in (self.spec.default_backend, *backends)
            # With this port, AWS's controller takes the name for an action, such as a redirect.
            if backend.service and backend.service.port.name != "use-annotation"
        ]


class _IngressClassSpec(Struct, frozen=True):
    controller: str = ""


class IngressClass(Object, frozen=True):
    """An IngressClass."""

    kind_name: ClassVar[str] = "IngressClass"
    path: ClassVar[str] = "/apis/networking.k8s.io/v1/ingressclasses"
    spec: _IngressClassSpec = _IngressClassSpec()

    @property
    def serves_ingresses_without_class(self) -> bool:
        """Return whether it is the default class, or Traefik's, which serves those in any case."""
        default = self.metadata.annotations.get("ingressclass.kubernetes.io/is-default-class")
        return default == "true" or self.spec.controller == "traefik.io/ingress-controller"


class _ListenerStatus(Status, frozen=True):
    name: str = ""


class _GatewayStatus(Status, frozen=True):
    listeners: tuple[_ListenerStatus, ...] = ()


class Gateway(Object, frozen=True):
    """A Gateway."""

    kind_name: ClassVar[str] = "Gateway"
    path: ClassVar[str] = f"/apis/{_GATEWAY_GROUP}/v1/gateways"
    status: _GatewayStatus = _GatewayStatus()


class _ParentReference(Reference, frozen=True):
    group: str = _GATEWAY_GROUP
    kind: str = "Gateway"


class _BackendReference(Reference, frozen=True):
    group: str = ""
    kind: str = "Service"
    weight: int = 1


class _RouteRule(Struct, frozen=True):
    backend_refs: tuple[_BackendReference, ...] = ()


class _RouteSpec(Struct, frozen=True):
    parent_refs: tuple[_ParentReference, ...] = ()
    rules: tuple[_RouteRule, ...] = ()


class _ParentStatus(Status, frozen=True):
    parent_ref: _ParentReference = _ParentReference()


class _RouteStatus(Struct, frozen=True):
    parents: tuple[_ParentStatus, ...] = ()


class HttpRoute(Object, frozen=True):
    """An HTTPRoute."""

    kind_name: ClassVar[str] = "HTTPRoute"
    path: ClassVar[str] = f"/apis/{_GATEWAY_GROUP}/v1/httproutes"
    spec: _RouteSpec = _RouteSpec()
    status: _RouteStatus = _RouteStatus()

    @property
    def gateways(self) -> list[str]:
        """Return `namespace/name` of each Gateway that it attaches to."""
        return [
            self._qualify(parent)
            for parent in self.spec.parent_refs
            if (parent.group, parent.kind) == (_GATEWAY_GROUP, "Gateway")
        ]

    @property
    def services(self) -> list[str]:
        """Return `namespace/name` of each Service that gets some of its requests."""
        return [
            self._qualify(backend)
            for rule in self.spec.rules
            for backend in rule.backend_refs
            if (backend.group, backend.kind) == ("", "Service") and backend.weight
        ]

    @property
    def parent_statuses(self) -> list[Status]:
        """Return its status for each parent. Controllers leave those of former parents behind."""
        parents = set(map(self._qualify, self.spec.parent_refs))
        return [
            status for status in self.status.parents if self._qualify(status.parent_ref) in parents
        ]

    def _qualify(self, reference: Reference) -> str:
        """Return `namespace/name` of a reference, which defaults to the route's namespace."""
        return f"{reference.namespace or self.namespace}/{reference.name}"
