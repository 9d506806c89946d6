"""Finds out which premises of repairs hold. A premise that is unknown is absent from a result."""

import re
from collections.abc import Sequence
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.custom_resources import HelmChart
from rke2_acceptance.cluster.queries.kube.lists import get_nodes, get_objects
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.repairs import Premise
from rke2_acceptance.components.cilium.release import (
    build_cilium_config_request,
    parse_cilium_config,
)
from rke2_acceptance.components.nodes.start_rules.host_facts import APPARMOR_SWITCH, SELINUX_SWITCH
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.components.nodes.start_rules.host_facts import HostFacts

_DEBIAN_FAMILY: Final = re.compile(r"Ubuntu|Debian")
_RED_HAT_FAMILY: Final = re.compile(r"Red Hat|Rocky|AlmaLinux|CentOS|Oracle Linux|Fedora")


def measure_premise(ctx: Context, premise: Premise, nodes: Sequence[Node]) -> dict[Premise, bool]:
    """Return what the API shows about a premise, and about the others that have the same source.

    Raises:
        InconclusiveError: That source could not be read.
    """
    match premise:
        case Premise.SELINUX | Premise.APPARMOR | Premise.RED_HAT:
            return _read_operating_system(ctx, nodes)
        case Premise.TUNNEL | Premise.NATIVE_ROUTING:
            return _read_routing_mode(ctx)
        case Premise.PACKAGED_CNI | Premise.OWN_CNI | Premise.PACKAGED_DNS | Premise.PACKAGED_NGINX:
            return _read_packaged_charts(ctx)
        case Premise.HELM_CONTROLLER:
            # Only the examination of the pod that has logged Helm's error can tell.
            return {}


def get_host_premises(facts: HostFacts) -> dict[Premise, bool]:
    """Return what a host's own kernel shows, which is also known while the API is down."""
    try:
        switches = facts.get_matches("kernel")
    except ParseError:
        return {}
    premises = {
        Premise.SELINUX: switches.get(SELINUX_SWITCH) == "1",
        Premise.APPARMOR: switches.get(APPARMOR_SWITCH) == "Y",
    }
    if premises[Premise.APPARMOR]:
        premises[Premise.RED_HAT] = False
    return premises


def _read_operating_system(ctx: Context, nodes: Sequence[Node]) -> dict[Premise, bool]:
    """Return what the distributions of these nodes, or else of all nodes, have in common.

    A distribution's own security module can be turned off, so it remains a condition.
    """
    images = {name: node.status.node_info.os_image for name, node in get_nodes(ctx).items()}
    systems = [images.get(node.name, "") for node in nodes] or list(images.values())
    if systems and all(map(_DEBIAN_FAMILY.match, systems)):
        return {Premise.SELINUX: False, Premise.RED_HAT: False}
    if systems and all(map(_RED_HAT_FAMILY.match, systems)):
        return {Premise.APPARMOR: False, Premise.RED_HAT: True}
    return {}


def _read_routing_mode(ctx: Context) -> dict[Premise, bool]:
    """Return how Cilium routes between the nodes. The settings of other plugins are not read."""
    if ctx.cluster.network.cni is not Cni.CILIUM:
        return {Premise.NATIVE_ROUTING: False}
    request = build_cilium_config_request(ctx.cluster)
    config = objects.parse_response(ctx.client.send([request])[request], parse_cilium_config)
    if not config:
        return {}
    is_native = config.get("routing-mode") == "native" or config.get("tunnel") == "disabled"
    return {Premise.TUNNEL: not is_native, Premise.NATIVE_ROUTING: is_native}


def _read_packaged_charts(ctx: Context) -> dict[Premise, bool]:
    """Return which add-ons RKE2's Helm controller manages."""
    charts = {chart.name for chart in get_objects(ctx, HelmChart) if not chart.is_unmanaged}
    has_packaged_cni = f"rke2-{ctx.cluster.network.cni}" in charts
    premises = {
        Premise.PACKAGED_CNI: has_packaged_cni,
        Premise.OWN_CNI: not has_packaged_cni,
        Premise.PACKAGED_DNS: "rke2-coredns" in charts,
    }
    # A cluster can have a second nginx, so the chart does not prove whose error it is.
    if "rke2-ingress-nginx" not in charts:
        premises[Premise.PACKAGED_NGINX] = False
    return premises
