"""Makes one card for each cause among the findings of the health checks."""

import re
from collections.abc import Collection, Iterable, Sequence
from datetime import timedelta
from typing import Final

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.finding_catalog import list_shown_repair_steps
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.common.messages.text import format_count, format_first_names
from rke2_acceptance.procedures.model.run_kinds import RERUN_FACT, find_run_kind
from rke2_acceptance.records.applylog.canonical_json import format_timestamp
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.explanations import EXPLANATIONS, get_explanations
from rke2_acceptance.records.applylog.health.results import RESULTS, get_findings
from rke2_acceptance.records.applylog.network import SUSPECTED
from rke2_acceptance.records.applylog.record import dict_or_empty, list_or_empty
from rke2_acceptance.records.report.cards import FAILING_VERDICTS, Card, CardStatus
from rke2_acceptance.records.report.evidence_order import (
    list_logged_effects,
    put_prerequisites_first,
)
from rke2_acceptance.records.report.explanations import (
    NO_SUSPECT,
    explain_health_rows,
    remove_source,
)
from rke2_acceptance.records.report.findings import unique_nonempty
from rke2_acceptance.records.report.problems import Problem, group_by_cause
from rke2_acceptance.records.report.related_warnings import format_warnings_about
from rke2_acceptance.records.report.stored_repairs import list_stored_steps
from rke2_acceptance.records.standing.commands import (
    add_target_options,
    get_last_target_options,
    make_command_formatter,
)
lazy from rke2_acceptance.records.applylog.explanations import Explanation
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState

type _Described = tuple[Problem, dict[str, list[str]]]

_MAX_LABEL_LENGTH: Final = 20
_MAX_NAMED_CHECKS: Final = 8
_MAX_NODES_WITH_STEPS: Final = 5
_NEW_PROBLEM_AGE: Final = timedelta(minutes=5)
_MINUTE: Final = re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\dZ")
# Beside a more urgent finding about the same subject, these only confirm that it is down.
_CONFIRMING_CODES: Final = {"H16.missing", "H16.not-ready", "H16.heartbeat", "H17.restarts"}


def has_health_cards(record: GateRecord) -> bool:
    """Return whether the row's own findings explain its verdict.

    They do not in a row of an earlier release, or if the check was interrupted.
    """
    levels = {finding.level.value for finding in get_findings(record)}
    return record.verdict.value in levels if record.verdict in FAILING_VERDICTS else bool(levels)


def build_health_cards(
    records: Sequence[GateRecord], log: LogState, *, is_stored: bool = False
) -> list[Card]:
    """Return a card for each cause, warnings included, most urgent first.

    With `is_stored`, the records are from `hide_stored_steps`, and the catalogue's repairs are
    hidden in the same way.
    """
    by_check = {record.gate: record for record in records if has_health_cards(record)}
    findings = [finding for record in by_check.values() for finding in get_findings(record)]
    modes = {False, *(record.is_api_only for record in by_check.values())}
    formatters = {mode: make_command_formatter(log, api_only=mode) for mode in modes}
    targets = {
        mode: get_last_target_options(log, api_only=mode, with_faults=True) for mode in modes
    }
    explanations = get_explanations(by_check.values())
    problems = group_by_cause(findings, explanations, _map_logged_effects(by_check.values()))
    cards = []
    for problem, rows in _describe_problems(problems, by_check.values(), is_stored=is_stored):
        main = problem.main
        checks = _list_checks(problem)
        record = by_check.get(main.check)
        api_only = record is not None and record.is_api_only
        rows["warnings"] = _list_related_warnings(problem, problems, explanations)
        since = min(filter(None, (finding.since for finding in problem.findings)), default="")
        is_old = record and since < format_timestamp(record.started - _NEW_PROBLEM_AGE)
        if since and is_old and main.level is not Level.UNKNOWN:
            rows["since"] = [f"{since[:16].replace('T', ' ')}Z"]
        for label in ("diagnose", "fix"):
            rows[label] = [add_target_options(row, targets[api_only]) for row in rows[label]]
        if record and (nodes := _list_nodes_rolled_since(problem, record, log)):
            names = format_first_names(nodes, 3)
            rows["fix"] = [f"Run health again first, because a roll has passed on {names} since."]
        if main.level is not Level.WARN:
            options = map(str, list_or_empty(record.facts.get(RERUN_FACT) if record else None))
            rows["re-run"] = [formatters[api_only](*_select_checks(checks), *options)]
        excuse = "excused: " if main.excused_by else ""
        kind = find_run_kind([main.check])
        headline = main.observed if kind and kind.findings_name_subject else main.headline
        cards.append(
            Card(
                CardStatus(main.level.value),
                to_single_line(_get_label(problem)),
                to_single_line(excuse + headline),
                {label: list(map(to_single_line, lines)) for label, lines in rows.items() if lines},
                records=[by_check[check] for check in checks if check in by_check],
                is_health=True,
                is_deferred=problem.is_deferred,
            )
        )
    return cards


