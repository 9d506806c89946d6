"""The flow journal: what the Cilium agents saw pass, and how hubble-relay can be reached."""

from collections import deque
from dataclasses import dataclass, field
from datetime import UTC, datetime

from rke2_acceptance.lab.api.objects import KubeObject

# hubble.eventBufferCapacity: an agent forgets what is older than that many events.
FLOW_BUFFER_CAPACITY = 4095


@dataclass(frozen=True, slots=True)
class FlowEvent:
    """One TCP packet that an agent judged, between the Pods as they were then."""

    timestamp: datetime
    source: KubeObject | None  # None is the node itself
    destination: KubeObject
    verdict: str  # `FORWARDED` or `DROPPED`
    reason: str  # `POLICY_DENIED`, of what was dropped
    port: int


@dataclass(slots=True)
class FlowState:
    """What something in the lab made pass between pods; `hubble` works out the steady traffic."""

    events: deque[FlowEvent] = field(default_factory=lambda: deque(maxlen=FLOW_BUFFER_CAPACITY))
    forwarded_ports: set[int] = field(
        default_factory=set
    )  # ports on the bastion that lead to the relay
    port_forward_error: str = ""  # why no port can be forwarded
    unavailable_nodes: set[str] = field(
        default_factory=set
    )  # nodes that the relay cannot connect to
    frozen_since: datetime | None = None  # since when no agent counts flows any more
    empty: bool = False  # the agents keep no flows

    def record(
        self,
        source: KubeObject,
        destination: KubeObject,
        verdict: str,
        reason: str = "",
        *,
        port: int = 80,
    ) -> None:
        """Let the agents have seen a packet from one Pod to another."""
        if self.frozen_since is None:
            now = datetime.now(UTC)
            self.events.append(FlowEvent(now, source, destination, verdict, reason, port))
