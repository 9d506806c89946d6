"""Attributes that the results of the Cilium fixtures had in release 0.1."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from rke2_acceptance.compat.adapters.containers import as_rows
from rke2_acceptance.components.cilium import status as cilium_status
from rke2_acceptance.components.cilium.status_report import iter_error_messages

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rke2_acceptance.components.cilium.endpoints import Endpoint, PodNetwork
    from rke2_acceptance.components.cilium.health import AgentHealth, EndpointProbe
    from rke2_acceptance.components.cilium.lan import LanConnectivity
    from rke2_acceptance.components.cilium.status_report import CiliumStatusReport, PodCounts


@dataclass(frozen=True, slots=True)
class EndpointRow:
    """A CiliumEndpoint; `owner` is the UID of its pod."""

    namespace: str
    name: str
    owner: str
    addresses: tuple[str, ...]

    @property
    def uid(self) -> str:
        """The name of `owner` since release 0.2."""
        return self.owner


@dataclass(frozen=True, slots=True)
class Trouble:
    """The errors and warnings of one pod or one component, counted, and their messages."""

    component: str
    where: str
    errors: int
    warnings: int
    says: tuple[str, ...] = ()


def namespace(endpoint: Endpoint) -> str:
    """Return the pod's namespace."""
    return endpoint.name.partition("/")[0]


def pod_name(_endpoint: Endpoint, name: str, for_0_1: bool) -> str:
    """Adapt the name, which includes the namespace since release 0.2."""
    return name.partition("/")[2] if for_0_1 else name


def endpoints(_network: PodNetwork, by_name: Mapping[str, Endpoint], for_0_1: bool) -> Any:
    """Adapt the endpoints, which were a tuple."""

    def make_row(name: str, endpoint: Endpoint) -> EndpointRow:
        pod_namespace, _, pod = name.partition("/")
        return EndpointRow(pod_namespace, pod, endpoint.uid, endpoint.addresses)

    return as_rows(by_name, make_row, for_0_1)


def port_results(lan: LanConnectivity) -> tuple[Any, ...]:
    """Return each pair of nodes with the result of connecting to Hubble's port."""
    return tuple(lan.ports.items())


def node_names(lan: LanConnectivity) -> tuple[str, ...]:
    """Return the inventory's nodes that are registered."""
    return tuple(lan.agents)


def get_probe(health: AgentHealth, name: str) -> EndpointProbe | None:
    """Return what the agent reports about that node."""
    return health.nodes.get(name)


def get_counts(status: CiliumStatusReport, component: str) -> PodCounts | None:
    """Return the pod counts of that component."""
    return (status.pod_state or {}).get(component)


def known_components(status: CiliumStatusReport) -> frozenset[str]:
    """Return every component that the status mentions."""
    return frozenset({*(status.pod_state or {}), *(status.errors or {})})


def disabled_components(status: CiliumStatusReport) -> frozenset[str]:
    """Return the components that are not installed."""
    return frozenset(
        component
        for component, pods in (status.errors or {}).items()
        if any(entry.disabled for entry in (pods or {}).values())
    )


def collection_error_count(status: CiliumStatusReport) -> int:
    """Return how many of its own requests the CLI could not complete."""
    return len(status.collection_errors or ())


def troubles(
    status: CiliumStatusReport, entries: Iterable[Any], _for_0_1: bool
) -> tuple[Trouble, ...]:
    """Adapt the entries: release 0.1 had one for each pod or component that has a problem."""
    result = []
    for component, pod, entry in entries:
        errors, warnings = entry.errors or [], entry.warnings or []
        if errors or warnings:
            agent = (status.cilium_status or {}).get(pod)
            messages = (
                *iter_error_messages(errors + warnings),
                *cilium_status._list_agent_problems(agent),
            )
            result.append(Trouble(component, pod, len(errors), len(warnings), messages))
    return tuple(result)
