"""The stand-in for Canal's agent, which routes other nodes' pods through the kernel's VXLAN.

It uses Flannel's device name, port and files. It changes the node only when it starts and when
the nodes change, so it does not repair a fault that the lab has injected.
"""

from __future__ import annotations

import json
import socket
import subprocess
import time
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

import yaml

from .. import journal, unit
from ..api import ApiClient
from ..config import get_primary_address
from ..paths import AGENT, KUBELET_KUBECONFIG

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

DEVICE: Final = "flannel.1"
PORT: Final = 8472
_MTU: Final = 1450
_ANNOTATION_PREFIX: Final = "flannel.alpha.coreos.com"


def run_overlay(arguments: Sequence[str]) -> int:
    """Connect this node to the overlay for the pod network in `arguments`, and follow the nodes."""
    unit.install_exit_handlers()
    (pod_network,) = arguments
    address = get_primary_address("eth0")
    server = yaml.safe_load(KUBELET_KUBECONFIG.read_text())["clusters"][0]["cluster"]["server"]
    host = str(urlsplit(server).hostname)
    # A kubelet may read only its own Node, whereas kube-proxy may list all of them.
    reader = ApiClient(host, folder=AGENT, client="client-kube-proxy")
    writer = ApiClient(host, folder=AGENT, client="client-kubelet")
    connected: dict[str, IPv4Network] = {}
    while True:
        try:
            subnets = _list_subnets(reader)
            if address in subnets and not connected:
                _annotate_node(writer, address)
                _connect_node(address, subnets[address], pod_network)
            if address in subnets and subnets != connected:
                _add_routes({peer: subnets[peer] for peer in subnets if peer != address})
                connected = subnets
        except unit.API_ERRORS as error:
            journal.warning(f"Failed to read or annotate the nodes: {error}")
        time.sleep(2 * unit.SYNC_INTERVAL_SECONDS)


def _list_subnets(api: ApiClient) -> dict[str, IPv4Network]:
    """Return the pod subnet of each node that has one, by the node's address."""
    return {
        entry["address"]: IPv4Network(node["spec"]["podCIDR"])
        for node in api.request("GET", "/api/v1/nodes?resourceVersion=0")["items"]
        for entry in node["status"].get("addresses", [])
        if entry["type"] == "InternalIP" and "podCIDR" in node["spec"]
    }


def _annotate_node(api: ApiClient, address: str) -> None:
    """Put Flannel's annotations on this node."""
    values = {
        "backend-type": "vxlan",
        "backend-data": json.dumps({"VNI": 1, "VtepMAC": _derive_mac(address)}),
        "kube-subnet-manager": "true",
        "public-ip": address,
    }
    annotations = {f"{_ANNOTATION_PREFIX}/{key}": value for key, value in values.items()}
    path = f"/api/v1/nodes/{socket.gethostname()}"
    api.request("PATCH", path, {"metadata": {"annotations": annotations}})


def _connect_node(address: str, subnet: IPv4Network, pod_network: str) -> None:
    """Create the VXLAN device, the rule that masquerades pods, and the CNI's configuration."""
    if not Path("/sys/class/net", DEVICE).exists():
        _run(
            f"ip link add {DEVICE} address {_derive_mac(address)} mtu {_MTU} type vxlan id 1 "
            f"local {address} dev eth0 dstport {PORT} nolearning"
        )
        _run(f"iptables -t nat -A POSTROUTING -s {pod_network} ! -d {pod_network} -j MASQUERADE")
    _run(f"ip address replace {subnet.network_address}/32 dev {DEVICE}")
    _run(f"ip link set {DEVICE} up")
    _write_file(
        "/run/flannel/subnet.env",
        f"FLANNEL_NETWORK={pod_network}\nFLANNEL_SUBNET={subnet[1]}/{subnet.prefixlen}\n"
        f"FLANNEL_MTU={_MTU}\nFLANNEL_IPMASQ=true\n",
    )
    # Like Canal, `ptp` gives each pod a routed veth pair instead of a port on a bridge.
    addresses = {"type": "host-local", "subnet": str(subnet), "routes": [{"dst": "0.0.0.0/0"}]}
    plugins = [{"type": "ptp", "mtu": _MTU, "ipam": addresses}]
    network = {"name": "k8s-pod-network", "cniVersion": "1.0.0", "plugins": plugins}
    _write_file("/etc/cni/net.d/10-canal.conflist", json.dumps(network, indent=2) + "\n")


def _add_routes(subnets: Mapping[str, IPv4Network]) -> None:
    """Route each of these nodes' pod subnets through the VXLAN device."""
    for peer, subnet in subnets.items():
        gateway = subnet.network_address
        mac = _derive_mac(peer)
        _run(f"ip neighbor replace {gateway} lladdr {mac} dev {DEVICE} nud permanent")
        _run(f"bridge fdb replace {mac} dev {DEVICE} dst {peer} self permanent")
        _run(f"ip route replace {subnet} via {gateway} dev {DEVICE} onlink")


def _derive_mac(address: str) -> str:
    """Return the MAC address of the VXLAN device on the node with this address."""
    return f"02:00:{IPv4Address(address).packed.hex(':')}"


def _write_file(path: str, content: str) -> None:
    """Write a file, and create its directory if needed."""
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(content)


def _run(command: str) -> None:
    """Run a command whose arguments contain no spaces."""
    subprocess.run(command.split(), check=True)
