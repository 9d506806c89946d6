"""A new operator's account: an installed wheel, an SSH configuration and a key in an agent."""

from __future__ import annotations

import os
import pwd
import subprocess
import sys
import sysconfig
import tempfile
import venv
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from machines import commands, dirs, network, topology

if TYPE_CHECKING:
    from collections.abc import Iterator

SERVER_ALIAS: Final = "my-server"
_SYSTEM_PATH: Final = "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin"
_MAIN_CONFIG: Final = "Include config.d/*.conf\n"
# The other five nodes have no entry, and no line names a key file.
_INCLUDED_CONFIG: Final = f"""\
Host jump
  HostName {topology.WAN_BASTION.ip}
  User {topology.SSH_USER}

Host {SERVER_ALIAS}
  HostName {topology.CONTROL_PLANES[0].address}
  User {topology.SSH_USER}
  ProxyJump jump
"""
# OpenSSH looks up the home directory in /etc/passwd and ignores $HOME.
_USE_PASSWD_SCRIPT: Final = 'mount --bind "$HOME/passwd" /etc/passwd && exec "$@"'


@dataclass(frozen=True, slots=True)
class OperatorLogin:
    """An account on the workstation whose home directory exists only for its own commands."""

    home: Path

    @property
    def environment(self) -> dict[str, str]:
        """Return the complete environment of the operator's commands."""
        return {
            "HOME": str(self.home),
            "PATH": f"{self.home}/venv/bin:{_SYSTEM_PATH}",
            "SSH_AUTH_SOCK": str(self.home / "agent.sock"),
            "LC_ALL": "C.UTF-8",
        }

    def run(self, *argv: str, cwd: Path) -> subprocess.CompletedProcess[str]:
        """Run a command in the workstation's network and in a private mount namespace."""
        return commands.run_command(
            [
                *network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE),
                *("unshare", "--mount", "--propagation", "private", "--"),
                *("sh", "-c", _USE_PASSWD_SCRIPT, "sh", *argv),
            ],
            cwd=cwd,
            env=self.environment,
            timeout=300.0,
            check=False,
        )


@contextmanager
def create_operator_login() -> Iterator[OperatorLogin]:
    """Yield an account that can log in to the running lab, and remove it afterwards.

    Raises:
        LabError: The wheel could not be installed, or OpenSSH's client is missing.
    """
    # The path must be short, because it holds the agent's socket.
    with tempfile.TemporaryDirectory(prefix="operator-") as directory:
        login = OperatorLogin(Path(directory))
        write_home_files(login.home, (dirs.get_state_dir() / "known_hosts").read_text())
        _install_wheel(login.home)
        with _run_agent(login):
            yield login


def write_home_files(home: Path, known_hosts: str) -> None:
    """Write `.ssh`, and a copy of /etc/passwd in which this is the current user's home."""
    ssh_dir = dirs.make_private_dir(home / ".ssh")
    dirs.write_private_file(ssh_dir / "config", _MAIN_CONFIG)
    included = dirs.make_private_dir(ssh_dir / "config.d") / "cluster.conf"
    dirs.write_private_file(included, _INCLUDED_CONFIG)
    dirs.write_private_file(ssh_dir / "known_hosts", known_hosts)
    user = pwd.getpwuid(os.getuid())
    (home / "passwd").write_text(f"{user.pw_name}:x:{user.pw_uid}:{user.pw_gid}::{home}:/bin/sh\n")


def _install_wheel(home: Path) -> None:
    """Build the project's wheel, and install it into a new virtual environment in `home`.

    The environment links to this one's libraries, so nothing is downloaded, but not to the
    checkout.
    """
    build = [sys.executable, "-m", "hatchling", "build", "--target=wheel", f"--directory={home}"]
    commands.run_command(build, cwd=dirs.PROJECT_ROOT, timeout=180.0)
    venv.create(home / "venv", symlinks=True)
    (site_packages,) = home.glob("venv/lib/*/site-packages")
    for path in Path(sysconfig.get_path("purelib")).iterdir():
        if "rke2_acceptance" not in path.name and path.name != "fixtures":
            (site_packages / path.name).symlink_to(path)
    (wheel,) = home.glob("*.whl")
    install = ["-m", "pip", "install", "--no-index", "--no-deps", "--no-compile", str(wheel)]
    commands.run_command([str(home / "venv/bin/python"), *install], cwd=home, timeout=180.0)


@contextmanager
def _run_agent(login: OperatorLogin) -> Iterator[None]:
    """Run an SSH agent that holds the lab's key for the duration of the `with` block."""
    argv = ["ssh-agent", "-D", "-a", login.environment["SSH_AUTH_SOCK"]]
    # setpriv ends the agent even if this process is killed.
    with subprocess.Popen(
        ["setpriv", "--pdeathsig", "TERM", "--", *argv],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
    ) as agent:
        try:
            # The agent prints its first line once it listens.
            agent.stdout.readline()  # type: ignore[union-attr]  # stdout is a pipe
            key = dirs.get_state_dir() / "keys/id_ed25519"
            commands.run_command(["ssh-add", str(key)], env=login.environment)
            yield
        finally:
            agent.terminate()
