"""The base image of every machine: Debian, bootstrapped once and kept in the cache."""

import hashlib
from pathlib import Path
from typing import Final

from machines import dirs, topology
from machines.commands import run_command
from machines.console import progress_step

DEBIAN_SUITE: Final = "bookworm"
PACKAGES: Final = (
    "bind9-dnsutils",
    "busybox",
    "ca-certificates",
    "curl",
    "dbus",
    "git",
    "iproute2",
    "iputils-arping",
    "iputils-ping",
    "iputils-tracepath",
    "keepalived",
    "less",
    "netcat-openbsd",
    "nftables",
    "openssl",
    "openssh-server",
    "procps",
    "python3",
    "python3-yaml",
    "sudo",
    "systemd",
    "systemd-sysv",
    "traceroute",
    "xxd",
)
CEPH_MONITOR_PACKAGES: Final = (
    "ceph-mon",
    *("libboost-iostreams1.74.0", "libboost-thread1.74.0", "libfmt9", "libibverbs1"),
    *("libleveldb1d", "libnl-route-3-200", "librados2", "librdmacm1", "libsnappy1v5"),
)
"""The Ceph monitor and its libraries, which are only unpacked.

Installing them would add 60 more packages, and units that would run on every machine.
"""

# The image has no machine ID or host key, because machines must not share them. Timers are masked
# because they would take time from the two cores that three control planes share.
_POST_INSTALL_SCRIPT: Final = f"""
useradd --create-home --shell /bin/bash --uid 1000 {topology.SSH_USER}
passwd --lock root
printf '%s ALL=(ALL) NOPASSWD:ALL\\n' {topology.SSH_USER} > /etc/sudoers.d/90-{topology.SSH_USER}
chmod 0440 /etc/sudoers.d/90-{topology.SSH_USER}
cat > /etc/ssh/sshd_config.d/10-lab.conf <<'END'
PasswordAuthentication no
KbdInteractiveAuthentication no
PermitRootLogin no
AllowUsers {topology.SSH_USER}
HostKey /etc/ssh/ssh_host_ed25519_key
UseDNS no
PrintMotd no
END
systemctl disable keepalived.service nftables.service
systemctl mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer \\
    e2scrub_reap.service fstrim.timer getty.target console-getty.service
systemctl set-default multi-user.target
mkdir -p /var/log/journal
apt-get update -qq
mkdir /tmp/monitor
cd /tmp/monitor
apt-get download -qq {" ".join(CEPH_MONITOR_PACKAGES)}
for package in *.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar --extract --keep-directory-symlink --directory=/
done
cd /
rm -rf /tmp/monitor
rm -f /etc/ssh/ssh_host_* /etc/machine-id /var/lib/dbus/machine-id /etc/hostname
apt-get clean
rm -rf /var/lib/apt/lists/*
"""


def compute_cache_key() -> str:
    """Return a key that changes whenever the image's packages or setup script change."""
    recipe = repr((DEBIAN_SUITE, PACKAGES, _POST_INSTALL_SCRIPT))
    return hashlib.sha256(recipe.encode()).hexdigest()[:16]


def get_image_dir() -> Path:
    """Return the cache directory for the root file system, which may not exist yet."""
    return dirs.get_cache_dir() / f"image-{compute_cache_key()}"


def build_image() -> Path:
    """Bootstrap the base image unless it is cached, and return its root directory.

    Raises:
        LabError: debootstrap or the setup script failed. The message includes the end of the
            output.
    """
    target = get_image_dir()
    if target.is_dir():
        return target
    with dirs.build_atomically(target) as partial:
        partial.parent.mkdir(parents=True, exist_ok=True)
        with progress_step(f"bootstrapping Debian {DEBIAN_SUITE} with {len(PACKAGES)} packages"):
            run_command(
                [
                    "debootstrap",
                    "--variant=minbase",
                    f"--include={','.join(PACKAGES)}",
                    DEBIAN_SUITE,
                    str(partial),
                ],
                timeout=1200.0,
                isolated=True,
            )
            run_command(
                ["chroot", str(partial), "sh", "-eu"],
                stdin=_POST_INSTALL_SCRIPT,
                timeout=300.0,
                isolated=True,
            )
    return target
