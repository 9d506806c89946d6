"""Reads the state of each chart's Helm release from the labels of Helm's records.

A completed Job does not prove that its chart is installed. The Job exits 0 if its own failed
attempt has changed the release's revision, and whenever it retries a failed release. Helm keeps one
record for each revision, in a Secret or a ConfigMap. A record contains the chart's values, so only
its metadata is requested.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime
from http import HTTPStatus
from typing import Final
from urllib.parse import quote

from rke2_acceptance.cluster.queries.findings import Diagnose, split_into_findings
from rke2_acceptance.cluster.queries.kube.lists import read_pages, request_metadata_list
from rke2_acceptance.cluster.queries.kube.model import Object, Reference
from rke2_acceptance.cluster.queries.kube.objects import is_forbidden
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names, sanitize
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.kube.custom_resources import HelmChart
lazy from rke2_acceptance.cluster.queries.requests import KubeGet, Result

_SELECTOR: Final = "owner=helm"
_DECRYPTION_ERRORS: Final = (
    b"no matching key",
    b"no matching prefix",
    b"unable to transform key",
    b"not transformable",
)
_MAX_LABEL_LENGTH: Final = 63
_LOOPS: Final = ((5, 180.0), (9, 1800.0))
"""So many successful revisions within so many seconds are a loop. Helm keeps only ten records."""
RELEASES_PORTION: Final = "Helm's releases"


@dataclass(frozen=True, slots=True)
class Release:
    """The newest revision of a Helm release.

    Attributes:
        status: Helm's word for its state, such as `deployed`, `failed` or `pending-upgrade`.
        created: When Helm began to apply it.
        follows_failure: Whether the revision before it has failed.
        timeout: The seconds that Helm waits for one operation on it.
        successes: When Helm began to apply each recorded revision that it has completed.
    """

    revision: int
    status: str
    created: datetime
    follows_failure: bool
    timeout: float
    successes: tuple[datetime, ...] = ()

    def __str__(self) -> str:
        text = f"revision {self.revision} of its Helm release has the status {self.status}"
        if self.is_pending and self.follows_failure:
            return f"{text}, and the revision before it has failed"
        return text

    @property
    def is_deployed(self) -> bool:
        """Return whether Helm has applied it completely."""
        return self.status == "deployed"

    @property
    def is_pending(self) -> bool:
        """Return whether Helm is applying it, or was interrupted while it did."""
        return self.status.startswith("pending-")

    def is_looping(self, now: datetime) -> bool:
        """Return whether Helm has lately upgraded it more often than a person would."""
        ages = [(now - created).total_seconds() for created in self.successes]
        return any(sum(age <= seconds for age in ages) >= count for count, seconds in _LOOPS)

    def has_failed(self, now: datetime, grace_period: float = 0) -> bool:
        """Return whether it is neither deployed nor a first attempt that is still in time.

        Args:
            now: The cluster's time.
            grace_period: The seconds that an attempt may take even if Helm's timeout is shorter.
        """
        if self.is_pending and not self.follows_failure:
            return (now - self.created).total_seconds() > max(self.timeout, grace_period)
        return not self.is_deployed


@dataclass(frozen=True, slots=True)
class Releases:
    """What is known about the releases of some charts, by the name of the HelmChart.

    Attributes:
        newest: The newest revision of each release that was found.
        unreadable: Why a chart's records cannot be listed, if that is no fault of the cluster.
        missing: The charts for which Helm has no record.
        errors: The failures of the other requests.
    """

    newest: dict[Reference, Release] = field(default_factory=dict)
    unreadable: dict[Reference, str] = field(default_factory=dict)
    missing: list[Reference] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)

    def explain_unchecked(self) -> str:
        """Return why some releases could not be listed, or "" if all could."""
        reasons = list(dict.fromkeys(self.unreadable.values()))
        return format_first_names(reasons, 3) if reasons else ""


def request_bundled_releases(cluster: Cluster) -> KubeGet:
    """Return the request for the records of RKE2's charts, which can be sent before any other."""
    return _request_records(cluster, "secrets", "kube-system")


