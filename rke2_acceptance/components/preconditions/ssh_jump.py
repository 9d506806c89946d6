"""Where an OpenSSH client jumps first: `ssh -G` is asked, and its options are read.

`ssh -G` alone is not enough: it leaves a ProxyCommand unread, and a rehearsal may have no ssh.
"""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.requests import WORKSTATION, CommandResult, HostCommand

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Query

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
    """The one host that is jumped through. `port` is None where none is named."""

    user: str
    host: str
    port: int | None


class JumpHostError(ValueError):
    """Such arguments do not jump through exactly one named host: what they do, quoting none."""


def query_effective_ssh_arguments(cluster: Cluster, arguments: str, address: str) -> Query[str]:
    """The options that decide the way, ssh_config included; as given, where no ssh tells."""
    try:
        words = _split_arguments(arguments)
    except JumpHostError:
        return arguments
    if not (told := (yield from _query_ssh_config(cluster, *words, "--", address))):
        return arguments
    if (jump := told.get("proxyjump")) and "," not in jump:
        # It may be an alias, and leave user and port to ssh_config.
        file = words[words.index("-F") :][:2] if "-F" in words else []
        if hop := (yield from _query_ssh_config(cluster, *file, f"ssh://{jump}")):
            told["proxyjump"] = f"{hop.get('user')}@{hop.get('hostname')}:{hop.get('port')}"
    if told.get("hostname") == address.lower():
        del told["hostname"]
    deciding = ("hostname", "proxyjump", "proxycommand")
    return shlex.join(f"-o{key}={told[key]}" for key in deciding if key in told)


def _query_ssh_config(cluster: Cluster, *arguments: str) -> Query[dict[str, str]]:
    """`ssh -G` connects nowhere. Its arguments come on stdin: they are no evidence."""
    given = "\0".join(arguments).encode(errors="replace")
    answer = yield HostCommand(WORKSTATION, "xargs -0 ssh -G", cluster.limits.command, True, given)
    if not isinstance(answer, CommandResult) or answer.rc:
        return {}
    return dict(line.partition(" ")[::2] for line in answer.text.splitlines())


def parse_jump_host(arguments: str) -> JumpHost:
    """The host that `ssh ARGUMENTS target` jumps through.

    Of `ProxyJump` and `ProxyCommand` the one that comes first counts, whatever follows.
    """
    given = list(_parse_options(_split_arguments(arguments)))
    if any(not key or key == _HOSTNAME_OPTION for key, _ in given):
        # ssh takes the first word for the host, and a HostName for its address.
        raise JumpHostError("name another host than the one that is meant")
    for key, value in given:
        if key == "proxyjump":
            return _parse_proxy_jump(value)
        if key == "proxycommand":
            return _parse_proxy_command(value)
    raise JumpHostError("name no jump at all")


def _split_arguments(text: str) -> list[str]:
    try:
        return shlex.split(text)
    except ValueError:
        raise JumpHostError("have quotation marks that do not match") from None


def _parse_options(arguments: list[str]) -> Iterator[tuple[str, str]]:
    """Each option with its value; `-o` and `-J` as the setting they mean, other words as `""`."""
    queue = list(arguments)
    while queue:
        word = queue.pop(0)
        letter, value = word[1:2], word[2:]
        if not word.startswith("-") or not letter or word == "--":
            yield "", word
        elif letter not in _OPTIONS_WITH_VALUE:
            # Flags may be written together, the last one with a value: `-qW %h:%p`.
            if value:
                queue.insert(0, f"-{value}")
        else:
            if not value:
                value = queue.pop(0) if queue else ""
            yield _normalize_option(letter, value)


def _normalize_option(letter: str, value: str) -> tuple[str, str]:
    if letter == "J":
        return "proxyjump", value
    if letter != "o":
        return letter, value
    key, _, setting = re.sub(r"\s*=\s*|\s+", "=", value.strip(), count=1).partition("=")
    return key.lower() or letter, setting


def _parse_proxy_jump(value: str) -> JumpHost:
    if "," in value:
        raise JumpHostError("jump through several hosts")
    match = _JUMP_HOST_PATTERN.fullmatch(value.strip())
    if match is None:
        raise JumpHostError("name no user and host to jump through")
    return JumpHost(match["user"], match["host"], int(match["port"]) if match["port"] else None)


def _parse_proxy_command(value: str) -> JumpHost:
    """The host of `ssh … -W %h:%p USER@HOST`."""
    program, *words = _split_arguments(value) or [""]
    if program.rpartition("/")[2] != "ssh":
        raise JumpHostError("have a ProxyCommand that is not ssh -W %h:%p")
    given = list(_parse_options(words))
    values = dict(reversed(given))
    hosts = [word for key, word in given if not key]
    if _PROXY_OPTIONS & values.keys():
        raise JumpHostError("jump through several hosts")
    if values.get("W") not in _FORWARD_TARGETS or len(hosts) != 1 or _HOSTNAME_OPTION in values:
        raise JumpHostError("have a ProxyCommand that is not ssh -W %h:%p")
    if ":" in hosts[0] and not hosts[0].startswith("ssh://"):
        raise JumpHostError("take a port for a part of the host's name, which only ssh:// has")
    hop = _parse_proxy_jump(
        hosts[0] if "@" in hosts[0] else f"{_get_first_option(given, 'l', 'user')}@{hosts[0]}"
    )
    # Of an option and what the host's own word says the first counts.
    before = given[: given.index(("", hosts[0]))]
    port = (
        _get_first_option(before, "p", "port")
        or str(hop.port or "")
        or _get_first_option(given, "p", "port")
    )
    if port and not (port.isascii() and port.isdigit()):
        raise JumpHostError("have a ProxyCommand that is not ssh -W %h:%p")
    user = _get_first_option(before, "l", "user") or hop.user
    return JumpHost(user, hop.host, int(port) if port else None)


def _get_first_option(options: list[tuple[str, str]], *keys: str) -> str:
    """The value of the first of these options; empty if there is none."""
    return next((value for key, value in options if key in keys), "")
