"""Any day, read-only, one batch: `pytest -m health` (docs/a-cluster-that-runs.md)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.health.checks import argocd, cilium
from rke2_acceptance.session.marks import check
from rke2_acceptance.subjects.health import (
    addons,
    certificates,
    etcd,
    nodes,
    snapshots,
    volumes,
    workloads,
)

if TYPE_CHECKING:
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.subjects.health.look import Look


@check("H1")
def test_leaf_certificates(look: Look) -> None:
    """No certificate of a node ends within 30 days."""
    look.require(look.on_each(look.cluster.nodes, certificates.leaves))


@check("H2")
def test_served_certificate(look: Look) -> None:
    """The certificate of each supervisor has 30 days left."""
    look.require(look.on_each(look.cluster.control_planes, certificates.served))


@check("H3")
def test_authorities(look: Look) -> None:
    """Each certificate authority has a year left."""
    look.require(look.on_each(look.cluster.control_planes, certificates.authorities))


@check("H4")
def test_kubeconfig(look: Look) -> None:
    """The kubeconfig on the bastion has 30 days left."""
    look.require(certificates.kubeconfig(look))


@check("H5")
def test_snapshots(look: Look) -> None:
    """Each server has a sound snapshot of the last 13 hours."""
    look.require(snapshots.scheduled(look))


@check("H6")
def test_copy_and_token(look: Look) -> None:
    """Today's snapshot has a copy, and one token opens all."""
    look.require(snapshots.copied(look))


@check("H7")
def test_etcd_size(look: Look) -> None:
    """Each etcd is below 80 % of its quota, without an alarm."""
    look.require(look.on_each(look.cluster.control_planes, etcd.room))


@check("H8")
def test_etcd_agrees(look: Look) -> None:
    """The members of etcd have one leader and hold the same."""
    look.require(etcd.agreement(look))


@check("H9")
def test_etcd_speed(look: Look) -> None:
    """The disks of etcd are fast enough, and its leader stays."""
    look.require(look.on_each(look.cluster.control_planes, etcd.speed))


@check("H10")
def test_etcd_voters(look: Look) -> None:
    """Each control plane has a started voter."""
    look.require(etcd.voters(look))


@check("H11")
def test_disk_inodes_memory(look: Look) -> None:
    """Each node has 10 % of disk, inodes and memory free."""
    look.require(
        look.on_each(look.cluster.nodes, nodes.disks),
        look.on_each(look.cluster.nodes, nodes.memory),
    )


@check("H12")
def test_clocks(look: Look) -> None:
    """Every clock is synchronized."""
    look.require(look.on_each(look.cluster.nodes, nodes.clock))


@check("H13")
def test_units(look: Look) -> None:
    """RKE2 and keepalived run, restarted at most twice in 24 hours."""
    look.require(look.on_each(look.cluster.nodes, nodes.units))


@check("H14")
def test_oom_kills(look: Look) -> None:
    """Nothing of kube-system ran out of memory in 24 hours."""
    look.require(look.on_each(look.cluster.nodes, nodes.oom_kills), workloads.oom_kills(look))


@check("H15")
def test_versions(look: Look) -> None:
    """One set of versions runs everywhere, the inventory's."""
    look.require(nodes.versions(look))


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
def test_keepalived(look: Look) -> None:
    """One node holds the VIP, and keepalived is as designed."""
    look.require(nodes.vip(look))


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
def test_encryption(look: Look) -> None:
    """Secrets are encrypted at rest on every server."""
    look.require(addons.encryption(look))
