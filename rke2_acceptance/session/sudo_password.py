"""Gets the sudo password from the terminal or from a file, and remembers a refused file."""

import codecs
import getpass
import hashlib
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import pytest

from rke2_acceptance.cluster.transport.errors import to_printable_line
from rke2_acceptance.cluster.transport.ssh.sudo import SudoPassword
from rke2_acceptance.common.workstation.small_file import UnreadableFileError, read_small_file
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR
from rke2_acceptance.session.arguments.invocation import PREFLIGHT_PLUGIN
from rke2_acceptance.session.arguments.options import Terminal
lazy from rke2_acceptance.cluster.inventory.cluster import Node

_TERMINAL: Final = Path("/dev/tty")
_MAX_PASSWORD_BYTES: Final = 255
"""Older releases of sudo read no more than this, and would leave the rest for the command."""


def load_sudo_password(config: pytest.Config) -> SudoPassword:
    """Return the password that the options supply, or raise `UsageError`."""
    option = config.option
    hosts = [name.strip() for names in option.sudo_password_hosts for name in names.split(",")]
    may_ask = Terminal.is_interactive and not option.rke2_scheduled
    confirm = _confirm_nodes if (may_ask or option.ask_sudo_password) and not hosts else None
    if option.ssh and (preflight := config.pluginmanager.get_plugin(PREFLIGHT_PLUGIN)):
        # The operator has named these hosts, although they are not part of the discovered cluster.
        hosts += (node.name for node in preflight.list_named_nodes(config))
    if option.ask_sudo_password:
        return SudoPassword(_ask_for_password(), confirmed_hosts=hosts, confirm=confirm)
    path = Path(os.path.expanduser(option.sudo_password_file))  # noqa: PTH111
    return load_password_file(path, Path(option.reports), hosts, confirm)


def load_password_file(
    path: Path,
    reports: Path,
    confirmed_hosts: Sequence[str] = (),
    confirm: Callable[[Sequence[Node]], bool] | None = None,
) -> SudoPassword:
    """Return the file's password, which is disabled if this version of the file was refused."""
    source = f"--sudo-password-file: {to_printable_line(str(path))}"
    try:
        file = read_small_file(path)
    except UnreadableFileError as error:
        raise pytest.UsageError(f"{source} {error}") from None
    if file.mode & 0o077:
        raise pytest.UsageError(
            f"{source} is accessible to other users (mode {file.mode:04o}); set its mode to 0600"
        )
    secret = file.data.removeprefix(codecs.BOM_UTF8).rstrip(b"\r\n")
    _validate_and_register(secret, source)
    record = _prepare_refusal_record(path, reports)
    password = SudoPassword(
        secret,
        confirmed_hosts=confirmed_hosts,
        confirm=confirm,
        on_refusal=partial(_record_refusal, record),
        retry_advice=f"correct {path}, or if you have repaired the host instead, `touch` that file",
    )
    if record.exists():
        host = ""
        with suppress(UnreadableFileError):
            host = to_printable_line(read_small_file(record).data)
        password.disable(
            f"sudo on {host or 'a host'} refused the password in an earlier run",
            f"{path} has not changed since then",
        )
    return password


def _prepare_refusal_record(path: Path, reports: Path) -> Path:
    """Return the file that exists if this version of the password file has been refused.

    Its name depends on neither the content nor the size, so it says nothing about the password.
    """
    with suppress(OSError):
        reports.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not (os.access(reports, os.W_OK | os.X_OK) and reports.is_dir()):
        raise pytest.UsageError(
            f"{reports} is not a writable directory, so a refused sudo password could not be "
            "remembered; choose another one with --reports=DIR"
        )
    status = path.stat()
    version = hashlib.sha256(f"{status.st_ino} {status.st_mtime_ns}".encode()).hexdigest()
    return reports / f".sudo-refused-{version[:16]}"


def _record_refusal(record: Path, host: str) -> None:
    """Create the record of a refusal. On a full disk it stays empty, which is enough."""
    with suppress(OSError):
        record.touch(mode=0o600, exist_ok=False)
        record.write_text(host, encoding="utf-8")


def _validate_and_register(password: bytes, source: str) -> None:
    """Have the password redacted, or raise `UsageError` if sudo would not read all of it."""
    if not password:
        raise pytest.UsageError(f"{source} is empty")
    if b"\0" in password:
        raise pytest.UsageError(f"{source} contains NUL bytes, as UTF-16 does; expected UTF-8")
    if len(password.splitlines()) > 1:
        raise pytest.UsageError(f"{source} has several lines; expected only the password")
    if len(password) > _MAX_PASSWORD_BYTES:
        raise pytest.UsageError(f"{source} is longer than {_MAX_PASSWORD_BYTES} bytes")
    REDACTOR.add_secret(password.decode(errors="replace"))


def _ask_for_password() -> bytes:
    """Prompt for the password on the terminal, without echo."""
    try:
        # Without a terminal, getpass would read stdin and might echo it.
        with _TERMINAL.open("rb"):
            password = os.fsencode(getpass.getpass("sudo password: "))
    except OSError:
        raise pytest.UsageError(
            "--ask-sudo-password needs a terminal; without one, use --sudo-password-file=FILE"
        ) from None
    except EOFError, KeyboardInterrupt, UnicodeError:
        raise pytest.UsageError("--ask-sudo-password: no password was read") from None
    _validate_and_register(password, "--ask-sudo-password: the password")
    return password


def _confirm_nodes(nodes: Sequence[Node]) -> bool:
    """List the discovered nodes on the terminal, and return whether the operator trusts them."""
    lines = [
        "\nThe cluster reports these other nodes:",
        *(f"  {to_printable_line(f'{node.name} ({node.address})')}" for node in nodes),
        "Send the sudo password to those that ask for it? [y/N] ",
    ]
    try:
        with _TERMINAL.open("r+b", buffering=0) as terminal:
            terminal.write("\n".join(lines).encode())
            return terminal.readline().strip().lower() in {b"y", b"yes"}
    except OSError:
        return False
