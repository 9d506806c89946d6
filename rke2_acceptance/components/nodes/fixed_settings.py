"""Measures the settings that a cluster keeps from its first start, whatever its files say later."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final

from rke2_acceptance.cluster.inventory.access import not_checked_because
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.kube.kubectl import build_kubectl_get, parse_kubectl_result
from rke2_acceptance.cluster.queries.kube.model import Object, parse_list, parse_object
from rke2_acceptance.cluster.queries.kube.nodes import parse_nodes
from rke2_acceptance.cluster.queries.kube.services import Service
from rke2_acceptance.cluster.queries.results import ParseError, excerpt
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.role_steps import APPLY_THE_ROLE
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.query import Observer, Query
lazy from rke2_acceptance.cluster.queries.requests import Result

_KEYS: Final = ("cluster-cidr", "service-cidr", "cni")
_BUNDLED_CNI_DAEMONSETS: Final = frozenset({"rke2-canal", "kube-flannel-ds"})
_SYSTEM_PREFIXES: Final = ("rke2-", "cilium", "hubble-", "kube-flannel-")
_CONTENTS: Final = (
    "nodes,persistentvolumes,persistentvolumeclaims,pods,deployments,statefulsets,daemonsets,"
    "cronjobs -A"
)


@dataclass(frozen=True, slots=True)
class FixedSettings:
    """How the running cluster compares with the inventory.

    Attributes:
        mismatches: For each setting that could be measured, the evidence that the cluster has
            another value, or an empty string if it has the expected one.
        is_unused: Whether the cluster was measured to have no agent, volume or workload.
    """

    mismatches: Mapping[str, str] = field(default_factory=dict)
    is_unused: bool = False

    @property
    def left_out(self) -> dict[str, str]:
        """Return the reason for each live value that could not be checked."""
        reason = not_checked_because("the API did not show it")
        return {f"the live {key}": reason for key in _KEYS if key not in self.mismatches}

    def describe_coverage(self) -> str:
        """Return what a passing gate has confirmed about the running cluster."""
        if unchecked := [key for key in _KEYS if key not in self.mismatches]:
            return f"Not checked, because the API did not show it: the live {', '.join(unchecked)}."
        return "The running cluster has the same CNI setting and networks."


def get_expected_ranges(cluster: Cluster, key: str) -> list[IPv4Network | IPv6Network]:
    """Return the inventory's ranges for `cluster-cidr` or `service-cidr`, the IPv4 one first."""
    network = cluster.network
    if key == "cluster-cidr":
        return [network.pods, network.pods_v6] if network.pods_v6 else [network.pods]
    return [network.services, network.services_v6] if network.services_v6 else [network.services]


def query_fixed_settings(observer: Observer) -> Query[FixedSettings]:
    """Compare the cluster's objects with the inventory, and if they differ, see what it holds."""
    cluster = observer.cluster
    resources = ("nodes", "service kubernetes -n default", "daemonsets -n kube-system")
    results = yield [build_kubectl_get(cluster, resource) for resource in resources]
    mismatches: dict[str, str] = observer.or_placeholder(lambda: _compare(cluster, *results), {})
    if not observer.or_placeholder(lambda: any(mismatches.values()), placeholder=True):
        return FixedSettings(mismatches)
    # A workload's environment can contain credentials.
    contents = yield replace(build_kubectl_get(cluster, _CONTENTS), secret=True)
    with suppress(InconclusiveError):
        items = parse_kubectl_result(contents, _parse_objects)
        is_unused = bool(items) and all(_is_part_of_new_cluster(item, cluster) for item in items)
        return FixedSettings(mismatches, is_unused)
    return FixedSettings(mismatches)


def _parse_objects(text: str) -> list[Object]:
    """Parse a list of objects of any kinds."""
    return list(parse_list(text, Object))


def _compare(
    cluster: Cluster, nodes: Result, service: Result, daemonsets: Result
) -> dict[str, str]:
    """Return the value of `FixedSettings.mismatches`."""
    comparisons = {
        "cluster-cidr": partial(_compare_pod_ranges, cluster, nodes),
        "service-cidr": partial(_compare_service_address, cluster, service),
        "cni": partial(_find_bundled_cni, nodes, daemonsets),
    }
    mismatches = {}
    for key, compare in comparisons.items():
        # An API that does not answer stops the phase at its other gates.
        with suppress(InconclusiveError, ParseError, ValueError):
            mismatches[key] = compare()
    return mismatches


def _compare_pod_ranges(cluster: Cluster, nodes: Result) -> str:
    """Describe a Node whose pod range, which is immutable, is outside the inventory's."""
    owners = {
        ip_network(text): node.name
        for node in parse_kubectl_result(nodes, parse_nodes).nodes
        for text in node.pod_cidrs
    }
    if not owners:
        raise ParseError("no Node has a pod range")
    expected = get_expected_ranges(cluster, "cluster-cidr")
    for network, name in owners.items():
        if not any(network[0] in allowed and network[-1] in allowed for allowed in expected):
            return f"Node {excerpt(name)} has the pod range {network}"
    return ""


