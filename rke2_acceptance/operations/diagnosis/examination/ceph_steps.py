"""Finds the first specific error about a volume of Ceph's RBD driver, in events and in logs."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Final

from rke2_acceptance.cluster.queries.known_causes import load_known_lines, normalize_line
from rke2_acceptance.cluster.queries.kube.pod_model import ContainerStatus
from rke2_acceptance.cluster.queries.log_lines import parse_log_line
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.csi.logs import CALL_ID, DRIVER_CONTAINER, GRPC_LINE
from rke2_acceptance.components.ceph.csi.mount_events import drop_solved_attach_errors
from rke2_acceptance.components.ceph.csi.volumes import RBD_DRIVER
from rke2_acceptance.operations.diagnosis.examination.explain import summarize_reason
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_messages
from rke2_acceptance.operations.diagnosis.examination.reduction import Strength
from rke2_acceptance.operations.diagnosis.examination.shared_reduction import reduce_kernel_log
from rke2_acceptance.operations.diagnosis.examination.steps import Quote, list_warnings, match_pods
lazy from rke2_acceptance.cluster.queries.kube.events import Event
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader
lazy from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine
lazy from rke2_acceptance.operations.diagnosis.examination.steps import Step

_DRIVER_WORKLOAD: Final = re.compile(r".*/.*(csi.*rbd|rbd.*csi|ceph-csi).*")
_MAX_PODS: Final = 3
_MAX_CONTINUATIONS: Final = 3
_CURRENT_PERIOD: Final = timedelta(minutes=10)
"""An error that lasts is reported again within this time, which is twice the longest back-off."""
_RETRY: Final = "code = aborted"
"""The driver answers a retry with this code for as long as the first call is still running."""
_KERNEL_ERROR: Final = re.compile(
    r"\b(un)?map\b|/dev/rbd|input/output error|read-only file system|structure needs cleaning"
    r"|failed(mount|mapvolume).*(deadline ?exceeded|timed out|already exists|mkfs|fsck)"
)
"""Matches the errors of a pod that the kernel's Ceph client can have caused."""
_GUESSES_FROM_ERRNO: Final = {
    "ceph-login-refused": re.compile(r"\bauth"),
    "ceph-unreachable": re.compile(r"socket (closed|error)|connect error|session lost"),
}
"""The causes that a mapping's error number suggests, with the kernel's lines that support them."""
_COMPARED_LENGTH: Final = 40
_GENERIC_CAUSES: Final = {
    "ceph-secret-unreadable": Strength.KNOWN_ERROR,
    "ceph-invalid-parameter": Strength.KNOWN_ERROR,
    "ceph-hang": Strength.HINT,
}


def is_rbd_driver(driver: str) -> bool:
    """Return whether this is Ceph's RBD driver. Rook puts its namespace before the name."""
    return driver.endswith(RBD_DRIVER)


def quote_rbd_events(step: Step, events: Sequence[Event], command: str) -> None:
    """Add the current warnings among these events. Of equally specific ones, the first leads."""
    warnings = [
        event for event in drop_solved_attach_errors(events)[::-1] if event.type == "Warning"
    ]
    current = [
        event
        for event in warnings
        if warnings[-1].occurred_at - event.occurred_at < _CURRENT_PERIOD
    ]
    step.add_quotes(f"event of {step.label}", _rate_errors(list_warnings(current)), command)


@without_traceback
def quote_rbd_driver(
    reader: ObjectReader, step: Step, names: Sequence[str], node: str | None = None
) -> None:
    """Add what the provisioners, or this node's plugin, have logged about the named volume."""
    pods = [
        pod
        for pod in match_pods(reader, _DRIVER_WORKLOAD, node)
        if pod.ready and "cephfs" not in pod.name and (pod.owner == "DaemonSet") == bool(node)
    ]
    container = ContainerStatus(DRIVER_CONTAINER, ready=True)
    for pod in pods[:_MAX_PODS]:
        if step.is_conclusive:
            return
        try:
            log = reader.read_shared_log(pod, container)
        except InconclusiveError as error:
            step.unread.append(f"the log of pod {pod} was not read: {summarize_reason(error)}")
            continue
        entries = _join_continuations(log.text.splitlines())
        texts = [text for text in entries if any(name in text for name in names)]
        for line in _reduce_calls(texts):
            # An event usually repeats the driver's error, unless it was cut off.
            is_better = all(line.strength < quote.line.strength for quote in step.quotes)
            is_repeated = line.quote[-_COMPARED_LENGTH:].lower() in step.error_text
            if is_better or (line.strength is Strength.ERROR and not is_repeated):
                step.add_quotes(f"pod {pod} ({DRIVER_CONTAINER})", [line], log.command)


