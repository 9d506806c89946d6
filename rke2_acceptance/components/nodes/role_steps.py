"""The step that applies the rke2-server role, which follows a correction of its variables."""

from typing import Final

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.common.findings.repairs import Effect

APPLY_THE_ROLE: Final = Fix(
    "Then apply the role again, to one node at a time.", Effect.APPLIES_ROLE
)
"""It is a step of its own, so that the correction is printed even if the restart is withheld."""
