"""The taints that the node controllers add and remove."""

from datetime import UTC, datetime

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, format_timestamp

NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
UNSCHEDULABLE = "node.kubernetes.io/unschedulable"
AGENT_NOT_READY = "node.cilium.io/agent-not-ready"
BLOCKING_EFFECTS = ("NoSchedule", "NoExecute")


def get_taints(node: KubeObject) -> list[KubeObject]:
    """Return the node's taints."""
    return node["spec"].get("taints") or []


def has_taint(node: KubeObject, key: str) -> bool:
    """Return whether the node has a taint with this key."""
    return any(taint["key"] == key for taint in get_taints(node))


def add_taint(store: ObjectStore, node_name: str, key: str, *effects: str) -> None:
    """Add the taint if the node exists and has no taint with this key yet."""
    node = store.peek("Node", "", node_name)
    if node is None or has_taint(node, key):
        return
    now = format_timestamp(datetime.now(UTC))
    added = [{"effect": effect, "key": key, "timeAdded": now} for effect in effects]
    store.merge("Node", "", node_name, {"spec": {"taints": [*get_taints(node), *added]}})


def remove_taints(store: ObjectStore, node_name: str, *keys: str) -> None:
    """Remove every taint with one of these keys from the node."""
    node = store.peek("Node", "", node_name)
    if node is None or not any(has_taint(node, key) for key in keys):
        return
    remaining = [taint for taint in get_taints(node) if taint["key"] not in keys]
    store.merge("Node", "", node_name, {"spec": {"taints": remaining or None}})
