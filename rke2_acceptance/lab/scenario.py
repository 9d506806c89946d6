"""Scenario files: what the lab replays, and which verdicts are right then (design, section 2.6)."""

import math
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from rke2_acceptance.inventory.health.catalog import find_check
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.lab.api.objects import RESOURCES
from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.faults.registry import FaultError
from rke2_acceptance.lab.marked_yaml import Marked, ScenarioError, read
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.relative_times import resolve_times
from rke2_acceptance.lab.replies import Reply

__all__ = ["Scenario", "ScenarioError", "load"]

VERDICTS = ("PASS", "FAIL", "UNKNOWN", "BLOCKED", "UNAUTHORIZED", "DEFERRED", "ATTESTED")
GIT_STATES = ("behind", "unfilled", "unreviewed", "unfetched")
_KINDS = {resource.kind: resource for resource in RESOURCES}


@dataclass(frozen=True, slots=True)
class ControllerFile:
    """A file on the controller's side, or the state of a checkout there (`git`)."""

    path: str
    mode: int | None
    content: str | None
    delete: bool
    git: str = ""


@dataclass(frozen=True, slots=True)
class Scenario:
    """One scenario file; its `phase` beats the selection of gates.

    In `expect`, a per-node gate without a node speaks for every node that is not listed itself.
    """

    path: Path
    name: str
    expect: dict[str, str]
    phase: Phase | None
    fault_names: tuple[str, ...]
    replies: tuple[Reply, ...]
    changes: tuple[Callable[[World], None], ...]
    files: tuple[ControllerFile, ...]

    def change(self, world: World) -> None:
        """Apply faults, then objects, then wire-level replies, which come first when asked."""
        for change in self.changes:
            change(world)
        world.replies[:0] = self.replies


def load(path: Path) -> Scenario:
    """Read a scenario file; the first mistake is a `ScenarioError` with file and line."""
    document = read(path)
    fields = document.mapping("name", "expect", "phase", "faults", "replies", "objects", "files")
    if "name" not in fields:
        raise document.error("`name` is missing")
    name = fields.value("name")
    expect = _expect(fields["expect"]) if "expect" in fields else {}
    phase = _phase(fields["phase"]) if "phase" in fields else None
    faults = [_fault(entry) for entry in fields.entries("faults")]
    replies = tuple(map(_reply, fields.entries("replies")))
    changes = *(change for _, change in faults), *map(_object, fields.entries("objects"))
    files = tuple(map(_file, fields.entries("files")))
    names = tuple(name for name, _ in faults)
    return Scenario(path, name, expect, phase, names, replies, changes, files)


def _expect(marked: Marked) -> dict[str, str]:
    expect: dict[str, str] = {}
    for key, verdict in marked.mapping().items():
        check = find_check(key)
        gate = check.id if check else key
        if not check and not re.fullmatch(r"(P\d|[A-Z0-9]+[.-][\w.-]+)(\[[\w-]+\])?", gate):
            raise verdict.error(
                f"`{gate}` is not a gate such as C.1 or C.3[rke-cp01], or a health check"
            )
        if (value := verdict.plain(str)) not in VERDICTS:
            raise verdict.error(f"`{value}` is no verdict; one of {', '.join(VERDICTS)}")
        expect[gate] = value
    return expect


def _phase(marked: Marked) -> Phase:
    try:
        return Phase.named(str(marked.plain()))
    except ValueError as error:
        raise marked.error(str(error)) from None


def _fault(marked: Marked) -> tuple[str, Callable[[World], None]]:
    name, parameters = marked.plain(), None
    if not isinstance(name, str):
        if len(entries := marked.mapping()) != 1:
            raise marked.error("a fault is `name` or `name: parameters`, one an entry")
        (name,) = entries
        parameters = entries[name].plain()
    if name not in FAULTS:
        raise marked.error(f"no fault `{name}`; see `{COMMAND.lab} faults`")

    def change(world: World) -> None:
        try:
            FAULTS[name].apply(world, parameters)
        except FaultError as error:
            raise marked.error(str(error)) from None

    return name, change


