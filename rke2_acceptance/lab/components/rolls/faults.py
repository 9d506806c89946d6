"""Faults of a roll: versions, the operator's mistakes, and nodes and workloads that break.

A fault with an optional `node` applies to the node that was changed last, or is changed next.
"""

import math
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

from rke2_acceptance.lab.api import objects
from rke2_acceptance.lab.api.objects import has_labels
from rke2_acceptance.lab.cluster import nodes
from rke2_acceptance.lab.cluster.pod_index import is_pod_ready
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.components.nodes import layers
from rke2_acceptance.lab.components.pods import services
from rke2_acceptance.lab.components.pods.faults import inject_blocking_pdb, inject_pods_crash_loop
from rke2_acceptance.lab.components.rolls import charts, control, installer, operator, persistence
from rke2_acceptance.lab.components.rolls.registry import (
    StepRequest,
    after_change,
    finish_change,
    step_hook,
)
from rke2_acceptance.lab.contents.charts import SYSTEM_NAMESPACE, list_bundled_charts
from rke2_acceptance.lab.faults.registry import (
    FaultError,
    fault,
    register_simple_fault,
    require_choice,
    require_host,
)
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.versions import get_bundled_etcd_version, parse_version
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.procedures.rolls.state import Roll

__all__ = ["control"]

_INGRESS = "rke2-traefik"
_DNS_LABEL = "k8s-app=kube-dns"
_WORKLOAD_LABEL = "app.kubernetes.io/name=rke2-snapshot-controller"


def _check_node_name(world: World, node: str) -> str:
    """Return the optional name of a node, or raise `FaultError` if the lab has no such host."""
    return node and require_host(world, node).name


def _list_nodes(world: World, node: str) -> list[Host]:
    """Return the named node, or else all nodes, provided that RKE2 is installed on them."""
    hosts = [require_host(world, node)] if node else world.hosts.values()
    return [host for host in hosts if host.rke2.runtime]


def _check_version(version: str) -> str:
    """Return an RKE2 version, or raise `FaultError` if it is not one."""
    if not installer.VERSION_PATTERN.fullmatch(version):
        raise FaultError(f"`version` is an RKE2 version such as v1.36.4+rke2r1, not `{version}`")
    return version


@fault("rke2-version", "the node, or the cluster and its inventory, had this version to begin with")
def inject_rke2_version(world: World, version: str, node: str = "") -> None:
    """Change every layer of the nodes that no roll has upgraded."""
    etcd_version = get_bundled_etcd_version(_check_version(version))
    hosts = [
        host
        for host in _list_nodes(world, node)
        if host.rke2.previous is None or host.rke2.has_new_binary
    ]
    for host in hosts:
        rke2 = host.rke2
        is_installed, rke2.has_new_binary = rke2.has_new_binary, False
        rke2.binary = rke2.binary if is_installed else version
        rke2.process, rke2.etcd = version, etcd_version
        layers.extract_runtime(world, host)
        _rewrite_pods(world, host)
        rke2.has_new_binary = is_installed
    if not node and not all(world.hosts[item.name].rke2.previous for item in world.layout.nodes):
        world.layout = replace(world.layout, rke2_version=version, etcd_version=etcd_version)


@fault("etcd-version", "etcd has this version, such as 3.5.21, until RKE2 is upgraded")
def inject_etcd_version(world: World, version: str, node: str = "") -> None:
    """Change the version of etcd on the node, or on all servers."""
    for host in _list_nodes(world, node):
        if host.rke2.previous is None:
            host.rke2.etcd = version.removeprefix("v")
            _rewrite_pods(world, host)
    if not node and not all(host.rke2.previous for host in world.control_planes):
        world.layout = replace(world.layout, etcd_version=version.removeprefix("v"))


def _rewrite_pods(world: World, host: Host) -> None:
    """Make the static pods match the node's versions, as if they had done so all along."""
    started = host.units[layers.get_rke2_unit(host)].started
    layers.run_new_pods(world, host, started or world.seed.created_at)


@fault("node-upgraded", "the node, or every node, has just been upgraded to this version")
def inject_node_upgraded(world: World, version: str, node: str = "") -> None:
    """Upgrade nodes immediately, without a roll."""
    for host in _list_nodes(world, node):
        installer.install_rke2(world, host, _check_version(version))
        layers.restart_at_once(world, host, world.now(host))
        finish_change(world, host)


@fault("restart-skipped", "the operator installs the binary but does not restart the node")
def inject_restart_skipped(world: World, node: str = "") -> None:
    """Make the operator forget the restart or the reboot."""
    world.rolls.skipped_restarts.add(_check_node_name(world, node))


@fault("wrong-version-installed", "the operator installs this version, or else another rke2rN")
def inject_wrong_version(world: World, version: str = "", node: str = "") -> None:
    """Make the operator install something other than the target: `rke2r1` for `rke2r2`."""
    world.rolls.wrong_versions[_check_node_name(world, node)] = version and _check_version(version)


@fault("restart-takes", "RKE2 takes this many seconds to restart, and `node` starts meanwhile")
def inject_slow_restart(world: World, seconds: float, node: str = "") -> None:
    """Delay the extraction of the runtime, as a slow registry does."""
    world.rolls.restart_seconds[_check_node_name(world, node)] = float(seconds)


@fault("old-apiserver-stays", "the old API server keeps running under the upgraded kubelet")
def inject_old_api_server(world: World, node: str = "") -> None:
    """Keep the old pod of kube-apiserver, although its manifest is new."""

    def keep_old_pod(world: World, host: Host) -> None:
        version = host.rke2.previous or host.rke2.process
        layers.run_static_pod(world, host, "kube-apiserver", version, world.seed.created_at)

    name = _check_node_name(world, node)
    after_change(world, name, keep_old_pod, lambda host: host.machine.runs_api_server)


