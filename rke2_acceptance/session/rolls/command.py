"""Runs one command of a roll: it reads the roll, starts the run, and calls a step or `abandon`."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS, find_check
from rke2_acceptance.cluster.queries.findings import NO_HINT, split_into_findings
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import find_similar, format_first_names, sanitize
from rke2_acceptance.common.workstation.installation import COMMAND_NAME, ROLL_TESTS
from rke2_acceptance.operations.health.skipped import list_nodes_left_behind
from rke2_acceptance.operations.roll_checks.encryption_key import find_rotated_server
from rke2_acceptance.operations.roll_checks.maintenance import adapt_cluster
from rke2_acceptance.operations.roll_checks.skips import SKIP_ACCEPTANCE, leave_out_nodes
from rke2_acceptance.operations.roll_checks.withdrawal import Withdrawal
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from rke2_acceptance.procedures.rolls.rules import list_nodes_in_transition
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
from rke2_acceptance.procedures.rolls.store import DamagedRollError, RollStore
from rke2_acceptance.records.applylog.health.results import VERSIONS
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.records.report import rolls
from rke2_acceptance.records.standing.commands import parse_target_options
from rke2_acceptance.session import startup, target
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.arguments.acceptances import split_acceptances
from rke2_acceptance.session.interrupts import SignalHandler
from rke2_acceptance.session.output import terminal
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.output.sanitize import sanitize_output_line
from rke2_acceptance.session.rolls import membership, opening, readiness, steps
from rke2_acceptance.session.rolls.batches import BatchReservation
from rke2_acceptance.session.rolls.procedure import ROLL, STATE_TITLE
from rke2_acceptance.session.rolls.runner import RollRunner, RollScreen
from rke2_acceptance.session.rolls.shared_state import SharedState
from rke2_acceptance.session.shared_client import get_shared_client
from rke2_acceptance.session.state import (
    CLIENT,
    CLUSTER,
    COMMAND_FAILED,
    ROLL_MODULES,
    ROLL_REQUEST,
    RUN,
    SIGNAL_HANDLER,
)
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.session.rolls.plan import format_plan
lazy from rke2_acceptance.session.rolls.watch import run_watch
lazy from rke2_acceptance.session.run import Run

_MAX_NAMES: Final = 10
_MAX_NAME_LENGTH: Final = 80
_MAX_NODE_NAME_LENGTH: Final = 253


def parse_acceptances(values: Iterable[str]) -> dict[str, str]:
    """Return the reasons by `NAME` or `NAME=OBJECT`, or raise `UsageError`."""
    return split_acceptances(values, _require_acceptable)


def _require_acceptable(name: str) -> None:
    """Raise `UsageError` unless this names a health check, a finding or an acceptable gate."""
    if name == SKIP_ACCEPTANCE:
        return
    gates = {declared.gate.id: declared for declared in ROLL.list_gates()}
    codes = [code for check in CHECKS for code in (*check.codes, f"{check.id}.unknown")]
    if name in gates and not gates[name].acceptable:
        raise pytest.UsageError(
            f"--accept: a failure of {name} cannot be accepted. {gates[name].gate.stop}"
        )
    if name not in gates and name not in codes and not find_check(name):
        similar = find_similar(name, [*gates, *codes, *(check.name for check in CHECKS)])
        raise pytest.UsageError(
            f"--accept: `{name}` is not a health check, a finding code or a gate of a roll. "
            + (f"Did you mean {similar}? " if similar else "")
            + f"`{COMMAND_NAME} list` shows their names."
        )


def run_abandon(runner: RollRunner, damage: DamagedRollError | None = None) -> bool:
    """Close the roll, remove its labels, and return whether it is closed. The API may be down.

    A roll with `damage` cannot take another event, so its files are set aside.
    """
    run = runner.run

    def close() -> None:
        if damage:
            run.log_step("set the damaged roll aside", host=damage.host, state="intended")
            runner.require_running()
            path = runner.state.store.set_aside(damage.host)
            run.add_note(f"the damaged files were moved to {path} on {damage.host}")
            return
        runner.record(EventType.ABANDONED, reason=runner.request.reason)
        if changing := list_nodes_in_transition(runner.roll):
            run.add_note(f"not passed, and possibly still being changed: {_format(changing)}")

    def abandon() -> None:
        # Closing comes first, so that `watch` cannot release a node after the labels are gone.
        close()
        for note in (*_withdraw_nodes(run), *_describe_nodes(run)):
            run.add_note(note)
        run.record_fact("notes", list(run.notes))

    return runner.run_check("abandon.state", "The roll is closed", "", abandon)


def _withdraw_nodes(run: Run) -> Iterator[str]:
    """Remove the release labels and the Jobs that have not started, and yield notes about that."""
    withdrawal = Withdrawal(run.cluster, run.client, run.log_step)
    try:
        withdrawal.withdraw()
    except InconclusiveError as error:
        yield (
            f"the label {RELEASE_LABEL} could not be removed: {_first_finding(error)}. Once the "
            "API answers, run `kubectl get jobs,pods -A -l upgrade.cattle.io/node`. Wait for a job "
            "that has started, delete one that has not, and then run "
            f"`kubectl label nodes --all {RELEASE_LABEL}-`"
        )
    if withdrawal.deleted_jobs:
        yield f"deleted the job that had not started on {_format(sorted(withdrawal.deleted_jobs))}"
    if withdrawal.unlabelled:
        yield f"removed the label {RELEASE_LABEL} from {_format(withdrawal.unlabelled)}"
    if withdrawal.running:
        yield (
            f"system-upgrade-controller is still upgrading {_format(sorted(withdrawal.running))}, "
            "and may kill a job whose node loses its label. Once it has finished, run "
            f"`kubectl label nodes --all {RELEASE_LABEL}-`"
        )


def _describe_nodes(run: Run) -> Iterator[str]:
    """Yield notes about the nodes that are cordoned and about mixed versions."""
    try:
        nodes = Nodes(run.cluster, run.client).via_api.refresh().nodes
    except InconclusiveError as error:
        yield f"cordoned nodes and versions could not be listed: {_first_finding(error)}"
        return
    if cordoned := [node.name for node in nodes if node.unschedulable]:
        yield f"still cordoned: {_format(cordoned)}"
    versions = dict.fromkeys(node.kubelet for node in nodes)
    listed = [sanitize(version, _MAX_NAME_LENGTH) for version in versions]
    run.log_step("read the nodes' versions", state="done", **{VERSIONS: listed})
    for version in versions if len(versions) > 1 else ():
        names = _format(node.name for node in nodes if node.kubelet == version)
        yield f"mixed versions: {sanitize(version, _MAX_NAME_LENGTH)} on {names}"


def _first_finding(error: InconclusiveError) -> str:
    """Return what was observed first, without the advice that belongs to a gate."""
    finding = next(iter(getattr(str(error), "findings", ())), str(error))
    return str(getattr(finding, "observed", finding))


def _format(names: Iterable[str]) -> str:
    """Return the first few names, made safe to print."""
    return format_first_names([sanitize(name, _MAX_NAME_LENGTH) for name in names], _MAX_NAMES)


def run_command(session: pytest.Session) -> None:
    """Run the command that the session selects, or print its plan."""
    config, request = session.config, session.config.stash[ROLL_REQUEST]
    config.stash[COMMAND_FAILED] = True
    live = LiveLine(results_to_stderr=request.action == "next" and not request.node)
    try:
        accepted = _validate(session)
        if config.option.plan:
            live.print_results(format_plan(config))
            config.stash[COMMAND_FAILED] = False
            return
        target.open_ledger(config)
        config.stash[SIGNAL_HANDLER] = SignalHandler(live.print_notice)
        config.stash[SIGNAL_HANDLER].install()
        state, roll, error = _connect(config, live), None, None
        changes = membership.NodeChanges()
        try:
            roll = _select_roll(config, state)
            changes = _find_node_changes(config, state, roll)
        except InconclusiveError as unreadable:
            error = unreadable
    except pytest.UsageError, KeyboardInterrupt:
        target.disable_html_report(config)
        raise
    finally:
        live.clear()
    runner = _start_run(session, live, state, roll, accepted, changes=changes)
    if roll:
        roll = membership.apply_node_changes(runner, roll, changes)
    if isinstance(error, DamagedRollError) and request.action == "abandon":
        config.stash[COMMAND_FAILED] = not run_abandon(runner, error)
    elif error:
        runner.report_error(f"{request.action}.state", STATE_TITLE, error)
    elif roll and roll.is_open and request.action != "before" and request.node in roll.skipped:
        is_passed = membership.report_skipped_node(runner, roll, request.nodes[0])
        config.stash[COMMAND_FAILED] = not is_passed
    elif roll and (_run_action(runner, roll) if roll.is_open else _report_completed(runner)):
        runner.require_running()
        # `watch` may have seen a gate fail that passed later.
        config.stash[COMMAND_FAILED], session.testsfailed = False, 0


def print_status(config: pytest.Config) -> bool:
    """Print where the roll stands, and return whether that could be read. Nothing is logged."""
    request, live = config.stash[ROLL_REQUEST], LiveLine()
    try:
        roll = _connect(config, live).read()
    except InconclusiveError as error:
        for finding in split_into_findings(error):
            problem = finding.copy_with(hint=NO_HINT)
            live.print_notice(f"UNKNOWN  the state of the roll cannot be read: {problem}")
            for step in finding.hint.splitlines():
                live.print_notice(f"next: {step}")
        return False
    if roll and roll.is_open:
        opening.require_own_command(request, roll)
    elif roll and roll.skipped:
        roll = _forget_upgraded_nodes(config, roll)
    versions = _read_versions(config)
    if config.option.rke2_json:
        live.print_results(rolls.format_roll_json(roll, versions).splitlines())
    else:
        options = parse_target_options(request.format_command("status"))
        lines = rolls.format_roll_lines(roll, datetime.now(UTC), options, versions)
        live.print_results(map(redact, lines))
    return True


def _read_versions(config: pytest.Config) -> dict[str, str]:
    """Return the version of each node's kubelet, or nothing if the API does not answer."""
    try:
        nodes = Nodes(config.stash[CLUSTER], config.stash[CLIENT]).via_api().nodes
    except InconclusiveError:
        return {}
    return {
        sanitize(node.name, _MAX_NODE_NAME_LENGTH): sanitize(node.kubelet, _MAX_NAME_LENGTH)
        for node in nodes
    }


