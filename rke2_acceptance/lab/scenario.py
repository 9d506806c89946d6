"""Scenario files, which describe faults to inject and the verdicts to expect."""

import math
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from rke2_acceptance.inventory.health.catalog import find_check
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.lab.api.objects import RESOURCE_TYPES
from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.faults.registry import FaultError
from rke2_acceptance.lab.located_yaml import LocatedValue, ScenarioError, read_located_yaml
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.relative_times import resolve_relative_times
from rke2_acceptance.lab.replies import CannedReply

__all__ = ["Scenario", "ScenarioError", "load_scenario"]

VERDICTS = ("PASS", "FAIL", "UNKNOWN", "BLOCKED", "UNAUTHORIZED", "DEFERRED", "ATTESTED")
GIT_STATES = ("behind", "unfilled", "unreviewed", "unfetched")
_GATE_PATTERN = re.compile(
    r"(P\d|[A-Z0-9]+[.-][\w.-]+|(before|next|node|after|watch)\.[\w.-]+)(\[[\w.-]+\])?"
)
_RESOURCE_TYPES_BY_KIND = {resource.kind: resource for resource in RESOURCE_TYPES}


@dataclass(frozen=True, slots=True)
class WorkstationFile:
    """A file on the workstation, or the state of a Git checkout there (`git`)."""

    path: str
    mode: int | None
    content: str | None
    delete: bool
    git: str = ""


@dataclass(frozen=True, slots=True)
class Scenario:
    """A scenario file. Its `phase` overrides the phase implied by the selected gates.

    In `expect`, a per-node gate without a node applies to every node that has no entry of its own.
    """

    path: Path
    name: str
    expect: dict[str, str]
    phase: Phase | None
    fault_names: tuple[str, ...]
    replies: tuple[CannedReply, ...]
    changes: tuple[Callable[[World], None], ...]
    files: tuple[WorkstationFile, ...]

    def apply(self, world: World) -> None:
        """Apply the faults, then the object changes, then the replies, which take precedence."""
        for change in self.changes:
            change(world)
        world.replies[:0] = self.replies


def load_scenario(path: Path) -> Scenario:
    """Read a scenario file; raise `ScenarioError` with the file and line of the first error."""
    document = read_located_yaml(path)
    fields = document.as_mapping("name", "expect", "phase", "faults", "replies", "objects", "files")
    if "name" not in fields:
        raise document.build_error("`name` is missing")
    name = fields.get_value("name")
    expect = _parse_expected_verdicts(fields["expect"]) if "expect" in fields else {}
    phase = _parse_phase(fields["phase"]) if "phase" in fields else None
    faults = [_parse_fault(entry) for entry in fields.get_list("faults")]
    replies = tuple(map(_parse_reply, fields.get_list("replies")))
    changes = (
        *(change for _, change in faults),
        *map(_parse_object_change, fields.get_list("objects")),
    )
    files = tuple(map(_parse_file, fields.get_list("files")))
    names = tuple(name for name, _ in faults)
    return Scenario(path, name, expect, phase, names, replies, changes, files)


def _parse_expected_verdicts(located: LocatedValue) -> dict[str, str]:
    """Parse a scenario's mapping from gates or health checks to their expected verdicts."""
    expect: dict[str, str] = {}
    for key, verdict in located.as_mapping().items():
        check = find_check(key)
        gate = check.id if check else key
        if not check and not _GATE_PATTERN.fullmatch(gate):
            raise verdict.build_error(
                f"`{gate}` is not a gate such as C.1 or C.3[rke-cp01], or a health check"
            )
        if (value := verdict.to_python(str)) not in VERDICTS:
            raise verdict.build_error(
                f"`{value}` is not a verdict; expected one of {', '.join(VERDICTS)}"
            )
        expect[gate] = value
    return expect


def _parse_phase(located: LocatedValue) -> Phase:
    """Parse a runbook phase name from a scenario file."""
    try:
        return Phase.from_name(str(located.to_python()))
    except ValueError as error:
        raise located.build_error(str(error)) from None


def _parse_fault(located: LocatedValue) -> tuple[str, Callable[[World], None]]:
    """Return a fault's name and a function that injects it into the simulated cluster."""
    name, parameters = located.to_python(), None
    if not isinstance(name, str):
        if len(entries := located.as_mapping()) != 1:
            raise located.build_error("a fault is `name` or `name: parameters`, one per entry")
        (name,) = entries
        parameters = entries[name].to_python()
    if name not in FAULTS:
        raise located.build_error(f"no fault `{name}`; see `{COMMAND.lab} faults`")

    def change(world: World) -> None:
        try:
            FAULTS[name].apply(world, parameters)
        except FaultError as error:
            raise located.build_error(str(error)) from None

    return name, change


