"""Read-only health checks that can run at any time: `pytest -m health` (docs/health.md)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.api import check
from rke2_acceptance.health.checks import (
    capacity,
    certificates,
    components,
    control_plane,
    encryption,
    etcd,
    etcd_performance,
    inventory,
    jobs,
    keepalived,
    kernel,
    pods,
    resources,
    snapshots,
    system,
    versions,
    volumes,
    workloads,
)
from rke2_acceptance.health.checks import nodes as kube_nodes
from rke2_acceptance.health.checks.addons import argocd, cilium

if TYPE_CHECKING:
    from rke2_acceptance.api import HealthContext


@check("H1")
def test_leaf_certificates(health: HealthContext) -> None:
    """No certificate of a node is about to expire."""
    health.require(health.for_each_node(health.cluster.nodes, certificates.check_node_certificates))


@check("H2")
def test_served_certificate(health: HealthContext) -> None:
    """No supervisor's certificate is about to expire."""
    health.require(
        health.for_each_node(
            health.cluster.control_planes, certificates.check_supervisor_certificate
        )
    )


@check("H3")
def test_authorities(health: HealthContext) -> None:
    """No certificate in a CA's chain is about to expire."""
    health.require(
        health.for_each_node(health.cluster.control_planes, certificates.check_ca_certificates)
    )


@check("H4")
def test_kubeconfig(health: HealthContext) -> None:
    """The kubeconfig on the admin host is not about to expire."""
    health.require(certificates.check_kubeconfig_certificate(health))


@check("H5")
def test_snapshots(health: HealthContext) -> None:
    """Every etcd node has an intact snapshot that is as recent as its schedule requires."""
    health.require(snapshots.check_snapshots(health))


@check("H6")
def test_copy_and_token(health: HealthContext) -> None:
    """A recent snapshot has an off-node copy, and the newest snapshots share one token."""
    health.require(snapshots.check_snapshot_copies(health))


@check("H7")
def test_etcd_size(health: HealthContext) -> None:
    """Every etcd member is well under its quota and has no alarm."""
    health.require(etcd.check_quota(health))


@check("H8")
def test_etcd_agrees(health: HealthContext) -> None:
    """The etcd members agree on the leader and on their data."""
    health.require(etcd.check_consistency(health))


@check("H9")
def test_etcd_speed(health: HealthContext) -> None:
    """The disks and the network of etcd are fast enough, and its leader is stable."""
    health.require(etcd_performance.check_performance(health))


@check("H10")
def test_etcd_voters(health: HealthContext) -> None:
    """Every etcd node has a healthy, voting member."""
    health.require(etcd.check_members(health))


@check("H11")
def test_disk_inodes_memory(health: HealthContext) -> None:
    """Every node has writable disks with free space and inodes, and available memory."""
    health.require(
        health.for_each_node(health.cluster.nodes, resources.check_disks),
        health.for_each_node(health.cluster.nodes, resources.check_memory),
    )


@check("H12")
def test_clocks(health: HealthContext) -> None:
    """Every clock is synchronized."""
    health.require(health.for_each_node(health.cluster.nodes, system.check_clock))


@check("H13")
def test_units(health: HealthContext) -> None:
    """The services of the cluster are running, are enabled at boot, and are not crash-looping."""
    health.require(health.for_each_node(health.cluster.nodes, system.check_services))


@check("H14")
def test_oom_kills(health: HealthContext) -> None:
    """No container of kube-system was OOM-killed in the last day."""
    health.require(pods.check_container_oom_kills(health), pods.check_kernel_oom_kills(health))


@check("H15")
def test_versions(health: HealthContext) -> None:
    """All nodes run the same, expected versions, and have the same RKE2 on their disks."""
    health.require(versions.check_versions(health))


@check("H16")
def test_nodes(health: HealthContext) -> None:
    """Every node is registered, Ready and schedulable, and has no bad condition."""
    health.require(kube_nodes.check_nodes(health), kube_nodes.check_heartbeats(health))


@check("H17")
def test_pods(health: HealthContext) -> None:
    """No pod is crash-looping, stuck or restarting, and no static pod is missing."""
    health.require(
        pods.check_pods(health), pods.check_restarts(health), pods.check_static_pods(health)
    )


