"""Builds rolls and their logs in memory."""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.rolls.events import EventType, RollEvent
from rke2_acceptance.procedures.rolls.state import replay_events
from rke2_acceptance.records.applylog.record import EMPTY_HEAD, GateRecord, LineKind, LogLine
from selftests.records.applylog.log_builder import build_log_state

OLD, TARGET = "v1.36.3+rke2r1", "v1.36.4+rke2r1"
NODES = ("rke-cp01", "rke-cp02", "rke-cp03", "rke-platform01", "rke-platform02", "rke-platform03")
START = datetime(2026, 11, 30, 21, 0, tzinfo=UTC)
SNAPSHOT = {
    "name": "before-upgrade-rke-cp01-1796072100",
    "node": "rke-cp01",
    "created": "2026-11-30T20:55:00Z",
    "sha256": "5e" * 32,
    "token_sha256": "7a" * 32,
    "copy": "bastion:~/snapshots/before-upgrade-rke-cp01-1796072100",
}
GRAPH = [
    {"step": step, "rolling": step in {"next", "node"}, "gates": [{"id": f"{step}.{name}"}]}
    for step, name in {
        "before": "health",
        "next": "quorum",
        "node": "version",
        "after": "all",
    }.items()
]


def build_opening(nodes=NODES, kind="upgrade", old=OLD, target=TARGET):
    """Return the data of the event that opens a roll."""
    return {
        "kind": kind,
        "target": target if kind == "upgrade" else None,
        "order": list(nodes),
        "drains": False,
        "identity": None,
        "baseline_sha256": "",
        "accepted": {"H6": "copies go to tape"},
        "facts": {"versions": dict.fromkeys(nodes, old), "snapshot": SNAPSHOT},
    }


def build_roll(*changes, age=timedelta(minutes=1), **opening):
    """Return an open roll of that age. Each change is the type of an event and its node."""
    at = datetime.now(UTC) - age
    opened = RollEvent(EventType.OPENED, "r1", at, "ana", "run", None, build_opening(**opening))
    events = (RollEvent(EventType(name), "r1", at, "ana", "run", node) for name, node in changes)
    return replay_events([opened, *events])


@dataclass
class RollLog:
    """A log to which the steps of rolls are added, as their runs would write them."""

    roll_id: str = "r1"
    operator: str = "ana"
    now: datetime = START
    lines: list = field(default_factory=list)
    run: str = ""

    @property
    def state(self):
        return build_log_state(self.lines)

    def wait(self, **duration):
        self.now += timedelta(**duration)
        return self

    def add(self, kind, **fields):
        head = self.lines[-1].head if self.lines else EMPTY_HEAD
        fields = {"procedure": "upgrade", **fields}
        if kind is not LineKind.RUN_START:
            fields["instance"] = self.roll_id
        line = LogLine.from_previous(head, at=self.now, run=self.run, kind=kind, fields=fields)
        self.lines.append(line)
        return self

    def start(self, step, *arguments):
        self.run = f"run-{len(self.lines)}"
        return self.add(
            LineKind.RUN_START,
            cluster="lab",
            mode="lab",
            roll_step=step,
            graph=GRAPH,
            operator=self.operator,
            command=" ".join(["rke2-acceptance upgrade", step, *arguments, "--lab"]),
        )

    def gate(self, gate, node=None, verdict="PASS", summary="as expected", **fields):
        record = GateRecord(
            gate, node, Verdict(verdict), summary, self.now, 1.0, stop="Repair it.", **fields
        )
        return self.add(LineKind.GATE, **record.to_fields())

    def event(self, name, node=None, **data):
        event = RollEvent(
            EventType(name), self.roll_id, self.now, self.operator, self.run, node, data
        )
        return self.add(
            LineKind.STEP, step="roll events", state="done", roll_events=[event.to_json()]
        )

    def end(self):
        return self.add(LineKind.RUN_END, status=0).wait(seconds=1)

    def open(self, nodes=NODES, **opening):
        self.start("before", f"--to={TARGET}").gate("before.health")
        return self.event("opened", **build_opening(nodes, **opening)).end()

    def reserve(self, node):
        return self.start("next", node).gate("next.quorum", node).event("reserved", node).end()

    def pass_node(self, node):
        self.start("node", node).gate("node.version", node)
        return self.event("node-passed", node, facts={"version": TARGET}).end()

    def fail_node(self, node, reason="the kubelet runs the old version"):
        self.start("node", node).gate("node.version", node, "FAIL", reason)
        return self.event("node-failed", node, reason=reason).end()

    def complete(self, nodes=NODES):
        self.start("after").gate("after.all")
        return self.event("completed", facts={"versions": dict.fromkeys(nodes, TARGET)}).end()

    def sample(self, minutes, state, connection="new", run="watch"):
        """Add a sample of the API, that many minutes after `START`."""
        self.run, due = run, (START + timedelta(minutes=minutes)).isoformat()
        return self.add(LineKind.SAMPLE, gate="watch", target=connection, due=due, to=state)


def build_long_roll(nodes=NODES):
    """Return the log of a roll with a failure, two outages and a pause overnight."""
    log = RollLog().open(nodes)
    for index, node in enumerate(nodes):
        if index == 2:
            log.wait(hours=9).operator = "bo"
        log.wait(seconds=20).reserve(node).wait(minutes=4)
        if index == 1:
            log.fail_node(node).wait(minutes=6)
        log.pass_node(node)
    for connection, outage in (("new", 0.05), ("reused", 0.5)):
        for minutes, state in ((0.2, "up"), (2, "down"), (2 + outage, "up"), (4, "blind")):
            log.sample(minutes, state, connection)
    return log
