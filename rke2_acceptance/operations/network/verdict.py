"""Records the findings of the network test in the log, and gives the verdict."""

from typing import Final

from rke2_acceptance.operations.diagnosis.repair_filter import filter_findings
from rke2_acceptance.operations.network.check import check_network
from rke2_acceptance.records.applylog.health.results import RESULTS, serialize_finding
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.drills.sandbox.sandbox import Sandbox

# They are sorted by urgency, and the matrix has every node.
_MAX_LOGGED_FINDINGS: Final = 200


def require_working_network(ctx: Context, sandbox: Sandbox) -> None:
    """Test the whole pod network, and raise unless it works.

    The findings are stored as those of a health check are, so each cause gets its own card.
    """
    findings = filter_findings(check_network(ctx, sandbox)[:_MAX_LOGGED_FINDINGS], ctx)
    ctx.facts[RESULTS] = list(map(serialize_finding, findings))
    ctx.require(findings)
