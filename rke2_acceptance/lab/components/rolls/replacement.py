"""The replacement of a node: its deletion, its rebuilt host, and RKE2's first start on it."""

import json
import re
from dataclasses import replace
from datetime import datetime

from rke2_acceptance.lab.api import objects
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, copy_json, get_object_key
from rke2_acceptance.lab.cluster import pod_network
from rke2_acceptance.lab.components.etcd import membership
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster, EtcdMember
from rke2_acceptance.lab.components.nodes import layers, servers
from rke2_acceptance.lab.components.rolls import certificates
from rke2_acceptance.lab.components.rolls.history import Action
from rke2_acceptance.lab.components.rolls.registry import replayable, restart_hook, starting_hook
from rke2_acceptance.lab.components.secrets import encryption
from rke2_acceptance.lab.contents.node_passwords import (
    PASSWORD_PATH,
    get_password_name,
    register_password,
)
from rke2_acceptance.lab.contents.nodes import build_node
from rke2_acceptance.lab.contents.populate import populate_new_cluster
from rke2_acceptance.lab.model import actions, provision
from rke2_acceptance.lab.model.host import Host, LinkState, SshdState
from rke2_acceptance.lab.model.layout import MachineRole
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.world import KEEPALIVED_UNIT, World

CONFIG_PATH = "/etc/rancher/rke2/config.yaml"
_SECRET_KEYS = frozenset(
    {"token", "agent-token", "datastore-endpoint", "etcd-s3-access-key", "etcd-s3-secret-key"}
)

_DAEMON_SET_COUNTS = (
    "currentNumberScheduled",
    "desiredNumberScheduled",
    "numberAvailable",
    "numberReady",
    "updatedNumberScheduled",
)


@restart_hook
def publish_arguments(world: World, host: Host) -> None:
    """Write the node's settings to the annotation `rke2.io/node-args`, with secrets masked."""
    arguments = ["server" if host.machine.role is MachineRole.CONTROL_PLANE else "agent"]
    for key, values in host.read_settings().items():
        for value in values:
            text = json.dumps(value) if isinstance(value, bool) else str(value)
            text = "" if value is None else text
            arguments += [f"--{key}", "********" if key in _SECRET_KEYS else text]
    annotations = {"rke2.io/node-args": json.dumps(arguments, separators=(",", ":"))}
    if (store := world.get_host_store(host)).peek("Node", "", host.name):
        store.merge("Node", "", host.name, {"metadata": {"annotations": annotations}})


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
            count_daemon_set_pod(world, pod, -1)
        else:
            _move_pod(world, pod, host)
    for item in removed:
        store.delete(*get_object_key(item))
    store.delete("Secret", "kube-system", get_password_name(name))
    for snapshot in list(store.iterate("ETCDSnapshotFile")):
        if snapshot["spec"].get("nodeName") == name:
            store.delete(*get_object_key(snapshot))
    state.removed_objects.setdefault(name, removed)


def reschedule_pods(world: World, store: ObjectStore, name: str) -> None:
    """Move the pods off a deleted Node in a restored cluster, where the lab runs no controllers.

    Kubernetes would garbage-collect them, and their controllers would replace them.
    """
    running = [host.name for host in world.hosts.values() if host.link is LinkState.UP]
    others = [other for other in running if other != name and store.peek("Node", "", other)]
    for pod in store.select("Pod", node_name=name):
        if others and _get_owner(pod).get("kind") not in (None, "Node", "DaemonSet"):
            pod["spec"]["nodeName"] = others[0]
            _mark_ready(pod)
            store.put(pod)


def _get_owner(pod: KubeObject) -> KubeObject:
    """Return the reference to the pod's owner, which is empty if it has none."""
    return next(iter(pod["metadata"].get("ownerReferences", ())), {})


def _move_pod(world: World, pod: KubeObject, host: Host) -> None:
    """Bind a controller's pod to a similar node, which stands in for its replacement."""
    others = [machine for machine in world.layout.nodes if machine is not host.machine]
    if not others or not _get_owner(pod):
        world.objects.delete(*get_object_key(pod))
        return
    destination = max(others, key=lambda other: other.role is host.machine.role)
    _mark_ready(pod)
    pod_network.move_pod(world, pod, destination.name)


def _mark_ready(pod: KubeObject) -> None:
    """Make a running pod Ready, which it is not while its node is unreachable."""
    if pod["status"].get("phase") == "Running":
        for condition in pod["status"].get("conditions", ()):
            condition["status"] = "True"


def count_daemon_set_pod(world: World, pod: KubeObject, change: int) -> None:
    """Update the status of the pod's DaemonSet, because no controller runs during a replay."""
    key = "DaemonSet", pod["metadata"]["namespace"], _get_owner(pod)["name"]
    if daemon_set := world.objects.get(*key):
        status = daemon_set["status"]
        status |= {field: status.get(field, 0) + change for field in _DAEMON_SET_COUNTS}
        world.objects.put(daemon_set)


