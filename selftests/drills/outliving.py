"""A lab that runs in the test process, behind a connection that can be cut.

It keeps its state when a run of the suite is killed.
"""

import asyncio
import math
import threading
import time
from contextlib import suppress
from dataclasses import dataclass, field

from rke2_acceptance.components.restore_drill.seal import SEAL_DIR
from rke2_acceptance.lab import inventory
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.preconditions import workstation
from rke2_acceptance.lab.limits import choose_limits
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.timeline import Delays
from rke2_acceptance.lab.server import Lab, LabSettings
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Streams

LOCK = "/home/ubuntu/.rke2-acceptance/lab/lock"
STOP = "/home/ubuntu/.rke2-acceptance/lab/STOP"
LATCH = "/home/ubuntu/.rke2-acceptance/lab/latch"

# Short limits and delays keep the drills fast.
LIMITS = {
    "outage_watch": 0.1,
    "sampler_baseline": 0.1,
    # This lab shares its process with the test, and can stall for seconds on a busy machine.
    "sampler_request": 6.0,
    # Each sample costs that lab a TLS handshake. More of them would pile up while it stalls.
    "sampler_interval": 0.6,
    "vip_holds": 0.05,
    "vip_poll": 0.03,
    "reconnect_backoff": 0.1,
    # After a cut, a run tries to reconnect for this long.
    "command": 5.0,
    "undo_failover": 30.0,
    "undo_outage": 30.0,
    "undo_drain": 30.0,
    "ready_holds": 0.2,
}
# If a test cuts no connection, a busy machine need not make a command time out.
UNCUT_COMMAND_LIMIT = 20.0
DELAYS = Delays(
    keepalived_fall=0.05,
    keepalived_rise=0.03,
    vip_takeover=0.1,
    vip_preempt=0.02,
    etcd_election=0.02,
    supervisor_start=0.02,
    etcd_start=0.02,
    api_start=0.02,
    server_ready=0.01,
    join_retry=0.02,
    learner_promotion=0.03,
    reset_flag_removal=0.05,
    voter_condition_update=0.03,
    node_monitor_grace=0.3,
    cluster_reset=0.1,
    cluster_reset_failure=0.05,
)


@dataclass
class Relay:
    """A TCP relay in front of the lab's bastion."""

    port: int = 0
    target: int = 0
    open: bool = True
    _streams: set[asyncio.StreamWriter] = field(default_factory=set)

    async def listen(self, target):
        """Start forwarding connections to the given loopback port."""
        self.target = target
        server = await asyncio.start_server(self._forward, "127.0.0.1", 0)
        self.port = server.sockets[0].getsockname()[1]

    def cut(self, seconds):
        """Drop all connections, and reject new ones for the given number of seconds."""
        self.open = False
        for stream in self._streams:
            stream.transport.abort()
        if math.isfinite(seconds):
            asyncio.get_running_loop().call_later(seconds, self.reconnect)

    def reconnect(self):
        """Accept connections again."""
        self.open = True

    async def _forward(self, reader, writer):
        if not self.open:
            writer.transport.abort()
            return
        target_reader, target_writer = await asyncio.open_connection("127.0.0.1", self.target)
        ends = {writer, target_writer}
        self._streams |= ends
        try:
            await asyncio.gather(_pump(reader, target_writer), _pump(target_reader, writer))
        finally:
            self._streams -= ends
            for end in ends:
                end.transport.abort()


async def _pump(source, sink):
    with suppress(OSError):
        while data := await source.read(1 << 16):
            sink.write(data)
            await sink.drain()
    sink.transport.abort()


