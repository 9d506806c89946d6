"""The simulated `rke2-killall.sh`, whose text says which mounts it removes."""

from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.host import Host

_USUAL_PREFIXES = ("/run/k3s", "/var/lib/kubelet/pods", "/run/netns/cni-")
_OLD_CALL = 'do_unmount_and_remove "${RKE2_DATA_DIR}"\n'


def install_killall(host: Host, prefix: str, *, is_old: bool = False) -> None:
    """Install the script. An old one also removes the mounts in the data directory."""
    calls = "".join(f"do_unmount_and_remove '{path}'\n" for path in _USUAL_PREFIXES)
    text = f"#!/bin/sh\n{calls}{_OLD_CALL if is_old else ''}"
    entry = FileEntry(FileType.FILE, 0o755, content=text.encode(), program="rke2-killall.sh")
    host.files.put(f"{prefix}/bin/rke2-killall.sh", entry)


def remove_data_mounts(host: Host, script: str, data_dir: str) -> None:
    """Delete the files of each mount in the data directory, if the script is an old one.

    The mounts count as busy, so they stay mounted.
    """
    if _OLD_CALL not in script:
        return
    for line in host.mounts:
        target = line.split()[1]
        if target.startswith(data_dir) and host.files.exists(target):
            for name in host.files.list_directory(target):
                host.files.remove(f"{target}/{name}")
