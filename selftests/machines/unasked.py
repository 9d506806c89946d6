"""Records gates as ATTESTED that the machines lab cannot be asked, so that later ones can be.

`python -m selftests.machines.unasked REPORTS CLUSTER GATE…`, once the log knows the cluster's
identity. Nothing that is recorded so was measured, and every line says so. Nobody's word decides
these gates elsewhere: it counts in runs of `pytest -p selftests.machines.unasked`, and only so that
later gates can be asked.
"""

from __future__ import annotations

import sys
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from machines.expectations import UNSUPPORTED_D2_GATES, UNSUPPORTED_E_GATES
from rke2_acceptance import gates
from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.applylog.record import GateRecord, LineKind
from rke2_acceptance.applylog.state.valid_records import get_line_identity
from rke2_acceptance.inventory.verdicts import Verdict

SAID: Final = (
    "not asked here (docs/machines-lab.md); recorded so that what stands on it can be asked"
)


def pytest_configure():
    """Let a record that a gate was not asked satisfy what stands on that gate, in this run."""
    for gate_id in (*UNSUPPORTED_E_GATES, *UNSUPPORTED_D2_GATES):
        gates._BY_ID[gate_id] = replace(gates.get_gate(gate_id), attestable=True)


def record(reports, cluster, names):
    """Write a line of each gate, for the cluster that the log knows.

    Raises:
        LedgerError: the log cannot be written.
        ValueError: it knows no cluster.
    """
    ledger = Ledger.open(reports, cluster)
    identities = [found for line in ledger.lines() if (found := get_line_identity(line))]
    if not identities:
        raise ValueError(f"{ledger.path} knows no cluster yet: ask something of it first")
    ledger.append(LineKind.RUN_START, cluster=cluster, mode="lab", operator="machines lab")
    for gate in map(gates.get_gate, names):
        line = GateRecord(
            gate=gate.id,
            node=None,
            verdict=Verdict.ATTESTED,
            summary=SAID,
            started=datetime.now(UTC),
            seconds=0.0,
            title=gate.title,
            section=gate.section,
            stop=gate.stop,
            deviation=gate.deviation,
        )
        ledger.append(LineKind.GATE, identity=identities[-1], **line.to_fields())
    ledger.append(LineKind.RUN_END, status=0, verdicts={})


if __name__ == "__main__":
    record(Path(sys.argv[1]), sys.argv[2], sys.argv[3:])
