"""Checks that each VM can be rolled back to its state before RKE2 first started (gate 0.6).

The journal does not go back far enough to show the first start. The server creates its directory on
first start, and the file system records that time. A rebuilt machine that hosts an older cluster
has a newer directory, so the creation time of the kube-system namespace is read too.

`qm listsnapshot` prints a tree with one snapshot per line. Its times are in the host's time zone
and are therefore not used, and an interrupted snapshot looks like any other. The snapshot's section
of the VM configuration has a Unix time, and a `snapstate` if the snapshot is incomplete.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    Level,
    check_all,
)
from rke2_acceptance.cluster.queries.host import clocks, units
from rke2_acceptance.cluster.queries.host.files import is_file_missing
from rke2_acceptance.cluster.queries.host.partial_results import parse_or_unknown
from rke2_acceptance.cluster.queries.identities import identify
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.kube.namespaces import NamespaceObject
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import (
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
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.components.nodes import identity
from rke2_acceptance.components.preconditions.finding_helpers import truncate_detail_lines
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Limits, ProxmoxNode, Vm
lazy from rke2_acceptance.cluster.queries.host.clocks import Skew
lazy from rke2_acceptance.cluster.queries.requests import CommandResult, Result
lazy from rke2_acceptance.common.findings.attestations import Attestation

SERVER_DATA_DIRECTORY = "/var/lib/rancher/rke2/server"
_ATTEST_HINT = Hint(
    "if the lead accepts that, remove `proxmox` from the inventory and attest the VMs"
)
_BIRTH_TIME_LINE = re.compile(r"(?P<seconds>[1-9]\d{8,10}) directory\n?")

_SNAPSHOT_LINE = re.compile(
    r" *`-> (?P<name>[A-Za-z][A-Za-z0-9_-]*) +"
    r"(?P<time>\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?= ))?(?: .*)?"
)
_CURRENT_STATE_NAME = "current"
_VM_NOT_FOUND_PATTERN = re.compile(r"Configuration file '[^']*' does not exist")
_SNAPSHOT_DETAIL_LINE = re.compile(r"(?P<key>snapstate|snaptime): (?P<value>\S+)")
_EPOCH_PATTERN = re.compile(r"[1-9]\d{8,10}", re.ASCII)
_NO_ROLLBACK_HINT = Hint("the VM cannot be rolled back; tell the lead before you continue")


@dataclass(frozen=True, slots=True)
class FirstStart:
    """The evidence of the server's first start, with times by that host's clock.

    Attributes:
        node: the name of the host.
        directory_created: when the server's directory was created, or None if it has never started.
        cluster_created: when the kube-system namespace was created.
        clock: how far the host's clock is ahead of this machine's.
    """

    node: str
    directory_created: datetime | Unknown | None
    cluster_created: datetime | Unknown
    clock: Skew | Unknown


def query_first_server_start(observer: Observer) -> Query[FirstStart]:
    """Return the evidence of when rke2-server first started on the first server."""
    cluster, node = observer.cluster, observer.cluster.first_control_plane
    directory, unit, namespace, clock = yield (
        observer.command_on(node.name, f"sudo -n stat -c '%W %F' {SERVER_DATA_DIRECTORY}"),
        units.build_systemctl_show(
            cluster, node.name, units.SERVICE_PROPERTIES, "rke2-server.service"
        ),
        identity.build_kube_system_command(cluster, node),
        clocks.build_clock_request(cluster, node.name),
    )
    return FirstStart(
        node.name,
        value_or_unknown(lambda: _read_directory_birth_time(node.name, directory, unit)),
        parse_or_unknown(namespace, parse_namespace_creation_time),
        value_or_unknown(lambda: clocks.read_clock_skew(clock)),
    )


def parse_directory_birth_time(text: str) -> datetime:
    """Parse a directory's creation time from the output of `stat -c '%W %F'`."""
    if (match := _BIRTH_TIME_LINE.fullmatch(text)) is None:
        raise ParseError("not a directory with a creation time")
    return datetime.fromtimestamp(int(match["seconds"]), UTC)


