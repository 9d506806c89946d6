"""Faults in access to hosts and in their commands: SSH, sudo, clocks, hangs and invalid output."""

import fnmatch
import gzip
import math
import shlex
from typing import Any

from rke2_acceptance.lab.faults.registry import (
    FaultError,
    compile_command_pattern,
    fault,
    parse_cut_location,
    require_host,
)
from rke2_acceptance.lab.model.host import Host, LinkState, SshdState
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.replies import FILLER_BLOCK, LOCALE_WARNING, CannedReply, StderrNoise


def _register_host_fault(name: str, summary: str, **attributes: object) -> None:
    """Register a fault that sets these attributes on a host."""

    @fault(name, summary)
    def apply(world: World, host: str) -> None:
        for attribute, value in attributes.items():
            setattr(require_host(world, host), attribute, value)


_register_host_fault(
    "ssh-silent", "the host's SSH port accepts connections but never responds", ssh=SshdState.SILENT
)
_register_host_fault("ssh-refused", "nothing listens on the host's SSH port", ssh=SshdState.REFUSED)
_register_host_fault(
    "ssh-auth-denied", "the host rejects the operator's SSH key", ssh=SshdState.NO_KEY_ACCEPTED
)
_register_host_fault("host-down", "the host is unreachable: No route to host", link=LinkState.DOWN)
_register_host_fault(
    "host-unreachable", "packets for the host are dropped: connections hang", link=LinkState.DROPPED
)
_register_host_fault(
    "host-key-changed", "the host presents a key that differs from known_hosts", key_generation=1
)
_register_host_fault("host-key-unknown", "known_hosts has no key of the host", key_known=False)
_register_host_fault(
    "sudo-denied", "the user may not use sudo without a password on the host", sudo=False
)


def _select_hosts(world: World, name: str) -> list[Host]:
    """Return the named host, or without a name every host except the jump hosts."""
    if name:
        return [require_host(world, name)]
    return [host for host in world.hosts.values() if host.machine not in world.layout.jump_hosts]


@fault("sudo-asks", "sudo asks for a password on the host, or on every host")
def sudo_asks(world: World, host: str = "", password: str = "lab-secret") -> None:  # noqa: S107
    """Replace the NOPASSWD rule with one that requires this password."""
    for selected in _select_hosts(world, host):
        selected.sudo = False
        selected.sudo_password = password


@fault("ssh-no-forwarding", "sshd has AllowTcpForwarding no on the host, or on every host")
def ssh_no_forwarding(world: World, host: str = "") -> None:
    """Forbid TCP forwarding. The front door still leads to the other hosts' SSH ports."""
    for selected in _select_hosts(world, host):
        selected.allows_tcp_forwarding = False


@fault("bastion-rate-limited", "the bastion accepts `allow` new connections and drops the rest")
def bastion_rate_limited(world: World, allow: int = 0, reset: bool = False) -> None:
    """Drop connections after `allow`, silently as nftables does or by reset as MaxStartups does."""
    world.bastion_connections_remaining = allow
    world.bastion_resets = reset


@fault("bastion-down", "the bastion resets every connection")
def bastion_down(world: World) -> None:
    """Make the bastion reset connections immediately."""
    world.bastion.ssh = SshdState.REFUSED


@fault("tool-missing", "the program is not installed on the host")
def tool_missing(world: World, host: str, tool: str) -> None:
    """Remove a command from the host, so that it exits with status 127, or 1 under sudo."""
    files = require_host(world, host).files
    paths = [path for path in files.walk("/") if path.endswith((f"/bin/{tool}", f"/sbin/{tool}"))]
    if not paths and world.etcd:
        raise FaultError(f"the lab's {host} never had `{tool}`")
    for path in paths:
        files.remove(path)


@fault("clock-skew", "the host's clock is ahead by `seconds`, or behind if that is negative")
def clock_skew(world: World, host: str, seconds: float) -> None:
    """Shift the host's clock by the given number of seconds."""
    require_host(world, host).clock_offset = float(seconds)


def _add_canned_reply(world: World, command: str, **reply_fields: Any) -> None:
    """Register a fixed response for the commands that match the pattern."""
    world.replies.append(CannedReply(compile_command_pattern(command), **reply_fields))


@fault("command-hangs", "commands that match hang on the host (a glob)")
def command_hangs(world: World, host: str = "*", command: str = "") -> None:
    """Make matching commands hang, like a process in uninterruptible sleep."""
    _add_canned_reply(world, command, host=host, after=math.inf)


