"""Generates a long apply log with runs of every phase, evidence, drills and attestations."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import GATES, GateScope
from rke2_acceptance.records.applylog import chain
from rke2_acceptance.records.applylog.canonical_json import format_timestamp
from rke2_acceptance.records.applylog.record import EMPTY_HEAD, GateRecord, LineKind, LogLine
lazy from rke2_acceptance.procedures.gates import Gate
lazy from rke2_acceptance.records.applylog.record import LogHead

NODES: Final[dict[str, list[str]]] = {
    GateScope.CONTROL_PLANE.value: ["rke-cp01", "rke-cp02", "rke-cp03"],
    GateScope.WORKER.value: ["rke-platform01", "rke-platform02", "rke-platform03"],
}
_IDENTITY: Final = "ab" * 32
_STEPS: Final = (
    "take the lock",
    "begin",
    "arm the undo",
    "stop it",
    "the fault is proved",
    "start",
)
_OUTPUT_LINE: Final = (
    "2026-12-01T03:04:05Z rke-cp01 one of many lines of sample output: state=active ok\n"
)
_FAILURE_SUMMARY: Final = (
    "rke-cp01: the state is unexpected ({}); next: inspect the node, then re-run the gate"
)
_NON_PASSING_VERDICTS: Final = {7: Verdict.FAIL, 31: Verdict.UNKNOWN, 57: Verdict.BLOCKED}


@dataclass
class _LogBuilder:
    """Builds a valid hash chain of log lines in memory, which avoids a sync per line."""

    at: datetime = datetime(2026, 8, 29, tzinfo=UTC)
    head: LogHead = EMPTY_HEAD
    encoded_lines: list[bytes] = field(default_factory=list)
    verdict_count: int = 0

    def add_line(self, run: str, kind: LineKind, **fields: Any) -> None:
        """Append a line to the log's hash chain, dated seven seconds after the previous one."""
        self.at += timedelta(seconds=7)
        line = LogLine.from_previous(self.head, at=self.at, run=run, kind=kind, fields=fields)
        self.head = line.head
        self.encoded_lines.append(line.encode())

    def add_gate(self, run: str, gate: Gate, node: str | None) -> None:
        """Add a verdict for the gate, preceded by its steps if it is a drill."""
        self.verdict_count += 1
        if gate.drill:
            self.add_drill(run, gate)
        verdict = _NON_PASSING_VERDICTS.get(self.verdict_count % 97, Verdict.PASS)
        if gate.attested and verdict is Verdict.PASS:
            verdict = Verdict.ATTESTED
        record = GateRecord(
            gate=gate.id,
            node=node,
            verdict=verdict,
            summary=gate.title
            if verdict.satisfies_dependents
            else _FAILURE_SUMMARY.format(self.verdict_count),
            started=self.at,
            seconds=0.2,
            facts=_build_facts(gate, self.at, self.verdict_count),
            evidence=[*_build_evidence(node)],
            title=gate.title,
            section=gate.section,
            stop=gate.stop,
            deviation=gate.deviation,
        )
        self.add_line(run, LineKind.GATE, identity=_IDENTITY, **record.to_fields())

    def add_drill(self, run: str, gate: Gate) -> None:
        """Add the steps and the availability samples of a drill."""
        for step in _STEPS:
            fields = {"gate": gate.id, "host": "rke-cp02", "step": step}
            command = f"sudo -n systemd-run --quiet --unit=rke2-drill-{run}-{gate.id} -- {step}"
            self.add_line(run, LineKind.STEP, **fields, command=command, state="sending")
            self.add_line(run, LineKind.STEP, **fields, command=command, state="done")
        for old_state, new_state in (("start", "up"), ("up", "down"), ("down", "up")):
            self.add_line(
                run,
                LineKind.SAMPLE,
                **{"gate": gate.id, "target": "new", "from": old_state},
                to=new_state,
            )


def write_synthetic_log(folder: Path, entries: int) -> int:
    """Write a log with that many gate verdicts, and return its size in bytes.

    Args:
        folder: The cluster's directory. It is created if it does not exist.
        entries: The number of gate verdicts. Steps, samples and other lines are added to these.
    """
    builder = _LogBuilder()
    number = 0
    while builder.verdict_count < entries:
        number += 1
        run = f"run-{number:04d}"
        builder.add_line(
            run,
            LineKind.RUN_START,
            cluster="lab",
            mode="lab",
            operator="Ada Lovelace",
            command=f"pytest --lab -m all --operator='Ada Lovelace' # {number}",
            commit="0123456789ab",
            inventory="cd" * 32,
            nodes=NODES,
        )
        builder.add_line(run, LineKind.IDENTITY, identity=_IDENTITY)
        for gate, node in _list_gates_and_nodes():
            if builder.verdict_count < entries:
                builder.add_gate(run, gate, node)
        builder.add_line(
            run, LineKind.DEVIATION, gate="C.6", deviation="the server is stopped by killall"
        )
        builder.add_line(run, LineKind.RUN_END, status=1)
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    (folder / chain.LOG_FILE).write_bytes(b"\n".join([*builder.encoded_lines, b""]))
    (folder / chain.HEAD_FILE).write_bytes(builder.head.encode())
    return sum(map(len, builder.encoded_lines)) + len(builder.encoded_lines)


def _list_gates_and_nodes() -> Iterator[tuple[Gate, str | None]]:
    """Yield each gate with each sample node that it runs on, or with None if it has none."""
    for gate in GATES:
        for node in NODES.get(gate.scope.value, (None,)):
            yield gate, node


def _build_evidence(node: str | None) -> Iterator[dict[str, Any]]:
    """Yield four sample command results, of the kind that the log stores with a verdict."""
    for host in (node or "rke-cp01", "rke-cp02", "rke-cp03", "wetopi-ops01"):
        yield {
            "host": host,
            "command": "sudo -n systemctl show -p LoadState,ActiveState,SubState rke2-server",
            "rc": 0,
            "stdout": _OUTPUT_LINE * 18,
            "stderr": "",
            "seconds": 0.1,
        }


def _build_facts(gate: Gate, at: datetime, number: int) -> dict[str, Any]:
    """Return sample facts of a realistic size for a drill, an attested gate or another gate."""
    if gate.drill:
        gaps = [{"start": 0.4, "end": 0.7, "kinds": ["no-route"]}]
        lane = {"longest": 0.3, "total": 0.3, "gaps": gaps, "first_failure": 0.4}
        timeline = (
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 900 200">{"<g/>" * 600}</svg>'
        )
        lanes = dict.fromkeys(("new", "reused", "combined"), lane)
        return {"availability": {"seconds": 3.1, **lanes}, "timeline": timeline}
    if gate.attested:
        attestation = {
            "text": f"seen in the settings, {number}",
            "name": "Ada Lovelace",
            "at": format_timestamp(at),
        }
        return {"attested": attestation}
    return {"seen": "six of six", "versions": {"rke2": "v1.36.3+rke2r1", "etcd": "3.6.14"}}
