"""Reads the Events in which RKE2 warns of its certificates, for a run without SSH.

Every node repeats its warnings twice an hour, and posts `CertificateExpirationOK` only once after
a start. Events are deleted after an hour, so a lack of them proves nothing.
RKE2 does not post `CertificateExpirationOK` while a CA is about to expire. A warning can then
outlast the renewal of its certificate, until the Event is deleted.
"""

import re
from collections.abc import Collection, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.kube.events import Event
from rke2_acceptance.cluster.queries.kube.lists import PAGE_SIZE, read_pages
from rke2_acceptance.cluster.queries.kube.model import LONG_AGO
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.times import parse_utc
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.requests import Client

_CHECKS_BY_REASON: Final = {
    "CertificateExpirationWarning": "H1",
    "CACertificateExpirationWarning": "H3",
}
_OK_REASON: Final = "CertificateExpirationOK"
_ENTRY: Final = re.compile(
    r"(?P<file>[\w./-]{1,200}): certificate (?P<subject>.{0,500}?) "
    r"(?P<verb>will expire within \d+ days at|expired at|is not valid before) "
    r"(?P<date>\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:Z|[+-]\d\d:\d\d))"
)
# A node's files hold whole chains, so its warning can name one of RKE2's CAs too.
_RKE2_CA_SUBJECT: Final = re.compile(r"-ca@\d+")


class ReportedCertificate(NamedTuple):
    """One certificate in a warning.

    Attributes:
        date: When it expires, or when it becomes valid if `is_start` is true.
        check: H3 for a CA that expires, and otherwise H1.
    """

    file: str
    subject: str
    date: datetime
    is_start: bool
    check: str
    reported_at: datetime


def build_events_request(cluster: Cluster) -> KubeGet:
    """Return the request for the first page of the Events about Nodes."""
    query = f"limit={PAGE_SIZE}&fieldSelector=involvedObject.kind%3DNode"
    return KubeGet(f"/api/v1/namespaces/default/events?{query}", cluster.limits.kubectl)


def list_checks_with_evidence(
    cluster: Cluster, client: Client, nodes: Collection[RegisteredNode]
) -> frozenset[str]:
    """Return the certificate checks that have something to report without SSH."""
    checks = set()
    request = build_events_request(cluster)
    # If the Events cannot be read, the checks stay left out, and the run says so.
    with suppress(InconclusiveError):
        events = list(read_pages(client, client.send([request])[request], Event))
        checks = {check for check in ("H1", "H3") if find_warnings(events, nodes, check)}
    expiry = cluster.api_login.certificate_expiry if cluster.api_login else None
    today = (datetime.now(UTC) + cluster.clock_offset).date()
    if expiry and (expiry.date() - today).days < cluster.limits.certificate_fail_days:
        checks.add("H4")
    return frozenset(checks)


def find_warnings(
    events: Iterable[Event], nodes: Iterable[RegisteredNode], check: str
) -> dict[str, list[ReportedCertificate]]:
    """Return, by node, the certificates in the current warnings that belong to the check.

    A node has an empty list if its warning names no certificate that can be read.
    """
    warnings: dict[str, list[ReportedCertificate]] = {}
    for event in _select_current(events, nodes):
        name = event.involved_object.name
        certificates = _parse_warning(event)
        if not certificates and _CHECKS_BY_REASON[event.reason] == check:
            warnings.setdefault(name, [])
        for certificate in certificates:
            if certificate.check == check:
                warnings.setdefault(name, []).append(certificate)
    return warnings


def _select_current(events: Iterable[Event], nodes: Iterable[RegisteredNode]) -> list[Event]:
    """Return each node's latest warning of each kind, unless a later Event says that all is OK."""
    created = {node.name: node.metadata.exists_since for node in nodes}
    latest: dict[tuple[str, str], Event] = {}
    for event in sorted(events, key=lambda event: event.occurred_at):
        name = event.involved_object.name
        # The Events of a Node that was deleted or replaced outlive it.
        if name in created and not LONG_AGO < event.occurred_at < created[name]:
            latest[name, event.reason] = event
    return [
        event
        for (name, reason), event in latest.items()
        if reason in _CHECKS_BY_REASON
        and latest.get((name, _OK_REASON), event).occurred_at <= event.occurred_at
    ]


def _parse_warning(event: Event) -> list[ReportedCertificate]:
    """Return the certificates that the warning names with a valid date."""
    certificates = []
    for match in _ENTRY.finditer(event.message):
        if (date := parse_utc(match["date"])) is None:
            continue
        is_start = match["verb"] == "is not valid before"
        is_ca = _CHECKS_BY_REASON[event.reason] == "H3" or _RKE2_CA_SUBJECT.search(match["subject"])
        check = "H3" if is_ca and not is_start else "H1"
        certificates.append(
            ReportedCertificate(
                match["file"], match["subject"], date, is_start, check, event.occurred_at
            )
        )
    return certificates
