"""A world that also answers connection attempts and remembers nothing healthy: for drills."""

from dataclasses import dataclass, field
from datetime import UTC, datetime

from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.queries.requests import ConnectionRejected, NoResponse, TcpConnected, TcpProbe
from selftests.components.world import AT, World, wetopi

SILENT = "silent"


@dataclass
class Drilled(World):
    """`doors`: (address, port) to `open`, `silent`, or the bastion's reason for the refusal."""

    doors: dict[tuple[str, int], str] = field(default_factory=dict)

    def _answer(self, request):
        if not isinstance(request, TcpProbe):
            return super()._answer(request)
        self.sent.append(request)
        door = self.doors[request.address, request.port]
        if door == "open":
            return TcpConnected(request, AT, 0.01)
        if door == SILENT:
            return NoResponse(request, f"no answer from {request.address}:{request.port}", AT, 1.0)
        return ConnectionRejected(request, door, AT, 0.01)


def drilled():
    return Drilled(wetopi())


def node(name="rke-cp02"):
    return wetopi().node(name)


def context_in(world, gate, log):
    """A drill's context that asks this world, with an authorization and nobody listening."""
    given = Authorization("Ana", frozenset({gate}), datetime.now(UTC), 60.0, "id", "op")
    unheard = dict.fromkeys(("pending", "say", "deviate", "note"), lambda *_: None)
    flags, forget = DrillLocks(wetopi(), world, {}), getattr(world, "forget", lambda: None)
    return DrillContext(wetopi(), "me", gate, world, forget, flags, given, log, **unheard)
