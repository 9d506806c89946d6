"""The runbook's order of escalation, its rollback for each phase, and its rules for a FREEZE."""

from functools import partial
from typing import Final

from rke2_acceptance.procedures.model.gate import Gate, Step
from rke2_acceptance.procedures.model.recovery import FreezeAdvice, Rollback
from rke2_acceptance.procedures.runbook.phases import Phase

FREEZE_ADVICE: Final = FreezeAdvice(
    danger="a normal start can bring up an empty cluster that looks healthy",
    prohibitions=("do NOT retry the reset", "do NOT remove db/reset-flag by hand"),
    options=(
        "start rke2-server normally on the first server, record its state, stop if unexpected",
        "restore a known-good snapshot, only after 1 succeeded or a rollback was decided",
        "roll ALL servers back together to pre-rke2-apply, then repeat phases B and C",
        "escalate to Rancher support with the exact RKE2 version and the full logs",
    ),
)

_ESCALATION: Final = (
    "Fix forward: read the playbook's output, fix the cause, and run the phase's playbook again.",
    "If that does not help, agree on the rollback below with the lead.",
    (
        "Only if the cluster's state is corrupt, restore an etcd snapshot with "
        "`rke2-acceptance restore`. P1 to P4 must pass first, "
        "and a failed reset must not be retried."
    ),
    (
        "As a last resort, stop the VMs and roll them back to the Proxmox snapshot "
        "`pre-rke2-apply`, which discards the cluster. Roll all servers back together, because "
        "rolling back only one endangers etcd's quorum."
    ),
)
_build_rollback: Final = partial(Rollback, escalation=_ESCALATION)

_WIPE: Final = "remove `/etc/rancher/rke2`, `/var/lib/rancher/rke2` and `/var/lib/kubelet`"
_SERVERS: Final = _build_rollback(
    danger=(
        "The wipe destroys etcd's data, the local snapshots, the certificates and the token. It is "
        "for a bring-up that failed, never for a cluster that holds anything you need. "
        "A stopped service, a wrong `tls-san` and a fault of keepalived need no wipe."
    ),
    steps=(
        f"Wipe one server at a time: run `sudo systemctl stop rke2-server`, then {_WIPE}.",
        "keepalived may stay. Remove an etcd member only if its node is leaving for good.",
        "Generate a new token, and run the control-plane playbook from the beginning.",
    ),
    afterwards=(
        "This is a new cluster. Run the gates of phase B (`-m gate_b`), then those of phase C "
        "(`-m gate_c`) with its drills, and then every later phase."
    ),
)
_WORKERS: Final = _build_rollback(
    danger=(
        "The wipe destroys the worker's pods and their local data, and the data of any volume "
        "that is still mounted below `/var/lib/kubelet`. Stopping RKE2 unmounts nothing, so check "
        "with `findmnt` first. Never run it on a server."
    ),
    steps=(
        f"Wipe one worker at a time: run `sudo systemctl stop rke2-agent`, then {_WIPE}.",
        "Delete its Node with `kubectl delete node NAME`.",
        "Fix the cause, and run the workers' playbook again.",
    ),
    afterwards="Run the gates of phase D (`-m gate_d`), then those of phase D2 (`-m gate_d2`).",
)
_BY_PHASE: Final[dict[Step, Rollback]] = {
    Phase.B: _SERVERS,
    Phase.C: _SERVERS,
    Phase.F6: _build_rollback(
        danger="Install no add-on or workload until the cluster has recovered and has quorum.",
        steps=("This phase installs nothing to roll back. A restore that fails is a FREEZE.",),
        afterwards="Run the gates of phase C (`-m gate_c`), then F6-1 and F6-2, before phase E.",
    ),
    Phase.E: _build_rollback(
        danger=(
            "The cluster has no other CNI, and RKE2 will not install one, so pods lose their "
            "network. Uninstall Cilium only with a plan for replacing it."
        ),
        steps=(
            "Run `helm uninstall cilium --namespace kube-system`, and wait for its pods to end.",
            "Run `kubectl delete ciliumnodes --all`, or the nodes keep their old pod ranges.",
        ),
        afterwards=(
            "Install Cilium again, and replace the pods that have addresses from before with "
            "`kubectl delete pods -A --field-selector=spec.hostNetwork=false`. Then run the gates "
            "of phase E (`-m gate_e`)."
        ),
    ),
    Phase.D: _WORKERS,
    Phase.D2: _build_rollback(
        danger="Phase D's rollback wipes a worker, and phase E's leaves the cluster without a CNI.",
        steps=(
            "This phase installs nothing to roll back.",
            "Use phase D's rollback if a worker is the cause, and phase E's if Cilium is.",
        ),
        afterwards="Run the gates of the phase that was rolled back, then `-m gate_d2`.",
    ),
    Phase.W: _build_rollback(
        danger=_WORKERS.danger,
        steps=(
            "After an interrupted drill, uncordon the worker and confirm that it is Ready.",
            "Continue only if a worker does not recover from its reboot.",
            *_WORKERS.steps,
        ),
        afterwards=f"{_WORKERS.afterwards} Then repeat the drills of phase W (`-m gate_w`).",
    ),
    Phase.G: _build_rollback(
        danger=(
            "Argo CD prunes automatically, so a revert deletes the objects that the commit added. "
            "It also undoes changes that are made with kubectl."
        ),
        steps=(
            "To roll an application back, revert its commit in Git.",
            (
                "To rebuild Argo CD, apply the pinned manifests again in two parts: the "
                "ApplicationSet CRD with `--server-side`, then the rest. Register the repository's "
                "credential again, and sync."
            ),
        ),
        afterwards="Run the gates of phase G (`-m gate_g`).",
    ),
}
# Phase F applies three changes, and a gate's id begins with the change that it checks.
_BY_ID_PREFIX: Final = {
    "F0": _build_rollback(
        danger=(
            "The gateway loses its interface on the Ceph network, which cuts off any volume in "
            "use. Do not apply a plan that replaces or destroys a VM."
        ),
        steps=("Revert the tfvars change in a reviewed pull request.",),
        afterwards="Run F0.plan on the corrected change, then the rest of phase F (`-m gate_f`).",
    ),
    "F1": _build_rollback(
        danger="The nodes lose their route to Ceph, which cuts off any volume in use.",
        steps=(
            (
                "In a reviewed pull request, revert `natgw_ceph_routing_enabled` to false and "
                "clear the address. Then run `bootstrap.yml` again."
            ),
        ),
        afterwards="Apply the corrected routing, and run the gates of phase F (`-m gate_f`).",
    ),
    "F2": _build_rollback(
        danger=(
            "Without the driver, no Ceph volume can be mounted, unmounted or deleted. Deleting a "
            "PVC deletes its data. Keep `csi-rbd-secret` out of Git."
        ),
        steps=(
            "Delete the test PVCs first.",
            "Run `helm uninstall ceph-csi-rbd -n kube-system`.",
            "Run `kubectl delete -f kubernetes/ceph-csi/storageclass.yaml`.",
        ),
        afterwards="Install the driver again, and run the gates of phase F (`-m gate_f`).",
    ),
}


def find_rollback(gate: Gate) -> Rollback | None:
    """Return the rollback of what the gate checks, or None for a precondition."""
    if gate.precedes_change:
        return None
    return _BY_ID_PREFIX.get(gate.id.partition(".")[0]) or _BY_PHASE.get(gate.phase)