def _forget_upgraded_nodes(config: pytest.Config, roll: Roll) -> Roll:
    """Return a closed roll without the skipped nodes that are known to have caught up or gone."""
    cluster = config.stash[CLUSTER]
    with suppress(InconclusiveError):
        nodes = Nodes(cluster, config.stash[CLIENT]).via_api()
        return replace(roll, skipped=list_nodes_left_behind(roll, cluster, nodes))
    return roll


def _select_roll(config: pytest.Config, state: SharedState) -> Roll:
    """Return the roll of the command. That of `check` is a draft, which is never opened."""
    request = config.stash[ROLL_REQUEST]
    cluster = config.stash[CLUSTER]
    if request.action == "check":
        return opening.draft_roll(request, cluster, RollKind.UPGRADE)
    return opening.select_roll(request, cluster, state.read())


def _find_node_changes(
    config: pytest.Config, state: SharedState, roll: Roll
) -> membership.NodeChanges:
    """Return the nodes that the command skips or adds, without waiting for a skipped one."""
    request = config.stash[ROLL_REQUEST]
    if not roll.is_open or request.action == "abandon":
        return membership.NodeChanges()
    cluster = config.stash[CLUSTER]
    client = config.stash[CLIENT]
    adapted = adapt_cluster(cluster, roll.kind, list(roll.nodes))
    reduced = leave_out_nodes(adapted, {*roll.skipped, *request.skips}, state.store.host)
    if reduced is not cluster:
        client.extend(reduced.with_skipped_nodes)
    return membership.find_node_changes(request, cluster, client, roll)


