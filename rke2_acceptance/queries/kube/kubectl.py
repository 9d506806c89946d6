"""What `kubectl get … -o json` on a control plane answers, and the fields objects share.

Readers raise `ParseError` for what is not of its type. A part that is absent is an empty one, as
`omitempty` writes it.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated, Final, TypeVar

from msgspec import Meta

from rke2_acceptance.inventory.cluster import Cluster, Label
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.commands import KUBECTL
from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.requests import CommandResult, HostCommand, Result
from rke2_acceptance.queries.results import ParseError, parse_stdout, require_success

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")
NonEmptyStr = Annotated[str, Meta(min_length=1)]

_KLOG_PATTERN: Final = re.compile(
    r"(?P<level>[IWEF])\d{4} \d\d:\d\d:\d\d\.\d+ +\d+ [\w./-]+\.go:\d+\] (?P<text>.*)"
)
_DISCOVERY_ERROR_PATTERN: Final = re.compile(
    r"(?:\"Unhandled Error\" err=\")?couldn't get resource list for "
    r"(?P<group>[a-z0-9.-]+)/v\w+: .*"
)
_API_WARNING_PREFIX: Final = "Warning: "


def build_kubectl_get(cluster: Cluster, resource: str, host: str | None = None) -> HostCommand:
    """Ask a control plane for objects, as the runbook does before phase E; the first by default."""
    return HostCommand(
        host or cluster.first_control_plane.name,
        f"{KUBECTL} get {resource} -o json",
        cluster.limits.kubectl,
    )


def parse_kubectl_result(result: Result, parse: Callable[[str], T]) -> T:
    """Read the answer to `build_kubectl_get`."""
    return parse_stdout(require_success(result), parse)


def filter_kubectl_stderr(result: CommandResult, api_group: str = "") -> tuple[str, ...]:
    """What kubectl itself says on stderr: its answer or its error, without what stands beside it.

    Left out are the warnings of API and client, and that the resources of other API groups cannot
    be listed. On a cluster without a CNI that is always so: what serves `metrics.k8s.io` cannot
    run yet. A failure to list the groups, or the group that was asked for, is never left out.
    """
    return tuple(line for line in result.stderr_lines if not _is_noise(line, api_group))


def _is_noise(line: str, api_group: str) -> bool:
    logged = _KLOG_PATTERN.fullmatch(line)
    if logged is None:
        return line.startswith(_API_WARNING_PREFIX)
    listed = _DISCOVERY_ERROR_PATTERN.fullmatch(logged["text"])
    return listed["group"] != api_group if listed else logged["level"] in "IW"


class ObjectMeta(JsonModel, frozen=True):
    """The `metadata` that every object has."""

    name: NonEmptyStr


class NamespacedObjectMeta(ObjectMeta, frozen=True):
    """The `metadata` that every object in a namespace has."""

    namespace: str


class _ObjectList(JsonModel, frozen=True):
    kind: str
    items: list[JsonObject]


def parse_list_items(text: str) -> list[JsonObject]:
    """The objects of a list; an empty list is an answer."""
    answer = as_json(_ObjectList)(text)
    if not answer.kind.endswith("List"):
        raise ParseError("the answer is not a list")
    return answer.items


def parse_object(text: str, kind: str) -> JsonObject:
    """One object of exactly that kind."""
    item = as_json(JsonObject)(text)
    if item.get("kind") != kind:
        raise ParseError(f"it is no {kind}")
    return item


def read_field(item: JsonObject, path: str, model: type[T]) -> T:
    """The object at a path such as `status.nodeInfo`, as that type."""
    try:
        for key in path.split("."):
            item = get_object_field(item, key)
        return convert_json(item, model)
    except ParseError as misread:
        raise ParseError(f"{path}: {misread}") from None


def read_labels(item: JsonObject, path: str = "metadata.labels") -> tuple[Label, ...]:
    """Its labels, or the annotations or the selector at that path."""
    return tuple(Label(*pair) for pair in read_field(item, path, dict[str, str]).items())


def is_being_deleted(item: JsonObject) -> bool:
    """Whether its deletion has begun."""
    return "deletionTimestamp" in get_object_field(item, "metadata")


def get_object_field(parent: fields.JsonObject, key: str) -> fields.JsonObject:
    """`metadata`, `spec` or `status`: absent means empty, as `omitempty` writes it."""
    return fields.require_object(parent.get(key, {}), key)


def get_string_map(parent: fields.JsonObject, key: str) -> dict[str, str]:
    """`read_labels`, `annotations`, `nodeSelector`: absent means empty."""
    return fields.require_text_map(parent.get(key, {}), key)


def get_object_list(parent: fields.JsonObject, key: str) -> list[fields.JsonObject]:
    """An array of objects: absent means empty."""
    return [
        fields.require_object(row, key) for row in fields.require_array(parent.get(key, []), key)
    ]


def get_object_name(item: JsonObject) -> str:
    """`metadata.name`."""
    return read_field(item, "metadata", ObjectMeta).name
