"""Helpers for Kubernetes API requests through the VIP (from phase E on) and their responses."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, Literal
from urllib.parse import quote

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Hint
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.kube.model import Object, parse_object, parse_unique_list
from rke2_acceptance.cluster.queries.requests import (
    ConnectionRejected,
    ExecResult,
    HttpResponse,
    KubeExec,
    KubeGet,
    NoResponse,
    Result,
    format_kube_request,
)
from rke2_acceptance.cluster.queries.results import ParseError, excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.query import Query

FORBIDDEN_CAUSE: Final = "the API returned HTTP 403"
"""The cause that the findings of all refused requests share."""
UNAVAILABLE_CAUSE: Final = "the API returned HTTP 503"
"""The cause that findings share if the API server, or a service behind it, is unavailable."""
NOT_FORWARDED_CAUSE: Final = "a proxy such as Rancher does not forward this path to the API server"
"""The cause of the findings for `/readyz` and `/metrics` if only the API's objects can be read."""
SLOW_RESPONSE_CAUSE: Final = "the API server, or the connection to it, is too slow"
"""The cause of the findings for timeouts that say nothing about a kubelet."""
_BUSY_API_FIX: Final = Fix(
    "The API server is starting or overloaded. Wait a minute, and try again."
)


class _FailureStatus(JsonModel, frozen=True):
    message: str


class _NotFoundStatus(JsonModel, frozen=True):
    reason: Literal["NotFound"]
    details: dict[str, Any]


def build_list_request(
    cluster: Cluster, path: str, *, label_selector: str = "", field_selector: str = ""
) -> KubeGet:
    """Return the request for a list of objects.

    Args:
        cluster: Provides the timeout.
        path: The path of the collection, such as `/api/v1/pods`.
        label_selector: A label selector in kubectl's syntax.
        field_selector: A field selector in kubectl's syntax.
    """
    query = "&".join(
        f"{key}={quote(value, safe='')}"
        for key, value in (("labelSelector", label_selector), ("fieldSelector", field_selector))
        if value
    )
    return KubeGet(f"{path}?{query}" if query else path, cluster.limits.kubectl, slim=True)


def query_list[ObjectT: Object](
    cluster: Cluster, kind: type[ObjectT], path: str = ""
) -> Query[tuple[ObjectT, ...]]:
    """Return all objects of a kind, or those of the list at `path`."""
    result = yield build_list_request(cluster, path or kind.path)
    return parse_response(result, lambda text: parse_unique_list(text, kind))


def query_object[ObjectT: Object](
    cluster: Cluster, kind: type[ObjectT], name: str, namespace: str = ""
) -> Query[ObjectT | None]:
    """Return the named object, or None if the API reports that it does not exist."""
    result = yield KubeGet(kind.path_of(name, namespace), cluster.limits.kubectl)
    return parse_response_or_none(result, lambda text: parse_object(text, kind))


def parse_response[T](result: Result, parse: Callable[[str], T]) -> T:
    """Parse the body of an HTTP 200 response with `parse` and return the parsed value.

    Raises:
        InconclusiveError: The result is not an HTTP 200 response, or its body could not be parsed.
    """
    if not isinstance(result, HttpResponse) or result.status != 200:
        raise InconclusiveError(_describe_failure(result))
    try:
        return parse(result.body.decode())
    except Exception as error:
        result.parse_errors.add(type(error))
        if not isinstance(error, ParseError | UnicodeDecodeError):
            raise
        observed = "the API response could not be parsed"
        details = [
            format_kube_request(result.request),
            str(error),
            f"got {excerpt(_decode_body(result))}",
        ]
        raise InconclusiveError(
            Finding(observed, details=details, hint=format_kubectl_hint(result))
        ) from None


def parse_response_or_none[T](result: Result, parse: Callable[[str], T]) -> T | None:
    """Parse the response for one object, or return None if the object does not exist.

    Only a 404 that names the requested object counts. A 404 for an unknown path does not.

    Raises:
        InconclusiveError: The request failed in another way, or the body could not be parsed.
    """
    if isinstance(result, HttpResponse) and result.status == 404:
        with suppress(ParseError):
            missing_name = as_json(_NotFoundStatus)(_decode_body(result)).details.get("name")
            if missing_name == format_kube_request(result.request).rpartition("/")[2]:
                return None
    return parse_response(result, parse)


def require_exec_result(result: Result) -> ExecResult:
    """Return the result of a command in a pod, whatever its exit status.

    Raises:
        InconclusiveError: No exit status was received.
    """
    if isinstance(result, ExecResult):
        return result
    raise InconclusiveError(_describe_failure(result))


def is_forbidden(result: Result) -> bool:
    """Return whether the API refused the request because the user lacks a permission."""
    return isinstance(result, HttpResponse) and result.status == 403


def get_api_error_message(response: HttpResponse) -> str:
    """Return an excerpt of the error message in an API response."""
    with suppress(ParseError):
        return excerpt(as_json(_FailureStatus)(_decode_body(response)).message)
    return excerpt(_decode_body(response))


def format_kubectl_hint(result: Result) -> Hint:
    """Return a hint with the kubectl command for investigating a failed request."""
    request = result.request
    if isinstance(request, KubeExec):
        return Diagnose(sanitize(f"kubectl -n {request.namespace} describe pod {request.pod}", 400))
    path = request.path if isinstance(request, KubeGet) else "/readyz?verbose"
    return Diagnose(f"kubectl get --raw '{sanitize(path, 400)}'")


def _describe_failure(result: Result) -> str:
    """Return the message that explains why an API request did not give the expected result."""
    if isinstance(result, NoResponse | ConnectionRejected):
        return result.reason
    request_line = format_kube_request(result.request)
    if isinstance(result, HttpResponse):
        observed = f"the API returned HTTP {result.status}"
        details = [get_api_error_message(result)] if result.body else []
        details.append(f"request: {request_line}")
        # These statuses concern the API server or the credentials, so all requests share the cause.
        causes = {401: observed, 403: FORBIDDEN_CAUSE, 429: observed, 503: UNAVAILABLE_CAUSE}
        cause = causes.get(result.status, "")
        finding = Finding(
            observed,
            details=details,
            hint=format_kubectl_hint(result),
            cause=cause,
            may_be_effect=result.status not in {401, 403},
        )
        return finding.copy_with(fix=(_BUSY_API_FIX,)) if result.status == 429 else finding
    return Finding(
        f"the API did not respond to {request_line}",
        hint=format_kubectl_hint(result),
        may_be_effect=True,
    )


def _decode_body(response: HttpResponse) -> str:
    """Decode the response body as UTF-8, replacing invalid bytes."""
    return response.body.decode(errors="replace")
