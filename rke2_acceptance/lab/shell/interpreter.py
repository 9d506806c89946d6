"""A shell process on one host, with the messages and exit statuses of `bash -c LINE`."""

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from rke2_acceptance.lab.model.filesystem import (
    NO_SUCH_FILE,
    PERMISSION_DENIED,
    FileError,
    FileType,
)
from rke2_acceptance.lab.shell.parser import UnsupportedSyntaxError, parse_shell_script
from rke2_acceptance.lab.shell.streams import ShellExitError, ShellSession, Streams
from rke2_acceptance.lab.tools import MODELLED_PROGRAMS, run_program
from rke2_acceptance.lab.tools.call import Invocation
lazy from rke2_acceptance.lab.model.filesystem import FileEntry
lazy from rke2_acceptance.lab.model.host import Host
lazy from rke2_acceptance.lab.model.world import World
lazy from rke2_acceptance.lab.shell.compound import ShellCommand

USER_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/games:/snap/bin"


@dataclass(slots=True)
class Shell:
    """The state of a shell process.

    `name` prefixes its error messages, `status` is `$?`, and `substitution_status` is the exit
    status of the last `$(…)`.
    """

    world: World
    host: Host
    user: str
    variables: dict[str, str]
    session: ShellSession
    name: str = "bash: line 1"
    cwd: str = "/"
    script_name: str = "bash"
    arguments: list[str] = field(default_factory=list)
    status: int = 0
    substitution_status: int = 0
    has_exited: bool = False
    errexit: bool = False
    nounset: bool = False
    pipefail: bool = False
    umask: int = 0o022
    exit_trap: str = ""
    functions: dict[str, ShellCommand] = field(default_factory=dict)

    @classmethod
    def login(cls, world: World, host: Host, user: str) -> Shell:
        """Return the shell that sshd starts for a command."""
        home = f"/home/{user}" if user != "root" else "/root"
        variables = {"HOME": home, "USER": user, "LOGNAME": user, "PATH": USER_PATH, "PWD": home}
        variables |= {"SHELL": "/bin/bash", "LANG": "C.UTF-8"}
        return cls(world, host, user, variables, ShellSession(), cwd=home)

    def fork(self, **changes: Any) -> Shell:
        """Return a copy for a subshell or a new process, whose changes do not affect this shell."""
        child = replace(self, exit_trap="", **changes)
        child.variables = dict(child.variables)
        return child

    def fail(self, streams: Streams, text: str, rc: int = 1) -> int:
        """Print an error prefixed with the shell's name, and return `rc`."""
        streams.err += f"{self.name}: {text}\n".encode()
        return rc

    async def run_line(self, line: str, streams: Streams) -> int:
        """Parse and run a command line or a script, and return its exit status."""
        try:
            return await self.run(parse_shell_script(line), streams)
        except UnsupportedSyntaxError as error:
            self.session.unsupported.append(f"shell syntax: {error}")
            return self.fail(streams, f"syntax error: {error}", 2)

    async def run(self, command: ShellCommand, streams: Streams) -> int:
        """Run the command until it finishes or calls `exit`, and then run the EXIT trap."""
        try:
            return await command(self, streams)
        except ShellExitError as exit_request:
            self.has_exited = True
            return exit_request.rc
        finally:
            trapped, self.exit_trap = self.exit_trap, ""
            if trapped:
                await self.run_line(trapped, streams)

    async def execute(self, argv: Sequence[str], streams: Streams) -> int:
        """Find and run a program."""
        name = argv[0]
        if path := self.find_executable(name):
            return await self.execute_path(path, argv, streams)
        if "/" not in name and name not in MODELLED_PROGRAMS:
            self.session.unsupported.append(f"command {name}")
        reason = NO_SUCH_FILE if "/" in name else "command not found"
        return self.fail(streams, f"{name}: {reason}", 127)

    async def execute_path(self, path: str, argv: Sequence[str], streams: Streams) -> int:
        """Run the executable or script at `path` and return its exit status."""
        entry = self.find_entry(path)
        if entry and entry.kind is FileType.DIRECTORY:
            return self.fail(streams, f"{argv[0]}: Is a directory", 126)
        if not entry or not entry.allows(self.user, 1):
            return self.fail(streams, f"{argv[0]}: {PERMISSION_DENIED}", 126)
        if entry.program:
            return await run_program(entry.program, Invocation(self, tuple(argv), streams))
        if not entry.allows(self.user, 4):
            return self.fork(name="/bin/bash").fail(streams, f"{path}: {PERMISSION_DENIED}", 126)
        script = self.fork(name=f"{path}: line 1", errexit=False, nounset=False)
        script.script_name, script.arguments = path, list(argv[1:])
        return await script.run_line(entry.read().decode(errors="replace"), streams)

    def find_executable(self, name: str) -> str | None:
        """Return the path of the command `name`, searching PATH, or None."""
        if "/" in name and self.exists(name):
            return name
        for directory in () if "/" in name else self.variables.get("PATH", "").split(":"):
            path = f"{directory.rstrip('/')}/{name}" if directory else name
            entry = None if self.host.files.is_known_to_lack(path) else self.find_entry(path)
            if entry and entry.kind is FileType.FILE and entry.allows(self.user, 1):
                return path
        self.session.absent.append(f"command {name}")
        return None

    def find_entry(self, path: str, *, follow: bool = True) -> FileEntry | None:
        """Return the entry at `path`, or None if it is missing or the user cannot reach it."""
        try:
            return self.host.files.get_entry(self.make_absolute(path), self.user, follow=follow)
        except FileError:
            return None

    def make_absolute(self, path: str) -> str:
        """Return the path made absolute against the working directory."""
        return path if path.startswith("/") else posixpath.join(self.cwd, path)

    def exists(self, path: str) -> bool:
        """Return whether the path exists, or might exist behind an inaccessible directory."""
        try:
            self.host.files.get_entry(self.make_absolute(path), self.user)
        except FileError as error:
            # The permission error is reported later, when the path is opened.
            return error.reason == PERMISSION_DENIED
        return True
