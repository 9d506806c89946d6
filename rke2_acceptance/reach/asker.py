"""Asking many things at once through the bastion."""

from __future__ import annotations

import contextlib
import queue
import threading
from collections import deque
from dataclasses import replace
from itertools import zip_longest
from typing import TYPE_CHECKING

from rke2_acceptance.asking.requests import (
    CONTROLLER,
    KUBERNETES,
    ApiGet,
    HostCommand,
    Opened,
    Output,
    Refusal,
    Silence,
    TcpProbe,
    is_secret,
)
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach import controller
from rke2_acceptance.reach.bundles import bundle, is_short, unbundle
from rke2_acceptance.reach.deadline import Stopwatch
from rke2_acceptance.reach.errors import ChannelRefusedError, LinkError, completed
from rke2_acceptance.reach.following import awaited, follow
from rke2_acceptance.reach.kube.link import KubeLink
from rke2_acceptance.reach.ssh.channel import NOISY
from rke2_acceptance.reach.text import ignore

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from datetime import datetime

    from rke2_acceptance.asking.requests import Answer, Request
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.reach.ssh.bastion import BastionLink


_THREADS = 48
"""So many hosts at most are dialled at once; the limit of each begins with its turn."""


class RemoteAsker:
    """The `Asker` of real hosts.

    Answers are remembered until `forget`, silences too; secret ones only until the gate that used
    them is over, and what `used` hands out for evidence has their content replaced.

    `progress` is told in a few words what is going on, from several threads; `learn` is told key
    material that must be redacted wherever it appears. Drills have it `hushed`.
    """

    def __init__(
        self,
        cluster: Cluster,
        bastion: BastionLink,
        *,
        progress: Callable[[str], object] = ignore,
        learn: Callable[[str], object] = ignore,
    ) -> None:
        self.cluster, self.bastion, bastion.say = cluster, bastion, progress
        self.hushed = False
        self._kube = KubeLink(cluster, bastion, learn)
        self._answers: dict[Request, Answer] = {}
        self._used: dict[tuple[Request, datetime], Answer] = {}
        self.unanswered: dict[Request, str] = {}
        self._noisy: set[str] = set()

    def ask(self, requests: Sequence[Request]) -> Mapping[Request, Answer]:
        """Answer each request, from this batch or by asking now, all missing ones at once.

        Ctrl-C ends the commands that run and leaves the connections usable.
        """
        missing = [request for request in dict.fromkeys(requests) if request not in self._answers]
        if missing:
            place, *others = dict.fromkeys(map(_place, missing))
            if not self.hushed:
                self.bastion.say(f"asking {place}" + (f" and {len(others)} more" if others else ""))
            self._answers.update(self._ask_now(missing))
        answers = {request: self._answers[request] for request in requests}
        for request, answer in answers.items():
            if first := self._stands_on(request):
                self.note(first)
            self.note(answer)
        return answers

    def ask_ahead(self, requests: Sequence[Request]) -> None:
        """Fill the batch, with one command a host for all that is short."""
        short: dict[str, list[HostCommand]] = {}
        apart = []
        for each in dict.fromkeys(requests):
            if isinstance(each, HostCommand) and is_short(each):
                short.setdefault(each.host, []).append(each)
            else:
                apart.append(each)
        bundles = {bundle(each): each for each in short.values()}
        self._answers.update(self._ask_now([*apart, *bundles]))
        for whole, parts in bundles.items():
            self._answers |= unbundle(self._answers.pop(whole), parts)

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Answer]:
        """Forget what is known of these requests and ask them again."""
        for request in requests:
            self._answers.pop(request, None)
        self._kube.kubeconfig.retry()
        if self._kube.reading in requests:
            self._kube.kubeconfig.reread()
        self.bastion.renew(set(map(_place, requests)))
        return self.ask(requests)

    def once(self, request: Request) -> Answer:
        """Ask now, past the batch, for `host` and `kube`; safe for threads. It is not noted."""
        self.unanswered.pop(request, None)
        self._kube.kubeconfig.retry()
        self.bastion.renew({_place(request)})
        return dict(self._ask_now([request]))[request]

    def undecided(self, request: Request, why: str) -> Undecided:
        """What to raise for it; a test that catches that still owes the answer (`unanswered`)."""
        self.unanswered[request] = why
        return Undecided(why)

    def follow(self, request: HostCommand, told: Callable[[str | None], None]) -> Answer:
        """Send one long command past the batch; tell each line as it comes, None in a pause."""
        self.bastion.prepare()
        answer = follow(self.bastion, request, told)
        self.note(answer)
        return answer

    def note(self, answer: Answer) -> None:
        """Count an answer as evidence; those got through testinfra come in here."""
        if isinstance(answer, Output) and answer.request.secret:
            kept = f"({len(answer.stdout)} bytes of secret output, kept in memory only)"
            answer = replace(answer, stdout=kept.encode())
        self._used.setdefault((answer.request, answer.at), answer)

    def used(self) -> list[Answer]:
        """The answers used since the last call, in order of first use."""
        used, self._used = self._used, {}
        self.unanswered.clear()
        for request, _ in used:
            if is_secret(request):
                self._answers.pop(request, None)
        return list(used.values())

    def noise(self) -> list[str]:
        """A sentence about hosts whose login shell speaks unasked, if there are any."""
        names = sorted(self._noisy)
        hosts = ", ".join(names[:3]) + (f" and {len(names) - 3} more" if names[3:] else "")
        return [f"{hosts}: {NOISY}"] if names else []

    def api_context(self) -> ssl.SSLContext:
        """What speaks TLS with the API as its administrator, for streams that are kept open."""
        return self._kube.rke2_yaml.context()

    def forget(self) -> None:
        """Drop the batch, and let hosts that failed be tried again."""
        self._answers.clear()
        self._kube.forget()
        self.bastion.renew()

    def close(self) -> None:
        """End every connection."""
        self.bastion.close()

    def _ask_now(self, requests: Sequence[Request]) -> Iterator[tuple[Request, Answer]]:
        self.bastion.prepare()
        results: queue.SimpleQueue[tuple[Request, Answer | Exception]] = queue.SimpleQueue()
        interruptions = self.bastion.interruptions
        by_host: dict[str, list[Request]] = {}
        for request in requests:
            by_host.setdefault(_place(request), []).append(request)
        # Host by host in turn: a silent one must not take up every thread.
        waiting = deque(each for row in zip_longest(*by_host.values()) for each in row if each)

        def work() -> None:
            with contextlib.suppress(IndexError):
                while request := waiting.popleft():
                    try:
                        results.put((request, self._answer(request, interruptions)))
                    except Exception as error:
                        # Handed to the caller, who waits for it.
                        results.put((request, error))

        try:
            for _ in requests[:_THREADS]:
                # Not an executor: its threads are waited for when the interpreter exits.
                threading.Thread(target=work, name="asking", daemon=True).start()
            answers = [awaited(results) for _ in requests]
        except BaseException:
            waiting.clear()
            self.bastion.interrupt()
            self._kube.interrupt()
            raise
        for request, answer in answers:
            if isinstance(answer, Exception):
                raise answer
            yield request, answer

    def _answer(self, request: Request, interruptions: int) -> Answer:
        watch = Stopwatch()
        try:
            if request == self._kube.reading:
                return self._kube.kubeconfig.output()
            if isinstance(request, HostCommand):
                return self._run(request, interruptions)
            if isinstance(request, TcpProbe):
                return self._probe(request, watch)
            return self._kube.answer(request, interruptions)
        except LinkError as error:
            return Silence(request, completed(error, _place(request)), *watch.read())

    def _run(self, request: HostCommand, interruptions: int) -> Output:
        if request.host == CONTROLLER:
            return controller.run(request, self.cluster.limits.read_cap_bytes)
        output = self.bastion.host(request.host).run(request, interruptions)
        if output.login_noise:
            self._noisy.add(request.host)
        return output

    def _probe(self, request: TcpProbe, watch: Stopwatch) -> Opened | Refusal:
        try:
            self.bastion.channel(request.address, request.port, request.limit).close()
        except ChannelRefusedError as refusal:
            return Refusal(request, str(refusal), *watch.read())
        return Opened(request, *watch.read())

    def _stands_on(self, request: Request) -> Output | None:
        """The reading of the credential without which it could not have been asked."""
        if isinstance(request, HostCommand | TcpProbe):
            return None
        return (self._kube.rke2_yaml if isinstance(request, ApiGet) else self._kube.kubeconfig).read


def _place(request: Request) -> str:
    if isinstance(request, HostCommand):
        return request.host
    return request.address if isinstance(request, ApiGet | TcpProbe) else KUBERNETES
