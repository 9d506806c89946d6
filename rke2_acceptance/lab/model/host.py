"""One machine's state: units, processes, background jobs, files, addresses and clock."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import Enum, auto
from typing import Any

import yaml

from rke2_acceptance.common.workstation.yaml_loader import load_yaml
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.model.versions import Rke2Installation
lazy from rke2_acceptance.lab.model.filesystem import FileSystem, SharedDirectory
lazy from rke2_acceptance.lab.model.layout import Machine

_CONFIG_PATH = "/etc/rancher/rke2/config.yaml"


@dataclass(frozen=True, slots=True)
class TransientService:
    """A one-shot service as `systemd-run` describes it."""

    name: str  # with `.service`
    argv: tuple[str, ...]  # what it runs; the program is a path
    # With RemainAfterExit, the service stays `active (exited)` until it is stopped.
    remain_after_exit: bool = False
    # Files that stdout and stderr are appended to; empty is the journal.
    output_paths: tuple[str, str] = ("", "")
    # With Restart=on-failure, the seconds until a failed service is restarted.
    restart_delay: float | None = None


@dataclass(slots=True)
class BackgroundJobs:
    """The background tasks, timers and locks of one host."""

    # Transient services that run now.
    services: dict[str, asyncio.Task[int]] = field(default_factory=dict)
    # Transient timers that wait.
    timers: dict[str, asyncio.TimerHandle | None] = field(default_factory=dict)
    locks: dict[str, asyncio.Lock] = field(default_factory=dict)
    # The start of RKE2, and its restarts after it ended by itself.
    server_start_task: asyncio.Task[int] | None = None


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
    """A systemd unit as `systemctl show` reports it."""

    name: str
    description: str
    active: str = "active"
    sub: str = "running"
    result: str = "success"
    restarts: int = 0
    # The unit file state that applies while the unit is not masked.
    file_state: str = "enabled"
    started: datetime | None = None
    pid: int = 0
    load: str = "loaded"
    # The exit status of the main process.
    status: int = 0
    # Whether `systemctl mask` prevents the unit from starting.
    masked: bool = False

    @property
    def is_transient(self) -> bool:
        """Return whether `systemd-run` created the unit, which is then unloaded when unused."""
        return self.file_state == "transient"

    def as_stopped(self) -> SystemdUnit:
        """Return a copy of the unit in the state after a clean stop."""
        return replace(self, active="inactive", sub="dead", result="success", pid=0)

    def as_failed(self, result: str) -> SystemdUnit:
        """Return a copy of the unit in the failed state with this result."""
        return replace(self, active="failed", sub="failed", result=result, pid=0)

    def as_running(self, since: datetime, pid: int) -> SystemdUnit:
        """Return a copy of the unit in the running state."""
        return replace(
            self, active="active", sub="running", result="success", started=since, pid=pid
        )


@dataclass(frozen=True, slots=True)
class VrrpSettings:
    """The keepalived settings of one server."""

    priority: int
    # The check script's weight. With 0, a failing check puts the instance in the FAULT state.
    weight: int = 0
    # Whether this node leaves the VIP with a running master that has a lower priority.
    nopreempt: bool = False


@dataclass(frozen=True, slots=True)
class InterfaceAddress:
    """An IP address on a network interface."""

    address: str
    prefix: int
    interface: str = "eth0"


@dataclass(frozen=True, slots=True)
class EncryptionState:
    """The Secrets encryption status that one server reports, which may differ from others."""

    enabled: bool = True
    stage: str = "start"
    kind: str = "AES-CBC"
    key: str = "aescbckey"


@dataclass(slots=True)
class Host:
    """The state of one simulated machine."""

    machine: Machine
    files: FileSystem
    machine_id: str
    boot_id: str
    units: dict[str, SystemdUnit] = field(default_factory=dict)
    # Running processes other than units, such as `etcd`, `kube-apiserver` and `supervisor`.
    processes: set[str] = field(default_factory=set)
    addresses: list[InterfaceAddress] = field(default_factory=list)
    vrrp: VrrpSettings | None = None
    # Whether keepalived was killed by SIGKILL and left the VIP on the interface.
    has_stale_vip: bool = False
    clock_offset: float = 0.0
    sudo: bool = True
    # The password that sudo accepts if `sudo` is false.
    sudo_password: str | None = None
    allows_tcp_forwarding: bool = True
    link: LinkState = LinkState.UP
    ssh: SshdState = SshdState.ACCEPTING
    # Identifies the host's current SSH key. Generation 0 is the key listed in known_hosts.
    key_generation: int = 0
    key_known: bool = True
    api_hangs: bool = False
    # The names and addresses in the API's serving certificate.
    certificate_names: tuple[str, ...] = ()
    has_foreign_certificate: bool = False
    jobs: BackgroundJobs = field(default_factory=BackgroundJobs)
    journal: list[JournalEntry] = field(default_factory=list)
    # The etcd pod's log files, one per container. The last one is in use.
    etcd_logs: list[str] = field(default_factory=list)
    # The free space on the root file system.
    free_disk_bytes: int = 71_940_702_208
    encryption: EncryptionState = field(default_factory=EncryptionState)
    # Lines to add to the standard contents of `/proc/mounts`.
    mounts: list[str] = field(default_factory=list)
    has_default_route: bool = True
    # The other programs that listen, by port. The port also serves as the process ID.
    foreign_listeners: dict[int, str] = field(default_factory=dict)
    # When the kubelet last stopped and started reporting, by the host's clock. None means before
    # the lab started.
    kubelet_stopped_at: datetime | None = None
    kubelet_started_at: datetime | None = None
    # The time of the kubelet's last heartbeat, if a fault has stopped its heartbeats.
    last_heartbeat_at: datetime | None = None
    rke2: Rke2Installation = field(default_factory=Rke2Installation)
    # The directory for the state of a roll, if this host can keep one.
    shared_directory: SharedDirectory | None = None
    # The namespace and name of the pod, if this host represents a container.
    pod: tuple[str, str] | None = None

    @property
    def is_kubelet_reporting(self) -> bool:
        """Return whether the host's kubelet is running and can reach the API."""
        return "kubelet" in self.processes and self.link is LinkState.UP

    @property
    def name(self) -> str:
        """Return the host name."""
        return self.machine.name

    @property
    def data_dir(self) -> str:
        """Return RKE2's data directory."""
        return self.machine.paths.data_dir

    @property
    def db_dir(self) -> str:
        """Return the directory that has a server's etcd database."""
        return f"{self.data_dir}/server/db"

    @property
    def snapshots_dir(self) -> str:
        """Return the directory that has a server's etcd snapshots.

        A configured directory is used once it exists, so that a scenario need not create it.
        """
        configured = str(self.read_settings().get("etcd-snapshot-dir", [""])[-1])
        is_usable = configured.startswith("/") and self.files.exists(configured)
        return configured if is_usable else f"{self.db_dir}/snapshots"

    def read_settings(self) -> dict[str, list[Any]]:
        """Return the values of each key in config.yaml and its drop-ins, skipping damaged files."""
        names = sorted(self.files.list_directory(f"{_CONFIG_PATH}.d"))
        drop_ins = [
            f"{_CONFIG_PATH}.d/{name}" for name in names if name.endswith((".yaml", ".yml"))
        ]
        settings: dict[str, list[Any]] = {}
        for path in (_CONFIG_PATH, *drop_ins):
            with suppress(FileError, yaml.YAMLError, AttributeError):
                for key, value in load_yaml(self.files.read(path)).items():
                    name = key.removesuffix("+")
                    earlier = settings.get(name, []) if key.endswith("+") else []
                    settings[name] = earlier + (value if isinstance(value, list) else [value])
        return settings

    def synchronize_files(self) -> None:
        """Exchange the files of the shared directory with the other labs."""
        if self.shared_directory is not None:
            self.shared_directory.synchronize()

    def is_unit_active(self, unit: str) -> bool:
        """Return whether the unit exists and is active."""
        state = self.units.get(unit)
        return state is not None and state.active == "active"


@dataclass(frozen=True, slots=True)
class JournalEntry:
    """An entry of the systemd journal."""

    timestamp: datetime
    # The unit under which `journalctl -u` shows the entry.
    unit: str
    program: str  # SYSLOG_IDENTIFIER; `systemd` speaks about the unit
    pid: int
    message: str
    priority: int = 6  # syslog's
