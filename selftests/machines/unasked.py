"""Records gates that the machines lab cannot run as ATTESTED, so that later gates can run.

Run `python -m selftests.machines.unasked REPORTS CLUSTER GATE...` once the apply log has the
cluster's identity. Each line says that the gate was not measured. These gates cannot normally be
attested, so the lines count only in runs with `pytest -p selftests.machines.unasked`.

For example, after a first run:

    python -m selftests.machines.unasked reports wetopi-machines E.0 E.1 E.2 E.3 E.4 E.5 E.6 E.7
"""

import sys
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from machines.expectations import UNSUPPORTED_D2_GATES, UNSUPPORTED_E_GATES
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import GateRecord, LineKind
from rke2_acceptance.records.applylog.state.valid_records import get_line_identity

SUMMARY: Final = "not run in the machines lab; recorded so that later gates can run"


def pytest_configure():
    """Let the attestation of an unsupported gate satisfy its dependents in this run."""
    for gate_id in (*UNSUPPORTED_E_GATES, *UNSUPPORTED_D2_GATES):
        gates._BY_ID[gate_id] = replace(gates.get_gate(gate_id), attestable=True)
    # If a built-in test is edited, the run has already made a copy of the table.
    gates._extend.cache_clear()
    gates.use_declarations(gates._IN_USE.declarations, pin=gates._IN_USE.is_pinned)


def record(reports, cluster, names):
    """Append an ATTESTED line for each gate, with the cluster identity from the apply log.

    Raises:
        LedgerError: The log cannot be written.
        ValueError: The log has no cluster identity.
    """
    ledger = Ledger.open(reports, cluster)
    identities = [identity for line in ledger.lines() if (identity := get_line_identity(line))]
    if not identities:
        raise ValueError(f"{ledger.path} knows no cluster yet: run a gate against it first")
    ledger.append(LineKind.RUN_START, cluster=cluster, mode="lab", operator="machines lab")
    for gate in map(gates.get_gate, names):
        line = GateRecord(
            gate=gate.id,
            node=None,
            verdict=Verdict.ATTESTED,
            summary=SUMMARY,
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
