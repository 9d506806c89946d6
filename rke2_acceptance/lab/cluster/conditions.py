"""Conditions of nodes and pods, written as controllers write them."""

from datetime import datetime

from rke2_acceptance.lab.api.objects import KubeObject, format_timestamp


def set_condition(
    item: KubeObject, condition_type: str, now: datetime, *, value: bool | None, **extra_fields: str
) -> None:
    """Set a condition of the object. A `value` of None means Unknown.

    `extra_fields` may contain `reason` and `message`.
    """
    status = "Unknown" if value is None else str(value)
    others = {condition["type"]: condition for condition in item["status"].get("conditions", [])}
    old = others.pop(condition_type, {})
    since = old["lastTransitionTime"] if old.get("status") == status else format_timestamp(now)
    new = {**extra_fields, "lastTransitionTime": since, "status": status, "type": condition_type}
    if "lastHeartbeatTime" in old:
        new["lastHeartbeatTime"] = format_timestamp(now)
    item["status"]["conditions"] = [*others.values(), new]


def get_condition_status(item: KubeObject, condition_type: str) -> str:
    """Return the status of the object's condition, or an empty string if it is missing."""
    conditions, condition_type = (
        item.get("status", {}).get("conditions", []),
        condition_type.lower(),
    )
    return next(
        (
            str(condition["status"])
            for condition in conditions
            if condition["type"].lower() == condition_type
        ),
        "",
    )
