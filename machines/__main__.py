"""The command line of the machines lab, `python -m machines`."""

import argparse
import os
import signal
import sys

from machines import (
    acceptance,
    dirs,
    faults,
    lab,
    network,
    releases,
    tarballs,
    tofu_verification,
    topology,
)
from machines.build import build_layers, require_root
from machines.cilium.directory import get_cilium_dir
from machines.console import print_line
from machines.container import Container
from machines.errors import LabError
from machines.stages import Stage
from machines.tofu_cases import CASES


def main(arguments: list[str] | None = None) -> int:
    """Run one command and return 0, or 1 after a lab error, or 130 when interrupted."""
    options = _build_parser().parse_args(arguments)
    try:
        if options.run in {_handle_build, _handle_up, _handle_acceptance}:
            # A wrong directory must not cost the lab that is running.
            tarballs.list_tarballs()
            get_cilium_dir()
        status: int = options.run(options)
    except LabError as error:
        sys.stderr.write(f"machines: {error}\n")
        return 1
    except KeyboardInterrupt:
        sys.stderr.write("machines: interrupted; run `python -m machines down` to clean up\n")
        return 130
    return status


def _build_parser() -> argparse.ArgumentParser:
    """Build the argument parser of `python -m machines`, with all its subcommands."""
    parser = argparse.ArgumentParser(prog="python -m machines", description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="COMMAND")

    def add(name: str, summary: str, *aliases: str) -> argparse.ArgumentParser:
        subparser = commands.add_parser(name, aliases=aliases, help=summary, description=summary)
        subparser.set_defaults(run=_HANDLERS[name])
        return subparser

    add("build", "build the programs, images and layers that are not cached yet")
    up = add("up", "start the lab unless it is already running and healthy")
    mode = up.add_mutually_exclusive_group()
    mode.add_argument(
        "--phase", type=topology.Phase, choices=list(topology.Phase), default=topology.Phase.C
    )
    mode.add_argument("--pods", action="store_true", help="start six nodes that really run pods")
    add("down", "stop the lab and remove its state")
    add("status", "show the machines and any problems")
    add("faults", "list the faults and show which are active")
    add("break", "inject a fault").add_argument("fault")
    add("undo", "undo a fault", "mend").add_argument("fault")
    accept = add("acceptance", "test the suite on the healthy lab, with drills and with faults")
    accept.add_argument(
        "--fault",
        action="append",
        default=[],
        help=f"run only this fault or stage ({', '.join(Stage)}); repeatable",
    )
    accept.add_argument("--keep", action="store_true", help="leave the lab running")
    plans = add("plans", "check the suite's verdicts on real OpenTofu plans; needs no lab")
    plans.add_argument("--record", action="store_true", help="write the selftests' recordings")
    shell = add("shell", "open a root shell in a machine")
    shell.add_argument("machine")
    execute = add("exec", "run a command in a machine as root")
    execute.add_argument("machine")
    execute.add_argument("command", nargs=argparse.REMAINDER)
    run = add("run", "run a command in the workstation's network namespace")
    run.add_argument("command", nargs=argparse.REMAINDER)
    return parser


def _handle_build(options: argparse.Namespace) -> int:
    """Build the lab's layers for both of its modes unless they are cached, and return 0."""
    del options
    with lab.lock_lab():
        for real_pods in (False, True):
            print_line(f"built: {build_layers(real_pods=real_pods).lowerdir}")
    return 0


def _handle_up(options: argparse.Namespace) -> int:
    """Start the lab at the runbook phase given by `--phase` or with real pods, and return 0."""
    with lab.lock_lab():
        lab.start_lab(topology.Phase.D if options.pods else options.phase, real_pods=options.pods)
    return 0


def _handle_down(options: argparse.Namespace) -> int:
    """Stop the lab, remove its state, and return 0."""
    del options
    with lab.lock_lab():
        lab.stop_lab()
    print_line("the lab is down")
    return 0


