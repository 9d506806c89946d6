"""A simulation of systemctl, systemd-run and journalctl of systemd 255 (Ubuntu 24.04)."""

import asyncio
import fnmatch
import json
import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase

from rke2_acceptance.lab.components.nodes import layers, servers
from rke2_acceptance.lab.components.nodes.power import power_off_host, reboot_host
from rke2_acceptance.lab.components.nodes.servers import list_drop_in_paths
from rke2_acceptance.lab.model import actions, transient_units
from rke2_acceptance.lab.model.filesystem import FileEntry, FileError, FileType
from rke2_acceptance.lab.model.host import Host, JournalEntry, SystemdUnit, TransientService
from rke2_acceptance.lab.model.world import AGENT_UNIT, SERVER_UNIT
from rke2_acceptance.lab.tools.call import (
    INVALID_OPTION_TEMPLATE,
    UNRECOGNIZED_OPTION_TEMPLATE,
    Invocation,
    ParsedOptions,
    UsageError,
    format_table,
)

_ACTIVE_STATES = frozenset({"active", "reloading"})
_RKE2_UNITS = frozenset({"rke2-server.service", "rke2-agent.service"})

_VERBS_FOR_LOADED_UNITS = {"stop", "kill", "restart", "reload", "reset-failed"}
_MUTATING_VERBS = _VERBS_FOR_LOADED_UNITS | {
    "start",
    "enable",
    "disable",
    "mask",
    "unmask",
    "daemon-reload",
}
_VERBS_IMPLIED_BY_NOW = {"enable": "start", "disable": "stop", "mask": "stop"}

_SUPPORTED_PROPERTY_PATTERN = re.compile(
    r"(TimeoutStartSec|EnvironmentFile|AccuracySec|RemainAfterExit|RestartSec)=.*"
    r"|(KillMode|Delegate|LimitNOFILE|TasksMax)=\w+"
    r"|Type=oneshot|Restart=(no|on-failure)|Standard(Output|Error)=append:/.*"
)
_SECONDS_PER_UNIT = {
    "": 1.0,
    "s": 1.0,
    "sec": 1.0,
    "ms": 0.001,
    "m": 60.0,
    "min": 60.0,
    "h": 3600.0,
    "hour": 3600.0,
}

_PRIORITY_NAMES = ("emerg", "alert", "crit", "err", "warning", "notice", "info", "debug")
_PRIORITIES = {
    key: priority for priority, name in enumerate(_PRIORITY_NAMES) for key in (name, str(priority))
}


async def systemctl(call: Invocation) -> int:
    """Simulate `systemctl [OPTIONS] VERB UNITS…`."""
    options = call.parse_options(
        "--no-pager -q|--quiet --now --value -l|--full --no-legend --plain -a|--all --failed "
        "--no-block",
        "-p|--property -s|--signal --kill-whom|--kill-who -n|--lines -t|--type --state",
        UNRECOGNIZED_OPTION_TEMPLATE,
    )
    verb, *arguments = options.positional or ["list-units"]
    names = [
        argument if re.search(r"[.*?\[]", argument) else f"{argument}.service"
        for argument in arguments
    ]
    units = [call.host.units.get(name) or _build_missing_unit(name) for name in names]
    for name in names:
        # The inventory says where these units exist, and the suite asks for them during a drill.
        if name not in call.host.units and not name.startswith(("rke2-", "keepalived.")):
            call.record_absent(f"unit {name}")
    if verb == "reboot":
        return reboot_host(call)
    if verb == "poweroff":
        return power_off_host(call)
    if verb in _MUTATING_VERBS:
        return await _change_units(call, verb, names, options)
    if verb == "list-units":
        _print_unit_list(call, arguments or ["*"], options)
    elif verb == "is-system-running":
        is_degraded = any(unit.active == "failed" for unit in call.host.units.values())
        call.print_lines("degraded" if is_degraded else "running")
        return int(is_degraded)
    elif verb == "show":
        call.write("\n".join(_format_properties(call, unit, options) for unit in units))
    elif verb in ("is-active", "is-failed", "is-enabled"):
        return min((_run_state_query(call, verb, unit, options) for unit in units), default=1)
    elif verb in ("status", "cat"):
        for unit in units:
            (_print_unit_status if verb == "status" else _print_unit_files)(call, unit)
    else:
        raise UsageError(f"Unknown command verb '{verb}'.")
    return call.rc


