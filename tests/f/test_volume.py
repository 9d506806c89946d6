"""Phase F2, the CSI driver: the life of one volume (runbook, F2, PVC acceptance)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import require_none
from rke2_acceptance.session.marks import gate
from rke2_acceptance.subjects.ceph.csi.logs import counts, unresolved

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.subjects.ceph.csi.volume_life import VolumeLife

    Record = Callable[[str, object], None]


@gate("F2.bound")
def test_a_claim_is_bound_in_time(volume: VolumeLife, record: Record) -> None:
    """Runbook F2: `kubectl get pvc ceph-rbd-test -w` → Bound within ~1 min.

    STOP: PVC Pending (describe it; check provisioner logs).
    """
    findings, seen = volume.begin()
    record("volume", seen)
    require_none(findings)


@gate("F2.b")
def test_a_pod_mounts_the_volume_and_writes_to_it(volume: VolumeLife) -> None:
    """Runbook F2 (b): inside: date > /mnt/data/marker.txt && cat /mnt/data/marker.txt.

    STOP: any acceptance step (b)-(e) failing.
    """
    require_none(volume.write())


@gate("F2.c")
def test_the_marker_survives_the_pod(volume: VolumeLife) -> None:
    """Runbook F2 (c): delete the pod, run it again: the same marker is still readable.

    STOP: any acceptance step (b)-(e) failing.
    """
    require_none(volume.recreate())


@gate("F2.d")
def test_the_image_goes_with_its_claim(volume: VolumeLife) -> None:
    """Runbook F2 (d): delete the PVC; `rbd ls kubernetes` → no csi-vol image for the PVC.

    STOP: any acceptance step (b)-(e) failing.
    """
    require_none(volume.end())


@gate("F2.e")
def test_the_driver_left_no_error_without_a_success(volume: VolumeLife, record: Record) -> None:
    """Runbook F2 (e): no CSI errors or timeouts in the logs across (a)-(d).

    STOP: any acceptance step (b)-(e) failing.
    """
    logs, names = volume.logged()
    record("logs", counts(logs, names))
    require_none(unresolved(logs, names))
