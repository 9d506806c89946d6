"""Attributes whose type changed."""

from typing import Final

VALUES: Final[dict[str, dict[str, str]]] = {
    "components.cilium.endpoints:Endpoint": {"name": "compat.adapters.cilium:pod_name"},
    "components.cilium.endpoints:PodNetwork": {
        "endpoints": "compat.adapters.cilium:endpoints",
        "pods": "compat.adapters.containers:as_tuple",
        "shares": "compat.adapters.containers:as_tuple",
    },
    "components.cilium.health:AgentHealth": {"nodes": "compat.adapters.containers:as_pairs"},
    "components.cilium.lan:LanConnectivity": {"agents": "compat.adapters.containers:as_pairs"},
    "components.cilium.status:CiliumStatusReport": {
        "counts": "compat.adapters.containers:as_tuple",
        "troubles": "compat.adapters.cilium:troubles",
    },
    "components.preconditions.bastion:BastionState": {
        "kubeconfig": "compat.adapters.bastion:kubeconfig",
        "leftovers": "compat.adapters.bastion:leftovers",
    },
    "components.secrets.encryption:ClusterEncryption": {
        "statuses": "compat.adapters.nodes:encryption_statuses"
    },
    "components.secrets.encryption:EncryptionStatus": {
        "active": "compat.adapters.nodes:active_key"
    },
    "components.vip.keepalived_config:CheckScript": {"user": "compat.adapters.nodes:block_user"},
    "cluster.queries.kube.pods:Pods": {"everywhere": "compat.adapters.kube:everywhere"},
    "cluster.queries.kube.storage:StorageClass": {
        "parameters": "compat.adapters.containers:as_pairs"
    },
}
