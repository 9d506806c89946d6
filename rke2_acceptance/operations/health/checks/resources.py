"""H11 and H40 to H42: a node's disks, memory and kernel tables have room, and it is intact."""

import re
import shlex
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries.context import Measurement
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency, declare_steps
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import ParseError, require_executed, require_success
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.operations.diagnosis import causes
from rke2_acceptance.operations.health.rates import (
    forecast_hours,
    measure_increase,
    measure_process_growth,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.health.context import HealthContext

_DIRECTORIES: Final = (
    f"/var/lib/rancher {DATA_DIR} {DATA_DIR}/agent/containerd {DATA_DIR}/server/db/etcd "
    "/var/lib/kubelet /var/log /var/log/pods /etc/rancher /run/k3s"
)
# The mounts of pods and containers, and the images for air-gapped nodes, which RKE2 only reads.
_OTHER_MOUNTS: Final = "'/pods/|/plugins/|/tmpmounts/|/io.containerd[^ ]*/|/agent/images|/netns/'"
# Since Linux 6.15, an ext4 that stopped writing after an error is `rw` with `emergency_ro`.
_READ_ONLY: Final = frozenset({"ro", "emergency_ro"})

_CONNTRACK: Final = "/proc/sys/net/netfilter/nf_conntrack"
_FILES: Final = (
    "/proc/stat /proc/loadavg /proc/uptime /proc/vmstat /proc/diskstats /proc/net/dev /proc/mdstat "
    "/proc/net/bonding /proc/sys/fs/file-nr /proc/sys/kernel/pid_max /proc/sys/kernel/threads-max "
    f"{_CONNTRACK}_count {_CONNTRACK}_max"
)
# Counters that no check reads, and the devices that come and go with pods and volumes.
_OMITTED_LINES: Final = (
    "^(intr|softirq|nr_|numa_|thp_|compact_|workingset_)|^ *(lo:|lxc|cali|veth|cilium_|flannel)"
    "|[0-9] (loop|ram|rbd|nbd|dm-)"
)
_WHOLE_DISK: Final = re.compile(r"(?:sd|vd|xvd|dasd)[a-z]+|nvme\d+n\d+|mmcblk\d+")
_TOP: Final = "top -b -n 1 | head -n 20"
_MIN_PACKETS: Final = 1000
"""A few errors among fewer packets than this are not a rate."""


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
        moved = yield self.observer_for(Installation).moved_directories.subquery(node)
        nested = f"findmnt -rn -o TARGET | grep -F -e /var/lib/rancher/ -e {DATA_DIR}/"
        command = (
            "sudo -n timeout 10 df -B1 --output=target,size,avail,itotal,iavail "
            f"{_DIRECTORIES} $({nested} | grep -vE {_OTHER_MOUNTS}) {' '.join(moved)}"
        ).rstrip()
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
        if not options:
            raise ParseError("/proc/mounts lists no file system")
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
            fix=declare_steps(
                Effect.HARMLESS,
                "If the kernel logged disk errors, repair the file system before remounting it.",
            ),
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
            fix=(
                Fix(
                    "Move workloads to other nodes, or give the largest ones memory limits.",
                    Effect.STOPS,
                    Effect.REPLACES_PODS,
                ),
                Fix("Adding memory to the node also helps.", Effect.HARMLESS),
            ),
            cause=causes.memory_cause(node.name),
        )


def _check_free(
    ctx: HealthContext, node: Node, target: str, kind: str, percent: float
) -> Iterator[Finding]:
    """Yield a finding if a file system has too little free space or inodes, or soon will."""
    limit = ctx.limits.disk_free_percent
    is_space = kind == "disk"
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


class Kernel(Observer):
    """The kernel of a node."""

    @query
    def files(self, node: Node) -> Query[dict[str, str]]:
        """Return the content of files in /proc by path. Some exist only with a kernel module."""
        result = yield self.command_on(node.name, f"grep -rsvE '{_OMITTED_LINES}' {_FILES}")
        files: dict[str, str] = {}
        for path, line in re.findall(r"(?m)^(/proc/[^:]+):(.*\n)", require_executed(result).text):
            files[path] = files.get(path, "") + line
        return files


