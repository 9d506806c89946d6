"""Warns if someone else holds the cluster's apply log, and records who has used it last."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.workstation.installation import LAB_HOLDER_FILE
from rke2_acceptance.records.applylog import anchors, holder
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.record import LineKind

if TYPE_CHECKING:
    from pathlib import Path

    from rke2_acceptance.procedures.model.gate import Step
    from rke2_acceptance.session.run_state import RunState


class LogHolder:
    """Compares a run's log with the anchors on the admin host.

    A log that differs never becomes the current one, so only its own operator is warned. A
    rehearsal stores no anchor on a host, but the embedded lab offers a local file in its place.
    """

    def __init__(self, run: RunState) -> None:
        self._run = run
        self._was_compared = False
        self._is_current = False

    def compare(self, phase: Step) -> None:
        """Warn and log a deviation if the log lacks the cluster's last run of gates."""
        run = self._run
        if self._was_compared or not run.identity or run.cluster.discovered:
            return
        if run.cluster.rehearsal and not self._lab_file.exists():
            return
        self._was_compared = True
        try:
            holders = holder.parse_holders(self._read(), run.identity)
            difference = holder.describe_difference(run.ledger, holders)
        except (InconclusiveError, LedgerError, OSError) as error:
            run.add_note(f"it is not known whether someone else has a newer apply log: {error}")
            return
        self._is_current = difference is None
        if difference:
            advice = self._format_advice(holders[-1].operator)
            fields = {"gate": phase.value, "deviation": difference, holder.ADVICE_FIELD: advice}
            run.write_log(LineKind.DEVIATION, **fields)
            run.add_note(f"{difference}; {advice}")

    def record(self) -> None:
        """Make this log the current one, if it was up to date and the run has added a verdict."""
        run = self._run
        has_verdict = any(verdict.supersedes_earlier for verdict in run.verdicts.values())
        if not (self._is_current and run.identity and has_verdict):
            return
        try:
            now = datetime.now(UTC)
            self._append(holder.format_holder(run.ledger.head, now, run.identity, run.operator))
        except (InconclusiveError, LedgerError, OSError) as error:
            run.add_note(f"other copies of the apply log will not learn of this run: {error}")

    def _format_advice(self, operator: str) -> str:
        """Return how to get the current log, and how to go on without it."""
        cluster = self._run.cluster
        if cluster.rehearsal:
            place = str(self._lab_file)
        else:
            place = f"{anchors.describe_holder_file(cluster.name)} on {cluster.admin_host}"
        return (
            f"move {self._run.ledger.folder} aside, and copy that directory from {operator}. "
            "Then repeat the gates that fail in your copy. "
            f"Only if that log is lost, empty {place} to go on with this one"
        )

    @property
    def _lab_file(self) -> Path:
        """Return the file that stands in for the admin host's in a rehearsal."""
        return self._run.cluster.source.with_name(LAB_HOLDER_FILE)

    def _read(self) -> str:
        """Return the text of the recent anchors."""
        cluster = self._run.cluster
        if cluster.rehearsal:
            return self._lab_file.read_text("utf-8", "replace")
        return self._run.run_on_admin_host(anchors.build_read_holders_command(cluster.name))

    def _append(self, line: str) -> None:
        """Store an anchor after the others."""
        cluster = self._run.cluster
        if cluster.rehearsal:
            with self._lab_file.open("a", encoding="utf-8") as file:
                print(line, file=file)
        else:
            self._run.run_on_admin_host(anchors.build_append_holder_command(line, cluster.name))