def _map_logged_effects(records: Iterable[GateRecord]) -> dict[str, list[str]]:
    """Return the effects of each finding's repair and of its explanations' repairs, by its id."""
    effects: dict[str, list[str]] = {}
    for record in records:
        for row in map(dict_or_empty, list_or_empty(record.facts.get(RESULTS))):
            key = f"{row.get('code')} {row.get('subject')}"
            effects.setdefault(key, []).extend(list_logged_effects(row))
        for row in map(dict_or_empty, list_or_empty(record.facts.get(EXPLANATIONS))):
            for key in map(str, list_or_empty(row.get("findings"))):
                effects.setdefault(key, []).extend(list_logged_effects(row))
    return effects


def _list_checks(problem: Problem) -> list[str]:
    """Return the checks that have found the problem or one of its symptoms."""
    return unique_nonempty(finding.check for finding in (*problem.findings, *problem.symptoms))


def _describe_problems(
    problems: Sequence[Problem], records: Collection[GateRecord], *, is_stored: bool
) -> list[_Described]:
    """Return each problem with its rows. The same problem in several places becomes one."""
    groups: dict[object, list[_Described]] = {}
    mains = [problem.main for problem in problems]
    with_card = {main.where for main in mains if main.cause == node_cause(main.where)}
    for index, problem in enumerate(problems):
        rows = _build_rows(problem, is_stored=is_stored)
        findings = [*problem.findings, *problem.symptoms]
        rows = explain_health_rows(rows, findings, records, with_card - {problem.main.where})
        groups.setdefault(_get_merge_key(problem, rows) or index, []).append((problem, rows))
    described: list[_Described] = []
    for group in put_prerequisites_first(list(groups.values()), _has_prerequisite_in):
        problem, rows = group[0]
        if group[1:]:
            problem = Problem(
                [finding for member, _ in group for finding in member.findings],
                [finding for member, _ in group for finding in member.symptoms],
            )
            mains = [member.main for member, _ in group]
            merged = _build_rows(problem, is_stored=is_stored, peers=mains[1:])
            rows |= {label: merged[label] for label in ("observed", "effects")}
            # The agents' card need not repeat at length what the servers' card has shown.
            is_repeated = any(earlier.main.code == problem.main.code for earlier, _ in described)
            for label in ("diagnose", "fix"):
                steps = {member.main.where: own_rows[label] for member, own_rows in group}
                rows[label] = _repeat_for_nodes(steps, 1 if is_repeated else _MAX_NODES_WITH_STEPS)
        described.append((problem, rows))
    return described


def _has_prerequisite_in(group: Iterable[_Described], others: Iterable[_Described]) -> bool:
    """Return whether a problem that shares a card waits for one on the other card."""
    awaited = {id(other) for problem, _ in group for other in problem.prerequisites}
    return bool(awaited) and any(id(other) in awaited for other, _ in others)


def _get_merge_key(problem: Problem, rows: dict[str, list[str]]) -> tuple[object, ...]:
    """Return a key that is equal if a node's problem differs from another's only in its node.

    Workloads have equal keys if they have the same suspect, quoted lines and repair. The key is
    empty for any other problem. A node whose repair is withheld keeps its own card.
    """
    main = problem.main
    suspects = rows.get("suspect", [NO_SUSPECT])
    if "/" in main.where and rows.get("logged") and suspects not in ([], [NO_SUSPECT]):
        quotes = map(remove_source, rows["logged"])
        return (main.level, main.waived, *suspects, *quotes, *rows.get("fix", ()))
    if main.level is Level.UNKNOWN or "/" in main.where or not main.cause.endswith(main.where):
        return ()
    lines = (line for label in ("suspect", "logged", "fix") for line in rows.get(label, ()))
    texts = (text.replace(main.where, "") for text in (main.cause, *lines))
    return (main.code, problem.rank, main.level, main.waived, *texts)


