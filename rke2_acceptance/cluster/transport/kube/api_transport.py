"""Sends Kubernetes API requests through SSH tunnels, and merges the pages of lists."""

import json
import re
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from http import HTTPStatus
from typing import Any, Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.deadline import Deadline, Stopwatch
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Hint
from rke2_acceptance.cluster.queries.kube.lists import LIST_CHANGED_MESSAGE, PAGE_SIZE, PageCursor
from rke2_acceptance.cluster.queries.kube.model import ListMetadata
from rke2_acceptance.cluster.queries.requests import (
    ApiGet,
    ConnectionRejected,
    HttpResponse,
    KubeChange,
    KubeExec,
    KubeGet,
    NoResponse,
    format_kube_request,
)
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.cluster.transport import routes
from rke2_acceptance.cluster.transport.errors import (
    AuthenticationError,
    ClientCertificateRejectedError,
    EndpointError,
    ForwardingRefusedError,
    ResponseTimeoutError,
    ResponseTooLargeError,
    TransportError,
    UntrustedCertificateError,
    add_error_details,
    build_error_finding,
    to_printable_line,
)
from rke2_acceptance.cluster.transport.kube import bastion_kubeconfig
from rke2_acceptance.cluster.transport.kube.admin_credentials import (
    create_kubeconfig_credential,
    create_rke2_yaml_credential,
)
from rke2_acceptance.cluster.transport.kube.http_client import HttpReply, KubeHttpClient
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.workstation.installation import COMMAND
lazy from rke2_acceptance.cluster.inventory.access import Endpoint
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import KubeRequest, Result
lazy from rke2_acceptance.cluster.transport.kube import websocket_exec
lazy from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport

SLIM_LIST_SIZE_FACTOR: Final = 64
"""A slim list may be this many times the read cap: 1 GiB, or about 60,000 pods."""

_MAX_RELAYED_REQUESTS: Final = 16
"""More would need more SSH connections to one host, which a firewall may limit."""

_MAX_RETRIES: Final = 10
"""How often client-go repeats a request at the server's demand."""

_HTTP_GONE: Final = 410
_PAGE_SIZE_PATTERN: Final = re.compile(rf"(?<=[?&]limit=){PAGE_SIZE}\b")
_PAGINATION_KEYS: Final = ("continue", "remainingItemCount")
# A page is parsed here only if it may contain the key "continue", in any JSON encoding.
_CONTINUE_KEY_MARKERS: Final = (b'"continue"', b"\\u006", b"\\u007", b"\0")
_LIST_PATH_PATTERN = re.compile(
    r"/(?:api/v1|apis/[^/?]+/[^/?]+)/(?:namespaces/[^/?]+/)?[^/?]+(?:\?.*)?"
)

_CHECK_API_HINT: Final = Diagnose(f"check the VIP and the API: {COMMAND.gates} --gate=C.2,C.3")
_RAISE_READ_CAP_HINT: Final = Fix("raise `limits: read_cap_bytes` in the inventory")
_WRONG_CLUSTER_HINT: Final = Diagnose(
    "is that file from another cluster, or older than the restore? See E.0, C.2, C.3"
)


