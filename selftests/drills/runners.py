"""Runners of drills, in processes of their own, and what they leave in their log."""

import contextlib
import io
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import count

from rke2_acceptance.applylog.chain import read_log_lines
from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.applylog.state.log_state import LogState
from rke2_acceptance.gates import GATES
from rke2_acceptance.queries.milestones import INSPECTED_AFTERWARDS
from rke2_acceptance.report.command import main as applylog
from rke2_acceptance.report.console import format_status_lines
from selftests.advice import checking
from selftests.passed import CONTROL_PLANES, RUN, write
from selftests.session.suite import begin, log_lines


@dataclass(frozen=True)
class Kill:
    """How a runner is ended: at which step line (its number, or `step: state: host`)."""

    gate: str
    at: int | str
    means: str = "SIGKILL"


class Runners:
    """Makes runners against one lab, with one reports folder."""

    def __init__(self, lab, folder):
        self.lab = lab
        self.folder = folder
        self._numbers = count(1)
        self.reports = folder
        self.ended = None
        self.follows_advice = True
        self.begin_log()

    def begin_log(self):
        """A new log, in which everything but what each run must prove itself has passed."""
        self.reports = self.folder / f"reports-{next(self._numbers)}"
        workers = [machine.name for machine in self.lab.world.layout.workers]
        nodes = {"control-plane": CONTROL_PLANES, "worker": workers}
        write(Ledger.open(self.reports, "lab", run=RUN), GATES, nodes)

    def run(self, *arguments, kill=None):
        """`pytest …` as its own process; the step at which it was killed is in `struck`."""
        self.begin(*arguments, kill=kill)
        return self.end()

    def begin(self, *arguments, kill=None):
        """Start one; `end` waits for it."""
        number = next(self._numbers)
        self._note = self.folder / f"note-{number}"
        environment = {"KILL_NOTE": str(self._note), "KILL_CONTROL": str(self.lab.control)}
        if kill:
            environment |= {
                "KILL_GATE": kill.gate,
                "KILL_AT": str(kill.at),
                "KILL_WITH": kill.means,
            }
        where = (f"--inventory={self.lab.inventory}", f"--reports={self.reports}")
        self._end = begin(
            "-p",
            "selftests.drills.killing",
            *where,
            "--operator=ada@desk",
            *arguments,
            **environment,
        )

    def end(self):
        """Wait for the one that was begun, and check the advice that it and `status` give."""
        self.ended = self._end()
        if self.ended.status not in {0, 3, 4} or "NOT UNDONE" in self.ended.screen:
            checking.check_run(self.reports, self.ended)
        return self.ended

    @property
    def struck(self):
        """The step at which the last one was killed; None if it had not so many."""
        return self._note.read_text() if self._note.exists() else None

    @property
    def lines(self):
        """The log."""
        return log_lines(self.reports)

    @property
    def last_run(self):
        """The run that wrote the last line."""
        return str(self.lines[-1]["run"])

    def last_lines(self, kind, **fields):
        """The last run's lines of a kind, with these fields."""
        lines = self.lines
        wanted = {"run": lines[-1]["run"], "kind": kind, **fields}
        return (line for line in lines if wanted.items() <= line.items())

    def steps(self, gate):
        """The last run's step lines of that gate's drill."""
        lines = self.last_lines("step", gate=gate)
        return [line for line in lines if line["step"] != INSPECTED_AFTERWARDS]

    def titles(self, gate):
        """Their steps and states."""
        return [f"{line['step']}: {line['state']}" for line in self.steps(gate)]

    def timeline(self, gate):
        """What they say to a person."""
        return [f"{line['mark']} {line['said']}" for line in self.steps(gate) if "said" in line]

    @property
    def undone(self):
        """What the last run's recovery says is true again."""
        return next(self.last_lines("step", step="recovery", state="done"))["undone"]

    def told_of(self, run):
        """What the last run told of an unfinished drill of that run, before it did anything."""
        mine = [each for each in self.lines if each["run"] == self.last_run]
        told = next(
            each
            for each in mine
            if each.get("step") == INSPECTED_AFTERWARDS and each.get("of") == run
        )
        before = [each for each in mine if each["seq"] < told["seq"]]
        # What it did before was to undo that drill.
        others = [each for each in before if each.get("of") != run]
        kinds = {each["kind"] for each in others if each.get("step") != INSPECTED_AFTERWARDS}
        assert kinds == {"run-start"}
        return told

    @property
    def undos(self):
        """What the log says is not known to be brought back."""
        return [
            f"{each.key} {each.verdict}"
            for each in LogState.from_lines(read_log_lines(self.reports / "lab")).open_undos
        ]

    def owed(self, gate):
        """The same, as the last run's steps have it, which was killed."""
        titles = self.titles(gate)
        sent = [each for each in titles if each.endswith(": sending")]
        changed = len(sent) > 1 and "recovery: done" not in titles
        return [f"{gate}.undo UNKNOWN"] if changed else []

    def status(self):
        """The lines of `applylog status`."""
        return list(
            format_status_lines(
                LogState.from_lines(read_log_lines(self.reports / "lab")), datetime.now(UTC)
            )
        )

    def verify(self):
        """The log holds."""
        said = io.StringIO()
        with contextlib.redirect_stdout(said), contextlib.redirect_stderr(said):
            status = applylog(["verify", f"--reports={self.reports}", "--cluster=lab"])
        assert status == 0, said.getvalue()
