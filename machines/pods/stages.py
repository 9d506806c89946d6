"""The stages of the acceptance run that need real pods, in the order in which they run."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from machines import dirs
from machines.health import require_health_passes
from machines.pods import (
    causes,
    chart_upgrades,
    controller,
    hardened,
    health,
    kubeconfig,
    network,
    outage,
    overlay,
    roll_checks,
    stage,
    upgrade,
)
from machines.pods.expected_cards import EXPECTED_CARDS
from machines.pods.restore import (
    keep_data,
    late_boot,
    lost_quorum,
    new_servers,
    overwrite,
    replace,
    rollback,
    takeover,
)
from machines.stages import Stage
lazy from machines.steps import Step


def _verify_basics(directory: Path, step: Step) -> None:
    """Run the steps on real pods that CI has time for."""
    with step("real pods: blocking the VXLAN port stops the traffic between two pods"):
        overlay.verify_overlay()
    with step("real pods: health is green"):
        require_health_passes(directory / "health")
    kubeconfig.verify_roles(directory, step)
    network.verify_healthy(directory, step)
    causes.verify_causes(directory, step, causes.QUICK_FAULTS, causes.QUICK_CHECKS)


POD_STAGES: Final[dict[Stage, Callable[[Path, Step], None]]] = {
    Stage.PODS: _verify_basics,
    Stage.POD_HEALTH: health.verify_broken_pods,
    Stage.POD_NETWORK: network.verify_all,
    Stage.POD_CHARTS: chart_upgrades.verify_chart_upgrades,
    Stage.HARDENED: hardened.verify_hardened_hosts,
    Stage.ROLL_CHECKS: roll_checks.verify_roll_checks,
    Stage.POD_UPGRADE: upgrade.verify_upgrade,
    Stage.CONTROLLER: controller.verify_controller,
    # These stages come last, because health remembers the restarts that they cause.
    Stage.POD_KUBECONFIG: kubeconfig.verify_kubeconfig,
    Stage.POD_CAUSES: causes.verify_causes,
    Stage.POD_OUTAGE: outage.verify_outage,
    Stage.RESTORE: lost_quorum.verify_restore,
    Stage.KEEP_DATA_KILLED: partial(keep_data.verify_keep_data, kills_etcd=True),
    Stage.RESTORE_LATE_BOOT: late_boot.verify_late_boot,
    Stage.KEEP_DATA: partial(keep_data.verify_keep_data, kills_etcd=False),
    Stage.RESTORE_TAKEOVER: takeover.verify_takeover,
    Stage.ROLLBACK: rollback.verify_rollback,
    Stage.RESTORE_REPLACE: replace.verify_replace,
    # No other stage can follow these two, because the first one renames a server.
    Stage.RESTORE_NEW_SERVERS: new_servers.verify_new_servers,
    Stage.RESTORE_OVERWRITE: overwrite.verify_overwrite,
}
POD_SELECTIONS: Final = frozenset({*POD_STAGES, *EXPECTED_CARDS})
"""The values of `--fault` that need real pods."""


def run_pod_stages(selected: frozenset[str], directory: Path, step: Step) -> None:
    """Start the lab with real pods, and run the selected stages and then the selected faults."""
    is_up = False
    with step("real pods: up"):
        stage.start_pod_lab()
        is_up = True
    if not is_up:
        return
    for name, verify in POD_STAGES.items():
        if name in selected:
            verify(dirs.make_private_dir(directory / name), step)
    causes.verify_causes(directory, step, selected)
