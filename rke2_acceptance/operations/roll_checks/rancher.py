"""Checks whether Rancher, and not the operator, performs the cluster's upgrades."""

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Level
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import parse_list
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.kube.workloads import Deployment
from rke2_acceptance.components.nodes.rancher import NAMESPACE, detect_rancher
from rke2_acceptance.operations.roll_checks.plans import Plans
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext


def check_upgrade_ownership(roll: RollContext) -> Query[Findings]:
    """Return a failure if Rancher performs upgrades, or a warning if it has only imported RKE2.

    The cluster is always queried, because it may have been imported after its inventory was
    written. `upgrade check` only warns, because it also prepares an upgrade through Rancher.
    """
    path = f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments"
    plans, nodes, response = yield (
        roll.query(Plans).all_plans.subquery(),
        roll.query(Nodes).via_api.subquery(),
        objects.build_list_request(roll.cluster, path),
    )
    deployments = objects.parse_response(response, lambda text: parse_list(text, Deployment))
    parts = roll.cluster.parts | detect_rancher(nodes.nodes, deployments)
    owned_plans = [str(plan) for plan in plans if plan.is_owned_by_rancher]
    advice = "run `upgrade check`, change the Kubernetes version in Rancher, and then run `health`"
    if Part.RANCHER_PROVISIONED in parts:
        observed = "Rancher provisioned this cluster, so Rancher performs its upgrades"
        detail = "its system agent installs the version that is set in Rancher on every node"
    elif owned_plans:
        observed = "Rancher owns this cluster's Plans, so Rancher performs its upgrades"
        detail = f"it overwrites changes to {', '.join(owned_plans)}"
        advice += "; or else turn off the cluster's version management in Rancher"
    elif Part.RANCHER in parts:
        observed = (
            "this cluster is registered in Rancher; do not change its version there "
            "while you upgrade it in another way"
        )
        return (Finding(observed, level=Level.WARN),)
    else:
        observed = "Neither the nodes, the Deployments nor the Plans show any sign of Rancher."
        roll.record_observed(observed, "before.rancher")
        return ()
    if roll.options.get("check_only"):
        return (Finding(observed, level=Level.WARN),)
    return (Finding(observed, details=[detail], hint=Fix(advice)),)
