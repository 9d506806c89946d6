"""The `rollback` stage: six upgraded nodes without Internet access go back to the old version."""

import tarfile
from pathlib import Path
from typing import Final

from machines import cluster, lab, layer, releases, topology, workers
from machines.container import Container
from machines.pods import stage
from machines.pods.restore import database_mount, workload
from machines.pods.restore.operator import AUTHORIZE_OPTION, create_operator
from machines.steps import run_until_failure
from machines.suite import require_texts
lazy from machines.pods.restore.operator import Operator
lazy from machines.steps import Step

_SERVER: Final = Container(topology.CONTROL_PLANES[0])
_BEFORE: Final = (
    *("before", "--rollback", "--artifacts=.", "--snapshot=snapshot", "--token-file=token"),
    *(f"--server={_SERVER.machine.name}", AUTHORIZE_OPTION),
)


def verify_rollback(directory: Path, step: Step) -> None:
    """Upgrade every node, and roll the upgrade back."""
    with step(f"rollback: six nodes on {topology.POD_LAB_VERSION}"):
        stage.start_pod_lab(needs_old_version=True)
    with create_operator(directory, _SERVER.machine) as operator:
        run_until_failure(step, _STEPS, operator, "rollback: ")


def _upgrade(operator: Operator) -> None:
    """Take a snapshot, lose some data, and upgrade the nodes without the suite."""
    operator.snapshot = workload.take_snapshot(_SERVER.machine)
    workload.copy_backup(operator, _SERVER.machine)
    workload.lose_data()
    version = topology.POD_LAB_UPGRADE_VERSION
    for node in map(Container, topology.NODES):
        unit = workers.AGENT_UNIT if node.machine in topology.WORKERS else cluster.SERVER_UNIT
        node.check_output(
            "env", f"INSTALL_RKE2_VERSION={version}", "sh", f"/{layer.INSTALLER_PATH}"
        )
        node.check_output("systemctl", "restart", unit, timeout=workload.RECOVERY_TIMEOUT_SECONDS)
    lab.wait_until_healthy(workload.RECOVERY_TIMEOUT_SECONDS)
    workers.wait_until_passing(lambda: _check_versions(version))


def _write_artifacts(operator: Operator) -> None:
    """Give the operator the old release's files. The lab pulls its images, so theirs is empty."""
    suffix = f"linux-{layer.ARCHITECTURE}.tar.gz"
    with tarfile.open(operator.login.home / f"rke2.{suffix}", "w:gz") as archive:
        archive.add(releases.collect_programs(topology.POD_LAB_VERSION)["rke2"], "bin/rke2")
    operator.run(f"tar -czf rke2-images.{suffix} --files-from=/dev/null")
    operator.run(f"sha256sum rke2*.{suffix} > sha256sum-{layer.ARCHITECTURE}.txt")


def _begin(operator: Operator) -> None:
    """Require that `before` passes only once the dangerous killall has been replaced."""
    _write_artifacts(operator)
    database_mount.endanger_database(_SERVER)
    refusal = operator.run_restore(*_BEFORE, status=1)
    require_texts(refusal, ["rke2-killall.sh", workload.DATABASE_DIR])
    database_mount.install_new_killall(_SERVER)
    operator.run_restore(*_BEFORE)


def _stage(operator: Operator) -> None:
    """Require that every node has the old images and still runs, when the first stop is due."""
    # With every node cordoned, the budget would hold the drain until its time limit.
    cluster.kubectl(workload.NAMESPACE_OPTION, "delete", "poddisruptionbudget", "web")
    operator.follow(until="Stop")
    _require_image_archives(f"rollback/images-{topology.POD_LAB_VERSION}")
    for node in map(Container, topology.NODES):
        node.check_output("pgrep", "--exact", "kubelet")


def _roll_back(operator: Operator) -> None:
    """Run the remaining actions, and confirm the versions without the suite."""
    operator.follow()
    _require_image_archives("agent/images")
    database_mount.require_mount_intact(_SERVER)
    workers.wait_until_passing(lambda: _check_versions(topology.POD_LAB_VERSION))


def _require_image_archives(directory: str) -> None:
    """Require that every node has the old images in this part of RKE2's data directory."""
    for node in map(Container, topology.NODES):
        require_texts(node.check_output("ls", f"{cluster.DATA_DIR}/{directory}"), ["rke2-images"])


def _check_versions(version: str) -> list[str]:
    """Return a message for each node whose running kubelet or API server has another version."""
    programs = [(node, "kubelet") for node in topology.NODES]
    programs += [(server, "kube-apiserver") for server in topology.CONTROL_PLANES]
    return [
        f"{node.name} does not run {program} {version}"
        for node, program in programs
        if version not in Container(node).run(["pgrep", "--list-full", "--exact", program]).stdout
    ]


_STEPS: Final = {
    f"the nodes are upgraded to {topology.POD_LAB_UPGRADE_VERSION}": _upgrade,
    "`before` refuses a killall that would delete a mounted database": _begin,
    "the old version is staged before anything stops": _stage,
    "every node runs the old version": _roll_back,
    "`after` passes, the Deployment is back, and a new Service works": workload.require_restored,
}
