"""Compares the servers with how they were when the restore first saw them. This is pure."""

from collections.abc import Iterable, Iterator

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint
from rke2_acceptance.components.nodes.startup import RESTORE_GUARD_FILE
from rke2_acceptance.operations.restore import conditions
from rke2_acceptance.operations.restore.attempt import Baseline
from rke2_acceptance.operations.restore.state import MEMBER_SIGN_PREFIX
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation


def record_baselines(attempt: Attempt, observation: Observation) -> None:
    """Add the servers that the attempt sees for the first time, and any database that is new."""
    is_first_time = not attempt.baselines
    for state in observation.servers:
        known = attempt.baselines.get(state.name) or _build_baseline(attempt, state)
        has_database = known.has_database or state.has_database
        attempt.baselines[state.name] = Baseline(
            has_database, known.is_api_ready, known.reset_signs
        )
    if is_first_time:
        attempt.had_quorum = any(baseline.is_api_ready for baseline in attempt.baselines.values())


def _build_baseline(attempt: Attempt, state: NodeState) -> Baseline:
    """Return the server's present state, or infer how it was if it is guarded already."""
    if not (attempt.id and state.record.id == attempt.id):
        return Baseline(state.has_database, state.is_api_ready, state.reset_signs)
    # RKE2 names a moved database after the time of the reset.
    first_new_name = f"etcd-old-{state.marker_times.get('record', 0)}"
    signs = tuple(
        sign
        for sign in state.reset_signs
        if sign.startswith(MEMBER_SIGN_PREFIX) or sign < first_new_name
    )
    was_ready = "was-running" in state.markers and "loss" not in attempt.accepted
    return Baseline(state.keeps_database, was_ready and state.node.runs_api_server, signs)


def check_quorum_not_regained(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding if the cluster has recovered between `before` and the first stop."""
    is_decided = "regained-quorum" in attempt.accepted or conditions.has_stopped_server(
        attempt.id, observation
    )
    if not (is_decided or attempt.had_quorum) and observation.find_api_server(attempt.uid):
        yield Finding(
            "the cluster has regained its quorum since the restore was authorized",
            details=["a restore would still lose everything since the snapshot"],
            hint=Hint(
                "to keep the cluster as it is, run `rke2-acceptance restore abandon`\n"
                + conditions.format_acceptance_hint("regained-quorum")
            ),
        )


def check_databases_exist(attempt: Attempt, servers: Iterable[NodeState]) -> Iterator[Finding]:
    """Yield a finding for each server that had a database, and has none now."""
    for state in servers:
        had_database = attempt.baselines.get(state.name, Baseline()).has_database
        exists = state.keeps_database if state.record.id == attempt.id else state.has_database
        if had_database and not (exists or attempt.accepts("vanished", state.name)):
            yield Finding(
                f"its database in {state.paths.data_dir}/server/db has vanished since `before`",
                where=state.name,
                hint=Hint(
                    "if its disk was unmounted, mount it again\n"
                    + conditions.format_acceptance_hint(f"vanished {state.name}")
                ),
            )


def list_new_reset_signs(attempt: Attempt, state: NodeState) -> list[str]:
    """Return what shows that the server's etcd was reset since the attempt first saw it."""
    if state.name not in attempt.baselines:
        return []
    earlier = attempt.baselines[state.name].reset_signs
    # A server without a database gets its first name by joining, or by getting its database back.
    had_name = any(sign.startswith(MEMBER_SIGN_PREFIX) for sign in earlier)
    return [
        sign
        for sign in state.reset_signs
        if sign not in earlier and (had_name or not sign.startswith(MEMBER_SIGN_PREFIX))
    ]


def check_no_manual_reset(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding for each waiting server that was reset by anything but this restore."""
    for state in observation.list_unmarked(attempt.id, "reset", "started"):
        if signs := list_new_reset_signs(attempt, state):
            yield Finding(
                f"etcd was reset outside this restore, which left {', '.join(signs)}",
                where=state.name,
                details=["on their old databases, the other servers would form a second cluster"],
                hint=Fix(_format_manual_rejoin(attempt, state)),
            )


def _format_manual_rejoin(attempt: Attempt, state: NodeState) -> str:
    """Return the two ways on after a reset by hand."""
    return (
        f'to restore the snapshot after all, add `--replace="{attempt.id}: REASON"` to `before`\n'
        "to keep that reset, and let the other servers rejoin it:\n"
        "1. reboot the other servers, which their guards keep stopped, "
        "and rename their server/db/etcd\n"
        f"2. remove the guard {RESTORE_GUARD_FILE} on {state.name}, and start RKE2 there\n"
        f"3. on one other server at a time, name {state.name} as `server`, "
        "remove the guard, and start RKE2\n"
        "4. restart the agents, and run `rke2-acceptance restore abandon` again\n"
        'the commands are under "Remove a guard by hand" in docs/restoring.md'
    )
