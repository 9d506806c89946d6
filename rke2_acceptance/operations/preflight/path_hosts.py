"""Connects the machines to the test of paths: their addresses, and what a blocked path explains."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_network
from typing import Final

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.nodes.start_rules.network_rules import list_site_addresses
from rke2_acceptance.operations.preflight.join import get_supervisor
from rke2_acceptance.operations.preflight.path_findings import find_other_addresses
from rke2_acceptance.operations.preflight.path_plan import TCP, PathHost
from rke2_acceptance.operations.preflight.pod_network import FIRST_FOUND
lazy from rke2_acceptance.cluster.inventory.access import IpAddress
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.components.nodes.start_rules.host_facts import Addresses
lazy from rke2_acceptance.operations.preflight.machines import Machine
lazy from rke2_acceptance.operations.preflight.path_plan import Path
lazy from rke2_acceptance.operations.preflight.paths import PathReport
lazy from rke2_acceptance.operations.preflight.pod_network import PodNetwork

_OTHER_INTERFACE: Final = (
    "the tunnel may use another interface, but only the nodes' addresses were tested"
)


def _get_addresses(machine: Machine) -> Addresses:
    """Return the machine's addresses in the IP version of its node's, or none if not known."""
    with suppress(ParseError):
        return {
            local: device
            for local, device in list_site_addresses(machine.host).items()
            if machine.address and local.version == machine.address.version
        }
    return {}


def build_path_host(machine: Machine) -> PathHost:
    """Return what the test of paths needs to know about a machine whose address is known."""
    assert machine.address is not None
    addresses = _get_addresses(machine)
    networks = {local.network: local.ip for local in addresses}
    with suppress(ValueError):
        # Some clouds give a private interface a /32, and a route to the rest of its network.
        for route in machine.host.facts.routes[machine.address.version]:
            for local, device in addresses.items():
                if device == route.device and not route.is_default and local in route.network:
                    networks.setdefault(route.network, local.ip)
    subnet = next((local.network for local in addresses if local.ip == machine.address), None)
    if subnet and subnet.num_addresses > 1:
        networks[subnet] = machine.address
    advertised = next(iter(machine.public_addresses), None)
    is_own = advertised != machine.address and any(local.ip == advertised for local in addresses)
    return PathHost(
        machine.node,
        machine.address,
        machine.is_checked,
        advertised=advertised if is_own and machine.host.runs_api_server else None,
        subnet=subnet,
        networks=networks,
        is_address_fixed=machine.has_joined or "node-ip" in machine.settings,
    )


def list_untested_addresses(machine: Machine, host: PathHost) -> Iterator[tuple[str, str]]:
    """Yield a portion and a reason for each address in the settings that the test leaves out."""
    if not (machine.is_checked or machine.host.runs_api_server):
        return
    for address in machine.public_addresses:
        if address not in {host.address, host.advertised}:
            reason = (
                "`advertise-address` and `node-external-ip` are tested only if a server advertises "
                "the address and has it on an interface, and not behind NAT or a load balancer"
            )
            yield f"the paths to {address}", reason


def doubt_other_interface(network: PodNetwork, machines: Iterable[Machine]) -> PodNetwork:
    """Return the network with a doubt if the tunnel may not use the nodes' addresses."""
    for machine in machines if network.interfaces else ():
        devices = {local.ip: device for local, device in _get_addresses(machine).items()}
        address = machine.address
        if address is None or len(set(devices.values())) < 2:
            continue
        if any(_selects(text, devices.get(address), address) for text in network.interfaces):
            continue
        # The default chooses no other interface on purpose, so a blocked tunnel still fails.
        is_default = network.interfaces == (FIRST_FOUND,)
        ports = tuple(
            port if is_default or port.protocol == TCP else replace(port, is_required=False)
            for port in network.ports
        )
        return replace(network, ports=ports, doubt=network.doubt or _OTHER_INTERFACE)
    return network


def _selects(selector: str, device: str | None, address: IpAddress) -> bool:
    """Return whether the text names the device, or a range that has its address."""
    try:
        return address in ip_network(selector, strict=False)
    except ValueError:
        return selector == device


def link_to_blocked_paths(
    findings: Iterable[Finding],
    report: PathReport,
    machines: Sequence[Machine],
    hosts: Sequence[PathHost],
) -> Iterator[Finding]:
    """Yield the findings. Those that a blocked port explains will be on its card."""
    by_name = {machine.name: machine for machine in machines}
    path_hosts = {host.node.name: host for host in hosts}
    paths_by_cause: dict[str, list[Path]] = {}
    causes: dict[tuple[str, str], str] = {}
    for path, blocked in report.explanations.items():
        paths_by_cause.setdefault(blocked.cause, []).append(path)
        target = by_name[path.target]
        address = path_hosts[path.target].get_address(path.port)
        names = {str(address), target.name.lower(), target.identity.get("name", "").lower()}
        server, port = get_supervisor(by_name[path.source])
        if server in names and (path.port.protocol, path.port.number) == (TCP, port):
            causes["preflight.server-unreachable", path.source] = blocked.cause
    for cause, paths in paths_by_cause.items():
        for name in find_other_addresses(paths, path_hosts):
            causes["preflight.address-not-chosen", name] = cause
    for finding in findings:
        path_cause = causes.get((finding.code, finding.where))
        yield finding.copy_with(symptom_of=(path_cause,)) if path_cause else finding
