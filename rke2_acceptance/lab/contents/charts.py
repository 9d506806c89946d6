"""The charts that RKE2 bundles, as Helm releases, HelmChart objects and installation Jobs."""

from base64 import b64encode
from collections.abc import Iterator
from datetime import datetime
from ipaddress import ip_network
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.lab.api.objects import KubeObject, build_object, format_timestamp
from rke2_acceptance.lab.components.preconditions.bastion_state import HelmRelease
from rke2_acceptance.lab.model.layout import (
    BUNDLED_CILIUM_VERSION,
    CEPH_CSI_VERSION,
    CILIUM_VERSION,
    Layout,
)
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed

SYSTEM_NAMESPACE: Final = "kube-system"
# Each chart has its own version and that of its application.
_DEFAULT_CHARTS: Final = {
    "rke2-coredns": ("1.46.201", "1.13.1"),
    "rke2-metrics-server": ("3.13.105", "0.8.0"),
    "rke2-runtimeclasses": ("0.1.000", "0.1.0"),
    "rke2-snapshot-controller": ("4.1.100", "v8.3.0"),
    "rke2-snapshot-controller-crd": ("4.1.100", "v8.3.0"),
    "rke2-traefik": ("37.1.100", "v3.6.2"),
    "rke2-traefik-crd": ("37.1.100", "v3.6.2"),
}
_CHARTS_BY_CNI: Final = {
    Cni.CANAL: {"rke2-canal": ("v3.32.1-build2026071000", "v3.32.1")},
    Cni.CALICO: dict.fromkeys(("rke2-calico", "rke2-calico-crd"), ("v3.32.100", "v3.32.1")),
    Cni.CILIUM: {"rke2-cilium": (f"{BUNDLED_CILIUM_VERSION}00", BUNDLED_CILIUM_VERSION)},
    Cni.FLANNEL: {"rke2-flannel": ("v0.28.400", "v0.28.4")},
    Cni.OTHER: {},
}


def list_bundled_charts(layout: Layout) -> list[HelmRelease]:
    """Return the charts that RKE2 installs. The runbook installs its network plugin itself."""
    cni_charts = {} if layout.has(Part.RUNBOOK_SITE) else _CHARTS_BY_CNI[layout.cni]
    if "rke2-cilium" in cni_charts:
        cni_charts = {"rke2-cilium": (f"{layout.cilium_version}00", layout.cilium_version)}
    return [
        HelmRelease(name, f"{name}-{version}", app_version)
        for name, (version, app_version) in (cni_charts | _DEFAULT_CHARTS).items()
        if name != "rke2-metrics-server" or layout.has(Part.METRICS_SERVER)
    ]


def list_installed_releases(layout: Layout, phase: Phase) -> list[HelmRelease]:
    """Return the Helm releases that exist at this phase."""
    releases = list_bundled_charts(layout) if phase.has_reached(Phase.B) else []
    if layout.has(Part.RUNBOOK_SITE) and layout.cni is Cni.CILIUM and phase.has_reached(Phase.E):
        releases.append(HelmRelease("cilium", f"cilium-{CILIUM_VERSION}", CILIUM_VERSION))
    if layout.has(Part.CEPH) and phase.has_reached(Phase.F):
        chart = f"ceph-csi-rbd-{CEPH_CSI_VERSION}"
        releases.append(HelmRelease("ceph-csi-rbd", chart, CEPH_CSI_VERSION))
    return releases


def is_bootstrap_chart(name: str) -> bool:
    """Return whether the chart is installed on the host's network, before there is any CNI."""
    return name == "rke2-coredns" or any(name in charts for charts in _CHARTS_BY_CNI.values())


def build_chart_objects(seed: Seed, layout: Layout, created: datetime) -> Iterator[KubeObject]:
    """Yield the HelmChart, the completed installation Job and the release of each bundled chart."""
    values, timestamp = _build_global_values(layout), format_timestamp(created)
    for release in list_bundled_charts(layout):
        name, job = release.name, f"helm-install-{release.name}"
        url = f"https://rke2-charts.rancher.io/assets/{name}/{release.chart}.tgz"
        uid = seed.derive_uuid("helmchart", name)
        annotations = {"helm.cattle.io/chart-url": url}
        yield build_object(
            "HelmChart", SYSTEM_NAMESPACE, name, created, uid, annotations=annotations
        ) | {
            "spec": {
                "bootstrap": is_bootstrap_chart(name),
                "failurePolicy": "retry",
                "set": dict(values),
            },
            "status": {
                "conditions": [
                    {"status": "True", "type": "JobCreated"},
                    {"status": "False", "type": "Failed"},
                ],
                "jobName": job,
            },
        }
        uid, labels = seed.derive_uuid("job", job), {"helmcharts.helm.cattle.io/chart": name}
        complete = {"lastTransitionTime": timestamp, "status": "True", "type": "Complete"}
        yield build_object("Job", SYSTEM_NAMESPACE, job, created, uid, labels=labels) | {
            "spec": {"backoffLimit": 1000, "completions": 1, "parallelism": 1, "suspend": False},
            "status": {
                "completionTime": timestamp,
                "conditions": [complete],
                "startTime": timestamp,
                "succeeded": 1,
            },
        }
        yield build_release_record(seed, name, 1, "deployed", created)


def build_release_record(
    seed: Seed, chart: str, revision: int, status: str, created: datetime
) -> KubeObject:
    """Return the Secret in which Helm records one revision of a release."""
    name = f"sh.helm.release.v1.{chart}.v{revision}"
    labels = {"name": chart, "owner": "helm", "status": status, "version": str(revision)}
    uid = seed.derive_uuid("secret", name)
    contents = b64encode(f"the manifests and values of {name}".encode()).decode()
    record = build_object("Secret", SYSTEM_NAMESPACE, name, created, uid, labels=labels)
    return record | {"data": {"release": contents}, "type": "helm.sh/release.v1"}


def _build_global_values(layout: Layout) -> dict[str, str]:
    """Return the effective settings that RKE2 passes to every bundled chart."""
    service_cidrs = list(filter(None, (layout.service_cidr, layout.service_cidr_v6)))
    values = {
        "clusterCIDR": ",".join(filter(None, (layout.pod_cidr, layout.pod_cidr_v6))),
        "clusterCIDRv4": layout.pod_cidr,
        "clusterCIDRv6": layout.pod_cidr_v6 or "",
        "clusterDNS": ",".join(
            str(ip_network(cidr).network_address + 10) for cidr in service_cidrs
        ),
        "clusterDomain": layout.domain,
        "rke2DataDir": layout.control_planes[0].paths.data_dir,
        "serviceCIDR": ",".join(service_cidrs),
        "systemDefaultIngressClass": "traefik",
        "systemDefaultRegistry": "",
    }
    return {f"global.{key}": value for key, value in values.items()}
