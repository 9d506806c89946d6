"""The card for servers that form several etcd clusters: what each one holds, and what to do."""

import math
import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Final

from rke2_acceptance.cluster.queries.findings import declare_steps
from rke2_acceptance.cluster.queries.kube.kubectl import (
    build_kubectl_get,
    parse_kubectl_result,
    parse_list_items,
)
from rke2_acceptance.cluster.queries.query import or_unknown, run_query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_success,
)
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import format_count, format_first_names, sanitize
from rke2_acceptance.components.etcd.clusters import EtcdClusters
from rke2_acceptance.components.etcd.members import EtcdMetrics
from rke2_acceptance.components.etcd.status import EtcdStatus
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.nodes.journal import parse_journal
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.components.etcd.clusters import RunningCluster

_MAX_TEXT_LENGTH: Final = 200
_MAX_NAMES: Final = 3
_FOUNDING_COMMAND: Final = (
    "sudo -n journalctl -u rke2-server -n 20000 -o json --all --no-pager --output-fields=MESSAGE"
    " | grep -F 'Starting etcd for new cluster' | tail -n 1"
)
_LAST_WRITE_COMMAND: Final = f"sudo -n stat -c %Y {DATA_DIR}/server/db/etcd/member/snap/db"
_REVISION_METRIC: Final = "etcd_debugging_mvcc_current_revision"


def describe_split(finding: Finding, ctx: Context) -> Finding:
    """Return the finding with each cluster's contents, and with the steps that end the split."""
    clusters = ctx.query(EtcdClusters).running()
    if len(clusters) < 2:
        return finding

    def query_details() -> Query[list[str]]:
        contents, progress, lines = yield (
            [_query_contents(ctx, running) for running in clusters],
            [_query_progress(ctx, running) for running in clusters],
            [
                or_unknown(_query_founding_line(ctx, server))
                for running in clusters
                for server in running.servers
            ],
        )
        summaries = map("; ".join, zip(contents, progress, strict=True))
        return [*summaries, *(line for line in lines if isinstance(line, str) and line)]

    return finding.copy_with(
        details=tuple(run_query(ctx.client, query_details())),
        diagnose=(),
        fix=declare_steps(Effect.HARMLESS, *_list_steps(ctx, clusters)),
    )


def _list_steps(ctx: Context, clusters: Sequence[RunningCluster]) -> Iterator[str]:
    """Yield the steps, none of which changes a cluster."""
    yield "Change nothing yet. Take a snapshot of each cluster, and copy it off its server."
    for running in clusters:
        server = running.servers[0]
        if running.member_list:
            yield ctx.query(Installation).format_command(server, "etcd-snapshot save")
        else:
            yield f"If RKE2 is stopped on {server.name}, copy its server/db instead."
    yield (
        "Choose the cluster that has your data. A newly founded one is healthy, but empty, and has "
        "a low revision. A running cluster writes all the time, so a recent write proves little."
    )
    yield (
        'Then follow "Two etcd clusters" in docs/troubleshooting.md, which stops the servers of '
        "the other cluster and lets them join the one that you keep."
    )


def _query_contents(ctx: Context, running: RunningCluster) -> Query[str]:
    """Return a line with the cluster's servers, and with what tells an empty cluster apart."""
    servers = ", ".join(server.name for server in running.servers)
    if running.member_list is None:
        return f"{servers}: another cluster, whose API does not answer"
    clusters = ctx.query(EtcdClusters)
    nodes, namespaces = yield (
        or_unknown(clusters.node_names.subquery(running)),
        or_unknown(_query_namespace_count(ctx, clusters.find_api_server(running))),
    )
    parts = [
        f"{servers}: cluster {running.member_list.cluster_id:x}",
        format_count(len(running.members), "member"),
    ]
    if not isinstance(namespaces, Unknown):
        parts.append(format_count(namespaces, "namespace"))
    if isinstance(nodes, Unknown):
        parts.append("its Nodes could not be read")
    else:
        names = sanitize(format_first_names(nodes, _MAX_NAMES), _MAX_TEXT_LENGTH)
        parts.append(format_count(len(nodes), "Node") + (f" ({names})" if nodes else ""))
    return ", ".join(parts)


def _query_progress(ctx: Context, running: RunningCluster) -> Query[str]:
    """Return the cluster's revision, and when its first server last wrote to its database."""
    revision, written_at = yield (
        or_unknown(_query_revision(ctx, running)),
        or_unknown(_query_last_write(ctx, running.servers[0])),
    )
    number = "unknown" if isinstance(revision, Unknown) or not revision else f"{revision:,}"
    time = "unknown" if isinstance(written_at, Unknown) else f"{written_at:%Y-%m-%d %H:%M:%S}Z"
    return f"revision {number}, last write {time}"


def _query_revision(ctx: Context, running: RunningCluster) -> Query[int]:
    """Return the cluster's revision, or 0 if it reports none."""
    server = running.servers[0]
    if running.member_list is None:
        # etcdctl needs the server's API.
        metrics = yield ctx.query(EtcdMetrics).metrics.subquery(server)
        revision = metrics.count(_REVISION_METRIC)
        return int(revision) if math.isfinite(revision) else 0
    view = yield ctx.query(EtcdStatus).via_node.subquery(server)
    # After a reset, a server's list can still name members that now belong to the other cluster.
    revisions: dict[str, int] = {
        view.find_server_name(status.endpoint, ctx.cluster): status.revision
        for status in view.statuses
    }
    return revisions.get(server.name, 0)


def _query_last_write(ctx: Context, server: Node) -> Query[datetime]:
    """Return when the server's database file was last modified, by that server's clock."""
    result = yield HostCommand(server.name, _LAST_WRITE_COMMAND, ctx.limits.command)
    return parse_stdout(require_success(result), _parse_unix_time)


def _parse_unix_time(text: str) -> datetime:
    """Parse a number of seconds since 1970."""
    if not re.fullmatch(r"[0-9]{1,10}", text.strip()):
        raise ParseError("it is not a time in seconds")
    return datetime.fromtimestamp(int(text), UTC)


def _query_namespace_count(ctx: Context, server: Node) -> Query[int]:
    """Return how many namespaces the server's own API lists."""
    result = yield build_kubectl_get(ctx.cluster, "namespaces", server.name)
    return len(parse_kubectl_result(result, parse_list_items))


def _query_founding_line(ctx: Context, server: Node) -> Query[str]:
    """Return the line with which the server last founded a cluster, if its journal has one."""
    result = yield HostCommand(
        server.name, _FOUNDING_COMMAND, ctx.limits.command, secret=True, is_log=True
    )
    entries = parse_stdout(require_success(result), parse_journal, quote=False)
    if not entries:
        return ""
    return f"journal of {server.name}: {sanitize(entries[-1].text or '', _MAX_TEXT_LENGTH)}"
