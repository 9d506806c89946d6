"""Reads the nodes' clocks, and queries kubelets through the API server."""

from collections.abc import Collection, Iterator
from datetime import datetime
from urllib.parse import quote

from rke2_acceptance.cluster.queries.host import clocks
from rke2_acceptance.cluster.queries.host.clocks import parse_skew
from rke2_acceptance.cluster.queries.kube.lists import get_nodes
from rke2_acceptance.cluster.queries.requests import KubeGet
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.requests import Result


def measure_age(ctx: Context, written: datetime, read_at: datetime, node: str) -> float:
    """Return how many seconds old a timestamp was at least, by the clock of the node that wrote it.

    If that clock cannot be read, the local one is used.
    """
    age = (read_at - written).total_seconds()
    if ctx.cluster.is_api_only or node not in {listed.name for listed in ctx.cluster.nodes}:
        return age
    request = clocks.build_clock_request(ctx.cluster, node)
    skew = parse_skew(ctx.client.send([request])[request])
    return age + skew.ahead - skew.within if skew else age


def query_kubelets(
    ctx: Context, endpoint: str, only: Collection[str] | None = None, metrics: tuple[str, ...] = ()
) -> Iterator[tuple[str, Result]]:
    """Yield the name and the response of each Ready node's kubelet, querying a few at a time."""
    timeout = ctx.limits.kubelet_request
    at_once = max(1, ctx.limits.parallel_kubelets)
    requests = [
        (
            name,
            KubeGet(
                f"/api/v1/nodes/{quote(name, safe='')}/proxy/{endpoint}", timeout, metrics=metrics
            ),
        )
        for name, node in get_nodes(ctx).items()
        if node.is_ready and (only is None or name in only)
    ]
    for start in range(0, len(requests), at_once):
        group = requests[start : start + at_once]
        results = ctx.client.send([request for _, request in group])
        yield from ((name, results[request]) for name, request in group)
