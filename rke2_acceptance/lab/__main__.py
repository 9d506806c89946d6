"""Run the embedded lab, write its inventory, or list the faults that it can simulate."""

import asyncio
import json
import logging
import os
import shlex
import signal
import sys
import textwrap
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from rke2_acceptance.cluster.inventory.loader import InventoryError, load_inventory
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.messages.text import format_count, quote_argument
from rke2_acceptance.common.workstation.examples import find_lab_inventory, find_scenario
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.lab.arguments import USAGE_EXIT_CODE, build_parser
from rke2_acceptance.lab.components.rolls.registry import CONTROL_LINES
from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.model.layout import Machine
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import Lab, LabSettings, parse_rtt_seconds
from rke2_acceptance.lab.ssh.client_files import KUBECONFIG_FILE, SSH_CONFIG_FILE
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeProgress, NodeStatus, Roll

_CONTROL_TIMEOUT_SECONDS = 20.0
_CLOSED_SOCKET_WARNING = "socket.send() raised exception."


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the requested subcommand and return the exit status."""
    parser = build_parser()
    options = parser.parse_args(arguments)
    if options.command == "faults":
        return _print_faults(options.word or "")
    if options.word:
        parser.error(f"unrecognized arguments: {options.word}")
    try:
        scenarios = tuple(load_scenario(find_scenario(path)) for path in options.scenario)
        phase = Phase.from_name(options.phase) if options.phase else None
        rtt = parse_rtt_seconds(options.rtt)
        cluster = (
            load_inventory(find_lab_inventory(options.lab_inventory))
            if options.lab_inventory
            else None
        )
        nodes = 6 if options.nodes is None else options.nodes
        lab = Lab(LabSettings(Path(options.reports), scenarios, nodes, phase, rtt, cluster))
    except (OSError, ValueError, InventoryError) as error:
        message = str(error)
        if isinstance(error, OSError) and error.filename:
            message = f"{error.filename}: {error.strerror}"
        print(f"lab: {message}", file=sys.stderr)
        return USAGE_EXIT_CODE
    lab.share_log_holder()
    # asyncio warns about each reply to a client that has exited, which is how runs normally end.
    logging.getLogger("asyncio").addFilter(lambda record: record.msg != _CLOSED_SOCKET_WARNING)
    if options.command == "describe":
        inventory = lab.write_inventory_only()
        _send_to_parent(inventory=str(inventory.resolve()), notes=lab.list_notes(inventory))
    elif options.command == "serve":
        asyncio.run(_serve_as_child_process(lab))
    else:
        asyncio.run(_run_in_foreground(lab, control=options.control))
    return 0


def _print_faults(word: str) -> int:
    """Print the faults by group, or only a group or the names with this word. Return the status."""
    groups: dict[str, list[str]] = {}
    for name, fault in sorted(FAULTS.items()):
        entries = groups.setdefault(fault.group, [])
        if word == fault.group or word in name:
            entries.append(f"{name}: {fault.parameter_usage}\n    {fault.summary}")
    index = f"The groups are {', '.join(sorted(groups))}."
    if not any(groups.values()):
        print(f"lab: no group or fault matches {quote_argument(word)}. {index}", file=sys.stderr)
        return USAGE_EXIT_CODE
    for group, entries in sorted(groups.items()):
        if entries:
            print(f"[{group}] {format_count(len(entries), 'fault')}", *entries, "", sep="\n")
    if not word:
        print(textwrap.fill(index, 80))
        print(f"To list one group, add its name, as in `{COMMAND_NAME} lab faults etcd`.")
    return 0


def _send_to_parent(**message: object) -> None:
    """Write a message to the parent process as one line of JSON on stdout."""
    sys.stdout.write(json.dumps(message) + "\n")
    sys.stdout.flush()


async def _serve_as_child_process(lab: Lab) -> None:
    """Start the lab, report its address, and handle control messages until stdin closes."""
    inventory = await lab.start()
    # pytest handles Ctrl-C and decides when the lab stops.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    control_task = asyncio.create_task(_handle_control_messages(lab))
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, control_task.cancel)
    _send_to_parent(
        inventory=str(inventory.resolve()),
        port=lab.port,
        notes=lab.list_notes(inventory),
        healthy=[scenario.is_healthy for scenario in lab.settings.scenarios],
    )
    await asyncio.wait({control_task})
    await lab.stop()
    for warning in lab.list_warnings():
        _send_to_parent(warning=warning)


async def _handle_control_messages(lab: Lab) -> None:
    """Act on each control line on stdin, and report the result."""
    # Some kinds of stdin cannot be polled, so read it in a thread that is never joined.
    loop, thread = asyncio.get_running_loop(), ThreadPoolExecutor(1)
    while line := await loop.run_in_executor(thread, sys.stdin.buffer.readline):
        before = lab.read_applied_phase()
        # The parent must be told about any error.
        try:
            await _apply_control_message(lab, json.loads(line))
        except Exception as error:
            _send_to_parent(ok=False, error=f"{type(error).__name__}: {error}")
        else:
            has_moved = lab.read_applied_phase() is not before
            _send_to_parent(ok=True, **{"left_phase": before.value} if has_moved else {})


async def _apply_control_message(lab: Lab, message: dict[str, Any]) -> None:
    """Inject a scenario, apply a phase, prepare a step of a roll, or act as the operator."""
    if "scenario" in message:
        lab.apply_scenario(load_scenario(find_scenario(message["scenario"])))
    elif "apply" in message:
        # Health checks need a complete cluster. That phase is not saved, so a rehearsal in the same
        # reports directory can continue.
        phase = str(message["apply"])
        checks = phase == "checks"
        # The lab has nothing to apply for a phase that a user has declared.
        if checks or phase.lower() in {known.value for known in Phase}:
            lab.apply_phase(Phase.G if checks else Phase.from_name(phase), persist=not checks)
    elif "step" in message:
        roll, step = _parse_roll(message["roll"]), message["step"]
        await lab.start_roll_step(step, roll, message["node"], authorized=message["authorized"])
    elif key := next((key for key in message if key in CONTROL_LINES), None):
        task = lab.world.timeline.start_task(_run_control_line(lab, key, message))
        timeout = _CONTROL_TIMEOUT_SECONDS + message.get("extra-seconds", 0)
        if not (await asyncio.wait({task}, timeout=timeout))[0]:
            raise TimeoutError(f"`{key}` is still running after {timeout:.0f} s")
        task.result()
    else:
        raise ValueError(f"expected one of the keys scenario, apply, {', '.join(CONTROL_LINES)}")


async def _run_control_line(lab: Lab, key: str, message: dict[str, Any]) -> None:
    """Run the handlers of a control line."""
    for handle in CONTROL_LINES[key]:
        await handle(lab.world, message)


def _parse_roll(summary: dict[str, Any]) -> Roll:
    """Return the roll that `LabProcess.start_roll_step` has described. It has no events."""
    nodes = {name: NodeProgress(NodeStatus(status)) for name, status in summary["nodes"].items()}
    fields: dict[str, Any] = summary | {"kind": RollKind(summary["kind"]), "nodes": nodes}
    return Roll(**fields)


def _format_ssh_command(lab: Lab, machine: Machine, ssh_config: Path) -> str:
    """Return an ssh command for the machine. Those of the default lab need no configuration."""
    if lab.settings.cluster:
        return f"ssh -F {shlex.quote(str(ssh_config))} {machine.name}"
    options = (
        f"-F none -i {lab.run_directory}/id_ed25519 -o IdentitiesOnly=yes -o "
        f"StrictHostKeyChecking=yes -o UserKnownHostsFile={lab.run_directory}/known_hosts"
    )
    jump = f"{options} -p {lab.port} ubuntu@127.0.0.1"
    if machine is lab.layout.bastion:
        return f"ssh {jump}"
    return f'ssh {options} -o ProxyCommand="ssh -W %h:%p {jump}" ubuntu@{machine.address}'


async def _run_in_foreground(lab: Lab, *, control: bool) -> None:
    """Start the lab, print how to connect with OpenSSH, and run until Ctrl-C."""
    lab.apply_phase(Phase.C)
    stop = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    inventory = await lab.start()
    state = f"applied up to phase {lab.world.phase.value}"
    state = state if lab.layout.has(Part.RUNBOOK_SITE) else "running"
    print(f"lab: {len(lab.layout.nodes)} nodes, {state}")
    for note in lab.list_notes(inventory):
        print(note)
    for scenario in lab.settings.scenarios:
        print(f"scenario: {scenario.name} (faults: {', '.join(scenario.fault_names) or 'none'})")
    ssh_config = (lab.run_directory / SSH_CONFIG_FILE).resolve()
    for machine in filter(None, (lab.layout.bastion, *lab.layout.nodes)):
        print(f"{machine.name}:\n  {_format_ssh_command(lab, machine, ssh_config)}")
    print(f"ssh_config: {ssh_config}")
    print(f"kubeconfig: {(lab.run_directory / KUBECONFIG_FILE).resolve()}")
    print(f"every command is logged in {(lab.run_directory / 'commands.jsonl').resolve()}")
    print(f"inventory: {inventory.resolve()}\nPress Ctrl-C to stop the lab.", flush=True)
    tasks = [asyncio.create_task(_handle_control_messages(lab))] if control else []
    await stop.wait()
    for task in tasks:
        task.cancel()
    await lab.stop()
    print("", *lab.list_warnings(), "lab: ended", sep="\n")


if __name__ == "__main__":
    try:
        status = main()
        sys.stdout.flush()
    except BrokenPipeError:
        # `rke2-acceptance lab faults | head` is not an error.
        status = 0
    # Threads that are still reading or importing must not delay the exit.
    os._exit(status)
