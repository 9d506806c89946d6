"""One machine as a systemd-nspawn container: its disk, its start, and commands inside it."""

from __future__ import annotations

import contextlib
import shlex
import shutil
import subprocess
import time
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from machines import cgroups, dirs, network, topology
from machines.commands import format_tail, run_command
from machines.errors import LabError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from machines.build import Layers
    from machines.topology import Machine

_BOOT_TIMEOUT_SECONDS: Final = 60.0
_POLL_INTERVAL_SECONDS: Final = 0.1
_NSPAWN_REBOOT_EXIT_CODE: Final = 133


@dataclass(frozen=True, slots=True)
class Container:
    """A machine's container. All state is in its folder and its control group."""

    machine: Machine

    @property
    def folder(self) -> Path:
        """Its folder in the lab's state: disk, console log."""
        return dirs.get_state_dir() / "disks" / self.machine.name

    @property
    def upper_dir(self) -> Path:
        """The writable layer before the machine starts; use `root` while it runs."""
        return self.folder / "upper"

    @property
    def root(self) -> Path:
        """The running machine's root directory, seen from the host.

        Raises:
            LabError: it is not running.
        """
        return Path(f"/proc/{self.init_pid}/root")

    @property
    def init_pid(self) -> int:
        """The pid, on the host, of the machine's systemd.

        Raises:
            LabError: it is not running.
        """
        pids = cgroups.list_pids(f"{self.machine.name}/payload/init.scope")
        if not pids:
            raise LabError(f"{self.machine.name} is not running: `python -m machines up`")
        return min(pids)

    @property
    def is_running(self) -> bool:
        """Whether its systemd is there."""
        return bool(cgroups.list_pids(f"{self.machine.name}/payload/init.scope"))

    def write_file(self, path: str, content: str, mode: int = 0o644, owner: int = 0) -> None:
        """Write a file of the machine, running or not; its folder must be there or is made."""
        base = self.root if self.is_running else self.upper_dir
        target = base / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        partial = target.with_name(f".{target.name}.new")
        dirs.write_private_file(partial, content)
        partial.chmod(mode)
        shutil.chown(partial, owner, owner)
        partial.rename(target)

    def read_file(self, path: str) -> str:
        """A file of the running machine.

        Raises:
            LabError: the machine is not running, or has no such file.
        """
        try:
            return (self.root / path.lstrip("/")).read_text()
        except OSError as reason:
            raise LabError(f"{self.machine.name}: {path}: {reason.strerror}") from None

    def start(self, layers: Layers) -> None:
        """Start the machine, and a loop that starts it again whenever it reboots."""
        for name in ("upper", "work", "root"):
            (self.folder / name).mkdir(parents=True, exist_ok=True)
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

    def _build_start_script(self, layers: Layers) -> str:
        machine, folder = self.machine, shlex.quote(str(self.folder))
        groups = cgroups.get_cgroup_paths(machine.name)
        joined = "\n".join(f"echo $$ > {group}/cgroup.procs" for group in groups)
        nspawn = [
            "systemd-nspawn",
            *("--boot", "--register=no", "--keep-unit", "--console=pipe", "--quiet"),
            f"--directory={self.folder}/root",
            f"--machine={machine.name}",
            f"--network-bridge={network.get_bridge(machine)}",
        ]
        attach = ""
        if machine in topology.WAN_ADDRESSES:
            nspawn.append(f"--network-veth-extra={machine.kind}-wan:wan0")
            attach = (
                f"( until ip link set {machine.kind}-wan master {network.WAN_BRIDGE} up; "
                "do sleep 0.1; done ) 2>/dev/null &"
            )
        # /run is a tmpfs of this mount namespace: what nspawn leaves there vanishes with it.
        return f"""set -eu
{joined}
cd {folder}
mount -t tmpfs -o mode=0755 tmpfs /run
mount -t overlay overlay -o lowerdir={layers.lowerdir},upperdir=upper,workdir=work root
while :; do
    {attach}
    rc=0
    {shlex.join(nspawn)} || rc=$?
    [ "$rc" -eq {_NSPAWN_REBOOT_EXIT_CODE} ] || exit "$rc"
done
"""

    def wait_for_boot(self) -> None:
        """Wait until sshd and the network are up.

        Raises:
            LabError: it takes longer than a minute, or the container ended; with its last words.
        """
        wanted = ["systemctl", "is-active", "--quiet", "ssh.service", "machine-network.service"]
        self.wait_until(
            "sshd and its network",
            lambda: all(self.run([*wanted[:3], unit]).returncode == 0 for unit in wanted[3:]),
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
        """Wait until `condition` is true; LabErrors while asking count as not yet.

        Raises:
            LabError: not within `timeout` seconds, or the machine ended; the text names it and has
                its journal.
        """
        started = time.monotonic()
        alive = False
        while time.monotonic() < started + timeout:
            with contextlib.suppress(LabError):
                if condition():
                    return
            there = bool(cgroups.list_pids(self.machine.name))
            if alive and not there:
                break
            alive = there
            time.sleep(_POLL_INTERVAL_SECONDS)
        raise LabError(
            f"{self.machine.name}: no {description} after {time.monotonic() - started:.0f} s; "
            f"its last words:\n{self.read_log_tail(journal_unit)}"
        )

    def run(
        self, argv: Sequence[str], *, stdin: str | None = None, timeout: float = 30.0
    ) -> subprocess.CompletedProcess[str]:
        """Run a command inside as root, whatever its rc.

        Raises:
            LabError: the machine is not running, or the command does not end within `timeout`.
        """
        return run_command(
            [*self.build_nsenter_prefix(), *argv], stdin=stdin, timeout=timeout, check=False
        )

    def check_output(self, *argv: str, stdin: str | None = None, timeout: float = 30.0) -> str:
        """Run a command inside as root that has to succeed; its stdout.

        Raises:
            LabError: it failed; the text names the machine.
        """
        done = self.run(argv, stdin=stdin, timeout=timeout)
        if done.returncode != 0:
            raise LabError(
                f"{self.machine.name}: `{shlex.join(argv)}` ended with rc {done.returncode}:\n"
                + format_tail(done.stderr or done.stdout)
            )
        return done.stdout

    def build_nsenter_prefix(self) -> list[str]:
        """The command prefix that runs a program inside as root."""
        return ["nsenter", f"--target={self.init_pid}", "--all", "--wdns=/root", "--"]

    def read_log_tail(self, unit: str = "") -> str:
        """The tail of the machine's journal (of `unit`, if named), or of its console."""
        if self.is_running:
            query = ["journalctl", "--no-pager", "--lines=25", "--output=short"]
            done = self.run([*query, f"--unit={unit}"] if unit else query)
            return format_tail(done.stdout or done.stderr, 25)
        console = self.folder / "console.log"
        if console.exists():
            return format_tail(console.read_text(errors="backslashreplace"), 25)
        return "    (it never started)"
