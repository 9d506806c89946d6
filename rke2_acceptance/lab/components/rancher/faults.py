"""Faults of a cluster whose inventory has the part `rancher` or `rancher-provisioned`."""

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.api.objects import CONTROL_PLANE_ROLE_KEY, build_object
from rke2_acceptance.lab.components.rancher.system_agent import UNIT
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.world import World


@fault("rancher-agent-stopped", "Rancher's system agent is stopped on the node")
def stop_system_agent(world: World, node: str = "rke-cp01") -> None:
    """Stop the unit of the system agent."""
    units = require_host(world, node).units
    if UNIT not in units:
        raise FaultError(f"this cluster has no {Part.RANCHER_PROVISIONED.description}")
    units[UNIT] = units[UNIT].as_stopped()


@fault("rancher-owns-plans", "Rancher manages the cluster's version with Plans of its own")
def create_rancher_plans(world: World) -> None:
    """Create the Plans with which Rancher has upgraded an imported cluster."""
    for name, operator in (("rke2-master-plan", "Exists"), ("rke2-worker-plan", "DoesNotExist")):
        uid = world.seed.derive_uuid("plan", name)
        labels = {"rancher-managed": "true"}
        plan = build_object("Plan", "cattle-system", name, world.now(), uid, labels=labels)
        role = {"key": CONTROL_PLANE_ROLE_KEY, "operator": operator}
        plan["spec"] = {
            "version": world.layout.rke2_version,
            "concurrency": 1,
            "cordon": True,
            "nodeSelector": {"matchExpressions": [role]},
            "tolerations": [{"operator": "Exists"}],
            "serviceAccountName": "system-upgrade-controller",
            "upgrade": {"image": "rancher/rke2-upgrade"},
        }
        world.objects.put(plan)
