"""The kernel parameters with which a node forwards its pods' packets, by IP version."""

from typing import Final

FORWARDING_SETTINGS: Final = {4: "net.ipv4.ip_forward", 6: "net.ipv6.conf.all.forwarding"}
READ_FORWARDING_COMMANDS: Final = {
    family: f"cat /proc/sys/{setting.replace('.', '/')}"
    for family, setting in FORWARDING_SETTINGS.items()
}
FIND_SYSCTL_COMMAND: Final = "sudo grep -rsE 'ip_forward|forwarding' /etc/sysctl.conf /etc/sysctl.d"
