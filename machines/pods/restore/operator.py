"""An operator who is not root, has no inventory, and runs the commands that the suite prints."""

import os
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from machines import dirs
from machines.commands import format_tail
from machines.operator_login import SERVER_ALIAS, UNPRIVILEGED_USER_ID, create_operator_login
from machines.suite import UnexpectedResultError, require_texts
from machines.tarballs import scale_timeout
lazy from machines.operator_login import OperatorLogin
lazy from machines.topology import Machine

AUTHORIZE_OPTION: Final = "--authorize=Machines Lab"
RESET_TITLE: Final = "Reset etcd"
REFUSED_STATUS: Final = 75
_LOGIN_OPTION: Final = f"--ssh {SERVER_ALIAS}"
_COMMANDS_HEADING: Final = "Run on this workstation:"
_ACTION_TITLE: Final = re.compile(r"Step \d+ of about \d+: (.*)")
_ACTION_COMMAND: Final = re.compile(r"(?m)^ *(?:run)? +(bash \S.*)$")
_NEXT_COMMAND: Final = re.compile(r"(?m)^ *next\s+rke2-acceptance restore \w+(.*)$")
# This is longer than the suite's own waits, so that a failure shows the suite's message.
_TIMEOUT_SECONDS: Final = 700.0
_MAX_ACTIONS: Final = 40


@dataclass(slots=True)
class Operator:
    """A shell in the home directory of an account that knows how to log in to one server.

    Attributes:
        login: The account.
        transcript: The file that receives each command and its output.
        options: The options that name the cluster, as the suite last printed them under `next`.
        actions: The titles of the actions that have been run.
        output: The output of the suite's latest step.
        last_line: The command that was run last.
        snapshot: The name of the snapshot to restore.
    """

    login: OperatorLogin
    transcript: Path
    options: str = _LOGIN_OPTION
    actions: list[str] = field(default_factory=list)
    output: str = ""
    last_line: str = ""
    snapshot: str = ""

    def write_file(self, name: str, content: bytes) -> None:
        """Write a private file in the home directory."""
        path = self.login.home / name
        path.touch(mode=0o600)
        path.write_bytes(content)
        os.chown(path, self.login.user_id, self.login.user_id)

    def run(self, line: str, status: int = 0) -> str:
        """Run a line of shell, require its exit status, and return its output."""
        self.last_line = line
        started = time.monotonic()
        timeout = scale_timeout(_TIMEOUT_SECONDS)
        result = self.login.run("sh", "-c", line, cwd=self.login.home, timeout=timeout)
        output = result.stdout + result.stderr
        ending = f"exit {result.returncode} after {time.monotonic() - started:.1f} s"
        with self.transcript.open("a") as transcript:
            transcript.write(f"$ {line}\n{output}[{ending}, at {time.strftime('%X')}]\n\n")
        if result.returncode != status:
            raise UnexpectedResultError(
                f"{ending}, expected exit {status}: {line}\n{format_tail(output, 60)}"
            )
        if match := _NEXT_COMMAND.search(output):
            self.options = match[1].strip()
        return output

    def run_restore(self, *arguments: str, status: int = 0) -> str:
        """Run a step of `rke2-acceptance restore`, and return its output."""
        line = f"rke2-acceptance restore {shlex.join(arguments)} {self.options}"
        self.output = self.run(line, status)
        return self.output

    def forget_inventory(self) -> None:
        """Name the cluster by the one login again, as at the start of a new restore."""
        self.options = _LOGIN_OPTION

    def confirm_draft(self, status: int = 0) -> str:
        """Run the commands that were printed with a drafted inventory, and give the reasons.

        Return the output of the last command, which must exit with this status.
        """
        require_texts(self.output, [_COMMANDS_HEADING])
        block = self.output.partition(_COMMANDS_HEADING)[2].strip()
        *downloads, last = block.replace("REASON", "the lab has caused this").splitlines()
        for line in downloads:
            self.run(line.strip())
        self.output = self.run(last.strip(), status)
        return self.output

    def run_action(self, status: int = 0) -> str:
        """Run the one line of the action that was printed last, and return its output."""
        lines = _ACTION_COMMAND.findall(self.output)
        if len(lines) != 1:
            raise UnexpectedResultError(
                f"the action has {len(lines)} lines, expected one\n{format_tail(self.output, 60)}"
            )
        self.actions.append(self._get_title())
        return self.run(lines[0], status)

    def follow(self, step: str = "next", *, until: str = "") -> None:
        """Repeat the step and run each action, until none is left.

        Args:
            step: `next` or `abandon`.
            until: A part of the title of an action. It must be printed, and is not run.
        """
        for _ in range(_MAX_ACTIONS):
            self.run_restore(step)
            if until and until in self._get_title():
                return
            if not until and not _ACTION_COMMAND.search(self.output):
                return
            self.run_action()
        raise UnexpectedResultError(f"`{step}` does not end: {self.actions}")

    def _get_title(self) -> str:
        """Return the title of the action that was printed last, or an empty string."""
        match = _ACTION_TITLE.search(self.output)
        return match[1] if match else ""


@contextmanager
def create_operator(directory: Path, server: Machine) -> Iterator[Operator]:
    """Yield a new operator, whose transcript and reports are kept in the directory."""
    dirs.make_private_dir(directory)
    with create_operator_login(server, UNPRIVILEGED_USER_ID) as login:
        try:
            yield Operator(login, directory / "transcript.txt")
        finally:
            for log in login.home.rglob("apply-log.jsonl"):
                shutil.copytree(log.parent, directory / log.parent.name, symlinks=True)
