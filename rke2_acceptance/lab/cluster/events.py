"""Events: what scheduler, kubelets and controllers tell about an object."""

from rke2_acceptance.lab.api.kinds import new, reference, stamp
from rke2_acceptance.lab.api.objects import Object, Store, key_of, merged
from rke2_acceptance.lab.model.world import World


def record(
    world: World, store: Store, item: Object, reason: str, message: str, *, source: str
) -> None:
    """Write an event; the same again is counted."""
    (_, namespace, own), now = key_of(item), world.now()
    name = f"{own}.{world.seed.hex(item['metadata']['uid'], reason, message, digits=16)}"
    key = ("Event", namespace or "default", name)
    event = store.peek(*key) or new(*key, now, world.seed.uuid("event", name)) | {
        "count": 0,
        "firstTimestamp": stamp(now),
        "involvedObject": reference(item) | {"namespace": namespace},
        "message": message,
        "reason": reason,
        "reportingComponent": source,
        "source": {"component": source},
        "type": "Normal" if reason == "Scheduled" else "Warning",
    }
    store.put(merged(event, {"count": event["count"] + 1, "lastTimestamp": stamp(now)}))
