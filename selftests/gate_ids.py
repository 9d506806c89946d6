"""Lists of gates that come from their entries, so that a new gate changes no selftest.

The golden file `tasks.txt` pins which gates exist, and what each one waits for.
"""

from rke2_acceptance.procedures.gates import Phase, list_phase_gates

REQUIRED_BEFORE_B = [gate.id for gate in list_phase_gates(Phase.ZERO) if gate.blocks_next_phase]
PHASE_B = [gate.id for gate in list_phase_gates(Phase.B)]
PHASE_C = [gate.id for gate in list_phase_gates(Phase.C)]
PHASE_C_WITHOUT_DRILLS = [gate.id for gate in list_phase_gates(Phase.C) if not gate.drill]
