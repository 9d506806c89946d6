"""Checks that RKE2's charts are installed, by Jobs that ran after the charts last changed.

The first server of an upgrade changes CoreDNS, ingress and the CNI for the whole cluster, so
`workloads.py` checks their pods before a second server goes. The Jobs are checked only once every
server is upgraded.
"""

from collections.abc import Collection, Mapping
from datetime import datetime
from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Level
from rke2_acceptance.cluster.queries.kube.custom_resources import HelmChart
from rke2_acceptance.cluster.queries.kube.lists import get_nodes, get_objects, request_list
from rke2_acceptance.cluster.queries.kube.model import LONG_AGO
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.workloads import HELM_JOB_PREFIX, Job
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import Unknown, excerpt
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_count, sanitize
from rke2_acceptance.components.control_plane.charts import (
    CHART_URL_ANNOTATION,
    NO_RELEASE_MESSAGE,
    PendingChart,
    is_bundled,
    is_disabled,
    list_pending_charts,
)
from rke2_acceptance.components.control_plane.helm_releases import (
    RELEASES_PORTION,
    Releases,
    read_releases,
    request_bundled_releases,
)
from rke2_acceptance.operations.diagnosis.causes import workload_cause
from rke2_acceptance.operations.roll_checks.target import get_target
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.releases import load_releases
from rke2_acceptance.procedures.rolls.rules import list_nodes_in_transition
from rke2_acceptance.procedures.rolls.state import NodeStatus
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

_NGINX_CHART: Final = "rke2-ingress-nginx"
_NGINX_RETIRED_SINCE: Final = (1, 36)
_CHOSEN_BY_SETTING: Final = {
    "ingress-controller": ("ingress-nginx", "traefik"),
    "cni": ("calico", "canal", "cilium", "flannel", "multus"),
    "cloud-provider-name": ("harvester", "rancher-vsphere"),
}
"""RKE2 disables the charts that are named after the values that a setting does not have."""


def note_retired_ingress(roll: RollContext) -> Query[Findings]:
    """Warn if the cluster has RKE2's ingress-nginx, which the target no longer updates.

    The upgrade itself is safe, so this is a note, which even `--fail-on=warning` ignores.
    """
    target = get_target(roll)
    if (target.major, target.minor) < _NGINX_RETIRED_SINCE:
        return ()
    names = yield or_unknown(_query_chart_names(roll))
    if isinstance(names, Unknown):
        roll.note(f"Whether the cluster has the retired chart {_NGINX_CHART} was not checked.")
    elif _NGINX_CHART in names:
        roll.note(
            f"Warning: the cluster has the chart {_NGINX_CHART}, but ingress-nginx was retired in "
            "March 2026 and gets no more security fixes. Plan the move to Traefik: "
            "https://docs.rke2.io/reference/ingress_migration"
        )
    return ()


def _query_chart_names(roll: RollContext) -> Query[set[str]]:
    """Return the names of the cluster's HelmCharts."""
    yield request_list(roll.cluster, HelmChart.path)
    return {chart.name for chart in get_objects(roll, HelmChart)}


def record_charts(roll: RollContext) -> Query[dict[str, dict[str, Any]]]:
    """Return for each of RKE2's charts its revision, and the time that a new Job must be after."""
    (charts, jobs), _, _ = yield (
        _query_charts(roll),
        request_list(roll.cluster, RegisteredNode.path),
        request_bundled_releases(roll.cluster),
    )
    uninstalled = _list_uninstalled(read_releases(roll, charts.values()))
    # The cluster's clock is at least as late as the oldest of the servers' latest heartbeats.
    heartbeats = [
        ready.last_heartbeat_time or LONG_AGO
        for node in get_nodes(roll).values()
        if node.runs_api_server and (ready := node.status.find("Ready", "True"))
    ]
    opened = min(heartbeats, default=LONG_AGO)
    records = {}
    for name, chart in charts.items():
        job = jobs.get(name)
        records[name] = {
            "revision": _get_revision(chart),
            "has_job": job is not None,
            "is_uninstalled": name in uninstalled,
            "job_created": (job.metadata.exists_since if job else LONG_AGO).isoformat(),
            "opened": opened.isoformat(),
        }
    return records


