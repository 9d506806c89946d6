"""The causes that are measured when a gate does not pass, by the names that `symptom_of` uses."""

from enum import StrEnum
from typing import Final

IF_INCONCLUSIVE: Final = "if inconclusive: "
"""Starts a name in a gate's `symptom_of` that can explain an UNKNOWN, but never a FAIL."""


class Cause(StrEnum):
    """A fault that can make several gates fail. Without a node, it stands for any node that has it.

    A name also covers the faults that lead to it. For example, a node's API is down if RKE2 is not
    installed there. The members are in the order of their cards.
    """

    UNREACHABLE = "unreachable"
    GATEWAY_DOWN = "gateway-down"
    FOUNDER_LOST = "founder-lost"
    """The first server has lost RKE2, and would found a second cluster if it were set up again."""
    RKE2_DOWN = "rke2-down"
    ETCD_DOWN = "etcd-down"
    ETCD_SPLIT = "etcd-split"
    """There are several etcd clusters. A gate finds this itself, and it explains no other gate."""
    API_DOWN = "api-down"
    QUERY_FAILS = "query-fails"
    """The node's API is down or refuses the suite."""
    UNREGISTERED = "unregistered"
    RENAMED = "renamed"
    """The node has registered under a name that the inventory does not list."""
    NOT_JOINED = "not-joined"
    """The server's API is down, and nothing shows that it has ever been in the cluster."""
    SUPERVISOR_DOWN = "supervisor-down"
    KEEPALIVED_ABSENT = "keepalived-absent"
    KEEPALIVED_DOWN = "keepalived-down"
    RKE2_ABSENT = "rke2-absent"
    """A serial play stops at any of the faults above, and so never reaches the later nodes."""
    VIP_UNASSIGNED = "vip-unassigned"
    ENDPOINT_DOWN = "endpoint-down"
    KUBELET_SILENT = "kubelet-silent"
    """The node does not report, and its host shows no reason. `RKE2_DOWN` covers this too."""
    CILIUM_ABSENT = "cilium-absent"
    KUBE_PROXY = "kube-proxy"
    CILIUM_AGENT = "cilium"
    CILIUM_OPERATOR = "cilium-operator"
    HUBBLE_RELAY = "hubble-relay"
    COREDNS = "coredns"
    CHECK_SCRIPT = "check-script"
    """keepalived's check fails on a healthy server. A gate `shows` this and the faults below."""
    TUNNEL_BLOCKED = "tunnel-blocked"
    POD_DOWN = "pod-down"
    REPOSITORY_FAILS = "repository-fails"
    DUPLICATE_ADDRESS = "duplicate-address"
    EXPOSED_KEY = "exposed-key"

    def on(self, node: str = "{node}") -> str:
        """Return the name of this cause on a node. The default stands for a finding's own node."""
        return f"{self} {node}"


def is_shown_by_gate(name: str) -> bool:
    """Return whether a name in `symptom_of` is that of a gate, or of a fault that a gate `shows`.

    Such a cause is not measured, so whether it is present is known only after the run.
    """
    shown = {Cause.CHECK_SCRIPT, Cause.TUNNEL_BLOCKED, Cause.POD_DOWN, Cause.REPOSITORY_FAILS}
    return name[:1].isupper() or name.partition(" ")[0] in shown


HOST_OUTAGES: Final = frozenset({Cause.UNREACHABLE, Cause.GATEWAY_DOWN})
"""The faults that are reported early, and even if they explain none of a gate's findings."""

HAZARDS: Final[dict[str, str]] = {
    Cause.ETCD_SPLIT: "a second etcd cluster",
    Cause.DUPLICATE_ADDRESS: "a duplicate address",
    Cause.EXPOSED_KEY: "an exposed key",
}
"""The faults that nobody can accept, whichever gate `shows` them, with their descriptions."""
