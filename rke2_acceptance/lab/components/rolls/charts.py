"""The Jobs that upgrade RKE2's charts, which start as soon as the first server is upgraded."""

from datetime import datetime

from rke2_acceptance.lab.api.objects import format_timestamp
from rke2_acceptance.lab.cluster import pod_status
from rke2_acceptance.lab.components.pods.objects import build_pod
from rke2_acceptance.lab.contents.charts import SYSTEM_NAMESPACE, list_bundled_charts
from rke2_acceptance.lab.contents.workloads import Workloads
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.model.versions import parse_version
from rke2_acceptance.lab.model.world import World


def rerun_chart_jobs(world: World, now: datetime) -> None:
    """Run each chart's Job again. It fails for as long as a live API server is older."""
    newest = max(parse_version(host.rke2.runtime)[:3] for host in world.control_planes)
    has_old_api_server = any(
        parse_version(world.hosts[machine.name].rke2.api_server)[:3] < newest
        for machine in world.layout.api_servers
        if world.hosts[machine.name].link is not LinkState.DOWN
    )
    for release in list_bundled_charts(world.layout):
        fails = has_old_api_server or release.name in world.rolls.failing_charts
        _replace_job(world, release.name, now, fails=fails)


def _replace_job(world: World, chart: str, now: datetime, *, fails: bool) -> None:
    """Replace the chart's Job and its pod with ones that have completed or that keep failing."""
    job = world.objects.get("Job", SYSTEM_NAMESPACE, f"helm-install-{chart}")
    if job is None:
        return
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
