"""Check that the CSI driver's logs are complete and show no unresolved volume error (F2.e)."""

import re
import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from datetime import timedelta
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Hint,
    Level,
    format_findings,
)
from rke2_acceptance.cluster.queries.identities import identify_pod
from rke2_acceptance.cluster.queries.log_lines import LogLevel
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.incidentals import mask_counters
from rke2_acceptance.common.messages.text import format_count, format_times, sanitize
lazy from rke2_acceptance.cluster.queries.kube.pod_logs import LogEntry, PodLog
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod, PodList

LOG_LOOKBACK: Final = timedelta(minutes=10)
"""How far before the creation of the claim the logs are read.

A node whose clock lags behind the API server's writes earlier timestamps. The names that are
searched for are unique to the run, so only a panic or a timeout counts among the older lines.
"""
_ERROR_TEXT: Final = re.compile(r"rpc error: code = |GRPC error: |panic: ")
DRIVER_CONTAINER: Final = "csi-rbdplugin"
GRPC_LINE: Final = re.compile(
    r"(?:ID: (?P<number>\d{1,12}) )?(?:Req-ID: \S+ )?GRPC (?P<kind>call|request|response|error): "
)
"""Matches the start of the lines with which the driver logs each call."""
# The sidecars log their events in one of two formats. In both, the type precedes the free text.
_NORMAL_EVENT: Final = re.compile(
    r'"Event occurred"(?: (?!type=|message=)\w+="[^"]*")* type="Normal"'
    r"|Event\(v1\.ObjectReference\{[^{}]*\}\): type: 'Normal'"
)
# The driver numbers its requests: `ID: 27 Req-ID: pvc-… GRPC call: /csi.v1.Node/…`.
CALL_ID: Final = re.compile(r"ID: (?P<number>\d{1,12}) ")
_GRPC_CALL: Final = re.compile(r"GRPC call: (?:\S*/)?(?P<call>\w+)")
# The success of a read-only call, such as NodeGetVolumeStats, does not resolve another's error.
_READ_ONLY_CALL: Final = re.compile(r"Probe|(?:Controller|Node)?(?:Get|List|Validate)\w+")
_HARMLESS_ERRORS: Final = {
    # The node plugin looks for the image's device before it maps the image.
    "no device before the mapping": re.compile(r"All attempts fail"),
    # The pool has had no volume yet, or the volume has just been deleted.
    "no journal entry": re.compile(r"omap not found"),
    # The driver's controller can still be working on a volume when that is deleted.
    "image already deleted": re.compile(
        r"failed to get image id .{0,300}not found"
        r'|(?:"Reconciler error" err="|failed to regenerate journal ).{0,300}image not found'
    ),
    # The sidecars race each other to detach and delete the volume, and the loser retries.
    "deletion before the detach": re.compile(r"still attached to node"),
    "finalizers changed meanwhile": re.compile(r"no new finalizers"),
    "volume already deleted": re.compile(r"persistentvolumes \S{1,300} not found"),
}
"""The errors that a healthy ceph-csi 3.17 and its sidecars log, by their names in the evidence."""
# A setting, such as `--timeout` or `?timeout=5s`, does not say that something has timed out.
_TIMEOUT: Final = re.compile(
    r"timed out|deadline ?exceeded|ret=-110\b|(?<![\w-])timeout(?![\w=-])", re.IGNORECASE
)
# These are the words of Go's runtime, of the driver's recovery, and of the sidecars' libraries.
_PANIC: Final = re.compile(
    r"(?<![\w-])panic(?: occurred)?: |desc = panic\b|Observed a panic|^fatal error: "
)
_MAX_WARNINGS: Final = 5
_MAX_NAME_LENGTH: Final = 80
_RESTARTED_DRIVER = tuple(
    Subject(Kind.RESTARTS, f"kube-system/ceph-csi-rbd-{part}")
    for part in ("provisioner", "nodeplugin")
)
_DESCRIBE_PODS_HINT: Final = Diagnose(
    "see why they restart: kubectl -n kube-system describe pods -l app=ceph-csi-rbd"
)


