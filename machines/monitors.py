"""The Ceph monitor: Debian's ceph-mon as a quorum of one, and what all daemons share."""

import uuid
from typing import Final

from machines import topology
from machines.console import progress_step
from machines.container import Container
lazy from machines.build import Layers

MONITOR_UNIT: Final = "ceph-mon.service"
CONFIG_PATH: Final = "/etc/ceph/ceph.conf"
_MONITOR: Final = Container(topology.MONITOR)
_MONITOR_NAME: Final = topology.MONITOR.name
_DATA_DIR: Final = f"/var/lib/ceph/mon/ceph-{_MONITOR_NAME}"
_START_TIMEOUT_SECONDS: Final = 30.0
_CREATE_MONITOR_SCRIPT: Final = f"""
admin=/etc/ceph/ceph.client.admin.keyring
initial=/etc/ceph/initial.keyring
ceph-authtool --create-keyring $admin --gen-key --name client.admin \\
    --cap mon 'allow *' --cap mgr 'allow *' --cap osd 'allow *'
ceph-authtool --create-keyring $initial --gen-key --name mon. --cap mon 'allow *'
ceph-authtool $initial --import-keyring $admin
install -d /var/lib/ceph/mon
ceph-mon --mkfs -i {_MONITOR_NAME} --mon-data {_DATA_DIR} --keyring $initial
rm $initial
"""


def start_monitor(layers: Layers) -> None:
    """Boot the monitor's machine, create the monitor and wait until it accepts connections.

    Raises:
        LabError: The monitor did not start. The message includes its journal.
    """
    with progress_step(f"booting {_MONITOR_NAME} and its monitor"):
        _MONITOR.start(layers)
        _MONITOR.wait_for_boot()
        _MONITOR.write_file(CONFIG_PATH, render_ceph_conf(str(uuid.uuid4())))
        _MONITOR.check_output("sh", "-euc", _CREATE_MONITOR_SCRIPT)
        start_daemon("mon", _MONITOR_NAME)
        _MONITOR.wait_until(
            "monitor",
            lambda: not check_monitor_healthy(),
            timeout=_START_TIMEOUT_SECONDS,
            journal_unit=MONITOR_UNIT,
        )


def start_daemon(kind: str, daemon_id: str) -> None:
    """Install and start the unit of a `mon`, `mgr` or `osd` on the monitor's machine."""
    unit = f"ceph-{kind}.service"
    _MONITOR.write_file(f"/etc/systemd/system/{unit}", render_unit_file(kind, daemon_id))
    _MONITOR.check_output("systemctl", "enable", "--now", unit)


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
    """Return ceph.conf for one monitor on both messenger ports, and one OSD in memory."""
    msgr2, msgr1 = (f"{topology.MONITOR.address}:{port}" for port in topology.CEPH_PORTS)
    return f"""[global]
fsid = {fsid}
mon initial members = {_MONITOR_NAME}
mon host = [v2:{msgr2},v1:{msgr1}]
auth allow insecure global id reclaim = false
mgr initial modules =
osd objectstore = memstore
osd pool default size = 1
osd pool default pg autoscale mode = off
osd erasure code plugins =
mon allow pool delete = true
mon data avail warn = 0
mon data avail crit = 0
log file =
mon cluster log file =

[mon]
log to stderr = true

[osd]
public addr = {topology.MONITOR.address}
log to stderr = true
"""


def render_unit_file(kind: str, daemon_id: str) -> str:
    """Return the systemd unit that runs one of Ceph's daemons."""
    return f"""[Unit]
Description=Ceph {kind}
Wants=network-online.target
After=network-online.target

[Service]
RuntimeDirectory=ceph
RuntimeDirectoryPreserve=yes
ExecStart=/usr/bin/ceph-{kind} -f -i {daemon_id}
Restart=on-failure

[Install]
WantedBy=multi-user.target
"""
