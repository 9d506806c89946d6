"""Tests `preflight` on machines without RKE2, whose firewalls block one path at a time."""

import re
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from machines import dirs, lab, network, topology, units
from machines.commands import format_tail, run_command
from machines.console import print_line
from machines.container import Container
from machines.suite import UnexpectedResultError, find_json_object
lazy from machines.steps import Step
lazy from machines.topology import Machine

_PATH_CODES: Final = ("preflight.port-blocked", "preflight.mtu", "preflight.path-unknown")
_SETTLE_SECONDS: Final = 60
_TABLE: Final = ("inet", "preflight_fault")
_SERVER: Final = topology.CONTROL_PLANES[1]
_SENDER: Final = topology.WORKERS[0]
_RECEIVER: Final = topology.WORKERS[1]
_NODE_ADDRESSES: Final = ", ".join(str(machine.address) for machine in topology.NODES)
IMAGE_ARCHIVE: Final = "/var/lib/rancher/rke2/agent/images/lab.tar"
_HIDE_INSTALLATION: Final = f"""
install -D /dev/null {IMAGE_ARCHIVE}
for unit in /{units.UNIT_DIR}/rke2-server.service /{units.UNIT_DIR}/rke2-agent.service; do
    mv "$unit" "$unit.hidden"
done
systemctl daemon-reload
"""
_RESTORE_INSTALLATION: Final = f"""
rm {IMAGE_ARCHIVE}
rmdir --parents --ignore-fail-on-non-empty "$(dirname {IMAGE_ARCHIVE})"
for unit in /{units.UNIT_DIR}/*.hidden; do
    mv "$unit" "${{unit%.hidden}}"
done
systemctl daemon-reload
"""
# Any login writes the journal and the message of the day, and sudo creates its own directories.
_LIST_STATE: Final = """
find / /run /tmp /dev/shm -xdev \\( -path /usr -o -path /var/log/journal -o -path /run/systemd \
    -o -path /run/motd.dynamic -o -path /run/sudo -o -path /var/lib/sudo \\) -prune -o -print
ps -e -o args=
nft --stateless list ruleset
ip rule
ip route
"""


@dataclass(frozen=True, slots=True)
class _Fault:
    """A rule in one machine's firewall, and the code and the phrases of the card that it causes."""

    name: str
    machine: Machine
    rule: str
    code: str
    phrases: tuple[str, ...]


_FAULTS: Final = (
    _Fault(
        "etcd-port-dropped",
        _SERVER,
        "tcp dport 2379 drop",
        "preflight.port-blocked",
        ("TCP 2379 (etcd's clients)", f"to {_SERVER.name}"),
    ),
    _Fault(
        "tunnel-rejected-one-way",
        _RECEIVER,
        f"ip saddr {_SENDER.address} udp dport 8472 reject",
        "preflight.port-blocked",
        ("UDP 8472", f"from {_SENDER.name} to {_RECEIVER.name}"),
    ),
    # Only packets from other nodes are dropped, since SSH would hang too.
    _Fault(
        "silent-mtu",
        _RECEIVER,
        f"ip saddr {{ {_NODE_ADDRESSES} }} meta length > 1400 drop",
        "preflight.mtu",
        ("1500 bytes are lost", f"to {_RECEIVER.name}"),
    ),
)


def verify_preflight(directory: Path, step: Step) -> None:
    """Run `preflight` on the bare machines, and then under each fault."""
    dirs.make_private_dir(directory)
    with step("machines without RKE2"):
        lab.start_lab(topology.Phase.ZERO)
    with step("preflight: it is aimed at no host outside the lab"), _hide_installation():
        _require_no_outside_host(directory)
        _verify_runs(directory, step)


def _verify_runs(directory: Path, step: Step) -> None:
    """Run the command without a fault, and then with each."""
    with step("preflight: the bare machines exit 0, and nothing on them changes"):
        document = _run_preflight(directory, "bare")
        if document["exit_code"] or _list_cards(document):
            raise UnexpectedResultError(f"expected no obstacle: {document['findings']}")
    for fault in _FAULTS:
        with step(f"preflight: {fault.name} gives one card, and nothing changes"):
            with _apply(fault):
                cards = _list_cards(_run_preflight(directory, fault.name))
            is_expected = [card["code"] for card in cards] == [fault.code]
            if not is_expected or not all(text in cards[0]["message"] for text in fault.phrases):
                raise UnexpectedResultError(f"expected one {fault.code} {fault.phrases}: {cards}")
            print_line(f"  {cards[0]['level']} {cards[0]['message']}")


