"""Finds RKE2's paths on the nodes for which the inventory does not state them.

A speculative run has no settings yet, so its first round has the request for them next to the
commands with the default paths. Only a node with other paths costs another round trip.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final, cast

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.commands import RKE2
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.requests import HostCommand, NoResponse
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR, replace_paths
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.setting_keys import get_value
from rke2_acceptance.components.nodes.startup import Startup, build_startup_request, parse_settings
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import Client, Request, Result
lazy from rke2_acceptance.components.nodes.startup import UnitSettings

_DEFAULT_PATH: Final = re.compile(rf"{RKE2}|{DATA_DIR}(?![\w-])")
_SAFE_PATH: Final = re.compile(r"/[\w./@+-]+")
"""Other paths, such as those with spaces, are not supported. The default is used instead."""


def query_paths(startup: Startup, node: Node) -> Query[Rke2Paths]:
    """Return the paths in the node's unit and settings, or the defaults if they cannot be read."""
    paths = Rke2Paths()
    try:
        unit, files = yield from startup.sources.subquery(node)
    except InconclusiveError:
        return paths
    if unit.binary.endswith("/bin/rke2") and _SAFE_PATH.fullmatch(unit.binary):
        paths = replace(paths, prefix=unit.binary.removesuffix("/bin/rke2"))
    data_dir = _find_data_dir(node, unit, files).rstrip("/")
    return replace(paths, data_dir=data_dir) if _SAFE_PATH.fullmatch(data_dir) else paths


def _find_data_dir(node: Node, unit: UnitSettings, files: Sequence[PrivateFile]) -> str:
    """Return the value of `data-dir`, even if another line has been broken since RKE2 started."""
    lines = (
        PrivateFile(file.path, line)
        for file in files
        for line in re.findall(rb"(?m)^data-dir:.*", file.data)
    )
    for candidates in (files, lines):
        try:
            return get_value(parse_settings(node, unit, candidates).values, "data-dir")
        except InconclusiveError:
            continue
    return ""


def list_path_lookups(cluster: Cluster, requests: Iterable[Request]) -> list[Request]:
    """Return the requests that find the paths which these requests need."""
    return [build_startup_request(cluster, node) for node in _list_nodes(cluster, requests)]


def _list_nodes(cluster: Cluster, requests: Iterable[Request]) -> list[Node]:
    """Return the nodes whose paths the requests need and the inventory does not state."""
    hosts = set(filter(None, map(_get_host_to_adapt, requests)))
    if not hosts:
        return []
    return [node for node in cluster.nodes if node.name in hosts and not node.paths]


def _get_host_to_adapt(request: Request) -> str:
    """Return the host of a command that has one of RKE2's default paths, or else ""."""
    if isinstance(request, HostCommand) and not request.is_literal:
        return request.host if _DEFAULT_PATH.search(request.command) else ""
    return ""


class LookupClient:
    """A client for lookups, whose cached results do not become every check's evidence."""

    def __init__(self, client: BatchClient, *, may_send: bool) -> None:
        self._client = client
        self._may_send = may_send

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Return the cached results, and send the other requests if that is allowed."""
        cached = {request: self._client.get_cached(request) for request in requests}
        results = {request: result for request, result in cached.items() if result}
        if missing := [request for request in requests if request not in results]:
            if not self._may_send:
                raise InconclusiveError("the node's paths have not been looked up yet")
            results |= self._client.send(missing)
        return results

    refresh = send

    def send_uncached(self, request: Request) -> Result:
        """Send the request for a further page of a list, if that is allowed."""
        if not self._may_send:
            raise InconclusiveError("the rest of the list has not been read")
        return self._client.send_uncached(request)

    def prefetch(self, requests: Sequence[Request]) -> None:
        """Send the requests that are not cached, if that is allowed."""
        if self._may_send:
            self._client.prefetch(requests)

    def get_cached(self, request: Request) -> Result | None:
        """Return the cached result of the request."""
        return self._client.get_cached(request)


class PathLookupClient:
    """A `BatchClient` that puts each node's own paths into a command before passing it on."""

    def __init__(self, cluster: Cluster, client: Client) -> None:
        self._cluster = cluster
        self._client = cast("BatchClient", client)

    def send(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Send the requests, and allow cached results."""
        return self._send_adapted(self._client.send, requests)

    def refresh(self, requests: Sequence[Request]) -> Mapping[Request, Result]:
        """Send the requests, and bypass the cache."""
        if self._list_failed_lookups(requests):
            # A host that is still down then times out once, and not again after the lookup.
            self.discard(requests)
            return self.send(requests)
        return self._send_adapted(self._client.refresh, requests)

    def prefetch(self, requests: Sequence[Request]) -> None:
        """Send the requests that are not cached. They only read, so their paths can be guessed."""
        guessed = list(map(self._adapt_from_cache, requests))
        self._client.prefetch([*list_path_lookups(self._cluster, requests), *guessed])
        adapted = self._adapt(requests, may_send=True)
        if set(adapted.values()) != set(guessed):
            self._client.prefetch(list(adapted.values()))

    def get_cached(self, request: Request) -> Result | None:
        """Return the cached result of the request."""
        return self._client.get_cached(self._adapt_from_cache(request))

    def discard(self, requests: Sequence[Request]) -> None:
        """Discard the cached results of the requests, and let failed lookups be repeated."""
        adapted = map(self._adapt_from_cache, requests)
        self._client.discard([*adapted, *self._list_failed_lookups(requests)])

    def send_uncached(self, request: Request) -> Result:
        """Send a request without keeping its result."""
        return self._client.send_uncached(self._adapt([request], may_send=True)[request])

    def download(self, request: HostCommand, on_data: Callable[[bytes], None]) -> Result:
        """Download a file. Its path was read from the node, so it needs no adapting."""
        return self._client.download(request, on_data)

    def _list_failed_lookups(self, requests: Sequence[Request]) -> list[Request]:
        """Return the lookups for these requests to which the host did not respond."""
        return [
            lookup
            for lookup in list_path_lookups(self._cluster, requests)
            if isinstance(self._client.get_cached(lookup), NoResponse)
        ]

    def _adapt_from_cache(self, request: Request) -> Request:
        """Return the request as it is sent, or unchanged if its node's paths are not known yet."""
        try:
            return self._adapt([request], may_send=False)[request]
        except InconclusiveError:
            return request

    def _adapt(self, requests: Sequence[Request], *, may_send: bool) -> dict[Request, Request]:
        """Return each request as it is sent."""
        startup = Startup(self._cluster, LookupClient(self._client, may_send=may_send))
        nodes = _list_nodes(self._cluster, requests)

        def look_up() -> Query[dict[str, Rke2Paths]]:
            return dict((yield {node.name: query_paths(startup, node) for node in nodes}))

        paths_by_host = run_query(startup.client, look_up())
        adapted = {request: request for request in requests}
        for request in requests:
            paths = paths_by_host.get(_get_host_to_adapt(request), Rke2Paths())
            if isinstance(request, HostCommand) and paths != Rke2Paths():
                adapted[request] = replace(request, command=replace_paths(request.command, paths))
        return adapted

    def _send_adapted(
        self,
        send: Callable[[Sequence[Request]], Mapping[Request, Result]],
        requests: Sequence[Request],
    ) -> Mapping[Request, Result]:
        """Adapt and send the requests, and key the results by the original requests."""
        adapted = self._adapt(requests, may_send=True)
        results = send(list(adapted.values()))
        return {request: results[sent] for request, sent in adapted.items()}
