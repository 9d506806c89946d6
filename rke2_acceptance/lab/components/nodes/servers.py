"""A simulation of how RKE2's unit starts, joins, fails and restarts, based on a real run."""

import asyncio
import math
import re
from dataclasses import replace
from functools import partial

from rke2_acceptance.lab.components.etcd import membership
from rke2_acceptance.lab.components.nodes import layers, passwd
from rke2_acceptance.lab.contents import node_passwords
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.injected_faults import RejoinOutcome, RepeatedLogLine
from rke2_acceptance.lab.model.world import AGENT_UNIT, SERVER_UNIT, World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Streams

# The unit runs these processes itself. With `KillMode=process`, the containers outlive it,
# including etcd and the API server.
UNIT_PROCESSES = frozenset({"supervisor", "kubelet", "containerd"})
API_PROCESSES = frozenset(
    {"kube-apiserver", "kube-controller-manager", "kube-scheduler", "cloud-controller-manager"}
)
STATIC_POD_PROCESSES = API_PROCESSES | {"etcd", "kube-proxy"}
AGENT_PROCESSES = frozenset({"kubelet", "containerd", "kube-proxy"})
_PASSWORD_REJECTED = (
    'level=info msg="Waiting to retrieve agent configuration; server is not ready: '
    'Node password rejected, duplicate hostname or contents of the password file may not match"'
)


def list_drop_in_paths(host: Host, unit: str) -> list[str]:
    """Return the paths of the unit's drop-in files."""
    directory = f"/etc/systemd/system/{unit}.d"
    return [
        f"{directory}/{name}"
        for name in host.files.list_directory(directory)
        if name.endswith(".conf")
    ]


async def run_start_preconditions(world: World, host: Host, unit: str) -> bool:
    """Run the drop-ins' assertions and `ExecStartPre` commands; return whether all succeed."""
    text = "\n".join(host.files.read(path).decode() for path in list_drop_in_paths(host, unit))
    lines = [
        f"! ls -d {pattern}" for pattern in re.findall(r"(?m)^AssertPathExistsGlob=!(.+)", text)
    ]
    for line in [*lines, *re.findall(r"(?m)^ExecStartPre=(/.+)", text)]:
        if await Shell.login(world, host, "root").run_line(line, Streams()):
            return False
    return True


def get_static_pod_processes(world: World, host: Host) -> frozenset[str]:
    """Return the static pods of a server, which depend on its roles."""
    # Only the cloud controller manager also runs on a server without an API server.
    processes = {layers.CLOUD_CONTROLLER, "kube-proxy"}
    processes |= API_PROCESSES if host.machine.has_api_server else set()
    if not layers.runs_cloud_controller(world, host):
        processes.remove(layers.CLOUD_CONTROLLER)
    return frozenset(processes | {"etcd"} if host.machine.has_etcd else processes)


def start_rke2_server(world: World, host: Host) -> asyncio.Task[int]:
    """Start rke2-server and return a task that yields status 0 once the unit is active."""
    if host.jobs.server_start_task is not None and not host.jobs.server_start_task.done():
        return host.jobs.server_start_task
    _start_process(world, host, SERVER_UNIT)
    _log_systemd_message(world, host, "Starting {}...")
    task = host.jobs.server_start_task = world.timeline.start_task(
        _restart_until_started(world, host)
    )
    world.timeline.notify_watchers()
    return task


