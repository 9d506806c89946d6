"""What RKE2 and Kubernetes do when a Node is deleted, and when the node registers again."""

from datetime import datetime

from rke2_acceptance.lab.api import builders
from rke2_acceptance.lab.api.objects import KubeObject, copy_json, get_object_key
from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.components.rolls.registry import replayable
from rke2_acceptance.lab.contents.nodes import build_node
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.world import World

_DAEMON_SET_COUNTS = (
    "currentNumberScheduled",
    "desiredNumberScheduled",
    "numberAvailable",
    "numberReady",
    "updatedNumberScheduled",
)


def get_password_name(node: str) -> str:
    """Return the name of the Secret in kube-system that has the node's password."""
    return f"{node}.node-password.rke2"


def handle_node_deletion(world: World, name: str) -> None:
    """Remove a node whose Node a client has deleted, and record that for the next process."""
    remove_node(world, world.hosts[name])
    if world.rolls.history.has_begun:
        world.rolls.history.record("node-removed", name)


def remove_node(world: World, host: Host) -> None:
    """Delete the Node, with its etcd member, its password and the objects that depend on it."""
    store, name, state = world.objects, host.name, world.maintenance
    # A server that has lost its member deletes its static pods.
    host.processes &= {"supervisor", "kubelet", "containerd"}
    for member in world.etcd[0].list_members_on(name) if world.etcd else ():
        world.etcd[0].members.remove(member)
        state.removed_members[name] = member
    keys = [("Node", "", name), ("Lease", "kube-node-lease", name), ("CiliumNode", "", name)]
    removed = [copy_json(item) for key in keys if (item := store.peek(*key))]
    for pod in store.select("Pod", node_name=name):
        if _get_owner(pod).get("kind") in ("Node", "DaemonSet"):
            endpoint = store.get("CiliumEndpoint", *get_object_key(pod)[1:])
            removed += [pod, *([endpoint] if endpoint else [])]
            _count_daemon_set_pod(world, pod, -1)
        else:
            _move_pod(world, pod, host)
    for item in removed:
        store.delete(*get_object_key(item))
    store.delete("Secret", "kube-system", get_password_name(name))
    for snapshot in list(store.iterate("ETCDSnapshotFile")):
        if snapshot["spec"].get("nodeName") == name:
            store.delete(*get_object_key(snapshot))
    state.removed_objects.setdefault(name, removed)


def _get_owner(pod: KubeObject) -> KubeObject:
    """Return the reference to the pod's owner, which is empty if it has none."""
    return next(iter(pod["metadata"].get("ownerReferences", ())), {})


def _move_pod(world: World, pod: KubeObject, host: Host) -> None:
    """Bind a controller's pod to a similar node, which stands in for its replacement."""
    others = [machine for machine in world.layout.nodes if machine is not host.machine]
    if not others or not _get_owner(pod):
        world.objects.delete(*get_object_key(pod))
        return
    pod["spec"]["nodeName"] = max(others, key=lambda other: other.role is host.machine.role).name
    _mark_ready(pod)
    world.objects.put(pod)


def _mark_ready(pod: KubeObject) -> None:
    """Make a running pod Ready, which it is not while its node is unreachable."""
    if pod["status"].get("phase") == "Running":
        for condition in pod["status"].get("conditions", ()):
            condition["status"] = "True"


def _count_daemon_set_pod(world: World, pod: KubeObject, change: int) -> None:
    """Update the status of the pod's DaemonSet, because no controller runs during a replay."""
    key = "DaemonSet", pod["metadata"]["namespace"], _get_owner(pod)["name"]
    if daemon_set := world.objects.get(*key):
        status = daemon_set["status"]
        status |= {field: status.get(field, 0) + change for field in _DAEMON_SET_COUNTS}
        world.objects.put(daemon_set)


def register_node(world: World, host: Host, now: datetime) -> None:
    """Create a new Node for a removed node, and start its static pods and DaemonSet pods."""
    store, generation = world.objects, str(world.maintenance.rebuild_counts[host.name])
    members = world.etcd[0].list_members_on(host.name) if world.etcd else []
    world.controllers.forget_node(world, host.name)
    for item in world.maintenance.removed_objects.pop(host.name):
        if item["kind"] == "Node":
            node = build_node(
                world,
                host,
                now,
                ready=True,
                tainted=host in world.control_planes,
                etcd_member_name=members[0].name if members else None,
                pod_cidrs=item["spec"]["podCIDRs"],
            )
            uid = item["metadata"]["uid"]
            node["metadata"]["uid"] = world.seed.derive_uuid("node", uid, generation)
            store.put(node)
        elif item["kind"] == "Lease":
            store.put(builders.build_node_lease(world.seed, host.name, now))
        elif item["kind"] == "Pod":
            _mark_ready(item)
            _count_daemon_set_pod(world, item, 1)
            store.put(item)
        else:
            store.put(item)


@replayable("node-removed")
def _replay_removal(world: World, action: Action) -> None:
    """Remove the node."""
    remove_node(world, world.hosts[action.node])
