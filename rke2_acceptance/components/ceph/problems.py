"""Helpers that turn the problems that a check yields into findings.

A problem is either a finding, or an `Unknown` for something that could not be determined.
"""

from collections.abc import Iterable, Sequence

from rke2_acceptance.cluster.queries.findings import (
    NO_HINT,
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    Level,
    combine_findings,
    reword,
)
from rke2_acceptance.cluster.queries.requests import SEE_CONSOLE
from rke2_acceptance.cluster.queries.results import Unknown, format_exit_status, format_request
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.inventory_keys import list_node_monitor_pairs
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import CommandResult

type Problems = Iterable[str | Unknown]

APPLY_GATEWAY_ROLE = Fix(
    "Correct the role nat_gateway or its `natgw_ceph_*` variables in a reviewed pull request, and "
    "run bootstrap.yml. Do not edit the gateway by hand.",
    Effect.HARMLESS,
)
_CHECK_PATH = Diagnose("check the monitor, F1.gw, F1.c and the return route from Ceph (F1.b)")


def collect_findings(problems: Problems, *, where: str = "", hint: Hint = NO_HINT) -> Findings:
    """Return the problems as findings with this location, and this hint if they have no repair.

    Warnings come last, and are left as they are.

    Raises:
        InconclusiveError: no problem is a failure, and at least one is `Unknown`.
    """
    problems = list(problems)
    warnings = [
        problem
        for problem in problems
        if isinstance(problem, Finding) and problem.level is Level.WARN
    ]
    failures = combine_findings(
        (
            Finding(problem, where=where, hint=NO_HINT if Finding(problem).fix else hint)
            for problem in problems
            if isinstance(problem, str)
        ),
        (problem.reason for problem in problems if isinstance(problem, Unknown)),
    )
    return (*failures, *dict.fromkeys(warnings))


def collect_node_monitor_findings(
    problems_by_pair: Sequence[tuple[str, object, Problems]], cluster: Cluster, hint: Hint = NO_HINT
) -> Findings:
    """Return the problems of every node and monitor pair as findings located at the node.

    Raises:
        InconclusiveError: a pair is missing, or all of the problems are `Unknown`.
    """
    expected_pairs = {(node, str(monitor)) for node, monitor in list_node_monitor_pairs(cluster)}
    if {
        (node, str(monitor)) for node, monitor, _ in problems_by_pair
    } != expected_pairs or not expected_pairs:
        message = "not every monitor in the inventory was probed from every node"
        raise InconclusiveError(
            Finding(
                message, hint=Diagnose(f"check `ceph: {{monitors: …}}` in {cluster.source.name}")
            )
        )
    located = (
        Finding(problem, where=node)
        if isinstance(problem, str)
        else Unknown(Finding(problem.reason, where=node))
        for node, _, problems in problems_by_pair
        for problem in problems
    )
    return collect_findings(
        located,
        hint=hint or _CHECK_PATH,
    )


def build_inconclusive_error(
    output: CommandResult, observed: str, hint: str = ""
) -> InconclusiveError:
    """Build the error for a command that ran but gave no usable result.

    By default, the hint tells the operator to run the same command by hand.
    """
    host, command = output.request.host, output.request.command
    detail = f"{format_request(output.request)} exited with {format_exit_status(output)}"
    label = hint if isinstance(hint, Fix) else Diagnose()
    advice = reword(label, f"on {host}: {hint or command}")
    if output.request.is_private and not hint:
        advice = SEE_CONSOLE
    return InconclusiveError(Finding(observed, where=host, details=[detail], hint=advice))
