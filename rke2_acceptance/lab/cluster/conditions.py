"""Conditions of nodes and pods, written as controllers write them."""

from datetime import datetime

from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object


def state(item: Object, kind: str, now: datetime, *, holds: bool | None, **why: str) -> None:
    """Set the item's condition; None is Unknown. `why` is `reason` and `message`, if any."""
    status = "Unknown" if holds is None else str(holds)
    others = {each["type"]: each for each in item["status"].get("conditions", [])}
    old = others.pop(kind, {})
    since = old["lastTransitionTime"] if old.get("status") == status else stamp(now)
    new = {**why, "lastTransitionTime": since, "status": status, "type": kind}
    if "lastHeartbeatTime" in old:
        new["lastHeartbeatTime"] = stamp(now)
    item["status"]["conditions"] = [*others.values(), new]


def of(item: Object, kind: str) -> str:
    """The status of the item's condition; empty without one."""
    conditions, kind = item.get("status", {}).get("conditions", []), kind.lower()
    return next((str(each["status"]) for each in conditions if each["type"].lower() == kind), "")
