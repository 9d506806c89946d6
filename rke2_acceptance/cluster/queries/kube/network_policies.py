"""The model of the network policies that apply to a whole cluster, for all network plugins."""

from typing import Any, Final

from msgspec import field

from rke2_acceptance.cluster.queries.kube.model import Object

CLUSTER_POLICY_PATHS: Final = {
    "GlobalNetworkPolicy": "/apis/crd.projectcalico.org/v1/globalnetworkpolicies",
    "CiliumClusterwideNetworkPolicy": "/apis/cilium.io/v2/ciliumclusterwidenetworkpolicies",
    "AdminNetworkPolicy": "/apis/policy.networking.k8s.io/v1alpha1/adminnetworkpolicies",
    "BaselineAdminNetworkPolicy": (
        "/apis/policy.networking.k8s.io/v1alpha1/baselineadminnetworkpolicies"
    ),
    "ClusterNetworkPolicy": "/apis/policy.networking.k8s.io/v1alpha2/clusternetworkpolicies",
    "Antrea ClusterNetworkPolicy": "/apis/crd.antrea.io/v1beta1/clusternetworkpolicies",
}
"""The API path of each kind's list."""

_DENYING_ACTIONS: Final = frozenset({"Deny", "Drop", "Reject"})
# With one of these keys, a policy or one of its rules is about nodes or about address ranges.
_PER_NODE_KEYS: Final = frozenset(
    {"nodeSelector", "nodes", "fromNodes", "toNodes", "applyOnForward", "preDNAT", "doNotTrack"}
    | {"nets", "notNets", "networks", "ipBlock", "fromCIDR", "toCIDR", "fromCIDRSet", "toCIDRSet"}
)


class ClusterPolicy(Object, frozen=True):
    """A policy of one of the kinds in `CLUSTER_POLICY_PATHS`. Cilium's may have several specs."""

    spec: dict[str, Any] = field(default_factory=dict)
    specs: tuple[dict[str, Any], ...] = ()

    def _list_entries(self) -> list[tuple[str, Any]]:
        """Return the keys and values at every depth of its specs."""
        entries: list[tuple[str, Any]] = []
        waiting: list[Any] = [self.spec, *self.specs]
        while waiting:
            value = waiting.pop()
            if isinstance(value, dict):
                entries += value.items()
                waiting += value.values()
            elif isinstance(value, list):
                waiting += value
        return entries

    def may_deny(self, kind: str) -> bool:
        """Return whether it can deny any traffic. Its selectors are not evaluated."""
        # Calico and Cilium deny whatever a policy that selects a pod or a host does not allow.
        if kind in {"GlobalNetworkPolicy", "CiliumClusterwideNetworkPolicy"}:
            return True
        actions = (value for key, value in self._list_entries() if key == "action")
        return any(str(action) in _DENYING_ACTIONS for action in actions)

    @property
    def is_per_node(self) -> bool:
        """Return whether it can treat equal pods on different nodes differently."""
        return any(
            key in _PER_NODE_KEYS and value not in (None, False, [])
            for key, value in self._list_entries()
        )
