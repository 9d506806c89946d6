"""Rules that inject faults into individual requests to the lab's Kubernetes API."""

import re
from dataclasses import dataclass

from rke2_acceptance.lab.api.protocol import (
    ApiResponse,
    RequestTarget,
    build_failure_response,
    build_status_details,
)
from rke2_acceptance.lab.model.pki import ClientIdentity


@dataclass(slots=True)
class ApiFaultRule:
    """A fault that applies to the API requests that match a pattern."""

    # The pattern is searched for in the request line, such as `GET /api/v1/nodes?limit=500`.
    request: re.Pattern[str]
    # The delay before the response in seconds. Infinity makes the request hang.
    after: float = 0.0
    # A response that replaces the simulated one.
    response: ApiResponse | None = None
    forbids: bool = False  # 403
    drip: float = 0.0  # seconds between two bytes of the body; 0 sends it at once
    # The connection ends in the middle of the body, or before a program's status.
    cuts: bool = False
    # Whether the continue tokens of paginated lists expire.
    compacts: bool = False
    # How many more times the rule applies. None means always.
    times: int | None = None

    def consume_if_matches(self, request_line: str) -> bool:
        """Return whether the rule applies to this request, and count the use if it does."""
        if self.times == 0 or not self.request.search(request_line):
            return False
        if self.times is not None:
            self.times -= 1
        return True


def build_forbidden_response(
    target: RequestTarget, method: str, client: ClientIdentity
) -> ApiResponse:
    """Return the 403 response with which RBAC denies the request."""
    resource = target.resource
    subresource = f"/{target.subresource}" if target.subresource else ""
    verb = {"POST": "create", "PUT": "update", "HEAD": "get"}.get(method, method.lower())
    if not target.name and method in ("GET", "DELETE"):
        verb = "list" if method == "GET" else "deletecollection"
    scope = f'in the namespace "{target.namespace}"' if target.namespace else "at the cluster scope"
    name = f' "{target.name}"' if target.name else ""
    text = (
        f'{resource.qualify_name()}{name} is forbidden: User "{client.user}" cannot {verb} '
        f"resource "
        f'"{resource.plural}{subresource}" in API group "{resource.group}" {scope}'
    )
    return build_failure_response(
        403, "Forbidden", text, build_status_details(resource, target.name, group="")
    )
