"""The `kubernetes` package's `ApiClient`, connected through the suite's own client."""

import base64
import io
import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from http import HTTPStatus
from http.client import responses
from typing import Any, Final, NoReturn, cast
from urllib.parse import parse_qs, unquote, urlsplit

from kubernetes.client import ApiClient, Configuration
from kubernetes.client.exceptions import NotFoundException
from urllib3 import HTTPHeaderDict, HTTPResponse
lazy from urllib3 import Timeout

from rke2_acceptance.cluster.inventory.limits import Seconds, format_timeout
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Hint
from rke2_acceptance.cluster.queries.kube.objects import (
    get_api_error_message,
    parse_response,
    parse_response_or_none,
)
from rke2_acceptance.cluster.queries.requests import (
    ConnectionRejected,
    HttpResponse,
    KubeChange,
    KubeGet,
    NoResponse,
    format_kube_request,
)
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.cluster.queries.user_code import is_user_test_running
from rke2_acceptance.cluster.transport.gate_reader import validate_api_response
from rke2_acceptance.cluster.transport.kube import bastion_kubeconfig
from rke2_acceptance.cluster.transport.kubeconfig_client import ONLY_A_KUBECONFIG, KubeconfigClient
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
lazy from rke2_acceptance.cluster.transport.gate_reader import GateReader, GetGateReader
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient

_API_PREFIX_PATTERN: Final = r"/(?:api/v1|apis/[^/]+/[^/]+)"
# These subresources run or reach something, whatever the method, and ignore dryRun. Dot segments
# and empty segments could disguise them.
_CONNECT_SUBRESOURCE_PATTERN: Final = re.compile(
    r"/(pods|services|nodes)/[^/]+/(exec|attach|portforward|proxy)(/|$)|/\.\.?(/|$)|//"
)
# The API computes a review and returns it; it stores nothing.
_REVIEW_PATH_PATTERN: Final = re.compile(
    r"/apis/authorization\.k8s\.io/[^/]+/(?:(?:self)?subjectaccessreviews|selfsubjectrulesreviews"
    r"|namespaces/[^/]+/localsubjectaccessreviews)"
    r"|/apis/authentication\.k8s\.io/[^/]+/(?:tokenreviews|selfsubjectreviews)"
)
_SUPPORTS_DRY_RUN: Final = re.compile(
    rf"{_API_PREFIX_PATTERN}(?>/namespaces/[^/]+)?+(?:/[^/]+(?:/[^/]+"
    r"(?:/(?:status|scale|eviction|binding|resize|ephemeralcontainers|approval))?)?)?"
)

_CONNECTION_HEADERS: Final = ("Host", "Connection", "Upgrade", "Transfer-Encoding", "Expect")
_SECRET_RESOURCES: Final = frozenset({"secrets", "token", "tokenreviews"})
_RBAC_DENIAL_PATTERN: Final = re.compile(rb'User \\".*?\\" cannot (impersonate)?')
_HINTS_BY_STATUS: Final = {
    401: Diagnose("the bastion's kubeconfig is not accepted: is it this cluster's (gate E.0)?"),
    403: Diagnose(
        "the bastion's kubeconfig lacks permission: is it the administrator's (gate E.0)?"
    ),
    429: Hint("the API is busy: try again"),
}
_GENERAL_HINTS_BY_STATUS: Final = _HINTS_BY_STATUS | {
    401: Diagnose("the kubeconfig is not accepted: is it this cluster's?"),
    403: Diagnose("the kubeconfig lacks permission: is it the administrator's?"),
}
_USER_PERMISSION_HINT: Final = Fix("ask for a role that allows the kubeconfig's user to read this")
_GENERAL_HINT: Final = Diagnose("is it ready? The `health` command shows that")


def is_read_only(request: KubeGet | KubeChange) -> bool:
    """Return whether the request changes nothing: a read, a review or a dry run."""
    path = unquote(urlsplit(request.path).path)
    if _CONNECT_SUBRESOURCE_PATTERN.search(path):
        return False
    if isinstance(request, KubeGet) or request.method in {"HEAD", "OPTIONS"}:
        return True
    if request.method == "POST" and _REVIEW_PATH_PATTERN.fullmatch(path):
        return True
    return bool(_SUPPORTS_DRY_RUN.fullmatch(path)) and _get_dry_run_option(request) == ["All"]


def _is_watch(path: str) -> bool:
    """Return whether the path with its query starts a watch."""
    return _is_flag_set(path, "watch") or bool(re.match(rf"{_API_PREFIX_PATTERN}/watch/", path))


