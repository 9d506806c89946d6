"""One host's connection: made when first needed, remembered when it fails, renewed once."""

from __future__ import annotations

import threading
import time
from concurrent.futures import Future
from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.reach.errors import (
    LinkError,
    LinkLostError,
    NotConnectedError,
    RejectedError,
    completed,
    reworded,
)
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.reach.deadline import Deadline
    from rke2_acceptance.reach.ssh.connection import Connection
    from rke2_acceptance.reach.ssh.peer import Peer

_TRIES = 2
_NEVER = float("-inf")


class Link:
    """The one connection to a host, shared by all threads.

    With `insist`, a first attempt that failed at the door is repeated by itself. `say` is told
    what is being waited for.

    At most two attempts are made per batch (see `renew`): the first, and one more after the first
    failed at the door or an established connection was lost. Between two attempts at least
    `backoff` seconds pass, because a rate limit answers a storm with a longer silence. What is
    refused for good (host key, credentials) is never tried again.
    """

    def __init__(
        self,
        peer: Peer,
        dial: Callable[[], Connection],
        *,
        backoff: float,
        insist: bool,
        say: Callable[[str], None],
    ) -> None:
        self.peer = peer
        self._dial = dial
        self._backoff = backoff
        self._insist = insist
        self._say = say
        self._lock = threading.Lock()
        self._attempt: Future[Connection] | None = None
        self._connection: Connection | None = None
        self._failure: LinkError | None = None
        self._tries = _TRIES
        self._last_try = _NEVER
        self._trouble = ""
        self._closed = threading.Event()

    def connection(self, deadline: Deadline) -> Connection:
        """The live connection, made now if there is none.

        Connecting goes on in the background when `deadline` passes, for whoever asks next.

        Raises:
            LinkError: there is none; at once if that is known from before.
        """
        with self._lock:
            if self._connection is not None:
                if self._connection.is_active():
                    return self._connection
                self._bury(self._connection)
            if self._failure is not None:
                raise _again(self._failure)
            attempt = self._attempt or self._start()
        try:
            return attempt.result(deadline.remaining)
        except TimeoutError:
            before = self._trouble and f"before that: {self._trouble}"
            raise LinkError(self.peer.unreachable(f"waited {deadline.limit:g} s", before)) from None
        except LinkError as error:
            raise _again(error) from None

    @property
    def live(self) -> Connection | None:
        """The connection if there is one, without making one."""
        with self._lock:
            return self._connection

    def renew(self) -> None:
        """Allow new attempts for a new batch; they still wait for the back-off."""
        with self._lock:
            if isinstance(self._failure, RejectedError) or self._closed.is_set():
                return
            self._failure = None
            self._tries = _TRIES if self._last_try == _NEVER else 1

    def close(self) -> None:
        """End the connection for good."""
        self._closed.set()
        with self._lock:
            self._failure = LinkError(f"{self.peer}: the connection was closed by this run")
            connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def _bury(self, connection: Connection) -> None:
        self._connection = None
        self._trouble = Finding(str(connection.lost())).seen
        if self._tries <= 0:
            self._failure = LinkError(
                reworded(connection.lost(), after="; it was already renewed once")
            )

    def _start(self) -> Future[Connection]:
        attempt: Future[Connection] = Future()
        self._attempt = attempt
        # Not an executor: its threads are waited for when the interpreter exits.
        threading.Thread(
            target=self._connect, args=(attempt,), name=f"connect {self.peer.name}", daemon=True
        ).start()
        return attempt

    def _connect(self, attempt: Future[Connection]) -> None:
        try:
            connection = self._dial_patiently()
        except LinkError as error:
            self._fail(attempt, error)
        except Exception as error:
            # A thread that just died would leave everybody waiting.
            text = f"{type(error).__name__}: {printable(str(error))}"
            self._fail(attempt, LinkError(f"{self.peer}: connecting failed unexpectedly ({text})"))
        else:
            with self._lock:
                self._attempt = None
                self._connection = connection
            attempt.set_result(connection)
            if self._closed.is_set():
                connection.close()

    def _fail(self, attempt: Future[Connection], error: LinkError) -> None:
        error = type(error)(completed(error, self.peer.name, f"no SSH login on {self.peer.name}"))
        with self._lock:
            self._attempt = None
            # The bastion's connection was lost while this one was made through it: that says
            # nothing about this host.
            if not isinstance(error, LinkLostError) or self._tries <= 0:
                self._failure = error
        attempt.set_exception(error)

    def _dial_patiently(self) -> Connection:
        while True:
            self._pause()
            self._tries -= 1
            try:
                return self._dial()
            except NotConnectedError as error:
                if not self._insist or self._tries <= 0:
                    raise
                self._trouble = Finding(str(error)).seen
            finally:
                self._last_try = time.monotonic()

    def _pause(self) -> None:
        pause = self._last_try + self._backoff - time.monotonic()
        if pause > 0:
            self._say(
                f"waiting {pause:.1f} s before connecting to {self.peer.name} again "
                f"({self._trouble})"
            )
            if self._closed.wait(pause):
                raise LinkError(f"{self.peer}: the connection was closed by this run")


def _again(error: LinkError) -> LinkError:
    """The same error for another thread: one exception must not be raised in two."""
    return type(error)(str(error))
