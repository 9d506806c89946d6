"""The `upgrade` stage: the manual's playbook upgrades the lab, and a fault stops it halfway.

The stand-in pulls no image, upgrades no chart and does not replace `kubectl`.
"""

import dataclasses
import json
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from machines import cluster, dirs, gobuild, health, lab, layer, topology, upgrade_playbook, workers
from machines.commands import format_tail
from machines.container import Container
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError
lazy from machines.steps import Step
lazy from machines.topology import Machine
lazy from machines.upgrade_playbook import Workstation

_FIRST, _SECOND, _THIRD = topology.CONTROL_PLANES
_OLD_RELEASE: Final = layer.RELEASES_DIR / topology.RKE2_VERSION
_NEW_RELEASE: Final = layer.RELEASES_DIR / topology.UPGRADE_VERSION
_ANSIBLE_FAILED_STATUS: Final = 2
_WATCH_EXIT_TIMEOUT_SECONDS: Final = 120.0


def verify_upgrade(directory: Path, step: Step) -> None:
    """Run the steps of the stage in order, and stop at the first one that fails."""
    workstation = None
    with step(f"a cluster with workers, on which {topology.UPGRADE_VERSION} can be installed"):
        _prepare_lab()
        workstation = upgrade_playbook.create_workstation(directory)
    if workstation is not None:
        run_until_failure(step, _STEPS, workstation)


def _prepare_lab() -> None:
    """Start the lab, and put the programs of the new release where each node will find them."""
    kubernetes = gobuild.build_go_module(gobuild.define_kubernetes_module(topology.UPGRADE_VERSION))
    rke2 = gobuild.build_go_module(gobuild.define_rke2_module(topology.UPGRADE_VERSION))
    health.start_lab_for_health_runs()
    # Every other stage needs the old version, so the next `up` must recreate the lab.
    dataclasses.replace(lab.LabState.load(), layers="upgraded").save()
    # RKE2's supervisor keeps its certificate in this Secret, and the gates read it.
    cluster.kubectl("-n", "kube-system", "create", "secret", "generic", "rke2-serving")
    for machine in topology.NODES:
        release = Container(machine).root / _NEW_RELEASE
        release.mkdir()
        shutil.copy(rke2 / "rke2", release)
        is_server = machine in topology.CONTROL_PLANES
        for program in gobuild.STATIC_POD_PROGRAMS if is_server else ("kube-proxy",):
            shutil.copy(kubernetes / program, release)


def _verify_check_mode(workstation: Workstation) -> None:
    """Require that `--check` changes no node, takes no snapshot and opens no roll."""
    before = _observe_nodes(topology.NODES)
    workstation.run_playbook("check", 0, "--check")
    _require_unchanged(before)
    if workstation.snapshot_directory.exists() or workstation.read_status()["open"]:
        raise UnexpectedResultError("--check copied a snapshot or opened a roll")


def _verify_fault_stops_play(workstation: Workstation) -> None:
    """Give the second server an image with the old API server, and require that the play stops.

    The unit starts, the Node is Ready with the new version, and the pod has the new image's name.
    """
    second = Container(_SECOND)
    program = f"/{_NEW_RELEASE}/kube-apiserver"
    second.check_output("mv", program, f"{program}.correct")
    second.check_output("ln", "-s", f"/{_OLD_RELEASE}/kube-apiserver", program)
    untouched = _observe_nodes([_THIRD, *topology.WORKERS])
    output = workstation.run_playbook("fault", _ANSIBLE_FAILED_STATUS)
    failure = output.rpartition("TASK [Show the gates]")[2]
    if not all(text in failure for text in ("STOP  node.api", topology.RKE2_VERSION)):
        raise UnexpectedResultError(
            f"the play did not stop at the old API server\n{format_tail(output, 60)}"
        )
    _require_statuses(workstation, ["passed", "failed", *["pending"] * 4])
    _require_upgraded([_FIRST])
    _require_unchanged(untouched)


def _verify_repair_and_limit(workstation: Workstation) -> None:
    """Repair the second server, and require that a play limited to it changes no other node."""
    second = Container(_SECOND)
    program = f"/{_NEW_RELEASE}/kube-apiserver"
    second.check_output("mv", f"{program}.correct", program)
    second.check_output("systemctl", "restart", "rke2-container@kube-apiserver.service")
    lab.wait_until_healthy()
    untouched = _observe_nodes(machine for machine in topology.NODES if machine != _SECOND)
    workstation.run_playbook("limit", 0, f"--limit={_SECOND.name}")
    _require_statuses(workstation, ["passed", "passed", *["pending"] * 4])
    _require_unchanged(untouched)


def _verify_play_finishes(workstation: Workstation) -> None:
    """Run the play again with `upgrade watch` beside it, and require a complete upgrade."""
    untouched = _observe_nodes([_FIRST, _SECOND])
    with workstation.start("watch", workstation.build_suite_command("upgrade", "watch")) as watch:
        workstation.run_playbook("finish", 0)
        watch.require_exit(0, _WATCH_EXIT_TIMEOUT_SECONDS)
    _require_unchanged(untouched)
    _require_upgraded(topology.NODES)
    lab.wait_until_healthy()
    if (status := workstation.read_status())["open"]:
        raise UnexpectedResultError(f"the roll is still open: {status}")


