"""Asking the Kubernetes API with either credential: cp01's rke2.yaml, the bastion's kubeconfig."""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.requests import (
    ApiGet,
    HostCommand,
    KubeChange,
    KubeExec,
    Refusal,
    Response,
    Silence,
    line_of,
)
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.reach.deadline import Deadline, Stopwatch
from rke2_acceptance.reach.errors import (
    LinkError,
    RefusedError,
    SilentError,
    TooMuchError,
    UntrustedError,
    completed,
    detailed,
)
from rke2_acceptance.reach.kube import config, kubeconfig, pages
from rke2_acceptance.reach.kube.client import Client, Reply
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Answer, KubeRequest, Output
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.reach.kube.kubeconfig import AdminCertificate
    from rke2_acceptance.reach.ssh.bastion import BastionLink

_CHECK: Final = f"check the VIP and the API: {COMMAND.gates} --gate=C.2,C.3"
_RAISE: Final = "raise `limits: read_cap_bytes` in the inventory"
_WHOSE: Final = "is that file of another cluster, or older than the restore? See E.0, C.2, C.3"


class Credential:
    """An administrator's certificate on a host: read when first needed, once, failures too.

    Attributes:
        read: the answer that held it, with its content; None as long as there is none.
        where: `host:path`, once it is in use.
    """

    def __init__(
        self,
        bastion: BastionLink,
        ask: Callable[[], Output],
        parse: Callable[[Output], AdminCertificate],
    ) -> None:
        self.read: Output | None = None
        self.where = ""
        self._bastion, self._ask, self._parse = bastion, ask, parse
        self._turn = threading.RLock()
        self._loaded: tuple[AdminCertificate, ssl.SSLContext] | None = None
        self._failure = ""

    def output(self) -> Output:
        """The file as it was read, usable or not."""
        with self._turn:
            self.read = self.read or self._ask()
            return self.read

    def context(self) -> ssl.SSLContext:
        """What speaks TLS with it; `LinkError` if it cannot be had or no server would accept it."""
        with self._turn:
            if self._failure:
                raise LinkError(self._failure)
            interruptions = self._bastion.interruptions
            try:
                if self._loaded is None:
                    admin = self._parse(self.output())
                    self._loaded, self.where = (admin, admin.context()), admin.where
                admin, context = self._loaded
                admin.require_current()
            except LinkError as error:
                why = str(error)
                if self.read:
                    host = self.read.request.host
                    why = completed(error, host, f"the kubeconfig on {host} cannot be used")
                # What Ctrl-C ended says nothing of the file: recovery reads it again.
                if self._bastion.interruptions == interruptions:
                    self._failure = why
                raise LinkError(why) from None
            return context

    def retry(self) -> None:
        """Read it again next time if it could not be had or used."""
        with self._turn:
            if self._failure:
                self.reread()

    def reread(self) -> None:
        """Read it again next time, whatever it was."""
        with self._turn:
            self.read, self._loaded, self._failure = None, None, ""


