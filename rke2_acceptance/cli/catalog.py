"""The subcommands `list` and `explain`, which describe gates and checks and need no cluster.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

import argparse
import ast
import inspect
import os
import sys
from collections.abc import Container, Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from typing import Final

from rke2_acceptance.cli.declarations import load_for_listing
from rke2_acceptance.cli.help import Help, wrap
from rke2_acceptance.cli.selectors import PHASES, find_gate, find_phase
from rke2_acceptance.cli.terms import TERMS, describe_term, label_first_lines
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.cluster.inventory.health_checks import (
    CHECKS,
    Check,
    explain_left_out,
    find_check,
)
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.ownership import NETWORK_CHECK
from rke2_acceptance.common.findings.catalog import CatalogEntry, find_entry, list_codes
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import describe_conditions
from rke2_acceptance.common.messages.argument_errors import explain_unknown_arguments
from rke2_acceptance.common.messages.text import get_terminal_width, quote_argument, suggest_names
from rke2_acceptance.common.workstation.installation import COMMAND_NAME, SUITE_DIR
from rke2_acceptance.procedures.gates import (
    Gate,
    GateScope,
    build_graph,
    group_by_rollback,
    list_gates,
    list_steps,
)
from rke2_acceptance.procedures.model.procedure import explain_missing_parts
from rke2_acceptance.procedures.model.run_kinds import RUN_KINDS
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import RECORD_TITLE, ROLL, STATE_TITLE, load_procedure
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.inventory.loader import InventoryError, load_inventory
lazy from rke2_acceptance.operations.preflight.catalog import load_preflight_catalog
lazy from rke2_acceptance.procedures.model.gate import Step
lazy from rke2_acceptance.procedures.model.procedure import TaskGraph
lazy from rke2_acceptance.procedures.model.repeatable import DeclaredGate
lazy from rke2_acceptance.records.report.left_out import describe_left_out

_STEP_NAMES: Final = [step.name for step in ROLL.steps]
_OWN_GATES: Final = {
    "state": (
        STATE_TITLE,
        (
            "The roll can be read, it was opened on this cluster, and its rules let the step run. "
            "Except for `node`, there is also no latch, no STOP file and no lock of a drill."
        ),
    ),
    "record": (
        RECORD_TITLE,
        (
            "It is shown only if it fails: another run changed the roll first, something stopped "
            "the roll meanwhile, or the state could not be written. Run the command again."
        ),
    ),
}

_NETWORK_TITLE: Final = "Pods reach pods on other nodes, Services and DNS."
_WAIVER_DURATION: Final = timedelta(days=30)
_LABEL_WIDTH: Final = 14
_SECTIONS: Final = ("gates", "upgrade", "maintenance", "checks", NETWORK_CHECK)
_OPTIONS: Final = {
    "--inventory": {"metavar": "FILE", "help": "the cluster (default: $RKE2_INVENTORY, or none)"},
    "--reports": {"metavar": "DIR", "help": "the logs that record your own gates, if needed"},
}
_ENDPOINT_CAUSES: Final = (
    "The API's certificate must be valid for the endpoint's address, so `tls-san` must list it. "
    "The endpoint must also lead to a server whose own API is ready. Neither needs a rollback."
)
_LIST_HELP: Final = """\
List the gates of the runbook, of upgrades and of maintenance in running order, and the checks.
With `gates` (the runbook's), `checks` or a phase such as `c`, list only those.
With `upgrade`, `maintenance` or a kind such as `reboot`, list the gates of that roll.
With --inventory or $RKE2_INVENTORY, list what applies to that cluster and what is left out."""
_EXPLAIN_HELP: Final = """\
For a finding's code (H6.no-copy), print its meaning, its limit, its repair and a waiver to paste.
For a check (H7 or etcd-quota), a gate (node.etcd or C.1) or a phase (c), describe what it \
verifies, what it needs, and how to run it. For the runbook, this includes its \
escalation and rollback.
For FREEZE, print what is forbidden after a failed restore, and the options for recovery.
For a verdict (BLOCKED), the latch or the lock, print what it means and what to do.
With --inventory or $RKE2_INVENTORY, describe it as it applies to that cluster."""


def _select_kinds(word: str) -> list[RollKind]:
    """Return the kinds that a subcommand or a kind's name stands for, or none for other words."""
    return [kind for kind in RollKind if word in {kind.value, kind.command}]


def _list_steps(
    kinds: list[RollKind], cluster: Cluster | None
) -> Iterator[tuple[str, list[tuple[str, str]]]]:
    """Yield the heading of each step, with the id and the title of each gate of these kinds."""
    for step in load_procedure().steps:
        rows = []
        for declared in step.list_gates():
            if own_kinds := list(filter(declared.is_part_of, kinds)):
                reason = _explain_left_out(declared, cluster)
                only = f" ({', '.join(own_kinds)})" if own_kinds != kinds else ""
                text = f"left out: {reason}" if reason else declared.gate.title + only
                rows.append((declared.gate.id, text))
        yield f"{kinds[0].command} {step.name}: {step.title}", rows


def describe_gate(word: str, cluster: Cluster | None) -> tuple[str, list[tuple[str, str]]] | None:
    """Return the heading and the rows for the gate with this id, or None if no roll has it."""
    step, _, name = word.lower().partition(".")
    if step not in _STEP_NAMES:
        return None
    if name in _OWN_GATES:
        title, text = _OWN_GATES[name]
        return f"{step}.{name}: {title}", [("verifies", text)]
    for declared in load_procedure().list_gates():
        if declared.gate.id == word.lower():
            return f"{declared.gate.id}: {declared.gate.title}", list(_list_rows(declared, cluster))
    return None


def _list_gate_ids() -> list[str]:
    """Return the ids of all gates of a roll."""
    return [declared.gate.id for declared in load_procedure().list_gates()]


def _list_rows(declared: DeclaredGate, cluster: Cluster | None) -> Iterator[tuple[str, str]]:
    """Yield the labelled rows that describe a gate. A row with an empty text is not shown."""
    gate, kinds = declared.gate, list(filter(declared.is_part_of, RollKind))
    commands = dict.fromkeys(f"{COMMAND_NAME} {kind.command} {gate.phase.value}" for kind in kinds)
    yield "part of", ", ".join(commands)
    yield "only for", ", ".join(kinds) if declared.kinds else ""
    if reason := _explain_left_out(declared, cluster):
        yield "left out", reason
        return
    yield "left out if", declared.only_if[1] if declared.only_if else ""
    yield "verifies", (inspect.getdoc(declared.test) or "").partition("\n")[2]
    yield "effect", "It only reads."
    yield "requires", "the step's other gates" if declared.last else ", ".join(gate.depends_on)
    yield "needs parts", ", ".join(sorted(gate.requires))
    yield "on failure", gate.stop
    yield "accept", f"--accept='{gate.id}: REASON'" if declared.acceptable else ""


def _explain_left_out(declared: DeclaredGate, cluster: Cluster | None) -> str | None:
    """Return which part the cluster lacks for the gate, or None if it lacks none."""
    present = filter(cluster.has, Part) if cluster else Part
    return explain_missing_parts(declared.gate.requires, present)


def describe_list(_step: str | None) -> Help:
    """Return the help of `list`."""
    usage = "list [gates | checks | network | PHASE | upgrade | maintenance | KIND] [OPTIONS]"
    return Help(usage, _LIST_HELP, _OPTIONS, words=[*_SECTIONS, *PHASES, *RollKind])


def describe_explain(_step: str | None) -> Help:
    """Return the help of `explain`."""
    return Help("explain ID… [OPTIONS]", _EXPLAIN_HELP, _OPTIONS, words=_list_explainable())


def _list_explainable() -> list[str]:
    """Return the ids, names and codes that `explain` describes."""
    return [
        *(gate.id for gate in list_gates()),
        *(name for check in CHECKS for name in (check.id, check.name)),
        "FREEZE",
        *TERMS,
        *_list_gate_ids(),
        NETWORK_CHECK,
        "preflight",
        *(code for check in CHECKS for code in check.codes),
        *(code for run_kind in RUN_KINDS for code in _load_entries(run_kind.name)),
    ]


def list_items(arguments: list[str]) -> int:
    """Print the gates, the health checks or both, and return the exit status."""
    words, cluster = _parse_arguments("list", arguments)
    graph, sections = build_graph(cluster), []
    for word in words or _SECTIONS:
        if word == "gates":
            sections += [_format_phase(phase, graph) for phase in graph.steps]
            sections += ["\n".join(_format_left_out(graph, list_steps()))] if graph.left_out else []
        elif word in {"checks", "health"}:
            sections.append(_format_checks(cluster))
        elif word == NETWORK_CHECK:
            sections.append(f"Network test\n{_wrap(f'  {NETWORK_CHECK}  ', _NETWORK_TITLE)}")
        elif phase := find_phase(word):
            sections.append(
                "\n".join([_format_phase(phase, graph), *_format_left_out(graph, [phase])])
            )
        elif _select_kinds(word):
            sections.append(_format_roll(word, cluster))
        else:
            raise UsageError(
                "list takes `upgrade`, `maintenance`, `gates`, `checks`, `network` or a phase, "
                f"not {quote_argument(word)}"
            )
    print("\n\n".join(sections))
    return 0


def _parse_arguments(command: str, arguments: list[str]) -> tuple[list[str], Cluster | None]:
    """Return the words that say what to show, and the cluster of the inventory if there is one."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False)
    for name in _OPTIONS:
        parser.add_argument(name)
    try:
        options, words = parser.parse_known_args(arguments)
    except argparse.ArgumentError as error:
        raise UsageError(str(error)) from None
    if any(word.startswith("-") for word in words):
        raise UsageError(explain_unknown_arguments(words, _OPTIONS, f"{COMMAND_NAME} {command}"))
    cluster = _load_cluster(options.inventory)
    load_for_listing(cluster, options.reports)
    return words, cluster


def _load_cluster(inventory: str | None) -> Cluster | None:
    """Return the cluster of `--inventory` or of the environment, or None if there is none."""
    path = inventory or os.environ.get("RKE2_INVENTORY")
    if not path:
        return None

    try:
        return load_inventory(Path(os.path.expanduser(path)))  # noqa: PTH111
    except InventoryError as error:
        if inventory:
            raise UsageError(str(error)) from None
    # A broken inventory must not keep anyone from reading what a gate means.
    print("warning: $RKE2_INVENTORY is ignored, because it cannot be loaded", file=sys.stderr)
    return None


def _format_left_out(graph: TaskGraph, phases: Container[Step]) -> Iterator[str]:
    """Yield the lines that say why gates of these phases do not apply to the cluster."""
    if graph.left_out:
        ids = [gate.id for gate in list_gates() if gate.phase in phases]
        yield from (_wrap("left out: ", text) for text in describe_left_out(graph, ids))


def explain(arguments: list[str]) -> int:
    """Print the description of each named gate or check, and return the exit status."""
    words, cluster = _parse_arguments("explain", arguments)
    if not words:
        raise UsageError(f"explain needs an id, for example: {COMMAND_NAME} explain H6.no-copy")
    print("\n\n".join(_describe(word, cluster) for word in words))
    return 0


def _describe(word: str, cluster: Cluster | None) -> str:
    """Return the description of what the word names, which may carry a node, as in `C.3[cp1]`."""
    graph = build_graph(cluster)
    if term := describe_term(word):
        return _format_rows(*term)
    if gate := find_gate(word.partition("[")[0]):
        gate = graph.get_gate(gate.id)
        return _format_rows(f"{gate.id}: {gate.title}", _describe_gate(gate, graph))
    prefix, _, kind = word.lower().partition(".")
    check = find_check(prefix)
    is_preflight = prefix == "preflight" and not find_phase(word)
    if check or prefix == NETWORK_CHECK or is_preflight or (kind and list_codes(prefix)):
        check_id = check.id if check else prefix
        return (
            _format_finding(check_id, kind, cluster) if kind else _format_check(check_id, cluster)
        )
    if phase := find_phase(word):
        listing = "\n".join([_format_phase(phase, graph), *_format_left_out(graph, [phase])])
        return "\n\n".join([listing, *_format_rollbacks(phase, graph)])
    if description := describe_gate(word.partition("[")[0], cluster):
        return _format_rows(*description)
    if _select_kinds(word):
        return _format_roll(word, cluster)
    raise UsageError(
        f"{quote_argument(word)} is not a gate or a health check. "
        + suggest_names(word, _list_explainable())
        + f"`{COMMAND_NAME} list` shows them all."
    )


def _format_check(check_id: str, cluster: Cluster | None) -> str:
    """Return the description of a health check, of `preflight` or of the network test."""
    if check_id == "preflight":
        return _format_rows("preflight: before RKE2's first start", _describe_preflight())
    if check := find_check(check_id):
        return _format_rows(f"{check.id}: {check.name}", _describe_check(check, cluster))
    return _format_rows(f"{NETWORK_CHECK}: {_NETWORK_TITLE}", _describe_network())


def _load_entries(check_id: str) -> Mapping[str, CatalogEntry | None]:
    """Return the entries of the catalogue for a health check or a kind of run, by code."""
    if check_id == "preflight":
        return load_preflight_catalog()
    return {code: find_entry(code) for code in list_codes(check_id)}


def _format_finding(check_id: str, kind: str, cluster: Cluster | None) -> str:
    """Return the description of a finding of a health check, or of another kind of run."""
    code = f"{check_id}.{kind}"
    entries = _load_entries(check_id)
    entry = entries.get(code) or find_entry(code)
    if entry is None:
        raise UsageError(
            f"there is no finding with the code {quote_argument(code)}. "
            f"The codes of {check_id} are {', '.join(entries)}."
        )
    if check := find_check(check_id):
        command = f"health {check.name}"
        source = f"the check {check.name}"
    else:
        run_kind = next(run_kind for run_kind in RUN_KINDS if run_kind.name == check_id)
        command = run_kind.get_marker(code).replace("_", " ")
        source = run_kind.title
    is_waivable = check is not None and code in check.codes
    waiver_help = (
        "To accept it as a warning, add these lines to the inventory, which `init` writes. Put in "
        'your name, and replace "*" with the node or object that the finding names. If the '
        "inventory already has a `health` table, add the entry there."
    )
    rows = [
        ("meaning", entry.meaning),
        ("limit", entry.format_limit(cluster.limits if cluster else Limits())),
        ("set with", ", ".join(f"limits.{name}" for name in entry.limit_names)),
        ("repair", entry.repair),
        ("only if", describe_conditions(entry.effects)),
        ("re-run", f"{COMMAND_NAME} {command}"),
        ("waiver", waiver_help if is_waivable else "This finding cannot be waived."),
    ]
    text = _format_rows(f"{code}: a finding of {source}", rows)
    return f"{text}\n\n{_format_waiver(code)}" if is_waivable else text


def _format_waiver(code: str) -> str:
    """Return a waiver as YAML. It is not indented, so that it can be appended to an inventory."""
    until = datetime.now(UTC).date() + _WAIVER_DURATION
    fields = [f"check: {code}", 'object: "*"', "who: Your Name", f"until: {until}"]
    entry = f"    - {{{', '.join(fields)}}}"
    if len(entry) > get_terminal_width():
        entry = "    - " + "\n      ".join(fields)
    return f"health:\n  accept:\n{entry}"


def _describe_gate(gate: Gate, graph: TaskGraph) -> Iterator[tuple[str, str]]:
    """Yield the labelled rows that describe a gate. A row with an empty text is not shown."""
    yield "phase", f"{gate.phase.value}, {graph.procedure.step_titles[gate.phase]}"
    if gate.id in graph.left_out:
        yield "left out", graph.left_out[gate.id]
        return
    if gate.section:  # The tests' docstrings quote the runbook, with the names of its site.
        yield "verifies", _read_claims().get(gate.id, "").partition("\n\nSTOP")[0]
    yield "test", gate.declared_at
    if gate.hosts:
        yield "runs on", f"{', '.join(graph.list_nodes(gate))}, with a verdict for each"
    elif gate.scope is not GateScope.CLUSTER:
        yield "runs on", f"each {gate.scope.value} node, with a verdict for each"
    yield "effect", _describe_effect(gate)
    earlier = graph.list_step_prerequisites(gate.phase) if gate.needs_previous_phase else ()
    phases = dict.fromkeys(f"phase {prerequisite.phase.value}" for prerequisite in earlier)
    phases |= dict.fromkeys(f"phase {step.value}" for step in gate.depends_on_steps)
    gates = (name for name in gate.depends_on if name not in graph.left_out)
    yield "requires", ", ".join([*phases, *gates])
    required = graph.procedure.get_required_parts(gate)
    yield "needs parts", ", ".join(part.value for part in Part if part in required)
    yield "runbook", gate.section
    yield "STOP if", gate.stop
    yield "also needs", gate.extra_demands
    yield "deviation", gate.deviation or ""
    needs_endpoint = Cause.ENDPOINT_DOWN in gate.symptom_of
    yield "check first", _ENDPOINT_CAUSES if needs_endpoint else ""
    for rollback in group_by_rollback([gate.id], graph):
        if needs_endpoint:
            command = f"{COMMAND_NAME} explain {gate.phase.value}"
            yield "escalation", f"Only when both are ruled out, see `{command}`."
        else:
            yield from label_first_lines(rollback.rows)
    if gate.acceptable:
        yield "accept", "Repair a failure if you can. To go on without a repair, record why:"
        yield "", f"{COMMAND_NAME} --accept='{gate.id}: REASON' --operator=NAME"
    yield "plan", f"{COMMAND_NAME} plan {gate.id}"
    authorization = " --authorize=NAME" if gate.needs_authorization else ""
    attestation = f" --operator=NAME --attest='{gate.id}=TEXT'" if gate.attested else ""
    if gate.impact:
        yield "impact", f"the command below {gate.impact}"
    yield "run", f"{COMMAND_NAME} run {gate.id}{authorization}{attestation}"
    if gate.attested_afterwards:
        yield "attest", "If a run asks for an attestation, give it later. This creates nothing:"
        yield "", f"{COMMAND_NAME} run {gate.id} --operator=NAME --attest='{gate.id}=TEXT'"


def _format_rollbacks(phase: Step, graph: TaskGraph) -> Iterator[str]:
    """Yield the description of each rollback that the phase's gates may need."""
    ids = (gate.id for gate in graph.list_step_gates(phase))
    for rollback, gate_ids in group_by_rollback(ids, graph).items():
        heading = f"If one of these gates keeps failing: {', '.join(gate_ids)}"
        yield _format_rows(heading, label_first_lines(rollback.rows))


def _describe_effect(gate: Gate) -> str:
    """Return a sentence about what running the gate does to the cluster."""
    if gate.drill:
        return "This is a drill: it disrupts the cluster, and a named person must authorize it."
    if gate.needs_authorization:
        return "It changes something, and a named person must authorize it."
    if gate.attested:
        return "The suite cannot measure this, so a named person attests it."
    if gate.is_declared and not gate.creates:
        return "It is not marked as a drill, so it runs without authorization."
    return "It creates temporary objects and removes them." if gate.creates else "It only reads."


def _describe_check(check: Check, cluster: Cluster | None) -> Iterator[tuple[str, str]]:
    """Yield the labelled rows that describe a health check."""
    yield "verifies", _read_claims()[check.id]
    if cluster and (reason := explain_left_out(cluster, check.id)):
        yield "left out", reason
        return
    yield "effect", "It only reads."
    yield "findings", ", ".join(check.codes)
    yield "run", f"{COMMAND_NAME} health {check.name}"
    yield "leave out", f"{COMMAND_NAME} health --skip-check={check.name}"


def _describe_network() -> Iterator[tuple[str, str]]:
    """Yield the labelled rows that describe the network test."""
    yield (
        "verifies",
        (
            "TCP, UDP and packets of the full MTU pass between pods on different nodes, and TCP "
            "from the hosts. A new Service, the API's Service and each DNS pod answer."
        ),
    )
    yield "effect", "It creates a temporary namespace with a pod on each node, and removes it."
    yield "findings", ", ".join(list_codes(NETWORK_CHECK))
    yield "plan", f"{COMMAND_NAME} network --plan"
    yield "run", f"{COMMAND_NAME} network"


def _describe_preflight() -> Iterator[tuple[str, str]]:
    """Yield the labelled rows that describe `preflight`."""
    yield "verifies", "RKE2 can start on the hosts, and they can join and reach each other."
    yield "effect", "It changes nothing, and sends a few packets to RKE2's ports on each host."
    yield "findings", ", ".join(_load_entries("preflight"))
    yield "run", f"{COMMAND_NAME} preflight --server HOST --agent HOST"


def _format_rows(heading: str, rows: Iterable[tuple[str, str]]) -> str:
    """Return the heading, followed by the rows with their labels in a column."""
    lines = [_wrap("", heading)]
    lines += (_wrap(f"  {label}".ljust(_LABEL_WIDTH), text) for label, text in rows if text)
    return "\n".join(lines)


def _format_phase(phase: Step, graph: TaskGraph) -> str:
    """Return a phase's heading and a line for each of its gates."""
    gates = graph.list_step_gates(phase)
    width = max((len(gate.id) for gate in gates), default=0) + 2
    lines = (
        _wrap(f"  {gate.id:<{width}}", f"{gate.title}{' (drill)' if gate.drill else ''}")
        for gate in gates
    )
    return "\n".join([f"Phase {phase.value}: {graph.procedure.step_titles[phase]}", *lines])


def _format_roll(word: str, cluster: Cluster | None) -> str:
    """Return a heading for each step of a roll, and a line for each of its gates."""
    sections = []
    for heading, rows in _list_steps(_select_kinds(word), cluster):
        width = max(len(gate_id) for gate_id, _ in rows) + 2
        lines = (_wrap(f"  {gate_id:<{width}}", text) for gate_id, text in rows)
        sections.append("\n".join([*wrap(heading), *lines]))
    return "\n\n".join(sections)


def _format_checks(cluster: Cluster | None) -> str:
    """Return a heading and a line for each health check."""
    reasons = {check.id: explain_left_out(cluster, check.id) for check in CHECKS if cluster}
    width = max(len(check.name) for check in CHECKS) + 2
    lines = (
        _wrap(f"  {check.id:<5}{check.name:<{width}}", _read_claims()[check.id].split("\n\n")[0])
        for check in CHECKS
        if not reasons.get(check.id)
    )
    left_out = (_wrap("left out: ", f"{name}: {why}") for name, why in reasons.items() if why)
    return "\n".join(["Health checks", *lines, *left_out])


def _wrap(prefix: str, text: str) -> str:
    """Return the text after the prefix, with further lines indented to the same column."""
    return "\n".join(wrap(" ".join(text.split()), prefix))


@cache
def _read_claims() -> dict[str, str]:
    """Return the docstring of each gate's and check's test, by id, without importing the tests."""
    claims = {}
    for path in (SUITE_DIR / "tests").rglob("test_*.py"):
        try:
            tree = ast.parse(path.read_bytes())
        except OSError, SyntaxError, ValueError:
            continue  # A user's broken file must not hide the other descriptions.
        for node in tree.body:
            for decorator in node.decorator_list if isinstance(node, ast.FunctionDef) else ():
                match decorator:
                    case ast.Call(ast.Name("gate" | "check"), [ast.Constant(str(item_id))]):
                        assert isinstance(node, ast.FunctionDef)
                        claims[item_id] = ast.get_docstring(node) or ""
    return claims