def check_csi_errors_resolved(
    logs: Sequence[PodLog], volume_names: Iterable[str], deleted_volume: str = ""
) -> Findings:
    """Return a finding for each panic and unresolved error, and warnings about the rest.

    A panic is a failure and a timeout is a warning, whichever volume they are about. Any other
    error counts only if it is about the volume.

    Only a later success in the same container resolves an error. If the log shows which call
    failed, the response to a different call does not count. An unresolved error is only a warning
    if another container of its pod has succeeded since.

    `deleted_volume` names the PersistentVolume if it has passed every step and is gone. The errors
    of a healthy driver are then ignored. The sidecars' other errors about that object are warnings,
    because the chart's log level hides their retries.

    Raises:
        InconclusiveError: The logs contain errors but no panic, and either never mention the
            volume or show no success at all.
    """
    volume_pattern = _compile_name_pattern(volume_names)
    entries = [entry for log in logs for entry in log.entries]
    has_panic = any(map(_is_panic, entries))
    if not has_panic and not any(volume_pattern.search(entry.line.text) for entry in entries):
        message = "the CSI driver's logs never mention the volume, claim or image"
        # The driver logs its errors at every log level, so quiet logs show that there were none.
        if logs and not any(map(_is_error, entries)):
            warning = f"{message}, and have no error; raise its logLevel to see its calls"
            return (Finding(warning, level=Level.WARN),)
        raise InconclusiveError(
            Finding(message, hint=Hint("raise the driver's logLevel, or read the logs by hand"))
        )
    failed: list[tuple[str, LogEntry]] = []
    survived: list[LogEntry] = []
    timeouts: list[LogEntry] = []
    for log in logs:
        relevant = [entry for entry in log.entries if not _name_harmless(entry, deleted_volume)]
        without_success = set(_find_unresolved_errors(relevant, volume_pattern))
        for container in dict.fromkeys(entry.container for entry in relevant):
            own = [entry for entry in relevant if entry.container == container]
            unresolved = _find_unresolved_errors(own, volume_pattern)
            for entry in unresolved:
                if entry in without_success and not _is_sidecar_error_about(entry, deleted_volume):
                    failed.append((log.pod, entry))
                elif not _is_panic(entry):
                    survived.append(entry)
            # One quoted timeout is enough for a container.
            if not any(map(_is_timeout, unresolved)):
                timeouts += filter(_is_timeout, own)
    failures = [_describe_error(pod, entry) for pod, entry in failed]
    if has_panic:
        failures += _describe_panics(logs, quoted=failed)
        failures[0] = failures[0].copy_with(
            details=(*failures[0].details, _describe_repetition(entries))
        )
    elif failures and not any(_is_success(entry, volume_pattern) for entry in entries):
        raise InconclusiveError(format_findings(failures, "the logs show no success at all"))
    return (*failures, *_describe_survived_errors(survived), *_describe_timeouts(timeouts))


def summarize_csi_logs(
    logs: Sequence[PodLog], volume_names: Iterable[str], deleted_volume: str = ""
) -> dict[str, Any]:
    """Count the log lines, this volume's errors and the harmless ones among them, and the rest."""
    volume_pattern = _compile_name_pattern(volume_names)
    errors = [(log.pod, entry) for log in logs for entry in log.entries if _is_error(entry)]
    own_errors = [entry for _, entry in errors if volume_pattern.search(entry.line.text)]
    harmless = Counter(filter(None, (_name_harmless(item, deleted_volume) for item in own_errors)))
    other_errors = Counter(
        sanitize(pod, _MAX_NAME_LENGTH)
        for pod, entry in errors
        if not volume_pattern.search(entry.line.text)
    )
    return {
        "lines": sum(len(log.entries) for log in logs),
        "errors of this volume": len(own_errors),
        "harmless errors": dict(harmless),
        "errors of others": dict(other_errors),
    }


def _compile_name_pattern(names: Iterable[str]) -> re.Pattern[str]:
    """Compile a pattern that matches any of the names as a whole word."""
    alternatives = "|".join(re.escape(name) for name in names if name)
    return re.compile(rf"(?<![\w-])(?:{alternatives})(?![\w-])")


