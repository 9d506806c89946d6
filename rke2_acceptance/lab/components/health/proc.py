"""The files in /proc that show the load, the devices and the kernel's tables of a quiet host."""

from typing import Final

from rke2_acceptance.lab.model.world import World

_PROC_FILES: Final = {
    "stat": (
        "cpu  90000 0 40000 1300000 9000 0 1000 0 0 0\n"
        "cpu0 45000 0 20000 650000 4500 0 500 0 0 0\n"
        "cpu1 45000 0 20000 650000 4500 0 500 0 0 0\n"
        "btime 1790000000\n"
    ),
    "loadavg": "0.31 0.27 0.22 1/612 40999\n",
    "uptime": "7200.00 13000.00\n",
    "vmstat": "pgfault 88211034\npgmajfault 2210\noom_kill 0\n",
    "diskstats": "   8       0 sda 9120 2210 812004 4410 90211 4100 2210044 61200 0 70100 65610\n",
    "net/dev": (
        "Inter-|   Receive                                                |  Transmit\n"
        " face |bytes    packets errs drop fifo frame compressed multicast|"
        "bytes    packets errs drop fifo colls carrier compressed\n"
        "  eth0: 912004410 2210044 0 0 0 0 0 0 812004410 2110044 0 0 0 0 0 0\n"
    ),
    "mdstat": "Personalities : \nunused devices: <none>\n",
    "sys/fs/file-nr": "3104\t0\t9223372036854775807\n",
    "sys/kernel/pid_max": "4194304\n",
    "sys/kernel/threads-max": "127431\n",
    "sys/net/netfilter/nf_conntrack_count": "1204\n",
    "sys/net/netfilter/nf_conntrack_max": "131072\n",
}


def write_proc_files(world: World) -> None:
    """Write the /proc files on every host."""
    for host in world.hosts.values():
        for name, text in _PROC_FILES.items():
            host.files.add_file(f"/proc/{name}", text.encode(), 0o444)
