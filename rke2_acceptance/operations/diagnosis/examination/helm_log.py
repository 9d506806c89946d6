"""Finds Helm's error in the log of a Job that completes although Helm fails.

The Helm controller replaces such a Job as soon as it completes, so each log exists for only a few
seconds. The only other copy of the error is among the release's contents, which are never read.
"""

import re
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from rke2_acceptance.cluster.queries.kube.pods import summarize_pods
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.operations.diagnosis.examination.object_reader import LogIsGoneError
lazy from rke2_acceptance.cluster.queries.kube.model import Reference
lazy from rke2_acceptance.cluster.queries.kube.pod_model import ContainerStatus, PodObject
lazy from rke2_acceptance.cluster.queries.kube.workloads import Job
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import (
    ContainerLog,
    ObjectReader,
)

_HELM_ERROR: Final = re.compile(r"(?m)^Error: (?:UPGRADE|INSTALLATION) FAILED")
_GAVE_UP: Final = "does not match expected revision"
"""The Job prints this and exits 0 when it is restarted after an attempt that has failed."""
_POLL_SECONDS: Final = 1.0
_MAX_WAIT_SECONDS: Final = 35.0
"""How long to wait for a log with the error. The error of a slower Helm hook can be missed."""
_MAX_ATTEMPT_SECONDS: Final = 120.0
"""A pod or a completed Job that is older than this is not about to be replaced."""


@dataclass(frozen=True, slots=True)
class FailedAttempt:
    """A run of Helm that has failed.

    Attributes:
        has_exited_zero: Whether the pod has hidden the failure, so that its Job completes.
    """

    log: ContainerLog
    has_exited_zero: bool


@without_traceback
def find_failed_attempt(
    reader: ObjectReader, installer: Reference, job: Job | None
) -> FailedAttempt | None:
    """Return the Job's latest attempt if it has failed, and wait briefly for one that is running.

    Raises:
        InconclusiveError: The Job's pods cannot be listed, or their logs may not be read.
    """
    now = reader.ctx.now
    completed = job.status.find("Complete", "True") if job else None
    may_get_pod = completed is None or _is_young(completed.changed_at, now)
    inspected: set[tuple[str, int]] = set()
    while True:
        pods = reader.read_job_pods(installer)
        pod = max(pods, key=lambda item: item.metadata.exists_since, default=None)
        may_change = _is_young(pod.metadata.exists_since, now) if pod else may_get_pod
        may_wait = may_change and reader.usage.seconds < _MAX_WAIT_SECONDS
        container = _find_exited_container(pod) if pod else None
        if pod and container and (pod.uid, container.restart_count) not in inspected:
            inspected.add((pod.uid, container.restart_count))
            try:
                return _read_attempt(reader, pod, container)
            except LogIsGoneError:
                if not may_wait:
                    raise
        if not may_wait:
            return None
        reader.pause(_POLL_SECONDS)


def _is_young(moment: datetime, now: datetime) -> bool:
    """Return whether the moment is recent enough to belong to the current attempt."""
    return (now - moment).total_seconds() < _MAX_ATTEMPT_SECONDS


def _find_exited_container(pod: PodObject) -> ContainerStatus | None:
    """Return the pod's container if it has exited, so that its log is complete."""
    return next((item for item in pod.status.container_statuses if item.state.terminated), None)


@without_traceback
def _read_attempt(
    reader: ObjectReader, item: PodObject, container: ContainerStatus
) -> FailedAttempt | None:
    """Return the container's attempt if Helm has failed in it.

    Raises:
        LogIsGoneError: The pod has been deleted, or the log of its attempt has.
    """
    (pod,) = summarize_pods([item])
    log = reader.read_log(pod, container, previous=False)
    if _GAVE_UP in log.text:
        log = reader.read_log(pod, container, previous=True)
    if _HELM_ERROR.search(log.text):
        end = container.state.terminated
        return FailedAttempt(log, has_exited_zero=end is not None and not end.exit_code)
    if _GAVE_UP in log.text:
        raise LogIsGoneError
    return None
