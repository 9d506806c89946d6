"""H41: the kernel has logged no recent error of a disk or a file system."""

import re
from collections.abc import Iterator
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import excerpt, require_success
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.operations.diagnosis import causes
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.health.context import HealthContext

_RECENT_ERRORS: Final = "journalctl -k -p err --since=-1h"
_MAX_LINES: Final = 500
_MAX_DEVICES: Final = 3
_DEVICE: Final = r"([\w-]{1,40})"
_STORAGE_ERROR: Final = re.compile(
    rf"(?:EXT[234]-fs error|BTRFS:? (?:error|critical)) \(device {_DEVICE}"
    rf"|XFS \({_DEVICE}\): .{{0,80}}(?:[Cc]orruption|I/O [Ee]rror|CRC error|[Ss]hut(?:ting)? down)"
    rf"|(?:I/O|critical medium) error(?:,| on) dev(?:ice)? {_DEVICE}"
)
# Probing an empty drive, or a loop device that was just released, logs errors on healthy hosts.
_REMOVABLE_DEVICE: Final = re.compile(r"(fd|sr|loop)\d+")
# Devices refuse these optional operations without any loss of data.
_OPTIONAL_OPERATION: Final = re.compile(r"\((DISCARD|WRITE_ZEROES)\)")


def check_storage_errors(ctx: HealthContext, node: Node) -> Iterator[Finding]:
    """Yield a finding if a disk or a mounted volume of the node had errors in the last hour."""
    command = f"sudo -n {_RECENT_ERRORS} -n {_MAX_LINES} -o cat -q --no-pager"
    request = HostCommand(node.name, command, ctx.limits.command, is_log=True)
    output = require_success(ctx.client.send([request])[request])
    errors = parse_storage_errors(output.stdout.decode(errors="replace"))
    if errors:
        devices = format_first_names(list(errors), _MAX_DEVICES)
        yield Finding(
            f"the kernel logged file system or I/O errors on {devices} in the last hour",
            code="H41.io-errors",
            where=node.name,
            details=[excerpt(lines[-1]) for lines in errors.values()][:_MAX_DEVICES],
            diagnose=(f"on {node.name}: sudo {_RECENT_ERRORS}", f"on {node.name}: lsblk"),
            symptom_of=(causes.read_only_disk_cause(node.name),),
            occurrences=sum(map(len, errors.values())),
        )


def parse_storage_errors(text: str) -> dict[str, list[str]]:
    """Return the kernel's messages about errors of disks and file systems, by device."""
    errors: dict[str, list[str]] = {}
    for line in text.splitlines():
        match = _STORAGE_ERROR.search(line)
        if match and not _OPTIONAL_OPERATION.search(line):
            device = "".join(match.groups(""))
            if not _REMOVABLE_DEVICE.fullmatch(device):
                errors.setdefault(device, []).append(line)
    return errors