def _repeat_for_nodes(steps_by_node: dict[str, list[str]], max_nodes: int) -> list[str]:
    """Return the steps of one node after those of the other, and what they share only once."""
    (first, steps), *others = steps_by_node.items()
    if not (end := _find_own_steps(first, steps).stop):
        return steps
    lines = steps[:end]
    for node, other_steps in others[: max_nodes - 1]:
        lines += other_steps[_find_own_steps(node, other_steps)]
    if remaining := list(steps_by_node)[max_nodes:]:
        lines.append(f"Then do the same on {format_first_names(remaining, 5)}.")
    return [*lines, *steps[end:]]


def _find_own_steps(node: str, steps: Sequence[str]) -> slice:
    """Return the range from the first step that names the node to the last."""
    own = [index for index, step in enumerate(steps) if node in step]
    return slice(own[0], own[-1] + 1) if own else slice(0)


def _list_nodes_rolled_since(problem: Problem, record: GateRecord, log: LogState) -> list[str]:
    """Return the problem's nodes on which a step of a roll has passed since it was found."""
    if problem.main.level is Level.UNKNOWN:
        return []
    subjects = {part for finding in problem.findings for part in re.split("[/: ]", finding.where)}
    return sorted(subjects & log.rolls.list_nodes_passed_since(record.started))


def _list_related_warnings(
    problem: Problem, problems: Iterable[Problem], explanations: Iterable[Explanation]
) -> list[str]:
    """Return the warnings about a failure's nodes, and about the other end of their connections."""
    if problem.main.level is Level.WARN:
        return []
    ids = {finding.id for finding in problem.findings}
    subjects = {finding.where for finding in problem.findings}
    for explanation in explanations:
        if not ids.isdisjoint(explanation.findings):
            subjects.update(explanation.hosts)
    warnings = [
        finding
        for other in problems
        if other.main.level is Level.WARN
        for finding in other.findings
    ]
    return format_warnings_about(subjects, warnings)


def _get_label(problem: Problem) -> str:
    """Return the problem's code, or else the checks that it obstructs, or their number."""
    main = problem.main
    if main.level is not Level.UNKNOWN:
        return main.code
    checks = _list_checks(problem)
    names = ",".join(checks)
    is_long = checks[1:] and len(names) > _MAX_LABEL_LENGTH
    return format_count(len(checks), "check") if is_long else names


def _select_checks(checks: Sequence[str]) -> list[str]:
    """Return the arguments that run these checks again. A custom check is selected by its path."""
    if kind := find_run_kind(checks):
        return ["-m", kind.get_marker(checks[0])]
    custom = unique_nonempty(check.partition("(")[0] for check in checks if "::" in check)
    built_in = [check for check in checks if "::" not in check]
    if not built_in:
        return custom
    selection = [f"--check={','.join(built_in)}"] if len(built_in) <= _MAX_NAMED_CHECKS else []
    return ["-m", "health", *selection, *custom]


