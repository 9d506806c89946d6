"""Deselects the health checks that do not apply to the cluster, and remembers why."""

import pytest

from rke2_acceptance.cluster.inventory.health_checks import (
    explain_left_out,
    explain_missing_access,
    find_check,
)
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.operations.health.removed_parts import list_open_failures
from rke2_acceptance.records.applylog.health.results import get_findings
from rke2_acceptance.records.report.left_out import format_left_out, list_left_out
from rke2_acceptance.session import target
from rke2_acceptance.session.health import settings
from rke2_acceptance.session.health.selection import get_check_id
from rke2_acceptance.session.state import CLUSTER, SELECTED_ITEMS
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.records.applylog.state.log_state import LogState


def deselect_inapplicable_checks(session: pytest.Session) -> None:
    """Deselect the checks whose parts the cluster lacks, and refuse a run of only such checks.

    A check with an open failure stays selected once more, and then reports that failure. If a
    detection failed, no part is known to be absent, so the checks stay selected and are UNKNOWN.
    """
    config = session.config
    cluster, selected = config.stash[CLUSTER], config.stash[SELECTED_ITEMS]
    explain = explain_missing_access if cluster.discovery_errors else explain_left_out
    checks = {check: item for item in selected if (check := get_check_id(item))}
    with_evidence = cluster.api_login.checks_with_evidence if cluster.api_login else frozenset()
    reasons = {
        check: reason
        for check in checks
        if check not in with_evidence
        and (reason := explain_missing_access(cluster, check) or explain(cluster, check))
    }
    if reasons and settings.runs_checks(config):
        log = target.read_log(config)
        reasons = {
            check: explain_missing_access(cluster, check)
            or reason + _describe_last_failure(log, check)
            for check, reason in reasons.items()
            if not _must_run_again(cluster, log, check)
        }
    if not reasons:
        return
    config.stash[settings.LEFT_OUT_CHECKS] = reasons
    left_out = [checks[check] for check in reasons]
    if len(left_out) == len(session.items):
        lines = format_left_out(list_left_out(reasons, ()))
        raise pytest.UsageError(f"none of the selected checks applies. {'; '.join(lines)}")
    for items in (selected, session.items):
        items[:] = [item for item in items if item not in left_out]
    config.hook.pytest_deselected(items=left_out)


def _must_run_again(cluster: Cluster, log: LogState, check_id: str) -> bool:
    """Return whether a check that would be left out has an earlier result that it must settle."""
    record = log.checks.get(check_id)
    if record is None:
        return False
    if not explain_missing_access(cluster, check_id):
        return bool(list_open_failures(log.health.get(record.identity, check_id)))
    # Without this run, a warning that RKE2 no longer posts would stay open for ever.
    check = find_check(check_id)
    was_reported = record.is_api_only and bool(get_findings(record))
    return bool(check and check.has_api_evidence and was_reported)


def _describe_last_failure(log: LogState, check: str) -> str:
    """Return a remark to append to the reason if the last result of the check was a failure."""
    record = log.checks.get(check)
    if record is None or record.verdict is not Verdict.FAIL:
        return ""
    return f" (its last result was FAIL, on {record.started:%Y-%m-%d})"
