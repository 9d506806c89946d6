"""A database on its own busy mount, beside a killall that would delete it."""

import re
from typing import Final

from machines.pods.restore.workload import DATABASE_DIR
lazy from machines.container import Container

_NEW_KILLALL_PATH: Final = "/usr/local/lib/machines-lab/rke2-killall.sh"
_KILLALL_PATH: Final = "/usr/local/bin/rke2-killall.sh"
_MARKER_FILE: Final = f"{DATABASE_DIR}/must-survive"


def convert_to_old_killall(script: str) -> str:
    """Return a killall with the behaviour that RKE2's had up to v1.30.3.

    It then also removes every mount in the data directory, even one that it could not unmount.
    """
    script = re.sub(r"(?m)^( *)(umount .*) && rm", r"\1\2\n\1rm", script)
    unmount_data = r'\g<0>\ndo_unmount_and_remove "$RKE2_DATA_DIR"'
    return re.sub(r"(?m)^do_unmount_and_remove '?/run/k3s'?$", unmount_data, script)


def endanger_database(server: Container) -> None:
    """Make `server/db` a mount point, keep it busy, and install the old killall."""
    # A directory that is bound onto itself is a mount, and etcd can keep running meanwhile.
    server.check_output("mount", "--bind", DATABASE_DIR, DATABASE_DIR)
    server.write_file(_MARKER_FILE, "")
    server.check_output("systemd-run", f"--working-directory={DATABASE_DIR}", "sleep", "infinity")
    script = convert_to_old_killall(server.read_file(_NEW_KILLALL_PATH))
    server.write_file(_KILLALL_PATH, script, 0o755)


def install_new_killall(server: Container) -> None:
    """Replace the old killall with the one that spares RKE2's data."""
    server.write_file(_KILLALL_PATH, server.read_file(_NEW_KILLALL_PATH), 0o755)


def require_mount_intact(server: Container) -> None:
    """Require that `server/db` is still mounted, and has not been emptied."""
    server.check_output("mountpoint", DATABASE_DIR)
    server.check_output("ls", _MARKER_FILE)
