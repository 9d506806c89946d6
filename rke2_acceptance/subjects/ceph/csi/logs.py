"""The CSI driver left no error about one volume without a success, and lost no log (F2.e)."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.asking.answers import excerpt
from rke2_acceptance.asking.findings import Finding, Findings, message
from rke2_acceptance.inventory.text import shown, times
from rke2_acceptance.inventory.verdicts import Undecided

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.asking.kube.pod_logs import Entry, PodLog
    from rke2_acceptance.asking.kube.pods import Everywhere

_FAILS: Final = re.compile(r"rpc error: code = |GRPC error: |panic: ")
_RESPONSE: Final = "GRPC response: "
# What is asked for has not come about, whatever words stand in it.
_ASKS: Final = re.compile(r"GRPC (?:call|request): ")
_SUCCEEDS: Final = re.compile(
    r"\bsuccess(?:ful(?:ly)?)?\b|\bsucceeded\b|already exists, reuse"
    r"|\b(?:deleted|removed|unmounted|mounted|detached|attached|unmapped)\b",
    re.IGNORECASE,
)
# `could not be mounted` and `waiting until it is deleted` tell of no success.
_NOT_YET: Final = re.compile(
    r"\b(?:not|no|never|cannot|unable|without|fail\w*|errors?|retry\w*|\w+n't"
    r"|being|will|should|to be|before|until|unless|whether|if|waiting|wait)\b",
    re.IGNORECASE,
)
# A driver numbers what it is asked for: `ID: 27 Req-ID: pvc-… GRPC call: /csi.v1.Node/…`.
_NUMBER: Final = re.compile(r"ID: (?P<number>\d{1,12}) ")
_CALL: Final = re.compile(r"GRPC call: (?:\S*/)?(?P<call>\w+)")
# Calls that change nothing, such as NodeGetVolumeStats: their success ends no other's error.
_LOOKS: Final = re.compile(r"Probe|(?:Controller|Node)?(?:Get|List|Validate)\w+")
_SHOWN: Final = 80
_PODS: Final = "see why they end: kubectl -n kube-system describe pods -l app=ceph-csi-rbd"


def unresolved(logs: Sequence[PodLog], names: Iterable[str]) -> Findings:
    """Each error that has one of the volume's names is followed, in its pod, by such a success.

    The answer to another call is no such success, where the log tells which call failed. Logs
    that never name the volume, or tell of errors and no success at all, leave it `Undecided`.
    """
    ours, entries = _naming(names), [each for log in logs for each in log.entries]
    if not any(ours.search(each.line.text) for each in entries):
        seen = "no line of the CSI driver's logs names the volume, claim or image"
        raise Undecided(Finding(seen, look="raise the driver's logLevel, or read the logs by hand"))
    errors = tuple(_error(log.pod, each) for log in logs for each in _left(log, ours))
    if errors and not any(_good(each, ours) for each in entries):
        raise Undecided(message(errors, "the logs tell of no success at all"))
    return errors


def counts(logs: Sequence[PodLog], names: Iterable[str]) -> dict[str, Any]:
    """For the record: errors that name the volume, and those of everything else, by pod."""
    ours = _naming(names)
    errors = [(log.pod, each.line.text) for log in logs for each in log.entries if _bad(each)]
    others = Counter(shown(pod, _SHOWN) for pod, text in errors if not ours.search(text))
    return {
        "lines": sum(len(log.entries) for log in logs),
        "errors of this volume": len(errors) - others.total(),
        "errors of others": dict(others),
    }


def _naming(names: Iterable[str]) -> re.Pattern[str]:
    """Matches a line that has one of the names as a whole."""
    whole = "|".join(re.escape(name) for name in names if name)
    return re.compile(rf"(?<![\w-])(?:{whole})(?![\w-])")


def _left(log: PodLog, ours: re.Pattern[str]) -> Iterable[Entry]:
    """The errors after which no success is told in the pod; the last of each text."""
    calls: dict[tuple[str, str], str] = {}
    left: dict[tuple[str, str], Entry] = {}
    for each in log.entries:
        text, call = each.line.text, ""
        if number := _NUMBER.match(text):
            if begun := _CALL.search(text):
                calls[each.container, number["number"]] = begun["call"]
            call = calls.get((each.container, number["number"]), "")
        if _bad(each) and ours.search(text):
            left[call, text] = each
        elif _good(each, ours):
            answer = call if _RESPONSE in text else ""
            left = {key: error for key, error in left.items() if not _ends(answer, key[0])}
    return left.values()


def _ends(answered: str, failed: str) -> bool:
    """Whether the success of one call ends the error of another; each may not be told."""
    if not answered or answered == failed:
        return True
    return not _LOOKS.fullmatch(answered) and (not failed or bool(_LOOKS.fullmatch(failed)))


def _bad(entry: Entry) -> bool:
    """By its own level; a line without one by what it says."""
    return entry.line.error or (entry.line.level is None and bool(_FAILS.search(entry.line.text)))


def _good(entry: Entry, ours: re.Pattern[str]) -> bool:
    text = entry.line.text
    if _bad(entry) or _ASKS.search(text) or not ours.search(text):
        return False
    return _RESPONSE in text or bool(_SUCCEEDS.search(text) and not _NOT_YET.search(text))


def _error(pod: str, entry: Entry) -> Finding:
    pod, container = shown(pod, _SHOWN), shown(entry.container, _SHOWN)
    return Finding(
        f"{pod} logs an error about the volume, and no success after it",
        rows=[f"container {container} at {entry.at:%H:%M:%S}: {excerpt(entry.line.text)}"],
        look=f"kubectl -n kube-system logs {shlex.quote(pod)} --all-containers --timestamps",
    )


def require_same_pods(before: Everywhere, now: Everywhere) -> None:
    """`Undecided` if logs are lost: they go with their pod, and a container keeps its last two."""
    still = {pod.uid for pod in now.pods}
    if gone := [excerpt(pod.name) for pod in before.pods if pod.uid not in still]:
        seen = "pods of the CSI driver were replaced meanwhile, their logs are lost"
        raise Undecided(Finding(seen, rows=gone, look="select F2.bound to F2.e together"))
    began = {(pod.uid, name): restarts for pod in before.pods for name, restarts in pod.logging}
    lost = [
        f"{excerpt(pod.name)}: {excerpt(name)} was started {times(restarts)}"
        for pod in now.pods
        for name, restarts in pod.logging
        # A pod that came meanwhile began at nought, as one that was there may have.
        if restarts - began.get((pod.uid, name), 0) > 1
    ]
    if lost:
        raise Undecided(Finding("containers of the CSI driver lost logs", rows=lost, look=_PODS))


def require_same_logs(before: Everywhere, now: Everywhere) -> None:
    """`Undecided` if a container began anew while logs were read: its old one was not asked for."""
    if {p.uid: p.logging for p in before.pods} != {p.uid: p.logging for p in now.pods}:
        seen = "containers of the CSI driver were started anew while their logs were read"
        raise Undecided(Finding(seen, look=_PODS))
