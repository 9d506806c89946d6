"""Formats the commands that the operator runs on the workstation, and the files that they need."""

from __future__ import annotations

import hashlib
import os
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.restore import scripts

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.restore.actions import NodeCommand
    from rke2_acceptance.restore.attempt import Attempt, Workspace
    from rke2_acceptance.restore.state import Observation


@dataclass(frozen=True, slots=True)
class CommandFormatter:
    """Turns the steps of a restore into lines for the operator's shell.

    Attributes:
        format_ssh_config: Returns the configuration with which OpenSSH reaches the hosts.
        has_sudo_password: Whether sudo may ask for a password on a host.
    """

    cluster: Cluster
    workspace: Workspace
    format_ssh_config: Callable[[], str]
    has_sudo_password: bool = False

    def format_steps(
        self, commands: Iterable[NodeCommand], attempt: Attempt, observation: Observation
    ) -> list[str]:
        """Return one line for each command, after writing the files that they name."""
        self._write_ssh_files()
        lines = (self._format_step(command, attempt, observation) for command in commands)
        return list(map(self._make_printable, lines))

    def format_download(self, host: str, path: str, target: Path) -> str:
        """Return the command that copies a snapshot from a host to the workstation."""
        self._write_ssh_files()
        return self._make_printable(_redirect_output(self._format_ssh(host, "cat", path), target))

    def _make_printable(self, line: str) -> str:
        """Return the line, or run it from a file if redaction would take a name for a secret."""
        if redact(line) == line:
            return line
        name = f"command-{hashlib.sha256(line.encode()).hexdigest()[:8]}.sh"
        return f"sh {quote_local_path(self.workspace.write(name, line + os.linesep))}"

    def _write_ssh_files(self) -> None:
        """Write what every printed command needs to log in as the suite does."""
        self.workspace.write("ssh_config", self.format_ssh_config())
        if self.has_sudo_password:
            self.workspace.write("ssh-sudo.sh", scripts.read_script("ssh-sudo.sh"))

    def _format_step(self, command: NodeCommand, attempt: Attempt, observation: Observation) -> str:
        """Return the line for one step, with the file that it reads or writes."""
        node = command.node
        if command.step == "guard":
            text = scripts.build_guard_script(self.cluster, attempt, observation.nodes[node])
            path = self.workspace.write(f"guard-{attempt.id}-{node}.sh", text)
            return f"{self._format_ssh(node, 'sh')} < {quote_local_path(path)}"
        script = scripts.get_script_path(attempt.id, node)
        line = self._format_ssh(node, "sh", script, command.step, *command.arguments)
        if command.step in {"save-snapshot", "save-database"}:
            return _redirect_output(line, attempt.get_saved_path(node))
        if command.step == "upload" and attempt.is_archive:
            return f"unzip -p {quote_local_path(attempt.snapshot_file)} | {line}"
        input_file = {
            "upload": attempt.snapshot_file,
            "set-token": attempt.token_file,
            "install": attempt.installer_file,
            "reinstall": attempt.installer_file,
        }.get(command.step)
        # Otherwise ssh would swallow the lines that were pasted after this one.
        return f"{line} < {quote_local_path(input_file or os.devnull)}"

    def _format_ssh(self, host: str, *words: str) -> str:
        """Return the command that runs these words as root on a node, or as the bastion's user."""
        needs_sudo = any(node.name == host and node.login.sudo for node in self.cluster.nodes)
        program = "ssh"
        if needs_sudo and self.has_sudo_password:
            program = f"bash {quote_local_path(self.workspace.path / 'ssh-sudo.sh')}"
        config = quote_local_path(self.workspace.path / "ssh_config")
        # The words pass through two shells.
        remote = shlex.join(map(shlex.quote, ("sudo", *words) if needs_sudo else words))
        return f"{program} -F {config} {host} {remote}"


def quote_local_path(path: Path | str) -> str:
    """Return a path on the workstation as one word, relative if it is below the directory."""
    absolute = Path(path).absolute()
    if Path.cwd() != Path(absolute.root) and absolute.is_relative_to(Path.cwd()):
        return shlex.quote(f"./{absolute.relative_to(Path.cwd())}")
    return shlex.quote(str(absolute))


def _redirect_output(command: str, target: Path) -> str:
    """Return a line that stores the output privately. If it fails, an earlier copy stays."""
    return (
        f"(umask 077; f={quote_local_path(target)}; "
        f'{command} < {os.devnull} > "$f.part" && mv "$f.part" "$f")'
    )