def _verify_nothing_left(workstation: Workstation) -> None:
    """Require that the play changes nothing once the upgrade is complete."""
    before = _observe_nodes(topology.NODES)
    workstation.run_playbook("again", 0)
    _require_unchanged(before)


def verify_restart(
    workstation: Workstation, accepted: Iterable[str] = upgrade_playbook.ACCEPTED_FAILURES
) -> None:
    """Take the VIP holder through the steps of `maintenance restart`."""
    server = Container(_FIRST)
    server.check_output("rke2", "etcd-snapshot", "save", "--name=pre-restart")
    snapshots = (server.root / cluster.DATA_DIR.lstrip("/")).glob("*/db/snapshots/pre-restart-*")
    shutil.copy(max(snapshots), dirs.make_private_dir(workstation.snapshot_directory))
    workstation.run_suite(
        "restart-before",
        *("maintenance", "before", "restart", _FIRST.name),
        f"--snapshot-copy={workstation.snapshot_directory}",
        *(f"--accept={text}" for text in accepted),
    )
    workstation.run_suite("restart-next", "maintenance", "next", _FIRST.name)
    server.check_output("systemctl", "restart", "--no-block", cluster.SERVER_UNIT)
    workstation.run_suite("restart-node", "maintenance", "node", _FIRST.name)
    server.check_output("rke2", "etcd-snapshot", "save", "--name=post-restart")
    workstation.run_suite("restart-after", "maintenance", "after")


def _observe_nodes(machines: Iterable[Machine]) -> dict[Machine, dict[str, str]]:
    """Return what an installation or a restart would change on each of these nodes."""
    observed = {}
    for machine in machines:
        unit = _get_unit(machine)
        scripts = {
            "processes": f"systemctl show -p Id,MainPID {unit} rke2-container@kube-proxy "
            "rke2-container@etcd rke2-container@kube-apiserver",
            "binary": "sha256sum /usr/local/bin/rke2",
            "journal": f"journalctl --quiet --unit={unit} --grep='Starting|Stopping'",
        }
        observed[machine] = {
            name: Container(machine).check_output("sh", "-c", script)
            for name, script in scripts.items()
        }
    return observed


def _require_unchanged(before: dict[Machine, dict[str, str]]) -> None:
    """Raise unless each node still has the same processes, binary, and starts in its journal."""
    changes = [
        f"{machine.name}: {name} changed from {before[machine][name]!r} to {value!r}"
        for machine, observed in _observe_nodes(before).items()
        for name, value in observed.items()
        if value != before[machine][name]
    ]
    if changes:
        raise UnexpectedResultError("\n".join(changes))


def _require_upgraded(machines: Iterable[Machine]) -> None:
    """Raise unless the running programs of each node report the new version, without the suite."""
    for machine in machines:
        programs = gobuild.STATIC_POD_PROGRAMS
        programs_on_node = programs if machine in topology.CONTROL_PLANES else ("kube-proxy",)
        units = [_get_unit(machine), *(f"rke2-container@{name}" for name in programs_on_node)]
        versions = {
            unit: Container(machine).check_output(
                "sh", "-c", f"/proc/$(systemctl show --value -p MainPID {unit})/exe --version"
            )
            for unit in units
        }
        node = json.loads(cluster.kubectl("get", "node", machine.name, "-o", "json"))
        versions["the Node"] = node["status"]["nodeInfo"]["kubeletVersion"]
        if not all(topology.UPGRADE_VERSION in text for text in versions.values()):
            raise UnexpectedResultError(f"{machine.name} is not upgraded: {versions}")


def _require_statuses(workstation: Workstation, statuses: list[str]) -> None:
    """Raise unless the roll is open and its nodes, in order, have these statuses."""
    expected = {
        machine.name: status for machine, status in zip(topology.NODES, statuses, strict=True)
    }
    status = workstation.read_status()
    if not status["open"] or status["nodes"] != expected:
        raise UnexpectedResultError(f"the roll is {status}, expected an open one with {expected}")


def _get_unit(machine: Machine) -> str:
    """Return the name of RKE2's unit on the node."""
    return cluster.SERVER_UNIT if machine in topology.CONTROL_PLANES else workers.AGENT_UNIT


_STEPS: Final = {
    "the playbook with --check changes nothing": _verify_check_mode,
    "an old API server on the second server stops the play before the third": (
        _verify_fault_stops_play
    ),
    "after the repair, the playbook with --limit continues only that server": (
        _verify_repair_and_limit
    ),
    "the playbook finishes the roll, and `upgrade watch` agrees": _verify_play_finishes,
    "the playbook leaves an upgraded cluster alone": _verify_nothing_left,
    "`maintenance restart` of the VIP holder passes": verify_restart,
}
