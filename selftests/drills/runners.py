"""Helpers that run drills in separate processes and read the resulting apply log."""

import contextlib
import io
import json
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import count

from rke2_acceptance.cluster.queries.milestones import INSPECTED_AFTERWARDS
from rke2_acceptance.procedures.gates import GATES
from rke2_acceptance.records.applylog.chain import read_log_lines
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.report.command import main as applylog
from rke2_acceptance.records.report.console import format_status_lines
from selftests.advice import checking
from selftests.passed import CONTROL_PLANES, RUN, write
from selftests.records.applylog.log_builder import build_log_state
from selftests.session.suite import begin, log_lines


def mentions_open_undo(text):
    """Return whether the output reports a failed or unconfirmed undo."""
    return "UNDO FAILED" in text or "UNDO NOT CONFIRMED" in text


@dataclass(frozen=True)
class Kill:
    """How and where to interrupt a run.

    Attributes:
        gate: The gate whose steps are counted.
        at: The number of the step line, or its text as `step: state: host`.
        means: A signal name, or another action that `killing.py` supports.
    """

    gate: str
    at: int | str
    means: str = "SIGKILL"


class Runners:
    """Runs the suite repeatedly against one lab, with one reports directory."""

    def __init__(self, lab, folder):
        self.lab = lab
        self.folder = folder
        self._numbers = count(1)
        self.reports = folder
        self.ended = None
        self.follows_advice = True
        self.begin_log()

    def begin_log(self):
        """Start a new log in which every gate with a reusable verdict has passed."""
        self.reports = self.folder / f"reports-{next(self._numbers)}"
        workers = [machine.name for machine in self.lab.world.layout.workers]
        nodes = {"control-plane": CONTROL_PLANES, "worker": workers}
        write(Ledger.open(self.reports, "lab", run=RUN), GATES, nodes)

    def run(self, *arguments, kill=None):
        """Run pytest in a separate process and return the result."""
        self.begin(*arguments, kill=kill)
        return self.end()

    def begin(self, *arguments, kill=None):
        """Start a run in the background. Call `end` to wait for it."""
        number = next(self._numbers)
        self._note = self.folder / f"note-{number}"
        environment = {"KILL_NOTE": str(self._note), "KILL_CONTROL": str(self.lab.control)}
        if kill:
            environment |= {
                "KILL_GATE": kill.gate,
                "KILL_AT": str(kill.at),
                "KILL_WITH": kill.means,
            }
        target_options = (f"--inventory={self.lab.inventory}", f"--reports={self.reports}")
        self._end = begin(
            "-p",
            "selftests.drills.killing",
            *target_options,
            "--operator=ada@desk",
            *arguments,
            **environment,
        )

    def end(self):
        """Wait for the started run, check the advice that it gives, and return the result."""
        self.ended = self._end()
        if self.ended.status not in {0, 3, 4} or mentions_open_undo(self.ended.screen):
            checking.check_run(self.reports, self.ended)
        return self.ended

    @property
    def struck(self):
        """Return the step at which the last run was interrupted, or None if it never got there."""
        return self._note.read_text() if self._note.exists() else None

    @property
    def lines(self):
        """Return all lines of the apply log."""
        return log_lines(self.reports)

    @property
    def last_run(self):
        """Return the ID of the run that wrote the last line."""
        return self._read_last_run()[-1]["run"]

    def _read_last_run(self):
        """Return the lines of the last run, without parsing those of the many earlier ones."""
        texts = (self.reports / "lab/apply-log.jsonl").read_text("utf-8").split("\n")[:-1]
        run = json.loads(texts[-1])["run"]
        lines = (json.loads(text) for text in texts if run in text)
        return [line for line in lines if line["run"] == run]

    def last_lines(self, kind, **fields):
        """Return the last run's lines that have this kind and these fields."""
        wanted = {"kind": kind, **fields}
        return (line for line in self._read_last_run() if wanted.items() <= line.items())

    def steps(self, gate):
        """Return the step lines that the gate's drill wrote in the last run."""
        lines = self.last_lines("step", gate=gate)
        return [line for line in lines if line["step"] != INSPECTED_AFTERWARDS]

    def titles(self, gate):
        """Return `step: state` for each step line of the gate in the last run."""
        return [f"{line['step']}: {line['state']}" for line in self.steps(gate)]

    def timeline(self, gate):
        """Return the progress lines that the gate showed to the operator in the last run."""
        return [f"{line['mark']} {line['said']}" for line in self.steps(gate) if "said" in line]

    @property
    def undone(self):
        """Return the last run's description of what its recovery restored."""
        return next(self.last_lines("step", step="recovery", state="done"))["undone"]

    def told_of(self, run):
        """Return the last run's log line about the unfinished drill of an earlier run.

        Also assert that the line was written before the last run did any work of its own.
        """
        run_lines = self._read_last_run()
        inspection = next(
            line
            for line in run_lines
            if line.get("step") == INSPECTED_AFTERWARDS and line.get("of") == run
        )
        before = [line for line in run_lines if line["seq"] < inspection["seq"]]
        # Undoing that drill is the only thing that may come earlier.
        others = [line for line in before if line.get("of") != run]
        kinds = {line["kind"] for line in others if line.get("step") != INSPECTED_AFTERWARDS}
        assert kinds == {"run-start"}
        return inspection

    @property
    def undos(self):
        """Return the key and verdict of each undo that is still open in the log."""
        return [
            f"{undo.key} {undo.verdict}"
            for undo in build_log_state(read_log_lines(self.reports / "lab")).open_undos
        ]

    def owed(self, gate):
        """Return what `undos` should be, given the steps that the killed run logged."""
        titles = self.titles(gate)
        sent = [title for title in titles if title.endswith(": sending")]
        changed = len(sent) > 1 and "recovery: done" not in titles
        return [f"{gate}.undo UNKNOWN"] if changed else []

    def status(self):
        """Return the lines of `log status`."""
        return list(
            format_status_lines(
                build_log_state(read_log_lines(self.reports / "lab")), datetime.now(UTC)
            )
        )

    def verify(self):
        """Assert that `log verify` accepts the log."""
        output = io.StringIO()
        with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
            status = applylog(["verify", f"--reports={self.reports}", "--cluster=lab"])
        assert status == 0, output.getvalue()
