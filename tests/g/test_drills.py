"""Phase G, Argo CD: the drift drill (runbook, "Phase G", drift check)."""

# `make docs` generates the comment above each test from
# rke2_acceptance/procedures/runbook/tables/phase_g.py. Phase G also waits for phase D2.

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.api import gate
from rke2_acceptance.components.argocd.drift import DriftDrill

if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import NoReturn

    from rke2_acceptance.api import DrillContext

    from ..helpers import Record


# Claim: a manual change to an object that Git manages is detected as drift and healed.
# Drill: refreshes an Application, which deploys any new commit, and edits its ConfigMap. It needs
# --authorize. It may be deferred.
# After: G.4, G.6 and G.7. A failure can be accepted.
@gate("G.9")
def test_drift_is_seen_and_healed(
    drill_context: DrillContext, defer: Callable[[str], NoReturn], record: Record
) -> None:
    """Runbook G: a manual change shows OutOfSync, then self-heals; DEFERRED with no objects yet.

    STOP: drift is not detected, or not healed within the reconcile interval.
    """
    application = DriftDrill(drill_context, record).run(defer)
    record(
        "observed",
        f"The drill edited the ConfigMap drift-check, which {application} manages. Argo CD "
        "detected the drift and reverted the edit.",
    )
