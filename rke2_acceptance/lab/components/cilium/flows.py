"""The flows that the Cilium agents have observed, and the state of hubble-relay."""

from collections import deque
from dataclasses import dataclass, field
from datetime import UTC, datetime

from rke2_acceptance.lab.api.objects import KubeObject

# This is hubble.eventBufferCapacity, the number of events that an agent retains.
FLOW_BUFFER_CAPACITY = 4095


@dataclass(frozen=True, slots=True)
class FlowEvent:
    """One TCP packet with the agent's verdict and the two pods as they were at that time."""

    timestamp: datetime
    # None stands for the node itself.
    source: KubeObject | None
    destination: KubeObject
    verdict: str  # `FORWARDED` or `DROPPED`
    # This is `POLICY_DENIED` for a dropped packet.
    reason: str
    port: int


@dataclass(slots=True)
class FlowState:
    """The recorded flows and Hubble's faults. `hubble` computes the background traffic."""

    events: deque[FlowEvent] = field(default_factory=lambda: deque(maxlen=FLOW_BUFFER_CAPACITY))
    # The ports on the bastion that are forwarded to the relay.
    forwarded_ports: set[int] = field(default_factory=set)
    # If this is set, port forwarding fails with this message.
    port_forward_error: str = ""
    # The nodes that the relay cannot connect to.
    unavailable_nodes: set[str] = field(default_factory=set)
    # The time at which the agents stopped counting flows.
    frozen_since: datetime | None = None
    # Whether the agents retain no flows.
    empty: bool = False

    def record(
        self,
        source: KubeObject,
        destination: KubeObject,
        verdict: str,
        reason: str = "",
        *,
        port: int = 80,
    ) -> None:
        """Record a packet from one pod to another, unless the flows are frozen."""
        if self.frozen_since is None:
            now = datetime.now(UTC)
            self.events.append(FlowEvent(now, source, destination, verdict, reason, port))
