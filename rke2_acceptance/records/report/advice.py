"""Works out which command the operator should run next, with the options that name the cluster."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.workstation.installation import COMMAND, COMMAND_NAME
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.model.run_kinds import RUN_KINDS
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.holder import find_logged_difference
from rke2_acceptance.records.applylog.legacy_text import get_finding_codes
from rke2_acceptance.records.applylog.record import (
    API_ONLY_FIELD,
    GateRecord,
    LineKind,
    parse_name_set,
)
from rke2_acceptance.records.applylog.state.acceptances import list_restore_obstacles
from rke2_acceptance.records.applylog.state.ended_freeze import has_freeze_ended
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.records.applylog.state.refusals import list_open_refusals
from rke2_acceptance.records.applylog.state.restores import get_restore_step
from rke2_acceptance.records.applylog.state.valid_records import was_measured
from rke2_acceptance.records.report import drill_advice, reruns
from rke2_acceptance.records.report.drill_advice import needs_escalation
from rke2_acceptance.records.report.due_gates import DueRun, describe_attestations, list_due_runs
from rke2_acceptance.records.report.findings import format_finding_headline, get_record_findings
from rke2_acceptance.records.report.subcommands import join_command, use_subcommand

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterable, Sequence

    from rke2_acceptance.procedures.gates import Gate
    from rke2_acceptance.procedures.model.gate import Step
    from rke2_acceptance.procedures.model.procedure import TaskGraph
    from rke2_acceptance.records.applylog.record import LogLine
    from rke2_acceptance.records.applylog.state.gate_status import GateStatus
    from rke2_acceptance.records.applylog.state.log_state import LogState

_TARGET_OPTIONS: Final = (
    "--lab",
    "--lab-nodes",
    "--lab-inventory",
    "--inventory",
    "--ssh",
    "--ssh-config",
    "--reports",
    "--ask-sudo-password",
    "--sudo-password-file",
    "--sudo-password-hosts",
    "--network-image",
)
_LOG_OPTIONS: Final = ("--lab", "--lab-inventory", "--inventory", "--ssh", "--reports")
"""The target options that the commands which only read the log accept."""
_KUBECONFIG_OPTIONS: Final = ("--kubeconfig", "--context", "--rke2-kubeconfig", "--rke2-context")
"""In a run that was not API only, the first two belong to the user's own code."""
# One option: `--gate=C.2,C.3`, `--attest="G.4=two words"` with either quotes, or
# `'--adopt=b=two words'`.
_OPTION: Final = r"""(?: (?:'--[^']*'|--[\w-]+(?:=(?:"[^"]*"|'[^']*'|[^\s`;)]*[^\s`;),.]))?))"""

CALL_LEAD_ADVICE: Final = "call the lead, who decides whether it is done again"
SIGN_OFF_REQUIRED: Final = "Manual sign-off required"
ATTEST_FIRST: Final = "check it yourself, then replace TEXT with what you observed"
ADD_ONS_FACT: Final = "installed add-ons"


def _find_options(command: str, names: Container[str]) -> list[str]:
    """Return the command line's options that have one of these names, each as one argument."""
    try:
        argv = shlex.split(command)
    except ValueError:
        argv = command.split()
    options: list[str] = []
    for index, argument in enumerate(argv):
        name, equals, _ = argument.partition("=")
        if name not in names:
            continue
        if equals or name in {"--lab", "--ask-sudo-password"}:
            options.append(argument)
        elif index + 1 < len(argv):
            options.append(f"{name}={argv[index + 1]}")
    return options


def parse_target_options(command: str, *, api_only: bool = False) -> list[str]:
    """Return the options with which a command line named its cluster and its log.

    The scenarios are among them, because they describe the cluster that the lab simulates.
    """
    names = _TARGET_OPTIONS + _KUBECONFIG_OPTIONS if api_only else _TARGET_OPTIONS
    # Only the last value of a repeated option was used, except for the list of hosts.
    by_name = {
        option if option.startswith("--sudo-password-hosts") else option.partition("=")[0]: option
        for option in _find_options(command, names)
    }
    return [*by_name.values(), *_parse_scenario_options(command)]


def _parse_scenario_options(command: str) -> list[str]:
    """Return the options with which a command line loaded scenarios into the lab."""
    return _find_options(command, {"--scenario"})


