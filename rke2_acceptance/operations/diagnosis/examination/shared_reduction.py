"""Picks the lines about one subject from a log that many subjects share. It does no I/O.

An error in such a log is about the subject, about another object, or about the program itself.
Those about other objects are never quoted, and neither are those that are over. None of this
depends on the catalogue of causes.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import dropwhile, takewhile
from typing import Final

from rke2_acceptance.cluster.queries.known_causes import Log, load_known_lines
from rke2_acceptance.cluster.queries.log_lines import LogLevel, LogLine
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import (
    RECENT_LINES,
    drop_old_lines,
    has_traces,
    is_error,
    parse_pod_lines,
    reduce_errors,
    reduce_recurring,
)
from rke2_acceptance.operations.diagnosis.examination.reduction import (
    FAILURE_WORD,
    RECENT_SECONDS,
    Strength,
    build_line,
    parse_lines,
)
lazy from rke2_acceptance.components.nodes.journal import LogEntry
lazy from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine, Line

_OBJECT: Final = re.compile(
    r"\b(?:app(?:lication|-qualified-name)?|pvc?|claim|volume(?:attachment|_?id)?|key|object|req-id"
    r"|(?:k8s)?pod(?:name)?|service(?:name)?|\w{0,30}policy(?:name)?|repo(?:url)?|grpc\.method"
    r"|deployment|(?:stateful|replica|daemon)set|cronjob|ingress|dnsname|fqdn)"
    r'(?:=|": ?|(?<=req-id): | (?=\\?["\']))\\?["\']?[^\s",]{1,300}'
    r'|(?:sync(?:ing)?|processing) \\?["\'][^\s"\']{1,300}'
    r"|[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|\b(?:pvc|csi)-[\da-f][\da-f-]{7,}"
    r"|plugin/errors: \d \S+|//\S{1,200}\.git\b"
)
"""Matches the ways in which controllers name the object or the request that a line is about."""
_WORD: Final = re.compile(r"[\w-]+(?:\.[\w-]+)*")
_NAMESPACE: Final = re.compile(
    r'(?<![\w./-])([\w-]+)/\w|(?:namespaces?[\\"=:/ ]{1,5}|system:serviceaccount:)([\w-]+)'
)
_NAMESPACE_AND_NAME: Final = re.compile(r'(?=.*namespace(=|":))(?=.*\bname(=|":))')
_SUCCESS: Final = re.compile(
    r"\bsucceeded\b|\bsuccessfully (?!renewed)|\bsuccessful endpoint|^\"?(fully )?(at|de)tached\b"
)
_STARTED: Final = re.compile(
    r"successfully acquired lease|became leader|caches are synced|started \w+ controller"
)
_BLOCKED: Final = re.compile(
    r"forbidden|failed to (list|watch)|(resource|lease) lock|still connecting|noauth|wrongpass"
)
"""Matches the errors that keep a controller from all of its work, whatever their level."""

_CEPH_CLIENT: Final = re.compile(r"\blibceph\b|\brbd: |\brbd\d+\b")
_RBD_DEVICE: Final = re.compile(r"\brbd\d+\b")
_RBD_IMAGE: Final = re.compile(r"\brbd: image (?:csi-vol-)?(\S+):")
_RBD_LOCK: Final = re.compile(r"\brbd: .*(\block\b|bl[ao]cklist|watch|object map)")
_RBD_MAPPED: Final = re.compile(r"\brbd: rbd\d+: capacity ")
_CEPH_ROUTINE: Final = re.compile(
    r"session established|client\d+ fsid|: loaded |capacity|osd\d+ (up|down|weight|primary)"
    r"|con state open|breaking \w+( map)? lock|mount(ed|ing) (v\d )?filesystem|ending clean mount"
    r"|recovery complete|(starting|ending) recovery|resiz(ed|ing) filesystem"
)
_CEPH_CONNECTION: Final = re.compile(
    r"socket (closed|error)|connect error|session lost|missing required protocol|read processing"
)
"""The kernel logs these after the reason for which it has lost a connection, if it knows one."""

_KEEPALIVED_START: Final = re.compile(r"starting keepalived|reloading")
_KEEPALIVED_RECOVERY: Final = re.compile(r"entering (master|backup) state")
_KEEPALIVED_FAILED_CHECK: Final = re.compile(r"vrrp_script\S+ (failed|timed.out)")
_KEEPALIVED_STATES: Final = (
    (re.compile(r"script.*(disabling|not found|does not exist|cannot be)"), _KEEPALIVED_START),
    (re.compile(r"disabling track"), _KEEPALIVED_START),
    (re.compile(r"netlink reports \S+ down|interface \S+ down"), re.compile(r"reports \S+ up")),
    (_KEEPALIVED_FAILED_CHECK, re.compile(r"vrrp_script\S+ succeeded")),
    # The line that gives the reason is followed by one that does not.
    (re.compile(r"entering fault state \S"), _KEEPALIVED_RECOVERY),
    (re.compile(r"entering fault state"), _KEEPALIVED_RECOVERY),
)
"""The states that keepalived logs only once, best first, each with the line that ends it."""
_KEEPALIVED_ERROR: Final = re.compile(
    r"not (present in|a unicast peer)|bogus|wrong|expect|lower priority|\bcant\b"
)
_KEEPALIVED_ROUTINE: Final = re.compile(r"auth_pass|dynamic link|default user")


@dataclass(frozen=True, slots=True)
class Focus:
    """The names by which a shared log refers to the subject, and to what is not the subject."""

    names: Collection[str]
    other_nodes: frozenset[str] = frozenset()
    tenant_namespaces: frozenset[str] = frozenset()

    def is_about_subject(self, text: str) -> bool:
        """Return whether a line in lower case names the subject as its object."""
        names = [re.escape(name.lower()) for name in self.names if name]
        if not names:
            return False
        subject = re.compile(rf"(?<![\w.-])({'|'.join(names)})(?![\w-]|\.git\b)")
        objects = _OBJECT.findall(text) or [text]
        # A name such as `root` can also be an ordinary word, or the name of a tenant's object.
        return any(subject.search(item) and not self.names_other_tenant(item) for item in objects)

    def names_other_tenant(self, text: str) -> bool:
        """Return whether text in lower case names a tenant's namespace other than the subject's."""
        mentioned = set(map("".join, _NAMESPACE.findall(text)))
        own = {name.partition("/")[0] for name in self.names}
        return not self.tenant_namespaces.isdisjoint(mentioned - own)

    def is_about_program(self, text: str) -> bool:
        """Return whether a line in lower case names no object that the program works on."""
        namespaces = map("".join, _NAMESPACE.findall(text))
        return (
            not _OBJECT.search(text)
            and not _NAMESPACE_AND_NAME.match(text)
            and self.tenant_namespaces.isdisjoint(namespaces)
            and self.other_nodes.isdisjoint(_WORD.findall(text))
        )


@without_traceback
def reduce_shared_log(
    texts: Sequence[str], focus: Focus
) -> tuple[list[DecisiveLine], list[DecisiveLine]]:
    """Return a running program's current errors about the subject, and those about itself."""
    recent = _parse_recent_lines(texts)
    about_subject = []
    about_program = []
    for line, text in recent.items():
        if focus.is_about_subject(text):
            about_subject.append(line)
        elif focus.is_about_program(text):
            about_program.append(line)
    errors = list(filter(_reports_failure, _select_after(about_subject, _SUCCESS)))
    return reduce_errors(errors), reduce_errors(_select_lasting_errors(about_program, list(recent)))


