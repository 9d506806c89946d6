"""Reads what Flannel and Calico tell the other nodes about a tunnel in a Node's annotations."""

from dataclasses import dataclass
from typing import Final

from msgspec import field

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.host.iproute import Address
from rke2_acceptance.cluster.queries.json_models import JsonModel, parse_json_or_none
from rke2_acceptance.operations.network.pods import index_by_family
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode

_FLANNEL_KEYS: Final = {4: ("public-ip", "backend-data"), 6: ("public-ipv6", "backend-v6-data")}
_FLANNEL_DEVICES: Final = {4: "flannel", 6: "flannel-v6"}


@dataclass(frozen=True, slots=True)
class Announcement:
    """How a node asks to be reached over one IP version. What it does not announce is empty.

    Attributes:
        endpoint: The address to which other nodes send the traffic for its pods.
        node_address: The Node's InternalIP.
        mac: The MAC address of its VXLAN device.
        device: The name of that device.
    """

    endpoint: str = ""
    node_address: str = ""
    mac: str = ""
    device: str = ""

    @property
    def uses_node_address(self) -> bool:
        """Return whether pod traffic uses the same address as Kubernetes does."""
        return self.endpoint == self.node_address


class _BackendData(JsonModel, frozen=True):
    vni: int = field(name="VNI", default=1)
    mac: Address = field(name="VtepMAC", default="")


def read_announcement(node: RegisteredNode, cni: Cni, family: int) -> Announcement:
    """Return a node's announcement. Annotations that an earlier plugin has left are ignored."""
    annotations = node.metadata.annotations
    endpoint = ""
    backend = _BackendData()
    if cni is Cni.CALICO:
        endpoint = annotations.get(f"projectcalico.org/IPv{family}Address", "").partition("/")[0]
    elif cni in {Cni.CANAL, Cni.FLANNEL}:
        endpoint_key, data_key = _FLANNEL_KEYS[family]
        endpoint = annotations.get(f"flannel.alpha.coreos.com/{endpoint_key}", "")
        data = annotations.get(f"flannel.alpha.coreos.com/{data_key}", "")
        backend = parse_json_or_none(data, _BackendData) or backend
    endpoint = index_by_family([endpoint]).get(family, "")
    first_address = index_by_family(reversed(node.valid_addresses)).get(family, "")
    return Announcement(
        endpoint=endpoint,
        # A cloud provider can give a Node several addresses of one IP version.
        node_address=endpoint if endpoint in node.valid_addresses else first_address,
        mac=backend.mac,
        device=f"{_FLANNEL_DEVICES[family]}.{backend.vni}" if backend.mac else "",
    )