@fault("learner-stays", "the etcd member of the changed server is a learner and is never promoted")
def inject_learner_stays(world: World, node: str = "") -> None:
    """Turn the server's member into a learner after its change."""

    def demote(world: World, host: Host) -> None:
        for cluster in world.etcd:
            for member in cluster.list_members_on(host.name):
                member.learner = True

    after_change(world, _check_node_name(world, node), demote, lambda host: host.machine.runs_etcd)


@fault("ready-is-stale", "the changed node is still Ready, but its last heartbeat is from before")
def inject_stale_ready(world: World, node: str = "") -> None:
    """Stop the heartbeats just before the restart, and keep the controller from noticing."""

    def freeze(world: World, host: Host) -> None:
        started = host.units[layers.get_rke2_unit(host)].started or world.now(host)
        host.last_heartbeat_at = started - timedelta(seconds=5)
        world.delays.node_monitor_grace = math.inf

    after_change(world, _check_node_name(world, node), freeze)


@fault("left-cordoned", "the changed node stays cordoned")
def inject_left_cordoned(world: World, node: str = "") -> None:
    """Cordon the node after its change, and make the operator's uncordon do nothing."""

    def cordon(world: World, host: Host) -> None:
        world.faults.uncordon_ignored_nodes.add(host.name)
        persistence.set_cordon(world, host.name, cordoned=True)

    after_change(world, _check_node_name(world, node), cordon)


@fault("flaps-after-restart", "the changed node is Ready for `up` seconds, then not for `down`")
def inject_flaps_after_restart(
    world: World, node: str = "", up: float = 0.15, down: float = 0.15
) -> None:
    """Make the node flap faster than it could settle."""
    world.limits["roll_settle"] = nodes.FLAP_DETECTION_SECONDS

    def flap(world: World, host: Host) -> None:
        world.faults.flapping_nodes[host.name] = (float(up), float(down))
        schedule_action(world, up, nodes.flap_node_readiness, host.name, up, down)

    after_change(world, _check_node_name(world, node), flap)


@fault("roll-snapshot", "the snapshot for a step is missing, old, uncopied or has a corrupt-copy")
def inject_roll_snapshot(world: World, outcome: str, step: str = "before") -> None:
    """Spoil the snapshot that the operator takes, and delete those of earlier attempts."""
    require_choice("step", step, operator.NAME_BY_STEP)
    world.rolls.snapshot_outcomes[step] = require_choice("outcome", outcome, operator.OUTCOMES)
    operator.remove_snapshots(world, operator.NAME_BY_STEP[step])
    if step == "before":
        operator.remove_snapshots(world, operator.NAME_BY_STEP["after"])


@fault("bastion-reboots", "the bastion is down for this many seconds while a node is checked")
def inject_bastion_reboots(world: World, seconds: float = 0.7) -> None:
    """Reboot the bastion, or else the front door, during `node` or `watch`."""
    world.rolls.bastion_reboot_seconds = float(seconds)


register_simple_fault(
    "rolls",
    "servers-change-together",
    "during `watch`, the operator changes the first two nodes at once",
    servers_change_together=True,
)
register_simple_fault(
    "rolls",
    "agent-goes-first",
    "during `watch`, the operator changes an agent before the servers",
    agent_goes_first=True,
)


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


@fault("chart-fails", "Helm cannot upgrade this chart, although its Job completes")
def inject_chart_fails(world: World, chart: str = "rke2-traefik") -> None:
    """Make each upgrade of the chart fail once the first node has been changed."""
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
    name = _check_node_name(world, node)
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
    world.rolls.deprecated_apis.append((_check_node_name(world, node), labels))


@fault("longhorn-degraded", "the cluster has a Longhorn volume with this `robustness`")
def inject_longhorn_volume(
    world: World, robustness: str = "degraded", name: str = "pvc-database"
) -> None:
    """Add an attached Longhorn volume, which also makes the API serve that resource."""
    require_choice("robustness", robustness, ("healthy", "degraded", "faulted", "unknown"))
    uid, created = world.seed.derive_uuid("volume", name), world.seed.created_at
    volume = objects.build_object("Volume", "longhorn-system", name, created, uid)
    status = {"robustness": robustness, "state": "attached"}
    world.objects.put(volume | {"spec": {"numberOfReplicas": 3}, "status": status})


@fault("add-on-rollout-takes", "during `next`, Traefik replaces its pods over this many seconds")
def inject_slow_rollout(world: World, seconds: float) -> None:
    """Make the ingress controller's DaemonSet roll out, if it exists, at the next `next`."""
    world.rolls.rollout_seconds = float(seconds)


@step_hook("next")
async def _start_slow_rollout(world: World, _roll: Roll, _request: StepRequest) -> None:
    """Report one more updated pod at even intervals, if a fault asks for a slow rollout."""
    seconds = world.rolls.rollout_seconds
    if seconds is None:
        return
    pods = len(world.layout.nodes)
    _report_outdated_pods(world, pods)
    for step in range(1, pods + 1):
        schedule_action(world, seconds * step / pods, _report_outdated_pods, pods - step)


def _report_outdated_pods(world: World, outdated: int) -> None:
    """Set how many of Traefik's pods still have its earlier template."""
    if daemon_set := world.objects.get("DaemonSet", SYSTEM_NAMESPACE, _INGRESS):
        status = daemon_set["status"]
        status["updatedNumberScheduled"] = max(0, status["desiredNumberScheduled"] - outdated)
        world.objects.put(daemon_set)