def _register_node(world: World, host: Host, now: datetime) -> None:
    """Create a new Node for a removed node, and start its static pods and DaemonSet pods."""
    store, generation = world.objects, str(world.maintenance.rebuild_counts[host.name])
    members = world.etcd[0].list_members_on(host.name) if world.etcd else []
    world.controllers.forget_node(world, host.name)
    register_password(world, host)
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
            # A Lease is renewed only if its time equals its creation time, which has no fraction.
            store.put(objects.build_node_lease(world.seed, host.name, now.replace(microsecond=0)))
        elif item["kind"] == "Pod":
            _mark_ready(item)
            count_daemon_set_pod(world, item, 1)
            store.put(item)
        else:
            store.put(item)


@replayable("node-removed")
def _replay_removal(world: World, action: Action) -> None:
    """Remove the node."""
    remove_node(world, world.hosts[action.node])


def rebuild_host(world: World, host: Host) -> None:
    """Leave the host with RKE2 installed and configured to join, but without any data."""
    state, unit = world.maintenance, layers.get_rke2_unit(host)
    servers.cancel_start(host)
    host.units[unit] = replace(host.units[unit].as_stopped(), file_state="enabled")
    host.processes.clear()
    host.link, host.ssh, host.has_foreign_certificate = LinkState.UP, SshdState.ACCEPTING, False
    if KEEPALIVED_UNIT in host.units and not host.is_unit_active(KEEPALIVED_UNIT):
        actions.start_unit(world, host, KEEPALIVED_UNIT)
    world.etcd[1:] = [etcd for etcd in world.etcd[1:] if not etcd.list_members_on(host.name)]
    for path in (host.data_dir, host.machine.paths.kubeconfig, PASSWORD_PATH):
        host.files.remove(path)
    peer = next(server for server in world.control_planes if server is not host)
    endpoint = world.layout.join_endpoint
    address = endpoint if world.layout.endpoint else replace(endpoint, host=peer.machine.address)
    set_setting(host, "server", f"https://{address}")
    state.wiped_hosts.add(host.name)
    state.rebuild_counts[host.name] += 1
    state.certificate_generations[host.name] += 1
    state.rebuilt_in_roll[host.name] = state.renewed_in_roll[host.name] = world.rolls.roll_id
    for effect in state.rebuild_effects:
        effect(host.name)


def set_setting(host: Host, key: str, value: str | None) -> None:
    """Set a key with a single value in the host's config.yaml, or remove it."""
    text = re.sub(rf"(?m)^{key}:.*\n", "", host.files.read(CONFIG_PATH).decode())
    text += f"{key}: {value}\n" if value else ""
    host.files.add_file(CONFIG_PATH, text.encode(), 0o600)


@starting_hook
def _start_for_the_first_time(world: World, host: Host) -> None:
    """Create the files of a rebuilt host, and its etcd member if it can have one."""
    if host.name not in world.maintenance.wiped_hosts:
        return
    world.maintenance.wiped_hosts.remove(host.name)
    config, is_server = host.files.read(CONFIG_PATH), host in world.control_planes
    founds_cluster = is_server and "server" not in host.read_settings()
    if is_server:
        other_seed = replace(world.seed, value=world.seed.derive_bytes("founded", host.name))
        provision.provision_control_plane(world, host, Pki(other_seed) if founds_cluster else None)
        host.files.update_entry(f"{host.data_dir}/server", created=world.now(host).timestamp())
    else:
        provision.provision_worker(world, host)
    host.files.add_file(CONFIG_PATH, config, 0o600)
    certificates.write_certificates(world, host)
    if founds_cluster:
        host.has_foreign_certificate, key = True, f"founded by {host.name}"
        cluster = EtcdCluster(world.seed.derive_integer(key), 2, 4, key=key, objects=ObjectStore())
        world.etcd.append(cluster)
        _add_member(world, host, cluster)
        populate_new_cluster(world, host, cluster)
    elif host.machine.runs_etcd and all(
        member.address != host.machine.address for member in world.etcd[0].members
    ):
        _add_member(world, host, world.etcd[0]).learner = world.timeline.is_running


def _add_member(world: World, host: Host, cluster: EtcdCluster) -> EtcdMember:
    """Add a member for the host, with an ID that is the same in every lab process."""
    names = "rebuilt", host.name, str(world.maintenance.rebuild_counts[host.name])
    name = f"{host.name}-{world.seed.derive_hex(*names, digits=8)}"
    member = EtcdMember(world.seed.derive_integer(*names), name, host.name, host.machine.address)
    cluster.members = sorted([*cluster.members, member], key=lambda other: other.id)
    membership.create_database(world, host, cluster, member)
    return member


@restart_hook
def _register_again(world: World, host: Host) -> None:
    """Run the processes of a removed node that has started, and register it in its cluster."""
    if host.name not in world.maintenance.removed_objects:
        return
    if host in world.control_planes:
        host.processes |= servers.UNIT_PROCESSES | servers.get_static_pod_processes(world, host)
    else:
        host.processes |= servers.AGENT_PROCESSES
    if not host.has_foreign_certificate:
        now = host.units[layers.get_rke2_unit(host)].started or world.now(host)
        _register_node(world, host, now)
        layers.run_new_pods(world, host, now)
        publish_arguments(world, host)
        encryption.load_current_key(world, host)


@replayable("host-rebuilt")
def _replay_rebuild(world: World, action: Action) -> None:
    """Rebuild the host."""
    rebuild_host(world, world.hosts[action.node])
