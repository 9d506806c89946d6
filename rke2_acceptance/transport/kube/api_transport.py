"""Sends Kubernetes API requests with cp01's rke2.yaml or the bastion's kubeconfig."""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.queries.findings import Diagnose, Finding, Fix
from rke2_acceptance.queries.requests import (
    ApiGet,
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    KubeChange,
    KubeExec,
    NoResponse,
    format_kube_request,
)
from rke2_acceptance.transport.deadline import Deadline, Stopwatch
from rke2_acceptance.transport.errors import (
    EndpointError,
    ResponseTimeoutError,
    ResponseTooLargeError,
    TransportError,
    UntrustedCertificateError,
    add_error_details,
    build_error_finding,
)
from rke2_acceptance.transport.kube import bastion_kubeconfig, kubeconfig, pagination
from rke2_acceptance.transport.kube.http_client import HttpReply, KubeHttpClient
from rke2_acceptance.transport.text import to_printable_line

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import CommandResult, KubeRequest, Result
    from rke2_acceptance.transport.kube.kubeconfig import AdminCertificate
    from rke2_acceptance.transport.ssh.bastion import BastionTransport

_CHECK_API_HINT: Final = Diagnose(f"check the VIP and the API: {COMMAND.gates} --gate=C.2,C.3")
_RAISE_READ_CAP_HINT: Final = Fix("raise `limits: read_cap_bytes` in the inventory")
_WRONG_CLUSTER_HINT: Final = Diagnose(
    "is that file from another cluster, or older than the restore? See E.0, C.2, C.3"
)


class CachedCredential:
    """An admin certificate on a host, which is read on first use. Failures are cached too.

    Attributes:
        file_result: The result of reading the file, with its content; None until it is read.
        where: The file's `host:path`, once it has been loaded.
    """

    def __init__(
        self,
        bastion: BastionTransport,
        fetch: Callable[[], CommandResult],
        parse: Callable[[CommandResult], AdminCertificate],
    ) -> None:
        self.file_result: CommandResult | None = None
        self.where = ""
        self._bastion, self._fetch, self._parse = bastion, fetch, parse
        self._lock = threading.RLock()
        self._loaded: tuple[AdminCertificate, ssl.SSLContext] | None = None
        self._failure = ""

    def read_file(self) -> CommandResult:
        """Return the result of reading the file, whether or not its content is usable."""
        with self._lock:
            self.file_result = self.file_result or self._fetch()
            return self.file_result

    def get_ssl_context(self) -> ssl.SSLContext:
        """Return a TLS context that uses the certificate.

        Raises:
            TransportError: The certificate cannot be loaded, or no server would accept it.
        """
        with self._lock:
            if self._failure:
                raise TransportError(self._failure)
            interruptions = self._bastion.interruptions
            try:
                if self._loaded is None:
                    admin = self._parse(self.read_file())
                    self._loaded, self.where = (admin, admin.create_ssl_context()), admin.where
                admin, context = self._loaded
                admin.require_valid_now()
            except TransportError as error:
                reason = str(error)
                if self.file_result:
                    host = self.file_result.request.host
                    reason = build_error_finding(
                        error, host, f"the kubeconfig on {host} cannot be used"
                    )
                # An interrupted read says nothing about the file, and recovery must read it again.
                if self._bastion.interruptions == interruptions:
                    self._failure = reason
                raise TransportError(reason) from None
            return context

    def invalidate_if_failed(self) -> None:
        """Clear the cache if the file could not be read or used."""
        with self._lock:
            if self._failure:
                self.invalidate()

    def invalidate(self) -> None:
        """Clear the cache, so that the file is read again on next use."""
        with self._lock:
            self.file_result, self._loaded, self._failure = None, None, ""


