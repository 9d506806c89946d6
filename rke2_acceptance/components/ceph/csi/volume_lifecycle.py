"""The life of one volume: claimed, mounted, written, read by the next pod, deleted (runbook, F2).

Its gates run one after the other in one run; what one found is what the next one begins with.
A step is `InconclusiveError` where something else than the volume keeps it from its end.
"""

from __future__ import annotations

import time
from dataclasses import replace
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rke2_acceptance.components.ceph.csi.logs import require_no_lost_logs, require_no_restarts
from rke2_acceptance.components.ceph.csi.mounted_volume import (
    MOUNT_PATH,
    MountedVolume,
    check_device_is_rbd,
    check_marker_content,
    check_no_mount_failure,
)
from rke2_acceptance.components.ceph.csi.rbd import (
    PoolContents,
    Rbd,
    check_image_deleted,
    require_image_listed,
)
from rke2_acceptance.components.ceph.csi.volumes import (
    CLAIM_STEP,
    Claim,
    Volume,
    Volumes,
    are_all_retained,
    build_claim_path,
    check_claim_bound,
    filter_volumes_by_namespace,
    format_leftover_volumes,
    require_provisioned_volume,
)
from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.components.pods.system_components import Components
from rke2_acceptance.inventory.ownership import format_run_scoped_name
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, combine_findings
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.pod_logs import PodLogs
from rke2_acceptance.queries.requests import KUBERNETES, KubeGet, format_kube_request
from rke2_acceptance.sandbox import manifests
from rke2_acceptance.sandbox.manifests import build_delete_request, parse_uid

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.kube.pod_exec import ExecTarget
    from rke2_acceptance.queries.kube.pod_logs import PodLog
    from rke2_acceptance.queries.kube.pods import PodList
    from rke2_acceptance.sandbox.sandbox import Sandbox

_RUN_TOGETHER_HINT: Final = "select F2.bound to F2.e together"
LOG_LOOKBACK: Final = timedelta(minutes=10)
"""So much of the logs is read from before the claim: its names are the run's own, and a node whose
clock lags behind the API's stamps its lines earlier."""


class ProvisionedVolume(NamedTuple):
    """The claim that is bound, its volume, and the driver's pods when it was made."""

    claim: Claim
    volume: Volume
    driver_pods: PodList


