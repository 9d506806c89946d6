"""Read-only health checks that can run at any time: `pytest -m health` (docs/health.md).

`rke2_acceptance/operations/health/registry.py` lists the functions of each check, because rolls
call them too.
"""

from typing import TYPE_CHECKING

from rke2_acceptance.api import check
from rke2_acceptance.operations.health.registry import require_health_check

if TYPE_CHECKING:
    from rke2_acceptance.api import HealthContext


@check("H1")
def test_leaf_certificates(health: HealthContext) -> None:
    """No certificate of a node is about to expire."""
    require_health_check(health)


@check("H2")
def test_served_certificate(health: HealthContext) -> None:
    """No supervisor's certificate is about to expire."""
    require_health_check(health)


@check("H3")
def test_authorities(health: HealthContext) -> None:
    """No certificate in a CA's chain is about to expire."""
    require_health_check(health)


@check("H4")
def test_kubeconfig(health: HealthContext) -> None:
    """The kubeconfig on the admin host is not about to expire."""
    require_health_check(health)


@check("H5")
def test_snapshots(health: HealthContext) -> None:
    """Every etcd node has an intact snapshot that is as recent as its schedule requires."""
    require_health_check(health)


@check("H6")
def test_copy_and_token(health: HealthContext) -> None:
    """A recent snapshot has an off-node copy, and the newest snapshots share one token."""
    require_health_check(health)


@check("H7")
def test_etcd_size(health: HealthContext) -> None:
    """Every etcd member is well under its quota and has no alarm."""
    require_health_check(health)


@check("H8")
def test_etcd_agrees(health: HealthContext) -> None:
    """The etcd members agree on the leader and on their data."""
    require_health_check(health)


@check("H9")
def test_etcd_speed(health: HealthContext) -> None:
    """The disks and the network of etcd are fast enough, and its leader is stable."""
    require_health_check(health)


@check("H10")
def test_etcd_voters(health: HealthContext) -> None:
    """Every etcd node has a healthy, voting member."""
    require_health_check(health)


@check("H11")
def test_disk_inodes_memory(health: HealthContext) -> None:
    """Every node has writable disks with free space and inodes, and available memory."""
    require_health_check(health)


@check("H12")
def test_clocks(health: HealthContext) -> None:
    """Every clock is synchronized."""
    require_health_check(health)


@check("H13")
def test_units(health: HealthContext) -> None:
    """The services of the cluster are running, are enabled at boot, and are not crash-looping."""
    require_health_check(health)


@check("H14")
def test_oom_kills(health: HealthContext) -> None:
    """No container of kube-system was OOM-killed in the last day."""
    require_health_check(health)


@check("H15")
def test_versions(health: HealthContext) -> None:
    """All nodes run the same, expected versions, and have the same RKE2 on their disks."""
    require_health_check(health)


@check("H16")
def test_nodes(health: HealthContext) -> None:
    """Every node is registered, Ready and schedulable, and has no bad condition."""
    require_health_check(health)


@check("H17")
def test_pods(health: HealthContext) -> None:
    """No pod is crash-looping, stuck or restarting, and no static pod is missing."""
    require_health_check(health)


@check("H18")
def test_scheduler_and_controller_manager(health: HealthContext) -> None:
    """The scheduler and the controller manager renew their Leases."""
    require_health_check(health)


@check("H19")
def test_charts(health: HealthContext) -> None:
    """RKE2's charts are installed."""
    require_health_check(health)


@check("H20")
def test_volumes(health: HealthContext) -> None:
    """Volumes are bound and attached, and have free space and inodes."""
    require_health_check(health)


@check("H21")
def test_webhooks(health: HealthContext) -> None:
    """Every required admission webhook can be called, and has a valid CA."""
    require_health_check(health)


@check("H22")
def test_apiservices(health: HealthContext) -> None:
    """Every APIService is Available."""
    require_health_check(health)


@check("H24")
def test_keepalived(health: HealthContext) -> None:
    """One server holds the VIP, and keepalived runs as the inventory describes it."""
    require_health_check(health)


@check("H25")
def test_cilium(health: HealthContext) -> None:
    """Cilium runs, connects all nodes, and has addresses and identities left."""
    require_health_check(health)


@check("H26")
def test_hubble(health: HealthContext) -> None:
    """Events that Hubble has lost are reported."""
    require_health_check(health)


@check("H27")
def test_argocd(health: HealthContext) -> None:
    """Argo CD keeps every Application synced and healthy."""
    require_health_check(health)


@check("H29")
def test_encryption(health: HealthContext) -> None:
    """Every API server encrypts Secrets at rest with its configured provider."""
    require_health_check(health)


@check("H30")
def test_controllers(health: HealthContext) -> None:
    """Every Deployment, StatefulSet, DaemonSet and add-on has its desired pods."""
    require_health_check(health)


@check("H31")
def test_dns(health: HealthContext) -> None:
    """The Service at the cluster's DNS address has a ready endpoint."""
    require_health_check(health)


@check("H32")
def test_jobs(health: HealthContext) -> None:
    """No CronJob keeps failing."""
    require_health_check(health)


@check("H33")
def test_capacity(health: HealthContext) -> None:
    """Nodes, quotas, autoscalers and disruption budgets are checked for spare capacity."""
    require_health_check(health)


@check("H34")
def test_kubelets(health: HealthContext) -> None:
    """The API server reaches the kubelet of every Ready node."""
    require_health_check(health)


@check("H35")
def test_api_servers(health: HealthContext) -> None:
    """The API is ready at its endpoint and on every API server."""
    require_health_check(health)


@check("H36")
def test_namespaces(health: HealthContext) -> None:
    """No namespace is stuck in Terminating."""
    require_health_check(health)


@check("H37")
def test_inventory(health: HealthContext) -> None:
    """The cluster matches its inventory or its last discovery."""
    require_health_check(health)


@check("H38")
def test_traffic(health: HealthContext) -> None:
    """Load balancers, Ingresses and Gateways are checked for an address and a backend."""
    require_health_check(health)


@check("H40")
def test_kernel_tables(health: HealthContext) -> None:
    """No node is running out of conntrack entries, PIDs or file descriptors."""
    require_health_check(health)


@check("H41")
def test_devices(health: HealthContext) -> None:
    """RAID arrays, bonds, disks and interfaces are healthy, and IP forwarding is on."""
    require_health_check(health)


@check("H42")
def test_load(health: HealthContext) -> None:
    """No node's CPUs, memory or disks are saturated."""
    require_health_check(health)