def parse_namespace_creation_time(text: str) -> datetime:
    """Parse the creation time from the JSON of the kube-system namespace."""
    identity.parse_kube_system_uid(text)
    return parse_object(text, NamespaceObject).metadata.require_created()


def _read_directory_birth_time(
    host: str, stat_result: Result, unit_result: Result
) -> datetime | None:
    """Return when the directory was created, or None if it is missing and RKE2 never ran."""
    output = require_executed(stat_result)
    if output.rc == 0 and output.text.strip() == "0 directory":
        message = "its file system records no creation times, so RKE2's first start is unknown"
        details = ["the VMs' snapshots must be older than that start"]
        raise InconclusiveError(Finding(message, where=host, details=details, hint=_ATTEST_HINT))
    if not is_file_missing(output):
        return parse_stdout(require_success(stat_result), parse_directory_birth_time)
    server = units.read_unit(unit_result)
    if server.started or server.active not in {"inactive", "failed"}:
        message = f"rke2-server has run (now {server.active}), but its directory is missing"
        raise InconclusiveError(
            Finding(
                message,
                where=host,
                details=[SERVER_DATA_DIRECTORY],
                hint=Hint("find out who removed it"),
            )
        )
    return None


@dataclass(frozen=True, slots=True)
class SnapshotDetail:
    """A snapshot's start time by its node's clock, and `prepare` or `delete` if incomplete."""

    taken: datetime
    state: str


@dataclass(frozen=True, slots=True)
class VmSnapshots:
    """A VM's snapshot names, the details of the required one, and its Proxmox node's clock."""

    machine: str
    vm: Vm
    names: tuple[str, ...] | Unknown
    detail: SnapshotDetail | Unknown
    clock: Skew | Unknown

    def __str__(self) -> str:
        return f"{self.machine} (VM {self.vm.vm_id} on {self.vm.proxmox_node})"


@dataclass(frozen=True, slots=True)
class ProxmoxSnapshots:
    """The required snapshot name and the queried VMs. Without VMs, `first_start` is None."""

    name: str
    vms: tuple[VmSnapshots, ...]
    first_start: FirstStart | None


class Proxmox(Observer):
    """Queries to the Proxmox nodes that the inventory gives access to."""

    @query
    def snapshots(self) -> Query[ProxmoxSnapshots]:
        """Return the snapshots of every accessible VM, even if some nodes are unreachable."""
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
        """Query a Proxmox host for a VM's snapshots and the state and time of the named one."""
        # root needs no sudo, and a Proxmox node has no sudo by default.
        qm = "qm" if node.user == "root" else "sudo -n qm"
        # The rest of the VM's configuration must not leave the Proxmox node.
        line_filter = "| grep -E '^(snapstate|snaptime):'"
        tree, config, clock = yield (
            self.command_on(node.name, f"{qm} listsnapshot {vm.vm_id}"),
            self.command_on(
                node.name, f"{qm} config {vm.vm_id} --snapshot {snapshot_name} {line_filter}"
            ),
            clocks.build_clock_request(self.cluster, node.name),
        )
        names = value_or_unknown(lambda: _read_snapshot_names(require_executed(tree), machine, vm))
        detail = parse_or_unknown(config, parse_snapshot_detail)
        return VmSnapshots(
            machine, vm, names, detail, value_or_unknown(lambda: clocks.read_clock_skew(clock))
        )


def _read_snapshot_names(result: CommandResult, machine: str, vm: Vm) -> tuple[str, ...]:
    """Return the names from a `qm listsnapshot` result, or raise `InconclusiveError`."""
    if result.rc != 0 and _VM_NOT_FOUND_PATTERN.search(result.stderr_text):
        message = f"{vm.proxmox_node} has no VM {vm.vm_id}, so {machine} cannot be queried there"
        hint = "was it moved? Correct its `proxmox_node` and `vm_id` in the inventory"
        raise InconclusiveError(Finding(message, where=machine, hint=Fix(hint)))
    # Names are ASCII; a description may be in any encoding.
    stdout = require_success(result).stdout.decode(errors="replace").encode()
    return parse_stdout(replace(result, stdout=stdout), parse_snapshot_names)


