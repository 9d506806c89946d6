"""What is wrong with single requests to the lab's Kubernetes API, whatever the model says."""

import re
from dataclasses import dataclass

from rke2_acceptance.lab.api.paths import RequestTarget
from rke2_acceptance.lab.api.responses import (
    ApiResponse,
    build_failure_response,
    build_status_details,
)
from rke2_acceptance.lab.model.pki import ClientIdentity


@dataclass(slots=True)
class ApiFaultRule:
    """What becomes of requests that match."""

    request: re.Pattern[str]  # searched in `GET /api/v1/nodes?limit=500`, as it came
    after: float = 0.0  # seconds before the answer; infinity hangs
    response: ApiResponse | None = None  # what is answered instead; None is what the model says
    forbids: bool = False  # 403
    drip: float = 0.0  # seconds between two bytes of the body; 0 sends it at once
    # The connection ends in the middle of the body, or before a program's status.
    cuts: bool = False
    compacts: bool = False  # lists that are being read page by page cannot be gone on with
    times: int | None = None  # how often it still happens; None is always

    def consume_if_matches(self, request_line: str) -> bool:
        """Whether it holds for this request; that is counted."""
        if self.times == 0 or not self.request.search(request_line):
            return False
        if self.times is not None:
            self.times -= 1
        return True


def build_forbidden_response(
    target: RequestTarget, method: str, client: ClientIdentity
) -> ApiResponse:
    """What RBAC answers."""
    resource = target.resource
    part = f"/{target.subresource}" if target.subresource else ""
    verb = {"POST": "create", "PUT": "update", "HEAD": "get"}.get(method, method.lower())
    if not target.name and method in ("GET", "DELETE"):
        verb = "list" if method == "GET" else "deletecollection"
    where = f'in the namespace "{target.namespace}"' if target.namespace else "at the cluster scope"
    name = f' "{target.name}"' if target.name else ""
    text = (
        f'{resource.qualify_name()}{name} is forbidden: User "{client.user}" cannot {verb} '
        f"resource "
        f'"{resource.plural}{part}" in API group "{resource.group}" {where}'
    )
    return build_failure_response(
        403, "Forbidden", text, build_status_details(resource, target.name, group="")
    )
