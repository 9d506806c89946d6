"""Fits the selection to the cluster: it leaves out gates, and adds those that a drill needs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.report.left_out import describe_left_out, describe_left_out_failures
from rke2_acceptance.session.arguments.parsing import parse_gate_ids
from rke2_acceptance.session.marks import GATE, get_gate
from rke2_acceptance.session.order import attesting
from rke2_acceptance.session.state import CLUSTER, COLLECTED_ITEMS, LEFT_OUT_GATES

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.procedure.procedure import TaskGraph
    from rke2_acceptance.session.run_state import RunState

_ADOPTION_NOT_NEEDED: Final = (
    "--adopt: {} was not brought up with the built-in runbook, so there is nothing to adopt. "
    "The gates that apply to it run without adoption, for example with -m {}"
)


def fit_selection_to_cluster(session: pytest.Session, graph: TaskGraph) -> None:
    """Deselect the gates that do not apply to the cluster, and add those that a drill needs.

    Raises:
        pytest.UsageError: The run would look as if a gate that is left out had passed.
    """
    config = session.config
    if config.option.adopt and not graph.rules.allows_adoption:
        name = config.stash[CLUSTER].name
        raise pytest.UsageError(_ADOPTION_NOT_NEEDED.format(name, graph.steps[0].marker))
    selected = {item: gate.id for item in session.items if (gate := get_gate(item))}
    left_out = {item: gate_id for item, gate_id in selected.items() if gate_id in graph.left_out}
    if left_out and len(left_out) == len(selected):
        raise _build_refusal("none of the selected gates applies", graph, left_out.values())
    named = parse_gate_ids(config.option.gate, "--gate")
    if refused := graph.refusals.keys() & named:
        raise _build_refusal("a drill that --gate names is refused", graph, refused)
    if attested := graph.left_out.keys() & attesting.parse_attest_options(config.option.attest):
        raise _build_refusal("a gate that --attest names does not apply", graph, attested)
    config.stash[LEFT_OUT_GATES] = list(dict.fromkeys(left_out.values()))
    if left_out:
        config.hook.pytest_deselected(items=list(left_out))
        session.items[:] = [item for item in session.items if item not in left_out]
    needed = graph.list_checks_before_drills(set(selected.values()) - graph.left_out.keys())
    for item in config.stash.get(COLLECTED_ITEMS, ()):
        if (gate := get_gate(item)) and gate.id in needed and item not in selected:
            session.items.append(item)
    for item in session.items:
        if gate := get_gate(item):
            item.stash[GATE] = graph.get_gate(gate.id)


def _build_refusal(problem: str, graph: TaskGraph, gate_ids: Iterable[str]) -> pytest.UsageError:
    """Return the error that refuses the run, with the reason why each gate is left out."""
    reasons = describe_left_out(graph, set(gate_ids))
    return pytest.UsageError("\n  ".join([f"nothing was run, because {problem}:", *reasons]))


def report_left_out_failures(run: RunState) -> None:
    """Warn about each gate that failed and is left out now, and log that once as a deviation."""
    log = run.ledger.read()
    logged = [line.fields.get("deviation") for line in log.lines if line.kind is LineKind.DEVIATION]
    for key, warning in describe_left_out_failures(log, run.graph).items():
        run.add_note(warning)
        if warning not in logged:
            run.write_log(LineKind.DEVIATION, gate=key, deviation=warning)