def _build_missing_unit(name: str) -> SystemdUnit:
    """Build the stopped, not-found unit that systemd reports for an unknown name."""
    return SystemdUnit(name, name, file_state="", load="not-found").as_stopped()


def _format_properties(call: Invocation, unit: SystemdUnit, options: ParsedOptions) -> str:
    """Return the output of `systemctl show`, in systemd's order, not the requested one."""
    name = unit.name
    start = str(unit.started)
    invocation = call.world.seed.derive_hex("invocation", call.host.name, name, start, digits=32)
    values = {
        "Type": "oneshot" if unit.is_transient else "notify",
        "Restart": "always" if name in _RKE2_UNITS else "no",
        "Result": unit.result,
        "NRestarts": str(unit.restarts),
        "ExecMainStartTimestamp": _format_start_time(unit),
        "ExecMainPID": str(unit.pid),
        "ExecMainStatus": str(unit.status),
        "MainPID": str(unit.pid),
        "ExecStart": "",
        "Environment": "",
        "EnvironmentFiles": "",
        "Id": name,
        "Names": name,
        "Description": unit.description,
        "LoadState": "masked" if unit.masked else unit.load,
        "ActiveState": unit.active,
        "SubState": unit.sub,
        "FragmentPath": _get_fragment_path(call.host, unit),
        "DropInPaths": " ".join(list_drop_in_paths(call.host, name)),
        "UnitFileState": "masked" if unit.masked else unit.file_state,
        "Job": "471" if unit.sub == "start" else "",
        "KillMode": "process" if name in _RKE2_UNITS else "control-group",
        "InvocationID": invocation if unit.started else "",
    }
    requested = {
        key for flag, keys in options.flags_in_order if flag == "-p" for key in keys.split(",")
    }
    for unknown in requested - values.keys():
        call.record_unsupported(f"systemctl property {unknown}")
    template = "{1}\n" if "--value" in options else "{0}={1}\n"
    lists = _list_exec_properties(call.host, unit)
    return "".join(
        template.format(key, value)
        for key in values
        if not requested or key in requested
        for value in lists.get(key, [values[key]])
    )


def _list_exec_properties(host: Host, unit: SystemdUnit) -> dict[str, list[str]]:
    """Return the properties that take one line for each value, and no line without any."""
    path = _get_fragment_path(host, unit)
    text = host.files.read(path).decode() if path and host.files.exists(path) else ""
    started = _format_start_time(unit) if unit.pid else "n/a"
    return {
        "ExecStart": [
            f"{{ path={line.split()[0]} ; argv[]={line} ; ignore_errors=no ; "
            f"start_time=[{started}] ; stop_time=[n/a] ; pid={unit.pid} ; code=(null) ; "
            "status=0/0 }"
            for line in re.findall(r"(?m)^ExecStart=(.+)", text)
        ],
        "EnvironmentFiles": [
            f"{file.replace('%N', unit.name.removesuffix('.service'))} (ignore_errors=yes)"
            for file in re.findall(r"(?m)^EnvironmentFile=-(.+)", text)
        ],
    }


def _format_start_time(unit: SystemdUnit) -> str:
    """Format the unit's start time as systemctl does, or return an empty string."""
    return f"{unit.started:%a %Y-%m-%d %H:%M:%S UTC}" if unit.started else ""


def _get_fragment_path(host: Host, unit: SystemdUnit) -> str:
    """Return the path of the systemd unit file, or an empty string if there is none."""
    if unit.load == "not-found":
        return ""
    if unit.masked:
        return f"/etc/systemd/system/{unit.name}"
    if unit.is_transient:
        return f"/run/systemd/transient/{unit.name}"
    if unit.name in _RKE2_UNITS:
        return f"{host.machine.unit_directory}/{unit.name}"
    return f"/usr/lib/systemd/system/{unit.name}"


