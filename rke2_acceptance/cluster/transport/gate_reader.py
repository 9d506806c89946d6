"""Sends what a gate reads through `host` and `kube`, and shares the results within its phase."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from rke2_acceptance.cluster.queries.kube.model import Object, parse_object, parse_unique_list
from rke2_acceptance.cluster.queries.kube.namespaces import NamespaceObject
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.storage import StorageClass
lazy from rke2_acceptance.cluster.queries.requests import HostCommand, Request, Result
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient

type GetGateReader = Callable[[], GateReader | None]
"""Returns the reader of the running gate, or None in a custom check."""

_MODELS: Final[tuple[type[Object], ...]] = (
    NamespaceObject,
    PodObject,
    RegisteredNode,
    StorageClass,
)
_READ_AHEAD_HOSTS: Final = 32
_READ_AHEAD_MAX_AGE: Final = timedelta(seconds=5)


class GateReader:
    """Reads for one gate, with the same use of the cache as a query's `polling()`.

    The first read of a request takes the result that the phase already has, so that no fact is
    read twice and an unreachable host is not tried again. Every further read is sent.
    `read_ahead` works only among `hosts`, which are in the order in which the gate visits them.
    """

    def __init__(self, client: RemoteClient, hosts: Sequence[str] = ()) -> None:
        self._client = client
        self._hosts = hosts
        self._already_read: set[Request] = set()

    def read_ahead(self, request: HostCommand) -> None:
        """Before the first read of a harmless command, also run it on the gate's next hosts.

        An earlier host's test may have waited for minutes, so an old result is discarded.
        """
        if request.host not in self._hosts or request in self._already_read:
            return
        cached = self._client.get_cached(request)
        if cached is None:
            start = self._hosts.index(request.host) + 1
            self._client.read_ahead(request, self._hosts[start : start + _READ_AHEAD_HOSTS])
        elif datetime.now(UTC) - cached.at > _READ_AHEAD_MAX_AGE:
            self._client.discard([request])

    def read(self, request: Request) -> Result:
        """Return the result of the request, which becomes evidence."""
        send = self._client.refresh if request in self._already_read else self._client.send
        self._already_read.add(request)
        self._client.inconclusive_requests.pop(request, None)
        return send([request])[request]


def validate_api_response(text: str, client_type: str) -> None:
    """Raise `ParseError` unless the JSON is a complete object of a type such as `V1NodeList`.

    The kubernetes client would read `{}` as a Node without taints, and a gate would pass on that.
    """
    for model in _MODELS:
        if client_type == f"V1{model.kind_name}":
            parse_object(text, model)
        elif client_type == f"V1{model.kind_name}List":
            parse_unique_list(text, model)
