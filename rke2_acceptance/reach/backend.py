"""testinfra's backend on the bastion connection."""

from __future__ import annotations

import re
import threading
from typing import TYPE_CHECKING

from testinfra.backend.base import BaseBackend, CommandResult

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.requests import HostCommand, Output, Silence
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.errors import failed
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.reach.asker import RemoteAsker


_SUDO = re.compile(r"sudo(-rs)?: |Sorry, user |\S+ is not (in the sudoers|allowed to run sudo)")


class BastionBackend(BaseBackend):  # type: ignore[misc]  # testinfra is not typed
    """Runs testinfra's commands on one host of the inventory."""

    NAME = "bastion"

    def __init__(self, asker: RemoteAsker, name: str) -> None:
        super().__init__(name)
        self._asker = asker
        self._thread = threading.local()
        # testinfra would run a `python3 -c` on the host to find out.
        self._encoding = "utf-8"

    @property
    def get_command(self) -> Callable[..., str]:
        """`host.sudo()` replaces it while it lasts: root is for that thread alone."""
        current: Callable[..., str] = vars(self._thread).get("get_command") or self.quote
        return current

    @get_command.setter
    def get_command(self, value: Callable[..., str]) -> None:
        self._thread.get_command = value

    def get_sudo_command(self, command: str, sudo_user: str | None) -> str:
        """The command under sudo, which never asks for a password."""
        if sudo_user is None:
            return str(self.quote("sudo -n /bin/sh -c %s", command))
        return str(self.quote("sudo -n -u %s /bin/sh -c %s", sudo_user, command))

    def run(self, command: str, *args: str, **_kwargs: object) -> CommandResult:
        """Run one command; its exit code is its own, 255 included. What has none is undecided."""
        line, asker = self.get_command(command, *args), self._asker
        request = HostCommand(self.hostname, line, asker.cluster.limits.command)
        output = asker.once(request)
        asker.note(output)
        if isinstance(output, Silence):
            raise asker.undecided(request, output.reason)
        assert isinstance(output, Output)
        if output.cut:
            cut = failed(request, f"printed {output.cut} bytes more than the read cap")
            raise asker.undecided(request, cut.finding)
        # sudo refuses with 1, which to testinfra is "no such file" and "not installed".
        if output.rc and (refusal := next(filter(_SUDO.match, output.complaints), None)):
            look = "the login needs sudo without a password (--ping tries it)"
            refused = failed(request, f"was not run: {printable(refusal)}", look=look)
            raise asker.undecided(request, refused.finding)
        # Not `self.result`: it logs what was printed, secrets included.
        return CommandResult(self, output.rc, line.encode(), output.stdout, output.stderr)

    def decode(self, data: bytes) -> str:
        """UTF-8 as text; anything else is undecided."""
        try:
            return data.decode("utf-8")
        except UnicodeDecodeError as error:
            seen = f"a command's output is not UTF-8 at byte {error.start}"
            raise Undecided(Finding(seen, where=self.hostname, look="use stdout_bytes")) from None
