"""Objects of the Kubernetes API asked through the VIP (from phase E on), and how they are read."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Literal, TypeVar
from urllib.parse import quote

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.requests import (
    ConnectionRejected,
    ExecResult,
    HttpResponse,
    KubeExec,
    KubeGet,
    NoResponse,
    Result,
    format_kube_request,
)
from rke2_acceptance.queries.results import ParseError, excerpt

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.inventory.cluster import Cluster

T = TypeVar("T")


class _FailureStatus(JsonModel, frozen=True):
    message: str


class _NotFoundStatus(JsonModel, frozen=True):
    reason: Literal["NotFound"]
    details: dict[str, Any]


def build_list_request(
    cluster: Cluster, path: str, *, label_selector: str = "", field_selector: str = ""
) -> KubeGet:
    """Ask for a list: `path` is `/api/v1/pods` or the like; selectors are as kubectl takes them."""
    query = "&".join(
        f"{key}={quote(value, safe='')}"
        for key, value in (("labelSelector", label_selector), ("fieldSelector", field_selector))
        if value
    )
    return KubeGet(f"{path}?{query}" if query else path, cluster.limits.kubectl, slim=True)


def parse_response(result: Result, parse: Callable[[str], T]) -> T:
    """What `parse` reads from a 200; anything else is `InconclusiveError`."""
    if not isinstance(result, HttpResponse) or result.status != 200:
        raise InconclusiveError(_describe_failure(result))
    try:
        return parse(result.body.decode())
    except (ParseError, UnicodeDecodeError) as error:
        seen = "the API's answer cannot be read"
        rows = [
            format_kube_request(result.request),
            str(error),
            f"seen {excerpt(_decode_body(result))}",
        ]
        raise InconclusiveError(
            Finding(seen, details=rows, hint=format_kubectl_hint(result))
        ) from None


def parse_response_or_none(result: Result, parse: Callable[[str], T]) -> T | None:
    """The same for one object; None for a 404 that speaks of exactly it, and not of the path."""
    if isinstance(result, HttpResponse) and result.status == 404:
        with suppress(ParseError):
            absent = as_json(_NotFoundStatus)(_decode_body(result)).details.get("name")
            if absent == format_kube_request(result.request).rpartition("/")[2]:
                return None
    return parse_response(result, parse)


def require_exec_result(result: Result) -> ExecResult:
    """The program's end, whatever its rc; `InconclusiveError` if it was not seen to end."""
    if isinstance(result, ExecResult):
        return result
    raise InconclusiveError(_describe_failure(result))


def get_api_error_message(response: HttpResponse) -> str:
    """What the API says of a failure, in its own words, for a message."""
    with suppress(ParseError):
        return excerpt(as_json(_FailureStatus)(_decode_body(response)).message)
    return excerpt(_decode_body(response))


def format_kubectl_hint(result: Result) -> str:
    """Where a person looks who got that answer."""
    request = result.request
    if isinstance(request, KubeExec):
        return sanitize(f"kubectl -n {request.namespace} describe pod {request.pod}", 400)
    path = request.path if isinstance(request, KubeGet) else "/readyz?verbose"
    return f"kubectl get --raw '{sanitize(path, 400)}'"


def _describe_failure(result: Result) -> str:
    if isinstance(result, NoResponse | ConnectionRejected):
        return result.reason
    sent = format_kube_request(result.request)
    if isinstance(result, HttpResponse):
        seen, rows = (
            f"the API answers HTTP {result.status}",
            [get_api_error_message(result), f"to {sent}"],
        )
        # These are about the API or our login, whatever was asked.
        cause = seen if result.status in {401, 403, 429, 503} else ""
        return Finding(seen, details=rows, hint=format_kubectl_hint(result), cause=cause)
    return Finding(f"the API does not answer {sent}", hint=format_kubectl_hint(result))


def _decode_body(response: HttpResponse) -> str:
    return response.body.decode(errors="replace")