@check("H18")
def test_scheduler_and_controller_manager(health: HealthContext) -> None:
    """The scheduler and the controller manager renew their Leases."""
    health.require(control_plane.check_leader_leases(health))


@check("H19")
def test_charts(health: HealthContext) -> None:
    """RKE2's charts are installed."""
    health.require(jobs.check_charts(health))


@check("H20")
def test_volumes(health: HealthContext) -> None:
    """Volumes are bound and attached, and have free space and inodes."""
    health.require(
        volumes.check_volumes(health),
        volumes.check_ceph_driver(health),
        volumes.check_free_space(health),
    )


@check("H21")
def test_webhooks(health: HealthContext) -> None:
    """Every required admission webhook has a ready endpoint and a valid CA."""
    health.require(control_plane.check_webhooks(health))


@check("H22")
def test_apiservices(health: HealthContext) -> None:
    """Every APIService is Available."""
    health.require(control_plane.check_api_services(health))


@check("H24")
def test_keepalived(health: HealthContext) -> None:
    """One server holds the VIP, and keepalived runs as the inventory describes it."""
    health.require(keepalived.check_keepalived(health))


@check("H25")
def test_cilium(health: HealthContext) -> None:
    """Cilium runs, connects all nodes, and has addresses and identities left."""
    health.require(cilium.check_cilium(health))


@check("H26")
def test_hubble(health: HealthContext) -> None:
    """Events that Hubble has lost are reported."""
    health.require(cilium.check_lost_events(health))


@check("H27")
def test_argocd(health: HealthContext) -> None:
    """Argo CD keeps every Application synced and healthy."""
    health.require(argocd.check_applications(health))


@check("H29")
def test_encryption(health: HealthContext) -> None:
    """Every API server encrypts Secrets at rest with its configured provider."""
    health.require(encryption.check_encryption(health))


@check("H30")
def test_controllers(health: HealthContext) -> None:
    """Every Deployment, StatefulSet, DaemonSet and add-on has its desired pods."""
    health.require(
        workloads.check_controllers(health),
        workloads.check_add_ons(health),
        workloads.check_networking(health),
    )


@check("H31")
def test_dns(health: HealthContext) -> None:
    """CoreDNS has a ready endpoint."""
    health.require(workloads.check_dns(health))


@check("H32")
def test_jobs(health: HealthContext) -> None:
    """No CronJob keeps failing."""
    health.require(jobs.check_jobs(health))


@check("H33")
def test_capacity(health: HealthContext) -> None:
    """Nodes, quotas, autoscalers and disruption budgets are checked for spare capacity."""
    health.require(
        capacity.check_node_capacity(health),
        capacity.check_quotas(health),
        capacity.check_autoscalers(health),
        capacity.check_disruption_budgets(health),
    )


@check("H34")
def test_kubelets(health: HealthContext) -> None:
    """The API server reaches the kubelet of every Ready node."""
    health.require(components.check_kubelets(health))


@check("H35")
def test_api_servers(health: HealthContext) -> None:
    """The API is ready at its endpoint and on every API server."""
    health.require(components.check_api_servers(health))


@check("H36")
def test_namespaces(health: HealthContext) -> None:
    """No namespace is stuck in Terminating."""
    health.require(capacity.check_namespaces(health))


@check("H37")
def test_inventory(health: HealthContext) -> None:
    """The cluster matches its inventory or its last discovery."""
    health.require(inventory.check_inventory(health))


@check("H40")
def test_kernel_tables(health: HealthContext) -> None:
    """No node is running out of conntrack entries, PIDs or file descriptors."""
    health.require(health.for_each_node(health.cluster.nodes, kernel.check_kernel_tables))


@check("H41")
def test_devices(health: HealthContext) -> None:
    """RAID arrays and bonds are complete, and network interfaces have few errors."""
    health.require(health.for_each_node(health.cluster.nodes, kernel.check_devices))


@check("H42")
def test_load(health: HealthContext) -> None:
    """No node's CPUs, memory or disks are saturated."""
    health.require(health.for_each_node(health.cluster.nodes, kernel.check_load))
