"""Selectors of labels and fields: as objects hold them, and as text in a request."""

import re
from collections.abc import Iterator
from typing import Any

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, has_labels
from rke2_acceptance.lab.api.responses import bad_request_error

_SELECTOR_TERM_PATTERN = re.compile(
    r"(?P<key>[^\s,!=()]+)\s+(?P<word>in|notin)\s+\((?P<values>[^()]*)\)"
    r"|(?P<name>[^\s,!=()]+)\s*(?P<sign>==|!=|=)\s*(?P<value>[^\s,!=()]*)"
    r"|(?P<absent>!?)(?P<present>[^\s,!=()]+)"
)
_COMMON_SELECTABLE_FIELDS = ("metadata.name", "metadata.namespace")
# Fields that a kind can be selected by besides; a few of each kind's.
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
    """Whether a LabelSelector is for that object; an empty one is for all, none is for nothing."""
    if selector is None or not has_labels(item, selector.get("matchLabels") or {}):
        return False
    labels = item["metadata"].get("labels") or {}
    return all(matches_requirement(each, labels) for each in selector.get("matchExpressions") or [])


def matches_requirement(requirement: KubeObject, labels: dict[str, str]) -> bool:
    """Whether the labels meet one of `matchExpressions`."""
    operator: str = requirement["operator"]
    value, given = labels.get(requirement["key"]), requirement.get("values") or []
    if operator in ("In", "NotIn"):
        return (value in given) is (operator == "In")
    if operator in ("Exists", "DoesNotExist"):
        return (value is not None) is (operator == "Exists")
    if value is None or not given or not value.lstrip("-").isdigit():
        return False
    return int(value) > int(given[0]) if operator == "Gt" else int(value) < int(given[0])


def list_matching_objects(
    store: ObjectStore, kind: str, namespace: str, label_selector: str, field_selector: str
) -> list[KubeObject]:
    """The objects that a list request means; without a namespace, of all."""
    selector = {
        "matchExpressions": [
            _build_requirement(term) for term in _parse_selector_terms(label_selector)
        ]
    }
    items = [
        item
        for item in store.select(kind, namespace or None)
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
        items = [
            each
            for each in items
            if (str(get_nested_field(each, name) or "") == term["value"]) is equal
        ]
    return items


def get_nested_field(value: Any, dotted_path: str) -> Any:
    """The field at a path whose own dots are escaped; empty text if there is none."""
    for part in re.split(r"(?<!\\)\.", dotted_path):
        value = value.get(part.replace("\\", ""), "") if isinstance(value, dict) else ""
    return value


def _parse_selector_terms(text: str) -> Iterator[re.Match[str]]:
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
    if term["present"]:
        return {"key": term["present"], "operator": "DoesNotExist" if term["absent"] else "Exists"}
    operator = "NotIn" if term["word"] == "notin" or term["sign"] == "!=" else "In"
    values = [each.strip() for each in (term["values"] or term["value"] or "").split(",")]
    return {"key": term["key"] or term["name"], "operator": operator, "values": values}