def _handle_status(options: argparse.Namespace) -> int:
    """Print the state of each machine and any problems, and return 1 if there are any."""
    del options
    require_root()
    lab_state = lab.LabState.load()
    for machine in topology.list_running_machines(lab_state.phase):
        container = Container(machine)
        state = f"pid {container.init_pid}" if container.is_running else "not running"
        print_line(f"{machine.name:16} {machine.address!s:12} {machine.kind:14} {state}")
    problems = lab.check_lab_healthy(lab_state.phase)
    print_line(f"phase {lab_state.phase}, inventory {lab.get_inventory_path()}")
    print_line("\n".join(problems) or "healthy")
    return 1 if problems else 0


def _handle_faults(options: argparse.Namespace) -> int:
    """Print all faults that can be injected, mark the active ones, and return 0."""
    del options
    for fault in faults.FAULTS_OF_BOTH_MODES:
        print_line(f"{'active' if fault.is_active else '':9} {fault.name:22} {fault.summary}")
    return 0


def _handle_break(options: argparse.Namespace) -> int:
    """Inject the fault that is named on the command line, and return 0."""
    with lab.lock_lab():
        faults.get_fault(options.fault).activate()
    return 0


def _handle_undo(options: argparse.Namespace) -> int:
    """Undo the injected fault that is named on the command line, and return 0."""
    with lab.lock_lab():
        faults.get_fault(options.fault).deactivate()
    return 0


def _handle_acceptance(options: argparse.Namespace) -> int:
    """Test the suite against the healthy and the faulty lab, and return the exit status."""
    if Stage.UPGRADE in options.fault:
        # The target of this stage is compiled from the sources of the runbook's version.
        os.environ[releases.VERSION_VARIABLE] = topology.RKE2_VERSION
    with lab.lock_lab():
        return acceptance.run_acceptance(selected=options.fault, keep_lab=options.keep)


def _handle_plans(options: argparse.Namespace) -> int:
    """Create the sample OpenTofu plans, and return 1 if the suite misjudges any of them."""
    with lab.lock_lab():
        layer, directory = build_layers().rke2, dirs.get_cache_dir() / "plans"
        tofu_verification.create_plans(directory, layer)
        problems = tofu_verification.check_plan_verdicts(
            directory, layer, *(["--record"] if options.record else [])
        )
    print_line(
        "\n".join(problems)
        or f"all {len(CASES)} plans got the expected verdict; they are in {directory}"
    )
    return 1 if problems else 0


def _handle_shell(options: argparse.Namespace) -> int:
    """Replace this process with a login shell inside the named machine."""
    return _replace_process(
        [
            *Container(topology.get_machine(options.machine)).build_nsenter_prefix(),
            "/bin/bash",
            "-l",
        ]
    )


def _handle_exec(options: argparse.Namespace) -> int:
    """Replace this process with the given command, run inside the named machine."""
    command = _parse_command(options.command)
    return _replace_process(
        [*Container(topology.get_machine(options.machine)).build_nsenter_prefix(), *command]
    )


def _handle_run(options: argparse.Namespace) -> int:
    """Replace this process with the given command, run in the workstation's network."""
    require_root()
    return _replace_process([*network.build_workstation_prefix(), *_parse_command(options.command)])


def _parse_command(arguments: list[str]) -> list[str]:
    """Return the command to run, without a leading `--`."""
    command = arguments[1:] if arguments[:1] == ["--"] else arguments
    if not command:
        raise LabError("no command was given")
    return command


def _replace_process(argv: list[str]) -> int:
    """Replace this process with the command, which requires root."""
    require_root()
    os.execvp(argv[0], argv)  # noqa: S606 the command must inherit this process's streams


_HANDLERS = {
    "build": _handle_build,
    "up": _handle_up,
    "down": _handle_down,
    "status": _handle_status,
    "faults": _handle_faults,
    "break": _handle_break,
    "undo": _handle_undo,
    "acceptance": _handle_acceptance,
    "shell": _handle_shell,
    "exec": _handle_exec,
    "plans": _handle_plans,
    "run": _handle_run,
}


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