def _compare_service_address(cluster: Cluster, result: Result) -> str:
    """Describe the API's Service unless it has the first address of the inventory's range."""
    service = parse_kubectl_result(result, lambda text: parse_object(text, Service))
    address = ip_address(service.addresses[0])
    expected = get_expected_ranges(cluster, "service-cidr")
    if any(address == network.network_address + 1 for network in expected):
        return ""
    return f"the Service `kubernetes` has the address {address}"


def _find_bundled_cni(nodes: Result, daemonsets: Result) -> str:
    """Describe what shows that RKE2 has installed a CNI of its own, if anything does."""
    for node in parse_kubectl_result(nodes, parse_nodes).nodes:
        if node.runs_api_server and node.has_settings:
            plugins = node.read_settings().get("cni", ["canal"])
            if set(plugins) != {"none"}:
                return f"{excerpt(node.name)} runs with {excerpt(','.join(plugins))}"
    for daemonset in parse_kubectl_result(daemonsets, _parse_objects):
        if daemonset.name in _BUNDLED_CNI_DAEMONSETS:
            return f"the DaemonSet {daemonset.name} is installed"
    return ""


def _is_part_of_new_cluster(item: Object, cluster: Cluster) -> bool:
    """Return whether the object is a server, or something that RKE2 or Cilium creates again."""
    if item.kind == "Node":
        return any(server.name == item.name for server in cluster.control_planes)
    if item.namespace != "kube-system" or item.kind == "PersistentVolumeClaim":
        return False
    if item.kind == "Pod":
        return bool(item.metadata.owner_references)
    return item.name.startswith(_SYSTEM_PREFIXES)


def check_fixed_settings(settings: FixedSettings, cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding for each setting that the running cluster has wrong for good."""
    expected = {
        "cluster-cidr": ",".join(map(str, get_expected_ranges(cluster, "cluster-cidr"))),
        "service-cidr": ",".join(map(str, get_expected_ranges(cluster, "service-cidr"))),
        "cni": "none",
    }
    for key, evidence in settings.mismatches.items():
        if evidence:
            yield Finding(
                f"the cluster was started with another {key}",
                expected=f"expected {expected[key]}",
                details=[evidence],
                fix=advise_on_fixed_setting(key, settings),
            )


def advise_on_range(
    key: str, configured: Iterable[str], settings: FixedSettings, cluster: Cluster
) -> list[Fix]:
    """Return the advice for a server whose files have these ranges instead of the inventory's."""
    networks = []
    for text in configured:
        with suppress(ValueError):
            networks.append(ip_network(text.strip(), strict=False))
    expected = get_expected_ranges(cluster, key)
    # The objects show addresses from a range, but neither its size nor every IP family.
    overlaps = any(network.overlaps(other) for network in networks for other in expected)
    if overlaps and settings.mismatches.get(key) == "":
        advice = (
            f"`{key}` cannot be changed in a started cluster, and this one's addresses may come "
            "from either value. Apply nothing until you know which value it was first started "
            "with. Then put that value into both the inventory and the role's variables."
        )
        return [Fix(advice, Effect.HARMLESS)]
    return advise_on_fixed_setting(key, settings)


def advise_on_fixed_setting(key: str, settings: FixedSettings) -> list[Fix]:
    """Return the advice for a setting that is wrong in a server's files or in the cluster."""
    if any(settings.mismatches.values()) and not settings.mismatches.get(key):
        # Applying the role would also apply the value that the cluster can no longer take.
        return []
    if key not in settings.mismatches:
        advice = (
            f"`{key}` cannot be changed once a cluster has started, and this cluster's value could "
            "not be read. If a server has ever started, keep the value of that start, and repeat "
            "this gate when the API answers. If none has, correct the rke2-server role's variables."
        )
        apply = Fix("Only in that last case, apply the role again.", Effect.APPLIES_ROLE)
        return [Fix(advice, Effect.HARMLESS), apply]
    if not settings.mismatches[key]:
        advice = (
            f"The running cluster has the expected `{key}`, which cannot be changed, so only the "
            "file is wrong. Before RKE2 restarts, correct the rke2-server role's variables."
        )
        return [Fix(advice, Effect.HARMLESS), APPLY_THE_ROLE]
    warning = "This cannot be changed in a started cluster, so do not apply another value to it."
    steps = [Fix(warning, Effect.HARMLESS)]
    if key != "cni":
        keep = "If its range may stay, put that into the inventory and the role's variables."
        steps.append(Fix(keep, Effect.HARMLESS))
    if settings.is_unused:
        start_again = (
            "The cluster has no agent, volume or workload. To get the expected value, correct the "
            "role's variables and, with the lead, roll back as `rke2-acceptance explain B.8` shows."
        )
        return [*steps, Fix(start_again, Effect.DELETES)]
    escalate = "The expected value needs a new cluster. This one may be in use, so ask the lead."
    return [*steps, Fix(escalate, Effect.HARMLESS)]
