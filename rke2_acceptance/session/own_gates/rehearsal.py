"""Makes a user's gate UNKNOWN on the embedded lab if it uses something that is not simulated.

The lab answers such a command as a host without that software would, which says nothing about the
user's hosts. It also marks the command in its log, where no `except` in the test can hide it.
A custom check keeps its verdict, and only says what the lab lacks.
"""

import re
import sys
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Fix, format_findings
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names, sanitize, shorten
from rke2_acceptance.drills.recovery import UndoFailedError
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.records.applylog.redaction.secret_names import REDACTED_MARKER
from rke2_acceptance.session.interrupt_hooks import get_run
from rke2_acceptance.session.marks import CUSTOM_CHECK, get_gate
from rke2_acceptance.session.state import RUN

if TYPE_CHECKING:
    from rke2_acceptance.procedures.model.gate import Gate
    from rke2_acceptance.session.run import Run

_FIXTURE_GAPS: Final[pytest.StashKey[dict[str, _Gaps]]] = pytest.StashKey()
_QUESTIONS: Final = pytest.StashKey[dict[Finding, list[str]]]()
_QUESTION: Final = re.compile(
    r"\b(?:command -v|which|type|dpkg-query|dpkg -[ls]|systemctl (?:is-\w+|show|status)) [^;&|\n]*"
)
_FILE_QUERY: Final = re.compile(r"\b(?:stat|test|cat|ls|grep) ")
_MOUNT_TABLE: Final = "/proc/mounts"
_ONLY_RKE2: Final = (
    "the lab simulates only RKE2, so it lacks files, packages and services that your hosts may have"
)
_API_REQUEST: Final = re.compile(r"(GET|POST|PUT|PATCH|DELETE) /\S*")
_RESOURCE_REQUEST: Final = re.compile(
    r"(?P<method>\w+) /apis?/(?P<version>v1|[\w.-]+/v\w+)(?:/namespaces/(?P<namespace>[\w-]+))?"
    r"/(?P<plural>[a-z0-9-]+)(?:/(?P<name>[^/?]+)(?:/status)?)?(?:\?.*)?"
)
_ADD_OBJECT: Final = Fix(
    "add this under `objects:` in a --scenario file, with a real kind, name and fields"
)
# What a host that has the software prints for testinfra's queries.
_USUAL_OUTPUTS: Final = {
    r"dpkg-query -f \S*\$\{Status\}\S* -W": "install ok installed",
    r"(?:command -v|which) ([\w.-]+)": r"/usr/bin/\1",
    r"systemctl is-(active|enabled)": r"\1",
    r"systemctl show -p LoadState": "LoadState=loaded",
}
# A secret's name is left out with it, or else the wildcard after it would be redacted in turn.
# The program's name stays, or else the entry would answer every command.
_REDACTED_WORDS: Final = re.compile(
    rf"""(?:(?<=\s)(?<!sh -c )\S+\s+['"]*|\S*){re.escape(REDACTED_MARKER)}\S*"""
)


def describe_unsimulated(entry: dict[str, Any]) -> Finding:
    """Return the finding for a line of the lab's log, with the entry that a scenario needs."""
    # Without a prompt, `TOKEN=value program` would be hidden as a whole, like a line of settings.
    line = redact(f"$ {entry['command']}").removeprefix("$ ")
    observed = f"the lab does not simulate `{shorten(line, 200)}`"
    resource = _RESOURCE_REQUEST.fullmatch(line)
    if resource and entry["rc"] == 404:
        return Finding(observed, fix=[_ADD_OBJECT, _format_object_entry(resource)])
    advice = Fix("add this under `replies:` in a --scenario file, with the real answer")
    pattern = ".*".join(map(_escape_pattern, _REDACTED_WORDS.split(line))).replace("'", "''")
    if _API_REQUEST.match(line):
        reply = Fix(f"- {{request: '^{pattern}$', status: 200, body: '{{}}'}}")
        return Finding(observed, fix=[advice, reply])
    outputs = (
        match.expand(output)
        for query, output in _USUAL_OUTPUTS.items()
        if (match := re.search(query, line))
    )
    reply = Fix(f"- {{host: '*', command: '^{pattern}$', stdout: \"{next(outputs, '')}\", rc: 0}}")
    missing = dict.fromkeys([*entry.get("unknown", ()), *entry.get("absent", ())])
    details = [f"not simulated: {shorten(description, 200)}" for description in missing]
    return Finding(observed, details=details, fix=[advice, reply])


