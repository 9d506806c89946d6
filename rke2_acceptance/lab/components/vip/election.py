"""A simulation of how keepalived and kube-vip elect the VIP's holder, including their delays."""

import asyncio
from dataclasses import dataclass, field
from functools import partial

from rke2_acceptance.lab.model.host import Host, LinkState
lazy from rke2_acceptance.lab.model.world import World

_KEEPALIVED_UNIT = "keepalived.service"


@dataclass(slots=True)
class VipElection:
    """The VRRP state of keepalived on all servers.

    Before the timeline starts, the best candidate is the master immediately. Afterwards, a check
    script's result takes effect only after its fall or rise time, a silent master is detected after
    a delay, and a server with a higher priority preempts a live master.
    """

    # These servers do not receive each other's advertisements.
    partitioned_nodes: frozenset[str] = frozenset()
    _masters: tuple[str, ...] = ()
    _check_results: dict[str, bool] = field(default_factory=dict)
    _check_timers: dict[str, asyncio.TimerHandle | None] = field(default_factory=dict)
    _failover_timer: asyncio.TimerHandle | None = None
    _started: bool = False

    def start(self, world: World) -> None:
        """Elect masters from the current state, and apply delays to all later changes."""
        for host in world.control_planes:
            self._check_results[host.name] = host.is_unit_active(
                _KEEPALIVED_UNIT
            ) and world.is_vip_check_passing(host)
        self._complete_election(world)
        self._started = True

    @property
    def is_settled(self) -> bool:
        """Return whether no check script is about to change its result and no failover is due."""
        return self._failover_timer is None and not self._check_timers

    def get_masters(self, world: World) -> tuple[str, ...]:
        """Return the names of the servers that currently announce the VIP."""
        return self._masters if self._started else self._compute_masters(world)

    def get_effective_priority(self, world: World, host: Host) -> int:
        """Return the priority that the host advertises, or 0 if it does not take part."""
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
        """Schedule a failover if the masters should change, or cancel one that is obsolete."""
        for host in world.control_planes:
            self._track_check_script(world, host)
        # A failed master releases the address immediately. The others notice only when its
        # advertisements stop.
        self._masters = tuple(
            name
            for name in self._masters
            if self.get_effective_priority(world, world.hosts[name]) > 0
        )
        if self._compute_masters(world) == self._masters:
            if self._failover_timer is not None:
                self._failover_timer.cancel()
            self._failover_timer = None
        elif self._failover_timer is None:
            delay = world.delays.vip_preempt if self._masters else world.delays.vip_takeover
            self._failover_timer = world.timeline.call_later(
                delay, lambda: self._complete_election(world)
            )

    def _complete_election(self, world: World) -> None:
        """Recompute which nodes hold the virtual IP once the failover delay has passed."""
        self._failover_timer, self._masters = None, self._compute_masters(world)

    def _compute_masters(self, world: World) -> tuple[str, ...]:
        """Return the servers that will be masters once the election has settled."""
        priorities = {
            host.name: self.get_effective_priority(world, host)
            for host in world.control_planes
            if host.name in self._masters
            or not (self._masters and host.vrrp and host.vrrp.nopreempt)
        }
        return tuple(
            name
            for name, priority in priorities.items()
            if priority > 0
            and all(
                priority >= priorities[other] or {name, other} <= self.partitioned_nodes
                for other in priorities
            )
        )

    def _track_check_script(self, world: World, host: Host) -> None:
        """Start or cancel the fall or rise timer, depending on the check script's result."""
        name, is_active = host.name, host.is_unit_active(_KEEPALIVED_UNIT)
        accepted_result = self._check_results[name] = is_active and self._check_results.get(
            name, False
        )
        if not is_active or world.is_vip_check_passing(host) == accepted_result:
            if timer := self._check_timers.pop(name, None):
                timer.cancel()
        elif name not in self._check_timers:
            delay = (
                world.delays.keepalived_fall if accepted_result else world.delays.keepalived_rise
            )
            self._check_timers[name] = world.timeline.call_later(
                delay, partial(self._accept_check_result, world, host)
            )

    def _accept_check_result(self, world: World, host: Host) -> None:
        """Record the current result of the host's keepalived check and clear its timer."""
        self._check_timers.pop(host.name, None)
        self._check_results[host.name] = world.is_vip_check_passing(host)


class KubeVipElection(VipElection):
    """kube-vip's leader election. The leader holds the VIP until it cannot renew its Lease."""

    def get_effective_priority(self, world: World, host: Host) -> int:
        """Return 1 if kube-vip on the host can use the local API server, or else 0."""
        return int(host.link is LinkState.UP and world.is_api_ready(host))

    def _compute_masters(self, world: World) -> tuple[str, ...]:
        """Return the current leader, or else the first server that can acquire the Lease."""
        candidates = (
            host.name for host in world.control_planes if self.get_effective_priority(world, host)
        )
        return self._masters or tuple(candidates)[:1]
