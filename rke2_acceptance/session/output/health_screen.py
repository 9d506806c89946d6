"""The console of a run that consists of health checks."""

import textwrap
from collections.abc import Sequence
from typing import Final

import pytest

from rke2_acceptance.cluster.inventory.access import ReasonCode
from rke2_acceptance.cluster.inventory.health_checks import CHECKS, find_check
from rke2_acceptance.common.messages.text import format_count, get_terminal_width, shorten
from rke2_acceptance.operations.health.permissions import MISSING_PERMISSIONS_CAUSE
from rke2_acceptance.records.applylog.escaping import to_single_line
from rke2_acceptance.records.applylog.health.results import get_findings, is_left_out
from rke2_acceptance.records.report import layout
from rke2_acceptance.records.report.cards import Card, CardStatus
from rke2_acceptance.records.report.health import values
from rke2_acceptance.records.report.health.cards import build_health_cards
from rke2_acceptance.records.report.health.overview import (
    describe_cluster,
    describe_unreached,
    format_ssh_command,
)
from rke2_acceptance.records.report.left_out import (
    format_left_out,
    list_left_out,
    summarize_left_out,
)
from rke2_acceptance.session.health.settings import LEFT_OUT_CHECKS
from rke2_acceptance.session.output import run_summary
from rke2_acceptance.session.output.screen import Screen
lazy from rke2_acceptance.records.applylog.record import GateRecord

_STATUSES: Final = ("FAIL", "UNKNOWN", "WARN", "PASS")
_NAME_WIDTH: Final = max(len(check.name) for check in CHECKS)
_LEFT_OUT_LABEL: Final = "  left out  "
_MAX_WARNING_LINES: Final = 20
_MAX_WARNINGS_WITH_FAILURES: Final = 3


class HealthScreen(Screen):
    """Shows each check's values if all checks passed, and otherwise only totals and problems."""

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Print a row only with `-v`. All checks use one batch, so they finish together."""
        if self._verbose > 0:
            super().pytest_runtest_logreport(report)

    def _summarize(self, record: GateRecord) -> tuple[str, str]:
        """Return the check's status and its worst findings. Their advice is left to the cards."""
        status = values.get_status(record)
        headlines = [row.headline for row in get_findings(record) if row.level.value == status]
        if not headlines:
            return super()._summarize(record)
        return status, headlines[0] + (f" (and {len(headlines) - 1} more)" if headlines[1:] else "")

    def print_summary(self) -> None:
        """Print the values or the totals and the warnings, and then the overall result."""
        summary = run_summary.get_run_summary(self._config)
        passed = all(record.verdict.satisfies_dependents for record in summary.records)
        cards = build_health_cards(summary.records, summary.log)
        warnings = [
            card for card in cards if card.status is CardStatus.WARN and card not in summary.cards
        ]
        overview = describe_cluster(self._run.cluster, summary.records)
        if overview and self._verbose >= 0:
            self._write(textwrap.wrap(overview, get_terminal_width(), break_on_hyphens=False))
        if self._verbose == 0 and summary.records:
            totals = _format_totals(summary.records, summary.cards)
            measured = [record for record in summary.records if not is_left_out(record)]
            self._write(map(_format_row, measured) if passed else [totals])
        records = summary.records
        if self._verbose == 0 and _lacks_permissions(records):
            # Such a user never sees all checks pass, and one card stands for the UNKNOWN ones.
            records = [record for record in records if values.get_status(record) != "UNKNOWN"]
            self._write(_format_row(row) for row in records if values.get_status(row) == "PASS")
        left_out = list_left_out(self._config.stash.get(LEFT_OUT_CHECKS, {}), records)
        width = get_terminal_width() - len(_LEFT_OUT_LABEL)
        show_all = self._verbose > 0
        for line in format_left_out(left_out) if show_all else summarize_left_out(left_out, width):
            self._write(
                textwrap.wrap(
                    line,
                    get_terminal_width(),
                    initial_indent=_LEFT_OUT_LABEL,
                    subsequent_indent=" " * len(_LEFT_OUT_LABEL),
                    break_on_hyphens=False,
                )
            )
        if unreached := describe_unreached(self._run.cluster, self._run.command):
            # The line is not wrapped, so that its command can be copied.
            self._write([f"  {unreached}"])
        if passed and self._verbose >= 0 and any(row.gate == "H38" for row in summary.records):
            # A passed check of how traffic enters must not be taken for a test of the pod network.
            command = format_ssh_command("network", self._run.cluster, self._run.command)
            self._write([f"  Health sends no traffic between pods. To test that: `{command}`"])
        if warnings and passed:
            self._write(
                [
                    "",
                    *layout.format_cards(warnings, max_lines=_MAX_WARNING_LINES, show_all=show_all),
                    "",
                ]
            )
        elif warnings:
            lines = [f"  WARN  {card.gate_names}  {card.headline}" for card in warnings]
            visible = layout.limit_rows(lines, _MAX_WARNINGS_WITH_FAILURES)
            self._write(shorten(f"  {line.strip()}", get_terminal_width()) for line in visible)
        super().print_summary()


def _lacks_permissions(records: Sequence[GateRecord]) -> bool:
    """Return whether a check could not run because the kubeconfig's user lacks permissions."""
    causes = {finding.cause for record in records for finding in get_findings(record)}
    return MISSING_PERMISSIONS_CAUSE in causes


def _format_row(record: GateRecord) -> str:
    """Return the check's status and name, with its first warning or as many values as fit."""
    check = find_check(record.gate)
    name = check.name if check else ""
    margin = f"  {values.get_status(record)}  {record.gate:<4} {name:<{_NAME_WIDTH}}  "
    if warnings := get_findings(record):
        more = f" (and {len(warnings) - 1} more)" if warnings[1:] else ""
        row = margin + to_single_line(warnings[0].headline)
        return shorten(row, get_terminal_width() - len(more)) + more
    readings = [
        values.describe_count(group) or values.format_measurement(group[0])
        for group in values.group_measurements(record)
    ]
    entries = list_left_out({}, [record])
    if portions := [entry.portion for entry in entries if entry.code == ReasonCode.NOT_CHECKED]:
        readings.insert(0, f"not checked: {' and '.join(portions)}")
    while readings[1:] and len(margin + ", ".join(readings)) > get_terminal_width():
        readings.pop()
    text = ", ".join(readings) or to_single_line(record.title or "").removesuffix(".")
    return shorten(margin + text, get_terminal_width())


def _format_totals(records: Sequence[GateRecord], cards: Sequence[Card]) -> str:
    """Return a line that counts the cards, and the checks by status.

    The numbers differ, because a check can find several problems and checks can share one.
    """
    problems = sum(bool(card.records) and card.status is not CardStatus.WARN for card in cards)
    statuses = [values.get_status(record) for record in records]
    order = dict.fromkeys((*_STATUSES, *statuses))
    counts = ", ".join(f"{statuses.count(name)} {name}" for name in order if name in statuses)
    checks = format_count(len(records), "check")
    return f"  {format_count(problems, 'problem')} in {checks}: {counts}"
