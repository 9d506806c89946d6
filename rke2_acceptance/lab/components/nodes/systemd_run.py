"""A simulation of systemd-run 255, which creates named one-shot services and timers."""

import re

from rke2_acceptance.lab.components.nodes.unit_changes import report_job_failure, wait_for_job
from rke2_acceptance.lab.model import transient_units
from rke2_acceptance.lab.model.jobs import TransientService
from rke2_acceptance.lab.tools.call import (
    UNRECOGNIZED_OPTION_TEMPLATE,
    Invocation,
    ParsedOptions,
    UsageError,
)

_SUPPORTED_PROPERTY_PATTERN = re.compile(
    r"(TimeoutStartSec|EnvironmentFile|AccuracySec|RemainAfterExit|RestartSec)=.*"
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
}


async def systemd_run(call: Invocation) -> int:
    """Simulate `systemd-run [-q] [--no-block] --unit=NAME [--on-active=T] [-p K=V…] -- ARGV…`."""
    flags = "-q|--quiet --no-block -G|--collect"
    value_options = "-u|--unit -p|--property|--timer-property --on-active"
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
    if "--no-block" in options or await wait_for_job(task) == 0:
        return 0
    return report_job_failure(call, service.name, "the control process exited with error code")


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
