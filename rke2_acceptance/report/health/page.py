"""Renders the report of a health run."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.counting import history
from rke2_acceptance.applylog.health.results import Level, get_findings
from rke2_acceptance.inventory.health.catalog import find_check
from rke2_acceptance.report.health import charts, values
from rke2_acceptance.report.health.cards import make_cards
from rke2_acceptance.report.pages import evidence, frame

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.applylog.counting.log import Log
    from rke2_acceptance.applylog.record import GateRecord
    from rke2_acceptance.report.cards import Card


def render_health_page(
    run: str, log: Log, records: Sequence[GateRecord], cards: Sequence[Card], **context: Any
) -> str:
    """Return the page. The arguments are those of `frame.run_page`."""
    warnings = [card for card in make_cards(records, log) if card.word == Level.WARN]
    template = frame.environment().get_template("health.html")
    return template.render(
        run=next((logged for logged in history.runs(log.lines) if logged.id == run), None),
        records=records,
        cards=[*cards, *(card for card in warnings if card not in cards)],
        trends=list(charts.make_charts(records, log.health)),
        cap=evidence.cap_for(records, frame.BUDGET),
        charts=charts,
        values=values,
        find_check=find_check,
        get_findings=get_findings,
        **context,
    )
