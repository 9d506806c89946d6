"""A new operator's account: an installed wheel, an SSH configuration and a key in an agent."""

import shlex
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from machines import commands, dirs, network, topology
lazy from machines.topology import Machine

SERVER_ALIAS: Final = "my-server"
UNPRIVILEGED_USER_ID: Final = 61000
_LIBRARIES: Final = Path(sysconfig.get_path("purelib"))
_SYSTEM_PATH: Final = "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin"
_MAIN_CONFIG: Final = "Include config.d/*.conf\n"
# The other five nodes have no entry, and no line names a key file.
_INCLUDED_CONFIG_TEMPLATE: Final = f"""\
Host jump
  HostName {topology.WAN_BASTION.ip}
  User {topology.SSH_USER}

Host {SERVER_ALIAS}
  HostName {{address}}
  User {topology.SSH_USER}
  ProxyJump jump
"""
# OpenSSH looks up the home directory in /etc/passwd and ignores $HOME. The libraries are mounted
# because the checkout may be below a directory that only root can enter.
_MOUNT_SCRIPT: Final = f"""set -e
mount --bind "$HOME/passwd" /etc/passwd
mount --bind {shlex.quote(str(_LIBRARIES))} "$HOME/libraries"
exec "$@"
"""


@dataclass(frozen=True, slots=True)
class OperatorLogin:
    """An account on the workstation whose home directory exists only for its own commands."""

    home: Path
    user_id: int = 0

    @property
    def setpriv_command(self) -> tuple[str, ...]:
        """Return the start of a command line that runs a program as this user."""
        return ("setpriv", f"--reuid={self.user_id}", f"--regid={self.user_id}", "--clear-groups")

    @property
    def environment(self) -> dict[str, str]:
        """Return the complete environment of the operator's commands."""
        return {
            "HOME": str(self.home),
            "PATH": f"{self.home}/venv/bin:{_SYSTEM_PATH}",
            "SSH_AUTH_SOCK": str(self.home / "agent.sock"),
            "LC_ALL": "C.UTF-8",
        }

    def run(
        self, *argv: str, cwd: Path, timeout: float = 300.0
    ) -> subprocess.CompletedProcess[str]:
        """Run a command in the workstation's network and in a private mount namespace."""
        return commands.run_command(
            [
                *network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE),
                *("unshare", "--mount", "--propagation", "private", "--"),
                *("sh", "-c", _MOUNT_SCRIPT, "sh", *self.setpriv_command, "--", *argv),
            ],
            cwd=cwd,
            env=self.environment,
            timeout=timeout,
            check=False,
        )


@contextmanager
def create_operator_login(
    server: Machine = topology.CONTROL_PLANES[0], user_id: int = 0
) -> Iterator[OperatorLogin]:
    """Yield an account that can log in to the running lab, and remove it afterwards.

    Args:
        server: The one node that the account's SSH configuration names.
        user_id: The account's user and group ID.

    Raises:
        LabError: The wheel could not be installed, or OpenSSH's client is missing.
    """
    # The path must be short, because it holds the agent's socket, and any user must reach it.
    with tempfile.TemporaryDirectory(prefix="operator-", dir="/tmp") as directory:
        login = OperatorLogin(Path(directory), user_id)
        _write_home_files(login, server)
        _install_wheel(login.home)
        commands.run_command(["chown", "-Rh", f"{user_id}:{user_id}", directory])
        with _run_agent(login):
            yield login


def _write_home_files(login: OperatorLogin, server: Machine) -> None:
    """Write `.ssh`, and a replacement for /etc/passwd that names the account and its home."""
    home = login.home
    known_hosts = (dirs.get_state_dir() / "known_hosts").read_text()
    ssh_dir = dirs.make_private_dir(home / ".ssh")
    dirs.write_private_file(ssh_dir / "config", _MAIN_CONFIG)
    included = dirs.make_private_dir(ssh_dir / "config.d") / "cluster.conf"
    dirs.write_private_file(included, _INCLUDED_CONFIG_TEMPLATE.format(address=server.address))
    dirs.write_private_file(ssh_dir / "known_hosts", known_hosts)
    (home / "passwd").write_text(f"operator:x:{login.user_id}:{login.user_id}::{home}:/bin/sh\n")


def _install_wheel(home: Path) -> None:
    """Build the project's wheel, and install it into a new virtual environment in `home`.

    The environment links to this one's libraries, so nothing is downloaded, but not to the
    checkout.
    """
    build = [sys.executable, "-m", "hatchling", "build", "--target=wheel", f"--directory={home}"]
    commands.run_command(build, cwd=dirs.PROJECT_ROOT, timeout=180.0)
    # pyenv links to the interpreter from root's home directory, which the operator cannot enter.
    python = str(Path(sys.executable).resolve())
    commands.run_command([python, "-m", "venv", "--without-pip", str(home / "venv")])
    (site_packages,) = home.glob("venv/lib/*/site-packages")
    # The link serves pip, and then makes way for the mount point.
    libraries = home / "libraries"
    libraries.symlink_to(_LIBRARIES)
    for path in _LIBRARIES.iterdir():
        if "rke2_acceptance" not in path.name and path.name != "fixtures":
            (site_packages / path.name).symlink_to(libraries / path.name)
    (wheel,) = home.glob("*.whl")
    install = ["-m", "pip", "install", "--no-index", "--no-deps", "--no-compile", str(wheel)]
    commands.run_command([str(home / "venv/bin/python"), *install], cwd=home, timeout=180.0)
    libraries.unlink()
    libraries.mkdir()


@contextmanager
def _run_agent(login: OperatorLogin) -> Iterator[None]:
    """Run an SSH agent that holds the lab's key for the duration of the `with` block."""
    argv = ["ssh-agent", "-D", "-a", login.environment["SSH_AUTH_SOCK"]]
    # setpriv ends the agent even if this process is killed.
    with subprocess.Popen(
        [*login.setpriv_command, "--pdeathsig", "TERM", "--", *argv],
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
