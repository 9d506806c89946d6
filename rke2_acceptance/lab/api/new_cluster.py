"""The initial objects of a new, empty cluster."""

from datetime import UTC, datetime

from rke2_acceptance.lab.api import builders
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster
from rke2_acceptance.lab.components.pods.workloads import iterate_namespaces
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World


def populate_new_cluster(world: World, host: Host, cluster: EtcdCluster) -> None:
    """Add the built-in namespaces, the first node and its Lease to the cluster's store."""
    store = cluster.objects
    assert store is not None
    now = datetime.now(UTC)
    for name in iterate_namespaces(Phase.B):
        namespace = builders.build_namespace(world.seed, name, now)
        namespace["metadata"]["uid"] = world.seed.derive_uuid("namespace", name, cluster.key)
        store.put(namespace)
    member = next(candidate.name for candidate in cluster.members if candidate.node == host.name)
    node = builders.build_node(
        world.seed,
        host,
        now,
        ready=False,
        tainted=False,
        etcd_member_name=member,
        pod_cidr="10.64.0.0/24",
    )
    node["metadata"]["uid"] = world.seed.derive_uuid("node", host.name, cluster.key)
    store.put(node)
    store.put(builders.build_node_lease(world.seed, host.name, now))
