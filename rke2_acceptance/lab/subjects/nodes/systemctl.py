"""systemctl 255 (Ubuntu 24.04): what it tells of units; what it changes is in `unit_changes`."""

import re
from fnmatch import fnmatchcase

from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.host import Unit
from rke2_acceptance.lab.subjects.imitation import aligned
from rke2_acceptance.lab.subjects.nodes.drop_ins import drop_ins
from rke2_acceptance.lab.subjects.nodes.unit_changes import CHANGES, change
from rke2_acceptance.lab.subjects.workers.power import restart
from rke2_acceptance.lab.tools.call import UNRECOGNIZED, Call, Options, UsageError

_ACTIVE = frozenset({"active", "reloading"})
_SERVERS = frozenset({"rke2-server.service", "rke2-agent.service"})


async def systemctl(call: Call) -> int:
    """`systemctl [OPTIONS] VERB UNITS…`."""
    options = call.options(
        "--no-pager -q|--quiet --now --value -l|--full --no-legend --plain -a|--all --failed "
        "--no-block",
        "-p|--property -s|--signal --kill-whom|--kill-who -n|--lines -t|--type --state",
        UNRECOGNIZED,
    )
    verb, *words = options.rest or ["list-units"]
    names = [word if re.search(r"[.*?\[]", word) else f"{word}.service" for word in words]
    units = [call.host.units.get(name) or _absent(name) for name in names]
    if verb == "reboot":
        return restart(call)
    if verb in CHANGES:
        return await change(call, verb, names, options)
    if verb == "list-units":
        _list(call, words or ["*"], options)
    elif verb == "show":
        call.write("\n".join(_shown(call, unit, options) for unit in units))
    elif verb in ("is-active", "is-failed", "is-enabled"):
        return min((_is(call, verb, unit, options) for unit in units), default=1)
    elif verb in ("status", "cat"):
        for unit in units:
            (_status if verb == "status" else _cat)(call, unit)
    else:
        raise UsageError(f"Unknown command verb '{verb}'.")
    return call.rc


def _absent(name: str) -> Unit:
    return Unit(name, name, file_state="", load="not-found").stopped()


def _shown(call: Call, unit: Unit, options: Options) -> str:
    """In the manager's order, not in the order asked for."""
    name = unit.name
    invocation = call.world.seed.hex("invocation", call.host.name, name, digits=32)
    values = {
        "Type": "oneshot" if unit.transient else "notify",
        "Restart": "always" if name in _SERVERS else "no",
        "Result": unit.result,
        "NRestarts": str(unit.restarts),
        "ExecMainStartTimestamp": _since(unit),
        "ExecMainPID": str(unit.pid),
        "ExecMainStatus": str(unit.status),
        "MainPID": str(unit.pid),
        "Id": name,
        "Names": name,
        "Description": unit.description,
        "LoadState": "masked" if unit.masked else unit.load,
        "ActiveState": unit.active,
        "SubState": unit.sub,
        "FragmentPath": _fragment(unit),
        "DropInPaths": " ".join(drop_ins(call.host, name)),
        "UnitFileState": "masked" if unit.masked else unit.file_state,
        "Job": "471" if unit.sub == "start" else "",
        "KillMode": "process" if name in _SERVERS else "control-group",
        "InvocationID": invocation if unit.started else "",
    }
    chosen = {key for flag, keys in options.given if flag == "-p" for key in keys.split(",")}
    for unknown in chosen - values.keys():
        call.mystery(f"systemctl property {unknown}")
    form = "{1}\n" if "--value" in options else "{0}={1}\n"
    return "".join(form.format(key, values[key]) for key in values if not chosen or key in chosen)


def _since(unit: Unit) -> str:
    return f"{unit.started:%a %Y-%m-%d %H:%M:%S UTC}" if unit.started else ""


def _fragment(unit: Unit) -> str:
    if unit.load == "not-found":
        return ""
    if unit.masked:
        return f"/etc/systemd/system/{unit.name}"
    if unit.transient:
        return f"/run/systemd/transient/{unit.name}"
    folder = "/usr/local/lib" if unit.name in _SERVERS else "/usr/lib"
    return f"{folder}/systemd/system/{unit.name}"


def _is(call: Call, verb: str, unit: Unit, options: Options) -> int:
    file_state = "masked" if unit.masked else unit.file_state or unit.load
    state, wanted, otherwise = {
        "is-active": (unit.active, _ACTIVE, 3),
        "is-failed": (unit.active, {"failed"}, 1),
        "is-enabled": (file_state, {"enabled", "static", "transient"}, 1),
    }[verb]
    if "-q" not in options:
        call.say(state)
    return 0 if state in wanted else 4 if unit.load == "not-found" else otherwise


def _status(call: Call, unit: Unit) -> None:
    if unit.load == "not-found":
        call.fail(f"Unit {unit.name} could not be found.", 4)
        return
    dot = {"active": "●", "failed": "\N{MULTIPLICATION SIGN}"}.get(unit.active, "○")
    detail = {"active": unit.sub, "inactive": "dead"}.get(unit.active, f"Result: {unit.result}")
    since = f" since {_since(unit)}" if unit.started else ""
    call.say(f"{dot} {unit.name} - {unit.description}")
    call.say(f"     Loaded: loaded ({_fragment(unit)}; {unit.file_state}; preset: enabled)")
    call.say(f"     Active: {unit.active} ({detail}){since}")
    if unit.pid:
        call.say(f"   Main PID: {unit.pid}")
    call.rc = call.rc or (0 if unit.active in _ACTIVE else 3)


def _list(call: Call, patterns: list[str], options: Options) -> None:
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
    call.say(*(margin + line for line in aligned(rows)))


def _cat(call: Call, unit: Unit) -> None:
    if unit.masked:
        call.say(f"# Unit {unit.name} is masked.")
        return
    paths = _fragment(unit), *drop_ins(call.host, unit.name)
    try:
        call.write("\n".join(f"# {path}\n{call.read(path).decode()}" for path in paths))
    except FileError:
        call.fail(f"No files found for {unit.name}.")
