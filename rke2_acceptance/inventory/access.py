"""How the suite logs in to a host, and where RKE2 is installed on a node."""

from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from typing import TypeAlias

IpAddress: TypeAlias = IPv4Address | IPv6Address
HostAddress: TypeAlias = IpAddress | str
"""An IP address or a DNS name."""


@dataclass(frozen=True, slots=True)
class Login:
    """The SSH settings of one host. The loader has already applied the inventory's defaults.

    A value of None comes from the SSH configuration if there is an alias. Otherwise it is the
    host's own address, port 22, the local user, the SSH agent or `~/.ssh/known_hosts`.

    Attributes:
        alias: The name that `ssh -G` resolves. Without one, no SSH configuration is read. Together
            with `address`, it means the settings of that alias at another address.
        address: The address to connect to.
        port: The port of the SSH server.
        user: The user to log in as.
        key: The private key file.
        known_hosts: The file that has the host's key.
        sudo: Whether privileged commands need sudo. If not, the user is root.
        via: The name of the bastion or node through which this host is reached. If it is None, the
            host is reached through the cluster's jump hosts, or as its alias says.
    """

    alias: str | None = None
    address: str | None = None
    port: int | None = None
    user: str | None = None
    key: Path | None = None
    known_hosts: Path | None = None
    sudo: bool = True
    via: str | None = None


@dataclass(frozen=True, slots=True)
class Rke2Paths:
    """The location of RKE2 on a node.

    Attributes:
        prefix: The directory that contains `bin/rke2` and `bin/rke2-killall.sh`.
        data_dir: The value of RKE2's `data-dir` setting.
        kubeconfig: The admin kubeconfig that a server writes.
    """

    prefix: str = "/usr/local"
    data_dir: str = "/var/lib/rancher/rke2"
    kubeconfig: str = "/etc/rancher/rke2/rke2.yaml"


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The name or address, and the port, at which the Kubernetes API is reached."""

    host: str
    port: int = 6443

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
