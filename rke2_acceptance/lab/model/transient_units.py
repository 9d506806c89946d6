"""Transient systemd services and timers, which outlive the command that created them."""

import asyncio
import re
import shlex
from collections.abc import Buffer
from contextlib import suppress
from dataclasses import replace
from typing import Self

from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.host import Host, SystemdUnit
from rke2_acceptance.lab.replies import USER_DRILL_UNIT
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import ShellSession, Streams
lazy from rke2_acceptance.lab.model.host import TransientService
lazy from rke2_acceptance.lab.model.world import World

_DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_EXEC_FAILED_EXIT_CODE = 203
_SIGTERM_STATUS = 15
_VARIABLE_IN_COMMAND = re.compile(r"\$\$|\$\{(\w+)\}|^\$(\w+)$")


class ServiceOutputStream(bytearray):
    """An output stream that writes directly to a file, or line by line to the journal."""

    def __init__(self, world: World, host: Host, service: TransientService, path: str) -> None:
        super().__init__()
        self._world = world
        self._host = host
        self._service = service
        self._path = path
        self._partial_line = b""

    def __iadd__(self, data: Buffer) -> Self:  # type: ignore[override]
        if self._path:
            self._host.files.write(self._path, bytes(data), "root", append=True)
            return self
        *lines, self._partial_line = (self._partial_line + bytes(data)).split(b"\n")
        program = self._service.argv[0].rpartition("/")[2]
        for line in lines:
            text = line.decode("utf-8", errors="replace")
            journal.write_journal_entry(
                self._world, self._host, self._service.name, text, program=program
            )
        return self


def start_transient_service(
    world: World, host: Host, service: TransientService
) -> asyncio.Task[int]:
    """Run the service in the background and return a task that yields its exit status."""
    host.units[service.name] = replace(
        _build_unit(service), active="activating", sub="start", started=world.now(host), pid=5120
    )
    task = world.timeline.start_task(_run_service(world, host, service))
    host.jobs.services[service.name] = task
    return task


def start_transient_timer(
    world: World, host: Host, service: TransientService, seconds: float
) -> None:
    """Create a timer that starts the service after `seconds`, unless it is stopped first."""
    host.units[service.name] = _build_unit(service).as_stopped()
    timer = f"{service.name.removesuffix('.service')}.timer"
    described = _build_unit(service).description
    host.units[timer] = SystemdUnit(timer, described, sub="waiting", file_state="transient")

    def fire() -> None:
        # RemainAfterElapse=no: the timer is gone once it has elapsed.
        host.units.pop(timer, None)
        host.jobs.timers.pop(timer, None)
        start_transient_service(world, host, service)

    host.jobs.timers[timer] = world.timeline.call_later(seconds, fire)


def stop_transient_unit(host: Host, name: str) -> None:
    """Stop a transient unit as `systemctl stop` does, and unload it unless it has failed."""
    if name.endswith(".timer"):
        handle = host.jobs.timers.pop(name, None)
        if handle is not None:
            handle.cancel()
        host.units.pop(name, None)
        service = f"{name.removesuffix('.timer')}.service"
        if service in host.units and host.units[service].active == "inactive":
            unload_transient_unit(host, service)
        return
    task = host.jobs.services.pop(name, None)
    if task is not None and not task.done():
        task.cancel()
        # SIGTERM is a clean end for services, but not for Type=oneshot.
        host.units[name] = replace(host.units[name].as_failed("signal"), status=_SIGTERM_STATUS)
    elif host.units[name].active != "failed":
        unload_transient_unit(host, name)


def unload_transient_unit(host: Host, name: str) -> None:
    """Remove a transient unit from the host."""
    host.units.pop(name, None)
    host.jobs.services.pop(name, None)


def _build_unit(service: TransientService) -> SystemdUnit:
    """Build the systemd unit for a service that `systemd-run` started."""
    return SystemdUnit(service.name, " ".join(service.argv), file_state="transient")


def _expand_variables(argument: str, variables: dict[str, str]) -> str:
    """Return an argument as systemd passes it on. A variable that the unit lacks is empty."""

    def expand(match: re.Match[str]) -> str:
        return "$" if match[0] == "$$" else variables.get(match[1] or match[2], "")

    return _VARIABLE_IN_COMMAND.sub(expand, argument)


def _read_user_script(host: Host, argv: tuple[str, ...]) -> str | None:
    """Return the text that a unit passes to `sh -c`, directly or from its file, or else None."""
    if argv[1:2] == ("-c",):
        return argv[-1]
    with suppress(FileError, IndexError, ValueError):
        arguments = shlex.split(host.files.read(argv[1]).decode())
        return arguments[arguments.index("-c") + 1]
    return None


async def _run_service(world: World, host: Host, service: TransientService) -> int:
    """Run a transient service's command and update its systemd unit when it exits."""
    variables = {"PATH": _DEFAULT_PATH, "LANG": "C.UTF-8", "HOME": "/root", "USER": "root"}
    shell = Shell(world, host, "root", variables, ShellSession(), name="systemd")
    out, err = (ServiceOutputStream(world, host, service, path) for path in service.output_paths)
    streams = Streams(out=out, err=err)
    path = shell.find_executable(service.argv[0])
    rc = _EXEC_FAILED_EXIT_CODE
    argv = tuple(_expand_variables(argument, variables) for argument in service.argv)
    script = _read_user_script(host, argv) if USER_DRILL_UNIT.match(service.name) else None
    is_user_script = script is not None
    line = service.name if script is None else script
    replies = world.replies if is_user_script else ()
    if reply := next(
        (item for item in replies if item.matches_host_command(host.name, line)), None
    ):
        await reply.consume_and_wait()
        out += reply.stdout
        err += reply.stderr
        rc = reply.rc
        if argv[1] != "-c" and (rc == 0 or service.restart_delay is None):
            # The reply stands for the whole file, which would have removed itself.
            await shell.execute(["rm", "-f", argv[1]], streams)
    elif path is not None:
        rc = await shell.execute_path(path, argv, streams)
    absent = shell.session.absent if is_user_script else []
    if (shell.session.unsupported or absent) and world.log is not None:
        world.log.write(host.name, line, rc, shell.session.unsupported, absent)
    if is_user_script and rc == 0:
        world.run_triggers(host.name, line)
    unit = host.units.get(service.name, _build_unit(service))
    if rc and service.restart_delay is not None:
        host.units[service.name] = replace(unit, sub="auto-restart", result="exit-code", pid=0)
        world.timeline.call_later(
            service.restart_delay, lambda: _restart_unless_stopped(world, host, service)
        )
    elif rc:
        host.units[service.name] = replace(unit.as_failed("exit-code"), status=rc)
    elif service.remain_after_exit:
        host.units[service.name] = replace(unit, active="active", sub="exited", pid=0)
    else:
        unload_transient_unit(host, service.name)
    return rc


def _restart_unless_stopped(world: World, host: Host, service: TransientService) -> None:
    """Restart the service, unless it has been stopped in the meantime."""
    if service.name in host.units:
        start_transient_service(world, host, service)
