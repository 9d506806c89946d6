"""The two pages, from their templates: whatever is put into one is text."""

from __future__ import annotations

import base64
import hashlib
import os
import re
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import jinja2

from rke2_acceptance.applylog import anchors, describe
from rke2_acceptance.applylog.canonical_json import parse_timestamp
from rke2_acceptance.applylog.escaping import escape_invisible
from rke2_acceptance.applylog.state import done_progress, drill_history, history
from rke2_acceptance.applylog.state.excerpt import MAX_RECENT_LINES
from rke2_acceptance.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.gates import Phase
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.report import advice, run_summary
from rke2_acceptance.report.advice import is_suite_command
from rke2_acceptance.report.cards import FAILING_VERDICTS
from rke2_acceptance.report.findings import format_finding_headline, get_record_findings
from rke2_acceptance.report.freshness import split_checks_by_cluster
from rke2_acceptance.report.pages import cluster_diagram, drills, evidence
from rke2_acceptance.report.pages.run_history import RunHistory

if TYPE_CHECKING:
    from collections.abc import Sequence
    from datetime import datetime

    from rke2_acceptance.applylog.record import GateRecord, LogHead
    from rke2_acceptance.applylog.state.log_state import LogState
    from rke2_acceptance.report.cards import Card

MAX_EVIDENCE_LENGTH: Final = 1_100_000
"""Characters of escaped evidence a page shows: below 5 MB even at four bytes each."""
_TEMPLATES: Final = Path(__file__).with_name("templates")


def read_asset(name: str) -> str:
    """The style sheet, or the script."""
    return (_TEMPLATES / name).read_text(encoding="utf-8")


def compute_csp_hash(text: str) -> str:
    """What a policy calls an inline style sheet or script of this text."""
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"


def split_text_and_commands(text: str) -> list[str]:
    """A line of advice as words and commands in turn."""
    if is_suite_command(text) or re.fullmatch(r"kubectl [^`;,]+", text):
        return ["", text]
    on_a_host = re.fullmatch(r"(on [^:]+: |[^`]+[:?] (?=kubectl [^;,]+$))([^`]+)", text)
    return list(on_a_host.groups()) if on_a_host else text.split("`")


@cache
def get_jinja_environment() -> jinja2.Environment:
    """Escapes everything, and spells out what cannot be seen."""
    # Compiling takes longer than most runs' gates; the result is kept beside Python's own.
    compiled = _TEMPLATES.with_name("__pycache__")
    found = jinja2.Environment(
        loader=jinja2.FileSystemLoader(_TEMPLATES),
        bytecode_cache=jinja2.FileSystemBytecodeCache(str(compiled))
        if os.access(compiled, os.W_OK)
        else None,
        autoescape=True,
        finalize=lambda value: (
            value if hasattr(value, "__html__") else escape_invisible(str(value))
        ),
        trim_blocks=True,
        lstrip_blocks=True,
    )
    for each in (
        anchors,
        run_summary,
        describe,
        drill_history,
        drills,
        evidence,
        read_asset,
        compute_csp_hash,
        split_text_and_commands,
        get_record_findings,
        format_finding_headline,
        format_count,
        parse_timestamp,
        Phase,
    ):
        found.globals[each.__name__.rpartition(".")[2]] = each
    found.globals |= {"RED": FAILING_VERDICTS, "COMMAND": COMMAND, "NEWEST": MAX_RECENT_LINES}
    return found


def render_run_page(
    run: str, log: LogState, records: Sequence[GateRecord], cards: Sequence[Card], **context: Any
) -> str:
    """One run's report, by the log as it left it; `context` is `at`, `head`, and what pytest adds."""
    past = RunHistory(history.group_by_run(log.lines), {})
    return _render_page(
        "run.html",
        log,
        records,
        cards,
        past=past,
        run=past.runs.get(run),
        done=done_progress.compute_done_progress(log),
        **context,
    )


def render_log_page(
    cluster_name: str, log: LogState, past: RunHistory, *, at: datetime, head: LogHead
) -> str:
    """Everything that the log has of a cluster, with the evidence of what stands now."""
    found = list_gate_statuses(log)
    checks, replaced_checks = split_checks_by_cluster(log)
    records = [*(each.record for each in found if each.record), *checks]
    known = {each.key for each in found}
    return _render_page(
        "log.html",
        log,
        records,
        run_summary.build_status_cards(log, found),
        name=cluster_name,
        past=past,
        at=at,
        head=head,
        standings=found,
        checks=checks,
        replaced_checks=replaced_checks,
        run=next((each for each in reversed(past.runs.values()) if each.start), None),
        done=done_progress.build_done_progress(found, log.open_undos),
        step=advice.get_next_step(found, log),
        foreign=[record for key, record in log.latest_records.items() if key not in known],
    )


def _render_page(
    template: str,
    log: LogState,
    records: Sequence[GateRecord],
    cards: Sequence[Card],
    **context: Any,
) -> str:
    boxes = list(
        cluster_diagram.build_node_boxes(
            history.get_nodes_by_role(log.lines, log.latest_records), records, cards
        )
    )
    given = {"log": log, "records": records, "cards": cards, "boxes": boxes}
    return (
        get_jinja_environment()
        .get_template(template)
        .render(given, cap=evidence.compute_stream_limit(records, MAX_EVIDENCE_LENGTH), **context)
    )