def _is_log_follow(path: str) -> bool:
    """Return whether the path with its query streams a container's log."""
    return _is_flag_set(path, "follow")


def _get_timeout_seconds(path: str) -> int:
    """Return the query's `timeoutSeconds`, or 0 if it has none."""
    value = _parse_query(path).get("timeoutSeconds", [""])[0]
    return int(value) if re.fullmatch(r"[0-9]{1,9}", value) else 0


def _get_dry_run_option(request: KubeChange) -> object:
    """Return the `dryRun` value that the API would read from the request, or None."""
    if request.method != "DELETE" or not request.body:
        return _parse_query(request.path).get("dryRun")
    # If a DELETE has a body, the API reads its options from there and ignores the query.
    try:
        options = json.loads(request.body)
    except ValueError, RecursionError:
        return None
    return options.get("dryRun") if isinstance(options, dict) else None


def _is_flag_set(path: str, flag: str) -> bool:
    """Return whether the API would read this query parameter as true."""
    # To the API, every value except these two means true.
    return _parse_query(path).get(flag, ["0"])[0].lower() not in {"0", "false"}


def _parse_query(path: str) -> dict[str, list[str]]:
    """Return the query parameters of a URL path, including those with empty values."""
    return parse_qs(urlsplit(path).query, keep_blank_values=True)


class BastionApiClient(ApiClient):
    """Sends requests to the API endpoint with the suite's credential, which is read on first use.

    Args:
        client: Sends the requests and records them as evidence.
        may_change: Returns whether write requests are currently allowed.
        register_secret: Called with the values of Secrets, so that they are redacted.
        get_reader: Returns the reader through which the running gate's plain reads are sent.
    """

    def __init__(
        self,
        client: RemoteClient,
        *,
        may_change: Callable[[], bool],
        register_secret: Callable[[str], object],
        get_reader: GetGateReader = lambda: None,
    ) -> None:
        self._bypassed = "the bastion" if client.cluster.bastion else "the suite's connections"
        # With a SOCKS proxy from the environment, the package would need a library that is absent.
        host = bastion_kubeconfig.get_api_server_url(client.cluster)
        super().__init__(Configuration(host=host, proxy=""))
        self.rest_client.pool_manager = cast(
            "Any", _PoolManager(client, may_change, register_secret, get_reader)
        )

    def response_deserialize(self, response_data: Any, response_types_map: Any = None) -> Any:
        """Convert a response to the client's model. In a gate, an invalid one is inconclusive."""
        deserialize = super().response_deserialize
        response = getattr(response_data, "response", None)
        if not isinstance(response, _GateResponse):
            return deserialize(response_data, response_types_map)

        def parse(text: str) -> Any:
            validate_api_response(text, response_types_map["200"])
            try:
                return deserialize(response_data, response_types_map)
            except TypeError, ValueError:
                # The error's own text quotes values from the object, which may be secret.
                raise ParseError("the kubernetes client does not accept its fields") from None

        return parse_response(response.result, parse)

    def __setattr__(self, name: str, value: Any) -> None:
        # `kubernetes.stream` puts its own socket in this place, which would bypass the tunnels.
        if name == "call_api" and getattr(value, "__self__", None) is not self:
            observed = f"refused: kubernetes.stream would bypass {self._bypassed}"
            raise InconclusiveError(
                Finding(observed, hint=Fix("run kubectl with `host.run` on a server"))
            )
        super().__setattr__(name, value)


class _ResponseBody(io.BytesIO):
    def isclosed(self) -> bool:
        """Return whether the body is exhausted. urllib3 streams until this is true."""
        return self.closed or self.tell() == len(self.getvalue())


class _GateResponse(HTTPResponse):
    """The response to a gate's read, with the result that it was made from."""

    def __init__(self, result: HttpResponse) -> None:
        body = _ResponseBody(result.body)
        super().__init__(body, HTTPHeaderDict(result.headers), result.status, preload_content=False)
        self.result = result


class ObjectNotFoundError(NotFoundException, CheckFailedError):
    """The object that a gate has read does not exist, which fails the gate unless it is caught."""

    def __init__(self, path: str, response: HTTPResponse) -> None:
        status = HTTPStatus.NOT_FOUND
        NotFoundException.__init__(self, status, status.phrase, response)
        self._name = "/".join(path.split("/")[-2:])

    def __str__(self) -> str:
        return Finding(
            f"the API has no {self._name}", expected="expected it to exist", may_be_effect=True
        )


