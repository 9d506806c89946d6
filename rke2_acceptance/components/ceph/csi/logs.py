"""Check that the CSI driver's logs are complete and show no unresolved volume error (F2.e)."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, format_findings
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_times, sanitize

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.cluster.queries.kube.pod_logs import LogEntry, PodLog
    from rke2_acceptance.cluster.queries.kube.pods import PodList

_ERROR_TEXT: Final = re.compile(r"rpc error: code = |GRPC error: |panic: ")
_GRPC_RESPONSE: Final = "GRPC response: "
# A request is never a success, whatever words it contains.
_GRPC_REQUEST: Final = re.compile(r"GRPC (?:call|request): ")
_SUCCESS_WORDS: Final = re.compile(
    r"\bsuccess(?:ful(?:ly)?)?\b|\bsucceeded\b|already exists, reuse"
    r"|\b(?:deleted|removed|unmounted|mounted|detached|attached|unmapped)\b",
    re.IGNORECASE,
)
# `could not be mounted` and `waiting until it is deleted` do not report a success.
_NEGATING_WORDS: Final = re.compile(
    r"\b(?:not|no|never|cannot|unable|without|fail\w*|errors?|retry\w*|\w+n't"
    r"|being|will|should|to be|before|until|unless|whether|if|waiting|wait)\b",
    re.IGNORECASE,
)
# The driver numbers its requests: `ID: 27 Req-ID: pvc-… GRPC call: /csi.v1.Node/…`.
_CALL_ID: Final = re.compile(r"ID: (?P<number>\d{1,12}) ")
_GRPC_CALL: Final = re.compile(r"GRPC call: (?:\S*/)?(?P<call>\w+)")
# The success of a read-only call, such as NodeGetVolumeStats, does not resolve another's error.
_READ_ONLY_CALL: Final = re.compile(r"Probe|(?:Controller|Node)?(?:Get|List|Validate)\w+")
_MAX_NAME_LENGTH: Final = 80
_DESCRIBE_PODS_HINT: Final = Diagnose(
    "see why they restart: kubectl -n kube-system describe pods -l app=ceph-csi-rbd"
)


def check_csi_errors_resolved(logs: Sequence[PodLog], volume_names: Iterable[str]) -> Findings:
    """Return a finding for each error about the volume with no later success in the same pod.

    If the log shows which call failed, the response to a different call does not count as a
    success.

    Raises:
        InconclusiveError: the logs never mention the volume, or contain errors but no success at
            all.
    """
    volume_pattern = _compile_name_pattern(volume_names)
    entries = [entry for log in logs for entry in log.entries]
    if not any(volume_pattern.search(entry.line.text) for entry in entries):
        message = "the CSI driver's logs never mention the volume, claim or image"
        raise InconclusiveError(
            Finding(message, hint="raise the driver's logLevel, or read the logs by hand")
        )
    errors = tuple(
        _describe_error(log.pod, entry)
        for log in logs
        for entry in _find_unresolved_errors(log, volume_pattern)
    )
    if errors and not any(_is_success(entry, volume_pattern) for entry in entries):
        raise InconclusiveError(format_findings(errors, "the logs show no success at all"))
    return errors


def summarize_csi_logs(logs: Sequence[PodLog], volume_names: Iterable[str]) -> dict[str, Any]:
    """Count the log lines, the errors about this volume, and the other errors by pod."""
    volume_pattern = _compile_name_pattern(volume_names)
    errors = [
        (log.pod, entry.line.text) for log in logs for entry in log.entries if _is_error(entry)
    ]
    other_errors = Counter(
        sanitize(pod, _MAX_NAME_LENGTH) for pod, text in errors if not volume_pattern.search(text)
    )
    return {
        "lines": sum(len(log.entries) for log in logs),
        "errors of this volume": len(errors) - other_errors.total(),
        "errors of others": dict(other_errors),
    }


def _compile_name_pattern(names: Iterable[str]) -> re.Pattern[str]:
    """Compile a pattern that matches any of the names as a whole word."""
    alternatives = "|".join(re.escape(name) for name in names if name)
    return re.compile(rf"(?<![\w-])(?:{alternatives})(?![\w-])")


def _find_unresolved_errors(log: PodLog, volume_pattern: re.Pattern[str]) -> Iterable[LogEntry]:
    """Return the errors about the volume that no success follows, the last one of each text."""
    calls: dict[tuple[str, str], str] = {}
    unresolved: dict[tuple[str, str], LogEntry] = {}
    for entry in log.entries:
        text, call = entry.line.text, ""
        if number := _CALL_ID.match(text):
            if call_start := _GRPC_CALL.search(text):
                calls[entry.container, number["number"]] = call_start["call"]
            call = calls.get((entry.container, number["number"]), "")
        if _is_error(entry) and volume_pattern.search(text):
            unresolved[call, text] = entry
        elif _is_success(entry, volume_pattern):
            succeeded_call = call if _GRPC_RESPONSE in text else ""
            unresolved = {
                key: error
                for key, error in unresolved.items()
                if not _resolves_error(succeeded_call, key[0])
            }
    return unresolved.values()


def _resolves_error(succeeded_call: str, failed_call: str) -> bool:
    """Return whether a successful gRPC call resolves the error of an earlier call.

    Either name is empty if the log does not show it.
    """
    if not succeeded_call or succeeded_call == failed_call:
        return True
    return not _READ_ONLY_CALL.fullmatch(succeeded_call) and (
        not failed_call or bool(_READ_ONLY_CALL.fullmatch(failed_call))
    )


def _is_error(entry: LogEntry) -> bool:
    """Return whether the entry is an error, by its level or, if it has none, by its text."""
    return entry.line.is_error or (
        entry.line.level is None and bool(_ERROR_TEXT.search(entry.line.text))
    )


def _is_success(entry: LogEntry, volume_pattern: re.Pattern[str]) -> bool:
    """Return whether the entry reports a successful operation on the volume."""
    text = entry.line.text
    if _is_error(entry) or _GRPC_REQUEST.search(text) or not volume_pattern.search(text):
        return False
    return _GRPC_RESPONSE in text or bool(
        _SUCCESS_WORDS.search(text) and not _NEGATING_WORDS.search(text)
    )


def _describe_error(pod: str, entry: LogEntry) -> Finding:
    """Build the finding for an unresolved error in a pod's log."""
    pod, container = sanitize(pod, _MAX_NAME_LENGTH), sanitize(entry.container, _MAX_NAME_LENGTH)
    return Finding(
        f"{pod} logged an error about the volume, and no success after it",
        details=[f"container {container} at {entry.at:%H:%M:%S}: {excerpt(entry.line.text)}"],
        hint=Diagnose(
            f"kubectl -n kube-system logs {shlex.quote(pod)} --all-containers --timestamps"
        ),
    )