class VolumeLifecycle:
    """One volume from its claim to its end."""

    def __init__(self, sandbox: Sandbox) -> None:
        self._sandbox = sandbox
        self._name = format_run_scoped_name("ceph-rbd-test", sandbox.run)
        self._provisioned: ProvisionedVolume | None = None
        self._writer: ExecTarget | None = None
        self._marker = ""
        self._deleted = False
        self._claimed = False
        self.needs_cleanup = False

    def provision(self) -> tuple[Findings, dict[str, Any]]:
        """Claim a volume, and see the claim bound; what was found, and the record.

        A pod that mounts it is made at once: a class may wait for its first consumer.
        """
        trial, cluster = self._sandbox, self._sandbox.cluster
        self.needs_cleanup = True
        trial.start()
        drivers = Components(cluster, trial.client).csi.refresh()
        wanted = manifests.build_volume_claim(
            trial.namespace, self._name, require_ceph(cluster), trial.run
        )
        if not trial.log(CLAIM_STEP, state="sending", host=KUBERNETES, space=trial.namespace):
            raise InconclusiveError(Finding(f"{wanted}: not made, the apply log is broken"))
        self._claimed = True
        trial.create(wanted)
        began = time.monotonic()
        (self._writer,) = trial.create_pods(self._build_pod_spec("ceph-rbd-test"))
        volumes = Volumes(cluster, trial.client)
        claim = trial.poll_last_result(
            lambda: volumes.claim.refresh(trial.namespace, self._name),
            lambda seen: seen is not None and seen.phase == "Bound",
            within=cluster.limits.pvc_bound,
            description=f"claim {self._name} is Bound",
        )
        record: dict[str, Any] = {"seconds": round(time.monotonic() - began, 1)}
        findings = check_claim_bound(claim, trial.get_warning_events(self._name), cluster)
        if findings or claim is None:
            return findings, record
        name = trial.value_or_placeholder(claim.volume, "volume")
        seen = require_provisioned_volume(volumes.volume.refresh(name), claim, cluster)
        self._provisioned = ProvisionedVolume(claim, seen, drivers)
        record |= {"volume": seen.name, "handle": seen.handle, "image": seen.image}
        return (), record

    def write_marker(self) -> Findings:
        """See the volume mounted in the pod, and write the marker to it."""
        trial, pod = self._sandbox, self._require_pod()
        if findings := self._check_pod_starts(pod):
            return findings
        self._marker = (
            f"{trial.run} {trial.value_or_placeholder(self._require_volume().claim.uid, 'uid')}"
        )
        inside = MountedVolume(trial.cluster, trial.client)
        findings = check_device_is_rbd(inside.device.refresh(pod), pod)
        return findings or check_marker_content(
            inside.write_marker.refresh(pod, self._marker), self._marker, pod
        )

    def recreate_pod_and_read(self) -> Findings:
        """Delete the pod, make the next one, and read the marker in it."""
        trial, first = self._sandbox, self._require_pod()
        self._delete_and_wait("Pod", _build_pod_path(first))
        (self._writer,) = trial.create_pods(self._build_pod_spec("ceph-rbd-test-again"))
        if findings := self._check_pod_starts(self._writer):
            return findings
        seen = MountedVolume(trial.cluster, trial.client).read_marker.refresh(self._writer)
        return check_marker_content(seen, self._marker, self._writer)

    def delete_claim(self) -> Findings:
        """Delete pod and claim, and see that the claim's own image is gone, from the trash too."""
        trial, begun = self._sandbox, self._require_volume()
        pool = require_ceph(trial.cluster).pool
        rbd = Rbd(trial.cluster, trial.client)
        require_image_listed(rbd.pool_contents.refresh(pool), begun.volume.image)
        self._delete_and_wait("Pod", _build_pod_path(self._require_pod()))
        self._delete_and_wait(
            "PersistentVolumeClaim", build_claim_path(trial.namespace, self._name)
        )

        def look() -> PoolContents:
            seen = rbd.pool_contents.refresh(pool)
            # Images and trash are listed at the same time: what is moved between the two is in
            # neither, and is in the trash a moment later.
            return (
                seen if check_image_deleted(seen, begun.volume) else rbd.pool_contents.refresh(pool)
            )

        held = trial.poll_last_result(
            look,
            lambda seen: not check_image_deleted(seen, begun.volume),
            within=trial.cluster.limits.trial_removal,
            description=f"image {trial.value_or_placeholder(begun.volume.image, 'image')} is gone",
        )
        findings = check_image_deleted(held, begun.volume)
        try:
            # An image that is found to stay is not waited for again.
            self._clean_up(wait=not findings)
        except InconclusiveError as left:
            return combine_findings(findings, [str(left)])
        self._deleted = True
        return findings

    def fetch_driver_logs(self) -> tuple[Sequence[PodLog], tuple[str, ...]]:
        """What the driver has logged since the claim was made, and the names of the volume."""
        trial, begun = self._sandbox, self._require_volume()
        if not self._deleted:
            raise InconclusiveError(
                Finding("F2.d of this run did not come to its end", hint=_RUN_TOGETHER_HINT)
            )
        drivers = Components(trial.cluster, trial.client).csi
        now = drivers.refresh()
        require_no_lost_logs(begun.driver_pods, now)
        since = begun.claim.created - LOG_LOOKBACK
        moment = trial.value_or_placeholder(f"{since:%Y-%m-%dT%H:%M:%SZ}", "claimed")
        of = trial.get_log_sources(now.pods, begun.driver_pods.pods)
        logs = PodLogs(trial.cluster, trial.client).logs_since.refresh(of, moment)
        require_no_restarts(now, drivers.refresh())
        claim, volume = begun.claim, begun.volume
        return logs, (claim.name, claim.uid, volume.name, volume.handle, volume.image)

    def close(self) -> None:
        """Remove all of it; `InconclusiveError` says what is left. To be called with signals held."""
        if self.needs_cleanup:
            self._clean_up(wait=True)

    def _clean_up(self, *, wait: bool) -> None:
        """Remove all of it, and see that the driver has deleted its volume."""
        trial, limits = self._sandbox, self._sandbox.cluster.limits
        trial.clean_up()
        self.needs_cleanup = False
        if not self._claimed:
            return
        volumes, space = Volumes(trial.cluster, trial.client), trial.namespace
        left = trial.poll_last_result(
            lambda: filter_volumes_by_namespace(volumes.all_volumes.refresh(), {space}),
            are_all_retained,
            within=limits.trial_removal if wait else 0.0,
            description=f"no volume of {space} is left",
        )
        state = "failed" if left else "done"
        trial.log(CLAIM_STEP, state=state, host=KUBERNETES, space=space)
        if left and wait:
            raise InconclusiveError(format_leftover_volumes(left))

    def _build_pod_spec(self, name: str) -> manifests.PodSpec:
        pod = self._sandbox.build_idle_pod_spec(name, "ceph_writer")
        return replace(pod, claim=self._name, mount=MOUNT_PATH)

    def _check_pod_starts(self, pod: ExecTarget) -> Findings:
        """Why the volume keeps the pod from running."""
        trial = self._sandbox
        try:
            trial.wait_until_ready(pod, within=trial.cluster.limits.pod_ready)
        except InconclusiveError:
            if findings := check_no_mount_failure(pod, trial.get_warning_events(pod.pod)):
                return findings
            raise
        return ()

    def _delete_and_wait(self, kind: str, path: str) -> None:
        """Delete one object of ours, and see it gone."""
        trial, limits = self._sandbox, self._sandbox.cluster.limits
        look = KubeGet(path, limits.kubectl)

        def seen() -> str | None:
            return objects.parse_response_or_none(trial.client.refresh([look])[look], parse_uid)

        name = f"{kind} {path.rpartition('/')[2]}"
        found = trial.poll_last_result(
            seen, lambda _: True, within=limits.kubectl, description=f"the API tells of {name}"
        )
        if found is None:
            raise InconclusiveError(Finding(f"{name} is gone: somebody has deleted it"))
        uid = trial.value_or_placeholder(found, "uid")
        order = build_delete_request(path, uid, limits.kubectl)
        about = {"host": KUBERNETES, "command": format_kube_request(order)}
        trial.log(f"remove {name}", state="sending", uid=uid, **about)
        trial.client.refresh([order])
        left = trial.poll_last_result(
            seen, lambda now: now != uid, within=limits.trial_removal, description=f"{name} is gone"
        )
        stays = (left or "") == uid
        trial.log(f"remove {name}", state="failed" if stays else "done", host=KUBERNETES)
        if stays:
            what = f"{name} was deleted and is still there after {limits.trial_removal:g} s"
            raise InconclusiveError(
                Finding(what, hint=f"kubectl -n {trial.namespace} describe {name}")
            )

    def _require_volume(self) -> ProvisionedVolume:
        if self._provisioned is None:
            raise InconclusiveError(
                Finding("F2.bound of this run left no volume", hint=_RUN_TOGETHER_HINT)
            )
        return self._provisioned

    def _require_pod(self) -> ExecTarget:
        if self._writer is None:
            raise InconclusiveError(
                Finding("F2.bound of this run left no pod", hint=_RUN_TOGETHER_HINT)
            )
        return self._writer


def _build_pod_path(pod: ExecTarget) -> str:
    return f"/api/v1/namespaces/{pod.namespace}/pods/{pod.pod}"
