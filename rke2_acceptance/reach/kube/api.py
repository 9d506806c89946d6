"""Asking the Kubernetes API at an address, seen from the bastion."""

from __future__ import annotations

import ssl
import threading
import time
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.asking.requests import HostCommand, Refusal, Response, Silence
from rke2_acceptance.reach.deadline import Deadline
from rke2_acceptance.reach.errors import ChannelRefusedError, LinkError, RefusedError
from rke2_acceptance.reach.kube import http, kubeconfig, tls
from rke2_acceptance.reach.kube.kubeconfig import AdminCertificate
from rke2_acceptance.reach.kube.tls import TlsStream
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Answer, ApiGet, Output
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.reach.ssh.bastion import BastionLink


class ApiLink:
    """GETs with the certificate of the first control plane's rke2.yaml, which is read once.

    `certificate_read` is the answer that held the certificate, without its content: evidence.
    `learn` is told the key, so that it can be redacted wherever it might appear. Proxies named in
    the environment play no part: the bytes go through the bastion's channel only.
    """

    def __init__(
        self,
        cluster: Cluster,
        bastion: BastionLink,
        *,
        learn: Callable[[str], None] | None = None,
    ) -> None:
        self._cluster = cluster
        self._bastion = bastion
        self._learn = learn
        self._turn = threading.Lock()
        self.certificate_read: Output | None = None
        self._admin: tuple[AdminCertificate, ssl.SSLContext] | LinkError | None = None

    def get(self, request: ApiGet) -> Answer:
        """Ask. Reading the certificate first is not counted in the request's limit.

        Raises:
            LinkError: the certificate cannot be had.
        """
        context = self.context()
        at, started = datetime.now(UTC), time.monotonic()
        try:
            status, body = self._exchange(request, context)
        except RefusedError as refused:
            return Refusal(request, str(refused), at, time.monotonic() - started)
        except LinkError as error:
            return Silence(request, str(error), at, time.monotonic() - started)
        return Response(request, status, body, at, time.monotonic() - started)

    def context(self) -> ssl.SSLContext:
        """What speaks TLS with this cluster's API as its administrator; usable by any thread.

        Raises:
            LinkError: the certificate cannot be had, or no server accepts it any more.
        """
        with self._turn:
            try:
                admin, context = self._loaded()
                admin.require_current()
            except LinkError as error:
                self._admin = error
                raise
            return context

    def forget(self) -> None:
        """Read the certificate again next time if it could not be had or used."""
        with self._turn:
            if isinstance(self._admin, LinkError):
                self._admin = None

    def _exchange(self, request: ApiGet, context: ssl.SSLContext) -> tuple[int, bytes]:
        deadline = Deadline(request.limit)
        port = self._cluster.network.api_port
        where = f"{request.address}:{port}, asked from {self._cluster.bastion.name}"
        try:
            channel = self._bastion.channel(request.address, port, request.limit)
        except ChannelRefusedError as refusal:
            raise RefusedError(f"{where}: {refusal}") from None
        stream = TlsStream(channel, context, request.address)
        try:
            stream.handshake(deadline)
            reply = http.get(stream, f"{request.address}:{port}", request.path, deadline)
        except ssl.SSLError as error:
            trouble = tls.trouble(error)
            raise type(trouble)(f"{where}: {trouble}") from None
        except EOFError:
            raise RefusedError(
                f"{where}: the connection was closed before an answer was complete"
            ) from None
        except http.TooLongError as error:
            raise LinkError(f"{where}: GET {request.path} answered {error}: not judged") from None
        except http.HttpError as error:
            raise RefusedError(f"{where}: {error}") from None
        except LinkError as error:
            raise type(error)(f"{where}: GET {request.path}: {error}") from None
        finally:
            stream.close()
        return reply.status, reply.body

    def _loaded(self) -> tuple[AdminCertificate, ssl.SSLContext]:
        if self._admin is None:
            admin = self._read()
            self._admin = admin, admin.context()
        elif isinstance(self._admin, LinkError):
            raise LinkError(str(self._admin))
        return self._admin

    def _read(self) -> AdminCertificate:
        host = self._cluster.first_control_plane.name
        limit = self._cluster.limits.command
        request = HostCommand(host, kubeconfig.READ, limit, secret=True)
        output = self._bastion.host(host).run(request)
        self.certificate_read = without_secret(output)
        if output.rc != 0:
            raise LinkError(
                f"{host}: `{kubeconfig.READ}` ended with {output.rc} "
                f"({printable(output.complaint)}): without it the API cannot be asked"
            )
        admin = AdminCertificate.parse(output.stdout, host)
        if self._learn is not None:
            self._learn(admin.key)
        return admin


def without_secret(output: Output) -> Output:
    """`output` as evidence: a secret one loses its content and keeps the rest."""
    if not output.request.secret:
        return output
    kept = f"({len(output.stdout)} bytes of secret output, kept in memory only)"
    return replace(output, stdout=kept.encode())
