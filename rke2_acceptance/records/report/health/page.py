"""Renders the report of a health run."""

from collections.abc import Mapping, Sequence
from typing import Any

from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.queries.finding_catalog import list_shown_repair_steps
from rke2_acceptance.records.applylog.health.results import get_findings
from rke2_acceptance.records.applylog.state import history
from rke2_acceptance.records.report.cards import Card, CardStatus
from rke2_acceptance.records.report.health import charts, values
from rke2_acceptance.records.report.health.cards import build_health_cards
from rke2_acceptance.records.report.left_out import list_left_out
from rke2_acceptance.records.report.pages import evidence, templating
lazy from rke2_acceptance.records.applylog.record import GateRecord
lazy from rke2_acceptance.records.applylog.state.log_state import LogState


def render_health_page(
    run: str,
    log: LogState,
    records: Sequence[GateRecord],
    cards: Sequence[Card],
    left_out_checks: Mapping[str, str] | None = None,
    *,
    overview: str = "",
    unreached: str = "",
    **context: Any,
) -> str:
    """Return the page.

    `left_out_checks` has the reason for each check that does not apply, `overview` says what was
    checked, and `unreached` what a run without SSH was not. The other arguments are those of
    `templating.render_run_page`.
    """
    warnings = [card for card in build_health_cards(records, log) if card.status is CardStatus.WARN]
    template = templating.get_jinja_environment().get_template("health.html")
    return template.render(
        run=next((logged for logged in history.group_by_run(log.lines) if logged.id == run), None),
        log=log,
        overview=overview,
        unreached=unreached,
        records=records,
        row_keys={record.key for record in records},
        cards=[*cards, *(card for card in warnings if card not in cards)],
        trends=list(charts.build_charts(records, log.health)),
        stream_limit=evidence.compute_stream_limit(records, templating.MAX_EVIDENCE_LENGTH),
        left_out=list_left_out(left_out_checks or {}, records),
        charts=charts,
        values=values,
        find_check=find_check,
        get_findings=get_findings,
        list_repair_steps=list_shown_repair_steps,
        **context,
    )