@fault("command-slow", "commands that match print nothing and fail after `seconds`")
def command_slow(world: World, host: str = "*", command: str = "", seconds: float = 1.0) -> None:
    """Make matching commands exit with status 1 and no output after a delay."""
    _add_canned_reply(world, command, host=host, after=float(seconds), rc=1)


@fault("flood", "commands that match print `bytes` of filler on stdout and exit 0")
def stdout_flood(world: World, host: str, bytes: int, command: str = "") -> None:  # noqa: A002
    """Make matching commands print a large amount of filler instead of their output."""
    _add_canned_reply(
        world, command, host=host, stdout=FILLER_BLOCK, repeat=max(1, bytes // len(FILLER_BLOCK))
    )


@fault("stderr-flood", "commands that match also print `bytes` of filler on stderr")
def stderr_flood(world: World, host: str, bytes: int, command: str = "") -> None:  # noqa: A002
    """Make matching commands also flood stderr, which the client must drain."""
    world.stderr_noises.append(StderrNoise(host, compile_command_pattern(command), bytes))


@fault("invalid-utf8", "commands that match print bytes that are not UTF-8 and exit 0")
def invalid_utf8(world: World, host: str = "*", command: str = "") -> None:
    """Make matching commands print invalid UTF-8, which breaks a parser that decodes strictly."""
    _add_canned_reply(world, command, host=host, stdout=b'{"members": "\xff\xfe\x80"}\n')


@fault("stderr-noise", "commands that match also print locale warnings (or text) on stderr")
def stderr_noise(world: World, host: str, text: str = "", command: str = "") -> None:
    """Make matching commands also print text on stderr, which breaks JSON after `2>&1`."""
    output = f"{text}\n".encode() if text else LOCALE_WARNING
    world.stderr_noises.append(
        StderrNoise(host, compile_command_pattern(command), len(output), output)
    )


@fault("exit-status", "commands that match print nothing and exit with this status")
def command_exits_with_status(
    world: World, host: str = "*", command: str = "", rc: int = 255
) -> None:
    """Make matching commands exit with status `rc` and no output.

    The default, 255, is also the status of OpenSSH's own errors (pytest-testinfra#528).
    """
    _add_canned_reply(world, command, host=host, rc=rc)


@fault("command-killed", "commands that match are killed by a signal")
def command_killed(world: World, host: str = "*", command: str = "", signal: str = "KILL") -> None:
    """Kill matching commands with a signal, as the OOM killer would. There is no exit status."""
    _add_canned_reply(world, command, host=host, signal=signal)


@fault("link-cut", "the connection to the `bastion` or `node` drops during commands that match")
def link_cut(
    world: World, host: str = "*", command: str = "", where: str = "bastion", times: int = 1
) -> None:
    """Drop the connection in the middle of the output of matching commands."""
    _add_canned_reply(
        world, command, host=host, stdout=b'{"header":{', cut=parse_cut_location(where), times=times
    )


@fault("login-prints", "the login shell of the hosts (a glob) prints a line and an empty one")
def login_prints_banner(world: World, host: str = "*", text: str = "Welcome") -> None:
    """Print a banner from `~/.bashrc`, which bash also reads for commands over SSH."""
    script = f"echo {shlex.quote(text)}; echo\n".encode()
    for name in fnmatch.filter(world.hosts, host):
        machine = world.hosts[name].machine
        world.hosts[name].files.add_file(f"{machine.home}/.bashrc", script, 0o644, machine.user)


@fault("speaks-spanish", "the sessions of the hosts (a glob) get LANG=es_ES.UTF-8")
def spanish_locale(world: World, host: str = "*") -> None:
    """Set a Spanish locale in `/etc/default/locale`, which PAM reads."""
    for name in fnmatch.filter(world.hosts, host):
        world.hosts[name].files.add_file("/etc/default/locale", b"LANG=es_ES.UTF-8\n")


@fault("file-on-host", "the host has this file, or its file or directory has this mode")
def file_on_host(world: World, host: str, path: str, text: str = "", mode: str = "0644") -> None:
    """Create a file on the host or set its mode. A `.gz` file is compressed."""
    files = require_host(world, host).files
    if text or not files.exists(path):
        files.add_file(
            path, gzip.compress(text.encode()) if path.endswith(".gz") else text.encode()
        )
    files.update_entry(path, mode=int(mode, 8))