def _validate(session: pytest.Session) -> dict[str, str]:
    """Refuse whatever is wrong without asking the cluster, and return the acceptances."""
    config, request = session.config, session.config.stash[ROLL_REQUEST]
    if CLUSTER not in config.stash:
        raise pytest.UsageError(invocation.NO_INVENTORY_MESSAGE)
    files = {path.stem for path in ROLL_TESTS.glob("test_*.py")}
    if missing := sorted(files - config.stash[ROLL_MODULES].keys()):
        raise pytest.UsageError(
            f"a step runs only as a whole, but pytest did not collect {ROLL_TESTS}/{missing[0]}.py"
        )
    request.require_known_nodes(config.stash[CLUSTER])
    # Without nodes, `before` may be resuming a roll that has them.
    if request.nodes or config.option.plan:
        opening.require_possible(request, config.stash[CLUSTER])
    return parse_acceptances(request.acceptances)


def _connect(config: pytest.Config, live: LiveLine) -> SharedState:
    """Return the roll's state on the cluster, with the client that the whole run will use."""
    cluster, request = config.stash[CLUSTER], config.stash[ROLL_REQUEST]
    config.hook.rke2_phase_starting(config=config, phase="checks")
    client = get_shared_client(config, live)
    replaced = request.node if request.kind is RollKind.REPLACE else None
    # The node that is being changed may carry the state, or the way to it.
    timeout = cluster.limits.roll_node if request.action in {"node", "watch"} else 0.0
    # Only `before` can do without a server that may keep the roll, by opening a new one.
    skipped = request.skips if request.action in {"check", "before"} else ()
    store = RollStore(cluster, client, replaced, request.format_command, skipped)
    return SharedState(store, live, timeout)


