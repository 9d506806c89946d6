"""The stages of the acceptance run that need real pods, in the order in which they run."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from machines import dirs
from machines.pods import (
    controller,
    hardened,
    health,
    network,
    overlay,
    roll_checks,
    stage,
    upgrade,
)
from machines.stages import Stage

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from machines.steps import Step


def _verify_basics(directory: Path, step: Step) -> None:
    """Run the steps on real pods that CI has time for."""
    with step("real pods: blocking the VXLAN port stops the traffic between two pods"):
        overlay.verify_overlay()
    health.verify_health_is_green(directory, step)
    upgrade.verify_readiness(directory, step)
    network.verify_basics(directory, step)


POD_STAGES: Final[dict[Stage, Callable[[Path, Step], None]]] = {
    Stage.PODS: _verify_basics,
    Stage.POD_HEALTH: health.verify_broken_pods,
    Stage.POD_NETWORK: network.verify_all,
    Stage.HARDENED: hardened.verify_hardened_hosts,
    Stage.ROLL_CHECKS: roll_checks.verify_roll_checks,
    Stage.POD_UPGRADE: upgrade.verify_upgrade,
    Stage.CONTROLLER: controller.verify_controller,
}


def run_pod_stages(selected: frozenset[str], directory: Path, step: Step) -> None:
    """Start the lab with real pods, and run each selected stage in a directory of its own."""
    is_up = False
    with step("real pods: up"):
        stage.start_pod_lab()
        is_up = True
    for name, verify in POD_STAGES.items():
        if is_up and name in selected:
            verify(dirs.make_private_dir(directory / name), step)
