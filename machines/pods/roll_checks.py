"""The `roll-checks` stage: a custom check and the network test each stop a roll on real pods.

Only the first server is upgraded.
"""

import json
from pathlib import Path
from typing import TYPE_CHECKING, Final

from machines import topology, upgrade_playbook
from machines.pods import stage
from machines.pods.cluster import list_objects
from machines.steps import run_until_failure
from machines.suite import UnexpectedResultError, require_texts

if TYPE_CHECKING:
    from machines.steps import Step
    from machines.upgrade_playbook import Workstation

_FIRST, _SECOND, _ = topology.CONTROL_PLANES
_TARGET: Final = topology.POD_LAB_UPGRADE_VERSION
_ANSIBLE_FAILED_STATUS: Final = 2
_CHECK: Final = f"""\
from kubernetes import client


def test_the_web_pods_are_ready(kube):
    pods = client.CoreV1Api(kube).list_namespaced_pod("machines-lab").items
    assert pods
    assert all(pod.status.container_statuses[0].ready for pod in pods)


def test_the_vendor_supports_every_kubelet(kube):
    for node in client.CoreV1Api(kube).list_node().items:
        version = node.status.node_info.kubelet_version
        assert version != "{_TARGET}", f"{{node.metadata.name}} is not supported"
"""


def verify_roll_checks(directory: Path, step: Step) -> None:
    """Run the steps of the stage in order, and stop at the first one that fails."""
    workstation = None
    with step(f"checks between nodes: six nodes on {topology.POD_LAB_VERSION}"):
        stage.start_pod_lab(needs_old_version=True)
        workstation = upgrade_playbook.create_workstation(directory)
    if workstation is not None:
        run_until_failure(step, _STEPS, workstation, "checks between nodes: ")


def _verify_check_stops_play(workstation: Workstation) -> None:
    """Run the playbook with a check that fails as soon as one node runs the target."""
    path = workstation.directory / "test_vendor.py"
    path.write_text(_CHECK)
    variables = {"rke2_checks": [str(path)], "rke2_network": True, "rke2_accept": []}
    option = f"--extra-vars={json.dumps(variables)}"
    output = workstation.run_playbook("check", _ANSIBLE_FAILED_STATUS, option, version=_TARGET)
    texts = ("PASS node.network", "STOP next.checks", f"{_FIRST.name} is not supported")
    require_texts(output, texts)
    _require_only_first_changed(workstation, "passed")


def _verify_blocked_overlay_stops_roll(workstation: Workstation) -> None:
    """Block the overlay's port on the upgraded node, and require that no other node may go."""
    with stage.filter_packets(_FIRST, "input", stage.DROP_OVERLAY_RULE):
        output = _run_failing_step(workstation, "node", _FIRST.name)
    require_texts(output, ("STOP node.network", _FIRST.name, "8472"))
    _require_only_first_changed(workstation, "failed")
    output = _run_failing_step(workstation, "next", _SECOND.name)
    require_texts(output, [f"{_FIRST.name} did not pass its gates"])


def _verify_repaired_node_passes(workstation: Workstation) -> None:
    """Require that the node passes now that its port is open, and close the roll."""
    workstation.run_suite("repaired", "upgrade", "node", _FIRST.name)
    _require_only_first_changed(workstation, "passed")
    workstation.run_suite("abandon", "upgrade", "abandon", "--reason=the test is over")


def _run_failing_step(workstation: Workstation, name: str, node: str) -> str:
    """Run a step of the upgrade and return its output, or raise unless it exits 1."""
    command = workstation.build_suite_command("upgrade", name, node)
    with workstation.start(f"blocked-{name}", command) as process:
        return process.require_exit(1)


def _require_only_first_changed(workstation: Workstation, status: str) -> None:
    """Raise unless the first server has this status, and nothing else has changed or remains."""
    statuses = workstation.read_status()["nodes"]
    started = {name: value for name, value in statuses.items() if value != "pending"}
    if started != {_FIRST.name: status}:
        raise UnexpectedResultError(f"the roll has {started}, expected {_FIRST.name} {status}")
    changed = [
        node["metadata"]["name"]
        for node in list_objects("nodes")
        if node["status"]["nodeInfo"]["kubeletVersion"] == _TARGET
        or node["spec"].get("unschedulable")
    ]
    if changed != [_FIRST.name]:
        raise UnexpectedResultError(f"{changed} are upgraded or cordoned, expected {_FIRST.name}")
    if pods := list_objects("pods", "--all-namespaces", "--selector=rke2-acceptance/test"):
        raise UnexpectedResultError(f"{len(pods)} pods of the network test remain")


_STEPS: Final = {
    "a custom check stops the playbook before the second server": _verify_check_stops_play,
    "a blocked overlay port on the upgraded server stops the roll": (
        _verify_blocked_overlay_stops_roll
    ),
    "the server passes once its port is open": _verify_repaired_node_passes,
}