def start_rke2_agent(world: World, host: Host) -> asyncio.Task[int]:
    """Start rke2-agent with a new kube-proxy, and return a task that ends once it is active."""

    async def start() -> int:
        await _replace_runtime(world, host)
        await _stall_if_failing(world, host)
        # The agent keeps trying and does not exit. A server would start in spite of this.
        while node_passwords.is_rejected(world, host):
            journal.write_journal_entry(world, host, AGENT_UNIT, _PASSWORD_REJECTED)
            await world.timeline.sleep(world.delays.server_restart)
        host.processes |= AGENT_PROCESSES
        await world.timeline.sleep(world.delays.server_ready)
        layers.run_new_pods(world, host, world.now(host))
        host.units[AGENT_UNIT] = replace(host.units[AGENT_UNIT], active="active", sub="running")
        layers.finish_start(world, host, world.now(host))
        return 0

    if host.jobs.server_start_task is None or host.jobs.server_start_task.done():
        _start_process(world, host, AGENT_UNIT)
        host.jobs.server_start_task = world.timeline.start_task(start())
    return host.jobs.server_start_task


def _start_process(world: World, host: Host, name: str) -> None:
    """Run the unit's main process. The unit is `activating` until RKE2 reports that it is ready."""
    layers.start_process(world, host, name, world.now(host))
    host.units[name] = replace(host.units[name], active="activating", sub="start", restarts=0)


async def _replace_runtime(world: World, host: Host) -> None:
    """Delete two manifests and extract the runtime, while the old containers keep running."""
    layers.remove_manifests(host)
    seconds = world.rolls.restart_seconds
    delay = world.delays.runtime_extraction + seconds.get(host.name, seconds.get("", 0.0))
    await world.timeline.sleep(delay)
    layers.extract_runtime(world, host)


async def _stall_if_failing(world: World, host: Host) -> None:
    """Never return if the host has the fault `start-fails`. systemd repeats a start that exits."""
    while stall := world.faults.stalled_starts.get(host.name):
        count = len(host.journal)
        stall()
        if not any("level=fatal" in entry.message for entry in host.journal[count:]):
            await world.timeline.sleep(math.inf)
        name = layers.get_rke2_unit(host)
        text = f"{name}: Main process exited, code=exited, status=1/FAILURE"
        journal.write_journal_entry(world, host, name, text, program="systemd")
        await world.timeline.sleep(world.delays.server_restart)
        host.units[name] = replace(host.units[name], restarts=host.units[name].restarts + 1)


def cancel_start(host: Host) -> None:
    """Cancel the start of RKE2, if one is in progress."""
    if host.jobs.server_start_task is not None:
        host.jobs.server_start_task.cancel()
        host.jobs.server_start_task = None
    host.rke2.is_preparing = False


def stop_rke2_server(world: World, host: Host) -> None:
    """Stop rke2-server. The supervisor and the kubelet exit, but containers keep running."""
    cancel_start(host)
    if host.units[SERVER_UNIT].active != "inactive":
        _log_systemd_message(world, host, "Stopping {}...")
        _log_systemd_message(world, host, "Stopped {}.")
    host.units[SERVER_UNIT] = host.units[SERVER_UNIT].as_stopped()
    host.processes -= UNIT_PROCESSES
    world.timeline.notify_watchers()


async def _restart_until_started(world: World, host: Host) -> int:
    """Start rke2-server, retrying until it succeeds; return 1 if a precondition fails."""
    if not await run_start_preconditions(world, host, SERVER_UNIT):
        host.units[SERVER_UNIT] = host.units[SERVER_UNIT].as_stopped()
        return 1
    while not await _start_once(world, host):
        # An exit before the kubelet's start leaves the static pods running.
        if "kubelet" in host.processes:
            host.processes -= UNIT_PROCESSES | STATIC_POD_PROCESSES
        unit = replace(host.units[SERVER_UNIT], active="activating")
        _log_systemd_message(
            world, host, f"{SERVER_UNIT}: Main process exited, code=exited, status=1/FAILURE"
        )
        _log_systemd_message(world, host, f"{SERVER_UNIT}: Failed with result 'exit-code'.")
        host.units[SERVER_UNIT] = replace(unit, sub="auto-restart", result="exit-code", pid=0)
        await world.timeline.sleep(world.delays.server_restart)
        host.units[SERVER_UNIT] = replace(
            unit, sub="start", restarts=unit.restarts + 1, started=world.now(host)
        )
        _log_systemd_message(world, host, "Starting {}...")
    return 0