def _run_state_query(call: Invocation, verb: str, unit: SystemdUnit, options: ParsedOptions) -> int:
    """Simulate `is-active`, `is-failed` or `is-enabled` and return the exit status."""
    file_state = "masked" if unit.masked else unit.file_state or unit.load
    state, success_states, failure_status = {
        "is-active": (unit.active, _ACTIVE_STATES, 3),
        "is-failed": (unit.active, {"failed"}, 1),
        "is-enabled": (file_state, {"enabled", "static", "transient"}, 1),
    }[verb]
    if "-q" not in options:
        call.print_lines(state)
    return 0 if state in success_states else 4 if unit.load == "not-found" else failure_status


def _print_unit_status(call: Invocation, unit: SystemdUnit) -> None:
    """Print the output of `systemctl status` for the unit and set the exit code."""
    if unit.load == "not-found":
        call.fail(f"Unit {unit.name} could not be found.", 4)
        return
    dot = {"active": "●", "failed": "\N{MULTIPLICATION SIGN}"}.get(unit.active, "○")
    detail = {"active": unit.sub, "inactive": "dead"}.get(unit.active, f"Result: {unit.result}")
    since = f" since {_format_start_time(unit)}" if unit.started else ""
    call.print_lines(f"{dot} {unit.name} - {unit.description}")
    path = _get_fragment_path(call.host, unit)
    call.print_lines(f"     Loaded: loaded ({path}; {unit.file_state}; preset: enabled)")
    call.print_lines(f"     Active: {unit.active} ({detail}){since}")
    if unit.pid:
        call.print_lines(f"   Main PID: {unit.pid}")
    call.rc = call.rc or (0 if unit.active in _ACTIVE_STATES else 3)


def _print_unit_list(call: Invocation, patterns: list[str], options: ParsedOptions) -> None:
    """Print the output of `systemctl list-units` for the matching units."""
    states = "failed" if "--failed" in options else options.get("--state")
    rows = [] if "--no-legend" in options else [("UNIT", "LOAD", "ACTIVE", "SUB", "DESCRIPTION")]
    for name, unit in sorted(call.host.units.items()):
        row = name, "masked" if unit.masked else unit.load, unit.active, unit.sub, unit.description
        listed = "-a" in options or unit.active != "inactive"
        if states:
            listed = any(state in row for state in states.split(","))
        listed = listed and name.endswith(tuple((options.get("-t") or "").split(",")))
        if listed and any(fnmatchcase(name, pattern) for pattern in patterns):
            rows.append(row)
    margin = "" if "--plain" in options else "  "
    call.print_lines(*(margin + line for line in format_table(rows)))


def _print_unit_files(call: Invocation, unit: SystemdUnit) -> None:
    """Print the unit file and its drop-ins, as `systemctl cat` does."""
    if unit.masked:
        call.print_lines(f"# Unit {unit.name} is masked.")
        return
    paths = _get_fragment_path(call.host, unit), *list_drop_in_paths(call.host, unit.name)
    try:
        call.write("\n".join(f"# {path}\n{call.read_file(path).decode()}" for path in paths))
    except FileError:
        call.fail(f"No files found for {unit.name}.")


