"""Whether each VM can be rolled back to what it was before RKE2 (gate 0.6).

`qm listsnapshot` prints a tree, one snapshot a line with its time, which is in the host's own time
zone and therefore not read; one whose making was cut short is a line like any other. The snapshot's
part of the VM's configuration has the time as a number, and a `snapstate` if it is not whole.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.components.preconditions.finding_helpers import truncate_detail_lines
from rke2_acceptance.components.preconditions.first_start import (
    FirstStart,
    query_first_server_start,
)
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, check_all
from rke2_acceptance.queries.host import clocks
from rke2_acceptance.queries.host.partial_results import parse_or_unknown
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_known,
    require_success,
    require_unique,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.inventory.attestations import Attestation
    from rke2_acceptance.inventory.cluster import Cluster, Limits, ProxmoxNode, Vm
    from rke2_acceptance.queries.clock import Skew
    from rke2_acceptance.queries.requests import CommandResult

_SNAPSHOT_LINE = re.compile(
    r" *`-> (?P<name>[A-Za-z][A-Za-z0-9_-]*) +"
    r"(?P<time>\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?= ))?(?: .*)?"
)
_CURRENT_STATE_NAME = "current"
_VM_NOT_FOUND_PATTERN = re.compile(r"Configuration file '[^']*' does not exist")
_SNAPSHOT_DETAIL_LINE = re.compile(r"(?P<key>snapstate|snaptime): (?P<value>\S+)")
_EPOCH_PATTERN = re.compile(r"[1-9]\d{8,10}", re.ASCII)
_NO_ROLLBACK_HINT = "nothing brings back what was before; tell the lead before anything goes on"


@dataclass(frozen=True, slots=True)
class SnapshotDetail:
    """When a snapshot was begun, by its node's clock; `prepare` or `delete` if it is not whole."""

    taken: datetime
    state: str


@dataclass(frozen=True, slots=True)
class VmSnapshots:
    """One VM's snapshots, the detail of the one it must have, and its Proxmox node's clock."""

    machine: str
    vm: Vm
    names: tuple[str, ...] | Unknown
    detail: SnapshotDetail | Unknown
    clock: Skew | Unknown

    def __str__(self) -> str:
        return f"{self.machine} (VM {self.vm.vm_id} on {self.vm.proxmox_node})"


@dataclass(frozen=True, slots=True)
class ProxmoxSnapshots:
    """The name that each VM's must have, and the VMs that were asked; without any, no start."""

    name: str
    vms: tuple[VmSnapshots, ...]
    first_start: FirstStart | None


class Proxmox(Observer):
    """The Proxmox nodes that the inventory gives access to."""

    @query
    def snapshots(self) -> Query[ProxmoxSnapshots]:
        """The snapshots of every VM that can be asked for; a silent node hides no other."""
        name = self.cluster.names.get("proxmox_snapshot", "pre-rke2-apply")
        accessible = tuple(
            self._query_vm_snapshots(machine, vm, node, name)
            for machine, vm in self.cluster.vms.items()
            if vm and (node := self.cluster.find_proxmox_node(vm))
        )
        vms, started = yield accessible, query_first_server_start(self) if accessible else None
        return ProxmoxSnapshots(name, vms, started)

    def _query_vm_snapshots(
        self, machine: str, vm: Vm, node: ProxmoxNode, snapshot_name: str
    ) -> Query[VmSnapshots]:
        # root needs no sudo, and a Proxmox node has none unless somebody installs it.
        qm = "qm" if node.user == "root" else "sudo -n qm"
        # The rest of a VM's configuration stays there.
        only = "| grep -E '^(snapstate|snaptime):'"
        tree, config, clock = yield (
            self.command_on(node.name, f"{qm} listsnapshot {vm.vm_id}"),
            self.command_on(node.name, f"{qm} config {vm.vm_id} --snapshot {snapshot_name} {only}"),
            clocks.build_clock_request(self.cluster, node.name),
        )
        names = value_or_unknown(lambda: _read_snapshot_names(require_executed(tree), machine, vm))
        detail = parse_or_unknown(config, parse_snapshot_detail)
        return VmSnapshots(
            machine, vm, names, detail, value_or_unknown(lambda: clocks.read_clock_skew(clock))
        )


def _read_snapshot_names(result: CommandResult, machine: str, vm: Vm) -> tuple[str, ...]:
    if result.rc != 0 and _VM_NOT_FOUND_PATTERN.search(result.stderr_text):
        seen = f"{vm.proxmox_node} knows no VM {vm.vm_id}, so {machine} cannot be asked for there"
        look = "was it moved? Correct its `proxmox_node` and `vm_id` in the inventory"
        raise InconclusiveError(Finding(seen, where=machine, hint=look))
    # Names are ASCII; a description may be in any encoding.
    stdout = require_success(result).stdout.decode(errors="replace").encode()
    return parse_stdout(replace(result, stdout=stdout), parse_snapshot_names)


def parse_snapshot_names(text: str) -> tuple[str, ...]:
    """The names in `qm listsnapshot`, in its order."""
    names: list[str] = []
    for line in text.removesuffix("\n").split("\n"):
        match = _SNAPSHOT_LINE.fullmatch(line)
        if match is None or (match["time"] is None) != (match["name"] == _CURRENT_STATE_NAME):
            raise ParseError("a line is no snapshot with its time")
        names.append(match["name"])
    if _CURRENT_STATE_NAME not in names:
        raise ParseError(f"`{_CURRENT_STATE_NAME}` is missing, which every list has")
    return tuple(
        name
        for name in require_unique(names, "a snapshot", lambda name: name)
        if name != _CURRENT_STATE_NAME
    )


