"""H29: every server encrypts Secrets at rest, with the provider that it is configured to use."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from msgspec.structs import replace

from rke2_acceptance.applylog.health.results import API_CAUSE, Level, Measurement, Urgency
from rke2_acceptance.components.secrets.encryption import Encryption, check_encryption_enabled
from rke2_acceptance.health.causes import etcd_member_cause
from rke2_acceptance.health.queries import installation
from rke2_acceptance.inventory.verdicts import InconclusiveError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rke2_acceptance.applylog.health.results import Finding
    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Request


def list_requests(cluster: Cluster) -> Iterable[Request]:
    """Return the first requests of this check."""
    requests = [
        *Encryption.cluster_status.first_requests(cluster),
        *installation.list_settings_requests(cluster),
    ]
    return [installation.localize_request(cluster, request) for request in requests]


def check_encryption(ctx: HealthContext) -> Iterator[Finding]:
    """Yield what gate G.3 would find, but with each server's own provider."""
    servers, providers = ctx.cluster.control_planes, {}
    for node in servers:
        # A server that cannot be reached has no status either, which is reported below.
        with suppress(InconclusiveError):
            providers[node.name] = installation.get_setting(
                ctx, node, "secrets-encryption-provider"
            )
    state = installation.query_localized(ctx, Encryption).cluster_status()
    enabled = sum(getattr(status, "enabled", False) for status in state.statuses.values())
    ctx.record(Measurement("encrypting_servers", enabled, minimum=len(servers)))
    for finding in ctx.from_gate(
        "H29.encryption",
        "encryption",
        lambda: check_encryption_enabled(state, ctx.cluster, providers),
        urgency=Urgency.AT_RISK,
        cause="encryption",
    ):
        outages = (*finding.symptom_of, API_CAUSE, etcd_member_cause(finding.subject))
        yield replace(finding, symptom_of=outages if finding.level is Level.UNKNOWN else ())
