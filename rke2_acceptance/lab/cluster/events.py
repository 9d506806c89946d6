"""The Events that the scheduler, kubelets and controllers record."""

from rke2_acceptance.lab.api.objects import (
    KubeObject,
    ObjectStore,
    apply_merge_patch,
    build_object,
    build_object_reference,
    format_timestamp,
    get_object_key,
)
from rke2_acceptance.lab.model.world import World


def record_event(
    world: World, store: ObjectStore, item: KubeObject, reason: str, message: str, *, source: str
) -> None:
    """Record an Event about the object, or increment the count of an identical one."""
    (_, namespace, object_name), now = get_object_key(item), world.now()
    suffix = world.seed.derive_hex(item["metadata"]["uid"], reason, message, digits=16)
    name = f"{object_name}.{suffix}"
    key = ("Event", namespace or "default", name)
    event = store.peek(*key) or build_object(*key, now, world.seed.derive_uuid("event", name)) | {
        "count": 0,
        "firstTimestamp": format_timestamp(now),
        "involvedObject": build_object_reference(item) | {"namespace": namespace},
        "message": message,
        "reason": reason,
        "reportingComponent": source,
        "source": {"component": source},
        "type": "Normal" if reason == "Scheduled" else "Warning",
    }
    store.put(
        apply_merge_patch(
            event, {"count": event["count"] + 1, "lastTimestamp": format_timestamp(now)}
        )
    )