def check_kernel_tables(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if the node is running out of conntrack entries, PIDs or file descriptors."""
    files, limits = ctx.query(Kernel).files(node), ctx.limits
    threads = files["/proc/loadavg"].split()[3].partition("/")[2]
    pid_limit = min(("pid_max", "threads-max"), key=lambda n: int(files[f"/proc/sys/kernel/{n}"]))
    open_files, _, max_files = files["/proc/sys/fs/file-nr"].split()
    tables = [
        (
            "H40.pids",
            "PIDs",
            threads,
            files[f"/proc/sys/kernel/{pid_limit}"],
            f"kernel.{pid_limit}",
        ),
        ("H40.file-descriptors", "file descriptors", open_files, max_files, "fs.file-max"),
    ]
    if count := files.get(f"{_CONNTRACK}_count"):
        # RKE2 overwrites this sysctl at each start, so the catalogue has other advice.
        tables.append(("H40.conntrack", "conntrack entries", count, files[f"{_CONNTRACK}_max"], ""))
    for code, entries, used, size, sysctl in tables:
        # A conntrack table whose size is 0 has no limit.
        percent = 100 * int(used) / int(size) if int(size) else 0
        name, limit = f"{entries.lower().replace(' ', '_')}_used", limits.kernel_table_fail_percent
        ctx.record(Measurement(name, percent, "percent", node.name, maximum=limit))
        if percent > min(limit, limits.kernel_table_warn_percent):
            advice = f"Find the workload that uses them, or raise the sysctl {sysctl}."
            yield Finding(
                f"{int(used)} of {int(size)} {entries} are in use ({percent:.0f} %)",
                code=code,
                where=node.name,
                level=Level.FAIL if percent > limit else Level.WARN,
                urgency=Urgency.NODE_DOWN if percent > limit else Urgency.AT_RISK,
                fix=(Fix(advice, Effect.HARMLESS),) if sysctl else (),
            )


def check_devices(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield findings for degraded RAID arrays and bonds, and for interfaces with many errors."""
    files = ctx.query(Kernel).files(node)
    yield from _check_raid(node, files.get("/proc/mdstat", ""))
    for path, text in files.items():
        links = re.findall(r"Slave Interface: (\S+)\nMII Status: (\S+)", text)
        if down := [name for name, status in links if status != "up"]:
            message = f"{path.rpartition('/')[2]} is degraded: {', '.join(down)} has no link"
            yield _warn("H41.bond", node, message, f"cat {shlex.quote(path)}")
    limit, rates = ctx.limits.network_errors_percent, [0.0]
    for name, row in re.findall(r"(?m)^ *(\S+): *(\d.*)", files["/proc/net/dev"]):
        columns = row.split()
        counters = [float(columns[index]) for index in (1, 2, 9, 10)]
        if not (counters[1] or counters[3]):
            continue
        grown = measure_increase(ctx, f"{node.name} {name}", _get_boot_time(files), counters)
        for code, direction, (packets, errors) in (
            ("H41.receive-errors", "received", grown[:2]),
            ("H41.transmit-errors", "sent", grown[2:]),
        ):
            rates.append(percent := 100 * errors / max(packets, _MIN_PACKETS))
            if percent > limit:
                message = f"{percent:.1f} % of the packets that {name} {direction} had errors"
                yield _warn(code, node, message, f"ip -s -s link show dev {shlex.quote(name)}")
    ctx.record(Measurement("network_errors", max(rates), "percent", node.name, maximum=limit))


def check_load(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a warning if the node's CPUs, memory or disks are saturated for a long time."""
    files, limits = ctx.query(Kernel).files(node), ctx.limits
    stat, booted = files["/proc/stat"], _get_boot_time(files)
    load = float(files["/proc/loadavg"].split()[2]) / len(re.findall(r"(?m)^cpu\d", stat))
    ctx.record(Measurement("load_per_cpu", load, "", node.name, maximum=limits.load_per_cpu))
    if load > limits.load_per_cpu:
        message = f"the 15-minute load average is {load:.1f} per CPU"
        yield _warn("H42.load", node, message, _TOP)
    ticks = [float(number) for number in re.findall(r"(?m)^cpu +(.+)", stat)[0].split()[:8]]
    faults = float(re.findall(r"pgmajfault (\d+)", files["/proc/vmstat"])[0])
    disks = [row for row in map(str.split, files.get("/proc/diskstats", "").splitlines()) if row]
    waits = {row[2]: float(row[13]) / 1000 for row in disks if _WHOLE_DISK.fullmatch(row[2])}
    counters = [float(files["/proc/uptime"].split()[0]), sum(ticks), sum(ticks[3:5]), faults]
    seconds, total, idle, faults, *queued = measure_increase(
        ctx, node.name, booted, [*counters, *waits.values()]
    )
    # A short burst is normal, such as the one after a boot or during a rollout.
    if seconds < limits.transition:
        return
    period, busy = f"over the last {seconds / 3600:.1f} hours", 100 - 100 * idle / total
    ctx.record(Measurement("cpu_busy", busy, "percent", node.name, maximum=limits.cpu_busy_percent))
    if busy > limits.cpu_busy_percent:
        yield _warn("H42.cpu", node, f"the CPUs were {busy:.0f} % busy {period}", _TOP)
    if faults / seconds > limits.major_faults_per_second:
        message = f"there were {faults / seconds:.0f} major page faults per second {period}"
        yield _warn("H42.page-faults", node, message, "vmstat 1 5")
    for disk, waited in zip(waits, queued, strict=True):
        if waited / seconds > limits.disk_queue_length:
            message = f"{disk} had {waited / seconds:.0f} queued requests on average {period}"
            yield _warn("H42.disk-queue", node, message, "vmstat -d 1 5")


def _check_raid(node: Node, mdstat: str) -> Iterator[Finding]:
    """Yield a finding for each RAID array that is degraded or has a failed disk."""
    for name, text in re.findall(r"(?m)^(md\S+) : (.*(?:\n[ \t]+\S.*)*)", mdstat):
        counts = re.search(r"\[(\d+)/(\d+)\]", text)
        if counts and int(counts[2]) < int(counts[1]):
            rebuilding = "recovery" in text
            yield Finding(
                (
                    f"RAID array {name} has {counts[2]} of {counts[1]} disks"
                    + (", and is being rebuilt" if rebuilding else "")
                ),
                code="H41.raid-degraded",
                where=node.name,
                level=Level.WARN if rebuilding else Level.FAIL,
                diagnose=(f"on {node.name}: cat /proc/mdstat",),
                cause=f"RAID {node.name}",
            )
        if failed := re.findall(r"(\S+)\[\d+\](?:\(\w\))*\(F\)", text):
            message = f"{', '.join(failed)} in RAID array {name} has failed"
            warning = _warn("H41.raid-disk", node, message, "cat /proc/mdstat")
            yield warning.copy_with(cause=f"RAID {node.name}")


def measure_growth_since_boot(ctx: HealthContext, node: Node, name: str, value: int) -> int:
    """Record a counter that a reboot resets, and return how much it has grown in 24 hours."""
    booted = 0.0
    # A counter that is zero needs no boot time, and one without it still shows a reboot by falling.
    with suppress(InconclusiveError, LookupError):
        booted = _get_boot_time(ctx.query(Kernel).files(node)) if value else 0.0
    return measure_process_growth(ctx, name, value, booted)


def _get_boot_time(files: dict[str, str]) -> float:
    """Return a node's boot time as Unix time, from the contents of its /proc/stat."""
    return float(re.findall(r"btime (\d+)", files["/proc/stat"])[0])


def _warn(code: str, node: Node, message: str, command: str) -> Finding:
    """Return a warning about the node that advises running `command` there."""
    return Finding(
        message,
        code=code,
        where=node.name,
        level=Level.WARN,
        urgency=Urgency.AT_RISK,
        diagnose=(f"on {node.name}: {command}",),
        cause=f"load {node.name}" if code.startswith("H42") else "",
    )
