"""testinfra's `host` API on the bastion connection."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from testinfra.backend.base import BaseBackend, CommandResult
from testinfra.host import Host

from rke2_acceptance.asking.requests import HostCommand
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.text import quoted

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.asking.requests import Output
    from rke2_acceptance.reach.ssh.bastion import BastionLink


class BastionBackend(BaseBackend):  # type: ignore[misc]  # testinfra is not typed
    """Runs testinfra's commands on one host of the inventory.

    Commands may run from several threads, but `with host.sudo():` replaces a method of the backend
    while it lasts: give each thread that uses it a host of its own.
    """

    NAME = "bastion"

    def __init__(
        self, link: BastionLink, name: str, note: Callable[[Output], None] | None = None
    ) -> None:
        super().__init__(name)
        self._link = link
        self._note = note
        # testinfra would run a `python3 -c` on the host to find out.
        self._encoding = "utf-8"

    def get_sudo_command(self, command: str, sudo_user: str | None) -> str:
        """The command under sudo, which never asks for a password."""
        if sudo_user is None:
            return str(self.quote("sudo -n /bin/sh -c %s", command))
        return str(self.quote("sudo -n -u %s /bin/sh -c %s", sudo_user, command))

    def run(self, command: str, *args: str, **_kwargs: object) -> CommandResult:
        """Run one command; its exit code is the command's own, 255 included.

        Raises:
            LinkError: no answer, which is no exit code.
            Undecided: more output than the read cap, so the rest cannot be judged.
        """
        line = self.get_command(command, *args)
        request = HostCommand(self.hostname, line, self._link.cluster.limits.command)
        output = self._link.host(self.hostname).run(request)
        if self._note is not None:
            self._note(output)
        if output.cut:
            raise Undecided(
                f"{self.hostname}: {quoted(line)} printed {output.cut} bytes more than the read cap"
            )
        return self.result(output.rc, line.encode(), output.stdout, output.stderr)

    def decode(self, data: bytes) -> str:
        """UTF-8 as text.

        Raises:
            Undecided: it is not UTF-8; `stdout_bytes` and `stderr_bytes` have it as it came.
        """
        try:
            return data.decode("utf-8")
        except UnicodeDecodeError as error:
            raise Undecided(
                f"{self.hostname}: a command printed bytes that are not UTF-8 ({error.reason} at "
                f"byte {error.start})"
            ) from None


def testinfra_host(
    link: BastionLink,
    name: str,
    *,
    note: Callable[[Output], None] | None = None,  # noqa: PT028 - no test, in spite of its name
) -> Any:
    """A testinfra `Host` for an inventory name; `note` is told each answer, as evidence."""
    backend = BastionBackend(link, name, note)
    host = Host(backend)
    backend.set_host(host)
    return host
