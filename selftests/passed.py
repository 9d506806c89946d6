"""Logs that say that earlier phases were passed, without having asked anybody.

What the records say was not measured: replaying a restore for each scenario would take an hour.
The phases themselves are rehearsed in one go elsewhere.
"""

from __future__ import annotations

import hashlib
from datetime import UTC, datetime
from typing import Final

from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.applylog.record import GateRecord, LineKind
from rke2_acceptance.applylog.state import history
from rke2_acceptance.gates import GATES, GateScope, Phase, get_gate
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.seed import Seed

RUN: Final = "earlier"
"""The run that the records are of."""
CONTROL_PLANES: Final = ("rke-cp01", "rke-cp02", "rke-cp03")
WORKERS: Final = ("rke-platform01", "rke-platform02", "rke-platform03")
NODES: Final = {GateScope.CONTROL_PLANE.value: CONTROL_PLANES, GateScope.WORKER.value: WORKERS}


def pass_all_before(reports, phase):
    """Record a PASS of each gate of each earlier phase, for the cluster that these reports get.

    Before phase B there is no cluster: what is recorded then is of whichever comes.
    """
    ledger = Ledger.open(reports, "lab", run=RUN)
    if phase.position > Phase.B.position:
        ledger.append(LineKind.IDENTITY, identity=identity(reports))
    write(ledger, (gate for gate in GATES if gate.phase.position < phase.position))
    return reports


def pass_also(reports, *gates):
    """Record a PASS of these gates, for the cluster that the log knows."""
    write(Ledger.open(reports, "lab", run=RUN), map(get_gate, gates))


def write(ledger, gates, nodes=NODES, verdict=Verdict.PASS):
    """Write that verdict on these gates, for the cluster that the log knows, if it knows one."""
    known = ledger.read().current.identity
    for gate in gates:
        for key in history.list_gate_keys(gate, nodes):
            node = key.partition("[")[2].removesuffix("]") or None
            ledger.append(LineKind.GATE, identity=known, **_record(gate, node, verdict).to_fields())


def identity(reports):
    """The identity of the lab's cluster of these reports, as a run reads it."""
    home = reports / ".lab"
    home.mkdir(mode=0o700, parents=True, exist_ok=True)
    seed = Seed.load_or_create(home)
    authority = hashlib.sha256(Pki(seed).server_ca.certificate).hexdigest()
    return f"{authority}:{seed.derive_uuid('namespace', 'kube-system')}"


def _record(gate, node, verdict):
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