def add_target_options(text: str, target: Sequence[str]) -> str:
    """Append the target options to each command of this suite in the text that lacks them.

    A check does not know how the run was started. Without the options, a command in its advice
    would be refused, or would go to another cluster.
    """

    def complete(match: re.Match[str]) -> str:
        if parse_target_options(match[0]):
            return match[0]
        options = _find_options(shlex.join(target), _LOG_OPTIONS) if match["log"] else target
        return f"{match[0]} {shlex.join(options)}".rstrip()

    step_command = rf"{COMMAND_NAME} (?:upgrade|maintenance|restore) (?:status|abandon){_OPTION}*"
    kinds = "|".join(marker.replace("_", " ") for kind in RUN_KINDS for marker in kind.markers)
    health = r"health(?: [a-z][a-z-]+| H\d+)?"
    check_command = rf"{COMMAND_NAME} (?:{health}|{kinds}|ping|upgrade next)(?=`)"
    log_command = rf"(?P<log>(?:{COMMAND_NAME}|{re.escape(COMMAND.log)}) status{_OPTION}*)"
    gate_command = rf"{re.escape(COMMAND.gates)}{_OPTION}+"
    pattern = rf"(?<![\w/.-])(?:{step_command}|{check_command}|{log_command}|{gate_command})"
    # A text without a command is returned as it is, because it may be of a subclass of `str`.
    return re.sub(pattern, complete, text) if target and re.search(pattern, text) else text


def find_step_to_adopt(log: LogState) -> Step | None:
    """Return the phase that only an adoption can supply, or None if no adoption is needed."""
    return log.rules.find_step_to_adopt(
        has_workers=log.current.has_workers, has_restore=drill_advice.has_restore_test(log)
    )


def list_adoption_steps(
    log: LogState, format_command: Callable[..., str], add_ons: Container[str] | None = None
) -> list[str]:
    """Return the lines that advise how to adopt the phases that are still open.

    `add_ons` names the installed parts. The default is what the last blocked gate has recorded.
    """
    if difference := find_logged_difference(log.lines):
        # What a colleague has measured must not be replaced with an attestation.
        return [difference[1]]
    open_phases = {
        status.gate.phase
        for status in list_gate_statuses(log)
        if not (status.is_satisfied or status.caveat)
    }
    if add_ons is None:
        records = (record for record in log.latest_records.values() if ADD_ONS_FACT in record.facts)
        latest = max(records, key=lambda record: record.seq or 0, default=None)
        add_ons = parse_name_set(latest.facts[ADD_ONS_FACT]) if latest else {Part.CILIUM}
    return log.rules.list_adoption_steps(open_phases, format_command, add_ons)


@dataclass(frozen=True, slots=True)
class Advice:
    """The next step, usually a command, and what a person has to do before it can succeed."""

    step: str
    preparation: Sequence[str] = ()  # what to repair, resolve or choose
    instructions: Sequence[str] = ()  # the runbook's own manual work
    gate_ids: Sequence[str] = ()  # the open gates that the command runs


def list_open_problems(statuses: Sequence[GateStatus], log: LogState) -> list[GateRecord]:
    """Return the open undos, the failing gates and the refused drills, most urgent first.

    Undos come first, then gates about the cluster before the others, and FAIL before UNKNOWN.
    """
    failing = [
        status.record
        for status in statuses
        if status.record
        and status.record.verdict in {Verdict.FAIL, Verdict.UNKNOWN}
        and status.key in log.current.records
        and (was_measured(status.record) or not status.gate.adoptable)
    ]
    failing += (status.unreached for status in statuses if status.unreached)
    failing += list_open_refusals(log)
    failing.sort(
        key=lambda record: (not gates.is_about_cluster(record.gate), record.verdict != Verdict.FAIL)
    )
    return [*drill_advice.list_due_undos(log), *failing]


