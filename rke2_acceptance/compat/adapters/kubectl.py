"""The helpers of release 0.2 for reading Kubernetes objects without a model."""

from __future__ import annotations

from typing import TypeVar

from rke2_acceptance.inventory.cluster import Label
from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.json_models import as_json, convert_json
from rke2_acceptance.queries.kube.kubectl import get_object_field
from rke2_acceptance.queries.results import ParseError

T = TypeVar("T")


def read_field(item: JsonObject, path: str, model: type[T]) -> T:
    """Return the object at a dotted path such as `status.nodeInfo`, converted to `model`."""
    try:
        for key in path.split("."):
            item = get_object_field(item, key)
        return convert_json(item, model)
    except ParseError as error:
        raise ParseError(f"{path}: {error}") from None


def read_labels(item: JsonObject, path: str = "metadata.labels") -> tuple[Label, ...]:
    """Return an object's labels, or the annotations or the selector at another `path`."""
    return tuple(Label(*pair) for pair in read_field(item, path, dict[str, str]).items())


def is_being_deleted(item: JsonObject) -> bool:
    """Return whether the object has a deletion timestamp."""
    return "deletionTimestamp" in get_object_field(item, "metadata")


def parse_object(text: str, kind: str) -> JsonObject:
    """Parse a Kubernetes object in JSON, and raise `ParseError` if it is of another kind."""
    item = as_json(JsonObject)(text)
    if item.get("kind") != kind:
        raise ParseError(f"expected an object of kind {kind}")
    return item