@without_traceback
def find_recurring_pod_line(texts: Sequence[str], focus: Focus) -> list[DecisiveLine]:
    """Return the failure that a failed pod repeats most, unless it is about another tenant."""
    recent = _parse_recent_lines(texts)
    lines = [line for line, text in recent.items() if not focus.names_other_tenant(text)]
    if has_traces(texts):
        # Such a script also prints its input, in which a word like "error" means nothing.
        lines = [line for line in lines if line.level is not None]
    since_start = _select_after(lines, _STARTED)
    current = {line for line in since_start if line.lines_from_end <= RECENT_LINES}
    return reduce_recurring(lines, current)


@without_traceback
def find_recurring_shared_line(texts: Sequence[str], focus: Focus) -> list[DecisiveLine]:
    """Return the failure that a running program repeats most about the subject, or about itself."""
    recent = _parse_recent_lines(texts)
    about_subject = [line for line, text in recent.items() if focus.is_about_subject(text)]
    if chosen := reduce_recurring(about_subject, set(_select_after(about_subject, _SUCCESS))):
        return chosen
    about_program = [line for line, text in recent.items() if focus.is_about_program(text)]
    since_progress = _select_after(_select_after(list(recent), _STARTED), _SUCCESS)
    return reduce_recurring(about_program, set(since_progress[-RECENT_LINES:]))


def _parse_recent_lines(texts: Sequence[str]) -> dict[Line, str]:
    """Return the lines of the log's last minutes, each with all of its text in lower case."""
    recent = drop_old_lines(texts)
    # A structured log names the object in a field that is not part of the line's text.
    return {
        line: f"{recent[-line.lines_from_end].lower()} {line.key}"
        for line in parse_pod_lines(recent)
    }


def _reports_failure(line: Line) -> bool:
    """Return whether the line is an error. Controllers log some of theirs as information."""
    has_error = line.key.lstrip('"').startswith(("error ", "failed to ", "unable to "))
    is_warning = line.level is LogLevel.WARNING
    has_failed_call = is_warning and bool(re.search(r"\berr(or)?=", line.key))
    return is_error(line) or has_error or has_failed_call or bool(_BLOCKED.search(line.key))