async def _change_units(
    call: Invocation, verb: str, names: list[str], options: ParsedOptions
) -> int:
    """Apply the verb to each unit and return the exit status."""
    if call.user != "root":
        for name in names:
            call.print_error(f"Failed to {verb} {name}: Interactive authentication required.")
            if verb in ("start", "stop", "restart"):
                call.print_error(f"See system logs and 'systemctl status {name}' for details.")
        return 1
    units = call.host.units
    for pattern in names:
        if pattern not in units and set(pattern).isdisjoint("*?["):
            reason = (
                f"Unit {pattern} not {'loaded' if verb in _VERBS_FOR_LOADED_UNITS else 'found'}"
            )
            call.fail(f"Failed to {verb} {pattern}: {reason}.", 1 if verb == "reset-failed" else 5)
        # A matching unit may be gone before its turn, because a timer removes its service too.
        for name in (match for match in fnmatch.filter(units, pattern) if match in units):
            call.rc = await _apply_verb(call, verb, name, options) or call.rc
            if "--now" in options and verb in _VERBS_IMPLIED_BY_NOW:
                call.rc = (
                    await _apply_verb(call, _VERBS_IMPLIED_BY_NOW[verb], name, options) or call.rc
                )
    call.world.timeline.notify_watchers()
    return call.rc


async def _apply_verb(call: Invocation, verb: str, name: str, options: ParsedOptions) -> int:
    """Apply a systemctl command, such as start or mask, and return its exit code."""
    units, link = call.host.units, f"/etc/systemd/system/{name}"
    unit = units[name]
    match verb:
        case "start" | "restart" if unit.masked:
            return call.fail(f"Failed to {verb} {name}: Unit {name} is masked.")
        case "restart":
            call.host.rke2.replaces_pods |= name == layers.get_rke2_unit(call.host)
            return await _stop_unit(call, name) or await _start_unit(call, name, options)
        case "start":
            return await _start_unit(call, name, options)
        case "stop":
            return await _stop_unit(call, name)
        case "kill":
            is_sigkill = (options.get("-s") or "").upper() in ("SIGKILL", "KILL", "9")
            (actions.kill_unit if is_sigkill else actions.stop_unit)(call.world, call.host, name)
        case "mask" if not unit.masked and call.files.exists(link):
            return call.fail(f"Failed to mask unit: File {link} already exists.")
        case "mask" if not unit.masked:
            call.files.put(link, FileEntry(FileType.LINK, 0o777, target="/dev/null"))
            call.print_error(f"Created symlink {link} \u2192 /dev/null.")
            units[name] = replace(unit, masked=True)
        case "unmask" if unit.masked:
            call.files.remove(link)
            call.print_error(f'Removed "{link}".')
            units[name] = replace(unit, masked=False)
        case "reset-failed" if unit.active == "failed":
            units[name] = replace(unit.as_stopped(), restarts=0)
            if unit.is_transient:
                transient_units.unload_transient_unit(call.host, name)
        case "enable" | "disable":
            units[name] = replace(unit, file_state=f"{verb}d")
    return 0


async def _stop_unit(call: Invocation, name: str) -> int:
    """Simulate `systemctl stop` with any injected faults, and return its exit code."""
    world, host = call.world, call.host
    if name == SERVER_UNIT and host.name in world.faults.stop_seconds:
        await world.timeline.sleep(world.faults.stop_seconds[host.name])
    if host.units[name].is_transient:
        transient_units.stop_transient_unit(host, name)
    elif name == SERVER_UNIT and host.name in world.faults.stop_failure_nodes:
        return _report_job_failure(call, name, "a timeout was exceeded")
    else:
        actions.stop_unit(world, host, name)
    return 0


async def _start_unit(call: Invocation, name: str, options: ParsedOptions) -> int:
    """Simulate `systemctl start` for the unit and return its exit code."""
    world, host = call.world, call.host
    if host.units[name].active == "active":
        return 0
    if name == AGENT_UNIT and not await servers.run_start_preconditions(world, host, name):
        return call.fail(f"Assertion failed on job for {name}.")
    takes_time = name == SERVER_UNIT or (name == AGENT_UNIT and layers.needs_new_pods(host))
    if not takes_time or not world.timeline.is_running:
        actions.start_unit(world, host, name)
        return 0
    start = servers.start_rke2_server if name == SERVER_UNIT else servers.start_rke2_agent
    task = start(world, host)
    rc = 0 if "--no-block" in options else await _wait_for_job(task)
    return call.fail(f"Job for {name} canceled.") if rc is None else rc


