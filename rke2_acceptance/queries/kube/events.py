"""Queries of Kubernetes warning events."""

from __future__ import annotations

from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.model import Struct, decode_page
from rke2_acceptance.queries.query import Observer, Query, query


class Events(Observer):
    """Queries of events, sent through the VIP."""

    @query
    def warnings(self, namespace: str, name: str) -> Query[tuple[str, ...]]:
        """Return the messages of the warning events about the named object."""
        path = f"/api/v1/namespaces/{namespace}/events"
        result = yield objects.build_list_request(
            self.cluster, path, field_selector=f"involvedObject.name={name}"
        )
        return objects.parse_response(result, parse_warning_events)


class Event(Struct, frozen=True):
    """An Event."""

    type: str = ""
    reason: str = ""
    message: str = ""


def parse_warning_events(text: str) -> tuple[str, ...]:
    """Return the distinct warning messages of an event list, in the API's order."""
    items = decode_page(text, Event, strict=True).items
    events = [event for event in items if event.type == "Warning"]
    return tuple(dict.fromkeys(f"{event.reason}: {event.message}" for event in events))
