"""The flow journal: what the Cilium agents saw pass, and how hubble-relay can be reached."""

from collections import deque
from dataclasses import dataclass, field
from datetime import UTC, datetime

from rke2_acceptance.lab.api.objects import Object

# hubble.eventBufferCapacity: an agent forgets what is older than that many events.
CAPACITY = 4095


@dataclass(frozen=True, slots=True)
class Event:
    """One TCP packet that an agent judged, between the Pods as they were then."""

    at: datetime
    source: Object | None  # None is the node itself
    destination: Object
    verdict: str  # `FORWARDED` or `DROPPED`
    reason: str  # `POLICY_DENIED`, of what was dropped
    port: int


@dataclass(slots=True)
class Flows:
    """What something in the lab made pass between pods; `hubble` works out the steady traffic."""

    recorded: deque[Event] = field(default_factory=lambda: deque(maxlen=CAPACITY))
    forwards: set[int] = field(default_factory=set)  # ports on the bastion that lead to the relay
    refused: str = ""  # why no port can be forwarded
    apart: set[str] = field(default_factory=set)  # nodes that the relay cannot connect to
    frozen: datetime | None = None  # since when no agent counts flows any more
    empty: bool = False  # the agents keep no flows

    def record(
        self, source: Object, destination: Object, verdict: str, reason: str = "", *, port: int = 80
    ) -> None:
        """Let the agents have seen a packet from one Pod to another."""
        if self.frozen is None:
            now = datetime.now(UTC)
            self.recorded.append(Event(now, source, destination, verdict, reason, port))