@dataclass(frozen=True, slots=True)
class _PoolManager:
    """Replaces urllib3's pool manager. A request is sent as the test made it, or is refused."""

    client: RemoteClient
    may_change: Callable[[], bool]
    register_secret: Callable[[str], object]
    get_reader: GetGateReader

    def request(
        self,
        method: str,
        url: str,
        *,
        headers: Mapping[str, object],
        body: str | bytes | None = None,
        fields: object = None,
        timeout: Timeout | None = None,
        **_: object,
    ) -> HTTPResponse:
        """Send one request through a tunnel and return the response in urllib3's form."""
        request_headers = HTTPHeaderDict(
            [(name, _to_text(value)) for name, value in headers.items()]
        )
        request = self._build_request(
            method, url, request_headers, _to_text(body) if body else None, timeout
        )
        if unsupported := self._find_refusal_reason(
            request, url, request_headers, has_form=bool(fields)
        ):
            self._raise_inconclusive(request, unsupported)
        reader = self.get_reader()
        if reader and isinstance(request, KubeGet) and _is_plain_read(request, request_headers):
            return _read_for_gate(reader, replace(request, slim=True, headers=None))
        response = self._send(request)
        if _is_inconclusive(response, impersonating="Impersonate-User" in request_headers):
            observed = f"the Kubernetes API returned HTTP {response.status}"
            hint = _HINTS_BY_STATUS.get(response.status, Diagnose("is it ready (gate C.2)?"))
            if not self.client.cluster.has(Part.RUNBOOK_SITE):
                hint = _GENERAL_HINTS_BY_STATUS.get(response.status, _GENERAL_HINT)
            is_forbidden = response.status == HTTPStatus.FORBIDDEN
            if is_forbidden and isinstance(self.client, KubeconfigClient):
                hint = _USER_PERMISSION_HINT
            details = format_kube_request(request), get_api_error_message(response)
            self._raise_inconclusive(request, Finding(observed, details=details, hint=hint))
        if request.secret:
            self._register_secrets(response.body)
        response_headers = HTTPHeaderDict(response.headers)
        if response.status == HTTPStatus.NOT_FOUND:
            # The client's exception has no URL, and the 404 for an unknown resource names none.
            response_headers["Content-Location"] = urlsplit(request.path).path
        return HTTPResponse(
            _ResponseBody(response.body),
            response_headers,
            response.status,
            reason=responses.get(response.status),
            preload_content=False,
            request_method=method,
        )

    def clear(self) -> None:
        """Do nothing: the connections belong to the run, which closes them."""

    def _build_request(
        self,
        method: str,
        url: str,
        headers: HTTPHeaderDict,
        body: str | None,
        timeout: Timeout | None,
    ) -> KubeGet | KubeChange:
        """Convert urllib3's arguments into a `KubeGet` or a `KubeChange`."""
        parts = urlsplit(url)
        path = f"{parts.path}?{parts.query}".removesuffix("?")
        limit = self.client.cluster.limits.kubectl + _get_timeout_seconds(path)
        if timeout and isinstance(
            request_timeout := timeout.total or timeout.read_timeout, int | float
        ):
            limit = Seconds(request_timeout, "_request_timeout")
        secret = not _SECRET_RESOURCES.isdisjoint(parts.path.split("/"))
        # The transport sets these two. Neither changes the response that the test sees.
        transport_headers = {"accept-encoding", "content-length"}
        forwarded_headers = tuple(
            pair for pair in headers.items() if pair[0].lower() not in transport_headers
        )
        is_private = is_user_test_running()
        if method == "GET":
            return KubeGet(path, limit, secret, headers=forwarded_headers, is_private=is_private)
        return KubeChange(
            method, path, limit, body, secret, headers=forwarded_headers, is_private=is_private
        )

    def _find_refusal_reason(
        self, request: KubeGet | KubeChange, url: str, headers: HTTPHeaderDict, *, has_form: bool
    ) -> Finding | None:
        """Return why the request may not be sent, or would not mean what the test intends."""
        server = bastion_kubeconfig.get_api_server_url(self.client.cluster)
        accept = headers.get("Accept", "application/json").partition(",")[0]
        managed = [name for name in _CONNECTION_HEADERS if name in headers]
        if isinstance(request, KubeChange) and isinstance(self.client, KubeconfigClient):
            return Finding(ONLY_A_KUBECONFIG, details=[format_kube_request(request)])
        if not url.startswith(f"{server}/"):
            reason, fix = (
                f"`kube` connects only to {server}",
                "leave `configuration.host` unchanged",
            )
        elif not (is_read_only(request) or self.may_change()):
            reason = "`kube` only reads"
            fix = "pass dry_run='All', or mark the test `drill` and add --authorize=NAME"
        elif "Authorization" in headers:
            reason = (
                "the API would ignore the Authorization header and answer for the administrator"
            )
            fix = "send an Impersonate-User header instead"
        elif managed:
            reason, fix = f"`kube` sets the {managed[0]} header itself", "remove that header"
        elif has_form:
            reason, fix = "`kube` does not send form fields", "send a JSON body"
        elif request.secret and not ("json" in accept or "*/*" in accept):
            reason, fix = "Secrets can be redacted only as JSON", "remove the Accept header"
        elif _is_watch(request.path) and not _get_timeout_seconds(request.path):
            reason = "a watch without a timeout never ends, and `kube` returns only whole responses"
            fix = "pass timeout_seconds=N to the watch"
        else:
            return None
        return Finding(
            f"refused: {format_kube_request(request)}", expected=f"because {reason}", hint=Fix(fix)
        )

    def _send(self, request: KubeGet | KubeChange) -> HttpResponse:
        """Send the request, record the evidence, and raise unless there is an HTTP response."""
        result = self.client.send_uncached(request)
        if isinstance(result, ConnectionRejected | NoResponse):
            self.client.record_evidence(result)
            if _is_log_follow(request.path) and result.seconds >= request.limit:
                observed = f"following the log timed out after {format_timeout(request.limit)}"
                hint = Fix("read the log without follow=True")
                self._raise_inconclusive(
                    request, Finding(observed, details=[format_kube_request(request)], hint=hint)
                )
            self._raise_inconclusive(request, result.reason)
        assert isinstance(result, HttpResponse)
        # Whole objects contain environment variables and annotations, so they are not evidence.
        self.client.record_evidence(replace(result, body=b"") if result.status < 300 else result)
        return result

    def _raise_inconclusive(self, request: KubeGet | KubeChange, reason: str) -> NoReturn:
        """Make the test UNKNOWN, even if it catches the exception."""
        raise self.client.record_inconclusive(request, reason)

    def _register_secrets(self, body: bytes) -> None:
        """Register the Secret values and tokens in a JSON response for redaction."""

        def register_fields(fields: dict[str, Any]) -> dict[str, Any]:
            if isinstance(fields.get("data"), dict):
                for value in fields["data"].values():
                    self.register_secret(value)
                    self.register_secret(base64.b64decode(value).decode(errors="replace"))
            if isinstance(fields.get("token"), str):
                self.register_secret(fields["token"])
            return fields

        # A watch returns one document per line.
        for document in {body, *body.splitlines()}:
            with suppress(ValueError, TypeError):
                json.loads(document, object_hook=register_fields)