def _select_after(lines: Sequence[Line], recovery: re.Pattern[str]) -> list[Line]:
    """Return the lines that follow the last sign of recovery."""
    later = takewhile(lambda line: is_error(line) or not recovery.search(line.key), reversed(lines))
    return list(later)[::-1]


def _select_lasting_errors(own_lines: Sequence[Line], log: Sequence[Line]) -> list[Line]:
    """Return the program's errors that block it, recur, or are the last that it has logged."""
    since_progress = set(_select_after(_select_after(log, _STARTED), _SUCCESS))
    errors = [
        line
        for line in own_lines
        if line in since_progress and _reports_failure(line) and not line.is_noise
    ]
    counts = Counter(line.shape for line in errors)
    last_lines = set(takewhile(_reports_failure, reversed(log)))
    return [
        line
        for line in errors
        if line.lines_from_end <= RECENT_LINES
        if counts[line.shape] > 1
        or (line in last_lines and line.level is not LogLevel.WARNING)
        or _BLOCKED.search(line.key)
        or load_known_lines().lasting.matches(line.key)
    ]


@without_traceback
def reduce_kernel_log(
    texts: Sequence[str], handles: Sequence[str], error: str, *, is_only_user: bool
) -> list[DecisiveLine]:
    """Return the current errors of the kernel's Ceph client that can concern these volumes.

    Args:
        texts: The kernel's recent messages, oldest first.
        handles: The volumes' IDs, each of which ends with the UUID of its image.
        error: The error of the pod, in lower case. It may name the volume's device.
        is_only_user: Whether no other pod on the node has a claim, so that any device is the pod's.
    """
    lines = [
        build_line(Log.MESSAGE, LogLine(None, text), len(texts) - index)
        for index, text in enumerate(texts)
        if _CEPH_CLIENT.search(text)
    ]
    since_mapping = set(_select_after(lines, _RBD_MAPPED))
    since_login = set(_select_after(lines, re.compile("session established")))
    devices = _RBD_DEVICE.findall(error)

    def is_relevant(line: Line) -> bool:
        if image := _RBD_IMAGE.search(line.key):
            return any(handle.endswith(image[1]) for handle in handles)
        if device := _RBD_DEVICE.search(line.key):
            if devices:
                return device[0] in devices
            # The error of a failed mapping does not say which device the image would have had.
            is_mapping = "map failed" in error and bool(_RBD_LOCK.search(line.key))
            return line in since_mapping and (is_only_user or is_mapping)
        return line in since_mapping and ("osd" in line.key or line in since_login)

    errors = [line for line in lines if not _CEPH_ROUTINE.search(line.key) and is_relevant(line)]
    reasons = [line for line in errors if not _CEPH_CONNECTION.search(line.key)]
    chosen = _keep_own_causes(reduce_errors(reasons or errors), "ceph-")
    if not chosen or chosen[0].cause:
        return chosen
    # The kernel gives its reason first, and then the consequences.
    first = _find_start_of_last_run(lines, set(reasons or errors))
    (start,) = _keep_own_causes(reduce_errors([first]), "ceph-")
    return [start, *(line for line in chosen if line.quote != start.quote)][: len(chosen)]


def _find_start_of_last_run(lines: Sequence[Line], errors: Collection[Line]) -> Line:
    """Return the first of the last errors that follow each other without another line between."""
    from_last_error = dropwhile(lambda line: line not in errors, reversed(lines))
    return list(takewhile(lambda line: line in errors, from_last_error))[-1]


@without_traceback
def reduce_keepalived_journal(entries: Sequence[LogEntry], now: float) -> list[DecisiveLine]:
    """Return the faulty state that a running keepalived has not left, and its recent errors."""
    since_start = _select_after(parse_lines(Log.MESSAGE, entries), _KEEPALIVED_START)
    lines = [line for line in since_start if not _KEEPALIVED_ROUTINE.search(line.key)]
    states = [
        line
        for state, recovery in _KEEPALIVED_STATES
        for line in reversed(_select_after(lines, recovery))
        if state.search(line.key)
    ]
    recent = [line for line in lines if line.at >= now - RECENT_SECONDS]
    failed_checks = [line for line in recent if _KEEPALIVED_FAILED_CHECK.search(line.key)]
    if len(failed_checks) > 1:
        # A check that fails again and again moves the VIP, even if its last run has succeeded.
        states.append(failed_checks[-1])
    errors = [
        line
        for line in recent
        if FAILURE_WORD.search(line.key) or _KEEPALIVED_ERROR.search(line.key)
        if not any(state.search(line.key) for state, _ in _KEEPALIVED_STATES)
    ]
    return _keep_own_causes([*reduce_errors(states[:1]), *reduce_errors(errors)], "keepalived-")


def _keep_own_causes(lines: Iterable[DecisiveLine], prefix: str) -> list[DecisiveLine]:
    """Return the lines without the causes that the same words have in other programs' logs."""
    return [
        line
        if line.cause and line.cause.name.startswith(prefix)
        else replace(line, cause=None, strength=Strength.ERROR)
        for line in lines
    ]
