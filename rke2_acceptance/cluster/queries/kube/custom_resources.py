"""The models of the custom resources of RKE2, its upgrade controller, Cilium and Longhorn."""

import re
from typing import ClassVar, Final

from msgspec import field

from rke2_acceptance.cluster.queries.kube.model import Object, Selector, Status, Struct, Time
from rke2_acceptance.cluster.queries.kube.pod_model import ContainerSpec, Toleration

_UNMANAGED_ANNOTATION: Final = "helmcharts.helm.cattle.io/unmanaged"
_DEFAULT_HELM_TIMEOUT_SECONDS: Final = 300.0
_SECONDS_BY_UNIT: Final = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 0.001}
_DURATION_PART: Final = re.compile(r"(\d+(?:\.\d+)?)(ms|h|m|s)")


class _HelmChartSpec(Struct, frozen=True):
    chart: str = ""
    chart_content: str = ""
    target_namespace: str = ""
    driver: str = ""
    timeout: str | float = ""


class HelmChart(Object, frozen=True):
    """A chart that RKE2's Helm controller installs."""

    kind_name: ClassVar[str] = "HelmChart"
    path: ClassVar[str] = "/apis/helm.cattle.io/v1/helmcharts"
    spec: _HelmChartSpec = _HelmChartSpec()
    status: Status = Status()

    @property
    def is_unmanaged(self) -> bool:
        """Return whether an annotation tells the controller to leave it alone."""
        return _UNMANAGED_ANNOTATION in self.metadata.annotations

    @property
    def has_chart(self) -> bool:
        """Return whether it names or embeds a chart. The controller ignores it otherwise."""
        return bool(self.spec.chart or self.spec.chart_content)

    @property
    def release_namespace(self) -> str:
        """Return the namespace in which Helm keeps its records of the chart's release."""
        return self.spec.target_namespace or self.namespace

    @property
    def release_resource(self) -> str:
        """Return the API's name for the kind of object in which Helm keeps those records."""
        return "configmaps" if self.spec.driver == "configmap" else "secrets"

    @property
    def timeout(self) -> float:
        """Return the seconds that Helm waits for one operation, such as a hook."""
        parts = _DURATION_PART.findall(str(self.spec.timeout))
        seconds = sum(float(number) * _SECONDS_BY_UNIT[unit] for number, unit in parts)
        return seconds or _DEFAULT_HELM_TIMEOUT_SECONDS


class _DefinitionStatus(Struct, frozen=True):
    stored_versions: tuple[str, ...] = ()


class CustomResourceDefinition(Object, frozen=True):
    """A CRD. Its status lists every version in which etcd may still hold an object."""

    kind_name: ClassVar[str] = "CustomResourceDefinition"
    path: ClassVar[str] = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    status: _DefinitionStatus = _DefinitionStatus()


class _SnapshotSpec(Struct, frozen=True):
    snapshot_name: str = ""
    node_name: str = ""
    location: str = ""


class _SnapshotError(Struct, frozen=True):
    message: str = ""
    time: Time | None = None


class _SnapshotStatus(Struct, frozen=True):
    size: str | float = "0"
    ready_to_use: bool = False
    creation_time: Time | None = None
    error: _SnapshotError = _SnapshotError()


class SnapshotFile(Object, frozen=True):
    """An ETCDSnapshotFile, as the API and `rke2 etcd-snapshot ls` list it."""

    kind_name: ClassVar[str] = "ETCDSnapshotFile"
    path: ClassVar[str] = "/apis/k3s.cattle.io/v1/etcdsnapshotfiles"
    spec: _SnapshotSpec = _SnapshotSpec()
    status: _SnapshotStatus = _SnapshotStatus()


class DrainOptions(Struct, frozen=True):
    """How a Plan drains a node. The defaults are also those of `kubectl drain`."""

    force: bool = False
    disable_eviction: bool = False