def _build_rows(
    problem: Problem, *, is_stored: bool, peers: Sequence[Finding] = ()
) -> dict[str, list[str]]:
    """Return the lines that describe a health problem, grouped by their label.

    `peers` are the main findings of the other nodes on a merged card.
    """
    main = problem.main
    everything = [*problem.findings, *problem.symptoms]
    others = [finding for finding in problem.findings[1:] if finding.level is not Level.UNKNOWN]
    if main.level is Level.UNKNOWN and not main.cause:
        others = [finding for finding in problem.findings if finding.where != main.where]
    symptoms = [finding for finding in problem.symptoms if finding.level is not Level.UNKNOWN]
    codes = _CONFIRMING_CODES - {main.code}
    symptoms += [other for other in others if other.where == main.where and other.code in codes]
    others = [finding for finding in others if finding not in symptoms]
    effects = [line for line in _summarize(symptoms, main) if line not in main.headline]
    further = [line for line in _summarize(others, main) if line not in main.headline]
    unchecked = unique_nonempty(
        finding.check for finding in everything if finding.level is Level.UNKNOWN
    )
    if _list_checks(problem)[1:] and unchecked:
        names = format_first_names(unchecked, _MAX_NAMED_CHECKS)
        effects.append(f"{format_count(len(unchecked), 'check')} could not run completely: {names}")
    suspected = [line for line in main.details if line.startswith(SUSPECTED)]
    shared, particular = _split_details([_add_details(row, problem) for row in (main, *peers)])
    steps = list_stored_steps(main) if is_stored else list_shown_repair_steps(main)
    return {
        "observed": [*shared, *further, *particular],
        "suspect": [line.removeprefix(SUSPECTED) for line in suspected],
        "effects": effects,
        "diagnose": [] if main.waived else list(main.diagnose),
        "fix": [] if main.waived else list(steps),
    }


def _add_details(finding: Finding, problem: Problem) -> Finding:
    """Return the finding with the details of other checks that have made the same observation."""
    key = (finding.where, finding.observed)
    twins = [row for row in problem.findings if (row.where, row.observed) == key]
    return (
        finding.copy_with(
            details=tuple(
                unique_nonempty(line for row in (finding, *twins) for line in row.details)
            )
        )
        if twins[1:]
        else finding
    )


def _split_details(findings: Sequence[Finding]) -> tuple[list[str], list[str]]:
    """Return the details that all findings share, and the others with their subjects in front."""
    groups: dict[str, dict[str, str]] = {}
    for finding in findings:
        # The kubelet's message about a crash loop never says why the container crashes.
        details = (line for line in finding.details if "CrashLoopBackOff back-off" not in line)
        for line in _merge_equal_errors(line for line in details if not line.startswith(SUSPECTED)):
            # The same event rarely happens in the same minute on two nodes.
            key = _MINUTE.sub("", line) if findings[1:] else line
            groups.setdefault(key, {}).setdefault(finding.where, line)
    shared, particular = [], []
    for lines in groups.values():
        line, *_ = lines.values()
        if len(lines) == len(findings):
            shared.append(line)
        else:
            particular.append(f"{format_first_names(list(lines), 3)}: {line}")
    return shared, particular


def _merge_equal_errors(lines: Iterable[str]) -> list[str]:
    """Quote an error once, even if several lines of the form `NAME: ERROR` have it."""
    names_by_error: dict[str, list[str]] = {}
    for line in lines:
        match = re.fullmatch(r"([\w./-]+)(: .+)", line)
        name, error = match.groups() if match else ("", line)
        names_by_error.setdefault(error, []).append(name)
    return [", ".join(unique_nonempty(names)) + error for error, names in names_by_error.items()]


def _summarize(findings: Iterable[Finding], main: Finding) -> list[str]:
    """Return one line for each message, with all the subjects that have it."""
    groups: dict[tuple[str, str], list[Finding]] = {}
    main_kind = _get_kind(main)
    for finding in findings:
        code, message = _get_kind(finding)
        if message != main_kind[1]:
            groups.setdefault((code, message), []).append(finding)
        # Another check may have made the very observation that is in the headline.
        elif finding.where != main.where:
            groups.setdefault(main_kind, []).append(finding)
    # The headline has already given an object's long name.
    known_prefix = f"{main.where}: " if "/" in main.where else ""
    lines = []
    for kind, group in groups.items():
        subjects = list(dict.fromkeys(finding.where for finding in group))
        if kind == main_kind:
            lines.append(f"the same on {format_first_names(subjects, 5)}")
        else:
            also = f" (also {format_first_names(subjects[1:], 3)})" if subjects[1:] else ""
            lines.append(group[0].headline.removeprefix(known_prefix) + also)
    # Several checks can report the same unreachable node.
    return unique_nonempty(lines)


def _get_kind(finding: Finding) -> tuple[str, str]:
    """Return a key that is equal for findings that differ only in their subject."""
    code = "" if finding.level is Level.UNKNOWN else finding.code
    return code, f"{finding.observed}, {finding.expected}".replace(finding.where, "")
