"""Answers of the Kubernetes API: documents, and Status objects as the real one words them."""

import json
from dataclasses import dataclass
from typing import Any

from rke2_acceptance.lab.api.objects import (
    RESOURCE_TYPES_BY_KIND,
    KubeObject,
    ObjectStore,
    ResourceType,
)

PLAIN_TEXT_CONTENT_TYPE = "text/plain; charset=utf-8"
SUCCESS_STATUS: KubeObject = {
    "kind": "Status",
    "apiVersion": "v1",
    "metadata": {},
    "status": "Success",
}


@dataclass(frozen=True, slots=True)
class ApiResponse:
    """An HTTP answer. `is_modelled` is false when it is about something the lab does not model."""

    status: int
    body: str
    content_type: str = "application/json"
    is_modelled: bool = True

    @property
    def json_body(self) -> Any:
        """The body as JSON."""
        return json.loads(self.body)


def build_json_response(status: int, value: object) -> ApiResponse:
    """A JSON document."""
    return ApiResponse(status, json.dumps(value) + "\n")


def build_failure_response(
    code: int, reason: str, message: str, details: KubeObject | None = None
) -> ApiResponse:
    """A Status object, indented as the real ones of 401 and 404."""
    status = SUCCESS_STATUS | {"status": "Failure", "message": message, "reason": reason}
    if details is not None:
        status["details"] = details
    return ApiResponse(code, json.dumps(status | {"code": code}, indent=2))


class StatusError(Exception):
    """The API refuses a request with `response`."""

    def __init__(
        self, code: int, reason: str, message: str, details: KubeObject | None = None
    ) -> None:
        super().__init__(message)
        self.reason = reason
        self.response = build_failure_response(code, reason, message, details)


def build_status_details(resource: ResourceType, name: str, **extra_fields: object) -> KubeObject:
    """Which object a Status speaks of."""
    told = {"name": name, "group": resource.group, "kind": resource.plural, **extra_fields}
    return {key: value for key, value in told.items() if value}


def require_existing_object(store: ObjectStore, kind: str, namespace: str, name: str) -> KubeObject:
    """A copy of the object, or 404."""
    if item := store.get(kind, namespace, name):
        return item
    text = f'{RESOURCE_TYPES_BY_KIND[kind].qualify_name()} "{name}" not found'
    raise StatusError(
        404, "NotFound", text, build_status_details(RESOURCE_TYPES_BY_KIND[kind], name)
    )


def bad_request_error(message: str) -> StatusError:
    """The request makes no sense."""
    return StatusError(400, "BadRequest", message)


def invalid_field_error(
    item: KubeObject, field: str, reason: str, *, cause_count: int = 1
) -> StatusError:
    """422. `reason` begins with the sort of mistake; the real server finds some several times."""
    kind, name = item["kind"], item["metadata"].get("name") or ""
    sort = reason.partition(" ")[0]
    causes = [{"reason": f"FieldValue{sort}", "message": reason, "field": field}] * cause_count
    text = (
        f'{RESOURCE_TYPES_BY_KIND[kind].qualify_name(kind)} "{name}" is invalid: {field}: {reason}'
    )
    return StatusError(
        422,
        "Invalid",
        text,
        build_status_details(RESOURCE_TYPES_BY_KIND[kind], name, kind=kind, causes=causes),
    )
