"""Proves on a running machines lab that a drill's fault and undo do what they do in `sh -c`.

Each script only writes what it sees to a file in a temporary directory of one machine.
"""

import shlex
import sys

from machines import topology
from machines.container import Container
from rke2_acceptance.drills.step import Step, build_step_request, build_unit_cleanup_requests
from rke2_acceptance.drills.undo import Undo
from rke2_acceptance.drills.unit_command import RUNTIME_DIRECTORY
from rke2_acceptance.drills.units import check_no_leftover_units, parse_leftover_units
from selftests.components.world import wetopi

SCRIPTS = {
    "variable": 'name=value; echo "${name}/x $name" ${name}',
    "arguments": 'echo "$0 $# [$1]"; set -- first; echo $1',
    "process": "test \"$$\" = \"$(sh -c 'echo $PPID')\" && echo same; echo '$$ $$$$'",
    "home": 'echo "$HOME/x $USER"',
    "environment": "printenv HOME USER LOGNAME && echo ~",
    "specifiers": "echo %n %% %h 100%",
    "quotes": "printf '%s|' \"it's\" 'a \"b\"' 'back\\slash' é",
    "semicolon": "echo one; echo two \\;",
    "newline": "echo one # a comment\necho 'two\nthree'",
    "everything": "name='%n \"a\"'\nprintf '%s\\n' \"${name}\" '$$' \"[$1]\" 'it'\\''s'",
}
MACHINE = Container(topology.CONTROL_PLANES[0])
NODE = wetopi().control_planes[0]
RUN = "proof"
LIST_UNITS = "systemctl list-units --all --plain --no-legend 'rke2-undo-*' 'rke2-drill-*'"


def run(line):
    return MACHINE.check_output("bash", "-c", line)


def redirect(script, path):
    return f"exec >{path} && {script}"


def build_undo(name, command, after=3):
    return Undo(NODE, command, "", after, RUN, name, 30)


def wait_for(description, condition):
    """Wait until a shell condition is true on the machine."""
    if MACHINE.run(
        ["timeout", "25", "bash", "-c", f"until {condition}; do sleep 0.2; done"]
    ).returncode:
        sys.exit(f"timed out waiting until {description}:\n{run(LIST_UNITS)}")


def check_systemd_expands():
    """Yield a problem unless systemd itself changes a command, which this proof relies on."""
    script = shlex.quote("name=value; echo '${name} $$'")
    observed = run(f"systemd-run --quiet --pipe --wait -- /bin/sh -c {script}")
    print(f"without a file, '${{name}} $$' reaches the shell as {observed!r}")
    if observed != " $\n":
        yield "systemd no longer expands `${name}` and `$$`"


def report_reloaded_semicolon():
    """Print what becomes of a `;` after a reload, which depends on the version of systemd."""
    unit = f"rke2-undo-{RUN}-reloaded"
    run(f"systemd-run --quiet --unit={unit} --on-active=600s -- /bin/sh -c 'true; true'")
    run("systemctl daemon-reload")
    command = run(f"systemctl show --value -p ExecStart {unit}.service")
    run(f"systemctl stop {unit}.timer")
    print(f"without a file, a reload leaves 'true; true' as {command.split(' ; ')[1]}")


def check_scripts(directory):
    """Yield a problem for each script that behaves differently as a fault or as an undo."""
    for name, script in SCRIPTS.items():
        run(f"sudo -n /bin/sh -c {shlex.quote(redirect(script, f'{directory}/{name}'))}")
        argv = shlex.join(["/bin/sh", "-c", redirect(script, f"{directory}/{name}.fault")])
        run(build_step_request(Step(name, NODE, argv, 30), f"rke2-drill-{RUN}-{name}-1").command)
    undos = [
        build_undo(name, redirect(script, f"{directory}/{name}.undo"), after=600)
        for name, script in SCRIPTS.items()
    ]
    for undo in undos:
        run(undo.arm_request.command)
    if len(parse_leftover_units(run(LIST_UNITS))) != 3 * len(SCRIPTS):
        yield f"not every unit is listed:\n{run(LIST_UNITS)}"
    if (modes := set(run(f"stat -c %U:%a {RUNTIME_DIRECTORY}/rke2-*").split())) != {"root:600"}:
        yield f"the files' owners and modes are {modes}"
    # The timers must fire after the reload however busy the host is, so they are brought forward.
    for undo in undos:
        run(f"sed -i s/^OnStartupSec=.*/OnActiveSec=1s/ /run/systemd/transient/{undo.unit}.timer")
    run("systemctl daemon-reload")
    wait_for("the timers have undone everything", f'[ -z "$({LIST_UNITS})" ]')
    for name in SCRIPTS:
        expected = run(f"cat {directory}/{name}")
        for role in ("fault", "undo"):
            if (observed := run(f"cat {directory}/{name}.{role}")) != expected:
                yield f"the {role} `{name}` printed {observed!r}, expected {expected!r}"


def check_reloads_keep_the_deadline(directory):
    """Yield a problem if a reload moves a timer's deadline, and let a timer fire amid reloads."""
    undo = build_undo("pinned", "true", after=600)
    run(undo.arm_request.command)
    deadlines = set()
    for _ in range(2):
        run("systemctl daemon-reload")
        deadlines.add(run(f"systemctl show -p NextElapseUSecMonotonic {undo.unit}.timer"))
    is_waiting = run(f"systemctl show --value -p SubState {undo.unit}.timer").strip() == "waiting"
    if len(deadlines) > 1 or not is_waiting:
        yield f"a reload has moved the deadline: {deadlines}"
    run(undo.disarm_request.command)
    run(build_undo("fired", f"touch {directory}/fired").arm_request.command)
    wait_for("the timer fires amid reloads", f"systemctl daemon-reload; test -e {directory}/fired")
    wait_for("its units are gone", f'[ -z "$({LIST_UNITS})" ]')


def check_failed_undo():
    """Yield a problem unless the advice about a failed undo removes its units."""
    undo = build_undo("failing", "status=3; exit ${status}", after=1)
    run(undo.arm_request.command)
    wait_for("the undo has failed", f"systemctl is-failed --quiet {undo.unit}.service")
    findings = check_no_leftover_units(parse_leftover_units(run(LIST_UNITS)), NODE)
    if "the timer's undo failed" not in str(findings):
        yield f"the failure is not reported: {findings}"
    for line in (line for finding in findings for line in finding.hint.splitlines()):
        run(line.partition(f"on {NODE.name}: ")[2])
    if remaining := run(LIST_UNITS):
        yield f"these units remain after {findings}:\n{remaining}"


def check_files_are_removed():
    """Yield a problem if a file remains after the other checks, or after a timer is disarmed."""
    undo = build_undo("disarmed", "echo $1", after=600)
    run(undo.arm_request.command)
    run(undo.disarm_request.command)
    if remaining := run(f"find {RUNTIME_DIRECTORY} -name 'rke2-*-{RUN}-*'"):
        yield f"these files remain:\n{remaining}"


def main():
    directory = run("mktemp -d").strip()
    try:
        report_reloaded_semicolon()
        problems = [
            *check_systemd_expands(),
            *check_scripts(directory),
            *check_reloads_keep_the_deadline(directory),
            *check_failed_undo(),
            *check_files_are_removed(),
        ]
    finally:
        for request in build_unit_cleanup_requests(NODE, f"rke2-*-{RUN}-*", 30):
            MACHINE.run(["bash", "-c", request.command])
        MACHINE.run(["rm", "-r", directory])
    sys.exit("\n".join(problems) or None)


if __name__ == "__main__":
    main()
