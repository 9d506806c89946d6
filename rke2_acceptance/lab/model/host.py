"""One machine's state: units, processes, files, addresses, clock and how it can be reached."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model.jobs import BackgroundJobs

if TYPE_CHECKING:
    from datetime import datetime

    from rke2_acceptance.lab.model.filesystem import FileSystem
    from rke2_acceptance.lab.model.layout import Machine


class LinkState(Enum):
    """What the network does with packets for the host."""

    UP = auto()
    DOWN = auto()
    DROPPED = auto()


class SshdState(Enum):
    """What the host's sshd does."""

    ACCEPTING = auto()
    REFUSED = auto()
    SILENT = auto()
    NO_KEY_ACCEPTED = auto()


@dataclass(frozen=True, slots=True)
class SystemdUnit:
    """A systemd unit as `systemctl show` tells it."""

    name: str
    description: str
    active: str = "active"
    sub: str = "running"
    result: str = "success"
    restarts: int = 0
    file_state: str = "enabled"  # as it is without a mask
    started: datetime | None = None
    pid: int = 0
    load: str = "loaded"
    status: int = 0  # exit status of the main process
    masked: bool = False  # `systemctl mask` forbids every start

    @property
    def is_transient(self) -> bool:
        """Whether `systemd-run` made it; it is gone as soon as nothing needs it."""
        return self.file_state == "transient"

    def as_stopped(self) -> SystemdUnit:
        """The unit after a clean stop."""
        return replace(self, active="inactive", sub="dead", result="success", pid=0)

    def as_failed(self, result: str) -> SystemdUnit:
        """The unit after its main process ended by itself."""
        return replace(self, active="failed", sub="failed", result=result, pid=0)

    def as_running(self, since: datetime, pid: int) -> SystemdUnit:
        """The unit after a start."""
        return replace(
            self, active="active", sub="running", result="success", started=since, pid=pid
        )


@dataclass(frozen=True, slots=True)
class VrrpSettings:
    """keepalived on one control plane."""

    priority: int
    weight: int = 0  # the check script's; 0 means that a failing check is a fault of the instance
    nopreempt: bool = False  # it leaves the VIP with a living master of lower priority


@dataclass(frozen=True, slots=True)
class InterfaceAddress:
    """An IPv4 address that is not the machine's own one."""

    address: str
    prefix: int
    interface: str = "eth0"


@dataclass(frozen=True, slots=True)
class EncryptionState:
    """What a server says of the encryption of Secrets: its own view, not the cluster's."""

    enabled: bool = True
    stage: str = "start"
    kind: str = "AES-CBC"
    key: str = "aescbckey"


@dataclass(slots=True)
class Host:
    """One machine."""

    machine: Machine
    files: FileSystem
    machine_id: str
    boot_id: str
    units: dict[str, SystemdUnit] = field(default_factory=dict)
    # What runs beside systemd's own: `etcd`, `kube-apiserver`, `supervisor`, …
    processes: set[str] = field(default_factory=set)
    addresses: list[InterfaceAddress] = field(default_factory=list)
    vrrp: VrrpSettings | None = None
    has_stale_vip: bool = False  # keepalived died by SIGKILL and left the VIP on the interface
    clock_offset: float = 0.0
    sudo: bool = True
    link: LinkState = LinkState.UP
    ssh: SshdState = SshdState.ACCEPTING
    key_generation: int = 0  # 0 is the host key of the known_hosts file
    key_known: bool = True
    api_hangs: bool = False
    # Addresses in the API's serving certificate, when not the designed ones.
    certificate_names: tuple[str, ...] | None = None
    has_foreign_certificate: bool = False
    jobs: BackgroundJobs = field(default_factory=BackgroundJobs)
    journal: list[JournalEntry] = field(default_factory=list)
    # Paths of the etcd pod's log files, one a container, the last one in use.
    etcd_logs: list[str] = field(default_factory=list)
    free_disk_bytes: int = 71_940_702_208  # bytes free on the root file system
    encryption: EncryptionState = field(default_factory=EncryptionState)
    mounts: list[str] = field(default_factory=list)  # lines of `/proc/mounts` beyond the usual ones
    # When its kubelet last stopped and began to write to the API, on the host's own clock; None is
    # before this lab's time.
    kubelet_stopped_at: datetime | None = None
    kubelet_started_at: datetime | None = None
    # Namespace and name of the pod, if this is what runs in a container sees as its host.
    pod: tuple[str, str] | None = None

    @property
    def is_kubelet_reporting(self) -> bool:
        """Whether its kubelet runs and can tell the API so."""
        return "kubelet" in self.processes and self.link is LinkState.UP

    @property
    def name(self) -> str:
        """The host name."""
        return self.machine.name

    def is_unit_active(self, unit: str) -> bool:
        """Whether the unit is there and active."""
        known = self.units.get(unit)
        return known is not None and known.active == "active"


@dataclass(frozen=True, slots=True)
class JournalEntry:
    """One entry."""

    timestamp: datetime
    unit: str  # whose `-u` shows it
    program: str  # SYSLOG_IDENTIFIER; `systemd` speaks about the unit
    pid: int
    message: str
    priority: int = 6  # syslog's
