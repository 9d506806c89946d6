"""Asking many things at once through the bastion."""

from __future__ import annotations

import contextlib
import queue
import threading
from collections import deque
from dataclasses import replace
from itertools import zip_longest
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.requests import (
    KUBERNETES,
    WORKSTATION,
    ApiGet,
    CommandResult,
    ConnectionRejected,
    HostCommand,
    NoResponse,
    TcpConnected,
    TcpProbe,
    is_secret,
)
from rke2_acceptance.transport import workstation
from rke2_acceptance.transport.bundles import bundle_commands, can_bundle, split_bundle_result
from rke2_acceptance.transport.deadline import Stopwatch
from rke2_acceptance.transport.errors import (
    ChannelRefusedError,
    TransportError,
    build_error_finding,
)
from rke2_acceptance.transport.kube.api_transport import KubeTransport
from rke2_acceptance.transport.ssh.channel import LOGIN_NOISE_WARNING
from rke2_acceptance.transport.streaming import stream_command, wait_for_queue_item
from rke2_acceptance.transport.text import do_nothing

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from datetime import datetime

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Request, Result
    from rke2_acceptance.transport.ssh.bastion import BastionTransport


_MAX_THREADS = 48
"""So many hosts at most are dialled at once; the limit of each begins with its turn."""


