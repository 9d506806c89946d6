"""Explains why a printed command has failed or a reset is taking long, and names a way on."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.diagnosis.examination.log_reader import build_log_requests, read_log
from rke2_acceptance.operations.diagnosis.examination.reduction import find_decisive_lines
from rke2_acceptance.operations.restore.conditions import format_acceptance_hint, format_off_hint

if TYPE_CHECKING:
    from collections.abc import Collection

    from rke2_acceptance.operations.restore.attempt import Attempt
    from rke2_acceptance.operations.restore.commands import CommandFailure
    from rke2_acceptance.operations.restore.context import RestoreContext

_WEBHOOK: Final = re.compile(r'webhook "([a-z0-9.-]+)"')
_RISK_BY_STEP: Final = {
    "save-snapshot": "unsaved {node}",
    "save-database": "unsaved {node}",
    "refresh": "stale-caches {node}",
    "expire-refresh": "stale-caches {node}",
    "restart-again": "stale-caches {node}",
    "drain": "undrained",
    "uncordon": "unrecovered",
}
_API_STEPS: Final = frozenset({"hold-plan", "readmit", "delete-node", "new-snapshot"})
_RELEASING_STEPS: Final = frozenset({"cancel", "undo", "reinstall", "finish"})


def describe_failure(
    attempt: Attempt,
    failure: CommandFailure,
    members: Collection[str] = (),
    connected: Collection[str] = (),
) -> Finding:
    """Return the finding about a command that is due again because it has failed.

    Args:
        attempt: The restore.
        failure: The command and its errors.
        members: The servers that the restored etcd lists, which must not be powered off.
        connected: The agents whose registration address answers them.
    """
    message = failure.message or f"exit status {failure.status}"
    way_around = _find_way_around(attempt, failure, members)
    if failure.step == "restart-again" and failure.node not in connected:
        way_around = (
            "if that server is gone, name a running one as `server` in the settings of "
            f"{failure.node}, and run `rke2-acceptance restore next` again\n{way_around}"
        )
    hint = Fix(way_around)
    return Finding(f"`{failure.step}` failed", where=failure.node, details=[message], hint=hint)


def _find_way_around(attempt: Attempt, failure: CommandFailure, members: Collection[str]) -> str:
    """Return what the operator can do if the cause of the failure cannot be removed."""
    if webhook := _WEBHOOK.search(failure.message):
        return (
            f"the webhook {webhook[1]} refuses the change: bring its pods back, or set its "
            "`failurePolicy` to Ignore until the restore is over"
        )
    if risk := _RISK_BY_STEP.get(failure.step):
        return format_acceptance_hint(risk.format(node=failure.node))
    if failure.step in _API_STEPS:
        return "the restored cluster runs, and `rke2-acceptance health` shows what it lacks"
    if failure.step in _RELEASING_STEPS:
        return 'if that cannot be corrected, see "Remove a guard by hand" in docs/restoring.md'
    if failure.node in members:
        way_on = (
            f"etcd may need {failure.node} for its quorum, so remove the cause while it runs\n"
            f'otherwise the lead may add `--replace="{attempt.id}: REASON"` to `before`'
        )
    elif failure.node != attempt.server:
        way_on = format_off_hint(failure.node)
    else:
        way_on = f'to use another server, add `--replace="{attempt.id}: REASON"` to `before`'
    if failure.step == "stop":
        way_on += (
            "\n" + format_acceptance_hint(f"killall {failure.node}") + ", which ends all its pods"
        )
    if attempt.has_reset:
        return way_on
    return f"{way_on}\n`rke2-acceptance restore abandon` takes the restore back"


def list_reset_causes(ctx: RestoreContext) -> list[str]:
    """Return the decisive lines that etcd, containerd and the kubelet logged during a reset."""
    causes: list[str] = []
    for state in ctx.observation.servers:
        if not state.running_reset:
            continue
        requests = build_log_requests(ctx.cluster, state.node)
        selected = {log: requests[log] for log in (Log.ETCD, Log.CONTAINERD, Log.KUBELET)}
        results = ctx.run.client.refresh(list(selected.values()))
        began_at = state.clock - state.reset_age
        logs = {}
        for log, request in selected.items():
            with suppress(InconclusiveError):
                entries = read_log(log, results[request])
                logs[log] = [entry for entry in entries if entry.timestamp >= began_at]
        causes += (
            f"{state.name}, {line.log}: {line.quote}"
            for line in find_decisive_lines(logs, state.clock)
        )
    return causes
