"""The Ceph monitor: Debian's ceph-mon as a quorum of one, without any storage."""

from __future__ import annotations

import uuid
from typing import TYPE_CHECKING, Final

from machines import topology
from machines.console import progress_step
from machines.container import Container

if TYPE_CHECKING:
    from machines.build import Layers

MONITOR_UNIT: Final = "ceph-mon.service"
_MONITOR: Final = Container(topology.MONITOR)
_MONITOR_NAME: Final = topology.MONITOR.name
_DATA_DIR: Final = f"/var/lib/ceph/mon/ceph-{_MONITOR_NAME}"
_START_TIMEOUT_SECONDS: Final = 30.0


def start_monitor(layers: Layers) -> None:
    """Boot the monitor's machine, create the monitor and wait until it accepts connections.

    Raises:
        LabError: The monitor did not start. The message includes its journal.
    """
    with progress_step(f"booting {_MONITOR_NAME} and its monitor"):
        _MONITOR.start(layers)
        _MONITOR.wait_for_boot()
        _MONITOR.write_file("/etc/ceph/ceph.conf", render_ceph_conf(str(uuid.uuid4())))
        _MONITOR.write_file(f"/etc/systemd/system/{MONITOR_UNIT}", render_unit_file())
        _MONITOR.check_output("install", "-d", "/var/lib/ceph/mon")
        _MONITOR.check_output("ceph-mon", "--mkfs", "-i", _MONITOR_NAME, "--mon-data", _DATA_DIR)
        _MONITOR.check_output("systemctl", "enable", "--now", MONITOR_UNIT)
        _MONITOR.wait_until(
            "monitor",
            lambda: not check_monitor_healthy(),
            timeout=_START_TIMEOUT_SECONDS,
            journal_unit=MONITOR_UNIT,
        )


def check_monitor_healthy() -> list[str]:
    """Return the monitor's problems, or none if both of its ports send Ceph's banner."""
    if not _MONITOR.is_running:
        return [f"{_MONITOR_NAME} is not running"]
    return [
        f"{_MONITOR_NAME}: port {port} sent {banner!r}, expected {expected!r}"
        for port, expected in zip(topology.CEPH_PORTS, ("ceph v2", "ceph v0"), strict=True)
        if not (banner := _read_banner(port)).startswith(expected)
    ]


def _read_banner(port: int) -> str:
    """Connect to a port of the Ceph monitor, and return the first seven bytes it sends."""
    script = f"exec 3<>/dev/tcp/{topology.MONITOR.address}/{port} && head -c 7 <&3"
    return _MONITOR.run(["timeout", "2", "bash", "-c", script]).stdout


def render_ceph_conf(fsid: str) -> str:
    """Return ceph.conf for one monitor on both messenger ports, without authentication."""
    msgr2, msgr1 = (f"{topology.MONITOR.address}:{port}" for port in topology.CEPH_PORTS)
    return f"""[global]
fsid = {fsid}
mon initial members = {_MONITOR_NAME}
mon host = [v2:{msgr2},v1:{msgr1}]
auth cluster required = none
auth service required = none
auth client required = none
osd erasure code plugins =
mon data avail warn = 0
mon data avail crit = 0
log to stderr = true
log file =
mon cluster log file =
"""


def render_unit_file() -> str:
    """Return the systemd unit that runs the monitor."""
    return f"""[Unit]
Description=Ceph monitor
Wants=network-online.target
After=network-online.target

[Service]
RuntimeDirectory=ceph
ExecStart=/usr/bin/ceph-mon -f -i {_MONITOR_NAME}
Restart=on-failure

[Install]
WantedBy=multi-user.target
"""