def parse_snapshot_detail(text: str) -> SnapshotDetail:
    """The lines `snaptime` and `snapstate` of `qm config --snapshot`."""
    values: dict[str, str] = {}
    for line in text.splitlines():
        match = _SNAPSHOT_DETAIL_LINE.fullmatch(line)
        if match is None or match["key"] in values:
            raise ParseError("a line is neither its time nor its state")
        values[match["key"]] = match["value"]
    time = values.get("snaptime", "")
    if not _EPOCH_PATTERN.fullmatch(time):
        raise ParseError("no snaptime")
    return SnapshotDetail(datetime.fromtimestamp(int(time), UTC), values.get("snapstate", ""))


def check_vm_snapshots_predate_rke2(snapshots: ProxmoxSnapshots, limits: Limits) -> Findings:
    """Every VM that was asked for has the whole snapshot, from before the first start."""
    started = snapshots.first_start
    if started is None:
        return ()
    return check_all(
        *(partial(_check_vm_snapshot, vm, snapshots.name, started, limits) for vm in snapshots.vms)
    )


def _check_vm_snapshot(
    vm: VmSnapshots, snapshot_name: str, server_start: FirstStart, limits: Limits
) -> Findings:
    take = f"before phase B, on {vm.vm.proxmox_node}: qm snapshot {vm.vm.vm_id} {snapshot_name}"
    finding = partial(
        Finding,
        where=vm.machine,
        hint=take if server_start.directory_created is None else _NO_ROLLBACK_HINT,
    )
    if snapshot_name not in (names := require_known(vm.names)):
        others = f"only {', '.join(truncate_detail_lines(names))}" if names else "nor any other"
        return (finding(f"{vm} has no snapshot {snapshot_name}", details=[others]),)
    if state := require_known(vm.detail).state:
        return (finding(f"snapshot {snapshot_name} is not whole (snapstate {excerpt(state)})"),)
    return _check_taken_before_start(vm, snapshot_name, server_start, limits)


def _check_taken_before_start(
    vm: VmSnapshots, snapshot_name: str, server_start: FirstStart, limits: Limits
) -> Findings:
    if server_start.directory_created is None:
        return ()
    taken, one, other = (
        require_known(vm.detail).taken,
        require_known(vm.clock),
        require_known(server_start.clock),
    )
    apart = abs(one.ahead - other.ahead)
    if apart - one.within - other.within > limits.clock_skew:
        seen = f"the clocks of {vm.vm.proxmox_node} and {server_start.node} differ by {apart:.1f} s"
        right = f"allowed {limits.clock_skew:g} s"
        raise InconclusiveError(Finding(seen, expected=right, hint="on both: chronyc tracking"))
    # A machine that was made anew and took the cluster in has a folder younger than that.
    traces = [
        each
        for each in (server_start.directory_created, server_start.cluster_created)
        if not isinstance(each, Unknown)
    ]
    first = min(traces or [require_known(server_start.directory_created)])
    # Both times are whole seconds.
    ahead, margin = (first - taken).total_seconds(), limits.clock_skew + 1
    start = f"rke2-server had started on {server_start.node} by {_format_time(first)}"
    rows = [f"{vm} took it at {_format_time(taken)}", start]
    finding = partial(
        Finding, where=vm.machine, details=rows, hint="the lead decides if it will do"
    )
    if ahead < -margin:
        return (
            finding(
                f"snapshot {snapshot_name} is younger than RKE2",
                expected="must be older",
                hint=_NO_ROLLBACK_HINT,
            ),
        )
    if ahead <= margin:
        raise InconclusiveError(
            finding(f"snapshot {snapshot_name} and RKE2's start are too close to tell apart")
        )
    if (
        require_known(server_start.directory_created) - require_known(server_start.cluster_created)
    ).total_seconds() > margin:
        seen = f"order not proved: the server's folder on {server_start.node} was made anew"
        raise InconclusiveError(finding(seen))
    return ()


def require_inaccessible_vms_attested(
    get_statement: Callable[[], Attestation], cluster: Cluster
) -> Findings:
    """A statement names, by name or by id, each VM that cannot be asked for; else undecided."""
    if not (rest := cluster.vms_without_access):
        return ()
    try:
        stated = get_statement()
    except InconclusiveError as undecided:
        rows = [f"{', '.join(rest)}: no access by `proxmox:` of the inventory"]
        raise InconclusiveError(Finding(str(undecided), details=rows)) from None
    words = {word.strip(".-").casefold() for word in re.findall(r"[\w.-]+", stated.text)}
    by_id = {name for name, vm in cluster.vms.items() if vm and str(vm.vm_id) in words}
    if missing := ", ".join(name for name in rest if name not in words and name not in by_id):
        seen = f"the statement of {stated.name} does not name {missing}"
        look = "on its Proxmox node: qm listsnapshot VMID; then name each VM in --attest=0.6=…"
        raise InconclusiveError(Finding(seen, where=missing, hint=look))
    return ()


def summarize_vm_snapshots(snapshots: ProxmoxSnapshots, cluster: Cluster) -> dict[str, Any]:
    """When each VM's snapshot was begun, for the record."""
    return {
        vm.machine: "not known" if isinstance(vm.detail, Unknown) else _format_time(vm.detail.taken)
        for vm in snapshots.vms
    } | dict.fromkeys(cluster.vms_without_access, "not asked for: no access")


def _format_time(time: datetime) -> str:
    return f"{time:%Y-%m-%dT%H:%M:%SZ}"
