"""testinfra's `Host`, without the places where it takes "could not ask" for "no"."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from testinfra.host import Host
from testinfra.modules.file import GNUFile
from testinfra.modules.service import SystemdService
from testinfra.modules.socket import LinuxSocketSS

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.requests import HostCommand
from rke2_acceptance.inventory.names import full_name
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.backend import BastionBackend
from rke2_acceptance.reach.errors import failed
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Sequence

    from testinfra.backend.base import CommandResult

    from rke2_acceptance.reach.asker import RemoteAsker


class ClusterHost(Host):  # type: ignore[misc]  # testinfra is not typed
    """One host of the inventory."""

    def __init__(self, asker: RemoteAsker, name: str) -> None:
        name = full_name(name, asker.bastion.names)
        if name not in asker.bastion.names:
            known = f"it has {', '.join(asker.bastion.names)}"
            raise Undecided(Finding(f"the inventory has no host {name!r}", rows=[known]))
        super().__init__(BastionBackend(asker, name))
        self.backend.set_host(self)
        # Every host has Linux and systemd: finding that out would take four round trips.
        for module, kind in {"file": _File, "service": _Service, "socket": _Socket}.items():
            setattr(self, module, type(module, (kind,), {"_host": self}))

    def run_expect(
        self, expected: Sequence[int], command: str, *args: str, **more: Any
    ) -> CommandResult:
        """The result, if its exit code is one that says yes or no; else undecided."""
        result = self.run(command, *args, **more)
        if result.rc not in expected:
            raise _failed(result)
        return result

    def check_output(self, command: str, *args: str, **more: Any) -> str:
        """What a command printed; undecided if it failed."""
        return str(self.run_expect([0], command, *args, **more).stdout.rstrip("\r\n"))


def _failed(result: CommandResult) -> Undecided:
    said = result.stderr_bytes.decode(errors="replace").strip()
    then = "ask inside `with host.sudo():`" if "denied" in said else "run it by hand"
    request = HostCommand(result.backend.hostname, result.command.decode(), 0)
    return failed(request, f"ended with {result.rc}", printable(said), look=then)


class _File(GNUFile):  # type: ignore[misc]
    def run_test(self, command: str, *args: str) -> CommandResult:
        """`test` says no below a folder that may not be entered, too; `cat` has no "no"."""
        asks = command.startswith(("test ", "grep "))
        result = self.run_expect(
            [0, 1] if asks else [0], command.replace("grep -qs", "grep -q"), *args
        )
        if result.rc and command.startswith("test "):
            follow = "" if command.startswith("test -L") else "L"
            why = self.run(f"stat -{follow}c %%F -- %s", self.path)
            if why.rc and not why.stderr_bytes.rstrip().endswith(
                (b"No such file or directory", b"Not a directory")
            ):
                raise _failed(why)
        return result

    def check_output(self, command: str, *args: str) -> str:
        """A digest is cut out here: a pipe to `cut` hides that there is none."""
        first, piped, _ = command.partition(" | cut ")
        output: str = self._host.check_output(first, *args)
        return output.partition(" ")[0] if piped else output


class _Service(SystemdService):  # type: ignore[misc]
    """A systemd that cannot be asked says nothing of a unit, and a prefix is not its name."""

    def _shown(self, name: str) -> str:
        result = self.run_expect([0], "systemctl show -p %s %s", name, self.name)
        for line in result.stdout.splitlines():
            if line.startswith(f"{name}="):
                return str(line.partition("=")[2])
        raise _failed(result)

    @property
    def exists(self) -> bool:
        return self._shown("LoadState") != "not-found"

    @property
    def is_running(self) -> bool:
        return bool(self.run_expect([0, 3, 4], "systemctl is-active %s", self.name).rc == 0)

    @property
    def is_enabled(self) -> bool:
        result = self.run_expect([0, 1, 4], "systemctl is-enabled %s", self.name)
        if result.rc and not result.stdout.strip() and self.exists:
            raise _failed(result)
        return bool(result.rc == 0)

    @property
    def is_masked(self) -> bool:
        return self._shown("LoadState") == "masked"

    @property
    def systemd_properties(self) -> dict[str, str]:
        """Asked anew each time, so that a wait sees a change."""
        lines = self.check_output("systemctl show %s", self.name).splitlines()
        return dict(line.split("=", 1) for line in lines if "=" in line)


class _Socket(LinuxSocketSS):  # type: ignore[misc]
    _command = "ss"

    def run(self, command: str, *args: str) -> CommandResult:
        """An `ss` that failed is not "nobody listens"."""
        return self.run_expect([0], command, *args)
