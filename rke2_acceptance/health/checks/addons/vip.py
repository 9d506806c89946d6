"""Part of H24 and H35: exactly one server holds the VIP, whichever program moves it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.components.vip.vip import Vip
from rke2_acceptance.health import causes
from rke2_acceptance.health.causes import API_CAUSE
from rke2_acceptance.health.policy import classify_message
from rke2_acceptance.queries.context import Measurement
from rke2_acceptance.queries.findings import Finding, Level, Urgency
from rke2_acceptance.queries.results import Unknown

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.health.context import HealthContext


def check_one_holder(
    ctx: HealthContext, code: str, diagnose: tuple[str, ...], symptom_of: tuple[str, ...]
) -> Iterator[Finding]:
    """Yield a finding unless exactly one server announces the VIP on its network."""
    vip, holders, routed, is_complete = ctx.cluster.network.vip, [], False, True
    if vip is None:
        ctx.leave_out("the VIP's holder", "the inventory has no `network.vip`", code)
        return
    for status in ctx.query(Vip).status().nodes:
        if isinstance(status.vip, Unknown):
            is_complete = False
            yield from classify_message(
                f"{ctx.check}.unknown",
                status.node,
                status.vip.reason,
                ctx.cluster,
                level=Level.UNKNOWN,
            )
        elif any(address.interface != "lo" for address in status.vip):
            holders.append(status.node)
        elif status.vip:
            routed = True
    if routed and not holders:
        # With BGP, every server has the VIP on its loopback interface and the routers choose one.
        ctx.leave_out("the VIP's holder", "the VIP is on the loopback interface, so it is routed")
        return
    ctx.record(Measurement("vip_holders", len(holders), minimum=1, maximum=1))
    if holders[1:]:
        message = f"{len(holders)} servers hold the VIP {vip}: {', '.join(holders)}"
    elif not holders and is_complete:
        message = f"no server holds the VIP {vip}"
    else:
        return
    yield Finding(
        message,
        code=code,
        where="VIP",
        urgency=Urgency.CLUSTER_DOWN,
        expected="expected 1",
        diagnose=diagnose,
        cause="" if holders else API_CAUSE,
        symptom_of=(causes.ETCD_NOSPACE_CAUSE, causes.ETCD_QUORUM_CAUSE, *symptom_of),
    )
