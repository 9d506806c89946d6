"""The installed Helm releases: RKE2's bundled charts and those that the runbook adds."""

from dataclasses import dataclass, replace

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.phase import Phase


@dataclass(slots=True)
class HelmRelease:
    """A Helm release at its latest revision."""

    name: str
    chart: str
    app_version: str
    namespace: str = "kube-system"
    status: str = "deployed"


RKE2_RELEASES = (
    HelmRelease("rke2-coredns", "rke2-coredns-1.46.201", "1.13.1"),
    HelmRelease("rke2-metrics-server", "rke2-metrics-server-3.13.105", "0.8.0"),
    HelmRelease("rke2-runtimeclasses", "rke2-runtimeclasses-0.1.000", "0.1.0"),
    HelmRelease("rke2-snapshot-controller", "rke2-snapshot-controller-4.1.100", "v8.3.0"),
    HelmRelease("rke2-snapshot-controller-crd", "rke2-snapshot-controller-crd-4.1.100", "v8.3.0"),
    HelmRelease("rke2-traefik", "rke2-traefik-37.1.100", "v3.6.2"),
    HelmRelease("rke2-traefik-crd", "rke2-traefik-crd-37.1.100", "v3.6.2"),
)


def list_installed_releases(phase: Phase) -> list[HelmRelease]:
    """Return the releases that exist at this phase."""
    releases = [replace(release) for release in RKE2_RELEASES if phase.has_reached(Phase.B)]
    if phase.has_reached(Phase.E):
        releases.append(
            HelmRelease("cilium", f"cilium-{layout.CILIUM_VERSION}", layout.CILIUM_VERSION)
        )
    if phase.has_reached(Phase.F):
        releases.append(HelmRelease("ceph-csi-rbd", "ceph-csi-rbd-3.17.1", "3.17.1"))
    return releases