def _escape_pattern(text: str) -> str:
    """Return a regular expression for the text that fits on one line, and is easy to read."""
    escaped = re.sub(r"[][\\.^$*+?{}|()]", r"\\\g<0>", text)
    return re.sub(r"\s\s+|[^\S ]", r"\\s+", escaped)


def _format_object_entry(request: re.Match[str]) -> Fix:
    """Return the entry of `objects` that makes the lab serve this request. Its kind is a guess."""
    plural = request["plural"]
    kind = re.sub(r"(?<=ss)es$|s$", "", re.sub(r"ies$", "y", plural)).title().replace("-", "")
    fields = [f"apiVersion: {request['version']}", f"kind: {kind}", f"plural: {plural}"]
    if request["namespace"]:
        fields.append(f"namespace: {request['namespace']}")
    if request["method"] != "POST":
        fields += [f"name: '{request['name'] or 'example'}'", "merge: {}"]
    return Fix(f"- {{{', '.join(fields)}}}")


@contextmanager
def collect_missing_kinds(findings: list[Finding]) -> Iterator[None]:
    """Add a finding for each kind that the dynamic client misses. The lab's log lacks those."""
    discoverer = getattr(sys.modules.get("kubernetes.dynamic.discovery"), "LazyDiscoverer", None)
    original_search: Any = getattr(discoverer, "search", None)

    def search(self: object, **query: object) -> object:
        if not (resources := original_search(self, **query)):
            version = query.get("api_version", "GROUP/VERSION")
            kind = query.get("kind", "KIND")
            fields = f"apiVersion: {version}, kind: {kind}, namespace: default, name: example"
            observed = f"the lab does not simulate the kind {kind} of {version}"
            findings.append(
                Finding(observed, fix=[_ADD_OBJECT, Fix(f"- {{{fields}, merge: {{}}}}")])
            )
        return resources

    with pytest.MonkeyPatch.context() as patch:
        if discoverer:
            patch.setattr(discoverer, "search", search)
        yield


def is_question(entry: dict[str, Any]) -> bool:
    """Return whether a command in the lab's log only asked about the software that is absent."""
    questions = " ".join(_QUESTION.findall(entry["command"]))
    rest = _QUESTION.sub("", entry["command"])
    names = [text.split()[-1].removesuffix(".service") for text in entry.get("absent", ())]
    return "unknown" not in entry and all(name in questions and name not in rest for name in names)


@dataclass
class _Gaps:
    """What a test or a fixture has used although the lab does not simulate it.

    Attributes:
        questions: The commands that only asked whether something is installed or running, each
            with what the lab lacks. "No" is a valid answer if the gate passes with it.
    """

    findings: list[Finding] = field(default_factory=list)
    questions: dict[Finding, list[str]] = field(default_factory=dict)


@contextmanager
def _collect_unsimulated(config: pytest.Config, gaps: _Gaps) -> Iterator[None]:
    """Add each command in the block that the lab has marked in its log."""
    run = config.stash[RUN]
    log = run.drills.lab_log
    start = log.size
    # A built-in gate asks for what may be absent, such as Cilium before phase E, on purpose.
    is_built_in = run.current is not None and not run.current.gate.is_user_code
    try:
        with collect_missing_kinds(gaps.findings):
            yield
    finally:
        for entry in log.read_entries(start):
            if is_built_in and "unknown" not in entry:
                continue
            if "absent" in entry and is_question(entry):
                gaps.questions[describe_unsimulated(entry)] = entry["absent"]
            elif "absent" in entry or "unknown" in entry:
                gaps.findings.append(describe_unsimulated(entry))


