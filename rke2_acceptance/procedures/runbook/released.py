"""What the tests in `tests/` stated when they were released: claims, prerequisites and order.

`make docs` generates `released.json` from those tests. With it, `status` and `health` start without
parsing them, even if one is broken, and a run of gates can tell what was edited.
"""

import json
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final

lazy from rke2_acceptance.procedures.model.gate import Gate

RUNBOOK_FILE: Final = Path(__file__).with_suffix(".json")


def add_released_statements(policies: Iterable[Gate]) -> list[Gate]:
    """Return the gates in running order, each with what its released test states."""
    stated = json.loads(RUNBOOK_FILE.read_bytes())
    positions = {gate_id: position for position, gate_id in enumerate(stated)}
    gates = []
    for gate in policies:
        # The generator must be able to load a table that has a new gate.
        claim, label, after, limit = stated.get(gate.id, ("", "", (), ""))
        gates.append(
            replace(
                gate, title=claim, short_title=label, depends_on=tuple(after), released_limit=limit
            )
        )
    return sorted(gates, key=lambda gate: (gate.phase.position, positions.get(gate.id, 0)))
