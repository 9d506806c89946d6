"""Phase C, quorum: the drills (runbook, "Validation gate C"); they undo what they change."""

# `make docs` generates the comment above each test from
# rke2_acceptance/procedures/runbook/tables/phase_c.py. Phase C also waits for phase B.

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.api import gate, run_drill
from rke2_acceptance.components.control_plane.outage import ControlPlaneOutage
from rke2_acceptance.components.vip.failover import VipFailover

if TYPE_CHECKING:
    from rke2_acceptance.api import AvailabilityMonitor, DrillContext


# Claim: VIP failover: the VIP moves to the best healthy peer and comes back.
# Drill: moves the VIP, with a short API outage. It needs --authorize.
# After: C.1, C.2, C.3 and C.4. A failure cannot be accepted.
@gate("C.5")
def test_the_vip_moves_to_the_best_healthy_peer_and_comes_back(
    drill_context: DrillContext, watch: AvailabilityMonitor
) -> None:
    """Runbook C: stop keepalived on the owner; the VIP moves to the best peer within ~10 s, ping
    and readyz through it go on; start it again, and the owner reclaims the VIP.

    STOP: API via VIP fails during VIP failover.
    """  # noqa: D205
    run_drill(VipFailover(drill_context), watch)


# Claim: one server stopped: the API through the VIP survives.
# Drill: stops one server. It needs --authorize.
# After: C.1, C.2, C.3 and C.4. A failure cannot be accepted.
@gate("C.6")
def test_the_api_survives_one_stopped_control_plane(
    drill_context: DrillContext, watch: AvailabilityMonitor
) -> None:
    """Runbook C: stop rke2-server on one CP that does not own the VIP; readyz through the VIP stays
    ok and the member list still names three; start it again.

    STOP: API via VIP fails with one CP stopped.
    """  # noqa: D205
    run_drill(ControlPlaneOutage(drill_context), watch)
