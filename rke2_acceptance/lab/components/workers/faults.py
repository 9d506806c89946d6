"""Faults of nodes from phase D on: Ready, Leases, labels, taints, cordons, CiliumNodes, reboots."""

from rke2_acceptance.lab.api.builders import CONTROL_PLANE_ROLE_KEY
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster import nodes
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.injected_faults import RebootOutcome
from rke2_acceptance.lab.model.world import World

_PLEG_UNHEALTHY = {"message": "PLEG is not healthy: pleg was last seen active 3m2s ago"}


@fault("node-not-ready", "the node's kubelet says that it is not ready, and it stays so")
def inject_node_not_ready(world: World, node: str) -> None:
    """Condition, and the taints that follow from it."""
    name = require_host(world, node).name
    nodes.mark_node_not_ready(
        world, world.objects, name, reason="KubeletNotReady", **_PLEG_UNHEALTHY
    )


@fault("node-flaps", "the node is Ready and NotReady in turn, for so many seconds each")
def inject_node_flaps(world: World, node: str, up: float = 0.3, down: float = 0.3) -> None:
    """Whoever asks once may meet it Ready."""
    world.faults.flapping_nodes[require_host(world, node).name] = (float(up), float(down))


@fault("nodes-ready-after", "the workers, or these nodes, become Ready only after so many seconds")
def inject_slow_node_readiness(
    world: World, seconds: float, nodes: list[str] | None = None
) -> None:
    """Slow, and healthy."""
    names = nodes or [machine.name for machine in world.layout.workers]
    for name in names:
        world.faults.ready_delay_seconds[require_host(world, str(name)).name] = float(seconds)


@fault("lease-stale", "the node says Ready, and its Lease was renewed so many seconds ago")
def inject_lease_stale(world: World, node: str, seconds: float = 1200.0) -> None:
    """Nobody has noticed yet (kubernetes#85895)."""
    world.faults.stale_leases[require_host(world, node).name] = float(seconds)


@fault("taint-stays", "a taint of the controllers stays on the node, Ready or not")
def inject_stuck_taint(
    world: World, node: str, key: str = taints.NOT_READY, effect: str = "NoSchedule"
) -> None:
    """Nothing is scheduled there."""
    name = require_host(world, node).name
    world.faults.stuck_taint_nodes.add(name)
    taints.add_taint(world.objects, name, key, effect)


@fault("label-lost", "the node has lost the label wetopi.io/role")
def inject_label_lost(world: World, node: str) -> None:
    """It registered anew without it."""
    _set_role_label(world, node, None)


@fault("label-differs", "the node's label wetopi.io/role has another value")
def inject_label_differs(world: World, node: str, value: str = "platforms") -> None:
    """Nearly right."""
    _set_role_label(world, node, value)


@fault("label-on-control-plane", "a control plane has the label wetopi.io/role=platform, too")
def inject_label_on_control_plane(world: World, node: str = "rke-cp03") -> None:
    """Platform pods may go there."""
    _set_role_label(world, node, "platform")


@fault("cp-taint-missing", "the control plane has no taint control-plane:NoSchedule")
def inject_cp_taint_missing(world: World, node: str = "rke-cp02") -> None:
    """Whatever has no selector may be scheduled there."""
    taints.remove_taints(world.objects, require_host(world, node).name, CONTROL_PLANE_ROLE_KEY)


@fault("node-cordoned", "the node is unschedulable")
def inject_node_cordoned(world: World, node: str) -> None:
    """A human had a reason."""
    _patch_if_exists(world, "Node", node, {"spec": {"unschedulable": True}})
    taints.add_taint(world.objects, node, taints.UNSCHEDULABLE, "NoSchedule")


@fault("drained-node-stays-cordoned", "`kubectl uncordon` says that it did it, and it did not")
def inject_uncordon_ignored(world: World, node: str = "rke-platform01") -> None:
    """Its rc is 0."""
    world.faults.uncordon_ignored_nodes.add(require_host(world, node).name)


@fault("ciliumnode-missing", "the node has no CiliumNode")
def inject_ciliumnode_missing(world: World, node: str) -> None:
    """Its agent has never registered."""
    world.objects.delete("CiliumNode", "", require_host(world, node).name)


@fault("ciliumnode-cidr", "the node's CiliumNode has this podCIDR")
def inject_ciliumnode_cidr(world: World, node: str, cidr: str = "10.0.3.0/24") -> None:
    """A foreign one, or another node's."""
    _patch_if_exists(world, "CiliumNode", node, {"spec": {"ipam": {"podCIDRs": [cidr]}}})


@fault("reboot", f"what becomes of a node that reboots, `how` is {', '.join(RebootOutcome)}")
def inject_reboot_failure(world: World, how: str, node: str = "rke-platform02") -> None:
    """See `RebootOutcome`."""
    if how not in list(RebootOutcome):
        raise FaultError(f"`how` is one of {', '.join(RebootOutcome)}, not `{how}`")
    world.faults.reboot_outcomes[require_host(world, node).name] = RebootOutcome(how)


@fault("boot-takes", "the machine answers again only so many seconds after its reboot")
def inject_slow_boot(world: World, seconds: float, node: str = "rke-platform02") -> None:
    """Long enough for its node to turn Unknown."""
    world.faults.boot_seconds[require_host(world, node).name] = float(seconds)


def _set_role_label(world: World, node: str, value: str | None) -> None:
    _patch_if_exists(world, "Node", node, {"metadata": {"labels": {"wetopi.io/role": value}}})


def _patch_if_exists(world: World, kind: str, node: str, patch: KubeObject) -> None:
    if world.objects.peek(kind, "", require_host(world, node).name):
        world.objects.merge(kind, "", node, patch)
