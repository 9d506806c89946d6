"""A volume as a pod that mounts it sees it: its device, and one file on it (F2.b, F2.c)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.kube.pod_exec import ExecOutput, ExecTarget, read_exec_output
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Sequence

MOUNT_PATH: Final = "/mnt/data"
_MARKER_PATH: Final = f"{MOUNT_PATH}/marker.txt"
_RBD_DEVICE: Final = re.compile(r"/dev/(?:rbd|nbd)\d+")
_MOUNT_FAILURE_EVENTS: Final = ("FailedMount:", "FailedAttachVolume:", "FailedMapVolume:")
# What a kubelet does only once all volumes of a pod are mounted, and may fail at.
_POST_MOUNT_EVENTS: Final = ("Failed:", "BackOff:", "InspectFailed:", "FailedCreatePodSandBox:")


@dataclass(frozen=True, slots=True)
class MountedDevice:
    """What is mounted at a path; the name is empty for nothing."""

    name: str

    @property
    def is_not_rbd(self) -> bool:
        """It is no block device of RBD."""
        return not _RBD_DEVICE.fullmatch(self.name)


class MountedVolume(Observer):
    """A mounted volume."""

    @query
    def device(self, pod: ExecTarget) -> Query[MountedDevice]:
        """The device that is mounted."""
        output = read_exec_output(
            (yield pod.build_request("cat", "/proc/mounts", timeout=self.cluster.limits.kubectl))
        )
        if output.rc or not output.stdout.strip():
            rows = [f"{pod} ends with rc {output.rc} and says {excerpt(output.stderr)}"]
            raise InconclusiveError(Finding("the pod does not tell its mounts", details=rows))
        return MountedDevice(find_mounted_device(output.stdout, MOUNT_PATH))

    @query
    def write_marker(self, pod: ExecTarget, marker: str) -> Query[ExecOutput]:
        """Write the marker, and read it back."""
        argv = (
            "sh",
            "-c",
            f'printf "%s" "$1" > {_MARKER_PATH} && sync && cat {_MARKER_PATH}',
            "sh",
            marker,
        )
        return read_exec_output(
            (yield pod.build_request(*argv, timeout=self.cluster.limits.kubectl))
        )

    @query
    def read_marker(self, pod: ExecTarget) -> Query[ExecOutput]:
        """Read the marker."""
        return read_exec_output(
            (yield pod.build_request("cat", _MARKER_PATH, timeout=self.cluster.limits.kubectl))
        )


def find_mounted_device(text: str, mount_path: str) -> str:
    """What `/proc/mounts` says is mounted there last; empty for nothing."""
    rows = [row.split(" ") for row in text.splitlines()]
    found = [row[0] for row in rows if len(row) >= 3 and row[1] == mount_path]
    return found[-1] if found else ""


def check_no_mount_failure(pod: ExecTarget, warnings: Sequence[str]) -> Findings:
    """Why a pod does not run, if it is the volume; an earlier failure to mount it is none."""
    found = [
        f"{pod}: {excerpt(each)}" for each in warnings if each.startswith(_MOUNT_FAILURE_EVENTS)
    ]
    if not found or any(each.startswith(_POST_MOUNT_EVENTS) for each in warnings):
        return ()
    look = "kubectl -n kube-system logs -l component=nodeplugin -c csi-rbdplugin"
    return (
        Finding("the pod does not run, its volume is not mounted", details=found[-1:], hint=look),
    )


def check_device_is_rbd(device: MountedDevice, pod: ExecTarget) -> Findings:
    """What is mounted is a block device of RBD, and not the container's own file system."""
    if not device.is_not_rbd:
        return ()
    seen = f"the pod has {excerpt(device.name)} mounted at {MOUNT_PATH}"
    return (Finding(seen, expected="must be an RBD device", details=[str(pod)]),)


def check_marker_content(result: ExecOutput, marker: str, pod: ExecTarget) -> Findings:
    """The file on the volume is the marker."""
    if (result.rc, result.stdout) == (0, marker):
        return ()
    read = f"{pod} reads {excerpt(result.stdout)} (rc {result.rc}, {excerpt(result.stderr)})"
    rows = [read, f"written was {excerpt(marker)}"]
    return (Finding("the volume does not hold what was written to it", details=rows),)
