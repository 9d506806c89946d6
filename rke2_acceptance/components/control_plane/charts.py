"""Decides whether the charts of RKE2's Helm controller are installed."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.kube.model import Reference
from rke2_acceptance.cluster.queries.kube.workloads import HELM_JOB_PREFIX
from rke2_acceptance.common.findings.repairs import Effect
lazy from rke2_acceptance.cluster.queries.kube.custom_resources import HelmChart
lazy from rke2_acceptance.cluster.queries.kube.model import Condition
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.kube.workloads import Job
lazy from rke2_acceptance.components.control_plane.helm_releases import Release

_BUNDLED_PREFIXES: Final = ("rke2-", "rancher-vsphere-", "harvester-")
_BUNDLED_SOURCE: Final = "https://rke2-charts.rancher.io/"
CHART_URL_ANNOTATION: Final = "helm.cattle.io/chart-url"
"""The annotation with the address from which RKE2's build took a bundled chart."""
NO_RELEASE_MESSAGE: Final = "Helm has no release of it, so it was uninstalled or never installed"


@dataclass(frozen=True, slots=True)
class PendingChart:
    """A chart whose installation has not succeeded.

    Attributes:
        name: The name of the HelmChart.
        failure: Its `Failed` condition, if that is true. It stays false for 1000 retries.
        job: The Job that installs it, if that exists and has not succeeded.
        release: Its newest revision, if that is not deployed. With none of the three, the Job is
            gone: the controller deletes it before it creates one for a new version.
        lacks_release: Whether Helm has no record of it, although no Job is installing it.
    """

    name: Reference
    failure: Condition | None = None
    job: Job | None = None
    release: Release | None = None
    lacks_release: bool = False

    @property
    def installer(self) -> Reference:
        """Return the name of the Job that installs the chart."""
        return Reference(f"{HELM_JOB_PREFIX}{self.name.name}", self.name.namespace)

    @property
    def logs_command(self) -> str:
        """Return the command that shows the log of that Job."""
        return Reference(f"job/{self.installer.name}", self.name.namespace).kubectl("logs")

    @property
    def reinstall_hint(self) -> Fix:
        """Return how to have the controller install a chart that has no release."""
        return Fix(
            "If the chart is still wanted, delete its Job, and the controller installs it again:\n"
            f"{self.installer.kubectl('delete', '--ignore-not-found', 'job')}\n"
            "Otherwise delete the HelmChart, or add a bundled chart to `disable` on every server.",
            Effect.CHANGES_ETCD,
        )


def has_bundled_name(name: Reference) -> bool:
    """Return whether a chart has a name that RKE2 is known to give to those that it bundles."""
    return name.namespace == "kube-system" and name.name.startswith(_BUNDLED_PREFIXES)


def is_bundled(chart: HelmChart) -> bool:
    """Return whether the chart comes with RKE2, by its source or else by its name."""
    source = chart.metadata.annotations.get(CHART_URL_ANNOTATION, "")
    return source.startswith(_BUNDLED_SOURCE) or has_bundled_name(chart.metadata)


def is_disabled(chart_name: str, server: RegisteredNode) -> bool:
    """Return whether the server was started with that bundled chart disabled."""
    # Each value of `--disable` can be a list.
    values = server.read_arguments().get("disable", ())
    return any(chart_name == name.strip() for value in values for name in value.split(","))


def list_pending_charts(
    charts: Iterable[HelmChart],
    jobs: Iterable[Job],
    releases: Mapping[Reference, Release],
    without_release: Collection[Reference] = (),
) -> list[PendingChart]:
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
        had_job = chart.status.find("JobCreated", "True") is not None
        if failure or (had_job and name not in installers):
            pending[name] = PendingChart(name, failure, unfinished.get(name))
        is_expected = not chart.is_unmanaged and (chart.has_chart or had_job or name in installers)
        if is_expected and name in without_release and not failure and name not in unfinished:
            pending[name] = PendingChart(name, lacks_release=True)
    for name, release in releases.items():
        if not release.is_deployed:
            pending[name] = replace(pending.get(name, PendingChart(name)), release=release)
    return list(pending.values())