def get_last_target_options(
    log: LogState, *, for_gates: bool = False, api_only: bool = False, with_faults: bool = False
) -> list[str]:
    """Return the options with which the last run named its cluster and its log.

    Gates need an inventory, so `for_gates` ignores the runs that discovered the cluster. Only
    a result of a run with a kubeconfig is repeated with one, which `api_only` asks for.

    In the lab, leaving out the scenarios of a run that failed stands for the repair. A command that
    is to be run before the repair needs `with_faults`, which keeps them. Healthy ones always stay.
    """
    lines = [line for line in log.lines if not (for_gates and line.fields.get("discovered"))]
    alike = (line for line in lines if bool(line.fields.get(API_ONLY_FIELD)) == api_only)
    start = _find_last_start(alike) or _find_last_start(lines)
    options = parse_target_options(_get_command(start), api_only=api_only)
    if log.reports_options is not None:
        options = [option for option in options if not option.startswith("--reports=")]
        options += log.reports_options
        # As in the advice of a run, the scenarios come last.
        options.sort(key=lambda option: option.startswith("--scenario="))
    if with_faults and not log.open_restore:
        return options
    # These scenarios stay in force while other commands are run in between.
    lasting = _list_restore_scenarios(log) if log.open_restore else []
    lasting += _list_simulation_options(log) if "--lab" in options else []
    # Once a restore has ended, the servers that its scenario lost are back.
    is_over = start is not None and (get_restore_step(start) or _needs_repair(log, start.run))
    if lasting or log.open_restore or is_over:
        healthy = parse_name_set(start.fields.get("healthy_scenarios")) if start else set()
        faults = {option for option in options if option.startswith("--scenario=")}
        faults -= {f"--scenario={name}" for name in healthy}
        options = [option for option in options if option not in faults]
    return list(dict.fromkeys([*options, *lasting]))


def _needs_repair(log: LogState, run_id: str) -> bool:
    """Return whether the run has found a problem, other than that an attestation is missing."""
    records = [*log.latest_records.values(), *log.checks.values(), *log.open_undos]
    records += (record for roll in log.rolls.by_id.values() for record in roll.records.values())
    return any(
        record.run == run_id
        and record.verdict in {Verdict.FAIL, Verdict.UNKNOWN}
        and not needs_attestation(record)
        for record in records
    )


def make_command_formatter(
    log: LogState, *, for_gates: bool = False, api_only: bool = False
) -> Callable[..., str]:
    """Return a function that turns options into a command for the last run's cluster."""
    target = get_last_target_options(log, for_gates=for_gates, api_only=api_only)
    last_arguments = _find_last_command(log.lines).split()[1:]
    return lambda *options: join_command(
        [COMMAND.gates, *use_subcommand(options, last_arguments), *target]
    )


def _list_simulation_options(log: LogState) -> list[str]:
    """Return the scenario files of the last run of a user's gates; they simulate software."""
    declared = {gate.id for gate in log.declarations.gates}
    if not declared:
        return []
    runs = {record.run for record in log.historical.records.values() if record.gate in declared}
    command = _find_last_command(line for line in log.lines if line.run in runs)
    scenarios = _parse_scenario_options(command)
    return [option for option in scenarios if option.endswith((".yaml", ".yml"))]


def get_restore_options(log: LogState) -> list[str]:
    """Return the options for a restore's next command, even if the restore has not begun."""
    return list(dict.fromkeys([*get_last_target_options(log), *_list_restore_scenarios(log)]))


def _list_restore_scenarios(log: LogState) -> list[str]:
    """Return the scenarios of a restore's last step, which keep the lab's lost servers lost."""
    return _parse_scenario_options(_find_last_command(filter(get_restore_step, log.lines)))


def was_interrupted(record: GateRecord) -> bool:
    """Return whether a gate has no verdict of its own only because its run was ended."""
    return get_finding_codes(record) == [FindingCode.INTERRUPTED]


def is_suite_command(text: str) -> bool:
    """Return whether the text is a command of this suite that can be run as it is."""
    return text.startswith((f"{COMMAND.gates} ", f"{COMMAND.log} ", f"{COMMAND_NAME} "))


def get_next_step(statuses: Sequence[GateStatus], log: LogState) -> str | None:
    """Return only the step of `get_advice`, or None if nothing is left to do."""
    advice = get_advice(statuses, log)
    return advice.step if advice else None


def get_advice(statuses: Sequence[GateStatus], log: LogState) -> Advice | None:
    """Return what to do about the worst open problem, or else about the first gates that are due.

    Running the advised command changes the advice, unless the advice says what has to be done
    first.
    """
    if log.has_only_rolls or log.open_restore:
        return get_drill_advice(log)
    if log.cluster.is_discovered and log.cluster.is_api_only:
        command = shlex.join(
            [COMMAND_NAME, "health", "--ssh=SERVER", *get_last_target_options(log)]
        )
        return Advice(command, ["every run so far was API only; this also checks etcd and hosts"])
    if log.cluster.is_discovered and log.written_inventory:
        replaced = ("--ssh=", "--lab-inventory=", "--sudo-password-hosts=")
        kept = [word for word in get_last_target_options(log) if not word.startswith(replaced)]
        name = "--lab-inventory" if "--lab" in kept else "--inventory"
        return Advice(
            shlex.join([COMMAND_NAME, "health", *kept, f"{name}={log.written_inventory}"])
        )
    if log.cluster.is_discovered:
        command = shlex.join([COMMAND_NAME, "init", *get_last_target_options(log)])
        return Advice(command, ["gates and drills need an inventory; this command writes one"])
    return (
        get_drill_advice(log)
        or _advise_on_drill_guard(log)
        or _advise_on_other_log(log)
        or _advise_on_failed_gates(statuses, log)
        or _advise_on_due_gates(statuses, log)
        or _advise_on_killed_drills(statuses, log)
    )