def parse_snapshot_names(text: str) -> tuple[str, ...]:
    """Parse the snapshot names from `qm listsnapshot`, in order."""
    names: list[str] = []
    for line in text.removesuffix("\n").split("\n"):
        match = _SNAPSHOT_LINE.fullmatch(line)
        if match is None or (match["time"] is None) != (match["name"] == _CURRENT_STATE_NAME):
            raise ParseError("a line is not a snapshot with a time")
        names.append(match["name"])
    if _CURRENT_STATE_NAME not in names:
        raise ParseError(f"`{_CURRENT_STATE_NAME}` is missing from the list")
    return tuple(
        name
        for name in require_unique(names, "a snapshot", lambda name: name)
        if name != _CURRENT_STATE_NAME
    )


def parse_snapshot_detail(text: str) -> SnapshotDetail:
    """Parse the `snaptime` and `snapstate` lines of `qm config --snapshot`."""
    values: dict[str, str] = {}
    for line in text.splitlines():
        match = _SNAPSHOT_DETAIL_LINE.fullmatch(line)
        if match is None or match["key"] in values:
            raise ParseError("a line is repeated, or is neither snaptime nor snapstate")
        values[match["key"]] = match["value"]
    time = values.get("snaptime", "")
    if not _EPOCH_PATTERN.fullmatch(time):
        raise ParseError("no snaptime")
    return SnapshotDetail(datetime.fromtimestamp(int(time), UTC), values.get("snapstate", ""))


def check_vm_snapshots_predate_rke2(snapshots: ProxmoxSnapshots, limits: Limits) -> Findings:
    """Return a finding for each VM without a complete snapshot from before RKE2 first ran."""
    started = snapshots.first_start
    if started is None:
        return ()
    return check_all(
        *(partial(_check_vm_snapshot, vm, snapshots.name, started, limits) for vm in snapshots.vms)
    )


def allow_deleted_snapshots(snapshots: ProxmoxSnapshots) -> tuple[ProxmoxSnapshots, Findings]:
    """Return the result without the VMs that lack the snapshot, and a warning about those VMs."""
    deleted = [
        vm.machine
        for vm in snapshots.vms
        if not isinstance(vm.names, Unknown) and snapshots.name not in vm.names
    ]
    if not deleted:
        return snapshots, ()
    warning = Finding(
        f"there is no snapshot {snapshots.name} of {join_abbreviated(deleted)} to roll back to; "
        "it was required only until the Definition of Done was met",
        level=Level.WARN,
    )
    remaining = tuple(vm for vm in snapshots.vms if vm.machine not in deleted)
    return replace(snapshots, vms=remaining), (warning,)


def _check_vm_snapshot(
    vm: VmSnapshots, snapshot_name: str, server_start: FirstStart, limits: Limits
) -> Findings:
    """Return a finding if the VM's snapshot is missing, incomplete or newer than RKE2."""
    snapshot_hint = (
        f"before phase B, on {vm.vm.proxmox_node}: qm snapshot {vm.vm.vm_id} {snapshot_name}"
    )
    finding = partial(
        Finding,
        where=vm.machine,
        hint=Fix(snapshot_hint) if server_start.directory_created is None else _NO_ROLLBACK_HINT,
    )
    if snapshot_name not in (names := require_known(vm.names)):
        others = (
            f"it only has {', '.join(truncate_detail_lines(names))}"
            if names
            else "it has no snapshots at all"
        )
        return (identify(finding(f"{vm} has no snapshot {snapshot_name}", details=[others])),)
    if state := require_known(vm.detail).state:
        if server_start.directory_created is None:
            # Proxmox refuses a new snapshot while the VM is locked or the name is in use.
            removal = (
                f"if no task is running for the VM on {vm.vm.proxmox_node}, first run "
                f"`qm unlock {vm.vm.vm_id}` and `qm delsnapshot {vm.vm.vm_id} {snapshot_name}`"
            )
            finding = partial(finding, hint=Fix(f"{removal}\n{snapshot_hint}"))
        return (finding(f"snapshot {snapshot_name} is incomplete (snapstate {excerpt(state)})"),)
    return _check_taken_before_start(vm, snapshot_name, server_start, limits)