def _find_unresolved_errors(
    entries: Iterable[LogEntry], volume_pattern: re.Pattern[str]
) -> list[LogEntry]:
    """Return the errors about the volume that no success follows, the last one of each text."""
    calls: dict[tuple[str, str], str] = {}
    unresolved: dict[tuple[str, str, str], LogEntry] = {}
    for entry in entries:
        text, call = entry.line.text, ""
        if number := CALL_ID.match(text):
            if call_start := _GRPC_CALL.search(text):
                calls[entry.container, number["number"]] = call_start["call"]
            call = calls.get((entry.container, number["number"]), "")
        if _is_error(entry) and volume_pattern.search(text):
            # Each retry of a call logs the same error with another call id.
            unresolved[call, entry.container, mask_counters(text)] = entry
        elif _is_success(entry, volume_pattern):
            unresolved = {
                key: error for key, error in unresolved.items() if not _resolves_error(call, key[0])
            }
    return list(unresolved.values())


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


def _is_timeout(entry: LogEntry) -> bool:
    """Return whether the entry is an error which says that something has timed out."""
    return _is_error(entry) and bool(_TIMEOUT.search(entry.line.text))


def _is_panic(entry: LogEntry) -> bool:
    """Return whether the entry reports a panic. Go's runtime prints one without a level."""
    return (entry.line.is_error or entry.line.level is None) and bool(
        _PANIC.search(entry.line.text)
    )


def _name_harmless(entry: LogEntry, deleted_volume: str) -> str:
    """Return the name of a healthy driver's error, or an empty string for any other entry.

    No error is harmless unless the volume is gone, or if it ended a call or a process.
    """
    text = entry.line.text
    if not deleted_volume or entry.line.level is not LogLevel.ERROR:
        return ""
    if _ERROR_TEXT.search(text) or _is_timeout(entry):
        return ""
    return next((name for name, pattern in _HARMLESS_ERRORS.items() if pattern.search(text)), "")


def _is_success(entry: LogEntry, volume_pattern: re.Pattern[str]) -> bool:
    """Return whether the entry is a gRPC response or a Normal event about the volume."""
    text = entry.line.text
    if _is_error(entry) or not volume_pattern.search(text):
        return False
    if grpc := GRPC_LINE.match(text):
        # A sidecar logs a response even for a call that has failed.
        return grpc["kind"] == "response" and entry.container == DRIVER_CONTAINER
    return bool(_NORMAL_EVENT.match(text))


def _is_sidecar_error_about(entry: LogEntry, volume: str) -> bool:
    """Return whether the error is about this PersistentVolume, and did not come from the driver."""
    text = entry.line.text
    if entry.container == DRIVER_CONTAINER or CALL_ID.match(text) or _ERROR_TEXT.search(text):
        return False
    # A sidecar that exits with the error does not retry.
    if entry.line.level is not LogLevel.ERROR:
        return False
    return bool(volume and _compile_name_pattern([volume]).search(text))


def _describe_survived_errors(entries: Iterable[LogEntry]) -> Iterator[Finding]:
    """Yield a warning for each distinct unresolved error that did not stop the volume."""
    distinct = {(entry.container, mask_counters(entry.line.text)): entry for entry in entries}
    for entry in list(distinct.values())[:_MAX_WARNINGS]:
        container = sanitize(entry.container, _MAX_NAME_LENGTH)
        message = (
            f"{container} logged an error about the volume, and no success of its own after it: "
            f"{_quote(entry)}"
        )
        yield Finding(message, level=Level.WARN)
    if len(distinct) > _MAX_WARNINGS:
        omitted = format_count(len(distinct) - _MAX_WARNINGS, "more error")
        yield Finding(f"the driver's logs have {omitted} of that kind", level=Level.WARN)


def _describe_timeouts(entries: Sequence[LogEntry]) -> Iterator[Finding]:
    """Yield a warning for each container that has logged timeouts, which quotes the latest one."""
    for name in sorted({entry.container for entry in entries}):
        own = [entry for entry in entries if entry.container == name]
        latest = max(own, key=lambda entry: entry.at)
        message = (
            f"{sanitize(name, _MAX_NAME_LENGTH)} logged {format_count(len(own), 'timeout')} during "
            f"or shortly before the test, last at {latest.at:%H:%M:%S}: {_quote(latest)}"
        )
        yield Finding(message, level=Level.WARN)