def get_drill_advice(log: LogState) -> Advice | None:
    """Return the advice about a running drill, an open restore or undo, or a leftover lock."""
    format_command = make_command_formatter(log, for_gates=True)
    if log.undo_tracker.running_drills:
        return Advice(drill_advice.format_wait_advice(log))
    if log.open_restore:
        command = shlex.join([COMMAND_NAME, "restore", "status", *get_last_target_options(log)])
        return Advice(command, [f"finish or abandon restore {to_single_line(log.open_restore)}"])
    if log.undo_tracker.frozen:
        return Advice(
            "touch nothing, and do NOT retry the restore: escalate to the lead with its report"
        )
    if log.open_undos:
        *preparation, command = drill_advice.list_undo_steps(log.open_undos[0], log, format_command)
        return Advice(command, preparation)
    if leftover := log.undo_tracker.leftover_locks:
        return Advice(format_command(*drill_advice.build_unlock_options(leftover)))
    return None


def _advise_on_drill_guard(log: LogState) -> Advice | None:
    """Return the advice about a restore drill that only the servers have shown to this log."""
    if not log.current.has_drill_guard:
        return None
    options = get_last_target_options(log, for_gates=True, with_faults=True)
    preparation = [
        "a restore drill has not finished, so this may be a FREEZE: start and stop nothing by hand",
        "once it has ended, run any read-only gate to update this advice",
    ]
    return Advice(shlex.join([COMMAND_NAME, "restore", "status", *options]), preparation)


def _advise_on_other_log(log: LogState) -> Advice | None:
    """Return the advice to get the current log, if someone else has it."""
    difference = find_logged_difference(log.lines)
    return Advice(difference[1]) if difference else None


def _advise_on_failed_gates(statuses: Sequence[GateStatus], log: LogState) -> Advice | None:
    """Return the advice for the most urgent failing gate, or None if none needs a re-run."""
    failing = [record for record in list_open_problems(statuses, log) if _needs_rerun(record, log)]
    if not failing:
        return None
    graph = log.build_graph()
    if not (record := reruns.find_unblocked_failure(failing, statuses, log)):
        return None
    gate = graph.get_gate(record.gate)
    if needs_escalation(gate, record, log):
        return _advise_calling_lead(f"STOP: {record.key} is {record.verdict}", gate, log)
    unattested = [record.gate] if needs_attestation(record) else []
    selected = list(dict.fromkeys([gate, *reruns.find_gates_with_same_cause(record, failing, log)]))
    selection = build_rerun_options(graph, selected, unattested)
    if record.is_refusal:
        selected = reruns.list_gates_to_rerun(record, graph)
        selection = drill_advice.build_clearing_options(record, graph)
    repair = [] if was_interrupted(record) else [f"repair what {record.key} reports"]
    advice = Advice(
        make_command_formatter(log, for_gates=True)(*selection),
        [ATTEST_FIRST] if unattested else repair,
        describe_attestations(unattested, log),
        [other.id for other in selected],
    )
    return _adjust_if_blocked(advice, record.key, log)


def _advise_calling_lead(problem: str, gate: Gate, log: LogState) -> Advice:
    """Return the advice to call the lead. It never has a command that retries the restore test."""
    step = f"{problem}; {CALL_LEAD_ADVICE}"
    if gate.phase in log.rules.whole_steps:
        return Advice(step)
    format_command = make_command_formatter(log, for_gates=True)
    return Advice(f"{step} with `{format_command(f'--gate={gate.id}', '--authorize=NAME')}`")