def _check_taken_before_start(
    vm: VmSnapshots, snapshot_name: str, server_start: FirstStart, limits: Limits
) -> Findings:
    """Return a finding if the snapshot was taken after rke2-server first started."""
    if server_start.directory_created is None:
        return ()
    taken = require_known(vm.detail).taken
    proxmox_clock, server_clock = require_known(vm.clock), require_known(server_start.clock)
    skew = abs(proxmox_clock.ahead - server_clock.ahead)
    # On a rebuilt machine, the server's directory is newer than the cluster.
    creation_times = [
        created
        for created in (server_start.directory_created, server_start.cluster_created)
        if not isinstance(created, Unknown)
    ]
    first = min(creation_times or [require_known(server_start.directory_created)])
    # The margin includes one extra second because both times are truncated to seconds.
    margin = limits.clock_skew + 1
    lead_seconds = (first - taken).total_seconds()
    uncertainty = proxmox_clock.within + server_clock.within
    is_clearly_older = lead_seconds > margin + skew + uncertainty
    if skew - uncertainty > limits.clock_skew and not is_clearly_older:
        message = (
            f"the clocks of {vm.vm.proxmox_node} and {server_start.node} differ by {skew:.1f} s"
        )
        expected = f"the limit is {limits.clock_skew:g} s"
        raise InconclusiveError(
            Finding(message, expected=expected, hint=Diagnose("on both: timedatectl"))
        )
    start = f"rke2-server had started on {server_start.node} by {_format_time(first)}"
    details = [f"{vm} took it at {_format_time(taken)}", start]
    finding = partial(
        Finding,
        where=vm.machine,
        details=details,
        hint=Hint("the lead decides whether it is acceptable"),
    )
    if lead_seconds < -margin:
        return (
            finding(
                f"snapshot {snapshot_name} is newer than RKE2's first start",
                expected="must be older",
                hint=_NO_ROLLBACK_HINT,
            ),
        )
    if lead_seconds <= margin:
        raise InconclusiveError(
            finding(f"snapshot {snapshot_name} and RKE2's start are too close in time to order")
        )
    if (
        require_known(server_start.directory_created) - require_known(server_start.cluster_created)
    ).total_seconds() > margin:
        message = (
            f"the order is unknown: the server's directory on {server_start.node} was recreated"
        )
        # This is permanent once the first server has been replaced.
        raise InconclusiveError(finding(message, hint=_ATTEST_HINT))
    return ()


def require_inaccessible_vms_attested(
    get_statement: Callable[[], Attestation], cluster: Cluster
) -> Findings:
    """Require an attestation that names each inaccessible VM, by name or by ID.

    Raises:
        InconclusiveError: there is no attestation, or it omits a VM.
    """
    if not (inaccessible := cluster.vms_without_access):
        return ()
    try:
        attestation = get_statement()
    except InconclusiveError as error:
        details = [f"{', '.join(inaccessible)}: not accessible through the inventory's `proxmox:`"]
        raise InconclusiveError(Finding(str(error), details=details)) from None
    tokens = {token.strip(".-").casefold() for token in re.findall(r"[\w.-]+", attestation.text)}
    by_id = {name for name, vm in cluster.vms.items() if vm and str(vm.vm_id) in tokens}
    if missing := ", ".join(
        name for name in inaccessible if name not in tokens and name not in by_id
    ):
        message = f"the attestation by {attestation.name} does not name {missing}"
        hint = Hint(
            "on its Proxmox node: qm listsnapshot VMID; then name each VM in --attest='0.6=…'"
        )
        raise InconclusiveError(
            Finding(message, where=missing, hint=hint, code=FindingCode.ATTESTATION_REJECTED)
        )
    return ()


def summarize_vm_snapshots(snapshots: ProxmoxSnapshots, cluster: Cluster) -> dict[str, Any]:
    """Return the time of each VM's snapshot, to record in the apply log."""
    return {
        vm.machine: "not known" if isinstance(vm.detail, Unknown) else _format_time(vm.detail.taken)
        for vm in snapshots.vms
    } | dict.fromkeys(cluster.vms_without_access, "not queried: no access")


def _format_time(time: datetime) -> str:
    """Format a UTC time in ISO 8601, to the second."""
    return f"{time:%Y-%m-%dT%H:%M:%SZ}"
