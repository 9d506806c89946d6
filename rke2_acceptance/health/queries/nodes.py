"""Reads the Node objects and the nodes' clocks, and queries kubelets through the API server."""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING, ClassVar
from urllib.parse import quote

import msgspec

from rke2_acceptance.health.queries.objects import Object, Status, Struct, get_objects
from rke2_acceptance.queries.clock import parse_skew
from rke2_acceptance.queries.host import clocks
from rke2_acceptance.queries.requests import KubeGet

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.queries.requests import Result


class NodeTaint(Struct, frozen=True):
    """A taint in a Node object."""

    key: str
    effect: str = ""
    value: str = ""


class _Spec(Struct, frozen=True):
    unschedulable: bool = False
    taints: tuple[NodeTaint, ...] = ()


class NodeInfo(Struct, frozen=True):
    """What a kubelet reports about its machine."""

    machine_id: str = msgspec.field(name="machineID", default="")
    system: str = msgspec.field(name="operatingSystem", default="")


class _Status(Status, frozen=True):
    node_info: NodeInfo = NodeInfo()
    allocatable: dict[str, str | float] = msgspec.field(default_factory=dict)


class KubeNode(Object, frozen=True):
    """A Node object. The inventory need not list it."""

    path: ClassVar[str] = "/api/v1/nodes"
    spec: _Spec = _Spec()
    status: _Status = _Status()

    @property
    def ready(self) -> bool:
        """Return whether its Ready condition is true."""
        return self.status.find("Ready", "True") is not None

    @property
    def is_linux(self) -> bool:
        """Return whether it runs Linux. Windows nodes run their network outside of pods."""
        return self.metadata.labels.get("kubernetes.io/os") != "windows"

    @property
    def arguments(self) -> list[str]:
        """Return the arguments that RKE2 was started with, including those from config.yaml."""
        recorded = self.metadata.annotations.get("rke2.io/node-args", "[]")
        return msgspec.json.decode(recorded, type=list[str])

    def has_role(self, role: str) -> bool:
        """Return whether it has the role `etcd` or `control-plane`."""
        return f"node-role.kubernetes.io/{role}" in self.metadata.labels

    def disables(self, component: str) -> bool:
        """Return whether RKE2 was started on it with the flag `--disable-<component>`."""
        return self.has_flag(f"disable-{component}")

    def has_option(self, name: str) -> bool:
        """Return whether RKE2 was started on it with `--<name>` and any value."""
        return any(argument.partition("=")[0] == f"--{name}" for argument in self.arguments)

    def has_flag(self, name: str) -> bool:
        """Return whether RKE2 was started on it with the Boolean flag `--<name>` set to true."""
        arguments, flag = self.arguments, f"--{name}"
        return any(
            argument in {flag, f"{flag}=true"} and following != "false"
            for argument, following in zip(arguments, [*arguments[1:], ""], strict=False)
        )


class _LeaseSpec(Struct, frozen=True):
    holder_identity: str = ""
    lease_duration_seconds: int = 0
    renew_time: datetime | None = None


class Lease(Object, frozen=True):
    """A Lease of a leader."""

    path: ClassVar[str] = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
    spec: _LeaseSpec = _LeaseSpec()


class NodeLease(Lease, frozen=True):
    """The Lease that a kubelet renews as its heartbeat."""

    path: ClassVar[str] = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"


def get_nodes(ctx: HealthContext) -> dict[str, KubeNode]:
    """Return the Node objects by name."""
    return {node.metadata.name: node for node in get_objects(ctx, KubeNode)}


def measure_age(ctx: HealthContext, written: datetime, read_at: datetime, node: str) -> float:
    """Return how many seconds old a timestamp was at least, by the clock of the node that wrote it.

    If that clock cannot be read, the local one is used.
    """
    age = (read_at - written).total_seconds()
    if node not in {listed.name for listed in ctx.cluster.nodes}:
        return age
    request = clocks.build_clock_request(ctx.cluster, node)
    skew = parse_skew(ctx.client.send([request])[request])
    return age + skew.ahead - skew.within if skew else age


def query_kubelets(
    ctx: HealthContext, endpoint: str, only: Collection[str] | None = None
) -> Iterator[tuple[str, Result]]:
    """Yield the name and the response of each Ready node's kubelet, querying a few at a time."""
    timeout, at_once = ctx.limits.kubelet_request, max(1, ctx.limits.parallel_kubelets)
    requests = [
        (name, KubeGet(f"/api/v1/nodes/{quote(name, safe='')}/proxy/{endpoint}", timeout))
        for name, node in get_nodes(ctx).items()
        if node.ready and (only is None or name in only)
    ]
    for start in range(0, len(requests), at_once):
        group = requests[start : start + at_once]
        results = ctx.client.send([request for _, request in group])
        yield from ((name, results[request]) for name, request in group)