def fetch_all_pages(
    fetch: Callable[[str, int], tuple[int, bytes]], path: str, max_bytes: int, *, slim: bool = False
) -> tuple[int, bytes]:
    """Return the HTTP status and body for `path`, merging all pages if it is a list.

    The pages together may have `max_bytes` bytes, and `fetch` is called with a path and the bytes
    that remain. With `slim`, fields that no gate checks are dropped, and the list may be longer.

    Raises:
        TransportError: The list changed while it was read, or it is too long.
    """
    if not _LIST_PATH_PATTERN.fullmatch(path) or re.search(r"[?&](?:limit|watch)=", path):
        return fetch(path, max_bytes)
    paged_path = f"{path}{'&' if '?' in path else '?'}limit={PAGE_SIZE}"
    status, body = fetch(paged_path, max_bytes)
    may_have_more = status == 200 and any(marker in body for marker in _CONTINUE_KEY_MARKERS)
    first_page = _parse_page(body, slim=slim) if may_have_more else None
    if first_page is None or not _get_continue_token(first_page):
        return status, body
    cursor = PageCursor(paged_path)
    _advance(cursor, first_page)
    items = list(first_page["items"])
    size = len(body)
    max_total_bytes = max_bytes * SLIM_LIST_SIZE_FACTOR if slim else max_bytes
    while cursor.path:
        status, body = fetch(cursor.path, min(max_bytes, max_total_bytes - size))
        if status == _HTTP_GONE:
            raise TransportError(LIST_CHANGED_MESSAGE)
        if status != 200:
            return status, body
        size += len(body)
        if size > max_total_bytes:
            raise ResponseTooLargeError
        page = _parse_page(body, slim=slim)
        if page is None:
            raise TransportError("a page of the list cannot be read")
        _advance(cursor, page)
        items += page["items"]
    metadata = {
        key: value for key, value in first_page["metadata"].items() if key not in _PAGINATION_KEYS
    }
    return 200, json.dumps({**first_page, "metadata": metadata, "items": items}).encode()


def _advance(cursor: PageCursor, page: dict[str, Any]) -> None:
    """Move the cursor past the page, or raise `TransportError` if it does not fit the others."""
    version = str(page["metadata"].get("resourceVersion"))
    try:
        cursor.advance(ListMetadata(_get_continue_token(page), version))
    except ParseError as error:
        raise TransportError(str(error)) from None


def _parse_page(body: bytes, *, slim: bool) -> dict[str, Any] | None:
    """Return the page as a JSON object, or None if it is not a Kubernetes list."""
    try:
        document = json.loads(body, object_hook=_drop_unused_fields if slim else None)
    except ValueError, RecursionError:
        return None
    if not isinstance(document, dict) or not isinstance(document.get("items"), list):
        return None
    return document if isinstance(document.get("metadata"), dict) else None


def _drop_unused_fields(item: dict[str, Any]) -> dict[str, Any]:
    """Return the JSON object without the bulky fields that no gate checks."""
    for key in ("managedFields", "projected", "kubectl.kubernetes.io/last-applied-configuration"):
        item.pop(key, None)
    if "image" in item and "name" in item:
        container_keys = ("name", "image", "imageID", "ready", "state", "lastState", "restartCount")
        return {key: item[key] for key in container_keys if key in item}
    return item


def _get_continue_token(page: dict[str, Any]) -> str:
    """Return the token for the next page of a Kubernetes list, or "" on the last page."""
    token = page["metadata"].get("continue")
    return token if isinstance(token, str) else ""


def get_retry_delay(request: KubeRequest, reply: HttpReply) -> float | None:
    """Return the seconds to wait before sending the request again, or None if it must not be.

    As in client-go, `Retry-After` counts in a 429 or a 5xx, and only as a number of seconds. After
    a 5xx, a change may have been applied, so only a read is repeated.
    """
    if isinstance(request, KubeChange) and "/eviction" in request.path:
        # Here a 429 is the answer of a disruption budget, which the caller must see.
        return None
    header = reply.get_header("Retry-After").strip()
    seconds = int(header) if re.fullmatch(r"[0-9]{1,9}", header) else None
    if reply.status == HTTPStatus.TOO_MANY_REQUESTS:
        # The API is starting or overloaded, and has not acted. A proxy may not say for how long.
        return seconds or min(1.0, request.limit / 10)
    is_outage = reply.status >= HTTPStatus.INTERNAL_SERVER_ERROR
    return seconds if is_outage and isinstance(request, KubeGet) else None