def _start_run(
    session: pytest.Session,
    live: LiveLine,
    state: SharedState,
    roll: Roll | None,
    accepted: dict[str, str],
    *,
    changes: membership.NodeChanges,
) -> RollRunner:
    """Log the start of the run, and print its header. Without a roll, its state is unreadable."""
    config, request = session.config, session.config.stash[ROLL_REQUEST]
    ledger, client = target.open_ledger(config), config.stash[CLIENT]
    procedure, instance = (roll.kind.value, roll.id) if roll else (request.command, None)
    ledger.label_lines(
        procedure=procedure, instance=None if request.action == "check" else instance
    )
    arguments = [
        request.command,
        request.action,
        *(request.nodes if request.action != "before" else ()),
    ]
    # A new roll's id is of use only once `before` has passed and opened it.
    is_new = roll is not None and not roll.events
    subject = " ".join(arguments) + (f" | roll {roll.id}" if roll and not is_new else "")
    signals = config.stash[SIGNAL_HANDLER]
    with signals.defer_signals("opening the log, stopping after it"):
        graph = ROLL.to_json(roll.kind) if roll else []
        run = startup.start_run(
            config, [], signals, roll_step=request.action, graph=graph, new_roll=is_new
        )
        config.stash[RUN], run.live, run.client = run, live, client
        screen = RollScreen(config, run, sanitize_output_line(subject))
        terminal.start_screen(session, run, screen)
    if roll and request.action != "abandon":
        adapted = adapt_cluster(run.cluster, roll.kind, list(roll.nodes))
        run.cluster = leave_out_nodes(adapted, {*roll.skipped, *changes.skipped}, state.store.host)
        client.extend(run.cluster.with_skipped_nodes)
    runner = RollRunner(session, run, state, screen, accepted)
    if roll and roll.events:
        runner.log_events(roll)
    return runner


def _run_action(runner: RollRunner, roll: Roll) -> bool:
    """Run the step or the other action, and return whether the caller may go on."""
    config, request = runner.config, runner.request
    match request.action:
        case "check" | "before":
            run_step = readiness.run_check if request.action == "check" else steps.run_before
            return bool(run_step(runner, roll))
        case "next":
            return _run_next(runner, roll)
        case "node":
            return bool(steps.run_node(runner, request.nodes[0]))
        case "after":
            return bool(steps.run_after(runner))
        case "abandon":
            return run_abandon(runner)

    config.hook.rke2_roll_step_starting(config=config, step="watch", roll=roll, node=None)
    return bool(run_watch(runner))


def _report_completed(runner: RollRunner) -> bool:
    """Tell a playbook that `watch` has done its last steps for it, and let it go on."""
    title = "`watch` has checked this, and has completed the roll"
    return runner.run_check(f"{runner.request.action}.state", title, "", lambda: None)


def _run_next(runner: RollRunner, roll: Roll) -> bool:
    """Reserve the named node, or else the next one, whose name is then the only output."""
    request, run, resume = runner.request, runner.run, bool(runner.request.options["resume"])
    may_wait = not request.options["no_wait"]
    if roll.parallel > 1:
        reservation = BatchReservation(runner)
        may_go_on = reservation.run()
        if reservation.name and not request.node:
            _print_name_at_exit(runner, reservation.name)
        return may_go_on
    if request.node:
        return bool(steps.run_next(runner, request.node, resume=resume, may_wait=may_wait))
    if (name := rules.find_next_node(roll)) is None:
        return steps.report_nothing_left(runner)
    try:
        name = find_rotated_server(run.cluster, run.client, roll) or name
    except InconclusiveError as error:
        runner.report_error("next.state", STATE_TITLE, error)
        return False
    _print_name_at_exit(runner, name)
    return bool(steps.run_next(runner, name, resume=resume, may_wait=may_wait))


def _print_name_at_exit(runner: RollRunner, name: str) -> None:
    """Print the name of the node that `next` has reserved, if the run ends with exit 0."""

    def print_name() -> None:
        # Until the log is closed, the run can still fail.
        if runner.session.exitstatus == 0:
            LiveLine().print_results([name])

    runner.config.add_cleanup(print_name)
