"""Which control planes have the VIP: keepalived's election, and how it takes its time."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model.host import Host, Link

if TYPE_CHECKING:
    import asyncio

    from rke2_acceptance.lab.model.world import World


_KEEPALIVED = "keepalived.service"


@dataclass(slots=True)
class Election:
    """The state of every keepalived beyond its unit.

    While the world stands still the master is the best at once. When time runs, a check script's
    result counts after its fall or rise, a silent master is missed after a while, and a higher
    priority takes over from a living master.
    """

    deaf: frozenset[str] = frozenset()  # control planes that do not hear each other
    _masters: tuple[str, ...] = ()
    _believed: dict[str, bool] = field(default_factory=dict)
    _doubts: dict[str, asyncio.TimerHandle | None] = field(default_factory=dict)
    _move: asyncio.TimerHandle | None = None
    _runs: bool = False

    def begin(self, world: World) -> None:
        """Let time count from the present state on."""
        for host in world.control_planes:
            self._believed[host.name] = host.active(_KEEPALIVED) and world.check_passes(host)
        self._settle(world)
        self._runs = True

    def masters(self, world: World) -> tuple[str, ...]:
        """The control planes that announce the VIP now."""
        return self._masters if self._runs else self._goal(world)

    def priority(self, world: World, host: Host) -> int:
        """What the host advertises; 0 when it does not take part."""
        if host.vrrp is None or not host.active(_KEEPALIVED) or host.link is not Link.UP:
            return 0
        if self._believed.get(host.name) if self._runs else world.check_passes(host):
            return host.vrrp.priority
        # Without a weight a failing script puts the instance into FAULT; with one it only
        # lowers the priority, which may leave the VIP where the API is dead.
        return host.vrrp.priority + host.vrrp.weight if host.vrrp.weight else 0

    def react(self, world: World) -> None:
        """Take note of what has changed: begin what will follow, drop what no longer will."""
        for host in world.control_planes:
            self._notice_check(world, host)
        # Who cannot go on gives the address back at once; the others only miss the advertisements.
        self._masters = tuple(m for m in self._masters if self.priority(world, world.hosts[m]) > 0)
        if self._goal(world) == self._masters:
            if self._move is not None:
                self._move.cancel()
            self._move = None
        elif self._move is None:
            wait = world.pace.preempt if self._masters else world.pace.takeover
            self._move = world.timeline.later(wait, lambda: self._settle(world))

    def _settle(self, world: World) -> None:
        self._move, self._masters = None, self._goal(world)

    def _goal(self, world: World) -> tuple[str, ...]:
        """The masters once everybody has heard everybody."""
        bids = {
            host.name: self.priority(world, host)
            for host in world.control_planes
            if host.name in self._masters
            or not (self._masters and host.vrrp and host.vrrp.nopreempt)
        }
        return tuple(
            name
            for name, bid in bids.items()
            if bid > 0 and all(bid >= bids[other] or {name, other} <= self.deaf for other in bids)
        )

    def _notice_check(self, world: World, host: Host) -> None:
        name, runs = host.name, host.active(_KEEPALIVED)
        believed = self._believed[name] = runs and self._believed.get(name, False)
        if not runs or world.check_passes(host) == believed:
            if doubt := self._doubts.pop(name, None):
                doubt.cancel()
        elif name not in self._doubts:
            wait = world.pace.fall if believed else world.pace.rise
            self._doubts[name] = world.timeline.later(wait, partial(self._believe, world, host))

    def _believe(self, world: World, host: Host) -> None:
        self._doubts.pop(host.name, None)
        self._believed[host.name] = world.check_passes(host)
