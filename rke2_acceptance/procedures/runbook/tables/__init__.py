"""The runbook's gates in order. A gate's test refers to its entry by ID: `@gate("C.1")`."""

from dataclasses import replace
from typing import Final

from rke2_acceptance.procedures.model.gate import Gate
from rke2_acceptance.procedures.runbook.tables import (
    f6,
    phase_0,
    phase_b,
    phase_c,
    phase_d,
    phase_d2,
    phase_e,
    phase_f,
    phase_f2,
    phase_g,
    phase_w,
)
from rke2_acceptance.procedures.runbook.tables.symptoms import list_possible_causes

_TABLES_UNTIL_JOIN: Final = (phase_0, phase_b, phase_c, f6, phase_e, phase_d)
_TABLES_AFTER_JOIN: Final = (phase_d2, phase_w, phase_f, phase_f2, phase_g)
# A wrong pass of these gates can lose etcd's data or a volume's, or expose Secrets.
_NEVER_ACCEPTED: Final = frozenset(
    {
        *("B.1", "B.5", "C.1", "C.2", "C.5", "C.6"),
        *(gate.id for gate in f6.GATES),
        *("0.8", "F2.enc-i", "F2.enc-ii", "G.3", "G.4"),
        *("F2.bound", "F2.b", "F2.c"),
    }
)
GATES: Final[tuple[Gate, ...]] = tuple(
    replace(gate, symptom_of=list_possible_causes(gate), acceptable=gate.id not in _NEVER_ACCEPTED)
    for table in (*_TABLES_UNTIL_JOIN, *_TABLES_AFTER_JOIN)
    for gate in table.GATES
)