def _reply(marked: Marked) -> Reply:
    fields = marked.mapping("host", "pod", "command", "stdout", "stderr", "rc", "times", "after")
    if ("host" in fields) == ("pod" in fields):
        raise marked.error("a reply has either `host` or `pod`")
    if "command" not in fields:
        raise marked.error("`command` is missing")
    try:
        pattern = re.compile(fields.value("command"))
    except re.error as error:
        raise fields["command"].error(f"not a regular expression: {error}") from None
    return Reply(
        command=pattern,
        host=fields.value("host"),
        pod=fields.value("pod"),
        stdout=fields.value("stdout", "").encode(),
        stderr=fields.value("stderr", "").encode(),
        rc=fields.value("rc", 0, int),
        times=fields.value("times", None, int),
        after=_after(fields["after"]) if "after" in fields else 0.0,
    )


def _after(marked: Marked) -> float:
    value = marked.plain()
    if value == "never":
        return math.inf
    match = re.fullmatch(r"(\d+(?:\.\d+)?)(ms|s|)", str(value))
    if not match:
        raise marked.error(f"`{value}` is not a time such as 2s, 500ms or never")
    return float(match.group(1)) * (0.001 if match.group(2) == "ms" else 1.0)


def _object(marked: Marked) -> Callable[[World], None]:
    """A merge patch or a deletion; to select nothing is no mistake, a later phase may bring it."""
    fields = marked.mapping("kind", "namespace", "name", "labels", "on", "merge", "delete")
    if (kind := fields.value("kind")) not in _KINDS:
        raise marked.error(f"`kind` must be one of {', '.join(sorted(_KINDS))}")
    if ("merge" in fields) == ("delete" in fields):
        raise marked.error("an object has either `merge` or `delete: true`")
    if "delete" in fields and fields["delete"].plain() is not True:
        raise fields["delete"].error("must be true")
    if not {"name", "labels", "on"} & set(fields):
        raise marked.error("which object: `name`, `labels` or `on` is missing")
    merge = fields.value("merge", kind=None)
    if merge is not None and not isinstance(merge, dict):
        raise fields["merge"].error("must be a mapping")
    labels = fields["labels"].mapping() if "labels" in fields else {}
    place = {"name": fields.value("name"), "namespace": fields.value("namespace", "")}
    wanted, on = {key: str(value.plain()) for key, value in labels.items()}, fields.value("on")

    def change(world: World) -> None:
        store, found = world.objects, [{"metadata": place}]
        if "name" not in fields:
            found = store.select(kind, place["namespace"] or None, wanted, on)
        for item in found if world.etcd else ():
            key = kind, item["metadata"].get("namespace", ""), item["metadata"]["name"]
            if merge is None:
                store.delete(*key)
                continue
            # A named object that is not there is created, but for nodes: those come by registering.
            if kind != "Node" and not store.peek(*key):
                metadata = dict(place) if _KINDS[kind].namespaced else {"name": place["name"]}
                metadata["uid"], version = world.seed.uuid(*key), _KINDS[kind].group_version
                store.put({"apiVersion": version, "kind": kind, "metadata": metadata})
            if store.peek(*key):
                store.merge(*key, resolve_times(merge, world.now()))

    return change


def _file(marked: Marked) -> ControllerFile:
    fields = marked.mapping("path", "mode", "content", "delete", "git")
    if "path" not in fields:
        raise marked.error("`path` is missing")
    parts = PurePosixPath(path := fields.value("path")).parts
    if not parts or parts[0] == "/" or ".." in parts:
        raise fields["path"].error("must lead into the lab's own folder: relative, without `..`")
    mode = str(fields.value("mode", "", None))
    if "mode" in fields and not re.fullmatch(r"0?[0-7]{3,4}", mode):
        raise fields["mode"].error(f'`{mode}` is not an octal mode such as "0644"')
    content, git = fields.value("content"), fields.value("git", "")
    if "git" in fields and git not in GIT_STATES:
        raise fields["git"].error(f"`{git}` is none of {', '.join(GIT_STATES)}")
    delete = fields.value("delete", kind=None) is True
    return ControllerFile(path, int(mode, 8) if mode else None, content, delete, git)
