"""`upgrade check`: runs the read-only gates of `before`, and opens no roll."""

from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.messages.text import format_first_names, sanitize
from rke2_acceptance.operations.roll_checks.target import describe_versions
from rke2_acceptance.procedures.model.repeatable import StepTasks
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.rules import list_nodes_in_transition
from rke2_acceptance.records.standing.rolls import format_roll_title
from rke2_acceptance.session.health.settings import LEFT_OUT_CHECKS
from rke2_acceptance.session.rolls import procedure, steps
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.session.rolls.runner import RollRunner

# The gates are named, so that one which creates objects or runs a user's code never joins them.
GENERAL_GATES: Final = frozenset(
    f"before.{name}"
    for name in (
        *("health", "skew", "disk", "budgets", "room", "access"),
        *("configuration", "rejoin", "prerequisites", "rancher"),
    )
)
TARGET_GATES: Final = frozenset(
    f"before.{name}"
    for name in (
        *("target", "known-release", "etcd-version", "removed-apis", "target-settings"),
        *("stored-versions", "plans", "plan-selector", "release-label"),
    )
)
_MAX_NAMES: Final = 8
_MAX_TEXT_LENGTH: Final = 120


def list_tasks(roll: Roll, cluster: Cluster) -> StepTasks:
    """Return the tasks of `before` that need no snapshot and keep nothing for a roll."""
    expanded = procedure.before.expand(roll, cluster)
    selected = GENERAL_GATES | TARGET_GATES
    left_out = {gate: reason for gate, reason in expanded.left_out.items() if gate in selected}
    tasks = []
    for task, declared in expanded.tasks:
        if task.gate.id in TARGET_GATES and roll.target is None:
            left_out[task.gate.id] = "no target was named with --to"
        elif task.gate.id in selected:
            tasks.append((task, declared))
    return StepTasks(tasks, left_out)


def run_check(runner: RollRunner, draft: Roll) -> bool:
    """Run every gate, whatever the others find, and return whether the cluster is ready."""
    is_free = runner.run_check(
        "check.state", "Nothing forbids a roll", "", lambda: _check_state(runner, draft)
    )
    roll = _combine(draft, runner.state.roll)
    context = runner.create_context(roll, None)
    context = replace(context, options={**context.options, "check_only": True})
    expanded = list_tasks(roll, context.cluster)
    runner.send_batch(
        [declared for _, declared in expanded.tasks],
        context,
        lambda client: run_query(client, describe_versions(replace(context, client=client))),
    )
    has_versions = runner.run_check(
        "check.versions", "The running versions are known", "", lambda: _show(runner, context)
    )
    runner.config.stash[LEFT_OUT_CHECKS] = expanded.left_out
    runner.screen.print_left_out(expanded.left_out)
    failures = runner.run_gates(expanded.tasks, context)
    return is_free and has_versions and not failures


def _check_state(runner: RollRunner, draft: Roll) -> None:
    """Name the open roll, if there is one, and fail for whatever would refuse every `before`."""
    latest = runner.state.read()
    roll = latest if latest and latest.is_open else draft
    if roll.events:
        title = sanitize(f"{roll.id}, {format_roll_title(roll)}", _MAX_TEXT_LENGTH)
        runner.run.add_note(f"A roll is open: {title}.")
    if changing := [sanitize(name, _MAX_TEXT_LENGTH) for name in list_nodes_in_transition(roll)]:
        names = format_first_names(changing, _MAX_NAMES)
        runner.run.add_note(f"The files of {names} are not checked until that change has passed.")
    steps.require_same_cluster(runner, roll, None, must_be_known=False)
    steps.require_no_flags(runner, roll)


def _combine(draft: Roll, latest: Roll | None) -> Roll:
    """Return the upgrade to check, with the progress of the open roll, which explains findings."""
    if latest is None or not latest.is_open:
        return draft
    is_same = latest.kind is RollKind.UPGRADE and draft.target in {None, latest.target}
    skipped = latest.skipped | draft.skipped
    return replace(
        latest,
        kind=RollKind.UPGRADE,
        target=latest.target if is_same else draft.target,
        nodes={
            name: latest.nodes.get(name, progress)
            for name, progress in draft.nodes.items()
            if name not in skipped
        },
        skipped=skipped,
        drains=draft.drains or (is_same and latest.drains),
        accepted=latest.accepted if is_same else {},
    )


def _show(runner: RollRunner, context: RollContext) -> None:
    """Show and log the current versions, and the path to the target."""
    sentences = run_query(context.client, describe_versions(context))
    for sentence in sentences:
        runner.run.add_note(sentence)
    runner.run.record_fact("notes", sentences)
