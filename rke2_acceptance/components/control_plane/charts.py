"""Decides whether the charts of RKE2's Helm controller are installed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.queries.kube.model import Reference
from rke2_acceptance.queries.kube.workloads import HELM_JOB_PREFIX

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.queries.kube.custom_resources import HelmChart
    from rke2_acceptance.queries.kube.model import Condition
    from rke2_acceptance.queries.kube.workloads import Job


@dataclass(frozen=True, slots=True)
class PendingChart:
    """A chart whose installation has not succeeded.

    Attributes:
        name: The name of the HelmChart.
        failure: Its `Failed` condition, if that is true. It stays false for 1000 retries.
        job: The Job that installs it, if that exists and has not succeeded. With neither of the
            two, the Job is gone: the controller deletes it before it creates one for a new version.
    """

    name: Reference
    failure: Condition | None = None
    job: Job | None = None

    @property
    def installer(self) -> Reference:
        """Return the name of the Job that installs the chart."""
        return Reference(f"{HELM_JOB_PREFIX}{self.name.name}", self.name.namespace)

    @property
    def logs_command(self) -> str:
        """Return the command that shows the log of that Job."""
        return Reference(f"job/{self.installer.name}", self.name.namespace).kubectl("logs")


def list_pending_charts(charts: Iterable[HelmChart], jobs: Iterable[Job]) -> list[PendingChart]:
    """Return the charts that are not installed, including any of which only the Job is left."""
    installers = {
        Reference(job.name.removeprefix(HELM_JOB_PREFIX), job.namespace): job
        for job in jobs
        if job.installs_chart
    }
    unfinished = {
        name: job for name, job in installers.items() if not (job.status.succeeded or job.complete)
    }
    pending = {name: PendingChart(name, job=job) for name, job in unfinished.items()}
    for chart in charts:
        name = Reference(chart.name, chart.namespace)
        failure = chart.status.find("Failed", "True")
        if failure or (name not in installers and chart.status.find("JobCreated", "True")):
            pending[name] = PendingChart(name, failure, unfinished.get(name))
    return list(pending.values())
