"""H11: every file system that RKE2 writes to is writable and has room, and memory is available."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.health import causes
from rke2_acceptance.health.rates import forecast_hours
from rke2_acceptance.queries.context import Measurement
from rke2_acceptance.queries.findings import Finding, Level, Urgency
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import require_executed, require_success
from rke2_acceptance.transport.adaptation import DATA_DIR, lookup_path

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Node

_DIRECTORIES: Final = (
    f"/var/lib/rancher {DATA_DIR} {DATA_DIR}/agent/containerd {DATA_DIR}/server/db/etcd "
    "/var/lib/kubelet /var/log /var/log/pods /etc/rancher /run/k3s"
)
# The mounts of pods and containers, and the images for air-gapped nodes, which RKE2 only reads.
_OTHER_MOUNTS: Final = "'/pods/|/plugins/|/tmpmounts/|/io.containerd[^ ]*/|/agent/images|/netns/'"
# Since Linux 6.15, an ext4 that stopped writing after an error is `rw` with `emergency_ro`.
_READ_ONLY: Final = frozenset({"ro", "emergency_ro"})


@dataclass(frozen=True, slots=True)
class FileSystem:
    """A mounted file system. The share of free inodes is None if it has no fixed number."""

    target: str
    space_free_percent: float
    inodes_free_percent: float | None


class Resources(Observer):
    """The disks and the memory of a node."""

    @query
    def file_systems(self, node: Node) -> Query[tuple[list[FileSystem], list[str]]]:
        """Return the file systems that RKE2 writes to, and the errors that `df` reports."""
        nested = f"findmnt -rn -o TARGET | grep -F -e /var/lib/rancher/ -e {DATA_DIR}/"
        command = (
            "sudo -n timeout 10 df -B1 --output=target,size,avail,itotal,iavail "
            f"{_DIRECTORIES} $({nested} | grep -vE {_OTHER_MOUNTS}) "
            f"{lookup_path(node, 'etcd-snapshot-dir')} {lookup_path(node, 'root-dir')}"
        )
        output = require_executed((yield self.command_on(node.name, command)))
        # An agent has no database directory, and the kubelet's directory may be elsewhere.
        errors = [line for line in output.stderr_lines if "No such file or directory" not in line]
        if output.rc != 1 or not output.stdout:
            require_success(output)
        _, first, *others = output.text.splitlines()
        by_target = {system.target: system for system in map(_parse_row, (first, *others))}
        return list(by_target.values()), errors if output.rc else []

    @query
    def read_only_mounts(self, node: Node) -> Query[set[str]]:
        """Return the mount points that are read-only."""
        result = yield self.command_on(node.name, f"grep -vE {_OTHER_MOUNTS} /proc/mounts")
        rows = (line.split() for line in require_success(result).text.splitlines())
        # Of several mounts on the same directory, the last one is visible.
        options = {row[1].replace(r"\040", " "): row[3].split(",") for row in rows}
        return {target for target in options if _READ_ONLY.intersection(options[target])}

    @query
    def memory_available_percent(self, node: Node) -> Query[float]:
        """Return the share of memory that the kernel could give to new processes."""
        result = yield self.command_on(node.name, "grep ^Mem /proc/meminfo")
        kilobytes = dict(re.findall(r"Mem(\w+): +(\d+)", require_success(result).text))
        return 100 * int(kilobytes["Available"]) / int(kilobytes["Total"])


def _parse_row(row: str) -> FileSystem:
    """Parse one row of the output of `df`."""
    target, size, free, inodes, free_inodes = row.strip().rsplit(maxsplit=4)
    inodes_free = None if inodes in {"0", "-"} else 100 * int(free_inodes) / int(inodes)
    return FileSystem(target, 100 * int(free) / int(size), inodes_free)


def check_disks(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding for each file system of RKE2 that is full, filling up or read-only."""
    systems, errors = ctx.query(Resources).file_systems(node)
    for system in systems:
        yield from _check_free(ctx, node, system.target, "disk", system.space_free_percent)
        if system.inodes_free_percent is not None:
            yield from _check_free(ctx, node, system.target, "inodes", system.inodes_free_percent)
    if errors:
        message = "df cannot read a file system"
        yield Finding(
            message, code="H11.unknown", where=node.name, level=Level.UNKNOWN, details=tuple(errors)
        )
    read_only = ctx.query(Resources).read_only_mounts(node)
    for target in (system.target for system in systems if system.target in read_only):
        yield Finding(
            f"{target} is mounted read-only",
            code="H11.read-only",
            where=node.name,
            urgency=Urgency.NODE_DOWN,
            diagnose=(f"on {node.name}: sudo journalctl -k -p warning -n 50",),
            fix=("If the kernel logged disk errors, repair the file system before remounting it.",),
            cause=causes.read_only_disk_cause(node.name),
        )


def check_memory(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if the node has too little memory available."""
    percent = ctx.query(Resources).memory_available_percent(node)
    limit = ctx.limits.memory_available_percent
    ctx.record(Measurement("memory_available", percent, "percent", node.name, limit))
    if percent < limit:
        yield Finding(
            f"only {int(percent)} % of the memory is available",
            code="H11.memory",
            where=node.name,
            urgency=Urgency.NODE_DOWN,
            expected=f"expected at least {limit:g} %",
            diagnose=(f"on {node.name}: ps -eo rss,pid,comm --sort=-rss | head",),
            cause=causes.memory_cause(node.name),
        )


def _check_free(
    ctx: HealthContext, node: Node, target: str, kind: str, percent: float
) -> Iterator[Finding]:
    """Yield a finding if a file system has too little free space or inodes, or soon will."""
    limit, is_space = ctx.limits.disk_free_percent, kind == "disk"
    free = Measurement(
        f"{kind}_free", percent, "percent", f"{node.name}:{target}", limit, trend=True
    )
    ctx.record(free)
    used = 100 - int(percent)
    du = f"sudo du -x -d2 {'-h' if is_space else '--inodes'} {shlex.quote(target)} | sort -h | tail"
    finding = Finding(
        f"{target} is {used} % full" if is_space else f"{target} has used {used} % of its inodes",
        code="H11.disk" if is_space else "H11.inodes",
        where=node.name,
        urgency=Urgency.NODE_DOWN,
        expected=f"expected at least {limit:g} % free",
        diagnose=(f"on {node.name}: {du}",),
        cause=causes.full_disk_cause(node.name),
    )
    if percent < limit:
        yield finding
    elif percent < ctx.limits.disk_forecast_percent and (hours := forecast_hours(ctx, free, 0)):
        yield finding.copy_with(
            code="H11.disk-filling" if is_space else "H11.inodes-filling",
            observed=f"{finding.observed}, and will run out in about {hours:.0f} hours",
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            expected="",
            cause=f"filling disk {node.name}",
        )
