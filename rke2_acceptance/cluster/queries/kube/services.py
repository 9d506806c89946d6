"""The models of Services and EndpointSlices, and of the API server's webhooks and APIServices."""

from collections.abc import Mapping
from typing import ClassVar, Final

from msgspec import field

from rke2_acceptance.cluster.queries.kube.model import Object, Reference, Selector, Status, Struct

_ADMISSION: Final = "/apis/admissionregistration.k8s.io/v1"


class _Port(Struct, frozen=True):
    name: str = ""
    port: int | None = None
    protocol: str = "TCP"
    target_port: int | str = ""


class _ServiceSpec(Struct, frozen=True):
    cluster_ip: str = field(name="clusterIP", default="")
    cluster_ips: tuple[str, ...] = field(name="clusterIPs", default=())
    ports: tuple[_Port, ...] = ()
    type: str = "ClusterIP"
    selector: dict[str, str] = field(default_factory=dict)
    external_ips: tuple[str, ...] = field(name="externalIPs", default=())


class _ExternalAddress(Struct, frozen=True):
    ip: str = ""
    hostname: str = ""


class _LoadBalancer(Struct, frozen=True):
    ingress: tuple[_ExternalAddress, ...] = ()


class LoadBalancerStatus(Struct, frozen=True):
    """The status of a Service or of an Ingress."""

    load_balancer: _LoadBalancer = _LoadBalancer()

    @property
    def has_address(self) -> bool:
        """Return whether a controller has published an IP address or a host name."""
        return any(address.ip or address.hostname for address in self.load_balancer.ingress)


class Service(Object, frozen=True):
    """A Service."""

    kind_name: ClassVar[str] = "Service"
    path: ClassVar[str] = "/api/v1/services"
    spec: _ServiceSpec = _ServiceSpec()
    status: LoadBalancerStatus = LoadBalancerStatus()

    @property
    def addresses(self) -> tuple[str, ...]:
        """Return its cluster IPs, which have not been validated. The primary one comes first."""
        return self.spec.cluster_ips or (self.spec.cluster_ip,)


class _Conditions(Struct, frozen=True):
    ready: bool | None = None
    terminating: bool | None = None


class Endpoint(Struct, frozen=True):
    """One backend of a Service."""

    conditions: _Conditions = _Conditions()
    target_ref: Reference | None = None
    addresses: tuple[str, ...] = ()
    node_name: str = ""

    @property
    def ready(self) -> bool:
        """Return whether it receives traffic. The API defines an absent condition as ready."""
        return self.conditions.ready is not False


class EndpointSlice(Object, frozen=True):
    """A part of the endpoints of a Service."""

    kind_name: ClassVar[str] = "EndpointSlice"
    path: ClassVar[str] = "/apis/discovery.k8s.io/v1/endpointslices"
    endpoints: tuple[Endpoint, ...] | None = None
    ports: tuple[_Port, ...] | None = None

    @property
    def service_name(self) -> str:
        """Return the name of its Service, or an empty string if it has none."""
        return self.metadata.labels.get("kubernetes.io/service-name", "")


class ServiceReference(Reference, frozen=True):
    """The Service and the port that the API server calls."""

    port: int = 443


class _Backend(Struct, frozen=True):
    service: ServiceReference | None = None
    ca_bundle: str = ""


class _Rule(Struct, frozen=True):
    api_groups: tuple[str, ...] = ()
    operations: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    scope: str = "*"

    @property
    def matches_new_pods(self) -> bool:
        """Return whether the rule covers the creation of pods."""
        return self.scope != "Cluster" and all(
            {"*", *names}.intersection(values)
            for names, values in (
                ([""], self.api_groups),
                (["CREATE"], self.operations),
                (["pods", "*/*"], self.resources),
            )
        )


class Webhook(Struct, frozen=True):
    """One admission webhook of a configuration."""

    name: str
    client_config: _Backend = _Backend()
    failure_policy: str = "Fail"
    rules: tuple[_Rule, ...] | None = None
    namespace_selector: Selector | None = None
    object_selector: Selector | None = None
    match_conditions: tuple[Struct, ...] | None = None

    def matches_pods_in(self, namespace_labels: Mapping[str, str]) -> bool:
        """Return whether it is known to be called for a new pod that has not opted in or out."""
        selections = (
            (self.namespace_selector, namespace_labels),
            (self.object_selector, dict[str, str]()),
        )
        return (
            any(rule.matches_new_pods for rule in self.rules or ())
            and not self.match_conditions
            and all(
                expression.matches(labels)
                for selector, labels in selections
                for expression in (selector.expressions if selector else ())
            )
        )


class ValidatingWebhooks(Object, frozen=True):
    """A ValidatingWebhookConfiguration."""

    kind_name: ClassVar[str] = "ValidatingWebhookConfiguration"
    path: ClassVar[str] = f"{_ADMISSION}/validatingwebhookconfigurations"
    webhooks: tuple[Webhook, ...] = ()


class MutatingWebhooks(ValidatingWebhooks, frozen=True):
    """A MutatingWebhookConfiguration, in which the checks read the same fields."""

    kind_name: ClassVar[str] = "MutatingWebhookConfiguration"
    path: ClassVar[str] = f"{_ADMISSION}/mutatingwebhookconfigurations"


class ApiService(Object, frozen=True):
    """An APIService."""

    kind_name: ClassVar[str] = "APIService"
    path: ClassVar[str] = "/apis/apiregistration.k8s.io/v1/apiservices"
    spec: _Backend = _Backend()
    status: Status = Status()
