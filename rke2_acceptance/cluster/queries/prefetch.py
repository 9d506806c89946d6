"""Sends the requests of many checks together, so that each check then finds them in the cache.

The checks are run speculatively: they get the cached results, and a placeholder for each request
that has not been sent. The missing requests are then sent in one round, and the checks that missed
any are run again. A check therefore never has to list its requests.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, NoReturn, Protocol, cast

from rke2_acceptance.cluster.queries.requests import (
    Client,
    HostCommand,
    KubeChange,
    NoResponse,
    is_short_lived,
)
lazy from rke2_acceptance.cluster.queries.requests import Request, Result

type SpeculativeCheck = Callable[[Client], object]
"""A built-in, read-only check that uses this client and keeps nothing that it learns."""

# A check whose requests differ on every run must not repeat forever. It sends the rest itself.
_MAX_ROUNDS: Final = 12


class BatchClient(Client, Protocol):
    """A client whose cache can be filled in advance."""

    def prefetch(self, requests: Sequence[Request]) -> None:
        """Send the requests that are not cached, without making their results evidence."""

    def get_cached(self, request: Request) -> Result | None:
        """Return the cached result of the request, without making it evidence."""

    def discard(self, requests: Sequence[Request]) -> None:
        """Discard the cached results of the requests."""

    def send_uncached(self, request: Request) -> Result:
        """Send a request without keeping its result, either for reuse or as evidence."""

    def download(self, request: HostCommand, on_data: Callable[[bytes], None]) -> Result:
        """Run a command, and pass its output to `on_data` instead of keeping it."""


class SpeculationEndedError(Exception):
    """Ends a speculative run at a point beyond which it must not go, such as a wait."""


def end_speculation(*_arguments: object, **_options: object) -> NoReturn:
    """Stand in for a function that a speculative run must not call."""
    raise SpeculationEndedError


def sample_once[T](observe: Callable[[], T], until: Callable[[T], bool], **_options: object) -> T:
    """Stand in for `wait` in a speculative run, which ends where a real run would pause."""
    sample = observe()
    return sample if until(sample) else end_speculation()


def prefetch(
    client: Client,
    checks: Iterable[SpeculativeCheck],
    *,
    include_secrets: bool = False,
    bundle: bool = True,
) -> datetime:
    """Fill the cache with the results that the checks need, and return when the first arrived.

    The checks must measure ages from that time. A later round can take long if a host hangs, and
    would make a Lease of the first round look stale.

    Args:
        client: A `BatchClient`.
        checks: The checks. Each may be called several times, and its exceptions are ignored,
            because its real run reports them.
        include_secrets: Whether to send requests with secret results too. Otherwise they wait until
            their check runs, so that a secret is in memory only briefly.
        bundle: Whether a host's short commands may be sent as one. They then run in turn and time
            out together. Commands that are not bundled become evidence, like any that are sent.
    """
    batch_client = cast("BatchClient", client)
    send = batch_client.prefetch if bundle else batch_client.send
    pending = list(checks)
    sent: set[Request] = set()
    first_answered: datetime | None = None
    for _ in range(_MAX_ROUNDS):
        missing = [(check, _list_missing(check, batch_client)) for check in pending]
        pending = []
        batch: dict[Request, None] = {}
        for check, requests in missing:
            unsent = [
                request
                for request in requests
                if request not in sent and (include_secrets or not is_short_lived(request))
            ]
            if unsent:
                pending.append(check)
                batch |= dict.fromkeys(unsent)
        if not batch:
            break
        send(list(batch))
        sent.update(batch)
        first_answered = first_answered or datetime.now(UTC)
    return first_answered or datetime.now(UTC)


def list_first_requests(checks: Iterable[SpeculativeCheck]) -> list[Request]:
    """Return the requests that `prefetch` would send in its first round, without any client."""
    requests = (request for check in checks for request in _list_missing(check, None))
    return list(dict.fromkeys(requests))


def _list_missing(check: SpeculativeCheck, client: BatchClient | None) -> list[Request]:
    """Run the check speculatively, and return its requests whose results are not cached."""
    speculative = _SpeculativeClient(client)
    with suppress(Exception):
        check(speculative)
    return list(speculative.missing)


class _SpeculativeClient:
    """A `BatchClient` that answers from another's cache, and collects the requests it lacks."""

    def __init__(self, client: BatchClient | None) -> None:
        self._client = client
        self.missing: dict[Request, None] = {}

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Return the cached results, and a `NoResponse` for each of the others.

        A check carries on after an unreachable host, so one run finds the requests for all hosts.
        """
        if any(isinstance(request, KubeChange) for request in requests):
            end_speculation()
        results: dict[Request, Result] = {}
        for request in requests:
            result = self.get_cached(request)
            if result is None:
                self.missing[request] = None
                result = NoResponse(request, "not sent yet", datetime.now(UTC), 0.0)
            results[request] = result
        return results

    refresh = send

    def prefetch(self, requests: Sequence[Request]) -> None:  # noqa: ARG002
        """End the run, because a check that prefetches by itself does so when it really runs."""
        end_speculation()

    def get_cached(self, request: Request) -> Result | None:
        """Return the result from the real client's cache."""
        return self._client.get_cached(request) if self._client else None

    def discard(self, requests: Sequence[Request]) -> None:
        """Do nothing, because a speculative run must not discard results."""

    def send_uncached(self, request: Request) -> Result:
        """Read a later page of a list, which the reader keeps for the check's real run."""
        return self._client.send_uncached(request) if self._client else end_speculation()

    def download(self, request: HostCommand, on_data: Callable[[bytes], None]) -> Result:  # noqa: ARG002
        """End the run, because a download is not cached."""
        end_speculation()


class RefreshingClient:
    """A `BatchClient` for one attempt of a check: it uses no result from before the attempt."""

    def __init__(self, client: Client) -> None:
        self._client = cast("BatchClient", client)
        self._current: set[Request] = set()

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Return the results, and send each request unless this attempt has already done so."""
        self.discard([request for request in requests if request not in self._current])
        return self._client.send(requests)

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Send the requests again."""
        self.discard(requests)
        return self._client.send(requests)

    def prefetch(self, requests: Sequence[Request]) -> None:
        """Send the requests that this attempt has not sent yet."""
        self.discard([request for request in requests if request not in self._current])
        self._client.prefetch(requests)

    def get_cached(self, request: Request) -> Result | None:
        """Return the result of the request, if it is from this attempt."""
        return self._client.get_cached(request) if request in self._current else None

    def discard(self, requests: Sequence[Request]) -> None:
        """Discard the cached results, so that the next ones are from this attempt."""
        self._client.discard(requests)
        self._current.update(requests)

    def send_uncached(self, request: Request) -> Result:
        """Send a request without keeping its result."""
        return self._client.send_uncached(request)

    def download(self, request: HostCommand, on_data: Callable[[bytes], None]) -> Result:
        """Run a command, and pass its output to `on_data` instead of keeping it."""
        return self._client.download(request, on_data)
