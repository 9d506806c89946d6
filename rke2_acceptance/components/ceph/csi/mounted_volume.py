"""Checks of a volume from inside a pod: the mounted device and a marker file (F2.b, F2.c)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings
from rke2_acceptance.queries.kube.pod_exec import ExecOutput, ExecTarget, read_exec_output
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Sequence

MOUNT_PATH: Final = "/mnt/data"
_MARKER_PATH: Final = f"{MOUNT_PATH}/marker.txt"
_RBD_DEVICE: Final = re.compile(r"/dev/(?:rbd|nbd)\d+")
_MOUNT_FAILURE_EVENTS: Final = ("FailedMount:", "FailedAttachVolume:", "FailedMapVolume:")
# These failures can only occur after the kubelet has mounted all volumes of a pod.
_POST_MOUNT_EVENTS: Final = ("Failed:", "BackOff:", "InspectFailed:", "FailedCreatePodSandBox:")


@dataclass(frozen=True, slots=True)
class MountedDevice:
    """The device that is mounted at a path. The name is empty if nothing is mounted."""

    name: str

    @property
    def is_not_rbd(self) -> bool:
        """Return whether the device is anything other than an RBD block device."""
        return not _RBD_DEVICE.fullmatch(self.name)


class MountedVolume(Observer):
    """Commands that run in a pod that mounts the test volume."""

    @query
    def device(self, pod: ExecTarget) -> Query[MountedDevice]:
        """Return the device that the pod has mounted at `MOUNT_PATH`."""
        output = read_exec_output(
            (yield pod.build_request("cat", "/proc/mounts", timeout=self.cluster.limits.kubectl))
        )
        if output.rc or not output.stdout.strip():
            details = [f"{pod} exited with status {output.rc}: {excerpt(output.stderr)}"]
            raise InconclusiveError(Finding("cannot read the pod's mounts", details=details))
        return MountedDevice(find_mounted_device(output.stdout, MOUNT_PATH))

    @query
    def write_marker(self, pod: ExecTarget, marker: str) -> Query[ExecOutput]:
        """Write the marker file in the pod, and return the output of reading it back."""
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
        """Return the output of reading the marker file in the pod."""
        return read_exec_output(
            (yield pod.build_request("cat", _MARKER_PATH, timeout=self.cluster.limits.kubectl))
        )


def find_mounted_device(text: str, mount_path: str) -> str:
    """Return the last device that `/proc/mounts` lists for the path, or an empty string."""
    mounts = [mount.split(" ") for mount in text.splitlines()]
    devices = [mount[0] for mount in mounts if len(mount) >= 3 and mount[1] == mount_path]
    return devices[-1] if devices else ""


def check_no_mount_failure(pod: ExecTarget, warnings: Sequence[str]) -> Findings:
    """Return a finding if the pod's warning events show that its volume failed to mount.

    A mount failure is ignored if another event shows that the mount succeeded later.
    """
    failures = [
        f"{pod}: {excerpt(warning)}"
        for warning in warnings
        if warning.startswith(_MOUNT_FAILURE_EVENTS)
    ]
    if not failures or any(warning.startswith(_POST_MOUNT_EVENTS) for warning in warnings):
        return ()
    hint = "kubectl -n kube-system logs -l component=nodeplugin -c csi-rbdplugin"
    return (
        Finding(
            "the pod is not running because its volume is not mounted",
            details=failures[-1:],
            hint=Diagnose(hint),
        ),
    )


def check_device_is_rbd(device: MountedDevice, pod: ExecTarget) -> Findings:
    """Return a finding unless the mount is an RBD device, not the container's file system."""
    if not device.is_not_rbd:
        return ()
    message = f"the pod has {excerpt(device.name)} mounted at {MOUNT_PATH}"
    return (Finding(message, expected="must be an RBD device", details=[str(pod)]),)


def check_marker_content(result: ExecOutput, marker: str, pod: ExecTarget) -> Findings:
    """Return a finding unless the file that was read from the volume equals the marker."""
    if (result.rc, result.stdout) == (0, marker):
        return ()
    observed = f"{pod} read {excerpt(result.stdout)} (rc {result.rc}, {excerpt(result.stderr)})"
    details = [observed, f"expected {excerpt(marker)}"]
    return (Finding("the volume does not contain what was written to it", details=details),)
