"""Reads from a pod's events whether its volumes are mounted, or why they are not."""

import re
from collections.abc import Sequence
from typing import Final

lazy from rke2_acceptance.cluster.queries.kube.events import Event

ATTACH_FAILURE: Final = "FailedAttachVolume"
_MOUNT_FAILURES: Final = frozenset({ATTACH_FAILURE, "FailedMount", "FailedMapVolume"})
# The kubelet reports these only after it has mounted all volumes of a pod.
_LATER_PROGRESS: Final = frozenset({"Pulling", "Pulled", "Created", "Started"})
_LATER_FAILURES: Final = frozenset({"Failed", "BackOff", "InspectFailed", "FailedCreatePodSandBox"})
_VOLUME: Final = re.compile(r'for volume "([^"]*)"')


def list_events_after_mount(events: Sequence[Event]) -> list[Event]:
    """Return the events that prove that the pod's volumes are mounted, oldest first."""
    later = [event for event in events if event.reason in _LATER_PROGRESS | _LATER_FAILURES]
    return sorted(later, key=lambda event: event.occurred_at)


def find_latest_progress(events: Sequence[Event]) -> Event | None:
    """Return the pod's last step since its volumes were mounted, unless one of those has failed."""
    later = list_events_after_mount(events)
    has_failed = any(event.reason in _LATER_FAILURES for event in later)
    return later[-1] if later and not has_failed else None


def list_mount_failures(events: Sequence[Event]) -> list[Event]:
    """Return the failures to attach or mount a volume that no other event shows to be over."""
    if list_events_after_mount(events):
        return []
    return [event for event in drop_solved_attach_errors(events) if event.reason in _MOUNT_FAILURES]


def drop_solved_attach_errors(events: Sequence[Event]) -> list[Event]:
    """Return the events without the failures to attach a volume that has been attached since.

    A healthy volume gets a `Multi-Attach` warning whenever its next pod starts on another node.
    """
    attached_at = {
        _find_volume(event): event.occurred_at
        for event in sorted(events, key=lambda event: event.occurred_at)
        if event.reason == "SuccessfulAttachVolume"
    }

    def is_solved(event: Event) -> bool:
        moment = attached_at.get(_find_volume(event)) if event.reason == ATTACH_FAILURE else None
        return moment is not None and event.occurred_at <= moment

    return [event for event in events if not is_solved(event)]


def _find_volume(event: Event) -> str:
    """Return the name of the volume that the event is about, or an empty string."""
    match = _VOLUME.search(event.message)
    return match[1] if match else ""
