"""Reads which endpoints of each Service are ready."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from rke2_acceptance.health.queries.objects import Object, Reference, Struct, get_objects

if TYPE_CHECKING:
    from rke2_acceptance.health.context import HealthContext


class _Conditions(Struct, frozen=True):
    ready: bool | None = None


class Endpoint(Struct, frozen=True):
    """One backend of a Service."""

    conditions: _Conditions = _Conditions()
    target_ref: Reference | None = None

    @property
    def ready(self) -> bool:
        """Return whether it receives traffic. The API defines an absent condition as ready."""
        return self.conditions.ready is not False


class EndpointSlice(Object, frozen=True):
    """A part of the endpoints of a Service."""

    path: ClassVar[str] = "/apis/discovery.k8s.io/v1/endpointslices"
    endpoints: tuple[Endpoint, ...] | None = None


def get_endpoints(ctx: HealthContext) -> dict[str, list[Endpoint]]:
    """Return the endpoints of each Service, by `namespace/name`."""
    services: dict[str, list[Endpoint]] = {}
    for item in get_objects(ctx, EndpointSlice):
        name = item.metadata.labels.get("kubernetes.io/service-name")
        services.setdefault(f"{item.metadata.namespace}/{name}", []).extend(item.endpoints or ())
    return services
