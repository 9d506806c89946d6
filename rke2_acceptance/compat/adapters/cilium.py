"""Attributes that the results of the Cilium fixtures had in release 0.1."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from rke2_acceptance.compat.adapters.containers import as_rows
from rke2_acceptance.components.cilium import status as cilium_status
from rke2_acceptance.components.cilium.status import iter_error_messages

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rke2_acceptance.components.cilium.endpoints import Endpoint, PodNetwork
    from rke2_acceptance.components.cilium.health import AgentHealth, EndpointProbe
    from rke2_acceptance.components.cilium.lan import LanConnectivity
    from rke2_acceptance.components.cilium.status import CiliumStatusReport, PodCounts


@dataclass(frozen=True, slots=True)
class EndpointRow:
    """A CiliumEndpoint; `owner` is the UID of its pod."""

    namespace: str
    name: str
    owner: str
    addresses: tuple[str, ...]

    @property
    def uid(self) -> str:
        """Return the UID of the endpoint's pod, which release 0.1 called `owner`."""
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
    """Return the namespace of the pod that a Cilium endpoint belongs to."""
    return endpoint.name.partition("/")[0]


def pod_name(_endpoint: Endpoint, name: str, for_0_1: bool) -> str:
    """Return `namespace/name` unchanged, or only the name for code written for release 0.1."""
    return name.partition("/")[2] if for_0_1 else name


def endpoints(_network: PodNetwork, by_name: Mapping[str, Endpoint], for_0_1: bool) -> Any:
    """Return the Cilium endpoints as a tuple for release 0.1, or else as a dict by name."""

    def make_row(name: str, endpoint: Endpoint) -> EndpointRow:
        pod_namespace, _, pod = name.partition("/")
        return EndpointRow(pod_namespace, pod, endpoint.uid, endpoint.addresses)

    return as_rows(by_name, make_row, for_0_1)


def port_results(lan: LanConnectivity) -> tuple[Any, ...]:
    """Return each pair of nodes with the result of connecting to Hubble's port."""
    return tuple(lan.ports.items())


def node_names(lan: LanConnectivity) -> tuple[str, ...]:
    """Return the names of the inventory's nodes that are registered in the cluster."""
    return tuple(lan.agents)


def get_probe(health: AgentHealth, name: str) -> EndpointProbe | None:
    """Return a Cilium agent's connectivity probe result for the named node, or None."""
    return health.nodes.get(name)


def get_counts(status: CiliumStatusReport, component: str) -> PodCounts | None:
    """Return the pod counts that `cilium status` reports for a component, or None."""
    return (status.pod_state or {}).get(component)


def known_components(status: CiliumStatusReport) -> frozenset[str]:
    """Return the names of all components that `cilium status` mentions."""
    return frozenset({*(status.pod_state or {}), *(status.errors or {})})


def disabled_components(status: CiliumStatusReport) -> frozenset[str]:
    """Return the names of the components that `cilium status` reports as disabled."""
    return frozenset(
        component
        for component, pods in (status.errors or {}).items()
        if any(entry.disabled for entry in (pods or {}).values())
    )


def collection_error_count(status: CiliumStatusReport) -> int:
    """Return how many errors `cilium status` had while it collected its data."""
    return len(status.collection_errors or ())


def troubles(
    status: CiliumStatusReport, entries: Iterable[Any], _for_0_1: bool
) -> tuple[Trouble, ...]:
    """Return a summary for each pod or component with errors or warnings in `cilium status`.

    This is the form that the entries had in release 0.1.
    """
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
