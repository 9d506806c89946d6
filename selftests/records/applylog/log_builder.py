"""Builds a log in memory, for tests of the state that is derived from many lines."""

from dataclasses import dataclass, field
from datetime import UTC, datetime

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.gates import select_procedure
from rke2_acceptance.records.applylog.record import EMPTY_HEAD, GateRecord, LineKind, LogLine
from rke2_acceptance.records.applylog.state.log_state import LogState

AT = datetime(2026, 11, 30, 3, 4, 5, tzinfo=UTC)
IDENTITY, OTHER_IDENTITY = "ab" * 32, "cd" * 32
NODES = {
    "control-plane": ["rke-cp01", "rke-cp02", "rke-cp03"],
    "worker": ["rke-platform01", "rke-platform02", "rke-platform03"],
}


def build_record(key, verdict=Verdict.PASS, summary="as the runbook asks", **more):
    gate, _, node = key.partition("[")
    fields = {name: value for name, value in more.items() if value is not None}
    return GateRecord(
        gate, node.removesuffix("]") or None, Verdict(verdict), summary, AT, 0.5, **fields
    )


def build_log_state(lines):
    """Return the state that results from these lines."""
    log = LogState()
    for line in lines:
        log.add_line(line)
    return log


@dataclass
class LogBuilder:
    lines: list[LogLine] = field(default_factory=list)
    now: datetime = AT

    @property
    def log(self):
        return build_log_state(self.lines)

    def add(self, kind, run="one", **fields):
        head = self.lines[-1].head if self.lines else EMPTY_HEAD
        self.lines.append(
            LogLine.from_previous(head, at=self.now, run=run, kind=kind, fields=fields)
        )
        return self

    def bind(self, identity=IDENTITY, **more):
        return self.add(LineKind.IDENTITY, identity=identity, **more)

    def decide(self, key, verdict=Verdict.PASS, identity=IDENTITY, **facts):
        fields = build_record(key, verdict, facts=facts).to_fields()
        return self.add(LineKind.GATE, identity=identity, **fields)

    def restore(self):
        return self.add(LineKind.STEP, gate="F6-3", step="reset", state="sending", stales=True)

    def accept(self):
        """Add the lines of a complete apply in which every gate is satisfied."""
        self.add(LineKind.RUN_START, nodes=NODES).bind()
        for gate in gates.GATES:
            if gate.id == "F6-3":
                self.restore()
            for key in list_record_keys(gate):
                self.decide(key, get_passing_verdict(gate))
        return self


def get_passing_verdict(gate):
    if gate.id == "G.9":
        return Verdict.DEFERRED
    return Verdict.ATTESTED if gate.attested else Verdict.PASS


def list_record_keys(gate):
    return list(select_procedure().expand(NODES).list_keys(gate))