def require_no_lost_logs(before: PodList, after: PodList) -> None:
    """Raise `InconclusiveError` if driver logs were lost between the two pod listings.

    Logs are deleted with their pod, and only a container's current and previous logs are kept.
    """
    current_uids = {pod.uid for pod in after.pods}
    if gone := [excerpt(pod.name) for pod in before.pods if pod.uid not in current_uids]:
        message = "pods of the CSI driver were replaced during the test, so their logs are lost"
        raise InconclusiveError(
            Finding(message, details=gone, hint="select F2.bound to F2.e together")
        )
    initial_restarts = {
        (pod.uid, name): restarts for pod in before.pods for name, restarts in pod.restart_counts
    }
    lost = [
        f"{excerpt(pod.name)}: {excerpt(name)} restarted {format_times(restarts)}"
        for pod in after.pods
        for name, restarts in pod.restart_counts
        # A pod that was created during the test started with a restart count of zero.
        if restarts - initial_restarts.get((pod.uid, name), 0) > 1
    ]
    if lost:
        raise InconclusiveError(
            Finding(
                "containers of the CSI driver lost logs", details=lost, hint=_DESCRIBE_PODS_HINT
            )
        )


def require_no_restarts(before: PodList, after: PodList) -> None:
    """Raise `InconclusiveError` if a container restarted while the logs were being read.

    In that case the log of its previous instance was not fetched.
    """
    if {pod.uid: pod.restart_counts for pod in before.pods} != {
        pod.uid: pod.restart_counts for pod in after.pods
    }:
        message = "containers of the CSI driver restarted while their logs were being read"
        raise InconclusiveError(Finding(message, hint=_DESCRIBE_PODS_HINT))
