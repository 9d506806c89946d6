"""Selectors of labels and fields: as objects hold them, and as text in a request."""

import re
from collections.abc import Iterator
from typing import Any

from rke2_acceptance.lab.api.objects import Object, Store, has_labels
from rke2_acceptance.lab.api.statuses import bad_request

_TERM = re.compile(
    r"(?P<key>[^\s,!=()]+)\s+(?P<word>in|notin)\s+\((?P<values>[^()]*)\)"
    r"|(?P<name>[^\s,!=()]+)\s*(?P<sign>==|!=|=)\s*(?P<value>[^\s,!=()]*)"
    r"|(?P<absent>!?)(?P<present>[^\s,!=()]+)"
)
_EVERYWHERE = ("metadata.name", "metadata.namespace")
# Fields that a kind can be selected by besides; a few of each kind's.
_FIELDS = {
    "Event": ("involvedObject.kind", "involvedObject.name", "involvedObject.uid", "reason", "type"),
    "Job": ("status.successful",),
    "Namespace": ("status.phase", "name"),
    "Node": ("spec.unschedulable",),
    "Pod": ("spec.nodeName", "spec.restartPolicy", "status.phase", "status.podIP"),
    "ReplicaSet": ("status.replicas",),
    "Secret": ("type",),
}


def selects(selector: Object | None, item: Object) -> bool:
    """Whether a LabelSelector is for that object; an empty one is for all, none is for nothing."""
    if selector is None or not has_labels(item, selector.get("matchLabels") or {}):
        return False
    labels = item["metadata"].get("labels") or {}
    return all(meets(each, labels) for each in selector.get("matchExpressions") or [])


def meets(requirement: Object, labels: dict[str, str]) -> bool:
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


def selected(store: Store, kind: str, namespace: str, labels: str, fields: str) -> list[Object]:
    """The objects that a list request means; without a namespace, of all."""
    selector = {"matchExpressions": [_requirement(term) for term in _terms(labels)]}
    items = [item for item in store.select(kind, namespace or None) if selects(selector, item)]
    for term in _terms(fields):
        name, equal = term["name"], term["sign"] != "!="
        if not name:
            raise bad_request(f"invalid selector: '{term[0]}'; can't understand '{term[0]}'")
        if name not in (*_EVERYWHERE, *_FIELDS.get(kind, ())):
            if kind in _FIELDS:
                raise bad_request(f"field label not supported: {name}")
            only = '", "'.join(_EVERYWHERE)
            raise bad_request(f'"{name}" is not a known field selector: only "{only}"')
        items = [each for each in items if (str(dig(each, name) or "") == term["value"]) is equal]
    return items


def dig(value: Any, dotted: str) -> Any:
    """The field at a path whose own dots are escaped; empty text if there is none."""
    for part in re.split(r"(?<!\\)\.", dotted):
        value = value.get(part.replace("\\", ""), "") if isinstance(value, dict) else ""
    return value


def _terms(text: str) -> Iterator[re.Match[str]]:
    while text:
        if not (term := _TERM.match(text)):
            raise bad_request(f"found '{text[0]}', expected: !, identifier, or 'end of string'")
        between, _, text = text[term.end() :].partition(",")
        if between:
            raise bad_request(f"found '{between[0]}', expected: ',' or 'end of string'")
        yield term


def _requirement(term: re.Match[str]) -> Object:
    if term["present"]:
        return {"key": term["present"], "operator": "DoesNotExist" if term["absent"] else "Exists"}
    operator = "NotIn" if term["word"] == "notin" or term["sign"] == "!=" else "In"
    values = [each.strip() for each in (term["values"] or term["value"] or "").split(",")]
    return {"key": term["key"] or term["name"], "operator": operator, "values": values}
