"""Checks the API servers' metrics for requests to APIs that the target version removes."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.api import build_local_readyz_command
from rke2_acceptance.inventory.text import format_age
from rke2_acceptance.queries.findings import Finding, Fix, combine_findings
from rke2_acceptance.queries.host.clocks import build_clock_request, read_clock_skew
from rke2_acceptance.queries.query import or_unknown
from rke2_acceptance.queries.results import ParseError, Unknown, parse_stdout, require_success
from rke2_acceptance.roll_checks.before.versions import get_target

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext

_DEPRECATED: Final = "apiserver_requested_deprecated_apis"
_START_TIME: Final = "process_start_time_seconds"
_START_SAMPLE: Final = re.compile(rf"(?m)^{_START_TIME} (\d{{1,11}}(?:\.\d+)?(?:e\+0?\d)?)$")
_LABEL: Final = re.compile(r'(\w+)="([\w.-]{0,253})"', re.ASCII)


@dataclass(frozen=True, slots=True)
class ApiMetrics:
    """What one API server has recorded since it started.

    Attributes:
        started: When it started, in epoch seconds.
        removals: The release that removes each deprecated API that was requested, by the API's
            name, such as `flowschemas.v1beta3.flowcontrol.apiserver.k8s.io`.
    """

    started: float
    removals: dict[str, tuple[int, int]]


def parse_api_metrics(text: str) -> ApiMetrics:
    """Parse the two metrics. The start time comes later, so it shows that nothing was cut off."""
    if (start := _START_SAMPLE.search(text)) is None:
        raise ParseError(f"there is no {_START_TIME}")
    removals = {}
    for sample in re.findall(rf"(?m)^{_DEPRECATED}\{{(.*)\}} [1-9]", text):
        labels = dict(_LABEL.findall(sample))
        if release := re.fullmatch(r"(\d{1,4})\.(\d{1,4})", labels.get("removed_release", "")):
            name = ".".join(filter(None, map(labels.get, ("resource", "version", "group"))))
            removals[name] = int(release[1]), int(release[2])
    return ApiMetrics(float(start[1]), removals)


def read_api_metrics(cluster: Cluster, node: Node) -> Query[tuple[ApiMetrics, float]]:
    """Return a server's metrics, with the start time on the workstation's clock, and its uptime."""
    path = f"/metrics | grep -E '^({_DEPRECATED}|{_START_TIME})'"
    result, clock = yield (
        build_local_readyz_command(cluster, node.name, path),
        build_clock_request(cluster, node.name),
    )
    metrics = parse_stdout(require_success(result), parse_api_metrics)
    started = metrics.started - read_clock_skew(clock).ahead
    return replace(metrics, started=started), max(0, result.at.timestamp() - started)


def check_removed_apis(roll: RollContext) -> Query[Findings]:
    """Return a finding for each API that the target removes and that a client has requested."""
    cluster, target = roll.cluster, get_target(roll)
    results = yield {
        node.name: or_unknown(read_api_metrics(cluster, node)) for node in cluster.api_servers
    }
    uptimes, unknown, users = {}, [], dict[tuple[str, tuple[int, int]], list[str]]()
    for name, result in results.items():
        if isinstance(result, Unknown):
            unknown.append(result.reason)
            continue
        metrics, uptime = result
        uptimes[name] = format_age(uptime)
        for api, release in metrics.removals.items():
            if release <= (target.major, target.minor):
                users.setdefault((api, release), []).append(name)
    roll.facts["api_server_uptimes"] = uptimes
    if uptimes:
        periods = ", ".join(f"{name} {uptime}" for name, uptime in uptimes.items())
        roll.note(f"Requests for removed APIs are known only since each server's start: {periods}.")
    hint = Fix(
        "move its clients to a newer API version; an audit log marks them with k8s.io/deprecated\n"
        "a server reports the request until it restarts, so accept this once they have moved"
    )
    findings = (
        Finding(
            f"{api} is in use, and Kubernetes {major}.{minor} removes it",
            where=api,
            details=[f"requested on {name} in its uptime of {uptimes[name]}" for name in names],
            hint=hint,
        )
        for (api, (major, minor)), names in users.items()
    )
    return combine_findings(roll.drop_accepted(findings), unknown)