async def _wait_for_job(job: asyncio.Task[int]) -> int | None:
    """Wait for the job and return its status, or None if it was cancelled.

    The job keeps running if the caller is cancelled.
    """
    await asyncio.wait({job})
    return None if job.cancelled() else job.result()


def _report_job_failure(call: Invocation, name: str, reason: str) -> int:
    """Print systemd's message for a failed job and return exit status 1."""
    call.print_error(f"Job for {name} failed because {reason}.")
    return call.fail(f'See "systemctl status {name}" and "journalctl -xeu {name}" for details.')


async def systemd_run(call: Invocation) -> int:
    """Simulate `systemd-run [-q] [--no-block] --unit=NAME [--on-active=T] [-p K=V…] -- ARGV…`."""
    flags = "-q|--quiet --no-block -G|--collect"
    # The suite uses `-E` only for root's variables, which every simulated unit has.
    value_options = "-u|--unit -p|--property|--timer-property --on-active -E"
    options = call.parse_options(
        flags, value_options, UNRECOGNIZED_OPTION_TEMPLATE, stop_at_first=True
    )
    if not options.positional:
        raise UsageError("Command line to execute required.")
    name = (options.get("-u") or "run-u71").removesuffix(".service")
    kinds = ["service", "timer"] if "--on-active" in options else ["service"]
    format_failure = "Failed to start transient {} unit: {}.".format
    if call.user != "root":
        return call.fail(format_failure(kinds[-1], "Interactive authentication required"))
    if (path := call.shell.find_executable(options.positional[0])) is None:
        return call.fail(
            f"Failed to find executable {options.positional[0]}: No such file or directory"
        )
    service = _build_service(call, options, f"{name}.service", path)
    for kind in kinds:
        if (unit := f"{name}.{kind}") in call.host.units:
            return call.fail(
                format_failure(kind, f"Unit {unit} was already loaded or has a fragment file")
            )
    if "--on-active" in options:
        transient_units.start_transient_timer(
            call.world, call.host, service, _parse_seconds(options.values["--on-active"])
        )
        if "-q" not in options:
            call.print_error(f"Running timer as unit: {name}.timer")
            call.print_error(f"Will run service as unit: {service.name}")
        return 0
    task = transient_units.start_transient_service(call.world, call.host, service)
    if "-q" not in options:
        call.print_error(f"Running as unit: {service.name}")
    if "--no-block" in options or await _wait_for_job(task) == 0:
        return 0
    return _report_job_failure(call, service.name, "the control process exited with error code")


def _build_service(
    call: Invocation, options: ParsedOptions, name: str, path: str
) -> TransientService:
    """Build the definition of a transient service from the arguments of `systemd-run`."""
    properties = {"StandardOutput": "", "StandardError": "", "RestartSec": "100ms"}
    for setting in (value for flag, value in options.flags_in_order if flag == "-p"):
        if not _SUPPORTED_PROPERTY_PATTERN.fullmatch(setting):
            call.record_unsupported(f"systemd-run property {setting}")
        key, _, value = setting.partition("=")
        properties[key] = value.removeprefix("append:")
    return TransientService(
        name,
        (path, *options.positional[1:]),
        remain_after_exit=properties.get("RemainAfterExit") in ("yes", "true", "1"),
        output_paths=(properties["StandardOutput"], properties["StandardError"]),
        restart_delay=_parse_seconds(properties["RestartSec"])
        if properties.get("Restart") == "on-failure"
        else None,
    )


