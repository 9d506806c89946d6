"""Resolves SSH aliases by asking OpenSSH itself, with `ssh -G`.

Only OpenSSH reads its configuration exactly as the operator's `ssh` does, with `Include` and
`Match`. It prints some settings with `~` and `%` tokens, which are expanded here.
"""

import hashlib
import os
import pwd
import re
import shlex
import socket
import subprocess
import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Fix
from rke2_acceptance.cluster.transport.errors import TransportError, to_printable_line
from rke2_acceptance.cluster.transport.ssh.config_files import (
    ConfigLine,
    read_config_lines,
    require_visible_settings,
)
from rke2_acceptance.cluster.transport.ssh.peer import KeySettings, Peer

type Options = dict[str, list[str]]
"""The values that `ssh -G` prints, by the lower-case name of the option."""

_PARALLEL_LOOKUPS: Final = 8
_MAX_JUMP_HOSTS: Final = 16
_DESTINATION: Final = re.compile(
    r"(?:ssh://)?(?:(?P<user>[^\s-]\S*)@)?"
    r"(?:\[(?P<bracketed>[^\s\]-][^\s\]]*)\]|(?P<host>[^\s@-][^\s@]*?))"
    r"(?::(?P<port>\d{1,5}))?/?"
)
_SAFE_IN_SHELL: Final = re.compile(r"[\w.:@%+][\w.:@%+-]*", re.ASCII)
_DEFAULT_IDENTITY_FILES: Final = {"~/.ssh/id_rsa", "~/.ssh/id_ecdsa", "~/.ssh/id_ed25519_sk"}


