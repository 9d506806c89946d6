"""One machine as a systemd-nspawn container: its disk, its startup and commands inside it."""

import contextlib
import shlex
import shutil
import subprocess
import time
import uuid
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from machines import cgroups, dirs, network, topology
from machines.commands import format_tail, run_command
from machines.errors import LabError
lazy from machines.build import Layers
lazy from machines.topology import Machine

_BOOT_TIMEOUT_SECONDS: Final = 60.0
_POLL_INTERVAL_SECONDS: Final = 0.1
_NSPAWN_REBOOT_EXIT_CODE: Final = 133
# containerd cannot stack its overlays on the machine's, and the kubelet cannot measure one.
_PATHS_OUTSIDE_OVERLAY: Final = (
    "/var/lib/kubelet",
    "/var/lib/rancher/rke2/agent/containerd",
    "/var/log/pods",
)


@dataclass(frozen=True, slots=True)
class Container:
    """A machine's container. All of its state is in its directory and its control group."""

    machine: Machine

    @property
    def folder(self) -> Path:
        """Return the state directory that holds the machine's disk and console log."""
        return dirs.get_state_dir() / "disks" / self.machine.name

    @property
    def upper_dir(self) -> Path:
        """Return the writable layer, for use before the machine starts. Use `root` afterwards."""
        return self.folder / "upper"

    @property
    def root(self) -> Path:
        """Return the running machine's root directory as seen from the host.

        Raises:
            LabError: The machine is not running.
        """
        return Path(f"/proc/{self.init_pid}/root")

    @property
    def init_pid(self) -> int:
        """Return the host pid of the machine's systemd.

        Raises:
            LabError: The machine is not running.
        """
        pids = cgroups.list_pids(f"{self.machine.name}/payload/init.scope")
        if not pids:
            raise LabError(f"{self.machine.name} is not running: `python -m machines up`")
        return min(pids)

    @property
    def is_running(self) -> bool:
        """Return whether the machine's systemd is running."""
        return bool(cgroups.list_pids(f"{self.machine.name}/payload/init.scope"))

    def write_file(self, path: str, content: str, mode: int = 0o644, owner: int = 0) -> None:
        """Write a file in the machine, running or not, and create its directory if needed."""
        base = self.root if self.is_running else self.upper_dir
        target = base / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        partial = target.with_name(f".{target.name}.new")
        dirs.write_private_file(partial, content)
        partial.chmod(mode)
        shutil.chown(partial, owner, owner)
        partial.rename(target)

    def read_file(self, path: str) -> str:
        """Return the content of a file in the running machine.

        Raises:
            LabError: The machine is not running, or the file cannot be read.
        """
        try:
            return (self.root / path.lstrip("/")).read_text()
        except OSError as error:
            raise LabError(f"{self.machine.name}: {path}: {error.strerror}") from None

    def start(self, layers: Layers) -> None:
        """Start the machine, and a loop that starts it again whenever it reboots."""
        for name in ("upper", "work", "root"):
            (self.folder / name).mkdir(parents=True, exist_ok=True)
        if not (self.upper_dir / "etc/machine-id").exists():
            self.write_file("/etc/machine-id", f"{uuid.uuid4().hex}\n", mode=0o444)
        cgroups.create_cgroups(self.machine.name)
        with (self.folder / "console.log").open("ab") as console:
            subprocess.Popen(
                [
                    *network.build_nsenter_prefix(network.FABRIC_NAMESPACE),
                    *("unshare", "--mount", "--propagation", "private"),
                    *("sh", "-c", self._build_start_script(layers)),
                ],
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=subprocess.STDOUT,
                start_new_session=True,
                cwd="/",
            )

    def power_off(self) -> None:
        """Kill every process of the machine without a shutdown. `start` boots it again."""
        # Open connections keep the network namespace alive for a while. With its interface, it
        # would still answer, and the next boot could not create one of the same name.
        self.check_output("ip", "link", "delete", "eth0")
        cgroups.kill_processes(self.machine.name)

    def _build_start_script(self, layers: Layers) -> str:
        """Return the shell script that boots this machine with systemd-nspawn."""
        machine, directory = self.machine, shlex.quote(str(self.folder))
        groups = cgroups.get_cgroup_paths(machine.name)
        has_kubelet = layers.has_real_pods and machine in (*topology.NODES, topology.SPARE_SERVER)
        groups += cgroups.create_resource_cgroups(machine.name, for_kubelet=has_kubelet)
        options = self._prepare_for_real_pods() if has_kubelet else []
        nspawn = [
            "systemd-nspawn",
            *("--boot", "--register=no", "--keep-unit", "--console=pipe", "--quiet"),
            f"--directory={self.folder}/root",
            f"--machine={machine.name}",
            f"--network-bridge={network.get_bridge(machine)}",
            *options,
        ]
        attach = ""
        if machine in topology.WAN_ADDRESSES:
            nspawn.append(f"--network-veth-extra={machine.kind}-wan:wan0")
            attach = (
                f"( until ip link set {machine.kind}-wan master {network.WAN_BRIDGE} up; "
                "do sleep 0.1; done ) 2>/dev/null &"
            )
        # /run is a tmpfs of this mount namespace, so nspawn's files vanish with it.
        return f"""set -eu
{cgroups.build_join_script(groups)} || exit
cd {directory}
mount -t tmpfs -o mode=0755 tmpfs /run
mount -t overlay overlay -o lowerdir={layers.lowerdir},upperdir=upper,workdir=work root
while :; do
    {attach}
    rc=0
    {shlex.join(nspawn)} || rc=$?
    [ "$rc" -eq {_NSPAWN_REBOOT_EXIT_CODE} ] || exit "$rc"
done
"""

    def _prepare_for_real_pods(self) -> list[str]:
        """Create what a kubelet needs outside the machine, and return the options for nspawn."""
        # The node has no resolver, so a pull from any registry but the lab's fails at once.
        self.write_file("/etc/resolv.conf", "nameserver 127.0.0.1\n")
        options = ["--capability=all", "--resolv-conf=off"]
        options.append("--system-call-filter=@keyring bpf perf_event_open")
        # With all capabilities, a unit could otherwise load modules into the host's kernel.
        options.append("--system-call-filter=~@module")
        for path in _PATHS_OUTSIDE_OVERLAY:
            source = self.folder / "volumes" / Path(path).name
            source.mkdir(parents=True, exist_ok=True)
            options.append(f"--bind={source}:{path}")
        return options

    def wait_for_boot(self) -> None:
        """Wait until sshd and the network are up.

        Raises:
            LabError: The boot took over a minute, or the container exited. The message includes the
                end of its log.
        """
        argv = ["systemctl", "is-active", "--quiet", "ssh.service", "machine-network.service"]
        self.wait_until(
            "sshd and its network",
            lambda: all(self.run([*argv[:3], unit]).returncode == 0 for unit in argv[3:]),
            timeout=_BOOT_TIMEOUT_SECONDS,
            journal_unit="",
        )

    def wait_until(
        self,
        description: str,
        condition: Callable[[], bool],
        *,
        timeout: float,
        journal_unit: str = "",
    ) -> None:
        """Wait until `condition` returns true. A `LabError` from it counts as false.

        Raises:
            LabError: The wait timed out, or the machine stopped. The message names the machine and
                includes its journal.
        """
        started = time.monotonic()
        was_running = False
        while time.monotonic() < started + timeout:
            with contextlib.suppress(LabError):
                if condition():
                    return
            is_running = bool(cgroups.list_pids(self.machine.name))
            if was_running and not is_running:
                break
            was_running = is_running
            # Each poll starts processes, which a long wait should not take from the machines.
            time.sleep(_POLL_INTERVAL_SECONDS + min((time.monotonic() - started) / 20, 1.0))
        raise LabError(
            f"{self.machine.name}: no {description} after {time.monotonic() - started:.0f} s; "
            f"end of its log:\n{self.read_log_tail(journal_unit)}"
        )

    def run(
        self, argv: Sequence[str], *, stdin: str | None = None, timeout: float = 30.0
    ) -> subprocess.CompletedProcess[str]:
        """Run a command in the machine as root and return the result, whatever its exit status.

        Raises:
            LabError: The machine is not running, or the command timed out.
        """
        return run_command(
            [*self.build_nsenter_prefix(), *argv], stdin=stdin, timeout=timeout, check=False
        )

    def check_output(self, *argv: str, stdin: str | None = None, timeout: float = 30.0) -> str:
        """Run a command in the machine as root and return its stdout.

        Raises:
            LabError: The command failed. The message names the machine.
        """
        result = self.run(argv, stdin=stdin, timeout=timeout)
        if result.returncode != 0:
            raise LabError(
                (
                    f"{self.machine.name}: `{shlex.join(argv)}` exited with status "
                    f"{result.returncode}:\n"
                )
                + format_tail(result.stderr or result.stdout)
            )
        return result.stdout

    def build_nsenter_prefix(self) -> list[str]:
        """Return the command prefix that runs a program in the machine as root."""
        return ["nsenter", f"--target={self.init_pid}", "--all", "--wdns=/root", "--"]

    def read_journal(self, program: str) -> str:
        """Return everything that the program has logged on the machine."""
        self.check_output("journalctl", "--sync")
        return self.check_output("journalctl", "--quiet", "--output=cat", f"--identifier={program}")

    def read_log_tail(self, unit: str = "") -> str:
        """Return the end of the journal, optionally of one unit, or else of the console log."""
        if self.is_running:
            query = ["journalctl", "--no-pager", "--lines=25", "--output=short"]
            result = self.run([*query, f"--unit={unit}"] if unit else query)
            return format_tail(result.stdout or result.stderr, 25)
        console = self.folder / "console.log"
        if console.exists():
            return format_tail(console.read_text(errors="backslashreplace"), 25)
        return "    (it never started)"