def check_charts(roll: RollContext) -> Query[Findings]:
    """Return a finding for each of RKE2's charts whose installation has not succeeded."""
    (charts, jobs), _ = yield _query_charts(roll), request_bundled_releases(roll.cluster)
    releases = read_releases(roll, charts.values())
    pending = {
        str(chart.name): chart
        for chart in list_pending_charts(
            charts.values(), jobs.values(), releases.newest, releases.missing
        )
    }
    roll.record_observed(
        f"The cluster has {format_count(len(charts), 'chart')} of RKE2, with "
        f"{format_count(len(pending), 'unfinished installation')}.",
        "after.charts",
    )
    findings = []
    if removed := roll.baseline.get("charts", {}).keys() - charts.keys():
        findings += yield from _check_removed_charts(roll, removed, charts)
    uninstalled = _list_uninstalled(releases)
    for name, chart in charts.items():
        record = roll.baseline.get("charts", {}).get(name)
        is_changed = record is not None and record["revision"] != _get_revision(chart)
        if problem := pending.get(name):
            # Accepting a failed release does not accept its loss. Older baselines lack this key.
            is_lost = name in uninstalled and not (record or {}).get("is_uninstalled", True)
            if is_changed or is_lost or not _was_known(roll, problem, record):
                findings.append(_describe_pending(problem))
        elif is_changed and name in jobs and _is_from_before(jobs[name], record):
            findings.append(_describe_old_job(chart, jobs[name]))
    if not findings:
        if releases.errors:
            raise InconclusiveError(releases.errors[0])
        if reason := releases.explain_unchecked():
            roll.warn(f"{RELEASES_PORTION} were not checked, because {reason}")
    if findings and roll.state.kind is RollKind.REPLACE:
        versions = {name: node.kubelet for name, node in get_nodes(roll).items()}
        if are_servers_mixed(roll, versions):
            reason = "and cannot be until all servers have been upgraded"
            return tuple(item.copy_with(expected=reason, level=Level.WARN) for item in findings)
    return tuple(findings)


def _list_uninstalled(releases: Releases) -> set[str]:
    """Return the charts whose release is gone, or is being removed."""
    newest = releases.newest
    removed = (name for name in newest if newest[name].status in {"uninstalling", "uninstalled"})
    return {str(name) for name in (*releases.missing, *removed)}


def _check_removed_charts(
    roll: RollContext, removed: Collection[str], remaining: Collection[str]
) -> Query[list[Finding]]:
    """Return a finding for each chart that is gone, unless it is disabled or retired."""
    yield request_list(roll.cluster, RegisteredNode.path)
    servers = [node for node in get_nodes(roll).values() if node.role is Role.CONTROL_PLANE]
    findings = []
    for name in sorted(removed):
        if any(_is_switched_off(name, server, remaining) for server in servers):
            continue
        # A retired chart has the name of its Deployment.
        if roll.state.target and load_releases().is_retired(f"Deployment {name}", get_target(roll)):
            continue
        finding = Finding(
            f"the chart {name} was deleted during the roll",
            where=name,
            expected="although no server disables it",
            hint=Diagnose("kubectl -n kube-system get addons,helmcharts"),
            cause="charts were deleted",
        )
        findings.append(finding)
    return findings


def _is_switched_off(chart: str, server: RegisteredNode, remaining: Collection[str]) -> bool:
    """Return whether the server's settings, or their defaults, leave the chart out."""
    name = chart.partition("/")[2]
    if is_disabled(name, server):
        return True
    for key, choices in _CHOSEN_BY_SETTING.items():
        own = next((choice for choice in choices if choice in name), None)
        if own is None:
            continue
        if values := server.read_settings().get(key):
            return not any(own in value for value in values)
        # Without the setting, there is no cloud provider, and the other defaults may change.
        installed = {choice for choice in choices if f"kube-system/rke2-{choice}" in remaining}
        return key == "cloud-provider-name" or (bool(installed) and own not in installed)
    return False