class SshConfig:
    """The operator's SSH configuration, or the file `path`. Each alias is looked up only once."""

    def __init__(self, path: Path | None, timeout: float) -> None:
        self._command = ["ssh", *(["-F", str(path)] if path else []), "-G"]
        self._path = path
        self._timeout = timeout
        self._results: dict[tuple[str, ...], Options | TransportError] = {}
        self._locks: dict[tuple[str, ...], threading.Lock] = {}

    @cached_property
    def _lines(self) -> list[ConfigLine]:
        """Return the settings as they are written in the files."""
        return list(read_config_lines(self._path))

    def resolve_in_parallel(self, aliases: Iterable[str]) -> None:
        """Look the aliases up, so that `resolve` returns or raises at once."""
        waiting = deque(dict.fromkeys(aliases))

        def work() -> None:
            with suppress(IndexError):
                while True:
                    with suppress(TransportError):
                        self.resolve(waiting.popleft())

        count = min(len(waiting), _PARALLEL_LOOKUPS)
        threads = [threading.Thread(target=work, daemon=True) for _ in range(count)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def resolve(
        self,
        alias: str,
        *,
        address: str | None = None,
        user: str | None = None,
        port: int | None = None,
        use_proxy: bool = True,
        _callers: tuple[str, ...] = (),
    ) -> tuple[Peer, ...]:
        """Return the jump hosts of an alias, outermost first, and then the host itself.

        Args:
            alias: What the operator would give to `ssh`, such as `name` or `user@name`.
            address: Replaces `HostName` and drops `HostKeyAlias`, as it is another machine.
            user: Replaces `User`.
            port: Replaces `Port`.
            use_proxy: Whether the alias's `ProxyJump` or `ProxyCommand` applies.

        Raises:
            TransportError: `ssh` is missing, or the configuration cannot be used.
        """
        if alias in _callers or len(_callers) > _MAX_JUMP_HOSTS:
            raise TransportError(
                f"ProxyJump forms a loop: {' -> '.join((*_callers, alias))}",
                hint=Fix(f"set `ProxyJump none` for {alias} in your SSH configuration"),
            )
        options = self._look_up(alias, is_inner_jump_host=bool(_callers) and not use_proxy)
        tokens = _build_tokens(options)
        peer = _build_peer(alias, options, tokens)
        peer = replace(peer, user=user or peer.user, port=port or peer.port)
        if address and address != peer.address:
            peer = replace(peer, address=address, host_key_alias=None)
        if not use_proxy:
            return (peer,)
        if command := _get_option(options, "proxycommand"):
            if _get_option(options, "proxyusefdpass") == "yes":
                raise TransportError(f"the SSH alias {alias} needs ProxyUseFdpass: not supported")
            own = {"h": peer.address, "p": str(peer.port), "r": peer.user}
            if peer.address != tokens["h"]:
                own |= {"n": peer.address, "k": peer.address}
            return (replace(peer, proxy_command=expand_proxy_command(command, tokens | own)),)
        jump_hosts: list[Peer] = []
        for hop in filter(None, _expand(_get_option(options, "proxyjump"), tokens).split(",")):
            # As with `ssh -J`, only the first jump host is reached through a proxy of its own.
            jump_hosts += self.resolve(hop, use_proxy=not jump_hosts, _callers=(*_callers, alias))
        return (*jump_hosts, peer)

    def _look_up(self, alias: str, *, is_inner_jump_host: bool) -> Options:
        """Return the options of an alias, running `ssh -G` only the first time."""
        # Under `Host *`, ssh would refuse the last jump host as its own jump host.
        arguments = (*(("-o", "ProxyJump=none") if is_inner_jump_host else ()), *_split(alias))
        with self._locks.setdefault(arguments, threading.Lock()):
            if arguments not in self._results:
                try:
                    require_visible_settings(self._lines, arguments[-1])
                    self._results[arguments] = self._run_ssh(alias, arguments)
                except TransportError as error:
                    self._results[arguments] = error
        if isinstance(result := self._results[arguments], TransportError):
            raise result.copy()
        return result

    def _run_ssh(self, alias: str, arguments: tuple[str, ...]) -> Options:
        """Run `ssh -G` and return the options that it prints."""
        argv = [*self._command, *arguments]
        observed, hint = f"the SSH alias {alias} cannot be resolved", Diagnose(shlex.join(argv))
        try:
            done = subprocess.run(
                argv,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=self._timeout,
                check=False,
            )
        except FileNotFoundError:
            cause = "the command `ssh` is not installed"
            raise TransportError(
                f"{cause}, and it is needed to resolve the SSH alias {alias}",
                hint=Fix("install the OpenSSH client (openssh-client or openssh-clients)"),
                cause=cause,
            ) from None
        except subprocess.TimeoutExpired:
            detail = f"ssh -G timed out after {self._timeout:g} s; does a `Match exec` hang?"
            raise TransportError(observed, detail, hint=hint) from None
        except OSError as error:
            raise TransportError(observed, f"ssh: {error.strerror}", hint=hint) from None
        options = parse_options(os.fsdecode(done.stdout))
        is_complete = {"hostname", "user"} <= options.keys()
        if done.returncode or not (is_complete and _get_option(options, "port").isdecimal()):
            message = re.sub(rb"Pseudo-terminal will not.*", b"", done.stderr)
            raise TransportError(observed, to_printable_line(message, 400), hint=hint)
        # Releases before OpenSSH 9.1 do not print the name as it was given.
        return {"host": [arguments[-1]]} | options


def _split(alias: str) -> tuple[str, ...]:
    """Return the arguments of `ssh` for `[user@]host[:port]`, which may start with `ssh://`."""
    match = _DESTINATION.fullmatch(alias)
    if match is None or not alias.isprintable():
        raise TransportError(
            f"{to_printable_line(alias)!r} is not an SSH alias",
            expected="expected NAME or USER@NAME",
        )
    host, port = match["bracketed"] or match["host"], match["port"]
    if port and not match["bracketed"] and ":" in host:
        # This is an IPv6 address without brackets, so its last group is not a port.
        host, port = f"{host}:{port}", None
    user_arguments = ("-l", match["user"]) if match["user"] else ()
    return (*user_arguments, *(("-p", port) if port else ()), "--", host)


def parse_options(text: str) -> Options:
    """Parse the output of `ssh -G`, in which an option can have several lines."""
    options: Options = {}
    for line in text.split("\n"):
        name, _, value = line.partition(" ")
        if value:
            options.setdefault(name.lower(), []).append(value)
    return options


def _get_option(options: Options, name: str) -> str:
    """Return the value of an option, or an empty string if it is unset or `none`."""
    value = options.get(name, [""])[0]
    return "" if value == "none" else value


def get_local_account() -> tuple[str, str]:
    """Return this user's name and home directory. Like OpenSSH, prefer the password database."""
    try:
        account = pwd.getpwuid(os.getuid())
    except KeyError:
        return os.environ.get("USER", "root"), os.environ.get("HOME", "/")
    return account.pw_name, account.pw_dir


def _build_tokens(options: Options) -> dict[str, str]:
    """Return the value of each `%` token of ssh_config(5)."""
    local_host, (local_user, home) = socket.gethostname(), get_local_account()
    host, port, user, given = (options[name][0] for name in ("hostname", "port", "user", "host"))
    connection = os.fsencode(f"{local_host}{host}{port}{user}")
    return {
        "%": "%",
        "C": hashlib.sha1(connection, usedforsecurity=False).hexdigest(),
        "d": home,
        "h": host,
        "i": str(os.getuid()),
        "j": _get_option(options, "proxyjump"),
        "k": _get_option(options, "hostkeyalias") or given,
        "L": local_host.partition(".")[0],
        "l": local_host,
        "n": given,
        "p": port,
        "r": user,
        "u": local_user,
    }


def _expand(
    text: str, tokens: Mapping[str, str], check: Callable[[str], str] = lambda value: value
) -> str:
    """Return the text with its `%` tokens replaced, passing each value through `check`."""

    def get_value(token: re.Match[str]) -> str:
        if token[1] not in tokens:
            raise TransportError(
                f"your SSH configuration has the unknown token {to_printable_line(token[0])}",
                to_printable_line(text),
            )
        return check(tokens[token[1]])

    return re.sub(r"%(.?)", get_value, text)


def expand_proxy_command(command: str, tokens: Mapping[str, str]) -> str:
    """Return the `ProxyCommand` with its tokens replaced, refusing values with shell syntax.

    Quoting would not be safe, because the token may already be inside quotes.
    """

    def require_plain(value: str) -> str:
        if not _SAFE_IN_SHELL.fullmatch(value):
            raise TransportError(
                f"the ProxyCommand was not run, because {to_printable_line(value)!r} is not a "
                "plain host or user name"
            )
        return value

    return _expand(command, tokens, require_plain)


def _expand_path(text: str, tokens: Mapping[str, str]) -> Path:
    """Return a path with `~`, `%` tokens and `${VARIABLE}` expanded."""
    text = _expand(re.sub(r"^~(?=/|$)", "%d", text), tokens)
    text = re.sub(r"\$\{(\w+)\}", lambda name: os.environ.get(name[1], name[0]), text)
    return Path(os.path.expanduser(text))  # noqa: PTH111 - Path raises for an unknown user.


def _build_peer(alias: str, options: Options, tokens: Mapping[str, str]) -> Peer:
    """Return the host that the options describe, without its proxy."""

    def get_paths(name: str) -> tuple[Path, ...]:
        values = [value for value in options.get(name, ()) if value != "none"]
        return tuple(_expand_path(value, tokens) for value in values)

    keys = KeySettings(
        identity_files=get_paths("identityfile"),
        are_defaults=_DEFAULT_IDENTITY_FILES.issubset(options.get("identityfile", ())),
        certificate_files=get_paths("certificatefile"),
        identities_only=_get_option(options, "identitiesonly") == "yes",
        agent_socket=_get_agent_socket(options, tokens),
    )
    # The first file is where a new key belongs, so `none` must not promote a global file.
    files = _split_paths(_get_option(options, "userknownhostsfile")) or [os.devnull]
    files += _split_paths(_get_option(options, "globalknownhostsfile"))
    return Peer(
        tokens["n"],
        tokens["h"],
        int(tokens["p"]),
        tokens["r"],
        keys,
        # ssh has already expanded the tokens of these.
        tuple(_expand_path(file.replace("%", "%%"), tokens) for file in files),
        _get_option(options, "hostkeyalias") or None,
        alias=alias,
        revoked_keys=next(iter(get_paths("revokedhostkeys")), None),
    )


def _split_paths(text: str) -> list[str]:
    """Split a list of paths, which `ssh -G` prints without quotes even if they have spaces."""
    return re.split(r" (?=[/~.])" if text.startswith(("/", "~")) else " ", text) if text else []


def _get_agent_socket(options: Options, tokens: Mapping[str, str]) -> str | None:
    """Return the socket that `IdentityAgent` names, in the form of `KeySettings.agent_socket`."""
    value = options.get("identityagent", ["SSH_AUTH_SOCK"])[0]
    if value == "SSH_AUTH_SOCK":
        return None
    if re.fullmatch(r"\$\w+", value):
        return os.environ.get(value[1:], "")
    return "" if value == "none" else str(_expand_path(value, tokens))
