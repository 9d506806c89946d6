"""Parse the output of `hubble observe -o jsonpb`, which is protojson and omits zero values."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

from msgspec import Meta, field

from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.json_models import Count, JsonModel, as_json, convert_json
from rke2_acceptance.queries.results import ParseError, excerpt

ProtoCount = Count | Annotated[str, Meta(pattern=r"\A[0-9]{1,20}\Z")]
"""A count in protojson, which writes 64-bit integers as strings."""


class FlowEndpoint(JsonModel, frozen=True):
    """One end of a flow, with its security identity. Only pods have a namespace and a name."""

    identity: ProtoCount = 0
    namespace: str = ""
    pod: str = field(name="pod_name", default="")
    labels: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.pod:
            return f"{self.namespace}/{self.pod}"
        return next((label for label in self.labels if label.startswith("reserved:")), "unnamed")


class Flow(JsonModel, frozen=True, rename="lower"):
    """One flow. `node` is where it was observed, as `rke-cp01` or `default/rke-cp01`."""

    verdict: str = ""
    drop_reason: str = ""
    source: FlowEndpoint = FlowEndpoint()
    destination: FlowEndpoint = FlowEndpoint()
    time: str = ""
    node: str = field(name="node_name", default="")

    @property
    def is_dropped(self) -> bool:
        """Return whether the packet was dropped."""
        return self.verdict == "DROPPED"

    @property
    def has_identities(self) -> bool:
        """Return whether the flow has a verdict and both of its ends have an identity."""
        return bool(self.verdict and int(self.source.identity) and int(self.destination.identity))


@dataclass(frozen=True, slots=True)
class Flows:
    """The parsed output of `hubble observe`.

    Attributes:
        lost_events: The number of events that a ring buffer or the kernel dropped unread.
        missing_nodes: The names of the nodes whose flows are missing.
    """

    flows: tuple[Flow, ...] = ()
    lost_events: int = 0
    missing_nodes: tuple[str, ...] = ()

    @property
    def gaps(self) -> list[str]:
        """Return detail lines for a finding that describe lost events and missing nodes."""
        lost = [f"{self.lost_events:,} events were lost"] if self.lost_events else []
        return lost + [
            f"no flows were received from {excerpt(name)}" for name in self.missing_nodes
        ]


class _LostEvents(JsonModel, frozen=True, rename="lower"):
    num_events_lost: ProtoCount = 0


def parse_flows(stdout: str, stderr: str = "") -> Flows:
    """Parse one JSON event per line of stdout, and the node status events on stderr."""
    events = [as_json(JsonObject)(line) for line in stdout.split("\n") if line.strip()]
    for line in stderr.splitlines():
        with suppress(ParseError):
            if "node_status" in (stderr_event := as_json(JsonObject)(line)):
                events.append(stderr_event)
    flows, lost, missing = [], 0, []
    for event in events:
        if "flow" in event:
            flows.append(_parse_flow(event))
        elif "lost_events" in event:
            lost += int(convert_json(event["lost_events"], _LostEvents).num_events_lost)
        elif "node_status" in event:
            status = convert_json(event["node_status"], JsonObject)
            if status.get("state_change") in {"NODE_UNAVAILABLE", "NODE_ERROR"}:
                missing += convert_json(status.get("node_names", []), list[str])
        else:
            raise ParseError("a line is neither flow, lost_events nor node_status")
    return Flows(tuple(flows), lost, tuple(dict.fromkeys(missing)))


def _parse_flow(event: JsonObject) -> Flow:
    """Parse a flow event.

    The time and the node may be outside the `flow` object. The drop reason is its name if there is
    one, or else its number.
    """
    outer_fields = {key: event.get(key, "") for key in ("time", "node_name")}
    flow = outer_fields | convert_json(event["flow"], JsonObject)
    reason = flow.get("drop_reason_desc") or flow.get("drop_reason") or ""
    return convert_json(flow | {"drop_reason": str(reason)}, Flow)
