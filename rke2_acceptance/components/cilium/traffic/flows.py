"""The flows that `hubble observe -o jsonpb` prints: protojson, which leaves zero fields out."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

from msgspec import Meta, field

from rke2_acceptance.queries.fields import JsonObject
from rke2_acceptance.queries.json_models import Count, JsonModel, as_json, convert_json
from rke2_acceptance.queries.results import ParseError, excerpt

ProtoCount = Count | Annotated[str, Meta(pattern=r"\A[0-9]{1,20}\Z")]
"""A count as protojson writes it: those of 64 bits as strings."""


class FlowEndpoint(JsonModel, frozen=True):
    """One end of a flow, with Cilium's security identity; what is no pod has only labels."""

    identity: ProtoCount = 0
    namespace: str = ""
    pod: str = field(name="pod_name", default="")
    labels: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.pod:
            return f"{self.namespace}/{self.pod}"
        return next((label for label in self.labels if label.startswith("reserved:")), "unnamed")


class Flow(JsonModel, frozen=True, rename="lower"):
    """One flow; `node` is the agent that saw it, `rke-cp01` or `default/rke-cp01`."""

    verdict: str = ""
    drop_reason: str = ""
    source: FlowEndpoint = FlowEndpoint()
    destination: FlowEndpoint = FlowEndpoint()
    time: str = ""
    node: str = field(name="node_name", default="")

    @property
    def is_dropped(self) -> bool:
        """Whether the packet was dropped."""
        return self.verdict == "DROPPED"

    @property
    def has_identities(self) -> bool:
        """Whether both ends have an identity, and it has a verdict."""
        return bool(self.verdict and int(self.source.identity) and int(self.destination.identity))


@dataclass(frozen=True, slots=True)
class Flows:
    """What `hubble observe` printed.

    Attributes:
        lost_events: events that a ring buffer or the kernel dropped before they could be read.
        missing_nodes: names of nodes whose flows are not among these.
    """

    flows: tuple[Flow, ...] = ()
    lost_events: int = 0
    missing_nodes: tuple[str, ...] = ()

    @property
    def gaps(self) -> list[str]:
        """What these flows lack, as rows of a finding."""
        lost = [f"{self.lost_events:,} events were lost"] if self.lost_events else []
        return lost + [f"nothing came from {excerpt(name)}" for name in self.missing_nodes]


class _LostEvents(JsonModel, frozen=True, rename="lower"):
    num_events_lost: ProtoCount = 0


def parse_flows(stdout: str, stderr: str = "") -> Flows:
    """One object a line; nodes that are missing are told on stderr, among other things."""
    events = [as_json(JsonObject)(line) for line in stdout.split("\n") if line.strip()]
    for line in stderr.splitlines():
        with suppress(ParseError):
            if "node_status" in (remark := as_json(JsonObject)(line)):
                events.append(remark)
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
    """Time and node may stand beside the flow; the reason is a word, or else a number."""
    beside = {key: event.get(key, "") for key in ("time", "node_name")}
    flow = beside | convert_json(event["flow"], JsonObject)
    reason = flow.get("drop_reason_desc") or flow.get("drop_reason") or ""
    return convert_json(flow | {"drop_reason": str(reason)}, Flow)
