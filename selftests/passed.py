"""Helpers that write apply logs in which earlier phases have already passed.

The records are made up, because replaying a restore for each scenario would take an hour. Other
tests rehearse all phases in sequence.
"""

import hashlib
from datetime import UTC, datetime
from typing import Final

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.procedures.gates import GATES, GateScope, Phase, get_gate, select_procedure
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import GateRecord, LineKind

RUN: Final = "earlier"
"""The run ID of the made-up records."""
CONTROL_PLANES: Final = ("rke-cp01", "rke-cp02", "rke-cp03")
WORKERS: Final = ("rke-platform01", "rke-platform02", "rke-platform03")
NODES: Final = {GateScope.CONTROL_PLANE.value: CONTROL_PLANES, GateScope.WORKER.value: WORKERS}


def pass_all_before(reports, phase):
    """Record a PASS for every gate of the phases before `phase`, and return `reports`.

    The records belong to the lab cluster of this reports directory. Before phase B no cluster
    exists, so those records apply to whichever cluster is identified first.
    """
    ledger = Ledger.open(reports, "lab", run=RUN)
    if phase.position > Phase.B.position:
        ledger.append(LineKind.IDENTITY, identity=identity(reports))
    write(ledger, (gate for gate in GATES if gate.phase.position < phase.position))
    return reports


def pass_also(reports, *gates):
    """Record a PASS for these gates, for the log's current cluster."""
    write(Ledger.open(reports, "lab", run=RUN), map(get_gate, gates))


def write(ledger, gates, nodes=NODES, verdict=Verdict.PASS):
    """Record the verdict for these gates, for the log's current cluster if it has one."""
    cluster_identity = ledger.read().current.identity
    for gate in gates:
        for key in select_procedure().expand(nodes).list_keys(gate):
            node = key.partition("[")[2].removesuffix("]") or None
            ledger.append(
                LineKind.GATE, identity=cluster_identity, **_record(gate, node, verdict).to_fields()
            )


def identity(reports):
    """Return the identity that a run reads from the lab cluster of this reports directory."""
    lab_dir = reports / ".lab"
    lab_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    seed = Seed.load_or_create(lab_dir)
    ca_hash = hashlib.sha256(Pki(seed).server_ca.certificate).hexdigest()
    return f"{ca_hash}:{seed.derive_uuid('namespace', 'kube-system')}"


def _record(gate, node, verdict):
    """Return a gate record with this verdict and no evidence."""
    return GateRecord(
        gate=gate.id,
        node=node,
        verdict=verdict,
        summary=gate.title,
        evidence=[],
        facts={},
        started=datetime.now(UTC),
        seconds=0.0,
        stop=gate.stop,
        section=gate.section,
        title=gate.title,
        deviation=gate.deviation,
    )