def _parse_reply(located: LocatedValue) -> CannedReply:
    """Parse a scenario entry that defines a fixed response to matching commands."""
    fields = located.as_mapping(
        "host", "pod", "command", "stdout", "stderr", "rc", "times", "after"
    )
    if ("host" in fields) == ("pod" in fields):
        raise located.build_error("a reply has either `host` or `pod`")
    if "command" not in fields:
        raise located.build_error("`command` is missing")
    try:
        pattern = re.compile(fields.get_value("command"))
    except re.error as error:
        raise fields["command"].build_error(f"not a regular expression: {error}") from None
    return CannedReply(
        command=pattern,
        host=fields.get_value("host"),
        pod=fields.get_value("pod"),
        stdout=fields.get_value("stdout", "").encode(),
        stderr=fields.get_value("stderr", "").encode(),
        rc=fields.get_value("rc", 0, int),
        times=fields.get_value("times", None, int),
        after=_parse_delay(fields["after"]) if "after" in fields else 0.0,
    )


def _parse_delay(located: LocatedValue) -> float:
    """Convert a delay such as `2s` or `500ms` to seconds, and `never` to infinity."""
    value = located.to_python()
    if value == "never":
        return math.inf
    match = re.fullmatch(r"(\d+(?:\.\d+)?)(ms|s|)", str(value))
    if not match:
        raise located.build_error(f"`{value}` is not a time such as 2s, 500ms or never")
    return float(match.group(1)) * (0.001 if match.group(2) == "ms" else 1.0)


def _parse_object_change(located: LocatedValue) -> Callable[[World], None]:
    """Return a function that patches or deletes the selected objects.

    Matching no object is not an error, because a later phase may create it.
    """
    fields = located.as_mapping("kind", "namespace", "name", "labels", "on", "merge", "delete")
    if (kind := fields.get_value("kind")) not in _RESOURCE_TYPES_BY_KIND:
        raise located.build_error(
            f"`kind` must be one of {', '.join(sorted(_RESOURCE_TYPES_BY_KIND))}"
        )
    if ("merge" in fields) == ("delete" in fields):
        raise located.build_error("an object has either `merge` or `delete: true`")
    if "delete" in fields and fields["delete"].to_python() is not True:
        raise fields["delete"].build_error("must be true")
    if not {"name", "labels", "on"} & set(fields):
        raise located.build_error("which object: `name`, `labels` or `on` is missing")
    merge = fields.get_value("merge", expected_type=None)
    if merge is not None and not isinstance(merge, dict):
        raise fields["merge"].build_error("must be a mapping")
    labels = fields["labels"].as_mapping() if "labels" in fields else {}
    identity = {"name": fields.get_value("name"), "namespace": fields.get_value("namespace", "")}
    selector, node_name = (
        {key: str(value.to_python()) for key, value in labels.items()},
        fields.get_value("on"),
    )

    def change(world: World) -> None:
        store, items = world.objects, [{"metadata": identity}]
        if "name" not in fields:
            items = store.select(kind, identity["namespace"] or None, selector, node_name)
        for item in items if world.etcd else ():
            key = kind, item["metadata"].get("namespace", ""), item["metadata"]["name"]
            if merge is None:
                store.delete(*key)
                continue
            # Create a named object that is missing, except for a node, which must register itself.
            if kind != "Node" and not store.peek(*key):
                metadata = (
                    dict(identity)
                    if _RESOURCE_TYPES_BY_KIND[kind].namespaced
                    else {"name": identity["name"]}
                )
                metadata["uid"], version = (
                    world.seed.derive_uuid(*key),
                    _RESOURCE_TYPES_BY_KIND[kind].group_version,
                )
                store.put({"apiVersion": version, "kind": kind, "metadata": metadata})
            if store.peek(*key):
                store.merge(*key, resolve_relative_times(merge, world.now()))

    return change


def _parse_file(located: LocatedValue) -> WorkstationFile:
    """Parse a scenario entry that creates, changes or deletes a workstation file."""
    fields = located.as_mapping("path", "mode", "content", "delete", "git")
    if "path" not in fields:
        raise located.build_error("`path` is missing")
    parts = PurePosixPath(path := fields.get_value("path")).parts
    if not parts or parts[0] == "/" or ".." in parts:
        raise fields["path"].build_error(
            "must be inside the lab's directory: relative, without `..`"
        )
    mode = str(fields.get_value("mode", "", None))
    if "mode" in fields and not re.fullmatch(r"0?[0-7]{3,4}", mode):
        raise fields["mode"].build_error(f'`{mode}` is not an octal mode such as "0644"')
    content, git = fields.get_value("content"), fields.get_value("git", "")
    if "git" in fields and git not in GIT_STATES:
        raise fields["git"].build_error(f"`{git}` is not one of {', '.join(GIT_STATES)}")
    delete = fields.get_value("delete", expected_type=None) is True
    return WorkstationFile(path, int(mode, 8) if mode else None, content, delete, git)
