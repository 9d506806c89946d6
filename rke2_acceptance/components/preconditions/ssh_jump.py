"""Detection of the jump host that an OpenSSH client uses, from `ssh -G` and from its options.

`ssh -G` alone is not enough: it does not interpret a ProxyCommand, and a rehearsal may have no ssh.
"""

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries.requests import WORKSTATION, CommandResult, HostCommand
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.query import Query

# The options of ssh(1) that take a value.
_OPTIONS_WITH_VALUE: Final = frozenset("BbcDEeFIiJLlmOopPQRSWw")
_JUMP_HOST_PATTERN: Final = re.compile(
    r"(?:ssh://)?(?P<user>[^@\s,/:]+)@(?P<host>[^@\s,/:]+)(?::(?P<port>\d+))?"
)
_FORWARD_TARGETS: Final = frozenset({"%h:%p", "[%h]:%p"})
_PROXY_OPTIONS: Final = frozenset({"proxyjump", "proxycommand"})
_HOSTNAME_OPTION: Final = "hostname"


@dataclass(frozen=True, slots=True)
class JumpHost:
    """A single SSH jump host. `port` is None if the arguments do not specify one."""

    user: str
    host: str
    port: int | None


class JumpHostError(ValueError):
    """The SSH arguments do not jump through exactly one named host.

    The message completes the sentence "its SSH arguments ..." and never quotes them.
    """


def query_effective_ssh_arguments(cluster: Cluster, arguments: str, address: str) -> Query[str]:
    """Return the host name and proxy options that ssh would use, including ssh_config.

    Return the arguments unchanged if `ssh -G` is unavailable or fails.
    """
    try:
        argv = _split_arguments(arguments)
    except JumpHostError:
        return arguments
    if not (settings := (yield from _query_ssh_config(cluster, *argv, "--", address))):
        return arguments
    if (jump := settings.get("proxyjump")) and "," not in jump:
        # The jump host may be an alias whose user and port come from ssh_config.
        config_option = argv[argv.index("-F") :][:2] if "-F" in argv else []
        if hop := (yield from _query_ssh_config(cluster, *config_option, f"ssh://{jump}")):
            settings["proxyjump"] = f"{hop.get('user')}@{hop.get('hostname')}:{hop.get('port')}"
    if settings.get("hostname") == address.lower():
        del settings["hostname"]
    routing_keys = ("hostname", "proxyjump", "proxycommand")
    return shlex.join(f"-o{key}={settings[key]}" for key in routing_keys if key in settings)


def _query_ssh_config(cluster: Cluster, *arguments: str) -> Query[dict[str, str]]:
    """Return the settings that `ssh -G` prints, or an empty dictionary if it fails.

    `ssh -G` does not connect. Its arguments are passed on stdin to keep them out of the evidence.
    """
    stdin = "\0".join(arguments).encode(errors="replace")
    result = yield HostCommand(WORKSTATION, "xargs -0 ssh -G", cluster.limits.command, True, stdin)
    if not isinstance(result, CommandResult) or result.rc:
        return {}
    return dict(line.partition(" ")[::2] for line in result.text.splitlines())


def parse_jump_host(arguments: str) -> JumpHost:
    """Return the host that `ssh ARGUMENTS target` jumps through, or raise `JumpHostError`.

    Of `ProxyJump` and `ProxyCommand`, the one that comes first takes effect.
    """
    options = list(_parse_options(_split_arguments(arguments)))
    if any(not key or key == _HOSTNAME_OPTION for key, _ in options):
        # ssh treats the first positional argument as the host, and HostName as its address.
        raise JumpHostError("connect to a different host than the intended one")
    for key, value in options:
        if key == "proxyjump":
            return _parse_proxy_jump(value)
        if key == "proxycommand":
            return _parse_proxy_command(value)
    raise JumpHostError("specify no jump host")


def _split_arguments(text: str) -> list[str]:
    """Split SSH arguments as a shell would, or raise JumpHostError on unbalanced quotes."""
    try:
        return shlex.split(text)
    except ValueError:
        raise JumpHostError("have unbalanced quotes") from None


def _parse_options(arguments: list[str]) -> Iterator[tuple[str, str]]:
    """Yield each ssh option as a key and a value.

    `-o` and `-J` yield the setting that they stand for. A positional argument has the key `""`.
    """
    queue = list(arguments)
    while queue:
        argument = queue.pop(0)
        letter, value = argument[1:2], argument[2:]
        if not argument.startswith("-") or not letter or argument == "--":
            yield "", argument
        elif letter not in _OPTIONS_WITH_VALUE:
            # Flags may be written together, the last one with a value: `-qW %h:%p`.
            if value:
                queue.insert(0, f"-{value}")
        else:
            if not value:
                value = queue.pop(0) if queue else ""
            yield _normalize_option(letter, value)


def _normalize_option(letter: str, value: str) -> tuple[str, str]:
    """Return an ssh option as a key and a value, translating `-J` and `-o` to their settings."""
    if letter == "J":
        return "proxyjump", value
    if letter != "o":
        return letter, value
    key, _, setting = re.sub(r"\s*=\s*|\s+", "=", value.strip(), count=1).partition("=")
    return key.lower() or letter, setting


def _parse_proxy_jump(value: str) -> JumpHost:
    """Parse a ProxyJump value of the form `USER@HOST[:PORT]`."""
    if "," in value:
        raise JumpHostError("jump through several hosts")
    match = _JUMP_HOST_PATTERN.fullmatch(value.strip())
    if match is None:
        raise JumpHostError("do not give the jump host as USER@HOST")
    return JumpHost(match["user"], match["host"], int(match["port"]) if match["port"] else None)


def _parse_proxy_command(value: str) -> JumpHost:
    """Return the jump host of a ProxyCommand of the form `ssh … -W %h:%p USER@HOST`."""
    program, *argv = _split_arguments(value) or [""]
    if program.rpartition("/")[2] != "ssh":
        raise JumpHostError("have a ProxyCommand that is not ssh -W %h:%p")
    options = list(_parse_options(argv))
    values = dict(reversed(options))
    hosts = [argument for key, argument in options if not key]
    if _PROXY_OPTIONS & values.keys():
        raise JumpHostError("jump through several hosts")
    if values.get("W") not in _FORWARD_TARGETS or len(hosts) != 1 or _HOSTNAME_OPTION in values:
        raise JumpHostError("have a ProxyCommand that is not ssh -W %h:%p")
    if ":" in hosts[0] and not hosts[0].startswith("ssh://"):
        raise JumpHostError("use HOST:PORT, which ssh only accepts in an ssh:// URL")
    hop = _parse_proxy_jump(
        hosts[0] if "@" in hosts[0] else f"{_get_first_option(options, 'l', 'user')}@{hosts[0]}"
    )
    # If both an option and the destination set the user or port, the first one takes effect.
    before = options[: options.index(("", hosts[0]))]
    port = (
        _get_first_option(before, "p", "port")
        or str(hop.port or "")
        or _get_first_option(options, "p", "port")
    )
    if port and not (port.isascii() and port.isdigit()):
        raise JumpHostError("have a ProxyCommand that is not ssh -W %h:%p")
    user = _get_first_option(before, "l", "user") or hop.user
    return JumpHost(user, hop.host, int(port) if port else None)


def _get_first_option(options: list[tuple[str, str]], *keys: str) -> str:
    """Return the value of the first option with one of the keys, or an empty string."""
    return next((value for key, value in options if key in keys), "")
