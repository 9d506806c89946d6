"""Combines checks so that only the first cause is reported, and waits for them to pass."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from rke2_acceptance.cluster.queries.findings import Findings, as_finding, require_no_findings
from rke2_acceptance.cluster.queries.query import Query, or_unknown
from rke2_acceptance.cluster.queries.results import Unknown, require_known
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.operations.roll_checks.etcd import check_quorum_not_lost
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.roll_checks.context import RollCheck, RollContext


def find_first_cause(roll: RollContext, checks: Sequence[RollCheck]) -> Query[Findings]:
    """Run the checks concurrently, and return the findings of the first that does not pass."""
    results: list[Findings | Unknown] = yield [or_unknown(check(roll)) for check in checks]
    failures = [result for result in results if result]
    return require_known(failures[0]) if failures else ()


def check_each_node(
    roll: RollContext, nodes: Iterable[Node], checks: Sequence[RollCheck]
) -> Query[Findings]:
    """Run the checks of the `node` step on several nodes, and return each node's first cause."""
    results = yield [
        or_unknown(find_first_cause(replace(roll, current_node=node), checks)) for node in nodes
    ]
    return roll.combine_results(results)


def with_acceptances_of(roll: RollContext, gate_id: str) -> RollContext:
    """Return the context in which another gate's check is repeated with that gate's acceptances."""
    return replace(roll, check=gate_id, acceptable=True)


def wait_until(roll: RollContext, description: str, *checks: RollCheck) -> None:
    """Wait within the step's timeout until the checks pass, or raise with the first cause.

    Without quorum almost every check fails or is inconclusive, so that is reported first.
    """
    is_node_step = roll.check.startswith("node.")
    within = roll.limits.roll_node if is_node_step else roll.limits.roll_recovery
    try:
        roll.require_eventually(*checks, description=description, within=within)
    except (CheckFailedError, InconclusiveError) as error:
        if lost := replace(roll, acceptable=False).evaluate(check_quorum_not_lost, refresh=True):
            require_no_findings(
                (*lost, as_finding(str(error))) if isinstance(error, CheckFailedError) else lost
            )
        raise
    # An accepted finding is a warning, and then the awaited condition may be false.
    if not roll.facts.get("remarks"):
        roll.facts["confirmed"] = description
