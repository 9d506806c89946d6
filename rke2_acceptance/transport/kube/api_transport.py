"""Asking the Kubernetes API with either credential: cp01's rke2.yaml, the bastion's kubeconfig."""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.queries.findings import Finding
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

_CHECK_API_HINT: Final = f"check the VIP and the API: {COMMAND.gates} --gate=C.2,C.3"
_RAISE_READ_CAP_HINT: Final = "raise `limits: read_cap_bytes` in the inventory"
_WRONG_CLUSTER_HINT: Final = (
    "is that file of another cluster, or older than the restore? See E.0, C.2, C.3"
)


class CachedCredential:
    """An administrator's certificate on a host: read when first needed, once, failures too.

    Attributes:
        file_result: the answer that held it, with its content; None as long as there is none.
        where: `host:path`, once it is in use.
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
        """The file as it was read, usable or not."""
        with self._lock:
            self.file_result = self.file_result or self._fetch()
            return self.file_result

    def get_ssl_context(self) -> ssl.SSLContext:
        """What speaks TLS with it; `TransportError` if it cannot be had or no server would accept it."""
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
                why = str(error)
                if self.file_result:
                    host = self.file_result.request.host
                    why = build_error_finding(
                        error, host, f"the kubeconfig on {host} cannot be used"
                    )
                # What Ctrl-C ended says nothing of the file: recovery reads it again.
                if self._bastion.interruptions == interruptions:
                    self._failure = why
                raise TransportError(why) from None
            return context

    def invalidate_if_failed(self) -> None:
        """Read it again next time if it could not be had or used."""
        with self._lock:
            if self._failure:
                self.invalidate()

    def invalidate(self) -> None:
        """Read it again next time, whatever it was."""
        with self._lock:
            self.file_result, self._loaded, self._failure = None, None, ""


class KubeTransport:
    """Answers requests to the API; safe for threads. `register_secret` is told the keys, to redact them.

    Attributes:
        rke2_yaml: for an `ApiGet`, which has a connection of its own to any address.
        kubeconfig: for a `KubeRequest`, which goes to the VIP over kept connections.
        kubeconfig_request: the command that reads the kubeconfig; None if the inventory names none.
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
        """Ask. Reading the credential and waiting for a turn are not counted in the limit.

        Raises:
            TransportError: it was not asked: there is no usable credential, or the run was interrupted
                since `interruptions` was counted.
        """
        if isinstance(request, ApiGet):
            context = self.rke2_yaml.get_ssl_context()
            return self._send_once(
                KubeHttpClient(self._bastion, request.address, self._port, context), request
            )
        patience = Deadline(request.limit)
        while True:
            client = self._get_vip_client(self.kubeconfig.get_ssl_context())
            with self._slots:
                if self._bastion.interruptions != interruptions:
                    raise TransportError("not asked: the run was interrupted")
                answer = self._send_once(client, request)
            # An API that starts or is crowded has done nothing, and asks for a second's patience.
            crowded = (
                isinstance(answer, HttpResponse) and answer.status == HTTPStatus.TOO_MANY_REQUESTS
            )
            if not crowded or patience.remaining < 1 or "/eviction" in format_kube_request(request):
                return answer
            time.sleep(min(1.0, request.limit / 10))

    def reset_connections(self) -> None:
        """Make new connections, for the VIP may have moved; read again what could not be used."""
        self.rke2_yaml.invalidate_if_failed()
        self.kubeconfig.invalidate_if_failed()
        for client in list(self._clients.values()):
            client.close_idle_connections()

    def interrupt(self) -> None:
        """End what is being asked."""
        for client in list(self._clients.values()):
            client.close()

    def _get_vip_client(self, ssl_context: ssl.SSLContext) -> KubeHttpClient:
        keep = self._cluster.limits.parallel_commands
        return self._clients.setdefault(
            ssl_context, KubeHttpClient(self._bastion, self._vip, self._port, ssl_context, keep)
        )

    def _send_once(self, client: KubeHttpClient, request: ApiGet | KubeRequest) -> Result:
        watch = Stopwatch()
        try:
            return self._dispatch(client, request, watch)
        except (EndpointError, TransportError) as error:
            client.close_idle_connections()
            kind = ConnectionRejected if isinstance(error, EndpointError) else NoResponse
            return kind(request, self._describe_failure(request, error), *watch.read())

    def _dispatch(
        self, client: KubeHttpClient, request: ApiGet | KubeRequest, stopwatch: Stopwatch
    ) -> Result:
        deadline, cap = Deadline(request.limit), self._cluster.limits.read_cap_bytes
        if isinstance(request, KubeExec):
            # Imported when the first program is run.
            from rke2_acceptance.transport.kube import websocket_exec  # noqa: PLC0415

            with client.acquire_connection(deadline, cap) as wire:
                execution = websocket_exec.exec_in_pod(
                    wire, bastion_kubeconfig.get_api_server_url(self._cluster), request, cap
                )
            if isinstance(execution, websocket_exec.ExecOutputBuffer):
                return execution.to_result(request, stopwatch)
            found = HttpReply(*execution)
        elif isinstance(request, ApiGet):
            found = client.get_health(request.path, deadline)
        elif isinstance(request, KubeChange):
            found = client.send_change(request, deadline, cap)
        elif request.headers is not None:
            found = client.get(request.path, deadline, cap, request.headers)
        else:
            slim = request.slim

            def page(path: str, room: int) -> tuple[int, bytes]:
                return client.get(path, Deadline(request.limit) if slim else deadline, room)[:2]

            found = HttpReply(*pagination.fetch_all_pages(page, request.path, cap, slim=slim))
        return HttpResponse(request, found.status, found.body, *stopwatch.read(), found.headers)

    def _describe_failure(self, request: ApiGet | KubeRequest, error: Exception) -> Finding:
        address = request.address if isinstance(request, ApiGet) else self._vip
        line = (
            f"GET {request.path}"
            if isinstance(request, ApiGet)
            else to_printable_line(format_kube_request(request))
        )
        asked = f"{line}, asked from {self._cluster.bastion.name}"
        why = add_error_details(error, asked, prefix=f"{address}:{self._port}: ")
        if not (why.hint or isinstance(request, ApiGet)):
            why = Finding(
                why,
                hint=_RAISE_READ_CAP_HINT
                if isinstance(error, ResponseTooLargeError)
                else _CHECK_API_HINT,
            )
            if isinstance(error, UntrustedCertificateError):
                trusted = f"trusted is the CA in {self.kubeconfig.where}"
                why = Finding(why, details=[asked, trusted], hint=_WRONG_CLUSTER_HINT)
        # A program that takes its time says nothing of the API.
        silent = isinstance(error, ResponseTimeoutError) and not isinstance(request, KubeExec)
        return build_error_finding(
            why, address, f"the API at {address} does not answer" if silent else ""
        )

    def _fetch_rke2_yaml(self) -> CommandResult:
        host, limit = self._cluster.first_control_plane.name, self._cluster.limits.command
        return self._bastion.get_host(host).run(
            HostCommand(host, kubeconfig.READ_RKE2_YAML_COMMAND, limit, secret=True)
        )

    def _parse_rke2_yaml(self, result: CommandResult) -> AdminCertificate:
        host, user = result.request.host, self._cluster.bastion.user
        if result.rc != 0:
            seen = f"{kubeconfig.RKE2_YAML_PATH} cannot be read"
            look = f"on {host}: sudo -n ls -l {kubeconfig.RKE2_YAML_PATH}"
            if "a password is required" in result.stderr_text:
                seen, look = "sudo wants a password", f"give {user} its NOPASSWD rule back"
            said = (
                f"`{kubeconfig.READ_RKE2_YAML_COMMAND}` ended with {result.rc}: "
                f"{to_printable_line(result.stderr_text)}"
            )
            raise TransportError(seen, said, where=host, hint=look, cause=f"{host}: {seen}")
        admin = kubeconfig.AdminCertificate.from_rke2_yaml(result.stdout, host)
        self._register_secret(admin.key)
        return admin

    def _fetch_kubeconfig(self) -> CommandResult:
        host = self._cluster.bastion.name
        if self.kubeconfig_request is None:
            seen = f"the inventory does not say where the kubeconfig lies on {host}"
            raise TransportError(
                seen,
                where=host,
                hint=f"set `operations: {bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY}`",
                cause=seen,
            )
        output = self._bastion.get_host(host).run(self.kubeconfig_request)
        with suppress(TransportError):
            self._register_secret(bastion_kubeconfig.Kubeconfig.from_result(output).admin.key)
        return output

    def _parse_kubeconfig(self, result: CommandResult) -> AdminCertificate:
        found = bastion_kubeconfig.Kubeconfig.from_result(result)
        found.require_usable(bastion_kubeconfig.get_api_server_url(self._cluster))
        return found.admin
