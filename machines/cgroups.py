"""The control group that contains every process of the lab, so that none can be lost.

Only those processes keep the namespaces, mounts and bridges alive. When the group is empty, nothing
of the lab is left in the kernel.
"""

import errno
import os
import shlex
import signal
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from machines.errors import LabError

_ROOT_CGROUP: Final = "rke2-acceptance"
_CGROUP_MOUNT: Final = Path("/sys/fs/cgroup")
_OWN_CGROUPS_FILE: Final = Path("/proc/self/cgroup")
_KILL_TIMEOUT_SECONDS: Final = 15.0
_RESOURCE_CONTROLLERS: Final = (
    *("blkio", "cpu", "cpuacct", "cpuset"),
    *("devices", "freezer", "memory", "pids"),
)
# Eight times the default, so that the control planes keep their leases on a busy host.
_CPU_SHARES: Final = 8192
# The errors for a cgroup that was removed before, or after, its file was opened.
_CGROUP_REMOVED_ERRNOS: Final = {errno.ENOENT, errno.ENODEV}


def list_hierarchies() -> tuple[Path, ...]:
    """Return the cgroup hierarchies that systemd uses: one, or two on a hybrid host.

    Raises:
        LabError: No hierarchy is mounted.
    """
    if (_CGROUP_MOUNT / "cgroup.controllers").exists():
        return (_CGROUP_MOUNT,)
    hierarchies = tuple(
        path for name in ("systemd", "unified") if (path := _CGROUP_MOUNT / name).is_dir()
    )
    if not hierarchies:
        raise LabError(f"no control group hierarchy is mounted at {_CGROUP_MOUNT}")
    return hierarchies


def get_cgroup_paths(unit: str) -> tuple[Path, ...]:
    """Return the cgroup paths of a machine or of a process that holds a namespace."""
    return tuple(root / _ROOT_CGROUP / unit for root in list_hierarchies())


def create_cgroups(unit: str) -> tuple[Path, ...]:
    """Create the cgroups of `unit` and return their paths."""
    groups = get_cgroup_paths(unit)
    for group in groups:
        group.mkdir(parents=True, exist_ok=True)
    return groups


def create_resource_cgroups(unit: str, *, for_kubelet: bool) -> tuple[Path, ...]:
    """Create a machine's resource cgroups, and return their paths.

    Each machine gets an equal share of the CPUs, so that a busy one does not starve the others.
    A kubelet also needs the other controllers to limit its pods.

    On a host with cgroup v1, each controller has a hierarchy of its own. The new groups are below
    those of this process, so that its limits also apply to the lab.
    """
    wanted = _RESOURCE_CONTROLLERS if for_kubelet else ("cpu",)
    groups = []
    for line in _OWN_CGROUPS_FILE.read_text().splitlines():
        _, controllers, current = line.split(":", 2)
        if controllers.partition(",")[0] not in wanted:
            continue
        lab_group = _CGROUP_MOUNT / controllers / current.lstrip("/") / _ROOT_CGROUP
        for group in (lab_group, lab_group / unit):
            group.mkdir(exist_ok=True)
            # A cpuset accepts no process until it has CPUs and memory nodes.
            for setting in (group / "cpuset.cpus", group / "cpuset.mems"):
                if setting.exists():
                    setting.write_text((group.parent / setting.name).read_text())
        if (lab_group / "cpu.shares").exists():
            (lab_group / "cpu.shares").write_text(f"{_CPU_SHARES}\n")
        groups.append(lab_group / unit)
    return tuple(groups)


def build_join_script(groups: Iterable[Path]) -> str:
    """Return the shell commands that move the shell, and so its future children, into cgroups."""
    return " && ".join(f"echo $$ > {shlex.quote(str(group / 'cgroup.procs'))}" for group in groups)


def build_priority_prefix(unit: str) -> list[str]:
    """Return the command prefix that runs a program in `unit`, where no machine can starve it.

    Outside the lab's cgroups, a program gets a ninth of the CPUs while the machines are busy. The
    requests of a drill's sampler would then time out, although the API answers them.
    """
    cpu_groups = create_resource_cgroups(unit, for_kubelet=False)
    for group in cpu_groups:
        (group / "cpu.shares").write_text(f"{_CPU_SHARES}\n")
    script = build_join_script([*create_cgroups(unit), *cpu_groups])
    return ["sh", "-c", f'{script} && exec "$@"', "sh"]


def remove_resource_cgroups() -> None:
    """Remove the groups that `create_resource_cgroups` made in any process, once they are empty."""
    for controller in _RESOURCE_CONTROLLERS:
        for group in list((_CGROUP_MOUNT / controller).rglob(_ROOT_CGROUP)):
            _remove_cgroup(group)


def list_pids(unit: str = "") -> set[int]:
    """Return the pids in `unit`, or in the whole lab if no unit is given."""
    pids: set[int] = set()
    for group in get_cgroup_paths(unit):
        # Cgroups can be removed during the scan, and `os.walk` skips those.
        for directory, _, _ in os.walk(group):
            pids.update(_read_pids(Path(directory) / "cgroup.procs"))
    return pids


def _read_pids(procs_file: Path) -> list[int]:
    """Return the process IDs in a `cgroup.procs` file, or none if the cgroup is gone."""
    try:
        return [int(pid) for pid in procs_file.read_text().split()]
    except OSError as error:
        if error.errno in _CGROUP_REMOVED_ERRNOS:
            return []
        raise


def list_units() -> list[str]:
    """Return the names of the lab's machines and namespace holders that have a cgroup."""
    names = {
        group.name
        for root in list_hierarchies()
        for group in (root / _ROOT_CGROUP).glob("*")
        if group.is_dir()
    }
    return sorted(names)


def kill_processes(unit: str = "") -> int:
    """Kill every process of `unit`, or of the whole lab, and remove the cgroups.

    Returns:
        The number of processes that were killed.

    Raises:
        LabError: A process is still running after 15 seconds.
    """
    killed: set[int] = set()
    deadline = time.monotonic() + _KILL_TIMEOUT_SECONDS
    while alive := list_pids(unit):
        if time.monotonic() > deadline:
            raise LabError(f"processes {sorted(alive)} of the lab did not exit")
        for pid in alive:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue
        killed |= alive
        time.sleep(0.05)
    for group in get_cgroup_paths(unit):
        _remove_cgroup(group)
    return len(killed)


def _remove_cgroup(group: Path) -> None:
    """Remove a cgroup and all cgroups below it, if it exists."""
    if not group.is_dir():
        return
    for path in sorted(group.rglob("*"), key=lambda path: len(path.parts), reverse=True):
        if path.is_dir():
            path.rmdir()
    group.rmdir()
