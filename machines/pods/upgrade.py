"""The `pod-upgrade` stage: a healthy cluster is ready for an upgrade, and the playbook does it.

A suite that misreads the units cannot see the configuration. It then warns about settings that are
correct, and misses one that is fatal. The stage rules out both.
"""

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from machines import cluster, health, lab, suite, topology, upgrade_playbook
from machines.container import Container
from machines.pods import stage
from machines.pods.cluster import list_objects
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.steps import Step
lazy from machines.upgrade_playbook import Workstation

_TARGET: Final = topology.POD_LAB_UPGRADE_VERSION
_CHECK_COMMAND: Final = ("upgrade", "check", f"--to={_TARGET}", "--drain")
_SETTINGS_GATES: Final = ("configuration", "rejoin", "prerequisites", "target-settings")
_SETTINGS_CODES: Final = ("H13.configuration", "H37.")


def verify_upgrade(directory: Path, step: Step) -> None:
    """Run the steps of the stage in order, and stop at the first one that fails."""
    workstation = None
    with step(f"real pods: six nodes on {topology.POD_LAB_VERSION}"):
        stage.start_pod_lab(needs_old_version=True)
        workstation = upgrade_playbook.create_workstation(directory)
    if workstation is not None:
        run_until_failure(step, _STEPS, workstation, "real pods: ")


def require_clean_settings(log_lines: Iterable[Mapping[str, Any]], roll_step: str) -> None:
    """Raise unless each gate about settings ran in this step, and passed without a warning."""
    gates = {f"{roll_step}.{name}" for name in _SETTINGS_GATES}
    lines = [line for line in log_lines if line.get("gate") in gates and "verdict" in line]
    problems = [f"{gate} did not run" for gate in gates - {line["gate"] for line in lines}]
    problems += (
        f"{line['gate']} is {line['verdict']}: {line['summary']}"
        for line in lines
        if line["verdict"] != "PASS" or line["facts"].get("remarks")
    )
    if problems:
        raise UnexpectedResultError("\n".join(sorted(problems)))


def _verify_health(workstation: Workstation) -> None:
    """Require that health passes, and has no warning about settings."""
    warnings = health.require_health_passes(workstation.directory / "health")
    if about_settings := [name for name in warnings if name.startswith(_SETTINGS_CODES)]:
        raise UnexpectedResultError(f"health warns about {about_settings}")


def _verify_ready(workstation: Workstation) -> None:
    """Require that `upgrade check` passes, and has no warning about settings."""
    reports = workstation.directory / "ready"
    workstation.run_suite("ready", *_CHECK_COMMAND, f"--reports={reports}")
    require_clean_settings(suite.read_apply_log(reports), "before")


def _verify_cluster_reset_fails(workstation: Workstation) -> None:
    """Add `cluster-reset: true` on the first server, and require that `upgrade check` names it."""
    server = Container(topology.CONTROL_PLANES[0])
    original = server.read_file(cluster.CONFIG_PATH)
    reports = workstation.directory / "cluster-reset"
    command = workstation.build_suite_command(*_CHECK_COMMAND, f"--reports={reports}")
    server.write_file(cluster.CONFIG_PATH, f"{original}cluster-reset: true\n", mode=0o600)
    try:
        with workstation.start("cluster-reset", command) as process:
            process.require_exit(1)
    finally:
        server.write_file(cluster.CONFIG_PATH, original, mode=0o600)
    failures = "\n".join(
        f"{line['gate']}: {line['summary']}"
        for line in suite.read_apply_log(reports)
        if line.get("verdict") == "FAIL"
    )
    require_texts(failures, ("before.configuration", server.machine.name, "cluster-reset"))


def _verify_playbook(workstation: Workstation) -> None:
    """Run the playbook with nothing accepted, and require that it upgrades every node."""
    option = f"--extra-vars={json.dumps({'rke2_accept': []})}"
    workstation.run_playbook("playbook", 0, option, version=_TARGET)
    log_lines = suite.read_apply_log(workstation.directory / "reports")
    for roll_step in ("before", "next"):
        require_clean_settings(log_lines, roll_step)
    versions = {node["status"]["nodeInfo"]["kubeletVersion"] for node in list_objects("nodes")}
    if versions != {_TARGET}:
        raise UnexpectedResultError(f"the kubelets run {sorted(versions)}, expected {_TARGET}")
    if (status := workstation.read_status())["open"]:
        raise UnexpectedResultError(f"the roll is still open: {status}")
    lab.wait_until_healthy()


_STEPS: Final = {
    "health passes without a warning about settings": _verify_health,
    "`upgrade check` passes without a warning about settings": _verify_ready,
    "`cluster-reset: true` fails `upgrade check`": _verify_cluster_reset_fails,
    "the playbook upgrades every node without a warning about settings": _verify_playbook,
    "health still passes after the upgrade": _verify_health,
}