class KubeTransport:
    """Sends requests to the Kubernetes API. The class is thread-safe.

    `register_secret` is called with the private keys, so that they are redacted.

    Attributes:
        rke2_yaml: The credential for an `ApiGet`, which opens its own connection to any address.
        kubeconfig: The credential for a `KubeRequest`, which uses pooled connections to the VIP.
        kubeconfig_request: The command that reads the kubeconfig; None if the inventory has no
            path.
    """

    def __init__(
        self, cluster: Cluster, bastion: BastionTransport, register_secret: Callable[[str], object]
    ) -> None:
        self.kubeconfig_request = bastion_kubeconfig.build_kubeconfig_request(cluster)
        self.rke2_yaml = CachedCredential(bastion, self._fetch_rke2_yaml, self._parse_rke2_yaml)
        self.kubeconfig = CachedCredential(bastion, self._fetch_kubeconfig, self._parse_kubeconfig)
        self._cluster, self._bastion, self._register_secret = cluster, bastion, register_secret
        self._vip, self._port = str(cluster.network.vip), cluster.network.api_port
        self._slots = threading.Semaphore(cluster.limits.parallel_commands)
        self._clients: dict[ssl.SSLContext, KubeHttpClient] = {}

    def send(self, request: ApiGet | KubeRequest, interruptions: int) -> Result:
        """Send the request and return its result, retrying on HTTP 429 while time remains.

        Reading the credential and waiting for a slot do not count against the timeout.

        Raises:
            TransportError: The request was not sent, because there is no usable credential or the
                run was interrupted after `interruptions` was read.
        """
        if isinstance(request, ApiGet):
            context = self.rke2_yaml.get_ssl_context()
            return self._send_once(
                KubeHttpClient(self._bastion, request.address, self._port, context), request
            )
        retry_deadline = Deadline(request.limit)
        while True:
            client = self._get_vip_client(self.kubeconfig.get_ssl_context())
            with self._slots:
                if self._bastion.interruptions != interruptions:
                    raise TransportError("not sent: the run was interrupted")
                result = self._send_once(client, request)
            # An API that is starting or overloaded returns 429 without acting, so a retry is safe.
            is_throttled = (
                isinstance(result, HttpResponse) and result.status == HTTPStatus.TOO_MANY_REQUESTS
            )
            if (
                not is_throttled
                or retry_deadline.remaining < 1
                or "/eviction" in format_kube_request(request)
            ):
                return result
            time.sleep(min(1.0, request.limit / 10))

    def reset_connections(self) -> None:
        """Close idle connections, as the VIP may have moved, and clear failed credentials."""
        self.rke2_yaml.invalidate_if_failed()
        self.kubeconfig.invalidate_if_failed()
        for client in list(self._clients.values()):
            client.close_idle_connections()

    def interrupt(self) -> None:
        """Abort the requests that are in progress."""
        for client in list(self._clients.values()):
            client.close()

    def _get_vip_client(self, ssl_context: ssl.SSLContext) -> KubeHttpClient:
        """Return the pooled HTTP client for the VIP that uses this TLS context."""
        max_idle = self._cluster.limits.parallel_commands
        return self._clients.setdefault(
            ssl_context, KubeHttpClient(self._bastion, self._vip, self._port, ssl_context, max_idle)
        )

    def _send_once(self, client: KubeHttpClient, request: ApiGet | KubeRequest) -> Result:
        """Send the request once, and return a failure as `ConnectionRejected` or `NoResponse`."""
        stopwatch = Stopwatch()
        try:
            return self._dispatch(client, request, stopwatch)
        except (EndpointError, TransportError) as error:
            client.close_idle_connections()
            result_type = ConnectionRejected if isinstance(error, EndpointError) else NoResponse
            return result_type(request, self._describe_failure(request, error), *stopwatch.read())

    def _dispatch(
        self, client: KubeHttpClient, request: ApiGet | KubeRequest, stopwatch: Stopwatch
    ) -> Result:
        """Perform the request as an exec, a health check, a write or a read, by its type."""
        deadline, max_bytes = Deadline(request.limit), self._cluster.limits.read_cap_bytes
        if isinstance(request, KubeExec):
            # The WebSocket library is imported only when the first exec needs it.
            from rke2_acceptance.transport.kube import websocket_exec  # noqa: PLC0415

            with client.acquire_connection(deadline, max_bytes) as connection:
                execution = websocket_exec.exec_in_pod(
                    connection,
                    bastion_kubeconfig.get_api_server_url(self._cluster),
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
            slim = request.slim

            def fetch_page(path: str, max_page_bytes: int) -> tuple[int, bytes]:
                return client.get(
                    path, Deadline(request.limit) if slim else deadline, max_page_bytes
                )[:2]

            reply = HttpReply(
                *pagination.fetch_all_pages(fetch_page, request.path, max_bytes, slim=slim)
            )
        return HttpResponse(request, reply.status, reply.body, *stopwatch.read(), reply.headers)

    def _describe_failure(self, request: ApiGet | KubeRequest, error: Exception) -> Finding:
        """Return the finding for a failed request, with the address, the request and a hint."""
        address = request.address if isinstance(request, ApiGet) else self._vip
        line = (
            f"GET {request.path}"
            if isinstance(request, ApiGet)
            else to_printable_line(format_kube_request(request))
        )
        request_detail = f"{line}, sent from {self._cluster.admin_host}"
        finding = add_error_details(error, request_detail, prefix=f"{address}:{self._port}: ")
        if not (finding.hint or isinstance(request, ApiGet)):
            finding = Finding(
                finding,
                hint=_RAISE_READ_CAP_HINT
                if isinstance(error, ResponseTooLargeError)
                else _CHECK_API_HINT,
            )
            if isinstance(error, UntrustedCertificateError):
                ca_detail = f"the trusted CA is in {self.kubeconfig.where}"
                finding = Finding(
                    finding, details=[request_detail, ca_detail], hint=_WRONG_CLUSTER_HINT
                )
        # A slow command in a pod does not mean that the API is unreachable.
        is_unreachable = isinstance(error, ResponseTimeoutError) and not isinstance(
            request, KubeExec
        )
        return build_error_finding(
            finding, address, f"the API at {address} is unreachable" if is_unreachable else ""
        )

    def _fetch_rke2_yaml(self) -> CommandResult:
        """Read the admin kubeconfig from the first server, treating the output as secret."""
        host, limit = self._cluster.first_control_plane.name, self._cluster.limits.command
        return self._bastion.get_host(host).run(
            HostCommand(host, kubeconfig.READ_RKE2_YAML_COMMAND, limit, secret=True)
        )

    def _parse_rke2_yaml(self, result: CommandResult) -> AdminCertificate:
        """Return the certificate in rke2.yaml, and register its key for redaction."""
        host, user = result.request.host, self._cluster.bastion.user
        if result.rc != 0:
            observed = f"{kubeconfig.RKE2_YAML_PATH} cannot be read"
            hint: str = Diagnose(f"on {host}: sudo -n ls -l {kubeconfig.RKE2_YAML_PATH}")
            if "a password is required" in result.stderr_text:
                observed, hint = (
                    "sudo requires a password",
                    Fix(f"restore the NOPASSWD rule for {user}"),
                )
            detail = (
                f"`{kubeconfig.READ_RKE2_YAML_COMMAND}` exited with status {result.rc}: "
                f"{to_printable_line(result.stderr_text)}"
            )
            raise TransportError(
                observed, detail, where=host, hint=hint, cause=f"{host}: {observed}"
            )
        admin = kubeconfig.AdminCertificate.from_rke2_yaml(result.stdout, host)
        self._register_secret(admin.key)
        return admin

    def _fetch_kubeconfig(self) -> CommandResult:
        """Read the kubeconfig on the bastion, and register its key for redaction."""
        host = self._cluster.admin_host
        if self.kubeconfig_request is None:
            observed = f"the inventory does not say where the kubeconfig is on {host}"
            raise TransportError(
                observed,
                where=host,
                hint=Fix(f"set `operations: {bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY}`"),
                cause=observed,
            )
        result = self._bastion.get_host(host).run(self.kubeconfig_request)
        with suppress(TransportError):
            self._register_secret(bastion_kubeconfig.Kubeconfig.from_result(result).admin.key)
        return result

    def _parse_kubeconfig(self, result: CommandResult) -> AdminCertificate:
        """Return the certificate in the bastion's kubeconfig, or raise if it is not usable."""
        config = bastion_kubeconfig.Kubeconfig.from_result(result)
        config.require_usable(bastion_kubeconfig.get_api_server_url(self._cluster))
        return config.admin
