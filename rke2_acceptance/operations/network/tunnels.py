"""Compares the tunnel devices, routes and forwarding entries at the two ends of a broken path.

The rules only explain probes that have failed. Each needs a contradiction between two things that
were read, because the plugins can be set up in too many ways to assume what a node should have.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.operations.network.announcements import Announcement
from rke2_acceptance.operations.network.diagnosis import Explanation, Scope, Symptom
from rke2_acceptance.operations.network.evidence import COMPARED_SYMPTOMS, Evidence, get_sample_pair
from rke2_acceptance.operations.network.hosts import HostNetwork
lazy from rke2_acceptance.cluster.queries.host.iproute import Link, Route

_AGENT_PODS: Final = {
    Cni.CANAL: ("kube-system", "k8s-app=canal"),
    Cni.FLANNEL: ("kube-system", "app=flannel"),
    Cni.CALICO: ("calico-system", "k8s-app=calico-node"),
    Cni.CILIUM: ("kube-system", "k8s-app=cilium"),
}
_INTERFACE_SETTINGS: Final = {
    Cni.CANAL: "`flannel.iface` in Canal's chart values",
    Cni.FLANNEL: "`--iface` in `flannel.args` of Flannel's chart values",
    Cni.CALICO: "the node address autodetection in Calico's chart values",
}
# Cilium sends the pods' packets into these with eBPF, so no route leads to them.
_CILIUM_TUNNELS: Final = ("cilium_vxlan", "cilium_geneve")
_NOT_RESTORED: Final = (
    "a restart of the host's network or another program changed it, "
    "and the network plugin has not restored it"
)


@dataclass(frozen=True, slots=True)
class TunnelFault:
    """A difference that accounts for a broken path.

    Attributes:
        node: The node to repair.
        headline: What was read, starting with that node.
        comparison: What it was compared with.
        may_be_intended: Whether a working cluster could be set up like this.
    """

    node: str
    headline: str
    comparison: str
    suspected: str
    diagnose: Sequence[str]
    fix: Sequence[Fix]
    may_be_intended: bool = False


@dataclass(frozen=True, slots=True)
class _End:
    """One end of the path. `route` is its route to the test pod at the other end."""

    name: str
    pod_address: str
    host: HostNetwork
    route: Route | None
    announced: Announcement

    @property
    def tunnel(self) -> Link | None:
        """Return the tunnel device through which it sends to the other end."""
        names = (self.route.device if self.route else "", *_CILIUM_TUNNELS)
        return next(filter(None, map(self.host.find_tunnel, names)), None)


def find_tunnel_fault(explanation: Explanation, evidence: Evidence) -> TunnelFault | None:
    """Return the most basic difference between the ends of one of the broken paths, if any."""
    near, far = get_sample_pair(explanation)
    if explanation.symptom not in COMPARED_SYMPTOMS or near == far:
        return None
    if evidence.host_answers.get((far, near)) is False:
        return None
    return next(_Comparison(explanation, evidence).list_faults(near, far), None)


@dataclass(frozen=True, slots=True)
class _Comparison:
    """The rules for one explanation. Each one judges the settings of `end` by those of `peer`."""

    explanation: Explanation
    evidence: Evidence

    def list_faults(self, near: str, far: str) -> Iterator[TunnelFault]:
        """Yield the differences, with causes before their effects."""
        rules: list[Callable[[_End, _End], Iterator[TunnelFault]]]
        rules = [self._check_device_address, self._check_route]
        if self.explanation.symptom is Symptom.BLOCKED:
            rules = [
                self._check_device,
                self._check_shared_endpoint,
                self._check_shared_mac,
                self._check_parameters,
                self._check_local_address,
                self._check_route,
                self._check_entries,
                self._check_endpoint,
            ]
        first = self._get_end(near, far)
        second = self._get_end(far, near)
        for rule in rules:
            yield from rule(first, second)
            yield from rule(second, first)

    @property
    def _announcements(self) -> dict[str, Announcement]:
        """Return the announcement of each tested node, for the IP version of the path."""
        return self.evidence.announcements.get(self.explanation.probes[0].family, {})

    def _get_end(self, name: str, peer: str) -> _End:
        """Collect what is known about one end."""
        family = self.explanation.probes[0].family
        addresses = self.evidence.pod_addresses
        host = self.evidence.hosts.get(name, HostNetwork())
        route = host.routes.get(addresses.get((peer, family), ""))
        announced = self._announcements.get(name, Announcement())
        return _End(name, addresses.get((name, family), ""), host, route, announced)

    def _is_isolated(self, end: _End) -> bool:
        """Return whether the paths of this node fail, while its peers reach each other."""
        return self.explanation.scope is Scope.NODE and end.name in self.explanation.nodes

    def _advise_restart(self, node: str) -> list[Fix]:
        """Return the steps that make the plugin set up a node again."""
        steps = [
            Fix(f"restart the network plugin's pod on {node}; if the fault stays, read its log")
        ]
        if self.evidence.cni in _AGENT_PODS:
            namespace, label = _AGENT_PODS[self.evidence.cni]
            selectors = f"-l {label} --field-selector spec.nodeName={node}"
            steps.append(Fix(f"kubectl -n {namespace} delete pod {selectors}"))
        return steps

    def _advise_interface(self, node: str) -> list[Fix]:
        """Return the step that makes the plugin use another interface."""
        setting = _INTERFACE_SETTINGS.get(self.evidence.cni, "the plugin's settings")
        return [
            Fix(
                f"if that is confirmed, choose the interface that connects {node} to its peers, "
                f"with {setting}; the setting applies to every node"
            )
        ]

    def _check_device(self, end: _End, peer: _End) -> Iterator[TunnelFault]:
        """Yield a fault if the node's tunnel device is missing or down."""
        if end.host.backend is None or end.tunnel:
            return
        if peer.tunnel:
            name = peer.tunnel.ifname
            comparison = f"{peer.name} sends to it through its own {name}"
        elif end.announced.device and not end.host.backend.name:
            name = end.announced.device
            comparison = f"the annotations of its Node announce {name}"
        else:
            return
        if end.host.find_tunnel(name):
            return
        exists = any(link.ifname == name for link in end.host.tunnels)
        state = (
            f"has a tunnel device {name} that is down" if exists else f"has no tunnel device {name}"
        )
        yield TunnelFault(
            end.name,
            f"{end.name} {state}",
            comparison,
            _NOT_RESTORED,
            [f"on {end.name}: ip -d link show {name}"],
            self._advise_restart(end.name),
        )

    def _check_device_address(self, end: _End, peer: _End) -> Iterator[TunnelFault]:
        """Yield a fault if the device lacks the address from which the host talks to pods."""
        if not end.tunnel or not end.host.addresses:
            return
        name = end.tunnel.ifname
        if name in peer.host.addresses.values() and name not in end.host.addresses.values():
            yield TunnelFault(
                end.name,
                f"{end.name} has no address on its tunnel device {name}",
                f"{name} on {peer.name} has one",
                _NOT_RESTORED,
                [f"on {end.name}: ip addr show {name}"],
                self._advise_restart(end.name),
            )

    def _check_shared_endpoint(self, end: _End, _peer: _End) -> Iterator[TunnelFault]:
        """Yield a fault for each other node that announces the same endpoint."""
        endpoint = end.announced.endpoint
        for other, announced in self._announcements.items():
            if endpoint and other != end.name and announced.endpoint == endpoint:
                yield TunnelFault(
                    end.name,
                    f"{end.name} announces the same tunnel address as {other}, {endpoint}",
                    f"its node address is {end.announced.node_address or 'not known'}",
                    "the network plugin has chosen the wrong interface, or a virtual IP",
                    [f"kubectl describe node {end.name} {other} | grep -F {endpoint}"],
                    self._advise_interface(end.name),
                )

    def _check_shared_mac(self, end: _End, _peer: _End) -> Iterator[TunnelFault]:
        """Yield a fault for each other node whose VXLAN device has the same MAC address."""
        if not end.tunnel or not _uses_forwarding_entries(end.tunnel):
            return
        name = end.tunnel.ifname
        macs = {node: announced.mac for node, announced in self._announcements.items()}
        for node, host in self.evidence.hosts.items():
            if (link := host.find_tunnel(name)) and link.address:
                macs[node] = link.address
        for other, mac in macs.items():
            if mac and other != end.name and mac == macs.get(end.name):
                yield TunnelFault(
                    end.name,
                    f"{end.name} has the same MAC address on {name} as {other}",
                    f"the duplicate is {mac}, and VXLAN can deliver it to only one node",
                    "the nodes are clones, and systemd derives the address from /etc/machine-id",
                    [
                        f"on {node}: cat /sys/class/net/{name}/address /etc/machine-id"
                        for node in (end.name, other)
                    ],
                    [
                        Fix(
                            f"if that is confirmed, drain {end.name}, give it its own machine ID, "
                            "remove the annotation with this address from its Node, and reboot it",
                            Effect.STOPS_NODE,
                        )
                    ],
                )

    def _check_parameters(self, end: _End, peer: _End) -> Iterator[TunnelFault]:
        """Yield a fault if the two devices differ in their port or their network identifier."""
        if not end.tunnel or not peer.tunnel:
            return
        own = end.tunnel.linkinfo.info_data
        other = peer.tunnel.linkinfo.info_data
        for label, value, expected in (
            ("UDP port", own.port, other.port),
            ("VNI", own.id, other.id),
        ):
            if value and expected and value != expected:
                yield TunnelFault(
                    end.name,
                    f"{end.name} uses {label} {value} for its tunnel {end.tunnel.ifname}",
                    f"{peer.name} uses {label} {expected}",
                    "the network plugin's settings have changed, and one node has the old ones",
                    [
                        f"on {end.name}: ip -d link show {end.tunnel.ifname}",
                        f"on {peer.name}: ip -d link show {peer.tunnel.ifname}",
                    ],
                    [Fix("restart the network plugin's pod on the node with the old settings")],
                )

    def _check_local_address(self, end: _End, _peer: _End) -> Iterator[TunnelFault]:
        """Yield a fault if the device sends from an address that the host does not have."""
        if not end.tunnel or not end.host.addresses:
            return
        data = end.tunnel.linkinfo.info_data
        local = data.local or data.local6
        if local not in {"", "any", *end.host.addresses}:
            yield TunnelFault(
                end.name,
                f"{end.name} sends its tunnel's packets from {local}, which is not its address",
                f"{end.tunnel.ifname} is bound to that address, but no interface has it",
                "the host's address has changed, or the plugin chose a virtual IP that has moved",
                [f"on {end.name}: ip -d link show {end.tunnel.ifname}; ip -br addr"],
                self._advise_restart(end.name),
            )

    def _check_route(self, end: _End, peer: _End) -> Iterator[TunnelFault]:
        """Yield a fault if the node does not route the peer's pods to the peer."""
        route = end.route
        if route is None or end.host.backend is None or end.host.find_tunnel(route.device):
            return
        # With Cilium's tunnel, only the host's own traffic follows routes.
        if end.tunnel and self.explanation.symptom is Symptom.BLOCKED:
            return
        if not route.is_default:
            yield from self._check_competing_route(end, peer, route)
            return
        if peer.route and not peer.route.is_default:
            comparison = f"{peer.name} has a route for the other direction, {peer.route.network}"
        elif end.host.backend.interface and self.evidence.cni is not Cni.CILIUM:
            comparison = f"the packets of {end.name} bypass its tunnel {end.host.backend.interface}"
        else:
            # With native routing, the default gateway may be the one that knows the pod ranges.
            return
        culprit = end.name
        headline = f"{end.name} has no route to the pods on {peer.name}"
        suspected = _NOT_RESTORED
        if self._is_isolated(peer) and self.explanation.symptom is Symptom.BLOCKED:
            culprit = peer.name
            headline = f"{peer.name} is cut off, and {end.name} has no route to its pods"
            suspected = f"the network plugin on {peer.name} has not announced its pod range"
        if self.evidence.cni is Cni.CALICO and end.host.backend.name != "VXLAN":
            suspected += ", or the BGP session (TCP 179) is down"
        yield TunnelFault(
            culprit,
            headline,
            comparison,
            suspected,
            [f"on {end.name}: ip route get {peer.pod_address}"],
            self._advise_restart(culprit),
        )

    def _check_competing_route(self, end: _End, peer: _End, route: Route) -> Iterator[TunnelFault]:
        """Yield a fault if a route leads elsewhere, although the peer uses a tunnel."""
        # Calico and Flannel can skip the tunnel for a peer on the same subnet.
        is_direct = str(route.gateway) in peer.host.addresses
        if peer.tunnel and route.device and not is_direct and not end.tunnel:
            yield TunnelFault(
                end.name,
                f"{end.name} has no route through its tunnel to the pods on {peer.name}",
                f"it uses {route.network} on {route.device}, "
                f"but {peer.name} uses {peer.tunnel.ifname}",
                "the plugin's route is gone, or a VPN or another network overlaps the pod range",
                [f"on {end.name}: ip route get fibmatch {peer.pod_address}"],
                [Fix("keep other networks out of the pod range"), *self._advise_restart(end.name)],
            )

    def _check_entries(self, end: _End, peer: _End) -> Iterator[TunnelFault]:
        """Yield a fault unless the next hop leads to the peer's MAC address and endpoint."""
        if not (end.route and end.route.gateway and end.tunnel and peer.tunnel):
            return
        mac = peer.tunnel.address
        if not mac or not _uses_forwarding_entries(end.tunnel):
            return
        name = end.tunnel.ifname
        if (neighbors := end.host.neighbors.get(name)) is not None:
            found = neighbors.get(str(end.route.gateway), "")
            if found != mac:
                command = f"ip neigh show dev {name}"
                yield self._describe_entry(end, peer, "neighbor entry", (found, mac), command)
        if (entries := end.host.forwarding_entries.get(name)) is not None:
            found = entries.get(mac, "")
            # Behind NAT, only the announcement has the right address.
            endpoint = peer.announced.endpoint
            if not found or (endpoint and found != endpoint):
                command = f"sudo bridge fdb show dev {name}"
                values = (found, endpoint or f"one for {mac}")
                yield self._describe_entry(end, peer, "forwarding entry", values, command)

    def _describe_entry(
        self, end: _End, peer: _End, entry: str, values: tuple[str, str], command: str
    ) -> TunnelFault:
        """Describe a missing or wrong entry. `values` are the found and the expected value."""
        found, expected = values
        problem = f"{end.name} has {'a wrong' if found else 'no'} {entry}"
        culprit = end.name
        headline = f"{problem} for the tunnel to {peer.name}"
        suspected = _NOT_RESTORED
        if self._is_isolated(peer):
            culprit = peer.name
            headline = f"{peer.name} is cut off, and {problem} for its tunnel"
            suspected = f"the tunnel device of {peer.name} changed after the plugin announced it"
        return TunnelFault(
            culprit,
            headline,
            f"{end.name} has {found or 'none'}, expected {expected}",
            suspected,
            [f"on {end.name}: {command}"],
            self._advise_restart(culprit),
        )

    def _check_endpoint(self, end: _End, _peer: _End) -> Iterator[TunnelFault]:
        """Yield a fault if no working node has chosen its endpoint in the way that this one has."""
        own = end.announced
        if not own.endpoint or not own.node_address or end.name not in self.explanation.nodes:
            return
        choices = {
            announced.uses_node_address
            for node, announced in self._announcements.items()
            if announced.endpoint and node not in self.evidence.blocked_nodes
        }
        if own.uses_node_address in (choices or {True}):
            return
        if own.uses_node_address:
            comparison = "that is its node address, but the working nodes use a second address"
        else:
            comparison = f"its node address is {own.node_address}"
            comparison += ", and the working nodes use their node addresses" if choices else ""
        interface = end.host.addresses.get(own.endpoint)
        place = f"{own.endpoint} ({interface})" if interface else own.endpoint
        yield TunnelFault(
            end.name,
            f"{end.name} has its tunnel at {place}, and its pod traffic fails",
            comparison,
            "the network plugin has chosen the wrong interface",
            [f"kubectl describe node {end.name} | grep -E 'public-ip|IPv.Address|InternalIP'"],
            self._advise_interface(end.name),
            may_be_intended=True,
        )


def _uses_forwarding_entries(link: Link) -> bool:
    """Return whether the device finds the other nodes by their MAC addresses."""
    uses_ebpf = link.linkinfo.info_data.external or link.ifname in _CILIUM_TUNNELS
    return link.linkinfo.info_kind == "vxlan" and not uses_ebpf