def are_servers_mixed(roll: RollContext, versions: Mapping[str, str]) -> bool:
    """Return whether the servers differ in these versions, so that no chart can be installed."""
    servers = [node.name for node in roll.cluster.control_planes]
    return len({versions[name] for name in servers if name in versions}) > 1


def check_charts_before_node(roll: RollContext) -> Query[Findings]:
    """Check the charts once every server is upgraded, unless a node is about to be repaired.

    Until then, the Jobs fail by design. In maintenance, health reports a Job that fails.
    """
    state = roll.state
    servers = [node.name for node in roll.cluster.control_planes if node.name in state.nodes]
    are_done = set(servers) <= set(state.list_nodes(NodeStatus.PASSED))
    is_resumed = roll.node.name in list_nodes_in_transition(state)
    if state.kind is RollKind.UPGRADE and are_done and not is_resumed:
        return (yield from check_charts(roll))
    return ()


def _query_charts(roll: RollContext) -> Query[tuple[dict[str, HelmChart], dict[str, Job]]]:
    """Return RKE2's charts and the Jobs that install charts, both by the chart's name."""
    yield [request_list(roll.cluster, kind.path) for kind in (HelmChart, Job)]
    charts = {
        str(chart): chart
        for chart in get_objects(roll, HelmChart)
        if is_bundled(chart) and not chart.deleting
    }
    jobs = {
        f"{job.namespace}/{job.name.removeprefix(HELM_JOB_PREFIX)}": job
        for job in get_objects(roll, Job)
        if job.installs_chart and not job.deleting
    }
    return charts, jobs


def _get_revision(chart: HelmChart) -> str:
    """Return a text that changes whenever RKE2 writes another version of the chart."""
    archive = chart.metadata.annotations.get(CHART_URL_ANNOTATION, "").rpartition("/")[2]
    return sanitize(f"{chart.metadata.generation} {archive}", 200)


def _was_known(roll: RollContext, chart: PendingChart, record: dict[str, Any] | None) -> bool:
    """Return whether `before` has accepted the failure, or the Job was cleaned up already then."""
    if not (chart.failure or chart.job or chart.release or chart.lacks_release):
        return record is not None and not record["has_job"]
    known = roll.state.facts.get("health", {}).get("failures", ())
    ids = (
        f"H19.failed {chart.name}",
        f"H19.incomplete {chart.installer}",
        f"H19.release {chart.installer}",
    )
    return any(finding_id in known for finding_id in ids)


def _is_from_before(job: Job, record: dict[str, Any]) -> bool:
    """Return whether the Job was created before the roll, by the cluster's clock."""
    created = job.metadata.exists_since
    earlier_job = datetime.fromisoformat(record["job_created"])
    return created <= earlier_job or created < datetime.fromisoformat(record["opened"])


def _describe_pending(chart: PendingChart) -> Finding:
    """Return the finding that Helm or a chart's Job has failed, is still running or is gone."""
    problem = str(chart.release or f"{chart.installer.name} has not succeeded")
    if chart.lacks_release:
        problem = NO_RELEASE_MESSAGE
    return Finding(
        f"the chart {chart.name} is not installed",
        where=str(chart.name),
        details=[excerpt(str(chart.failure)) if chart.failure else problem],
        hint=chart.reinstall_hint if chart.lacks_release else Diagnose(chart.logs_command),
        cause=workload_cause(chart.installer),
        subjects=[Subject(Kind.WORKLOAD, str(chart.installer))],
    )


def _describe_old_job(chart: HelmChart, job: Job) -> Finding:
    """Return the finding that a chart has changed, and no Job has installed the change."""
    return Finding(
        f"the chart {chart} has changed, but its new version has not been installed",
        where=str(chart),
        details=[f"{job.name} is from {job.metadata.exists_since:%F %T} UTC, before this roll"],
        hint=Diagnose(chart.metadata.kubectl("describe", "helmchart")),
    )
