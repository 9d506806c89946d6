"""testinfra's backend on the bastion connection."""

from __future__ import annotations

import re
import threading
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final

from testinfra.backend.base import BaseBackend, CommandResult

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.requests import HostCommand, Output, Silence
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.errors import READ_CAP, failed
from rke2_acceptance.reach.text import printable

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from rke2_acceptance.reach.asker import RemoteAsker
    from rke2_acceptance.reach.hostspecs import HostResolver, HostTarget

_NOT_EXECUTABLE, _NOT_FOUND = 126, 127
# In a pipeline or a list of commands the exit code is the last command's, so only this shows it.
_NOT_FOUND_MESSAGE: Final = re.compile(
    r".*: command not found(: \S+)?"
    r"|\S*sh: \d+: \S+: not found"
    r"|\S*sh: (line \d+: )?\S*bin/\S+: No such file or directory"
    r"|(env: |(timeout|nohup): failed to run command )\S+: No such file or directory"
)
# These look a command up without running it; in dash they exit with 127 to say "no".
_LOOKS_UP: Final = re.compile(r"(^|[;&|!(])\s*(command -[vV]|type|hash) ")
_SUDO_ERROR: Final = re.compile(
    r"sudo(-rs)?: |Sorry, user |\S+ is not (in the sudoers|allowed to run sudo)"
)
_SUDO_DENIAL: Final = re.compile(r"password|authentication|sudoers|not allowed|I'm afraid")
# These Ansible modules run on the workstation and do not connect to the host.
_LOCAL_ANSIBLE_MODULES: Final = ("debug", "include_vars", "set_fact")