def read_releases(ctx: Context, charts: Iterable[HelmChart]) -> Releases:
    """Return the releases of the charts, except of those that are being deleted."""
    charts_by_request: dict[KubeGet, list[HelmChart]] = {}
    for chart in charts:
        if not chart.deleting:
            request = _request_records(ctx.cluster, chart.release_resource, chart.release_namespace)
            charts_by_request.setdefault(request, []).append(chart)
    results = ctx.client.send(list(charts_by_request))
    releases = Releases()
    for request, group in charts_by_request.items():
        _add_releases(ctx, results[request], group, releases)
    return releases


def find_newest_release(chart: HelmChart, records: Iterable[Object]) -> Release | None:
    """Return the chart's revision with the highest number, or None if it has no record."""
    by_revision = {}
    for record in records:
        labels = record.metadata.labels
        version = labels.get("version", "")
        if labels.get("name") == chart.name and version.isdecimal():
            by_revision[int(version)] = record.metadata
    if not by_revision:
        return None
    revisions = sorted(by_revision, reverse=True)
    statuses = [by_revision[number].labels.get("status", "unknown") for number in revisions[:2]]
    return Release(
        revision=revisions[0],
        status=sanitize(statuses[0], _MAX_LABEL_LENGTH),
        created=by_revision[revisions[0]].exists_since,
        follows_failure="failed" in statuses[1:],
        timeout=chart.timeout,
        successes=tuple(
            record.exists_since
            for record in by_revision.values()
            if record.labels.get("status") in {"deployed", "superseded"}
        ),
    )


def _request_records(cluster: Cluster, resource: str, namespace: str) -> KubeGet:
    """Return the request for the metadata of Helm's records in one namespace."""
    path = f"/api/v1/namespaces/{quote(namespace, safe='')}/{resource}"
    return request_metadata_list(cluster, path, _SELECTOR)


def _add_releases(
    ctx: Context, result: Result, charts: list[HelmChart], releases: Releases
) -> None:
    """Add what one list of records says about the charts that keep their records there."""
    resource = charts[0].release_resource
    namespace = charts[0].release_namespace
    names = [Reference(chart.name, chart.namespace) for chart in charts]
    if reason := _explain_unreadable(result, resource, namespace):
        releases.unreadable.update(dict.fromkeys(names, reason))
        return
    try:
        records = list(read_pages(ctx.client, result, Object))
    except InconclusiveError as error:
        # The usual advice, `kubectl get --raw`, would print the records' contents.
        command = Reference(resource, namespace).kubectl("get", f"--selector={_SELECTOR}")
        for finding in split_into_findings(error):
            is_raw = "--raw" in finding
            releases.errors.append(finding.copy_with(hint=Diagnose(command)) if is_raw else finding)
        return
    for name, chart in zip(names, charts, strict=True):
        if release := find_newest_release(chart, records):
            releases.newest[name] = release
        else:
            releases.missing.append(name)


def _explain_unreadable(result: Result, resource: str, namespace: str) -> str:
    """Return why the list cannot be had in this run, or "" if it was read or should have been."""
    if not isinstance(result, HttpResponse):
        return ""
    if is_forbidden(result):
        return f"the user may not list {resource} in {sanitize(namespace, _MAX_LABEL_LENGTH)}"
    if result.status == HTTPStatus.NOT_ACCEPTABLE:
        return f"the server cannot list {resource} without their contents"
    is_server_error = result.status == HTTPStatus.INTERNAL_SERVER_ERROR
    if is_server_error and any(text in result.body for text in _DECRYPTION_ERRORS):
        # This is normal during a rotation of the key, and H29 reports it at other times.
        return f"the API server cannot decrypt {resource}"
    return ""