class _PlanSpec(Struct, frozen=True):
    version: str = ""
    channel: str = ""
    concurrency: int = 0
    node_selector: Selector | None = None
    tolerations: tuple[Toleration, ...] | None = None
    upgrade: ContainerSpec | None = None
    drain: DrainOptions | None = None


class _PlanStatus(Status, frozen=True):
    applying: tuple[str, ...] = ()
    latest_version: str = ""
    latest_hash: str = ""


class UpgradePlan(Object, frozen=True):
    """A Plan. `Complete=True` proves nothing, because that is also its state if no node matches."""

    kind_name: ClassVar[str] = "Plan"
    path: ClassVar[str] = "/apis/upgrade.cattle.io/v1/plans"
    required: ClassVar[tuple[str, ...]] = ("metadata.namespace",)
    spec: _PlanSpec = _PlanSpec()
    status: _PlanStatus = _PlanStatus()


class _PoolAllocation(Struct, frozen=True):
    cidrs: tuple[str, ...] = ()


class _IpamPools(Struct, frozen=True):
    allocated: tuple[_PoolAllocation, ...] = ()


class _IpamSpec(Struct, frozen=True):
    pod_cidrs: tuple[str, ...] = field(name="podCIDRs", default=())
    pools: _IpamPools = _IpamPools()


class _CiliumNodeAddress(Struct, frozen=True):
    type: str = ""
    ip: str = ""


class _HealthAddresses(Struct, frozen=True):
    ipv4: str = ""
    ipv6: str = ""


class _CiliumNodeSpec(Struct, frozen=True):
    addresses: tuple[_CiliumNodeAddress, ...] | None = None
    health: _HealthAddresses = _HealthAddresses()
    ipam: _IpamSpec = _IpamSpec()


class _OperatorStatus(Struct, frozen=True):
    error: str = ""


class _IpamStatus(Struct, frozen=True):
    operator: _OperatorStatus = field(name="operator-status", default=_OperatorStatus())


class _CiliumNodeStatus(Struct, frozen=True):
    ipam: _IpamStatus = _IpamStatus()


class CiliumNodeObject(Object, frozen=True):
    """A CiliumNode, which holds the pod CIDRs that Cilium gave to a node."""

    kind_name: ClassVar[str] = "CiliumNode"
    path: ClassVar[str] = "/apis/cilium.io/v2/ciliumnodes"
    spec: _CiliumNodeSpec = _CiliumNodeSpec()
    status: _CiliumNodeStatus = _CiliumNodeStatus()

    @property
    def internal_addresses(self) -> list[str]:
        """Return the addresses that the agent has published for its host, which are untrusted."""
        return [entry.ip for entry in self.spec.addresses or () if entry.type == "InternalIP"]


class _AddressPair(Struct, frozen=True):
    ipv4: str | None = None
    ipv6: str | None = None


class _Networking(Struct, frozen=True):
    addressing: tuple[_AddressPair, ...] = ()


class _CiliumEndpointStatus(Struct, frozen=True):
    networking: _Networking | None = None


class CiliumEndpoint(Object, frozen=True):
    """A CiliumEndpoint, which has the name of its pod."""

    kind_name: ClassVar[str] = "CiliumEndpoint"
    path: ClassVar[str] = "/apis/cilium.io/v2/ciliumendpoints"
    required: ClassVar[tuple[str, ...]] = ("metadata.namespace",)
    status: _CiliumEndpointStatus = _CiliumEndpointStatus()


class _LonghornClaim(Struct, frozen=True):
    namespace: str = ""
    pvc_name: str = ""


class _LonghornStatus(Struct, frozen=True):
    robustness: str = ""
    # Longhorn writes an empty string instead of leaving out a time.
    last_degraded_at: str = ""
    claim: _LonghornClaim = field(name="kubernetesStatus", default=_LonghornClaim())


class LonghornVolume(Object, frozen=True):
    """A replicated volume of Longhorn."""

    kind_name: ClassVar[str] = "Volume"
    path: ClassVar[str] = "/apis/longhorn.io/v1beta2/volumes"
    status: _LonghornStatus = _LonghornStatus()
