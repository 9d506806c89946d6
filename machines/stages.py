"""The stages of the acceptance run, and the choice of those that `make machines` runs.

Stages on real pods share one boot if `--fault` is repeated, with these exceptions:

- `restore-late-boot`, `keep-data` and `keep-data-killed` each need a new lab, because
  `restore before` stops on a server that was restored before.
- Only `restore-overwrite` can follow `restore-new-servers`. No upgrade can precede the latter,
  because its new machines have the original version.

The stage `drill-safety` restores etcd outside the shared apply log, so run it on its own.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from machines import faults, releases, tarballs, topology
from machines.cilium.directory import get_cilium_dir
from machines.console import print_line
from machines.errors import LabError


class Stage(StrEnum):
    """A value of `--fault` that is not the name of a fault.

    Attributes:
        PLANS: The OpenTofu plans, which need no machines.
        SNAPSHOTS: The comparison of `backup verify` with real etcd, which needs no machines.
        TESTINFRA: The comparison with plain testinfra on one test file.
        PREFLIGHT: The preflight command on machines without RKE2, under three faults.
        FIRST_CONTACT: The first-contact script on one machine with real pods.
        FIRST_SEAL: A restore that is killed just before its reset.
        SEAL: A restore that is interrupted at each kind of step.
        FREEZE: F6 with a closed port, and both ways out of a kill just after its reset.
        DRILLS: The drills of the control planes.
        DRILL_SAFETY: Drills with etcd's leader as the first choice, a lasting outage, a sleeping
            workstation, and commands that are pasted on the wrong server.
        WORKERS: The phases and drills of the workers.
        CEPH: The workers, and then the routing to Ceph.
        CEPH_STORAGE: The gates before the RBD driver, compared with a real `rbd create`.
        HEALTH: The health command under five faults.
        SSH: `health --ssh` and `init` from an installed wheel.
        UPGRADE: The manual's upgrade playbook, run by Ansible.
        ARGOCD: Phase G against a real Argo CD, with audit logs that show what G.9 changes.
        RESTORE: On real pods, a restore from one SSH login, with one server off and one wiped.
        RESTORE_TAKEOVER: On real pods, a restore on difficult hosts, which a colleague takes over.
        RESTORE_REPLACE: On real pods, an abandoned restore, and a reboot during a reset.
        RESTORE_LATE_BOOT: On real pods, two servers that boot with their old data during a restore.
        RESTORE_NEW_SERVERS: On real pods, lost servers that run before the reset, and are replaced.
        RESTORE_OVERWRITE: On real pods, old servers that overwrite the restored data.
        KEEP_DATA: On real pods, `restore before --keep-data` after two servers have lost power.
            They run again for a moment just before the reset.
        KEEP_DATA_KILLED: The same power cut without that return. The survivor's etcd is killed.
        ROLLBACK: On real pods, the rollback of an upgrade from staged artifacts.
        PODS: On real pods, the overlay, a healthy cluster and four faults of POD_CAUSES.
        POD_HEALTH: On real pods, the health command with five broken workloads.
        POD_NETWORK: On real pods, the network command under real faults.
        POD_CAUSES: On real pods, the faults whose cause the first card must name.
        POD_KUBECONFIG: On real pods, health with only the read-only role, under an audit log.
        POD_CHARTS: On real pods, a chart upgrade that fails although its Job completes.
        POD_OUTAGE: On real pods, C.6 with and without an agent that needs the stopped server.
        HARDENED: On real pods, nodes without TCP forwarding and with a sudo password.
        ROLL_CHECKS: On real pods, a roll that a custom check and the network test stop.
        POD_UPGRADE: On real pods, health, `upgrade check` and the upgrade playbook.
        CONTROLLER: On real pods, an upgrade by the real system-upgrade-controller.
        ALL_FAULTS: The runbook's stages, PLANS and FIRST_SEAL, with every fault of the runbook.
    """

    PLANS = "plans"
    SNAPSHOTS = "snapshots"
    TESTINFRA = "testinfra"
    PREFLIGHT = "preflight"
    FIRST_CONTACT = "first-contact"
    FIRST_SEAL = "first-seal"
    SEAL = "seal"
    FREEZE = "freeze"
    DRILLS = "drills"
    DRILL_SAFETY = "drill-safety"
    WORKERS = "workers"
    CEPH = "ceph"
    CEPH_STORAGE = "ceph-storage"
    HEALTH = "health"
    SSH = "ssh"
    UPGRADE = "upgrade"
    ARGOCD = "argocd"
    RESTORE = "restore"
    RESTORE_TAKEOVER = "restore-takeover"
    RESTORE_REPLACE = "restore-replace"
    RESTORE_LATE_BOOT = "restore-late-boot"
    RESTORE_NEW_SERVERS = "restore-new-servers"
    RESTORE_OVERWRITE = "restore-overwrite"
    KEEP_DATA = "keep-data"
    KEEP_DATA_KILLED = "keep-data-killed"
    ROLLBACK = "rollback"
    PODS = "pods"
    POD_HEALTH = "pod-health"
    POD_NETWORK = "pod-network"
    POD_CAUSES = "pod-causes"
    POD_KUBECONFIG = "pod-kubeconfig"
    POD_CHARTS = "pod-charts"
    POD_OUTAGE = "pod-outage"
    HARDENED = "hardened"
    ROLL_CHECKS = "roll-checks"
    POD_UPGRADE = "pod-upgrade"
    CONTROLLER = "controller"
    ALL_FAULTS = "all-faults"


STANDALONE_STAGES: Final = frozenset(
    {
        Stage.PLANS,
        Stage.SNAPSHOTS,
        Stage.TESTINFRA,
        Stage.PREFLIGHT,
        Stage.CEPH_STORAGE,
        Stage.HEALTH,
        Stage.SSH,
        Stage.UPGRADE,
    }
)
"""The stages that do not need the runbook's gates to have run before."""