class RemoteClient:
    """The `Client` of real hosts.

    Answers are remembered until `clear_cache`, silences too; secret ones only until the gate that used
    them is over, and what `pop_evidence` hands out for evidence has their content replaced.

    `progress` is told in a few words what is going on, from several threads; `register_secret` is told key
    material that must be redacted wherever it appears. Drills have it `quiet`.
    """

    def __init__(
        self,
        cluster: Cluster,
        bastion: BastionTransport,
        *,
        progress: Callable[[str], object] = do_nothing,
        register_secret: Callable[[str], object] = do_nothing,
    ) -> None:
        self.cluster, self.bastion, bastion.show_progress = cluster, bastion, progress
        self.quiet = False
        self._kube = KubeTransport(cluster, bastion, register_secret)
        self._cache: dict[Request, Result] = {}
        self._evidence: dict[tuple[Request, datetime], Result] = {}
        self.inconclusive_requests: dict[Request, str] = {}
        self._hosts_with_login_noise: set[str] = set()

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Answer each request, from this batch or by asking now, all missing ones at once.

        Ctrl-C ends the commands that run and leaves the connections usable.
        """
        missing = [request for request in dict.fromkeys(requests) if request not in self._cache]
        if missing:
            place, *others = dict.fromkeys(map(_get_destination, missing))
            if not self.quiet:
                self.bastion.show_progress(
                    f"asking {place}" + (f" and {len(others)} more" if others else "")
                )
            self._cache.update(self._send_in_parallel(missing))
        answers = {request: self._cache[request] for request in requests}
        for request, answer in answers.items():
            if first := self._get_credential_result(request):
                self.record_evidence(first)
            self.record_evidence(answer)
        return answers

    def prefetch(self, requests: Sequence[Request]) -> None:
        """Fill the batch, with one command a host for all that is short."""
        short: dict[str, list[HostCommand]] = {}
        apart = []
        for each in dict.fromkeys(requests):
            if isinstance(each, HostCommand) and can_bundle(each):
                short.setdefault(each.host, []).append(each)
            else:
                apart.append(each)
        bundles = {bundle_commands(each): each for each in short.values()}
        self._cache.update(self._send_in_parallel([*apart, *bundles]))
        for whole, parts in bundles.items():
            self._cache |= split_bundle_result(self._cache.pop(whole), parts)

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Forget what is known of these requests and ask them again."""
        for request in requests:
            self._cache.pop(request, None)
        self._kube.kubeconfig.invalidate_if_failed()
        if self._kube.kubeconfig_request in requests:
            self._kube.kubeconfig.invalidate()
        self.bastion.allow_reconnect(set(map(_get_destination, requests)))
        return self.send(requests)

    def send_uncached(self, request: Request) -> Result:
        """Ask now, past the batch, for `host` and `kube`; safe for threads. It is not noted."""
        self.inconclusive_requests.pop(request, None)
        self._kube.kubeconfig.invalidate_if_failed()
        self.bastion.allow_reconnect({_get_destination(request)})
        return dict(self._send_in_parallel([request]))[request]

    def record_inconclusive(self, request: Request, reason: str) -> InconclusiveError:
        """What to raise for it; a test that catches that still owes the answer (`unanswered`)."""
        self.inconclusive_requests[request] = reason
        return InconclusiveError(reason)

    def stream(self, request: HostCommand, on_line: Callable[[str | None], None]) -> Result:
        """Send one long command past the batch; tell each line as it comes, None in a pause."""
        self.bastion.load_credentials()
        answer = stream_command(self.bastion, request, on_line)
        self.record_evidence(answer)
        return answer

    def record_evidence(self, result: Result) -> None:
        """Count an answer as evidence; those got through testinfra come in here."""
        if isinstance(result, CommandResult) and result.request.secret:
            kept = f"({len(result.stdout)} bytes of secret output, kept in memory only)"
            result = replace(result, stdout=kept.encode())
        self._evidence.setdefault((result.request, result.at), result)

    def pop_evidence(self) -> list[Result]:
        """The answers used since the last call, in order of first use."""
        used, self._evidence = self._evidence, {}
        self.inconclusive_requests.clear()
        for request, _ in used:
            if is_secret(request):
                self._cache.pop(request, None)
        return list(used.values())

    def list_login_noise_warnings(self) -> list[str]:
        """A sentence about hosts whose login shell speaks unasked, if there are any."""
        names = sorted(self._hosts_with_login_noise)
        hosts = ", ".join(names[:3]) + (f" and {len(names) - 3} more" if names[3:] else "")
        return [f"{hosts}: {LOGIN_NOISE_WARNING}"] if names else []

    def get_api_ssl_context(self) -> ssl.SSLContext:
        """What speaks TLS with the API as its administrator, for streams that are kept open."""
        return self._kube.rke2_yaml.get_ssl_context()

    def clear_cache(self) -> None:
        """Drop the batch, and let hosts that failed be tried again."""
        self._cache.clear()
        self._kube.reset_connections()
        self.bastion.allow_reconnect()

    def close(self) -> None:
        """End every connection."""
        self.bastion.close()

    def _send_in_parallel(self, requests: Sequence[Request]) -> Iterator[tuple[Request, Result]]:
        self.bastion.load_credentials()
        results: queue.SimpleQueue[tuple[Request, Result | Exception]] = queue.SimpleQueue()
        interruptions = self.bastion.interruptions
        by_host: dict[str, list[Request]] = {}
        for request in requests:
            by_host.setdefault(_get_destination(request), []).append(request)
        # Host by host in turn: a silent one must not take up every thread.
        waiting = deque(each for row in zip_longest(*by_host.values()) for each in row if each)

        def work() -> None:
            with contextlib.suppress(IndexError):
                while request := waiting.popleft():
                    try:
                        results.put((request, self._send_one(request, interruptions)))
                    except Exception as error:
                        # Handed to the caller, who waits for it.
                        results.put((request, error))

        try:
            for _ in requests[:_MAX_THREADS]:
                # Not an executor: its threads are waited for when the interpreter exits.
                threading.Thread(target=work, name="asking", daemon=True).start()
            answers = [wait_for_queue_item(results) for _ in requests]
        except BaseException:
            waiting.clear()
            self.bastion.interrupt()
            self._kube.interrupt()
            raise
        for request, answer in answers:
            if isinstance(answer, Exception):
                raise answer
            yield request, answer

    def _send_one(self, request: Request, interruptions: int) -> Result:
        watch = Stopwatch()
        try:
            if request == self._kube.kubeconfig_request:
                return self._kube.kubeconfig.read_file()
            if isinstance(request, HostCommand):
                return self._run_command(request, interruptions)
            if isinstance(request, TcpProbe):
                return self._probe_tcp(request, watch)
            return self._kube.send(request, interruptions)
        except TransportError as error:
            return NoResponse(
                request, build_error_finding(error, _get_destination(request)), *watch.read()
            )

    def _run_command(self, request: HostCommand, interruptions: int) -> CommandResult:
        if request.host == WORKSTATION:
            return workstation.run_local_command(request, self.cluster.limits.read_cap_bytes)
        output = self.bastion.get_host(request.host).run(request, interruptions)
        if output.login_noise:
            self._hosts_with_login_noise.add(request.host)
        return output

    def _probe_tcp(
        self, request: TcpProbe, stopwatch: Stopwatch
    ) -> TcpConnected | ConnectionRejected:
        try:
            self.bastion.open_tunnel(request.address, request.port, request.limit).close()
        except ChannelRefusedError as refusal:
            return ConnectionRejected(request, str(refusal), *stopwatch.read())
        return TcpConnected(request, *stopwatch.read())

    def _get_credential_result(self, request: Request) -> CommandResult | None:
        """The reading of the credential without which it could not have been asked."""
        if isinstance(request, HostCommand | TcpProbe):
            return None
        return (
            self._kube.rke2_yaml if isinstance(request, ApiGet) else self._kube.kubeconfig
        ).file_result


def _get_destination(request: Request) -> str:
    if isinstance(request, HostCommand):
        return request.host
    return request.address if isinstance(request, ApiGet | TcpProbe) else KUBERNETES