def _join_continuations(texts: Iterable[str]) -> list[str]:
    """Append the reasons that `rbd` prints on lines of their own to the error that they follow."""
    entries: list[list[str]] = []
    for text in texts:
        if entries and text.startswith("rbd: ") and len(entries[-1]) <= _MAX_CONTINUATIONS:
            entries[-1].append(text)
        else:
            entries.append([text])
    return [" ".join(entry) for entry in entries]


@without_traceback
def quote_kernel(reader: ObjectReader, pod: PodSummary, step: Step, handles: Sequence[str]) -> None:
    """Add what the kernel says about the pod's RBD volumes, since `rbd` gets only an errno."""
    error_text = step.error_text
    is_hanging = any(quote.line.strength is Strength.HINT for quote in step.quotes[:1])
    if not handles or (error_text and not is_hanging and not _KERNEL_ERROR.search(error_text)):
        return
    source = f"kernel of {pod.node}"
    try:
        log = reader.read_journal(pod.node, "-k --since=-10min", "cat")
    except InconclusiveError as error:
        step.unread.append(f"the log of the {source} was not read: {summarize_reason(error)}")
        return
    users = [other for other in reader.pods.values() if other.node == pod.node and other.claims]
    texts = log.text.splitlines()
    lines = reduce_kernel_log(texts, handles, error_text, is_only_user=len(users) == 1)
    if lines:
        step.quotes = [_drop_unsupported_guess(quote, lines) for quote in step.quotes]
    step.add_reasons([Quote(source, line, log.command) for line in lines])


def _drop_unsupported_guess(quote: Quote, kernel_lines: Sequence[DecisiveLine]) -> Quote:
    """Return the quote without the guess from its error number if the kernel has another reason."""
    cause = quote.line.cause
    support = _GUESSES_FROM_ERRNO.get(cause.name) if cause else None
    if support is None or any(support.search(line.quote) for line in kernel_lines):
        return quote
    general_cause = load_known_lines().causes["ceph-map-failed"]
    return replace(quote, line=replace(quote.line, cause=general_cause))


def _reduce_calls(texts: Iterable[str]) -> list[DecisiveLine]:
    """Return the best error since the last response, or else a call that has not returned."""
    errors = []
    calls = {}
    unanswered = {}
    last_lines = {}
    for line in map(parse_log_line, texts):
        # The driver logs `Slow GRPC` every 30 seconds for as long as a call hangs.
        if (call_id := CALL_ID.match(line.text)) and " Slow GRPC " not in line.text:
            last_lines[call_id["number"]] = line.text
        match = GRPC_LINE.match(line.text)
        if match is None:
            # A healthy driver logs errors too, such as `omap not found` for a pool's first volume.
            rated = _rate_errors([line.text]) if line.is_error else ()
            errors += [error for error in rated if error.cause]
        elif match["kind"] == "call":
            calls[match["number"]] = line.text
        elif match["kind"] == "request":
            # Only a log level that shows requests also shows responses.
            unanswered[match["number"]] = calls.get(match["number"], "")
        else:
            unanswered.pop(match["number"], None)
            errors = [*errors, *_rate_errors([line.text])] if match["kind"] == "error" else []
    # The gate's limit can end before the provisioner's timeout has produced any error.
    hang = load_known_lines().causes.get("ceph-hang")
    for call in reduce_messages(list(unanswered.values())[:1]):
        quote = f"{call.quote} (no response follows)"
        errors.append(replace(call, quote=quote, strength=Strength.HINT, cause=hang))
    errors += _find_wait_for_manager(last_lines.values())
    return sorted(errors, key=lambda error: error.strength)[:1]


def _find_wait_for_manager(last_lines: Iterable[str]) -> list[DecisiveLine]:
    """Return the request to Ceph's manager if it is the last line that a call has logged."""
    cause = load_known_lines().causes.get("ceph-manager-silent")
    # The call's prefix would take the place of the request in a shortened quote.
    requests = [
        text[text.find("rbd: ") :]
        for text in last_lines
        if cause and cause.match.matches(normalize_line(text))
    ]
    return [
        replace(
            line,
            quote=f"{line.quote} (no response follows)",
            strength=Strength.KNOWN_ERROR,
            cause=cause,
        )
        for line in reduce_messages(requests[:1])
    ]


def _rate_errors(messages: Iterable[str]) -> Iterator[DecisiveLine]:
    """Yield each error with its cause. A timeout ranks below other errors, and a retry below it."""
    causes = load_known_lines().causes
    generic = [name for name in _GENERIC_CAUSES if name in causes]
    for message in messages:
        key = normalize_line(message)
        name = next((name for name in generic if causes[name].match.matches(key)), "")
        for line in reduce_messages([message]):
            if name and line.strength >= Strength.SYMPTOM:
                strength = Strength.EFFECT if _RETRY in key else _GENERIC_CAUSES[name]
                yield replace(line, cause=causes[name], strength=strength)
            # The kubelet's own timeout says only that it is waiting for the volume.
            elif line.strength is not Strength.HINT:
                yield line