class Outliving:
    """A context manager that runs a lab in a thread. Access its world through `inside`.

    Attributes:
        inventory: The inventory for the runs, which points at the relay.
        control: The socket to which `killing.py` sends its commands.
        holding: Set when a run has been paused. It continues when `go` is set.
    """

    def __init__(self, folder, *, phase=Phase.C, nodes=3, **limits):
        self.lab = Lab(LabSettings(folder / "labs", phase=phase, nodes=nodes))
        self.relay = Relay()
        self.control = folder / "control"
        self.holding, self.go = threading.Event(), threading.Event()
        self._limits = {**LIMITS, **limits}
        self._folder = folder / "operator"
        self._folder.mkdir()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    def __enter__(self):
        self._thread.start()
        asyncio.run_coroutine_threadsafe(self._start(), self._loop).result(60)
        return self

    def __exit__(self, *_):
        asyncio.run_coroutine_threadsafe(self.lab.stop(), self._loop).result(60)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(20)

    async def _start(self):
        await self.lab.start()
        await self.relay.listen(self.lab.port)
        await asyncio.start_unix_server(self._handle_control_command, self.control)
        self.world.limits |= self._limits
        self.world.delays = DELAYS
        workstation.create_workstation(self._folder, self.world, self.relay.port, ())
        # The tests inject their faults later, and some of them wait until a deadline expires.
        limits = choose_limits(self.world, has_faults=True, rtt=0.0)
        self.inventory = inventory.write_inventory_files(
            self.world, None, self._folder, self.relay.port, limits
        )

    async def _handle_control_command(self, reader, writer):
        command, *seconds = (await reader.read()).decode().split()
        if command == "cut":
            self.relay.cut(float((seconds or ["inf"])[0]))
        elif command == "stop":
            self.world.bastion.files.add_file(STOP, b"grace: not now\n", 0o600, "ubuntu")
        else:
            self.holding.set()
            await asyncio.to_thread(self.go.wait, 90)
        writer.write(b".")
        await writer.drain()
        writer.close()

    @property
    def world(self):
        """Return the lab's current world."""
        return self.lab.world

    def inside(self, action):
        """Call `action` in the lab's event loop, between two events, and return its result."""

        async def act():
            return action()

        return asyncio.run_coroutine_threadsafe(act(), self._loop).result(60)

    def repair(self):
        """Restore the connection and reset the cluster, as a manual repair would."""

        def repair():
            self.relay.reconnect()
            self.lab.reset_world()
            self.world.delays = DELAYS

        self.inside(repair)

    def release(self):
        """Remove the lock of a dead run, as an operator would."""
        self.inside(lambda: self.world.bastion.files.remove(LOCK))

    def hurry(self):
        """Advance the lab's time until every timer has fired."""
        self.inside(self.world.timeline.fast_forward)

    def eventually(self, check, within=30.0):
        """Poll the check until it finds nothing or the time is up, and return its last result."""
        end = time.monotonic() + within
        while (problems := self.inside(check)) and time.monotonic() < end:
            time.sleep(0.02)
        return problems

    def unhealthy(self):
        """Return the problems that a drill must not leave behind. Call it through `inside`."""
        world = self.world
        problems = [
            problem for host in world.control_planes for problem in _find_server_problems(host)
        ]
        for machine in world.layout.workers:
            problems += _find_worker_problems(world.hosts[machine.name], world.objects)
        holders = [host.name for host in world.list_vip_holders()]
        if holders != ["rke-cp01"]:
            problems.append(f"the VIP is on {holders}")
        clusters = [world.refresh_live_members(cluster) for cluster in world.etcd]
        voters = [
            member.node
            for cluster in clusters
            for member in cluster.members
            if not member.learner and member.node in cluster.alive_nodes
        ]
        if sorted(voters) != [host.name for host in world.control_planes]:
            problems.append(f"etcd votes on {voters}")
        return problems

    def stopped(self):
        """Return the names of the servers on which rke2-server is not running."""
        return [
            host.name
            for host in self.world.control_planes
            if not host.is_unit_active("rke2-server.service")
        ]

    def type(self, host, line):
        """Run a shell command as root on the lab host and return its exit status."""
        coroutine = Shell.login(self.world, self.world.hosts[host], "root").run_line(
            line, Streams()
        )
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(60)

    def latched(self):
        """Return whether the bastion has a latch and whether rke-cp01 has a reset marker."""
        first = self.world.first_control_plane
        return self.world.bastion.files.exists(LATCH), any(
            name.startswith(("reset-", "restored-"))
            for name in first.files.list_directory(SEAL_DIR)
        )

    def locked(self):
        """Return whether a run holds the drill lock."""
        return self.world.bastion.files.exists(LOCK)


def _find_server_problems(host):
    for name in ("keepalived.service", "rke2-server.service"):
        unit = host.units[name]
        if (unit.active, unit.masked, unit.file_state) != ("active", False, "enabled"):
            yield f"{host.name}: {name} is {unit.active}, masked {unit.masked}, {unit.file_state}"
    yield from _find_leftover_units(host)


def _find_worker_problems(host, store):
    # A node stays Ready for a while after its machine has become unreachable.
    if host.link is not LinkState.UP or not host.is_unit_active("rke2-agent.service"):
        yield f"{host.name} is unreachable, or its agent is not running"
    node = store.get("Node", "", host.name)
    assert node is not None
    ready = next(
        condition for condition in node["status"]["conditions"] if condition["type"] == "Ready"
    )
    keys = {taint["key"] for taint in node["spec"].get("taints") or []}
    if node["spec"].get("unschedulable") or taints.UNSCHEDULABLE in keys:
        yield f"{host.name} is cordoned"
    if ready["status"] != "True" or keys - {taints.UNSCHEDULABLE}:
        yield f"{host.name}: Ready {ready['status']}, taints {sorted(keys)}"
    yield from _find_leftover_units(host)


def _find_leftover_units(host):
    for name in host.units:
        if name.startswith(("rke2-undo-", "rke2-drill-")):
            yield f"{host.name}: {name} is left"
