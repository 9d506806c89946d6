"""A simulation of systemctl 255 (Ubuntu 24.04).

Verbs that change units are in `unit_changes`.
"""

import re
from fnmatch import fnmatchcase

from rke2_acceptance.lab.components.nodes.drop_ins import list_drop_in_paths
from rke2_acceptance.lab.components.nodes.unit_changes import MUTATING_VERBS, change_units
from rke2_acceptance.lab.components.program_helpers import format_table
from rke2_acceptance.lab.components.workers.power import reboot_host
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.host import Host, SystemdUnit
from rke2_acceptance.lab.tools.call import (
    UNRECOGNIZED_OPTION_TEMPLATE,
    Invocation,
    ParsedOptions,
    UsageError,
)

_ACTIVE_STATES = frozenset({"active", "reloading"})
_RKE2_UNITS = frozenset({"rke2-server.service", "rke2-agent.service"})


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
    if verb == "reboot":
        return reboot_host(call)
    if verb in MUTATING_VERBS:
        return await change_units(call, verb, names, options)
    if verb == "list-units":
        _print_unit_list(call, arguments or ["*"], options)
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