class KubeTransport:
    """Sends requests to the Kubernetes API. The class is thread-safe.

    `register_secret` is called with the private keys, so that they are redacted.

    Attributes:
        rke2_yaml: The credential for an `ApiGet`, which opens its own connection to any address.
        kubeconfig: The credential for a `KubeRequest`, which uses pooled connections. It is
            `rke2_yaml` unless the inventory names a kubeconfig.
        kubeconfig_request: The command that reads that kubeconfig, or None.
    """

    def __init__(
        self, cluster: Cluster, bastion: BastionTransport, register_secret: Callable[[str], object]
    ) -> None:
        self.kubeconfig_request = bastion_kubeconfig.build_kubeconfig_request(cluster)
        self.rke2_yaml = create_rke2_yaml_credential(bastion, register_secret)
        self.kubeconfig = self.rke2_yaml
        if self.kubeconfig_request:
            self.kubeconfig = create_kubeconfig_credential(
                bastion, self.kubeconfig_request, register_secret
            )
        self._cluster = cluster
        self._bastion = bastion
        self._endpoints = routes.list_api_endpoints(cluster)
        self._slots = threading.Semaphore(cluster.limits.parallel_commands)
        self._relay_slots = threading.Semaphore(_MAX_RELAYED_REQUESTS)
        self._clients: dict[tuple[Endpoint, ssl.SSLContext], KubeHttpClient] = {}
        self._postponed: dict[KubeChange | str, tuple[Deadline, Result]] = {}
        self._page_sizes: dict[str, int] = {}

    def extend(self, cluster: Cluster) -> None:
        """Switch to a fuller description of the cluster, and keep a credential that works."""
        self._cluster, self._endpoints = cluster, routes.list_api_endpoints(cluster)
        self.rke2_yaml.invalidate_if_failed()
        if bastion_kubeconfig.build_kubeconfig_request(cluster) is None:
            self.kubeconfig_request = None
            self.kubeconfig = self.rke2_yaml

    def send(self, request: ApiGet | KubeRequest, interruptions: int) -> Result:
        """Send the request and return its result, retrying as the server asks while time remains.

        The server's delay also holds for later calls. If it outlasts the request's timeout, the
        earlier refusal is returned. Reading the credential and waiting for a slot do not count
        against the timeout.

        Raises:
            TransportError: The request was not sent, because there is no usable credential or the
                run was interrupted after `interruptions` was read.
        """
        if isinstance(request, ApiGet):
            context = self.rke2_yaml.get_ssl_context()
            self._bastion.connect_tunnel_origin()
            endpoint = routes.get_api_endpoint_at(self._cluster, request.address)
            return self._send_once(self._create_client(endpoint, context), request)
        # Changes with the same path differ in their bodies, so they share no refusal.
        key = request if isinstance(request, KubeChange) else format_kube_request(request)
        remaining = float(request.limit)
        for _ in range(1 + _MAX_RETRIES):
            if key in self._postponed:
                pause, refusal = self._postponed[key]
                if pause.remaining >= remaining:
                    return refusal
                remaining -= pause.remaining
                time.sleep(pause.remaining)
            result, delay = self._send_attempt(request, interruptions)
            if delay is None:
                break
            self._postponed[key] = Deadline(delay), result
            remaining -= result.seconds
        return result

    def set_parallel_requests(self, count: int) -> None:
        """Change how many requests may be in progress at once."""
        self._slots = threading.Semaphore(count)

    def reset_connections(self) -> None:
        """Close idle connections, as the endpoint may have moved, and clear failed credentials."""
        self.rke2_yaml.invalidate_if_failed()
        self.kubeconfig.invalidate_if_failed()
        for client in self._list_clients():
            client.close_idle_connections()

    def interrupt(self) -> None:
        """Abort the requests that are in progress."""
        for client in self._list_clients():
            client.close()

    def _list_clients(self) -> list[KubeHttpClient]:
        """Return the HTTP clients that may have open connections."""
        return list(self._clients.values())

    def _send_attempt(
        self, request: KubeRequest, interruptions: int
    ) -> tuple[Result, float | None]:
        """Send the request once, and return its result and the delay before a retry, if any."""
        context = self.kubeconfig.get_ssl_context()
        self._bastion.connect_tunnel_origin()
        with self._acquire_slot(interruptions):
            result = self._send_once(self._choose_client(context, request.limit), request)
        return result, self._get_retry_delay(request, result)

    def _get_retry_delay(self, request: KubeRequest, result: Result) -> float | None:
        """Return the delay before a retry, or None if the result is final."""
        if not isinstance(result, HttpResponse):
            return None
        return get_retry_delay(request, HttpReply(result.status, result.body, result.headers))

    @contextmanager
    def _acquire_slot(self, interruptions: int) -> Iterator[None]:
        """Hold one of the slots for concurrent requests, or raise if the run was interrupted."""
        with self._slots, self._relay_slots if self._bastion.uses_relays else nullcontext():
            self._bastion.require_not_interrupted(interruptions)
            yield

    def _get_pooled_client(self, endpoint: Endpoint, ssl_context: ssl.SSLContext) -> KubeHttpClient:
        """Return the HTTP client that keeps connections to the endpoint open."""
        client = self._create_client(endpoint, ssl_context, self._cluster.limits.parallel_commands)
        return self._clients.setdefault((endpoint, ssl_context), client)

    def _create_client(
        self, endpoint: Endpoint, ssl_context: ssl.SSLContext, max_idle: int = 0
    ) -> KubeHttpClient:
        """Return a new HTTP client for the endpoint."""
        name = routes.get_tls_server_name(self._cluster, endpoint.host)
        return KubeHttpClient(
            self._bastion, endpoint.host, endpoint.port, ssl_context, max_idle, server_name=name
        )

    def _choose_client(self, ssl_context: ssl.SSLContext, timeout: float) -> KubeHttpClient:
        """Return the pooled HTTP client for the shared endpoint, or for an API server that is up.

        The connection that shows a server to be up goes into the pool, so it costs nothing.
        """
        endpoints, limits = self._endpoints, self._cluster.limits
        clients = [self._get_pooled_client(endpoint, ssl_context) for endpoint in endpoints]
        for client in clients if len(clients) > 1 else ():
            with (
                suppress(EndpointError, ResponseTimeoutError),
                client.acquire_connection(Deadline(min(timeout, limits.connect))) as connection,
            ):
                connection.reusable = True
                self._endpoints = list(dict.fromkeys([client.endpoint, *endpoints]))
                return client
        return clients[0]

    def _send_once(self, client: KubeHttpClient, request: ApiGet | KubeRequest) -> Result:
        """Send the request once, and return a failure as `ConnectionRejected` or `NoResponse`."""
        stopwatch = Stopwatch()
        try:
            return self._dispatch(client, request, stopwatch)
        except (EndpointError, TransportError) as error:
            client.close_idle_connections()
            result_type = ConnectionRejected if isinstance(error, EndpointError) else NoResponse
            finding = self._describe_failure(client.endpoint, request, error)
            return result_type(request, finding, *stopwatch.read())

    def _dispatch(
        self, client: KubeHttpClient, request: ApiGet | KubeRequest, stopwatch: Stopwatch
    ) -> Result:
        """Perform the request as an exec, a health check, a write or a read, by its type."""
        deadline, max_bytes = Deadline(request.limit), self._cluster.limits.read_cap_bytes
        if isinstance(request, KubeExec):
            with client.acquire_connection(deadline, max_bytes) as connection:
                execution = websocket_exec.exec_in_pod(
                    connection,
                    f"https://{client.endpoint}",
                    request,
                    max_bytes,
                )
            if isinstance(execution, websocket_exec.ExecOutputBuffer):
                return execution.to_result(request, stopwatch)
            reply = HttpReply(*execution)
        elif isinstance(request, ApiGet):
            reply = client.get_health(request.path, deadline)
        elif isinstance(request, KubeChange):
            reply = client.send_change(request, deadline, max_bytes)
        elif request.headers is not None:
            reply = client.get(request.path, deadline, max_bytes, request.headers)
        else:
            reply = self._get_all_pages(client, request, deadline)
        return HttpResponse(request, reply.status, reply.body, *stopwatch.read(), reply.headers)

    def _get_all_pages(
        self, client: KubeHttpClient, request: KubeGet, deadline: Deadline
    ) -> HttpReply:
        """Return the object or the merged list, with the `Date` header of the first page."""
        read_cap = self._cluster.limits.read_cap_bytes
        resource = request.path.partition("?")[0]
        headers: dict[str, str] = {}

        def fetch_page(path: str, max_bytes: int) -> tuple[int, bytes]:
            page_deadline = Deadline(request.limit) if request.slim else deadline
            while True:
                size = self._page_sizes.get(resource, PAGE_SIZE)
                sized_path, is_page = _PAGE_SIZE_PATTERN.subn(str(size), path)
                try:
                    page = client.get(sized_path, page_deadline, max_bytes, metrics=request.metrics)
                    break
                except ResponseTooLargeError:
                    # Smaller pages do not help if it is the whole list that is too long.
                    if not is_page or size == 1 or max_bytes < read_cap:
                        raise
                    self._page_sizes[resource] = size // 4
                    page_deadline = Deadline(request.limit)
            headers.setdefault("Date", page.get_header("Date"))
            headers["Retry-After"] = page.get_header("Retry-After")
            return page.status, page.body

        status, body = fetch_all_pages(fetch_page, request.path, read_cap, slim=request.slim)
        return HttpReply(status, body, tuple(pair for pair in headers.items() if pair[1]))

    def _describe_failure(
        self, endpoint: Endpoint, request: ApiGet | KubeRequest, error: Exception
    ) -> Finding:
        """Return the finding for a failed request, with the address, the request and a hint."""
        address = endpoint.host
        check_api_hint, wrong_cluster_hint = self._get_hints(endpoint)
        line = (
            f"GET {request.path}"
            if isinstance(request, ApiGet)
            else to_printable_line(format_kube_request(request))
        )
        request_detail = f"{line}, sent from {self._bastion.tunnel_origin}"
        finding = add_error_details(error, request_detail, prefix=f"{endpoint}: ")
        if not (finding.hint or isinstance(request, ApiGet)):
            finding = Finding(
                finding,
                hint=_RAISE_READ_CAP_HINT
                if isinstance(error, ResponseTooLargeError)
                else check_api_hint,
            )
            if isinstance(error, UntrustedCertificateError):
                ca_detail = f"the trusted CA is in {self.kubeconfig.where}"
                finding = Finding(
                    finding, details=[request_detail, ca_detail], hint=wrong_cluster_hint
                )
        # A slow command in a pod does not mean that the API is unreachable.
        is_unreachable = isinstance(error, ResponseTimeoutError) and not isinstance(
            request, KubeExec
        )
        if is_unreachable and not finding.cause:
            cause = f"the API at {address} is unreachable"
            finding = finding.copy_with(cause=cause, shows=Cause.ENDPOINT_DOWN)
        is_refusal = isinstance(
            error,
            AuthenticationError
            | ClientCertificateRejectedError
            | ForwardingRefusedError
            | UntrustedCertificateError,
        )
        return build_error_finding(Finding(finding, may_be_effect=not is_refusal), address)

    def _get_hints(self, endpoint: Endpoint) -> tuple[Hint, Hint]:
        """Return the hints for an API that fails, and for one that has another certificate."""
        cluster = self._cluster
        if cluster.has(Part.RUNBOOK_SITE):
            return _CHECK_API_HINT, _WRONG_CLUSTER_HINT
        check = "on the servers: systemctl status rke2-server"
        if cluster.network.endpoint:
            check = f"check that {endpoint} leads to the servers; {check}"
        return Diagnose(check), Diagnose(
            f"does {endpoint.host} lead to this cluster, and is it in the servers' tls-san?"
        )
