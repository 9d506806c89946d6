"""Any day, read-only, one batch: `pytest -m health` (docs/a-cluster-that-runs.md)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.health.checks import (
    argocd,
    certificates,
    cilium,
    encryption,
    etcd,
    etcd_performance,
    keepalived,
    kernel,
    resources,
    snapshots,
    system,
    versions,
)
from rke2_acceptance.session.marks import check
from rke2_acceptance.subjects.health import (
    nodes,
    volumes,
    workloads,
)

if TYPE_CHECKING:
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.subjects.health.look import Look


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
    """The kubeconfig on the bastion is not about to expire."""
    health.require(certificates.check_kubeconfig_certificate(health))


@check("H5")
def test_snapshots(health: HealthContext) -> None:
    """Every server has an intact snapshot that is as recent as its schedule requires."""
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
    """Every server has a healthy, voting etcd member."""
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
    """RKE2 and keepalived are running, are enabled at boot, and are not crash-looping."""
    health.require(health.for_each_node(health.cluster.nodes, system.check_services))


@check("H14")
def test_oom_kills(look: Look) -> None:
    """Nothing of kube-system ran out of memory in 24 hours."""
    look.require(look.on_each(look.cluster.nodes, nodes.oom_kills), workloads.oom_kills(look))


@check("H15")
def test_versions(health: HealthContext) -> None:
    """Every node runs the inventory's versions, and has the same RKE2 on its disk."""
    health.require(versions.check_versions(health))


@check("H16")
def test_nodes(look: Look) -> None:
    """Every node is Ready, under no pressure, and not cordoned."""
    look.require(nodes.conditions(look))


@check("H17")
def test_pods(look: Look) -> None:
    """No pod is stuck, or restarted again and again."""
    look.require(workloads.pods(look))


@check("H18")
def test_scheduler_and_controller_manager(look: Look) -> None:
    """Scheduler and controller-manager renew their Leases."""
    look.require(workloads.leaders(look))


@check("H19")
def test_charts(look: Look) -> None:
    """RKE2's own charts are installed."""
    look.require(workloads.charts(look))


@check("H20")
def test_volumes(look: Look) -> None:
    """Volumes are bound, attached and not full."""
    look.require(volumes.volumes(look), volumes.room_in_volumes(look))


@check("H21")
def test_webhooks(look: Look) -> None:
    """Each webhook that must be asked has a ready endpoint."""
    look.require(workloads.webhooks(look))


@check("H22")
def test_apiservices(look: Look) -> None:
    """Every APIService is Available."""
    look.require(workloads.apiservices(look))


@check("H24")
def test_keepalived(health: HealthContext) -> None:
    """The right server holds the VIP, and keepalived is configured as designed."""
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
    """Every server encrypts Secrets at rest with its configured provider."""
    health.require(encryption.check_encryption(health))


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
