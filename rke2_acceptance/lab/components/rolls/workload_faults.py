"""Faults of a roll that concern the whole cluster: charts, workloads, volumes and removed APIs."""

from collections.abc import Callable

from rke2_acceptance.lab.api import builders
from rke2_acceptance.lab.api.objects import has_labels
from rke2_acceptance.lab.cluster.pod_index import is_pod_ready
from rke2_acceptance.lab.components.fault_helpers import require_choice
from rke2_acceptance.lab.components.pods import services
from rke2_acceptance.lab.components.pods.faults import inject_blocking_pdb, inject_pods_crash_loop
from rke2_acceptance.lab.components.rolls import charts
from rke2_acceptance.lab.components.rolls.faults import check_node_name
from rke2_acceptance.lab.contents.charts import SYSTEM_NAMESPACE, list_bundled_charts
from rke2_acceptance.lab.faults.registry import FaultError, fault
from rke2_acceptance.lab.model.versions import parse_version
from rke2_acceptance.lab.model.world import World

_DNS_LABEL = "k8s-app=kube-dns"
_WORKLOAD_LABEL = "app.kubernetes.io/name=rke2-snapshot-controller"


def _after_any_change(world: World, node: str, effect: Callable[[], None]) -> None:
    """Apply an effect once the roll has changed this node, or else any node."""

    def apply(name: str) -> bool:
        if node in ("", name):
            effect()
        return node in ("", name)

    if not any(map(apply, world.rolls.changed_nodes)):
        world.rolls.pending_effects.append(apply)


def _break_workload(world: World, label: str, namespace: str) -> None:
    """Make pods crash-loop, and update their controllers and Services accordingly."""
    inject_pods_crash_loop(world, label, namespace)
    store, (key, _, value) = world.objects, label.partition("=")
    for kind in ("Deployment", "ReplicaSet", "StatefulSet", "DaemonSet"):
        for owner in store.select(kind, namespace):
            if has_labels(owner["spec"].get("template", {"metadata": {}}), {key: value}):
                pods = store.select("Pod", namespace, owner["spec"]["selector"]["matchLabels"])
                fields = ("availableReplicas", "readyReplicas", "numberAvailable", "numberReady")
                ready = sum(map(is_pod_ready, pods))
                owner["status"] |= {field: ready for field in fields if field in owner["status"]}
                store.put(owner)
    for service in store.select("Service", namespace):
        if service["spec"].get("selector", {}).get(key) == value:
            for item in services.build_endpoint_slices(world.seed, store, service, world.now()):
                store.put(item)


@fault("chart-fails", "the Job of this chart still fails after the servers have been upgraded")
def inject_chart_fails(world: World, chart: str = "rke2-traefik") -> None:
    """Keep the chart's `helm-install` pod crash-looping once the first node has been changed."""
    names = [release.name for release in list_bundled_charts(world.layout)]
    world.rolls.failing_charts.add(require_choice("chart", chart, names))
    _after_any_change(world, "", lambda: charts.rerun_chart_jobs(world, world.now()))


@fault("charts-break-dns", "CoreDNS crash-loops once the first server has written its charts")
def inject_charts_break_dns(world: World) -> None:
    """Break CoreDNS after the first node of the roll."""
    _after_any_change(world, "", lambda: _break_workload(world, _DNS_LABEL, SYSTEM_NAMESPACE))


@fault("workload-stays-down", "the pods with the label crash-loop once the node has been changed")
def inject_workload_stays_down(
    world: World, label: str = _WORKLOAD_LABEL, namespace: str = SYSTEM_NAMESPACE, node: str = ""
) -> None:
    """Break a workload after the change of this node, or else of the first one."""
    if "=" not in label:
        raise FaultError(f"`label` is KEY=VALUE, not `{label}`")
    name = check_node_name(world, node)
    _after_any_change(world, name, lambda: _break_workload(world, label, namespace))


@fault("drain-forbidden", "a PodDisruptionBudget allows no disruption of CoreDNS")
def inject_drain_forbidden(world: World) -> None:
    """Add a budget that blocks the drain of every node that runs CoreDNS."""
    inject_blocking_pdb(world, _DNS_LABEL, name="coredns")


@fault("removed-api-in-use", "a client uses an API that the release, or the next minor, removes")
def inject_removed_api(
    world: World,
    release: str = "",
    api: str = "flowcontrol.apiserver.k8s.io/v1beta3",
    resource: str = "flowschemas",
    node: str = "",
) -> None:
    """Add `apiserver_requested_deprecated_apis` to the metrics of one API server, or of all."""
    group, _, version = api.rpartition("/")
    release = release or f"1.{parse_version(world.layout.rke2_version)[1] + 1}"
    labels = (
        f'group="{group}",removed_release="{release}",resource="{resource}",'
        f'subresource="",version="{version}"'
    )
    world.rolls.deprecated_apis.append((check_node_name(world, node), labels))


@fault("longhorn-degraded", "the cluster has a Longhorn volume with this `robustness`")
def inject_longhorn_volume(
    world: World, robustness: str = "degraded", name: str = "pvc-database"
) -> None:
    """Add an attached Longhorn volume, which also makes the API serve that resource."""
    require_choice("robustness", robustness, ("healthy", "degraded", "faulted", "unknown"))
    uid, created = world.seed.derive_uuid("volume", name), world.seed.created_at
    volume = builders.build_object("Volume", "longhorn-system", name, created, uid)
    status = {"robustness": robustness, "state": "attached"}
    world.objects.put(volume | {"spec": {"numberOfReplicas": 3}, "status": status})