def _parse_seconds(text: str) -> float:
    """Convert a systemd time span, such as `100ms`, to seconds."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)\s*([a-z]*)", text)
    if not match or match.group(2) not in _SECONDS_PER_UNIT:
        raise UsageError(f"Failed to parse timer value: {text}")
    return float(match.group(1)) * _SECONDS_PER_UNIT[match.group(2)]


async def journalctl(call: Invocation) -> None:
    """Simulate `journalctl -u UNIT [-n N] [-p LEVEL] [--since=@EPOCH] [-o short|cat|json]`."""
    value_options = "-u|--unit -n|--lines -o|--output --since --until -p|--priority --output-fields"
    options = call.parse_options(
        "--no-pager -q|--quiet -r -e -b -k -a|--all", value_options, INVALID_OPTION_TEMPLATE
    )
    output_format, level = options.get("-o") or "short", options.get("-p") or "debug"
    if output_format not in ("short", "cat", "json"):
        raise UsageError(f"Unknown output format '{output_format}'.")
    if level not in _PRIORITIES:
        raise UsageError(f"Unknown log level {level}")
    names = [name if "." in name else f"{name}.service" for name in options.get_all("-u")]
    lines = [line for line in call.host.journal if line.priority <= _PRIORITIES[level]]
    lines = [
        entry
        for entry in lines
        if any(fnmatchcase(entry.unit, pattern) for pattern in names or ["*"])
    ]
    if "-k" in options:
        lines = [line for line in lines if line.program == "kernel"]
    for option, keep_later in (("--since", True), ("--until", False)):
        if (text := options.get(option)) is not None:
            boundary = _parse_timestamp(call, text)
            lines = [line for line in lines if (line.timestamp >= boundary) == keep_later]
    if count := options.get("-n"):
        lines = lines[-int(count) :] if int(count) else []
    if call.user != "root" and not call.host.sudo:
        lines = []
    for line in reversed(lines) if "-r" in options else lines:
        prefix = f"{line.timestamp:%b %d %H:%M:%S} {call.host.name} {line.program}[{line.pid}]: "
        if output_format == "json":
            call.print_lines(_format_json_entry(call, line, options.get("--output-fields")))
        else:
            call.print_lines(line.message if output_format == "cat" else prefix + line.message)
    if not lines and output_format != "json" and "-q" not in options:
        call.print_lines("-- No entries --")


def _parse_timestamp(call: Invocation, text: str) -> datetime:
    """Parse a journalctl time argument: epoch seconds, a relative time or a UTC date."""
    if re.fullmatch(r"@\d+(\.\d+)?", text):
        return datetime.fromtimestamp(float(text[1:]), UTC)
    if (match := re.fullmatch(r"-(\d+) ?(\w+?)s?", text)) and match[2] in _SECONDS_PER_UNIT:
        return call.world.now(call.host) - timedelta(
            seconds=_SECONDS_PER_UNIT[match[2]] * int(match[1])
        )
    try:
        return datetime.strptime(text.removesuffix(" UTC"), "%Y-%m-%d %H:%M:%S").replace(tzinfo=UTC)
    except ValueError:
        raise UsageError(f"Failed to parse timestamp: {text}") from None


def _format_json_entry(call: Invocation, line: JournalEntry, output_fields: str | None) -> str:
    """Format a journal entry as one line of `journalctl -o json` output."""
    host, by_systemd = call.host, line.program == "systemd"
    invocation = call.world.seed.derive_hex("invocation", host.name, line.unit, digits=32)
    fields = {
        "__REALTIME_TIMESTAMP": str(int(line.timestamp.timestamp() * 1_000_000)),
        "_BOOT_ID": host.boot_id.replace("-", ""),
        "_MACHINE_ID": host.machine_id,
        "_HOSTNAME": host.name,
        "_TRANSPORT": "journal" if by_systemd else "stdout",
        "_PID": str(line.pid),
        "_SYSTEMD_UNIT": "init.scope" if by_systemd else line.unit,
        **({"UNIT": line.unit} if by_systemd else {}),
        "INVOCATION_ID" if by_systemd else "_SYSTEMD_INVOCATION_ID": invocation,
        "SYSLOG_IDENTIFIER": line.program,
        "PRIORITY": str(line.priority),
        "MESSAGE": line.message,
    }
    selected = {
        "__REALTIME_TIMESTAMP",
        "_BOOT_ID",
        *(output_fields.split(",") if output_fields else fields),
    }
    return json.dumps({key: value for key, value in fields.items() if key in selected})
