"""Label and field selectors, both in objects and as text in a request."""

import re
from collections.abc import Iterator
from typing import Any

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, has_labels
from rke2_acceptance.lab.api.protocol import bad_request_error

_SELECTOR_TERM_PATTERN = re.compile(
    r"(?P<key>[^\s,!=()]+)\s+(?P<word>in|notin)\s+\((?P<values>[^()]*)\)"
    r"|(?P<name>[^\s,!=()]+)\s*(?P<sign>==|!=|=)\s*(?P<value>[^\s,!=()]*)"
    r"|(?P<absent>!?)(?P<present>[^\s,!=()]+)"
)
_COMMON_SELECTABLE_FIELDS = ("metadata.name", "metadata.namespace")
# Some of the additional fields by which each kind can be selected.
_SELECTABLE_FIELDS_BY_KIND = {
    "Event": ("involvedObject.kind", "involvedObject.name", "involvedObject.uid", "reason", "type"),
    "Job": ("status.successful",),
    "Namespace": ("status.phase", "name"),
    "Node": ("spec.unschedulable",),
    "Pod": ("spec.nodeName", "spec.restartPolicy", "status.phase", "status.podIP"),
    "ReplicaSet": ("status.replicas",),
    "Secret": ("type",),
}


def matches_label_selector(selector: KubeObject | None, item: KubeObject) -> bool:
    """Return whether a LabelSelector matches the object.

    An empty selector matches every object, and None matches no object.
    """
    if selector is None or not has_labels(item, selector.get("matchLabels") or {}):
        return False
    labels = item["metadata"].get("labels") or {}
    return all(
        matches_requirement(requirement, labels)
        for requirement in selector.get("matchExpressions") or []
    )


def matches_requirement(requirement: KubeObject, labels: dict[str, str]) -> bool:
    """Return whether the labels satisfy one entry of `matchExpressions`."""
    operator: str = requirement["operator"]
    value, values = labels.get(requirement["key"]), requirement.get("values") or []
    if operator in ("In", "NotIn"):
        return (value in values) is (operator == "In")
    if operator in ("Exists", "DoesNotExist"):
        return (value is not None) is (operator == "Exists")
    if value is None or not values or not value.lstrip("-").isdigit():
        return False
    return int(value) > int(values[0]) if operator == "Gt" else int(value) < int(values[0])


def list_matching_objects(
    store: ObjectStore, kind: str, namespace: str, label_selector: str, field_selector: str
) -> list[KubeObject]:
    """Return the objects that match both selectors. An empty namespace means all."""
    selector = {
        "matchExpressions": [
            _build_requirement(term) for term in _parse_selector_terms(label_selector)
        ]
    }
    items = [
        store.copy_for_reader(item)
        for item in store.iterate(kind, namespace or None)
        if matches_label_selector(selector, item)
    ]
    for term in _parse_selector_terms(field_selector):
        name, equal = term["name"], term["sign"] != "!="
        if not name:
            raise bad_request_error(f"invalid selector: '{term[0]}'; can't understand '{term[0]}'")
        if name not in (*_COMMON_SELECTABLE_FIELDS, *_SELECTABLE_FIELDS_BY_KIND.get(kind, ())):
            if kind in _SELECTABLE_FIELDS_BY_KIND:
                raise bad_request_error(f"field label not supported: {name}")
            only = '", "'.join(_COMMON_SELECTABLE_FIELDS)
            raise bad_request_error(f'"{name}" is not a known field selector: only "{only}"')
        items = [item for item in items if (_format_field(item, name) == term["value"]) is equal]
    return items


def _format_field(item: KubeObject, name: str) -> str:
    """Return a field's value as a field selector spells it."""
    value = get_nested_field(item, name)
    return str(bool(value)).lower() if name == "spec.unschedulable" else str(value or "")


def get_nested_field(value: Any, dotted_path: str) -> Any:
    """Return the field at a dotted path, or an empty string if it is missing.

    Dots within a key are escaped with a backslash.
    """
    for part in re.split(r"(?<!\\)\.", dotted_path):
        value = value.get(part.replace("\\", ""), "") if isinstance(value, dict) else ""
    return value


def _parse_selector_terms(text: str) -> Iterator[re.Match[str]]:
    """Yield a regex match for each comma-separated selector term, or raise HTTP 400."""
    while text:
        if not (term := _SELECTOR_TERM_PATTERN.match(text)):
            raise bad_request_error(
                f"found '{text[0]}', expected: !, identifier, or 'end of string'"
            )
        between, _, text = text[term.end() :].partition(",")
        if between:
            raise bad_request_error(f"found '{between[0]}', expected: ',' or 'end of string'")
        yield term


def _build_requirement(term: re.Match[str]) -> KubeObject:
    """Convert a parsed selector term to an entry of `matchExpressions`."""
    if term["present"]:
        return {"key": term["present"], "operator": "DoesNotExist" if term["absent"] else "Exists"}
    operator = "NotIn" if term["word"] == "notin" or term["sign"] == "!=" else "In"
    values = [value.strip() for value in (term["values"] or term["value"] or "").split(",")]
    return {"key": term["key"] or term["name"], "operator": operator, "values": values}
