"""Events of the API: what components have warned of an object."""

from __future__ import annotations

from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query


class Events(Observer):
    """What components have told of an object, asked through the VIP."""

    @query
    def warnings(self, namespace: str, name: str) -> Query[tuple[str, ...]]:
        """What they have warned of it."""
        path = f"/api/v1/namespaces/{namespace}/events"
        answer = yield objects.build_list_request(
            self.cluster, path, field_selector=f"involvedObject.name={name}"
        )
        return objects.parse_response(answer, parse_warning_events)


class _Event(JsonModel, frozen=True):
    reason: str = ""
    message: str = ""


def parse_warning_events(text: str) -> tuple[str, ...]:
    """The messages of a list of events that are warnings, each once, in the API's order."""
    events = [
        convert_json(item, _Event)
        for item in kube.parse_list_items(text)
        if item.get("type") == "Warning"
    ]
    return tuple(dict.fromkeys(f"{each.reason}: {each.message}" for each in events))
