"""`@observation` of release 0.1, and the helpers with which an observation read its answers."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from functools import partial, wraps
from ipaddress import IPv4Address
from typing import TYPE_CHECKING, Any, TypeVar

from rke2_acceptance.cluster.queries import json_models, results
from rke2_acceptance.cluster.queries.host import clocks, files, units
from rke2_acceptance.cluster.queries.kube import kubectl, objects, pod_exec
from rke2_acceptance.cluster.queries.query import DryRunClient, NotQueried, QueryMethod, by_request
from rke2_acceptance.cluster.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rke2_acceptance.cluster.queries.query import Observer, Query
    from rke2_acceptance.cluster.queries.requests import Request

T = TypeVar("T")


def _no_requests(*_args: Any, **_kwargs: Any) -> Sequence[Request]:
    """Return an empty tuple of requests, whatever the arguments are."""
    return ()


class Observation(QueryMethod[Any, ..., Any]):
    """A query whose requests are declared separately from the method that parses the results."""

    def __init__(
        self,
        first_requests: Callable[..., Sequence[Request]],
        read: Callable[..., Any],
        then: Callable[..., Sequence[Request]] = _no_requests,
    ) -> None:
        @wraps(read)
        def method(observer: Observer, /, *args: Any, **kwargs: Any) -> Query[Any]:
            answers = yield by_request(first_requests(observer.cluster, *args, **kwargs))
            if isinstance(observer.client, DryRunClient):
                # A plan lists the later requests without calling `read`.
                observer.client.expect(then(observer.cluster, *args, **kwargs))
                return NotQueried()
            return read(observer, answers, *args, **kwargs)

        # The batch looks at the parameters, and callers do not pass `answers`.
        observer, _answers, *others = inspect.signature(read).parameters.values()
        vars(method)["__signature__"] = inspect.Signature([observer, *others])
        super().__init__(method)
        self.read, self.then = read, then


def observation(
    requests: Callable[..., Sequence[Request]],
    *,
    then: Callable[..., Sequence[Request]] = _no_requests,
) -> Callable[[Callable[..., Any]], Observation]:
    """Return a decorator that turns a method that parses results into a cluster query.

    This is the decorator of release 0.1. `requests` builds the requests to send, and the method
    receives their results as its `answers` argument. `then` builds the follow-up requests that a
    dry run lists.
    """
    return partial(Observation, requests, then=then)


def _accept_mapping(function: Callable[..., T]) -> Callable[..., T]:
    """Wrap a function of one result so that it also accepts a dict of results and a key."""

    def call(*args: Any, **kwargs: Any) -> T:
        __tracebackhide__ = True
        if "answers" in kwargs:
            args = (kwargs.pop("answers"), *args)
        if not args or not isinstance(args[0], Mapping):
            return function(*args, **kwargs)
        request = kwargs.pop("request") if "request" in kwargs else args[1]
        return function(args[0][request], *args[2:], **kwargs)

    return call


ran = _accept_mapping(results.require_executed)
succeeded = _accept_mapping(results.require_success)
clock_ahead = _accept_mapping(clocks.read_clock_skew)
file_content = _accept_mapping(files.read_file_content)
file_facts = _accept_mapping(files.read_file_stat)
files_found = _accept_mapping(files.read_found_paths)
unit_from = _accept_mapping(units.read_unit)
pod_output = _accept_mapping(pod_exec.read_exec_output)
kubectl_got = _accept_mapping(kubectl.parse_kubectl_result)
api_got = _accept_mapping(objects.parse_response)
api_got_or_absent = _accept_mapping(objects.parse_response_or_none)
api_executed = _accept_mapping(objects.require_exec_result)


def is_number(value: object, what: str) -> int:
    """Return the value if it is an integer, and raise `ParseError` otherwise."""
    if isinstance(value, bool) or not isinstance(value, int):
        raise ParseError(f"{what} is not an integer")
    return value


def is_flag(value: object, what: str) -> bool:
    """Return the value if it is a boolean, and raise `ParseError` otherwise."""
    if not isinstance(value, bool):
        raise ParseError(f"{what} is not true or false")
    return value


def is_texts(value: object, what: str) -> tuple[str, ...]:
    """Return the value if it is an array of strings, and raise `ParseError` otherwise."""
    return tuple(
        json_models.require_text(item, what) for item in json_models.require_array(value, what)
    )


def is_ipv4(value: object, what: str) -> IPv4Address:
    """Return the value as an IPv4 address, or raise `ParseError`."""
    try:
        return IPv4Address(json_models.require_text(value, what))
    except ValueError:
        raise ParseError(f"{what} is not an IPv4 address") from None
