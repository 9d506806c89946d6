"""H40 to H42: the kernel's tables have room, the hardware is intact, and no node is saturated."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING, Final

from rke2_acceptance.health.rates import measure_increase
from rke2_acceptance.queries.context import Measurement
from rke2_acceptance.queries.findings import Finding, Level, Urgency
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import require_executed

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.health.context import HealthContext
    from rke2_acceptance.inventory.cluster import Node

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
        size, sysctl = files[f"{_CONNTRACK}_max"], "net.netfilter.nf_conntrack_max"
        tables.append(("H40.conntrack", "conntrack entries", count, size, sysctl))
    for code, entries, used, size, sysctl in tables:
        # A conntrack table whose size is 0 has no limit.
        percent = 100 * int(used) / int(size) if int(size) else 0
        name, limit = f"{entries.lower().replace(' ', '_')}_used", limits.kernel_table_fail_percent
        ctx.record(Measurement(name, percent, "percent", node.name, maximum=limit))
        if percent > min(limit, limits.kernel_table_warn_percent):
            yield Finding(
                f"{int(used)} of {int(size)} {entries} are in use ({percent:.0f} %)",
                code=code,
                where=node.name,
                level=Level.FAIL if percent > limit else Level.WARN,
                urgency=Urgency.NODE_DOWN if percent > limit else Urgency.AT_RISK,
                fix=(f"Find the workload that uses them, or raise the sysctl {sysctl}.",),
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