def _needs_rerun(record: GateRecord, log: LogState) -> bool:
    """Return whether a failing gate must be dealt with before the gates that are due.

    An inconclusive gate that is not about the cluster can wait, and so can a restore drill
    whose FREEZE has ended, because its reset may have made earlier gates due.
    """
    if has_freeze_ended(record):
        return False
    gate = gates.get_gate(record.gate)
    is_never_due = record.key in log.historical.displaced
    urgent = record.verdict is Verdict.FAIL or gate.about_cluster or is_never_due
    is_too_late = drill_advice.explain_too_late(record, log) is not None
    return needs_escalation(gate, record, log) or (urgent and not is_too_late)


def _advise_on_due_gates(statuses: Sequence[GateStatus], log: LogState) -> Advice | None:
    """Return the advice to adopt the cluster or to run the next gates, or None if all are done."""
    for record in list_open_problems(statuses, log):
        if reason := drill_advice.explain_too_late(record, log):
            # No adoption overrides a measured failure, so the gates that are due would be BLOCKED.
            return Advice(f"STOP: {record.key} is {record.verdict}, and {reason}; call the lead")
    unfinished = drill_advice.list_unfinished_drills(statuses, log)
    for gate in unfinished:
        if reason := log.rules.explain_too_late(gate, has_workers=log.current.has_workers):
            return Advice(f"STOP: {gate.id} was left unfinished, and {reason}; call the lead")
    format_command = make_command_formatter(log, for_gates=True)
    # An unfinished drill would block the adoption, so it is run first, as a gate that is due.
    if find_step_to_adopt(log) and not unfinished:
        *choice, command = list_adoption_steps(log, format_command)
        return Advice(command, choice)
    if log.has_unknown_runbook:
        preparation = ["replace PHASE with the first phase of your own runbook"]
        return Advice(format_command("-m", "gate_PHASE"), preparation)
    if not (runs := list_due_runs(statuses, log)):
        return None
    return _adjust_if_blocked(advise_on_run(runs[0], log), runs[0].statuses[0].key, log)


def advise_on_run(run: DueRun, log: LogState) -> Advice:
    """Return the command for a run that is due, and what a person has to do before it."""
    due = {status.gate.id: status.gate for status in run.statuses}
    unattested = [status.gate.id for status in run.statuses if _lacks_attestation(status, log)]
    selection = build_selection_options(
        log.build_graph(),
        [*due.values(), *run.later_drills],
        entire_phase=run.is_entire_phase,
        unattested=unattested,
        rechecked_ids=run.rechecked_ids,
    )
    if run.is_adoption:
        selection = [f"--adopt={run.phase.value.lower()}=NAME: where it is written down"]
    failing = [
        record
        for record in list_open_problems(run.statuses, log)
        if record.gate in due and not needs_attestation(record)
    ]
    return Advice(
        make_command_formatter(log, for_gates=True)(*selection),
        [drill_advice.describe_repair(record) for record in failing[:1]],
        [*run.instructions, *describe_attestations(unattested, log)],
        list(due),
    )


def _lacks_attestation(status: GateStatus, log: LogState) -> bool:
    """Return whether the next run of an open gate needs `--attest`."""
    gate = status.gate
    if gate.attested or gate.also_attested:
        return not gate.needs_authorization
    if gate.list_items_to_attest:
        start = _find_last_start(line for line in log.lines if not line.fields.get("discovered"))
        if start and gate.id in parse_name_set(start.fields.get("unmeasurable")):
            return True
    return status.record is not None and needs_attestation(status.record)


def _advise_on_killed_drills(statuses: Sequence[GateStatus], log: LogState) -> Advice | None:
    """Return advice for a drill that is due again because its latest attempt was killed."""
    for status in statuses:
        if status.gate.drill and log.current.find_unfinished_attempt(status.gate.id):
            problem = f"the latest attempt at {status.gate.id} did not finish"
            return _advise_calling_lead(problem, status.gate, log)
    return None


def _adjust_if_blocked(advice: Advice, key: str, log: LogState) -> Advice:
    """Return the advice, or the way past the obstacle if it would be or has been BLOCKED."""
    graph = log.build_graph()
    for gate in map(graph.get_gate, advice.gate_ids):
        if accepted_ids := list_restore_obstacles(gate, log, graph):
            accepted = graph.get_gate(accepted_ids[0])
            options = build_rerun_options(graph, [accepted])
            command = make_command_formatter(log, for_gates=True)(*options)
            repair = f"repair what {accepted.id} reports; its acceptance blocks the restore test"
            return Advice(command, [repair], gate_ids=[accepted.id])
    record = log.latest_records.get(key)
    if (
        record is None
        or record.verdict is not Verdict.BLOCKED
        or reruns.has_changed_since(record, log)
    ):
        return advice
    finding = get_record_findings(record)[0]
    steps = add_target_options(
        finding.hint, get_last_target_options(log, for_gates=True)
    ).splitlines()
    if steps and is_suite_command(steps[-1]) and steps[-1] != advice.step:
        return Advice(steps[-1], steps[:-1])
    obstacle = f"resolve what blocked {key}: {format_finding_headline(finding)}"
    return replace(advice, preparation=[obstacle, *steps])


