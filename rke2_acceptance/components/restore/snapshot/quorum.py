"""Gate P1: etcd has quorum and the API is ready. No server is stopped on a stale result."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from rke2_acceptance.components.etcd.etcd import Etcd, check_etcd_voter_on_every_server
from rke2_acceptance.components.nodes.api import Api, check_api_ready
from rke2_acceptance.queries.findings import check_all, require_no_findings

if TYPE_CHECKING:
    from rke2_acceptance.components.restore.snapshot.shared_state import RestoreState
    from rke2_acceptance.drills.context import DrillContext


def verify_quorum(etcd: Etcd, api: Api, state: RestoreState) -> None:
    """Check quorum and API readiness without the cache, and record the time in `state`."""
    # The age of a result counts from when the query was sent.
    now = time.monotonic()
    findings = check_all(
        lambda: check_etcd_voter_on_every_server(etcd.membership.refresh(), etcd.cluster),
        lambda: check_api_ready(api.readyz_through_vip.refresh()),
    )
    require_no_findings(findings)
    state.quorum_verified_at = now


def reverify_quorum_if_stale(context: DrillContext, state: RestoreState) -> None:
    """Repeat the check of P1 if its result is too old to justify stopping a server."""
    etcd, api = Etcd(context.cluster, context.client), Api(context.cluster, context.client)
    context.reverify_if_stale(
        "quorum and API (P1)",
        lambda: verify_quorum(etcd, api, state),
        last_verified=state.quorum_verified_at,
        max_age=context.cluster.limits.p1_max_age,
    )
