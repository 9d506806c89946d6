"""H19 and H32: RKE2's charts are installed, and Jobs and CronJobs succeed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.components.control_plane.charts import list_pending_charts
from rke2_acceptance.health.api_findings import (
    build_object_finding,
    get_level_for_age,
    is_recent,
    needs_api,
    seconds_since,
    workload_cause,
)
from rke2_acceptance.inventory.text import format_age, format_count
from rke2_acceptance.queries.context import Measurement
from rke2_acceptance.queries.findings import Finding, Level, Urgency
from rke2_acceptance.queries.kube.custom_resources import HelmChart
from rke2_acceptance.queries.kube.lists import get_nodes, get_objects
from rke2_acceptance.queries.kube.model import Reference
from rke2_acceptance.queries.kube.workloads import CronJob, Job

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.health.context import HealthContext


@needs_api
def check_charts(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the charts whose installation failed or is stuck. RKE2 itself does not report it."""
    charts = get_objects(ctx, HelmChart)
    ctx.record(Measurement("charts", len(charts)))
    if not charts and not _is_coredns_disabled(ctx):
        yield Finding(
            "there is no HelmChart, although RKE2's bundled charts are not disabled",
            code="H19.missing",
            where="cluster",
            expected="expected at least rke2-coredns",
            diagnose=("kubectl -n kube-system get addons,helmcharts",),
        )
    # The charts alone can show a failure, even if the Jobs cannot be listed.
    for chart in list_pending_charts(charts, ()):
        if chart.failure:
            yield build_object_finding(
                "H19.failed",
                "helmchart",
                chart.name,
                "the chart's installation failed",
                details=(str(chart.failure),),
                cause=workload_cause(chart.installer),
            )
    # A Job that is gone is no finding here, because operators clean up finished Jobs.
    for chart in list_pending_charts(charts, get_objects(ctx, Job)):
        if chart.job and (chart.job.failed or not is_recent(ctx, chart.job.started)):
            yield Finding(
                "the Job that installs the chart has not completed",
                code="H19.incomplete",
                where=str(chart.installer),
                diagnose=(chart.logs_command,),
                cause=workload_cause(chart.installer),
            )


def _is_coredns_disabled(ctx: HealthContext) -> bool:
    """Return whether a server disables rke2-coredns, as a cluster without any chart must."""
    # Each value of `--disable` can be a list.
    return any(
        "rke2-coredns" in value
        for node in get_nodes(ctx).values()
        for value in node.read_arguments().get("disable", ())
    )


@needs_api
def check_jobs(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the Jobs that failed or run too long, and the CronJobs whose last runs all failed."""
    cron_jobs = {str(item.metadata): item for item in get_objects(ctx, CronJob)}
    jobs = [job for job in get_objects(ctx, Job) if not job.installs_chart]
    ctx.record(Measurement("failed_jobs", sum(job.failed for job in jobs)))
    runs: dict[Reference, list[Job]] = {}
    for job in jobs:
        parents = [owner.name for owner in job.metadata.owner_references if owner.kind == "CronJob"]
        name = Reference(parents[0] if parents else job.metadata.name, job.metadata.namespace)
        duration = seconds_since(ctx, job.started)
        is_running = job.status.start_time and not (job.failed or job.complete or job.spec.suspend)
        if is_running and duration > (job.spec.active_deadline_seconds or ctx.limits.job_duration):
            message = f"Job {job.metadata.name} has been running for {format_age(duration)}"
            yield _build_finding("H32.running", name, job, message)
        if parents:
            runs.setdefault(name, []).append(job)
        elif job.failed:
            yield _build_finding("H32.failed", name, job, "the Job failed")
    for name, history in runs.items():
        yield from _check_cron_job(ctx, name, cron_jobs.get(str(name)), history)


def _check_cron_job(
    ctx: HealthContext, name: Reference, cron_job: CronJob | None, jobs: Sequence[Job]
) -> Iterator[Finding]:
    """Yield a finding if the CronJob has failed since its last success and is not suspended."""
    successes = [job.started for job in jobs if job.complete]
    if cron_job and cron_job.status.last_successful_time:
        successes.append(cron_job.status.last_successful_time)
    last_success = max(successes, default=None)
    failures = [
        job for job in jobs if job.failed and (not last_success or job.started > last_success)
    ]
    if not failures or (cron_job and cron_job.spec.suspend):
        return
    failures.sort(key=lambda job: job.started)
    # Kubernetes keeps only the last failed Job by default, so earlier runs are remembered here.
    observed = ctx.measure_duration(f"{name} fails").total_seconds()
    failing_for = max(observed, seconds_since(ctx, failures[0].started))
    since = f"since its last success on {last_success:%F}" if last_success else "and none succeeded"
    message = f"the CronJob has {format_count(len(failures), 'failed run')} {since}"
    yield _build_finding(
        "H32.cron-job", name, failures[-1], message, get_level_for_age(ctx, failing_for)
    )


def _build_finding(
    code: str, name: Reference, job: Job, message: str, level: Level = Level.WARN
) -> Finding:
    """Return a finding about a Job or CronJob, with the reason why `job` failed."""
    failure = job.status.find("Failed", "True")
    return Finding(
        message,
        code=code,
        where=str(name),
        level=level,
        urgency=Urgency.AT_RISK,
        details=(str(failure),) if failure else (),
        diagnose=(job.metadata.kubectl("describe", "job"),),
        cause=workload_cause(name),
        namespace=name.namespace,
    )
