"""The procedure that brings up a cluster, phase by phase."""

from typing import Final

from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.procedure.procedure import Procedure
from rke2_acceptance.runbook.done_criteria import DONE_CRITERIA
from rke2_acceptance.runbook.phases import PHASE_TITLES, Phase
from rke2_acceptance.runbook.rules import BringUpRules
from rke2_acceptance.runbook.tables import GATES

_SITE: Final = frozenset({Part.RUNBOOK_SITE})

BRING_UP: Final = Procedure(
    step_titles=PHASE_TITLES,
    gates={gate.id: gate for gate in GATES},
    previous_steps={
        Phase.B: Phase.ZERO,
        Phase.C: Phase.B,
        Phase.F6: Phase.C,
        Phase.E: Phase.F6,
        Phase.D: Phase.E,
        Phase.D2: Phase.D,
        Phase.W: Phase.D2,
        Phase.F: Phase.W,
        # Argo CD does not need Ceph, and was applied before Ceph on Wetopi's cluster (a deviation
        # that the runbook records).
        Phase.G: Phase.D2,
    },
    step_requirements={
        Phase.ZERO: _SITE,
        Phase.B: _SITE,
        Phase.F6: _SITE,
        Phase.E: _SITE,
        Phase.D: _SITE,
        Phase.F: _SITE | {Part.CEPH},
        Phase.G: _SITE | {Part.ARGOCD},
    },
    done_criteria=DONE_CRITERIA,
    rules=BringUpRules(),
)
