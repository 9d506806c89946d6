"""The Jobs that upgrade RKE2's charts, which start as soon as the first server is upgraded."""

from datetime import datetime
from typing import Final

from rke2_acceptance.lab.api.objects import KubeObject, format_timestamp
from rke2_acceptance.lab.cluster import pod_status
from rke2_acceptance.lab.components.pods.objects import build_pod
from rke2_acceptance.lab.contents.charts import (
    SYSTEM_NAMESPACE,
    build_release_record,
    list_bundled_charts,
)
from rke2_acceptance.lab.contents.workloads import Workloads
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.model.versions import parse_version
from rke2_acceptance.lab.model.world import World

_IMMUTABLE_FIELD_ERROR: Final = (
    'Error: UPGRADE FAILED: cannot patch "{chart}" with kind Deployment: Deployment.apps "{chart}" '
    'is invalid: spec.selector: Invalid value: {{"matchLabels":{{"app":"a"}}}}: field is immutable'
)


def rerun_chart_jobs(world: World, now: datetime) -> None:
    """Run each chart's Job again. It fails for as long as a live API server is older."""
    newest = max(parse_version(host.rke2.runtime)[:3] for host in world.control_planes)
    has_old_api_server = any(
        parse_version(world.hosts[machine.name].rke2.api_server)[:3] < newest
        for machine in world.layout.api_servers
        if world.hosts[machine.name].link is not LinkState.DOWN
    )
    for release in list_bundled_charts(world.layout):
        # Helm rejects an old API server before it records a revision, so that Job does fail.
        pod = _replace_job(world, release.name, now, fails=has_old_api_server)
        if pod is not None and not has_old_api_server:
            _run_helm(world, release.name, pod, now)


def _run_helm(world: World, chart: str, pod: KubeObject, now: datetime) -> None:
    """Record a new revision of the release. If Helm fails, only the pod's log says why."""
    fails = chart in world.rolls.failing_charts
    records = world.objects.select("Secret", SYSTEM_NAMESPACE, {"owner": "helm", "name": chart})
    revision = 1
    for record in records:
        labels = record["metadata"]["labels"]
        revision = max(revision, int(labels["version"]) + 1)
        if labels["status"] == "deployed" and not fails:
            labels["status"] = "superseded"
            world.objects.put(record)
    status = "failed" if fails else "deployed"
    world.objects.put(build_release_record(world.seed, chart, revision, status, now))
    container = world.containers.get_or_create(world, pod, "helm")
    container.log.clear()
    if fails:
        container.append_log_line(_IMMUTABLE_FIELD_ERROR.format(chart=chart), now)


def _replace_job(world: World, chart: str, now: datetime, *, fails: bool) -> KubeObject | None:
    """Replace the chart's Job with one that has completed or keeps failing, and return its pod."""
    job = world.objects.get("Job", SYSTEM_NAMESPACE, f"helm-install-{chart}")
    if job is None:
        return None
    timestamp = job["metadata"]["creationTimestamp"] = format_timestamp(now)
    workloads = Workloads(world, world.control_planes, [])
    pod = build_pod(world.seed, workloads.build_helm_install_pod(chart), now)
    if fails:
        # The container restarts in its pod, so the Job counts no failure and has no condition.
        job["status"] = {"active": 1, "ready": 0, "startTime": timestamp}
        pod_status.mark_pod_crash_looping(pod, now)
    else:
        complete = {"lastTransitionTime": timestamp, "status": "True", "type": "Complete"}
        times = {"completionTime": timestamp, "startTime": timestamp}
        job["status"] = times | {"conditions": [complete], "succeeded": 1}
    world.objects.put(job)
    world.objects.put(pod)
    return pod
