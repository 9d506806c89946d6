"""Faults of a roll: versions, mistakes of the operator, and nodes that do not recover.

A fault with an optional `node` applies to the node that was changed last, or is changed next.
"""

import math
from dataclasses import replace
from datetime import timedelta

from rke2_acceptance.lab.cluster import nodes
from rke2_acceptance.lab.cluster.work_queue import schedule_action
from rke2_acceptance.lab.components.fault_helpers import register_simple_fault, require_choice
from rke2_acceptance.lab.components.nodes import layers
from rke2_acceptance.lab.components.rolls import control, installer, persistence, snapshots
from rke2_acceptance.lab.components.rolls.registry import after_change, finish_change
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.versions import get_bundled_etcd_version
from rke2_acceptance.lab.model.world import World

__all__ = ["control"]


def check_node_name(world: World, node: str) -> str:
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
    world.rolls.skipped_restarts.add(check_node_name(world, node))


@fault("wrong-version-installed", "the operator installs this version, or else another rke2rN")
def inject_wrong_version(world: World, version: str = "", node: str = "") -> None:
    """Make the operator install something other than the target: `rke2r1` for `rke2r2`."""
    world.rolls.wrong_versions[check_node_name(world, node)] = version and _check_version(version)


@fault("restart-takes", "RKE2 takes this many seconds to restart, and `node` starts meanwhile")
def inject_slow_restart(world: World, seconds: float, node: str = "") -> None:
    """Delay the extraction of the runtime, as a slow registry does."""
    world.rolls.restart_seconds[check_node_name(world, node)] = float(seconds)


@fault("old-apiserver-stays", "the old API server keeps running under the upgraded kubelet")
def inject_old_api_server(world: World, node: str = "") -> None:
    """Keep the old pod of kube-apiserver, although its manifest is new."""

    def keep_old_pod(world: World, host: Host) -> None:
        version = host.rke2.previous or host.rke2.process
        layers.run_static_pod(world, host, "kube-apiserver", version, world.seed.created_at)

    name = check_node_name(world, node)
    after_change(world, name, keep_old_pod, lambda host: host.machine.runs_api_server)


@fault("learner-stays", "the etcd member of the changed server is a learner and is never promoted")
def inject_learner_stays(world: World, node: str = "") -> None:
    """Turn the server's member into a learner after its change."""

    def demote(world: World, host: Host) -> None:
        for cluster in world.etcd:
            for member in cluster.list_members_on(host.name):
                member.learner = True

    after_change(world, check_node_name(world, node), demote, lambda host: host.machine.runs_etcd)


@fault("ready-is-stale", "the changed node is still Ready, but its last heartbeat is from before")
def inject_stale_ready(world: World, node: str = "") -> None:
    """Stop the heartbeats just before the restart, and keep the controller from noticing."""

    def freeze(world: World, host: Host) -> None:
        started = host.units[layers.get_rke2_unit(host)].started or world.now(host)
        host.last_heartbeat_at = started - timedelta(seconds=5)
        world.delays.node_monitor_grace = math.inf

    after_change(world, check_node_name(world, node), freeze)


@fault("left-cordoned", "the changed node stays cordoned")
def inject_left_cordoned(world: World, node: str = "") -> None:
    """Cordon the node after its change, and make the operator's uncordon do nothing."""

    def cordon(world: World, host: Host) -> None:
        world.faults.uncordon_ignored_nodes.add(host.name)
        persistence.set_cordon(world, host.name, cordoned=True)

    after_change(world, check_node_name(world, node), cordon)


@fault("flaps-after-restart", "the changed node is Ready for `up` seconds, then not for `down`")
def inject_flaps_after_restart(
    world: World, node: str = "", up: float = 0.15, down: float = 0.15
) -> None:
    """Make the node flap faster than it could settle."""
    # The API's timestamps have whole seconds, so a shorter settling time could miss every flap.
    world.limits["roll_settle"] = 1.5

    def flap(world: World, host: Host) -> None:
        world.faults.flapping_nodes[host.name] = (float(up), float(down))
        schedule_action(world, up, nodes.flap_node_readiness, host.name, up, down)

    after_change(world, check_node_name(world, node), flap)


@fault("roll-snapshot", "the snapshot for a step is missing, old, uncopied or has a corrupt-copy")
def inject_roll_snapshot(world: World, outcome: str, step: str = "before") -> None:
    """Spoil the snapshot that the operator takes, and delete those of earlier attempts."""
    require_choice("step", step, snapshots.NAME_BY_STEP)
    world.rolls.snapshot_outcomes[step] = require_choice("outcome", outcome, snapshots.OUTCOMES)
    snapshots.remove_snapshots(world, snapshots.NAME_BY_STEP[step])
    if step == "before":
        snapshots.remove_snapshots(world, snapshots.NAME_BY_STEP["after"])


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
