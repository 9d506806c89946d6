"""Sends reads from this machine to the server of the user's kubeconfig."""

import threading

from rke2_acceptance.cluster.queries.deadline import Stopwatch
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.requests import NoResponse
from rke2_acceptance.cluster.transport.errors import (
    EndpointError,
    TransportError,
    build_error_finding,
    do_nothing,
)
from rke2_acceptance.cluster.transport.kube.api_transport import KubeTransport, get_retry_delay
from rke2_acceptance.cluster.transport.kube.direct_failures import (
    describe_not_forwarded,
    describe_request_failure,
    describe_server_failure,
)
from rke2_acceptance.cluster.transport.kube.direct_http_client import (
    DirectHttpClient,
    LoginRejectedError,
    NotForwardedError,
    UnusableReplyError,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import KubeRequest, Result
lazy from rke2_acceptance.cluster.transport.kube.http_client import KubeHttpClient
lazy from rke2_acceptance.cluster.transport.kube.user_credentials import Credential
lazy from rke2_acceptance.cluster.transport.kube.user_kubeconfig import UserKubeconfig
lazy from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport


class DirectKubeTransport(KubeTransport):
    """A `KubeTransport` that uses the user's kubeconfig instead of a tunnel and a host's file.

    Every failure is a `NoResponse`, because this machine's way to the server says nothing about
    the cluster.
    """

    def __init__(
        self, cluster: Cluster, bastion: BastionTransport, user_kubeconfig: UserKubeconfig
    ) -> None:
        super().__init__(cluster, bastion, do_nothing)
        self._user_kubeconfig = user_kubeconfig
        self._lock = threading.Lock()
        self._direct_clients: dict[Credential, DirectHttpClient] = {}
        self._findings_by_cause: dict[str, Finding] = {}

    def reset_connections(self) -> None:
        """Close idle connections, and forget earlier failures of the server and the plugin."""
        self._user_kubeconfig.credentials.allow_renewal()
        self._findings_by_cause = {}
        super().reset_connections()

    def interrupt(self) -> None:
        """Abort the requests that are in progress, and the plugin if one of them runs it."""
        self._user_kubeconfig.credentials.interrupt()
        super().interrupt()

    def _list_clients(self) -> list[KubeHttpClient]:
        """Return the HTTP clients that may have open connections."""
        return list(self._direct_clients.values())

    def _send_attempt(
        self, request: KubeRequest, interruptions: int
    ) -> tuple[Result, float | None]:
        """Send the request, and once more if a new credential may succeed."""
        credentials = self._user_kubeconfig.credentials
        is_first_try = True
        while True:
            with self._acquire_slot(interruptions):
                credential = credentials.get()
                client = self._get_direct_client(credential)
                stopwatch = Stopwatch()
                try:
                    result = self._dispatch(client, request, stopwatch)
                except (EndpointError, TransportError) as error:
                    if not isinstance(error, UnusableReplyError):
                        client.close_idle_connections()
                    is_rejected = isinstance(error, LoginRejectedError)
                    if is_first_try and is_rejected and credentials.report_rejected(credential):
                        is_first_try = False
                        continue
                    finding = self._describe(request, credential, error)
                    result = NoResponse(request, finding, *stopwatch.read())
                    if isinstance(error, UnusableReplyError):
                        return result, get_retry_delay(request, error.reply)
                return result, self._get_retry_delay(request, result)

    def _get_direct_client(self, credential: Credential) -> DirectHttpClient:
        """Return the client for the credential, and close the idle connections of earlier ones."""
        with self._lock:
            if credential not in self._direct_clients:
                client = DirectHttpClient(self._user_kubeconfig, credential, self._cluster.limits)
                for earlier in self._direct_clients.values():
                    earlier.close_idle_connections()
                    client.expects_audit_id |= earlier.expects_audit_id
                    client.has_reached_api |= earlier.has_reached_api
                self._direct_clients[credential] = client
            return self._direct_clients[credential]

    def _describe(self, request: KubeRequest, credential: Credential, error: Exception) -> Finding:
        """Return the finding for a failed request."""
        if isinstance(error, NotForwardedError):
            return describe_not_forwarded(self._user_kubeconfig, request, error)
        finding = describe_server_failure(self._user_kubeconfig, credential, error)
        if finding is None:
            finding = describe_request_failure(self._user_kubeconfig, request, error)
            return build_error_finding(finding, finding.where, Finding(str(error)).cause)
        # An error page may quote the request. All requests report the first, to get one card.
        return self._findings_by_cause.setdefault(finding.cause, finding)
