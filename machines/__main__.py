"""`python -m machines`: the machines lab from the command line."""

from __future__ import annotations

import argparse
import os
import signal
import sys

from machines import acceptance, cgroups, dirs, faults, lab, network, tofu_verification, topology
from machines.build import build_layers, require_root
from machines.console import print_line
from machines.container import Container
from machines.errors import LabError
from machines.tofu_cases import CASES


def main(arguments: list[str] | None = None) -> int:
    """Run one command; its exit status: 0, 1 when the lab says no, 130 when interrupted."""
    options = _build_parser().parse_args(arguments)
    try:
        status: int = options.run(options)
    except LabError as reason:
        sys.stderr.write(f"machines: {reason}\n")
        return 1
    except KeyboardInterrupt:
        sys.stderr.write("machines: interrupted; `python -m machines down` leaves nothing behind\n")
        return 130
    return status


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m machines", description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="COMMAND")

    def add(name: str, summary: str) -> argparse.ArgumentParser:
        made = commands.add_parser(name, help=summary, description=summary)
        made.set_defaults(run=_HANDLERS[name])
        return made

    add("build", "make what the cache lacks: programs, image, RKE2 layer")
    add("up", "start the lab, or find it healthy").add_argument(
        "--phase", type=topology.Phase, choices=list(topology.Phase), default=topology.Phase.C
    )
    add("down", "stop the lab and leave nothing behind")
    add("status", "what runs, and what is wrong with it")
    add("faults", "the faults, and which are in force")
    add("break", "bring a fault about").add_argument("fault")
    add("mend", "undo a fault").add_argument("fault")
    accept = add("acceptance", "the suite against the lab: healthy, its drills, under each fault")
    accept.add_argument(
        "--fault",
        action="append",
        default=[],
        help="only this fault or plans, testinfra, seal, drills, workers, ceph, health; repeatable",
    )
    accept.add_argument("--keep", action="store_true", help="leave the lab up")
    plans = add("plans", "plans of the real OpenTofu, judged by the suite; needs no lab")
    plans.add_argument("--record", action="store_true", help="write the selftests' recordings")
    shell = add("shell", "a root shell in a machine")
    shell.add_argument("machine")
    execute = add("exec", "a command in a machine, as root")
    execute.add_argument("machine")
    execute.add_argument("command", nargs=argparse.REMAINDER)
    run = add("run", "a command on the controller: in its network namespace, as you are")
    run.add_argument("command", nargs=argparse.REMAINDER)
    return parser


def _handle_build(options: argparse.Namespace) -> int:
    del options
    with lab.lock_lab():
        layers = build_layers()
    print_line(f"built: {layers.image} and {layers.rke2}")
    return 0


def _handle_up(options: argparse.Namespace) -> int:
    with lab.lock_lab():
        lab.start_lab(options.phase)
    return 0


def _handle_down(options: argparse.Namespace) -> int:
    del options
    with lab.lock_lab():
        lab.stop_lab()
    print_line("the lab is down")
    return 0


def _handle_status(options: argparse.Namespace) -> int:
    del options
    require_root()
    facts = lab.LabState.load()
    for machine in topology.list_running_machines(facts.phase):
        container = Container(machine)
        state = f"pid {container.init_pid}" if container.is_running else "not running"
        print_line(f"{machine.name:16} {machine.address!s:12} {machine.kind:14} {state}")
    found = lab.check_lab_healthy(facts.phase)
    print_line(f"phase {facts.phase}, inventory {lab.get_inventory_path()}")
    print_line("\n".join(found) or "healthy")
    return 1 if found else 0


def _handle_faults(options: argparse.Namespace) -> int:
    del options
    for fault in faults.FAULTS:
        print_line(f"{'in force' if fault.is_active else '':9} {fault.name:22} {fault.summary}")
    return 0


def _handle_break(options: argparse.Namespace) -> int:
    with lab.lock_lab():
        faults.get_fault(options.fault).activate()
    return 0


def _handle_mend(options: argparse.Namespace) -> int:
    with lab.lock_lab():
        faults.get_fault(options.fault).deactivate()
    return 0


def _handle_acceptance(options: argparse.Namespace) -> int:
    with lab.lock_lab():
        return acceptance.run_acceptance(selected=options.fault, keep_lab=options.keep)


def _handle_plans(options: argparse.Namespace) -> int:
    with lab.lock_lab():
        layer, folder = build_layers().rke2, dirs.get_cache_dir() / "plans"
        tofu_verification.create_plans(folder, layer)
        wrong = tofu_verification.check_plan_verdicts(
            folder, layer, *(["--record"] if options.record else [])
        )
    print_line(
        "\n".join(wrong) or f"the right verdict on each of {len(CASES)} plans; they are in {folder}"
    )
    return 1 if wrong else 0


def _handle_shell(options: argparse.Namespace) -> int:
    return _replace_process(
        [
            *Container(topology.get_machine(options.machine)).build_nsenter_prefix(),
            "/bin/bash",
            "-l",
        ]
    )


def _handle_exec(options: argparse.Namespace) -> int:
    command = _parse_command(options.command)
    return _replace_process(
        [*Container(topology.get_machine(options.machine)).build_nsenter_prefix(), *command]
    )


def _handle_run(options: argparse.Namespace) -> int:
    require_root()
    command = [
        *network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE),
        *_parse_command(options.command),
    ]
    cgroups.join_cgroups("controller")
    return _replace_process(command)


def _parse_command(arguments: list[str]) -> list[str]:
    command = arguments[1:] if arguments[:1] == ["--"] else arguments
    if not command:
        raise LabError("name the command to run")
    return command


def _replace_process(argv: list[str]) -> int:
    require_root()
    os.execvp(argv[0], argv)  # noqa: S606 the command takes this process's place, streams and all


_HANDLERS = {
    "build": _handle_build,
    "up": _handle_up,
    "down": _handle_down,
    "status": _handle_status,
    "faults": _handle_faults,
    "break": _handle_break,
    "mend": _handle_mend,
    "acceptance": _handle_acceptance,
    "shell": _handle_shell,
    "exec": _handle_exec,
    "plans": _handle_plans,
    "run": _handle_run,
}


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