def _is_rehearsed(item: pytest.Item) -> bool:
    """Return whether the test is a user's gate or an edited one, and runs on the embedded lab."""
    gate = get_gate(item)
    is_changed = gate and (gate.is_declared or gate.code_digest)
    return bool(item.config.option.lab and get_run(item) and is_changed)


@contextmanager
def _override_outcome(item: pytest.Item) -> Iterator[_Gaps]:
    """Raise `InconclusiveError` if the block has depended on a gap, however it has ended."""
    questions = item.stash.setdefault(_QUESTIONS, {})
    gaps = _Gaps(questions=questions)
    findings = gaps.findings
    try:
        yield gaps
    except UndoFailedError as error:
        findings += questions
        if not findings:
            raise
        # The failed undo keeps its own record, but the lab's answers have confirmed nothing.
        reason = format_findings([*dict.fromkeys(findings), str(error)])
        raise UndoFailedError(reason, confirmed=False, original_error=None) from error
    except Exception, pytest.fail.Exception:
        findings += questions
        if not findings:
            raise
    if findings:
        questions.clear()
        raise InconclusiveError(format_findings(dict.fromkeys(findings)))


@contextmanager
def _explain_gaps_of_check(check: Gate, run: Run) -> Iterator[None]:
    """Say if a custom check has not passed because of what the lab lacks. Its verdict stays."""
    log = run.drills.lab_log
    start = log.size
    try:
        yield
    except (Exception, pytest.fail.Exception) as error:
        # Only a user's checks have a path in their id. The lab simulates all that ours need.
        entries = list(log.read_entries(start)) if "::" in check.id else []
        if not entries:
            raise
        last = entries[-1]
        if "unknown" in last and isinstance(error, InconclusiveError):
            raise InconclusiveError(describe_unsimulated(last)) from None
        if "unknown" in last or any(map(_is_command, last.get("absent", ()))):
            run.add_note(f"{redact(check.id)}: {describe_unsimulated(last).observed}")
        elif "absent" in last or _may_have_missed_file(last):
            run.add_note(_ONLY_RKE2)
        raise


def _may_have_missed_file(entry: dict[str, Any]) -> bool:
    """Return whether a command in the lab's log has found no file, or has listed the mounts."""
    command = entry["command"]
    return bool(entry["rc"] and _FILE_QUERY.search(command)) or _MOUNT_TABLE in command


def _is_command(absent: str) -> bool:
    """Return whether this description of what the lab lacks names a command."""
    return absent.startswith("command ")


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """Remember what a fixture has used, because later tests may get its cached value."""
    config = request.config
    if not (config.option.lab and RUN in config.stash):
        return (yield)
    gaps = _Gaps()
    config.stash.setdefault(_FIXTURE_GAPS, {})[fixturedef.argname] = gaps
    with _collect_unsimulated(config, gaps):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    """Keep a gate from running if one of its fixtures has used something that is not simulated."""
    if not _is_rehearsed(item):
        return (yield)
    by_fixture = item.config.stash.setdefault(_FIXTURE_GAPS, {})
    with _override_outcome(item) as gaps:
        try:
            return (yield)
        finally:
            for name in filter(by_fixture.__contains__, getattr(item, "fixturenames", ())):
                gaps.findings += by_fixture[name].findings
                gaps.questions |= by_fixture[name].questions


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Make the gate UNKNOWN if this stage of its test uses something that is not simulated."""
    run = get_run(item)
    if run and item.config.option.lab and CUSTOM_CHECK in item.stash:
        with _explain_gaps_of_check(item.stash[CUSTOM_CHECK], run):
            return (yield)
    if run is None or not _is_rehearsed(item):
        return (yield)
    with _override_outcome(item) as gaps, _collect_unsimulated(item.config, gaps):
        yield
    names = dict.fromkeys(name for absent in gaps.questions.values() for name in absent)
    if names and (gate := get_gate(item)):
        absent = sanitize(format_first_names(list(names), 3), 200)
        run.add_note(f"{gate.id}: the lab answered that this is absent: {absent}. Hosts may differ")
    return None


pytest_runtest_teardown = pytest_runtest_call