def _is_plain_read(request: KubeGet, headers: HTTPHeaderDict) -> bool:
    """Return whether the request means the same as the one that an observer sends for its path."""
    return (
        not (request.secret or _is_watch(request.path))
        and {name.lower() for name in headers} <= {"accept", "user-agent"}
        and headers.get("Accept") == "application/json"
    )


def _read_for_gate(reader: GateReader, request: KubeGet) -> _GateResponse:
    """Return the response, or raise `ObjectNotFoundError` or `InconclusiveError`."""
    result = reader.read(request)
    is_missing = parse_response_or_none(result, str) is None
    assert isinstance(result, HttpResponse)
    if is_missing:
        raise ObjectNotFoundError(request.path, _GateResponse(result))
    return _GateResponse(result)


def _is_inconclusive(response: HttpResponse, *, impersonating: bool) -> bool:
    """Return whether the status is about our own access or the API's health.

    A 403 for an impersonated user, or from admission control, is the result that the test asked
    for, so the test gets it as an ordinary `ApiException`.
    """
    if response.status != HTTPStatus.FORBIDDEN:
        return (
            response.status in _HINTS_BY_STATUS
            or response.status >= HTTPStatus.INTERNAL_SERVER_ERROR
        )
    if denial := _RBAC_DENIAL_PATTERN.search(response.body[:4096]):
        return bool(denial[1]) or not impersonating
    return isinstance(response.request, KubeGet) or b'"Status"' not in response.body


def _to_text(value: object) -> str:
    """Decode bytes as UTF-8, or convert any other value to a string."""
    return value.decode() if isinstance(value, bytes) else str(value)
