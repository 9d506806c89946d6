"""Which control planes have the VIP: keepalived's election, and how it takes its time."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model.host import Host, LinkState

if TYPE_CHECKING:
    import asyncio

    from rke2_acceptance.lab.model.world import World


_KEEPALIVED_UNIT = "keepalived.service"


@dataclass(slots=True)
class VipElection:
    """The state of every keepalived beyond its unit.

    While the world stands still the master is the best at once. When time runs, a check script's
    result counts after its fall or rise, a silent master is missed after a while, and a higher
    priority takes over from a living master.
    """

    partitioned_nodes: frozenset[str] = frozenset()  # control planes that do not hear each other
    _masters: tuple[str, ...] = ()
    _check_results: dict[str, bool] = field(default_factory=dict)
    _check_timers: dict[str, asyncio.TimerHandle | None] = field(default_factory=dict)
    _failover_timer: asyncio.TimerHandle | None = None
    _started: bool = False

    def start(self, world: World) -> None:
        """Let time count from the present state on."""
        for host in world.control_planes:
            self._check_results[host.name] = host.is_unit_active(
                _KEEPALIVED_UNIT
            ) and world.is_vip_check_passing(host)
        self._complete_election(world)
        self._started = True

    def get_masters(self, world: World) -> tuple[str, ...]:
        """The control planes that announce the VIP now."""
        return self._masters if self._started else self._compute_masters(world)

    def get_effective_priority(self, world: World, host: Host) -> int:
        """What the host advertises; 0 when it does not take part."""
        if (
            host.vrrp is None
            or not host.is_unit_active(_KEEPALIVED_UNIT)
            or host.link is not LinkState.UP
        ):
            return 0
        if (
            self._check_results.get(host.name)
            if self._started
            else world.is_vip_check_passing(host)
        ):
            return host.vrrp.priority
        # Without a weight a failing script puts the instance into FAULT; with one it only
        # lowers the priority, which may leave the VIP where the API is dead.
        return host.vrrp.priority + host.vrrp.weight if host.vrrp.weight else 0

    def reconcile(self, world: World) -> None:
        """Take note of what has changed: begin what will follow, drop what no longer will."""
        for host in world.control_planes:
            self._track_check_script(world, host)
        # Who cannot go on gives the address back at once; the others only miss the advertisements.
        self._masters = tuple(
            m for m in self._masters if self.get_effective_priority(world, world.hosts[m]) > 0
        )
        if self._compute_masters(world) == self._masters:
            if self._failover_timer is not None:
                self._failover_timer.cancel()
            self._failover_timer = None
        elif self._failover_timer is None:
            wait = world.delays.vip_preempt if self._masters else world.delays.vip_takeover
            self._failover_timer = world.timeline.call_later(
                wait, lambda: self._complete_election(world)
            )

    def _complete_election(self, world: World) -> None:
        self._failover_timer, self._masters = None, self._compute_masters(world)

    def _compute_masters(self, world: World) -> tuple[str, ...]:
        """The masters once everybody has heard everybody."""
        bids = {
            host.name: self.get_effective_priority(world, host)
            for host in world.control_planes
            if host.name in self._masters
            or not (self._masters and host.vrrp and host.vrrp.nopreempt)
        }
        return tuple(
            name
            for name, bid in bids.items()
            if bid > 0
            and all(bid >= bids[other] or {name, other} <= self.partitioned_nodes for other in bids)
        )

    def _track_check_script(self, world: World, host: Host) -> None:
        name, runs = host.name, host.is_unit_active(_KEEPALIVED_UNIT)
        believed = self._check_results[name] = runs and self._check_results.get(name, False)
        if not runs or world.is_vip_check_passing(host) == believed:
            if doubt := self._check_timers.pop(name, None):
                doubt.cancel()
        elif name not in self._check_timers:
            wait = world.delays.keepalived_fall if believed else world.delays.keepalived_rise
            self._check_timers[name] = world.timeline.call_later(
                wait, partial(self._accept_check_result, world, host)
            )

    def _accept_check_result(self, world: World, host: Host) -> None:
        self._check_timers.pop(host.name, None)
        self._check_results[host.name] = world.is_vip_check_passing(host)
