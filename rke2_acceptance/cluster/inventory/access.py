"""How the suite reaches a cluster and its hosts, and where RKE2 is installed on a node."""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import IntEnum, StrEnum
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from typing import Final, Self

# Users may pass the public unions to `isinstance`, which refuses a `type` alias.
IpAddress = IPv4Address | IPv6Address
HostAddress = IpAddress | str
"""An IP address or a DNS name."""
API_ONLY: Final = "API only"
"""What every output calls a run that has a kubeconfig and no SSH."""


class Access(IntEnum):
    """How much of a cluster a run can read. Each level includes those before it."""

    OBJECTS = 1
    PROXY = 2
    HOSTS = 3


class ReasonCode(StrEnum):
    """Why a check or a portion of it was left out. The values are stored in the log."""

    NO_ACCESS = "no-access"
    """It needs SSH or `nodes/proxy`, which this run does not have."""
    NOT_CHECKED = "not-checked"
    """Its request was refused, was answered by a proxy, or could not be made."""
    UNTESTED_PATHS = "untested-paths"
    OTHER = "other"


class Reason(str):  # noqa: SLOT000
    """The text that says why something was left out, with the code that the suite acts on."""

    code: str
    obstacle: str = ""
    """What kept the run from checking the portion, if it has tried to."""

    def __new__(cls, text: str, code: str = "") -> Self:
        """Create a reason. Without a code, it keeps that of the text, or else has `OTHER`."""
        reason = super().__new__(cls, text)
        reason.code = str(code or (text.code if isinstance(text, Reason) else ReasonCode.OTHER))
        reason.obstacle = text.obstacle if isinstance(text, Reason) else ""
        return reason


OUT_OF_REACH: Final = frozenset({ReasonCode.NO_ACCESS, ReasonCode.NOT_CHECKED})
"""The codes of the portions that the cluster may well have, but that the run could not reach."""
MISSING_ACCESS: Final = {
    Access.PROXY: f"{API_ONLY}, and this user may not use nodes/proxy",
    Access.HOSTS: f"{API_ONLY}, and this needs SSH",
}
NOT_CHECKED: Final = "not checked, because "


def not_checked_because(obstacle: str) -> Reason:
    """Return the reason for a portion that the run has tried to check in vain."""
    reason = Reason(f"{NOT_CHECKED}{obstacle}", ReasonCode.NOT_CHECKED)
    reason.obstacle = obstacle
    return reason


@dataclass(frozen=True, slots=True)
class ApiLogin:
    """How a run without SSH reaches the API, and what it has learned about that connection.

    Attributes:
        server: The URL in the kubeconfig.
        kubectl: The kubectl command that reaches the same server as the same user.
        may_proxy: Whether the user may reach the kubelets through `nodes/proxy`.
        groups: The preferred version of each API group that the cluster serves.
        clock_offset: How far the API server's clock is ahead of the workstation's.
        certificate_expiry: When the client certificate in the kubeconfig expires, if it has one.
        checks_with_evidence: The certificate checks for which the API has something to report.
        may_read_uid: Whether the user may read kube-system, whose UID identifies the cluster.
    """

    server: str
    kubectl: str
    may_proxy: bool = False
    groups: dict[str, str] = field(default_factory=dict)
    clock_offset: timedelta = timedelta()
    certificate_expiry: datetime | None = None
    checks_with_evidence: frozenset[str] = frozenset()
    may_read_uid: bool = True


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
