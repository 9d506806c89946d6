"""Phase F2, the CSI driver: the lifecycle of one volume (runbook, F2, PVC acceptance)."""

from typing import TYPE_CHECKING

from rke2_acceptance.api import gate, require_no_findings
from rke2_acceptance.cluster.queries.gate_warnings import require_only_warnings
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.components.ceph.csi.logs import check_csi_errors_resolved, summarize_csi_logs

if TYPE_CHECKING:
    from rke2_acceptance.api import Cluster
    from rke2_acceptance.components.ceph.csi.volume_lifecycle import VolumeLifecycle

    from ..helpers import Record, Statement

MARKER = "/mnt/data/marker.txt"


@gate(
    "F2.bound",
    after=["F2.enc-i", "F2.enc-ii", "F2.pods", "F2.class"],
    claim="a PVC is Bound within a minute",
    label="a PVC is Bound within a minute",
)
def test_a_claim_is_bound_in_time(
    volume: VolumeLifecycle, cluster: Cluster, record: Record
) -> None:
    """Runbook F2: `kubectl get pvc ceph-rbd-test -w` → Bound within ~1 min.

    STOP: PVC Pending (describe it; check provisioner logs).
    """
    size = "1Gi"
    findings, summary = volume.provision(
        claim_name="ceph-rbd-test",
        size=size,
        pod_name="ceph-rbd-test",
        within=cluster.limits.pvc_bound,
    )
    record("volume", summary)
    require_no_findings(findings)
    record(
        "observed",
        f"The claim of {size} was Bound after {summary['seconds']} s, to the RBD image "
        f"{summary.get('image')}.",
    )


@gate(
    "F2.b",
    after=["F2.enc-i", "F2.enc-ii", "F2.bound"],
    claim="a pod mounts the volume and writes to it",
)
def test_a_pod_mounts_the_volume_and_writes_to_it(
    volume: VolumeLifecycle, cluster: Cluster, record: Record
) -> None:
    """Runbook F2 (b): inside: date > /mnt/data/marker.txt && cat /mnt/data/marker.txt.

    STOP: any acceptance step (b)-(e) failing.
    """
    command = f'printf "%s" "$1" > {MARKER} && sync && cat {MARKER}'
    require_no_findings(volume.write_marker(command=command, ready_within=cluster.limits.pod_ready))
    record(
        "observed",
        "A pod mounted the volume from an RBD device, wrote a marker file, and read the same "
        "content back.",
    )


@gate(
    "F2.c",
    after=["F2.enc-i", "F2.enc-ii", "F2.b"],
    claim="a new pod can read the data that the previous pod wrote",
    label="a volume's data outlives its pod",
)
def test_the_marker_survives_the_pod(
    volume: VolumeLifecycle, cluster: Cluster, record: Record
) -> None:
    """Runbook F2 (c): delete the pod, run it again: the same marker is still readable.

    STOP: any acceptance step (b)-(e) failing.
    """
    findings = volume.recreate_pod_and_read(
        pod_name="ceph-rbd-test-again", path=MARKER, ready_within=cluster.limits.pod_ready
    )
    require_no_findings(findings)
    record(
        "observed",
        "The first pod was deleted, and a second pod read the same marker from the volume.",
    )


@gate(
    "F2.d",
    after=["F2.enc-i", "F2.enc-ii", "F2.c"],
    claim="after the PVC is deleted, its image is gone from the pool and from the pool's trash",
    label="a deleted PVC's RBD image is gone",
)
def test_the_image_goes_with_its_claim(
    volume: VolumeLifecycle, cluster: Cluster, record: Record, statement: Statement
) -> None:
    """Runbook F2 (d): delete the PVC; `rbd ls kubernetes` → no csi-vol image for the PVC.

    STOP: any acceptance step (b)-(e) failing.
    """
    if not volume.has_rbd_host:
        statement(volume.delete_claim_without_rbd())
        record("observed", "The claim and its volume are gone. The suite did not list the pool.")
        return
    require_no_findings(volume.delete_claim(within=cluster.limits.trial_removal))
    record(
        "observed",
        "The pool listed the image while the claim existed. After the claim was deleted, "
        "neither the pool nor its trash listed it.",
    )


@gate(
    "F2.e",
    after=["F2.enc-i", "F2.enc-ii", "F2.c", "F2.d"],
    claim="every error that the CSI driver logged for this volume was followed by a success",
    label="the CSI driver's logs have no unresolved error",
)
def test_the_driver_left_no_error_without_a_success(
    volume: VolumeLifecycle, record: Record
) -> None:
    """Runbook F2 (e): no CSI errors or timeouts in the logs across (a)-(d).

    STOP: any acceptance step (b)-(e) failing.
    """
    logs, names = volume.fetch_driver_logs()
    summary = summarize_csi_logs(logs, names, volume.deleted_volume)
    record("logs", summary)
    findings = check_csi_errors_resolved(logs, names, volume.deleted_volume)
    restarts = (*volume.list_restarts_during_test(), *volume.list_restart_loops())
    require_only_warnings(record, (*findings, *restarts))
    errors = format_count(summary["errors of this volume"], "error")
    conclusion = "The warnings say what remains unclear." if findings else "None is unresolved."
    record(
        "observed",
        f"The driver logged {format_count(summary['lines'], 'line')}, with {errors} about this "
        f"volume. {conclusion}",
    )