def needs_attestation(record: GateRecord) -> bool:
    """Return whether a gate is inconclusive for lack of an `--attest`, which no repair replaces."""
    gate, finding = gates.find_gate(record.gate), get_record_findings(record)[0]
    is_requested = finding.code in {FindingCode.SIGN_OFF_REQUIRED, FindingCode.ATTESTATION_REJECTED}
    attestable = (
        gate is not None and (gate.attested or gate.attestable) and not gate.needs_authorization
    )
    return attestable and is_requested and record.verdict is Verdict.UNKNOWN


def build_rerun_options(
    graph: TaskGraph, failed_gates: Sequence[Gate], unattested: Container[str] = ()
) -> list[str]:
    """Return the options that re-run these gates, or their phase if there are many of one phase."""
    if len(failed_gates) > 5 and len({gate.phase for gate in failed_gates}) == 1:
        return ["-m", f"{failed_gates[0].phase.marker} and not drill"]
    return build_selection_options(graph, failed_gates, entire_phase=False, unattested=unattested)


def build_selection_options(
    graph: TaskGraph,
    open_gates: Sequence[Gate],
    *,
    entire_phase: bool = True,
    unattested: Container[str] = (),
    rechecked_ids: Sequence[str] = (),
) -> list[str]:
    """Return the options that run these gates of one phase, leaving the drills for last.

    Args:
        graph: The cluster's tasks.
        open_gates: The gates, of which there must be at least one.
        entire_phase: Whether to select the whole phase instead of only its open gates.
        unattested: The gates that could not be measured and need an attestation instead.
        rechecked_ids: Further gates to select, whose earlier attestations still apply.
    """
    phase = open_gates[0].phase
    ids = list(dict.fromkeys(gate.id for gate in open_gates))
    authorized = [gate for gate in open_gates if gate.needs_authorization]
    whole_marker = graph.rules.whole_steps.get(phase)
    if whole_marker and graph.rules.restore_gate in ids:
        return ["-m", whole_marker, "--authorize=NAME"]
    if whole_marker:
        earlier = (other for gate in open_gates for other in graph.list_prerequisites(gate))
        same_run_ids = [other.id for other in earlier if not other.verdict_reusable]
        ids = list(dict.fromkeys([*same_run_ids, *ids]))
    if len(authorized) == len(open_gates) or whole_marker:
        return [f"--gate={','.join(ids)}", *(["--authorize=NAME"] if authorized else [])]
    attested = [
        gate.id
        for gate in open_gates
        if (gate.attested and not gate.needs_authorization)
        or gate.id in unattested
        or gate.also_attested
    ]
    attest_options = [f"--attest={gate_id}=TEXT" for gate_id in attested]
    if attest_options:
        attest_options.append("--operator=NAME")
    if len(attested) == len(open_gates):
        return [f"--gate={','.join(ids)}", *attest_options]
    if not entire_phase and all(
        prerequisite.verdict_reusable or prerequisite.id in ids
        for gate in open_gates
        for prerequisite in graph.list_prerequisites(gate)
    ):
        unauthorized_ids = dict.fromkeys(
            gate.id for gate in open_gates if not gate.needs_authorization
        )
        return [f"--gate={','.join([*rechecked_ids, *unauthorized_ids])}", *attest_options]
    marker = f"{phase.marker} and not drill" if authorized else phase.marker
    return ["-m", marker, *attest_options]


def _find_last_start(lines: Iterable[LogLine]) -> LogLine | None:
    """Return the first line of the last run that has logged its command line, or None."""
    starts = [line for line in lines if line.kind is LineKind.RUN_START and _get_command(line)]
    return starts[-1] if starts else None


def _get_command(start: LogLine | None) -> str:
    """Return the command line in a run's first line, or an empty string."""
    command = start.fields.get("command") if start else None
    return command if isinstance(command, str) else ""


def _find_last_command(lines: Iterable[LogLine]) -> str:
    """Return the command line of the last run, or an empty string."""
    return _get_command(_find_last_start(lines))