_STAND_IN_STAGES: Final = (
    *(Stage.PLANS, Stage.CEPH, Stage.CEPH_STORAGE, Stage.HEALTH),
    *(Stage.UPGRADE, Stage.ARGOCD, Stage.ALL_FAULTS),
)
_UPGRADE_STAGES: Final = (Stage.FIRST_CONTACT, Stage.ROLLBACK, Stage.POD_UPGRADE, Stage.CONTROLLER)
_RUNBOOK_STAGES: Final = frozenset({Stage.TESTINFRA, Stage.DRILLS, Stage.WORKERS, Stage.CEPH})
DEFAULT_STAGES: Final = frozenset(
    {Stage.SNAPSHOTS, Stage.TESTINFRA, Stage.DRILLS, Stage.WORKERS, Stage.RESTORE, Stage.PODS}
)
DEFAULT_FAULTS: Final = frozenset({"token-readable"})
"""The runbook's faults that CI has time for."""


def resolve_selection(values: Sequence[str]) -> frozenset[str]:
    """Return the stages and the names of the faults that these values of `--fault` select.

    Raises:
        LabError: A value is neither a stage nor a fault, or nothing selected can run.
    """
    selected = frozenset(values) or DEFAULT_STAGES | DEFAULT_FAULTS
    for name in sorted(selected - set(Stage)):
        faults.get_fault(name)
    if Stage.ALL_FAULTS in selected:
        stages = _RUNBOOK_STAGES | {Stage.PLANS, Stage.FIRST_SEAL}
        selected |= stages | {fault.name for fault in faults.FAULTS}
    if Stage.WORKERS in selected and get_cilium_dir():
        # Phase E is then measured, and waits for the drills of phase F6.
        selected |= {Stage.DRILLS}
    return _select_for_real_rke2(selected) if tarballs.is_real_rke2() else selected


def _select_for_real_rke2(selected: frozenset[str]) -> frozenset[str]:
    """Return the selection without what cannot run on a real RKE2, and print each reason."""
    reasons: dict[str, str] = dict.fromkeys(
        (*_STAND_IN_STAGES, *(fault.name for fault in faults.FAULTS)),
        "it relies on the stand-in for RKE2 or on kwok",
    )
    if releases.list_pod_lab_versions() != topology.POD_LAB_VERSIONS:
        reasons |= dict.fromkeys(
            _UPGRADE_STAGES,
            f"${tarballs.RELEASE_VARIABLE} must name the directories of "
            f"{' and '.join(topology.POD_LAB_VERSIONS)}, with a colon between them",
        )
    for name in sorted(selected & reasons.keys()):
        print_line(f"left out  {name}: {reasons[name]}")
    if not (remaining := selected.difference(reasons)):
        raise LabError(f"none of the selected stages can run with ${tarballs.RELEASE_VARIABLE}")
    return remaining
