"""Asking the Kubernetes API through the VIP with the bastion's kubeconfig."""

from __future__ import annotations

import threading
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from weakref import WeakSet

from rke2_acceptance.asking.requests import (
    Executed,
    KubeChange,
    KubeExec,
    KubeGet,
    Refusal,
    Response,
    Silence,
    line_of,
)
from rke2_acceptance.reach.deadline import Deadline
from rke2_acceptance.reach.errors import LinkError, RefusedError, UntrustedError
from rke2_acceptance.reach.kube import config, pages
from rke2_acceptance.reach.kube.config import Kubeconfig
from rke2_acceptance.reach.kube.wire import Wire
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Answer, KubeRequest, Output
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.reach.kube.client import Client
    from rke2_acceptance.reach.ssh.bastion import BastionLink


_CHECK: Final = "next: check the VIP and the API behind it (gates C.2 and C.3), then run it again"
_WHOSE: Final = "next: is that of another cluster, or of before the restore (E.0)? Else C.2, C.3"
_AGAIN: Final = "next: run the gate again"


@dataclass(frozen=True, slots=True)
class _Ready:
    """What requests are sent with, and where the credentials lie."""

    client: Client
    context: ssl.SSLContext
    where: str


class KubeLink:
    """Answers `KubeRequest`s. The kubeconfig is read once, when it is first needed.

    `learn` is told the key, so that it can be redacted wherever it might appear. Proxies named in
    the environment play no part: the bytes go through the bastion's channels only. Safe for
    threads.

    Attributes:
        reading: the command that reads the kubeconfig; None if the inventory names none.
        read: its answer, with its content; None as long as there is none.
    """

    def __init__(
        self,
        cluster: Cluster,
        bastion: BastionLink,
        *,
        learn: Callable[[str], None] | None = None,
    ) -> None:
        self.reading = config.reading(cluster)
        self.read: Output | None = None
        self._cluster = cluster
        self._bastion = bastion
        self._learn = learn
        self._turn = threading.Lock()
        self._slots = threading.Semaphore(cluster.limits.parallel_commands)
        self._ready: _Ready | LinkError | None = None
        self._wires: WeakSet[Wire] = WeakSet()

    def answer(self, request: KubeRequest, interruptions: int) -> Answer:
        """Ask. Reading the kubeconfig and waiting for a turn are not counted in the limit.

        Raises:
            LinkError: it was not asked: there is no usable kubeconfig, or the run was interrupted
                since `interruptions` was counted.
        """
        patience = Deadline(request.limit)
        while True:
            answer = self._once(request, interruptions)
            # An API that starts or is crowded has done nothing, and asks for a second's patience.
            crowded = isinstance(answer, Response) and answer.status == HTTPStatus.TOO_MANY_REQUESTS
            if not crowded or patience.remaining < 1 or "/eviction" in line_of(request):
                return answer
            time.sleep(min(1.0, request.limit / 10))

    def _once(self, request: KubeRequest, interruptions: int) -> Answer:
        ready = self._loaded()
        with self._slots:
            if self._bastion.interruptions != interruptions:
                raise LinkError("not asked: the run was interrupted")
            at, started = datetime.now(UTC), time.monotonic()
            deadline, cap = Deadline(request.limit), self._cluster.limits.read_cap_bytes
            try:
                if isinstance(request, KubeExec):
                    return self._execute(ready, request, deadline, cap, at)
                status, body = _sent(ready.client, request, deadline, cap)
            except RefusedError as refused:
                then = _CHECK
                if isinstance(refused, UntrustedError):
                    then = f"asked with the CA in {ready.where}; {_WHOSE}"
                said = f"{self._place(request)}: {refused}; {then}"
                return Refusal(request, said, at, time.monotonic() - started)
            except LinkError as error:
                said = f"{self._place(request)}: {error}; {_AGAIN}"
                return Silence(request, said, at, time.monotonic() - started)
            return Response(request, status, body, at, time.monotonic() - started)

    def kubeconfig(self) -> Output:
        """The answer to `reading`, usable or not, with its content.

        Raises:
            LinkError: the bastion cannot be asked, or the inventory does not say where it lies.
        """
        with self._turn:
            if self.read is None:
                self.read = self._ask()
            return self.read

    def forget(self) -> None:
        """Make new connections from now on, for the VIP may have moved.

        A kubeconfig that could not be had or used is read again, too.
        """
        self.retry()
        with self._turn:
            if isinstance(self._ready, _Ready):
                self._ready.client.drop()

    def retry(self) -> None:
        """Read the kubeconfig again next time if it could not be had or used."""
        with self._turn:
            if isinstance(self._ready, LinkError):
                self._ready = self.read = None

    def reread(self) -> None:
        """Read the kubeconfig again next time, whatever it was."""
        with self._turn:
            self._ready = self.read = None

    def interrupt(self) -> None:
        """End what is being asked."""
        for wire in list(self._wires):
            wire.close()

    def _execute(
        self, ready: _Ready, request: KubeExec, deadline: Deadline, cap: int, at: datetime
    ) -> Answer:
        # Imported when the first program is run.
        from rke2_acceptance.reach.kube import program  # noqa: PLC0415

        started = time.monotonic()
        wire = ready.client.take() or self._dial(ready.context, deadline, cap)
        wire.deadline = deadline
        try:
            found = program.run(wire, config.server(self._cluster), request, cap)
        finally:
            wire.close()
        seconds = time.monotonic() - started
        if isinstance(found, tuple):
            return Response(request, *found, at, seconds)
        rc = found.rc
        if rc is None:
            return Response(request, found.code, bytes(found.status or b""), at, seconds)
        stdout, stderr = bytes(found.stdout), bytes(found.stderr)
        return Executed(request, rc, stdout, stderr, at, seconds, found.dropped)

    def _loaded(self) -> _Ready:
        with self._turn:
            if self._ready is None:
                interruptions = self._bastion.interruptions
                ready = self._load()
                if isinstance(ready, LinkError) and self._bastion.interruptions != interruptions:
                    # What Ctrl-C ended says nothing of the file: recovery reads it again.
                    raise ready
                self._ready = ready
            if isinstance(self._ready, LinkError):
                raise LinkError(str(self._ready))
            return self._ready

    def _load(self) -> _Ready | LinkError:
        # Imported when the first request is sent: it takes a fifth of a second.
        from rke2_acceptance.reach.kube.client import Client  # noqa: PLC0415

        server = config.server(self._cluster)
        try:
            if self.read is None:
                self.read = self._ask()
            found = Kubeconfig.parse(self.read)
            found.require_usable(server)
            context = found.admin.context()
        except LinkError as error:
            return error

        def dial(deadline: Deadline, allowance: int) -> Wire:
            return self._dial(context, deadline, allowance)

        client = Client(server, dial, self._cluster.limits.parallel_commands)
        return _Ready(client, context, found.where)

    def _ask(self) -> Output:
        if self.reading is None:
            raise LinkError(
                f"the inventory does not say where the administrator's kubeconfig lies on "
                f"{self._cluster.bastion.name}; next: `operations: {config.NAME}` in it"
            )
        output = self._bastion.host(self.reading.host).run(self.reading)
        if self._learn is not None:
            for secret in config.secrets(output):
                self._learn(secret)
        return output

    def _dial(self, context: ssl.SSLContext, deadline: Deadline, allowance: int) -> Wire:
        network = self._cluster.network
        wire = Wire.to(
            str(network.vip),
            network.api_port,
            bastion=self._bastion,
            context=context,
            deadline=deadline,
            allowance=allowance,
        )
        self._wires.add(wire)
        return wire

    def _place(self, request: KubeRequest) -> str:
        network, bastion = self._cluster.network, self._cluster.bastion.name
        line = printable(line_of(request))
        return f"{line}, {network.vip}:{network.api_port}, asked from {bastion}"


def _sent(
    client: Client, request: KubeGet | KubeChange, deadline: Deadline, cap: int
) -> tuple[int, bytes]:
    if isinstance(request, KubeGet):
        return pages.whole(
            lambda path, room: client.send(
                "GET", path, Deadline(request.limit) if request.slim else deadline, room
            ),
            request.path,
            cap,
            slim=request.slim,
        )
    try:
        return client.send(
            request.method,
            request.path,
            deadline,
            cap,
            request.body,
            content_type=request.content_type,
        )
    except (RefusedError, LinkError) as error:
        if not client.sent:
            raise
        raise LinkError(
            f"{error}; it may have been carried out, so it is not sent again by itself"
        ) from None