class KubeLink:
    """Answers requests to the API; safe for threads. `learn` is told the keys, to redact them.

    Attributes:
        rke2_yaml: for an `ApiGet`, which has a connection of its own to any address.
        kubeconfig: for a `KubeRequest`, which goes to the VIP over kept connections.
        reading: the command that reads the kubeconfig; None if the inventory names none.
    """

    def __init__(
        self, cluster: Cluster, bastion: BastionLink, learn: Callable[[str], object]
    ) -> None:
        self.reading = config.reading(cluster)
        self.rke2_yaml = Credential(bastion, self._ask_rke2_yaml, self._parse_rke2_yaml)
        self.kubeconfig = Credential(bastion, self._ask_kubeconfig, self._parse_kubeconfig)
        self._cluster, self._bastion, self._learn = cluster, bastion, learn
        self._vip, self._port = str(cluster.network.vip), cluster.network.api_port
        self._slots = threading.Semaphore(cluster.limits.parallel_commands)
        self._clients: dict[ssl.SSLContext, Client] = {}

    def answer(self, request: ApiGet | KubeRequest, interruptions: int) -> Answer:
        """Ask. Reading the credential and waiting for a turn are not counted in the limit.

        Raises:
            LinkError: it was not asked: there is no usable credential, or the run was interrupted
                since `interruptions` was counted.
        """
        if isinstance(request, ApiGet):
            context = self.rke2_yaml.context()
            return self._once(Client(self._bastion, request.address, self._port, context), request)
        patience = Deadline(request.limit)
        while True:
            client = self._at_vip(self.kubeconfig.context())
            with self._slots:
                if self._bastion.interruptions != interruptions:
                    raise LinkError("not asked: the run was interrupted")
                answer = self._once(client, request)
            # An API that starts or is crowded has done nothing, and asks for a second's patience.
            crowded = isinstance(answer, Response) and answer.status == HTTPStatus.TOO_MANY_REQUESTS
            if not crowded or patience.remaining < 1 or "/eviction" in line_of(request):
                return answer
            time.sleep(min(1.0, request.limit / 10))

    def forget(self) -> None:
        """Make new connections, for the VIP may have moved; read again what could not be used."""
        self.rke2_yaml.retry()
        self.kubeconfig.retry()
        for client in list(self._clients.values()):
            client.drop()

    def interrupt(self) -> None:
        """End what is being asked."""
        for client in list(self._clients.values()):
            client.close()

    def _at_vip(self, context: ssl.SSLContext) -> Client:
        keep = self._cluster.limits.parallel_commands
        return self._clients.setdefault(
            context, Client(self._bastion, self._vip, self._port, context, keep)
        )

    def _once(self, client: Client, request: ApiGet | KubeRequest) -> Answer:
        watch = Stopwatch()
        try:
            return self._send(client, request, watch)
        except (RefusedError, LinkError) as error:
            client.drop()
            kind = Refusal if isinstance(error, RefusedError) else Silence
            return kind(request, self._why(request, error), *watch.read())

    def _send(self, client: Client, request: ApiGet | KubeRequest, watch: Stopwatch) -> Answer:
        deadline, cap = Deadline(request.limit), self._cluster.limits.read_cap_bytes
        if isinstance(request, KubeExec):
            # Imported when the first program is run.
            from rke2_acceptance.reach.kube import program  # noqa: PLC0415

            with client.wire(deadline, cap) as wire:
                execution = program.run(wire, config.server(self._cluster), request, cap)
            if isinstance(execution, program.Execution):
                return execution.answer(request, watch)
            found = Reply(*execution)
        elif isinstance(request, ApiGet):
            found = client.check(request.path, deadline)
        elif isinstance(request, KubeChange):
            found = client.change(request, deadline, cap)
        elif request.headers is not None:
            found = client.get(request.path, deadline, cap, request.headers)
        else:
            slim = request.slim

            def page(path: str, room: int) -> tuple[int, bytes]:
                return client.get(path, Deadline(request.limit) if slim else deadline, room)[:2]

            found = Reply(*pages.whole(page, request.path, cap, slim=slim))
        return Response(request, found.status, found.body, *watch.read(), found.headers)

    def _why(self, request: ApiGet | KubeRequest, error: Exception) -> Finding:
        address = request.address if isinstance(request, ApiGet) else self._vip
        line = f"GET {request.path}" if isinstance(request, ApiGet) else printable(line_of(request))
        asked = f"{line}, asked from {self._cluster.bastion.name}"
        why = detailed(error, asked, before=f"{address}:{self._port}: ")
        if not (why.look or isinstance(request, ApiGet)):
            why = Finding(why, look=_RAISE if isinstance(error, TooMuchError) else _CHECK)
            if isinstance(error, UntrustedError):
                trusted = f"trusted is the CA in {self.kubeconfig.where}"
                why = Finding(why, rows=[asked, trusted], look=_WHOSE)
        # A program that takes its time says nothing of the API.
        silent = isinstance(error, SilentError) and not isinstance(request, KubeExec)
        return completed(why, address, f"the API at {address} does not answer" if silent else "")

    def _ask_rke2_yaml(self) -> Output:
        host, limit = self._cluster.first_control_plane.name, self._cluster.limits.command
        return self._bastion.host(host).run(HostCommand(host, kubeconfig.READ, limit, secret=True))

    def _parse_rke2_yaml(self, output: Output) -> AdminCertificate:
        host, user = output.request.host, self._cluster.bastion.user
        if output.rc != 0:
            seen = f"{kubeconfig.PATH} cannot be read"
            look = f"on {host}: sudo -n ls -l {kubeconfig.PATH}"
            if "a password is required" in output.complaint:
                seen, look = "sudo wants a password", f"give {user} its NOPASSWD rule back"
            said = f"`{kubeconfig.READ}` ended with {output.rc}: {printable(output.complaint)}"
            raise LinkError(seen, said, where=host, look=look, cause=f"{host}: {seen}")
        admin = kubeconfig.AdminCertificate.parse(output.stdout, host)
        self._learn(admin.key)
        return admin

    def _ask_kubeconfig(self) -> Output:
        host = self._cluster.bastion.name
        if self.reading is None:
            seen = f"the inventory does not say where the kubeconfig lies on {host}"
            raise LinkError(seen, where=host, look=f"set `operations: {config.NAME}`", cause=seen)
        output = self._bastion.host(host).run(self.reading)
        with suppress(LinkError):
            self._learn(config.Kubeconfig.parse(output).admin.key)
        return output

    def _parse_kubeconfig(self, output: Output) -> AdminCertificate:
        found = config.Kubeconfig.parse(output)
        found.require_usable(config.server(self._cluster))
        return found.admin