def _describe_panics(
    logs: Iterable[PodLog], quoted: Iterable[tuple[str, LogEntry]]
) -> Iterator[Finding]:
    """Yield a finding with the first panic of each container, unless one is already quoted."""
    reported = {entry.container for _, entry in quoted if _is_panic(entry)}
    for log in logs:
        for entry in filter(_is_panic, log.entries):
            if entry.container in reported:
                continue
            reported.add(entry.container)
            name = sanitize(entry.container, _MAX_NAME_LENGTH)
            yield Finding(
                f"{name} logged a panic during or shortly before the test",
                details=[f"at {entry.at:%H:%M:%S}: {excerpt(entry.line.text)}"],
                identity=[f"{name} panicked: {mask_counters(entry.line.text)}"],
                hint=_format_logs_hint(log.pod),
            )


def _describe_repetition(entries: Iterable[LogEntry]) -> str:
    """Return from when a new test no longer reads the latest panic."""
    latest = max(entry.at for entry in entries if _is_panic(entry))
    start = latest + LOG_LOOKBACK + timedelta(seconds=1)
    return f"once the cause is repaired, run F2.bound to F2.e again, at {start:%H:%M:%S}Z or later"


def _format_logs_hint(pod: str) -> Diagnose:
    """Return the command that shows the logs of one of the driver's pods."""
    name = shlex.quote(sanitize(pod, _MAX_NAME_LENGTH))
    return Diagnose(f"kubectl -n kube-system logs {name} --all-containers --timestamps")


def _quote(entry: LogEntry) -> str:
    """Return an excerpt of the entry, which ends at its timeout if that would be left out."""
    text = entry.line.text
    quote = excerpt(text)
    timeout = _TIMEOUT.search(text)
    return excerpt(text[: timeout.end()]) if timeout and not _TIMEOUT.search(quote) else quote


def _describe_error(pod: str, entry: LogEntry) -> Finding:
    """Build the finding for an unresolved error in a pod's log."""
    pod, container = sanitize(pod, _MAX_NAME_LENGTH), sanitize(entry.container, _MAX_NAME_LENGTH)
    return Finding(
        f"{pod} logged an error about the volume, and no success after it",
        details=[f"container {container} at {entry.at:%H:%M:%S}: {excerpt(entry.line.text)}"],
        identity=[f"{container} in pod {pod} logged {mask_counters(entry.line.text)}"],
        hint=_format_logs_hint(pod),
    )


def count_new_restarts(before: PodList, after: PodList) -> list[tuple[Pod, str, int]]:
    """Return each pod and container, and how often it has restarted between the two listings."""
    initial_restarts = {
        (pod.uid, name): restarts for pod in before.pods for name, restarts in pod.restart_counts
    }
    # A pod that was created during the test started with a restart count of zero.
    return [
        (pod, name, restarts - initial_restarts.get((pod.uid, name), 0))
        for pod in after.pods
        for name, restarts in pod.restart_counts
    ]


def require_no_lost_logs(before: PodList, after: PodList) -> None:
    """Raise `InconclusiveError` if driver logs were lost between the two pod listings.

    Logs are deleted with their pod, and only a container's current and previous logs are kept.
    """
    current_uids = {pod.uid for pod in after.pods}
    if gone := [excerpt(pod.name) for pod in before.pods if pod.uid not in current_uids]:
        message = "pods of the CSI driver were replaced during the test, so their logs are lost"
        raise InconclusiveError(
            Finding(
                message,
                details=gone,
                hint=Hint("select F2.bound to F2.e together"),
                identity=[f"pod {name} was replaced" for name in gone],
            )
        )
    lost = [
        (pod, name, dict(pod.restart_counts)[name])
        for pod, name, count in count_new_restarts(before, after)
        if count > 1
    ]
    if lost:
        raise InconclusiveError(
            Finding(
                "containers of the CSI driver lost logs",
                details=[
                    f"{excerpt(pod.name)}: {excerpt(name)} restarted {format_times(restarts)}"
                    for pod, name, restarts in lost
                ],
                identity=[f"{name} in {identify_pod(pod)} lost logs" for pod, name, _ in lost],
                hint=_DESCRIBE_PODS_HINT,
                subjects=_RESTARTED_DRIVER,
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
        raise InconclusiveError(
            Finding(message, hint=_DESCRIBE_PODS_HINT, subjects=_RESTARTED_DRIVER)
        )
