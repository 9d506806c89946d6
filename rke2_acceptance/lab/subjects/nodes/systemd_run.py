"""systemd-run 255: one-shot services and timers under a name of the caller's choice."""

import re

from rke2_acceptance.lab.model import transient
from rke2_acceptance.lab.model.jobs import Service
from rke2_acceptance.lab.subjects.nodes.unit_changes import job_failed, result_of
from rke2_acceptance.lab.tools.call import UNRECOGNIZED, Call, Options, UsageError

_PROPERTY = re.compile(
    r"(TimeoutStartSec|EnvironmentFile|AccuracySec|RemainAfterExit|RestartSec)=.*"
    r"|Type=oneshot|Restart=(no|on-failure)|Standard(Output|Error)=append:/.*"
)
_UNITS = {"": 1.0, "s": 1.0, "sec": 1.0, "ms": 0.001, "m": 60.0, "min": 60.0, "h": 3600.0}


async def systemd_run(call: Call) -> int:
    """`systemd-run [--quiet] [--no-block] --unit=NAME [--on-active=T] [-p K=V…] -- ARGV…`."""
    flags = "-q|--quiet --no-block -G|--collect"
    valued = "-u|--unit -p|--property|--timer-property --on-active"
    options = call.options(flags, valued, UNRECOGNIZED, stop_at_first=True)
    if not options.rest:
        raise UsageError("Command line to execute required.")
    name = (options.get("-u") or "run-u71").removesuffix(".service")
    kinds = ["service", "timer"] if "--on-active" in options else ["service"]
    failed = "Failed to start transient {} unit: {}.".format
    if call.user != "root":
        return call.fail(failed(kinds[-1], "Interactive authentication required"))
    if (path := call.shell.find(options.rest[0])) is None:
        return call.fail(f"Failed to find executable {options.rest[0]}: No such file or directory")
    service = _service(call, options, f"{name}.service", path)
    for kind in kinds:
        if (unit := f"{name}.{kind}") in call.host.units:
            return call.fail(failed(kind, f"Unit {unit} was already loaded or has a fragment file"))
    if "--on-active" in options:
        transient.arm(call.world, call.host, service, _seconds(options.values["--on-active"]))
        if "-q" not in options:
            call.complain(f"Running timer as unit: {name}.timer")
            call.complain(f"Will run service as unit: {service.name}")
        return 0
    task = transient.start(call.world, call.host, service)
    if "-q" not in options:
        call.complain(f"Running as unit: {service.name}")
    if "--no-block" in options or await result_of(task) == 0:
        return 0
    return job_failed(call, service.name, "the control process exited with error code")


def _service(call: Call, options: Options, name: str, path: str) -> Service:
    given = {"StandardOutput": "", "StandardError": "", "RestartSec": "100ms"}
    for setting in (value for flag, value in options.given if flag == "-p"):
        if not _PROPERTY.fullmatch(setting):
            call.mystery(f"systemd-run property {setting}")
        key, _, value = setting.partition("=")
        given[key] = value.removeprefix("append:")
    return Service(
        name,
        (path, *options.rest[1:]),
        remains=given.get("RemainAfterExit") in ("yes", "true", "1"),
        outputs=(given["StandardOutput"], given["StandardError"]),
        again=_seconds(given["RestartSec"]) if given.get("Restart") == "on-failure" else None,
    )


def _seconds(text: str) -> float:
    match = re.fullmatch(r"(\d+(?:\.\d+)?)\s*([a-z]*)", text)
    if not match or match.group(2) not in _UNITS:
        raise UsageError(f"Failed to parse timer value: {text}")
    return float(match.group(1)) * _UNITS[match.group(2)]
