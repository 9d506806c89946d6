"""The CSI driver left no error about one volume without a success, and lost no log (F2.e)."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.inventory.text import format_times, sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, format_findings
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.queries.kube.pod_logs import LogEntry, PodLog
    from rke2_acceptance.queries.kube.pods import PodList

_ERROR_TEXT: Final = re.compile(r"rpc error: code = |GRPC error: |panic: ")
_GRPC_RESPONSE: Final = "GRPC response: "
# What is asked for has not come about, whatever words stand in it.
_GRPC_REQUEST: Final = re.compile(r"GRPC (?:call|request): ")
_SUCCESS_WORDS: Final = re.compile(
    r"\bsuccess(?:ful(?:ly)?)?\b|\bsucceeded\b|already exists, reuse"
    r"|\b(?:deleted|removed|unmounted|mounted|detached|attached|unmapped)\b",
    re.IGNORECASE,
)
# `could not be mounted` and `waiting until it is deleted` tell of no success.
_NEGATING_WORDS: Final = re.compile(
    r"\b(?:not|no|never|cannot|unable|without|fail\w*|errors?|retry\w*|\w+n't"
    r"|being|will|should|to be|before|until|unless|whether|if|waiting|wait)\b",
    re.IGNORECASE,
)
# A driver numbers what it is asked for: `ID: 27 Req-ID: pvc-… GRPC call: /csi.v1.Node/…`.
_CALL_ID: Final = re.compile(r"ID: (?P<number>\d{1,12}) ")
_GRPC_CALL: Final = re.compile(r"GRPC call: (?:\S*/)?(?P<call>\w+)")
# Calls that change nothing, such as NodeGetVolumeStats: their success ends no other's error.
_READ_ONLY_CALL: Final = re.compile(r"Probe|(?:Controller|Node)?(?:Get|List|Validate)\w+")
_MAX_NAME_LENGTH: Final = 80
_DESCRIBE_PODS_HINT: Final = (
    "see why they end: kubectl -n kube-system describe pods -l app=ceph-csi-rbd"
)


def check_csi_errors_resolved(logs: Sequence[PodLog], volume_names: Iterable[str]) -> Findings:
    """Each error that has one of the volume's names is followed, in its pod, by such a success.

    The answer to another call is no such success, where the log tells which call failed. Logs
    that never name the volume, or tell of errors and no success at all, leave it `InconclusiveError`.
    """
    ours, entries = (
        _compile_name_pattern(volume_names),
        [each for log in logs for each in log.entries],
    )
    if not any(ours.search(each.line.text) for each in entries):
        seen = "no line of the CSI driver's logs names the volume, claim or image"
        raise InconclusiveError(
            Finding(seen, hint="raise the driver's logLevel, or read the logs by hand")
        )
    errors = tuple(
        _describe_error(log.pod, each)
        for log in logs
        for each in _find_unresolved_errors(log, ours)
    )
    if errors and not any(_is_success(each, ours) for each in entries):
        raise InconclusiveError(format_findings(errors, "the logs tell of no success at all"))
    return errors


def summarize_csi_logs(logs: Sequence[PodLog], volume_names: Iterable[str]) -> dict[str, Any]:
    """For the record: errors that name the volume, and those of everything else, by pod."""
    ours = _compile_name_pattern(volume_names)
    errors = [(log.pod, each.line.text) for log in logs for each in log.entries if _is_error(each)]
    others = Counter(
        sanitize(pod, _MAX_NAME_LENGTH) for pod, text in errors if not ours.search(text)
    )
    return {
        "lines": sum(len(log.entries) for log in logs),
        "errors of this volume": len(errors) - others.total(),
        "errors of others": dict(others),
    }


def _compile_name_pattern(names: Iterable[str]) -> re.Pattern[str]:
    """Matches a line that has one of the names as a whole."""
    whole = "|".join(re.escape(name) for name in names if name)
    return re.compile(rf"(?<![\w-])(?:{whole})(?![\w-])")


def _find_unresolved_errors(log: PodLog, volume_pattern: re.Pattern[str]) -> Iterable[LogEntry]:
    """The errors after which no success is told in the pod; the last of each text."""
    calls: dict[tuple[str, str], str] = {}
    left: dict[tuple[str, str], LogEntry] = {}
    for each in log.entries:
        text, call = each.line.text, ""
        if number := _CALL_ID.match(text):
            if begun := _GRPC_CALL.search(text):
                calls[each.container, number["number"]] = begun["call"]
            call = calls.get((each.container, number["number"]), "")
        if _is_error(each) and volume_pattern.search(text):
            left[call, text] = each
        elif _is_success(each, volume_pattern):
            answer = call if _GRPC_RESPONSE in text else ""
            left = {
                key: error for key, error in left.items() if not _resolves_error(answer, key[0])
            }
    return left.values()


def _resolves_error(succeeded_call: str, failed_call: str) -> bool:
    """Whether the success of one call ends the error of another; each may not be told."""
    if not succeeded_call or succeeded_call == failed_call:
        return True
    return not _READ_ONLY_CALL.fullmatch(succeeded_call) and (
        not failed_call or bool(_READ_ONLY_CALL.fullmatch(failed_call))
    )


def _is_error(entry: LogEntry) -> bool:
    """By its own level; a line without one by what it says."""
    return entry.line.is_error or (
        entry.line.level is None and bool(_ERROR_TEXT.search(entry.line.text))
    )


def _is_success(entry: LogEntry, volume_pattern: re.Pattern[str]) -> bool:
    text = entry.line.text
    if _is_error(entry) or _GRPC_REQUEST.search(text) or not volume_pattern.search(text):
        return False
    return _GRPC_RESPONSE in text or bool(
        _SUCCESS_WORDS.search(text) and not _NEGATING_WORDS.search(text)
    )


def _describe_error(pod: str, entry: LogEntry) -> Finding:
    pod, container = sanitize(pod, _MAX_NAME_LENGTH), sanitize(entry.container, _MAX_NAME_LENGTH)
    return Finding(
        f"{pod} logs an error about the volume, and no success after it",
        details=[f"container {container} at {entry.at:%H:%M:%S}: {excerpt(entry.line.text)}"],
        hint=f"kubectl -n kube-system logs {shlex.quote(pod)} --all-containers --timestamps",
    )


def require_no_lost_logs(before: PodList, after: PodList) -> None:
    """`InconclusiveError` if logs are lost: they go with their pod, and a container keeps its last two."""
    still = {pod.uid for pod in after.pods}
    if gone := [excerpt(pod.name) for pod in before.pods if pod.uid not in still]:
        seen = "pods of the CSI driver were replaced meanwhile, their logs are lost"
        raise InconclusiveError(
            Finding(seen, details=gone, hint="select F2.bound to F2.e together")
        )
    began = {
        (pod.uid, name): restarts for pod in before.pods for name, restarts in pod.restart_counts
    }
    lost = [
        f"{excerpt(pod.name)}: {excerpt(name)} was started {format_times(restarts)}"
        for pod in after.pods
        for name, restarts in pod.restart_counts
        # A pod that came meanwhile began at nought, as one that was there may have.
        if restarts - began.get((pod.uid, name), 0) > 1
    ]
    if lost:
        raise InconclusiveError(
            Finding(
                "containers of the CSI driver lost logs", details=lost, hint=_DESCRIBE_PODS_HINT
            )
        )


def require_no_restarts(before: PodList, after: PodList) -> None:
    """`InconclusiveError` if a container began anew while logs were read: its old one was not asked for."""
    if {p.uid: p.restart_counts for p in before.pods} != {
        p.uid: p.restart_counts for p in after.pods
    }:
        seen = "containers of the CSI driver were started anew while their logs were read"
        raise InconclusiveError(Finding(seen, hint=_DESCRIBE_PODS_HINT))