@contextmanager
def _hide_installation() -> Iterator[None]:
    """Move RKE2's units, which the lab's image has, aside, and give each node an image archive.

    With an archive, `preflight` contacts no registry.
    """
    containers = [Container(machine) for machine in topology.NODES]
    for container in containers:
        container.check_output("sh", "-ec", _HIDE_INSTALLATION)
    try:
        yield
    finally:
        for container in containers:
            container.check_output("sh", "-ec", _RESTORE_INSTALLATION)


def _require_no_outside_host(directory: Path) -> None:
    """Raise if a node lacks its archive, or if the plan has a URL that is not a placeholder."""
    for machine in topology.NODES:
        Container(machine).check_output("test", "-f", IMAGE_ARCHIVE)
    plan = _run_command(directory / "plan", "--plan")
    if plan.returncode:
        raise UnexpectedResultError(f"--plan failed:\n{format_tail(plan.stdout + plan.stderr)}")
    if urls := list_literal_urls(plan.stdout):
        raise UnexpectedResultError(f"the plan names hosts that may be outside the lab: {urls}")


def list_literal_urls(plan: str) -> list[str]:
    """Return the URLs of a plan, except those with a placeholder such as `<registry>`."""
    return re.findall(r"https?://[\w\[][^\s'\"]*", plan)


def _list_cards(document: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the findings, except the warnings about the hosts, which share this host's kernel."""
    findings = document["findings"]
    return [item for item in findings if item["level"] != "WARN" or item["code"] in _PATH_CODES]


@contextmanager
def _apply(fault: _Fault) -> Iterator[None]:
    """Add the fault's rule to its machine's firewall for the duration of the block."""
    container = Container(fault.machine)
    chain = f"chain input {{ type filter hook input priority 0; {fault.rule}; }}"
    container.check_output("nft", f"table {' '.join(_TABLE)} {{ {chain}; }}")
    try:
        yield
    finally:
        container.check_output("nft", "delete", "table", *_TABLE)


def _run_preflight(directory: Path, name: str) -> dict[str, Any]:
    """Return the JSON of a run, and require that it leaves no file, process or rule behind."""
    before = _read_state()
    result = _run_command(directory / name, "--format=json")
    if not result.stdout.startswith("{"):
        raise UnexpectedResultError(f"exit {result.returncode}:\n{format_tail(result.stderr)}")
    for machine in topology.NODES:
        _require_nothing_new(machine, before[machine])
    return find_json_object(result.stdout) | {"exit_code": result.returncode}


def _run_command(reports: Path, option: str) -> subprocess.CompletedProcess[str]:
    """Run `preflight` on the workstation, and save its output beside the reports directory."""
    result = run_command(
        [
            *network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE),
            *(str(Path(sys.executable).with_name("rke2-acceptance")), "preflight"),
            *(f"--inventory={lab.get_inventory_path()}", f"--reports={reports}"),
            # Later releases refuse cgroup v1, which this host's kernel may have.
            *(f"--to={topology.PREBUILT_VERSION}", option),
        ],
        cwd=dirs.PROJECT_ROOT,
        timeout=600.0,
        check=False,
    )
    reports.with_suffix(".txt").write_text(result.stdout + result.stderr)
    return result


def _read_state() -> dict[Machine, set[str]]:
    """Return the files, processes, firewall rules and routes of each node."""
    return {machine: _read_state_of(machine) for machine in topology.NODES}


def _read_state_of(machine: Machine) -> set[str]:
    """Return a line for each of the machine's files, processes, firewall rules and routes."""
    output = Container(machine).check_output("sh", "-ec", _LIST_STATE, timeout=120.0)
    # The title of sshd's listener counts the logins in progress.
    return {line for line in output.splitlines() if "[listener]" not in line}


def _require_nothing_new(machine: Machine, before: set[str]) -> None:
    """Raise if the machine still has anything new after a while.

    `timedatectl` makes systemd start its time service, which exits after 30 idle seconds.
    """
    deadline = time.monotonic() + _SETTLE_SECONDS
    while added := _read_state_of(machine) - before:
        if time.monotonic() > deadline:
            raise UnexpectedResultError(f"preflight left this on {machine.name}: {sorted(added)}")
        time.sleep(2)
