"""Queries of Kubernetes warning events."""

import re
from datetime import datetime
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import (
    LONG_AGO,
    Reference,
    Struct,
    Time,
    decode_page,
)
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import REASONS_WITH_OUTPUT
lazy from rke2_acceptance.cluster.queries.requests import KubeGet

_SANDBOX_PREAMBLE: Final = re.compile(r'\A.*? network for sandbox \\?"\w+\\?": ')
_PROBE_RESULT: Final = re.compile(
    r"\w+ probe \w+(: (HTTP probe failed with statuscode: \d+"
    r'|(Get "\S+": )?(dial tcp \S+ [a-z:/ ]+$|context deadline exceeded)))?'
)
"""Matches the kubelet's own words about a probe, without the output of the probe's command."""
NO_FREE_ADDRESS: Final = re.compile(
    r"no IP addresses available"  # host-local, which Canal and Flannel use
    r"|Assigned 0 out of \d{1,3} requested IPv[46] addresses"  # Calico
    r"|range is full|all (?:pod )?CIDR ranges are exhausted|No more IPs available"  # Cilium
)
"""Matches the errors with which the network plugins report an exhausted address range."""


class Events(Observer):
    """Queries of events, sent through the VIP."""

    @query
    def warnings(self, namespace: str, name: str, kind: str = "Pod") -> Query[tuple[str, ...]]:
        """Return the messages of the warning events about the named object."""
        result = yield self._build_request(namespace, name, kind)
        return objects.parse_response(result, parse_warning_events)

    @query
    def of_pod(self, namespace: str, name: str) -> Query[tuple[Event, ...]]:
        """Return all events about the named pod, in the API's order."""
        result = yield self._build_request(namespace, name, "Pod")
        page = objects.parse_response(result, lambda text: decode_page(text, Event, strict=True))
        return tuple(page.items)

    def _build_request(self, namespace: str, name: str, kind: str) -> KubeGet:
        """Build the request for the events about one object."""
        return objects.build_list_request(
            self.cluster,
            f"/api/v1/namespaces/{namespace}/events",
            field_selector=f"involvedObject.kind={kind},involvedObject.name={name}",
        )

    @query
    def latest_warnings(self, namespace: str) -> Query[dict[str, Event]]:
        """Return the latest warning about each object in a namespace, by the object's name."""
        path = f"/api/v1/namespaces/{namespace}/events"
        result = yield objects.build_list_request(self.cluster, path, field_selector="type=Warning")
        events = objects.parse_response(result, lambda text: decode_page(text, Event).items)
        ordered = sorted(events, key=lambda event: event.occurred_at)
        return {event.involved_object.name: event for event in ordered}


class _InvolvedObject(Reference, frozen=True):
    uid: str = ""


class _Series(Struct, frozen=True):
    last_observed_time: Time | None = None


class Event(Struct, frozen=True):
    """An Event."""

    type: str = ""
    reason: str = ""
    message: str = ""
    involved_object: _InvolvedObject = _InvolvedObject()
    last_timestamp: Time | None = None
    event_time: Time | None = None
    series: _Series | None = None

    @property
    def occurred_at(self) -> datetime:
        """Return when it last occurred, or `LONG_AGO` if that is not reported."""
        repeated_at = self.series.last_observed_time if self.series else None
        return repeated_at or self.last_timestamp or self.event_time or LONG_AGO

    @property
    def summary(self) -> str:
        """Return its reason and message, without the sandbox's ID, which differs every time."""
        return f"{self.reason}: {_SANDBOX_PREAMBLE.sub('', self.message)}"

    def without_output(self) -> Event:
        """Return the event without what a probe or a hook has printed in the container."""
        if self.reason not in REASONS_WITH_OUTPUT:
            return self
        match = _PROBE_RESULT.match(self.message)
        return msgspec.structs.replace(self, message=match[0] if match else "it failed")

    @property
    def address_exhaustion(self) -> str:
        """Return the words with which it reports that no pod address is free, if it does."""
        match = NO_FREE_ADDRESS.search(self.message)
        return match[0] if match else ""


def parse_warning_events(text: str) -> tuple[str, ...]:
    """Return the distinct warning messages of an event list, in the API's order."""
    items = decode_page(text, Event, strict=True).items
    events = [event for event in items if event.type == "Warning"]
    return tuple(dict.fromkeys(f"{event.reason}: {event.message}" for event in events))