async def _start_once(world: World, host: Host) -> bool:
    """Make one attempt to start RKE2, and return whether it succeeded."""
    delays, timeline, log = (
        world.delays,
        world.timeline,
        partial(journal.write_rke2_journal_entry, world, host),
    )
    log("info", f"Starting rke2 {host.rke2.process} (c4f306e6)")
    if error := passwd.find_start_error(world, host):
        log("fatal", error)
        return False
    passwd.write_from_settings(world, host)
    if needs_new_pods := layers.needs_new_pods(host):
        await _replace_runtime(world, host)
    await _stall_if_failing(world, host)
    await timeline.sleep(delays.supervisor_start)
    has_etcd = host.machine.has_etcd
    if has_etcd and membership.read_database(host) is None:
        # Without a database, RKE2 assumes a rejoin and stops the static pods first.
        host.processes -= STATIC_POD_PROCESSES
    host.processes |= UNIT_PROCESSES
    host.rke2.is_preparing = True
    log("error", "Sending HTTP/2.0 503 response to 127.0.0.1:47170: starting")
    if needs_new_pods:
        layers.write_manifests(world, host, only=["etcd"])
        host.processes -= STATIC_POD_PROCESSES
        await timeline.sleep(delays.static_pod_replacement)
    await timeline.sleep(delays.etcd_start)
    host.rke2.is_preparing = False
    if host.name in world.faults.start_failure_nodes:
        log("fatal", "starting kubernetes: preparing server: failed to start")
        return False
    if has_etcd and not await membership.start_etcd_member(world, host):
        return False
    log("info", "Connection to etcd is ready")
    log("info", "ETCD server is now running")
    while not world.is_etcd_available(host) or membership.is_learner(world, host):
        await timeline.sleep(delays.join_retry)
    layers.write_manifests(world, host, only=["kube-apiserver"])
    await timeline.sleep(delays.api_start)
    if needs_new_pods:
        layers.run_new_pods(world, host, world.now(host))
    elif "kube-apiserver" not in host.processes:
        host.rke2.api_started_at = world.now(host)
    host.processes |= get_static_pod_processes(world, host)
    log("info", "Kube API server is now running")
    if host.files.exists(membership.get_reset_flag_path(host)):
        node_passwords.replace_secret(world, host)
    if world.faults.rejoin_outcomes.get(host.name) is RejoinOutcome.NEVER_READY:
        await timeline.sleep(math.inf)
    await timeline.sleep(delays.server_ready)
    log("info", "rke2 is up and running")
    _log_systemd_message(world, host, "Started {}.")
    host.units[SERVER_UNIT] = replace(host.units[SERVER_UNIT], active="active", sub="running")
    layers.finish_start(world, host, world.now(host))
    timeline.call_later(
        delays.reset_flag_removal, lambda: host.files.remove(membership.get_reset_flag_path(host))
    )
    for line in world.faults.repeated_log_lines.get(host.name, ()):
        timeline.start_task(_repeat_log_line(world, host, line))
    timeline.notify_watchers()
    return True


async def _repeat_log_line(world: World, host: Host, line: RepeatedLogLine) -> int:
    """Write the line repeatedly to the etcd log or the rke2-server journal."""
    written = 0
    while not line.times or written < line.times:
        if line.unit == "etcd":
            journal.write_etcd_log(world, host, line.text)
        else:
            journal.write_journal_entry(world, host, SERVER_UNIT, line.text)
        written += 1
        await world.timeline.sleep(line.interval)
    return 0


def _log_systemd_message(world: World, host: Host, template: str) -> None:
    """Write a systemd journal entry for rke2-server. `{}` stands for the unit's title."""
    title = f"{SERVER_UNIT} - {host.units[SERVER_UNIT].description}"
    journal.write_journal_entry(world, host, SERVER_UNIT, template.format(title), program="systemd")
