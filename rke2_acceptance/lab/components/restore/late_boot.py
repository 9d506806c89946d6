"""Servers that boot with their old database after a reset, and the kubelets that follow them.

Such a kubelet has seen a revision that the restored cluster has not reached. It keeps its node
Ready, but learns of no new pod until it is restarted. After a second restore on one server, such
servers also overwrite the restored data.
"""

from datetime import timedelta

from rke2_acceptance.lab.api.objects import ObjectStore, build_metadata
from rke2_acceptance.lab.components.etcd import membership
from rke2_acceptance.lab.components.etcd.database_file import DatabaseFile
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.components.nodes import power
from rke2_acceptance.lab.components.rolls.registry import restart_hook, starting_hook
from rke2_acceptance.lab.faults.registry import fault, require_host
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.injected_faults import RebootOutcome
from rke2_acceptance.lab.model.world import World

_IGNORED_POD_AGE = timedelta(minutes=10)


@fault(
    "late-boot", "the server is powered off, and boots once a restore has restarted the platform"
)
def inject_late_boot(world: World, node: str = "rke-cp03") -> None:
    """Power the server off. RKE2 stays enabled, so it will start with its old database."""
    host = require_host(world, node)
    world.faults.reboot_outcomes[host.name] = RebootOutcome.NEVER_RETURNS
    world.faults.late_servers.append(host.name)
    power.power_off(world, host)


def boot_late_servers(world: World) -> None:
    """Boot the servers that the fault `late-boot` has powered off."""
    for name in list(world.faults.late_servers):
        boot_late_server(world, name)


def boot_late_server(world: World, name: str) -> None:
    """Boot one of those servers."""
    world.faults.late_servers.remove(name)
    del world.faults.reboot_outcomes[name]
    host = world.hosts[name]
    power.boot(world, host)
    # The lab's recovery from a reboot knows only the first cluster, so it must not begin.
    world.objects.merge("Node", "", name, {"status": {"nodeInfo": {"bootID": host.boot_id}}})


@fault("kubelet-stale", "the node is Ready, but its kubelet ignores new pods until it is restarted")
def inject_stale_kubelet(world: World, node: str = "rke-platform01") -> None:
    """Make the kubelet's cache stale, and bind a pod to its node."""
    _stall_kubelet(world, world.objects, require_host(world, node))


def _stall_kubelet(world: World, store: ObjectStore, host: Host) -> None:
    """Stop the kubelet's watch, and add a pod that has been waiting for it for some minutes."""
    world.faults.stale_kubelets.add(host.name)
    name = _get_ignored_pod_name(host)
    uid = world.seed.derive_uuid("pod", name)
    metadata = build_metadata(name, uid, world.now() - _IGNORED_POD_AGE, namespace="default")
    container = {"name": "app", "image": "docker.io/library/busybox:1.36"}
    spec = {"nodeName": host.name, "containers": [container]}
    status = {"phase": "Pending"}
    store.put(
        {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status}
    )


def _get_ignored_pod_name(host: Host) -> str:
    """Return the name of the pod that shows that the host's kubelet is stale."""
    return f"new-on-{host.name}"


@restart_hook
def _attract_agents(world: World, server: Host) -> None:
    """Let the running agents follow a server that serves the cluster from before a reset."""
    cluster = world.get_etcd_cluster(server)
    if cluster is None or cluster is world.etcd[0] or not world.etcd[0].key.startswith("reset"):
        return
    _overwrite_restored_data(world, cluster)
    for machine in world.layout.workers:
        agent = world.hosts[machine.name]
        if agent.is_kubelet_reporting:
            _stall_kubelet(world, world.get_cluster_store(world.etcd[0]), agent)


def _overwrite_restored_data(world: World, old: EtcdCluster) -> None:
    """Take the restored server back into the old cluster, if its reset has kept the member's ID."""
    restored = world.etcd[0]
    nodes_by_id = {member.id: member.node for member in restored.members if member.node}
    for member in old.members:
        host = world.hosts.get(nodes_by_id.get(member.id, ""))
        if host is None or "etcd" not in host.processes:
            continue
        world.faults.stale_api_stores[host.name] = world.get_cluster_store(restored)
        restored.detach_node(host.name)
        member.node = host.name
        # Only the database is replaced, so the file with the member's new name stays.
        path = f"{membership.get_etcd_dir(host)}/member/snap/db"
        host.files.update_entry(path, content=DatabaseFile(world, old, member))
        world.etcd.sort(key=lambda cluster: cluster is not old)


@starting_hook
def _renew_api_cache(world: World, host: Host) -> None:
    """Let a server whose static pods were ended serve the data of its etcd member."""
    if host.name not in world.faults.stale_api_stores or "kube-apiserver" in host.processes:
        return
    del world.faults.stale_api_stores[host.name]
    path = f"{membership.get_etcd_dir(host)}/name"
    cluster = world.get_etcd_cluster(host)
    if cluster and host.files.exists(path):
        # etcd publishes its name when it starts.
        cluster.list_members_on(host.name)[0].name = host.files.read(path).decode()


@starting_hook
def _renew_cache(world: World, host: Host) -> None:
    """Let a restarted kubelet catch up. The pod that it has ignored runs, ends and is removed."""
    if host.name not in world.faults.stale_kubelets:
        return
    world.faults.stale_kubelets.remove(host.name)
    for store in (world.objects, *map(world.get_cluster_store, world.etcd)):
        store.delete("Pod", "default", _get_ignored_pod_name(host))
    world.cluster.resume_kubelet(host)
