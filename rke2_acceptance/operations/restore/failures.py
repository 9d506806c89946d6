"""Explains why a printed command has failed or a reset is taking long, and names a way on."""

import re
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.host.units import format_unit_hint, get_rke2_unit_name
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.common.findings.repairs import ONLY_HARMLESS
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.diagnosis.examination.advice import interpret_line
from rke2_acceptance.operations.diagnosis.examination.log_reader import build_log_requests, read_log
from rke2_acceptance.operations.diagnosis.examination.reduction import find_decisive_lines
from rke2_acceptance.operations.restore.conditions import format_acceptance_hint, format_off_hint
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.commands import CommandFailure
lazy from rke2_acceptance.operations.restore.context import RestoreContext
lazy from rke2_acceptance.operations.restore.state import NodeState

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


def describe_crash_loop(attempt: Attempt, state: NodeState) -> Finding:
    """Return the finding about a started node on which RKE2 keeps exiting, with its repair."""
    failure = state.failed_start
    assert failure is not None
    line = failure.lines[0]
    unit = get_rke2_unit_name(state.node).removesuffix(".service")
    suspicion = interpret_line(line, unit)
    # Any other step of a repair could interfere with the restore.
    steps: list[str] = [step for step in suspicion.fix if step.effects == ONLY_HARMLESS]
    directory = f"{state.paths.data_dir}/server"
    paths = (f"{directory}/{name}" for name in sorted({"cred/passwd", *attempt.bootstrap_digests}))
    files = " ".join(path for path in paths if path in line.quote)
    if files and line.cause and line.cause.name == "newer-than-datastore":
        sudo = "sudo " if state.node.login.sudo else ""
        steps += [
            "Then move them aside, so that RKE2 writes the snapshot's copies:",
            f"on {state.name}: {sudo}mv --backup=numbered {files} {directory}/",
        ]
    if state.is_server:
        way_around = f'the lead may add `--replace="{attempt.id}: REASON"` to `before`'
    else:
        way_around = format_off_hint(state.name)
    steps = [
        *(steps or [format_unit_hint(state.name, unit)]),
        "systemd keeps starting RKE2, so after the repair, run `restore next` again.",
        f"If it cannot be repaired: {way_around}",
    ]
    details = [f"{row.log}: {row.quote}" for row in failure.lines]
    return Finding(
        f"RKE2 exits at every start, and has restarted {failure.restarts} times",
        where=state.name,
        details=[*details, *([f"suspect: {suspicion.cause}"] if suspicion.cause else [])],
        hint=Fix("\n".join(steps)),
    )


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
