"""What a new, empty cluster holds: the built-in namespaces, and the node that made it."""

from datetime import UTC, datetime

from rke2_acceptance.lab.api import kinds
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.subjects.pods.workloads import namespaces


def populate(world: World, host: Host, cluster: EtcdCluster) -> None:
    """Put into the cluster's own objects what is there after a first start."""
    store = cluster.objects
    assert store is not None
    now = datetime.now(UTC)
    for name in namespaces(Phase.B):
        namespace = kinds.namespace(world.seed, name, now)
        namespace["metadata"]["uid"] = world.seed.uuid("namespace", name, cluster.key)
        store.put(namespace)
    member = next(each.name for each in cluster.members if each.node == host.name)
    node = kinds.node(
        world.seed, host, now, ready=False, tainted=False, member=member, pod_cidr="10.64.0.0/24"
    )
    node["metadata"]["uid"] = world.seed.uuid("node", host.name, cluster.key)
    store.put(node)
    store.put(kinds.lease(world.seed, host.name, now))
