"""Decides which results of health checks and custom checks are still open."""

from collections.abc import Iterator

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.records.applylog.health.results import list_unchecked_portions
from rke2_acceptance.records.applylog.record import GateRecord, is_same_cluster
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.applylog.state.valid_records import get_line_identity
from rke2_acceptance.records.report.cards import FAILING_VERDICTS
from rke2_acceptance.records.report.left_out import explain_left_out_check
from rke2_acceptance.records.standing.open_items import OpenItem


def list_open_items(log: LogState) -> Iterator[OpenItem]:
    """Yield one item for the failing checks that apply to the cluster that runs now."""
    graph = log.build_graph()
    checks, _ = split_checks_by_cluster(log)
    failing = [
        check
        for check in checks
        if check.verdict in FAILING_VERDICTS and not explain_left_out_check(check, graph)
    ]
    if failing:
        names = format_first_names(list(dict.fromkeys(check.gate for check in failing)), 5)
        yield OpenItem(f"These checks did not pass: {names}.", records=failing)


def split_checks_by_cluster(log: LogState) -> tuple[list[GateRecord], list[GateRecord]]:
    """Return the latest results of checks: those of this cluster, and those of a replaced one."""
    identities = [
        (line.seq, identity)
        for line in log.lines
        if (identity := get_line_identity(line)) and not line.is_from_roll
    ]
    last_other = max(
        (seq for seq, identity in identities if identity != log.current.identity), default=0
    )
    replaced_at = min((seq for seq, _ in identities if 0 < last_other < seq), default=0)
    current: list[GateRecord] = []
    replaced: list[GateRecord] = []
    for latest in log.checks.values():
        check = _prefer_unreached_failure(latest, log)
        # A check that could not reach its cluster has no identity, so only its age shows which.
        is_replaced = (
            not is_same_cluster(check.identity, log.current.identity)
            if check.identity
            else (check.seq or 0) < replaced_at
        )
        (replaced if is_replaced else current).append(check)
    return current, replaced


def _prefer_unreached_failure(latest: GateRecord, log: LogState) -> GateRecord:
    """Return an earlier failure of the check instead, if the latest run could not clear it."""
    has_reached_nothing = latest.verdict is Verdict.UNKNOWN and not latest.identity
    if latest.verdict is Verdict.FAIL or not (
        has_reached_nothing or list_unchecked_portions(latest)
    ):
        return latest
    open_results = log.open_checks.get(latest.key, [])
    earlier = [record for record in open_results if record != latest]
    return earlier[-1] if earlier else latest
