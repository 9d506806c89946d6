"""Answers of the Kubernetes API: documents, and Status objects as the real one words them."""

import json
from dataclasses import dataclass
from typing import Any

from rke2_acceptance.lab.api.objects import BY_KIND, Object, Resource, Store

PLAIN = "text/plain; charset=utf-8"
SUCCESS: Object = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}


@dataclass(frozen=True, slots=True)
class Answer:
    """An HTTP answer. `known` is false when it is about something the lab does not model."""

    status: int
    body: str
    content_type: str = "application/json"
    known: bool = True

    @property
    def document(self) -> Any:
        """The body as JSON."""
        return json.loads(self.body)


def document(status: int, value: object) -> Answer:
    """A JSON document."""
    return Answer(status, json.dumps(value) + "\n")


def failure(code: int, reason: str, message: str, details: Object | None = None) -> Answer:
    """A Status object, indented as the real ones of 401 and 404."""
    status = SUCCESS | {"status": "Failure", "message": message, "reason": reason}
    if details is not None:
        status["details"] = details
    return Answer(code, json.dumps(status | {"code": code}, indent=2))


class StatusError(Exception):
    """The API refuses a request with `answer`."""

    def __init__(self, code: int, reason: str, message: str, details: Object | None = None) -> None:
        super().__init__(message)
        self.reason = reason
        self.answer = failure(code, reason, message, details)


def details(resource: Resource, name: str, **more: object) -> Object:
    """Which object a Status speaks of."""
    told = {"name": name, "group": resource.group, "kind": resource.plural, **more}
    return {key: value for key, value in told.items() if value}


def existing(store: Store, kind: str, namespace: str, name: str) -> Object:
    """A copy of the object, or 404."""
    if item := store.get(kind, namespace, name):
        return item
    text = f'{BY_KIND[kind].grouped()} "{name}" not found'
    raise StatusError(404, "NotFound", text, details(BY_KIND[kind], name))


def bad_request(message: str) -> StatusError:
    """The request makes no sense."""
    return StatusError(400, "BadRequest", message)


def invalid(item: Object, field: str, why: str, *, times: int = 1) -> StatusError:
    """422. `why` begins with the sort of mistake; the real server finds some several times."""
    kind, name = item["kind"], item["metadata"].get("name") or ""
    sort = why.partition(" ")[0]
    causes = [{"reason": f"FieldValue{sort}", "message": why, "field": field}] * times
    text = f'{BY_KIND[kind].grouped(kind)} "{name}" is invalid: {field}: {why}'
    return StatusError(422, "Invalid", text, details(BY_KIND[kind], name, kind=kind, causes=causes))
