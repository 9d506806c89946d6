"""The requests of a step of a restore, for `--plan`."""

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.components.nodes.startup import build_startup_request
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.observation import build_observation_request
from rke2_acceptance.operations.restore.takeover import build_save_request
lazy from rke2_acceptance.drills.sandbox.dry_run import DryRunSandbox


def plan_restore_step(sandbox: DryRunSandbox) -> None:
    """Record the requests with which every step begins, and the only one that writes."""
    cluster = sandbox.cluster
    for node in cluster.nodes:
        observation = build_observation_request(cluster, node, node.paths or Rke2Paths())
        sandbox.planner.send([build_startup_request(cluster, node), observation])
    attempt = Attempt(id="ID")
    sandbox.planner.send(
        [build_save_request(cluster, node, attempt) for node in cluster.control_planes]
    )