class BastionBackend(BaseBackend):  # type: ignore[misc]  # testinfra is not typed
    """Runs testinfra's commands on one host of the inventory."""

    NAME = "bastion"
    HAS_RUN_ANSIBLE = True

    def __init__(self, asker: RemoteAsker, target: HostTarget, resolver: HostResolver) -> None:
        super().__init__(target.name)
        self.asker, self.target, self.resolver = asker, target, resolver
        self.host = target.ansible_name or target.name
        self._sudo_users: dict[threading.Thread, tuple[str, ...]] = {}
        # testinfra would run a `python3 -c` on the host to find out.
        self._encoding = "utf-8"

    def get_hostname(self) -> str:
        """Return the host's name in the Ansible inventory if it has one, as testinfra does."""
        return self.host

    @contextmanager
    def run_as(self, user: str) -> Iterator[None]:
        """Run commands under sudo.

        A block in the main thread covers the threads that the test starts, as in testinfra. A
        block in another thread covers only that thread, so that threads do not mix up their users.
        """
        thread = threading.current_thread()
        before = self._sudo_users.get(thread, ())
        self._sudo_users[thread] = (*before, user)
        try:
            yield
        finally:
            self._sudo_users[thread] = before

    def _users(self) -> list[str]:
        threads = dict.fromkeys([threading.main_thread(), threading.current_thread()])
        nested = [user for thread in threads for user in self._sudo_users.get(thread, ())]
        return [self.target.user, *nested] if self.target.user else nested

    def get_command(self, command: str, *args: str) -> str:
        """Return the command line, inside one sudo for each enclosing `host.sudo()`."""
        line: str = self.quote(command, *args)
        for user in reversed(self._users()):
            line = self.get_sudo_command(line, user)
        return line

    def get_sudo_command(self, command: str, sudo_user: str | None) -> str:
        """Return the command under sudo, which never asks for a password."""
        if sudo_user in {None, "root"}:
            return str(self.quote("sudo -n /bin/sh -c %s", command))
        return str(self.quote("sudo -n -u %s /bin/sh -c %s", sudo_user, command))

    def run(
        self, command: str, *args: str, expected: Collection[int] = (), **_kwargs: object
    ) -> CommandResult:
        """Run one command, or raise `Undecided` if it did not run to its end.

        An exit code in `expected` is returned even if it means that a command is missing.
        """
        output = self._send(self.get_command(command, *args))
        if problem := self._missing_command(output, command, expected) or self._sudo_error(output):
            raise self.asker.undecided(output.request, problem)
        # Not `self.result`: it logs what was printed, secrets included.
        line = output.request.command.encode()
        return CommandResult(self, output.rc, line, output.stdout, output.stderr)

    def _send(self, line: str) -> Output:
        request = HostCommand(self.hostname, line, self.asker.cluster.limits.command)
        output = self.asker.once(request)
        self.asker.note(output)
        if isinstance(output, Silence):
            raise self.asker.undecided(request, output.reason)
        assert isinstance(output, Output)
        if output.cut:
            look = "read less, for example with grep or tail, or raise that limit in the inventory"
            cut = failed(request, f"printed {output.cut} bytes more than {READ_CAP}", look=look)
            raise self.asker.undecided(request, cut.finding)
        return output

    def _missing_command(
        self, output: Output, command: str, expected: Collection[int]
    ) -> Finding | None:
        not_started = output.rc in {_NOT_EXECUTABLE, _NOT_FOUND}
        if not_started and output.rc in expected:
            return None
        lines = output.complaints
        if "2>&1" in command:
            lines += tuple(output.stdout[:4096].decode(errors="replace").splitlines())
        reason = next(filter(_NOT_FOUND_MESSAGE.fullmatch, lines), None)
        if reason is None and (not not_started or _LOOKS_UP.search(command)):
            return None
        reason = printable(reason or output.complaint or f"exit code {output.rc}")
        if output.rc == _NOT_EXECUTABLE:
            look = "make it executable, or run it inside `with host.sudo():`"
            return failed(output.request, f"cannot be executed: {reason}", look=look).finding
        look = f"install it on {self.hostname}; to test whether it is there, use host.exists(NAME)"
        return failed(output.request, f"is not installed: {reason}", look=look).finding

    def _sudo_error(self, output: Output) -> Finding | None:
        """Return why sudo did not run the command. Its exit code, 1, would read as a plain "no"."""
        error = next(filter(_SUDO_ERROR.match, output.complaints), None) if output.rc else None
        if error is None:
            return None
        look = "run it by hand"
        if "unknown user" in error:
            look = "name an account that exists there, in host.sudo() or testinfra_hosts"
        elif _SUDO_DENIAL.search(error):
            # If switching accounts works, the test itself asked whether that account may use sudo.
            if self._users() and self._send(self.get_command("true")).rc == 0:
                return None
            look = "the login needs sudo without a password (--ping tries it)"
        return failed(output.request, f"was not run: {printable(error)}", look=look).finding

    def get_variables(self) -> dict[str, Any]:
        """Return the host's Ansible variables, for `host.ansible.get_variables()`."""
        return self.resolver.ansible_variables(self.target)

    def run_ansible(self, module_name: str, module_args: str | None = None, **options: Any) -> Any:
        """Run an Ansible module that does not connect to the host, for `host.ansible()`."""
        if module_name.removeprefix("ansible.builtin.") not in _LOCAL_ANSIBLE_MODULES:
            seen = f"refused: the Ansible module {module_name} would connect around the bastion"
            supported = f"only {', '.join(_LOCAL_ANSIBLE_MODULES)} are supported"
            reason = Finding(seen, right=supported, look="use host.run or host.system_info")
            raise self.asker.undecided(HostCommand(self.hostname, module_name, 0), reason)
        return self.resolver.run_ansible(self.target, module_name, module_args, options)

    def decode(self, data: bytes) -> str:
        """Return UTF-8 output as text; anything else is undecided."""
        try:
            return data.decode("utf-8")
        except UnicodeDecodeError as error:
            seen = f"a command's output is not UTF-8 at byte {error.start}"
            raise Undecided(Finding(seen, where=self.hostname, look="use stdout_bytes")) from None
