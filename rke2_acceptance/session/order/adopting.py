"""Implements `--adopt`: gates that cannot be repeated are attested, and the rest are measured."""

from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.components.nodes.identity import Identity
from rke2_acceptance.procedures.gates import Gate, list_gates
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.valid_records import was_measured
from rke2_acceptance.records.report.impact import describe_drill_impact
from rke2_acceptance.records.standing.advice import (
    ADD_ONS_FACT,
    find_step_to_adopt,
    list_adoption_steps,
)
from rke2_acceptance.records.standing.commands import make_command_formatter
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.marks import get_gate, get_gate_key
from rke2_acceptance.session.outcomes import NotRunError
from rke2_acceptance.session.output.terminal import NOTHING_RUN_MESSAGE

if TYPE_CHECKING:
    from rke2_acceptance.procedures.model.gate import Step
    from rke2_acceptance.records.applylog.state.log_state import LogState
    from rke2_acceptance.session.arguments.adoption import AdoptedGate
    from rke2_acceptance.session.run import Run

ADOPTION: Final[pytest.StashKey[dict[str, AdoptedGate]]] = pytest.StashKey()
_SKIP_TEST_BODY: Final = pytest.StashKey[bool]()
_NOTHING_TO_ADOPT: Final = (
    "Nothing was adopted, because this log has measured these gates itself. "
    "An adoption never replaces a measured verdict."
)


def select_adopted_gates(config: pytest.Config) -> None:
    """Validate `--adopt`, and select the gates of the phases that it names."""
    from rke2_acceptance.session.arguments.adoption import parse_adopt_options

    option = config.option
    if not option.adopt:
        raise pytest.UsageError("--adopt-details needs --adopt")
    if (
        option.authorize
        or option.gate
        or option.markexpr
        or invocation.list_command_options(config)
    ):
        raise pytest.UsageError(
            "--adopt cannot be combined with -m, --gate, --authorize or a command"
        )
    phases, config.stash[ADOPTION] = parse_adopt_options(option.adopt, option.adopt_details)
    option.gate = [
        gate.id
        for gate in list_gates()
        if gate.phase in phases and (gate.adoptable or not gate.needs_authorization)
    ]


def exclude_measured_gates(session: pytest.Session, log: LogState) -> None:
    """Keep gates that this log has already measured from being attested.

    A gate that passed or was accepted is deselected, and any other read-only gate is run again.
    """
    for item in list(session.items):
        gate = get_gate(item)
        key = get_gate_key(item) if gate else ""
        if not (gate and gate.adoptable and was_measured(log.current.records.get(key))):
            continue
        if log.current.records[key].verdict in {Verdict.PASS, Verdict.ACCEPTED}:
            session.items.remove(item)
            session.config.stash[NOTHING_RUN_MESSAGE] = _NOTHING_TO_ADOPT
        elif not gate.needs_authorization:
            del session.config.stash[ADOPTION][gate.id]


def explain_missing_adoption(run: Run, missing_phase: Step) -> tuple[str, list[str]]:
    """Return why a running cluster must be adopted, and the advice that fits its add-ons."""
    description, has_cilium = Identity(run.cluster, run.client).describe_cluster()
    add_ons = [Part.CILIUM.value] if has_cilium else []
    if _has_root_application(run):
        description += ", Argo CD"
        add_ons.append(Part.ARGOCD.value)
    if run.current:
        # `status` contacts nothing, and must advise the same command.
        run.current.facts[ADD_ONS_FACT] = add_ons
    missing_part = f"phase {missing_phase.value}" if run.gate_statuses.is_adopted else "its apply"
    reason = (
        f"this cluster is already running ({description}), and {missing_part} is not in the log"
    )
    return reason, advise_adoption(run, add_ons)


def advise_adoption(run: Run, add_ons: list[str] | None = None) -> list[str]:
    """Return the steps that adopt the open phases, unless a drill would block that adoption."""
    log = run.ledger.read()
    step = find_step_to_adopt(log)
    for gate in run.graph.gates:
        is_needed = step and gate.adoptable and gate.phase.position <= step.position
        if is_needed and (obstacle := _find_obstacle(run, gate, is_adopted=True)):
            return [f"{obstacle}, so it cannot be adopted; see `rke2-acceptance status`"]
    return list_adoption_steps(log, make_command_formatter(log), add_ons)


def _has_root_application(run: Run) -> bool:
    """Return whether Argo CD is known to have its root Application, which is created last."""
    from rke2_acceptance.components.argocd.argocd import ArgoCd

    if not run.cluster.has(Part.ARGOCD):
        return False
    try:
        return ArgoCd(run.cluster, run.client).application() is not None
    except InconclusiveError:
        return False


def warn_about_requirements(run: Run) -> None:
    """Add notes on what the adopted phases lack, so that nobody finds out after a long gate."""
    from rke2_acceptance.operations.requirements import Requirements

    if run.identity is None:
        # No server answers, and the first gate is about to say why.
        return
    phases = {gate.phase for gate, _, _ in run.selected}
    run.notes += Requirements(run.cluster, run.client).warnings.refresh(phases)
    # These results are not evidence for the gate that happens to come first.
    run.client.pop_evidence()


def describe_remaining_drills(run: Run) -> list[str]:
    """Return a note for each drill of the adopted phases that the adoption leaves due."""
    phases = {gate.phase for gate, _, _ in run.selected}
    format_command = make_command_formatter(run.ledger.read())
    drills = {
        status.gate.id: status.gate
        for status in run.gate_statuses.list_statuses()
        if status.gate.drill and not (status.gate.adoptable or status.counts_as_done)
    }
    return [
        f"the drill {gate.id} is not adopted, so phase {gate.phase.value} stays open until it has "
        f"run; it {describe_drill_impact(gate)}: "
        f"{format_command(f'--gate={gate.id}', '--authorize=NAME')}"
        for gate in drills.values()
        if gate.phase in phases
    ]


def attest_instead_of_running(item: pytest.Item, run: Run, gate: Gate) -> None:
    """Record the gate's attestation, and skip the body of its test.

    Raises:
        NotRunError: BLOCKED if the log has a measured failure, or DEFERRED for `not done`.
    """
    from rke2_acceptance.session.arguments.adoption import NOT_DONE

    adopted = run.adoption.get(gate.id)
    if obstacle := _find_obstacle(run, gate, is_adopted=adopted is not None):
        raise NotRunError(Verdict.BLOCKED, f"{obstacle}; an attestation cannot override that")
    statement = run.require_statement()
    if adopted and adopted.details["result"] == NOT_DONE:
        reason = (
            f"{statement.text} (according to {statement.name}); later phases continue without it"
        )
        run.write_log(LineKind.DEVIATION, gate=gate.id, deviation=reason)
        raise NotRunError(Verdict.DEFERRED, reason)
    vars(item)["fixturenames"] = []
    item.stash[_SKIP_TEST_BODY] = True


def _find_obstacle(run: Run, gate: Gate, *, is_adopted: bool) -> str | None:
    """Return the measured failure or the unfinished attempt that forbids attesting the gate."""
    log = run.ledger.read()
    earlier = map(log.historical.records.get, run.graph.list_keys(gate))
    for record in (*log.open_undos, *earlier) if is_adopted else ():
        if record and was_measured(record) and not record.verdict.satisfies_dependents:
            return f"{record.key} is {record.verdict} in this log"
    if gate.drill and log.current.find_unfinished_attempt(gate.id):
        return f"an attempt at {gate.id} has not finished"
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Skip the body of a test whose gate is attested instead of run."""
    return pyfuncitem.stash.get(_SKIP_TEST_BODY, None)
