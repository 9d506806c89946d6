"""RKE2's journal lines (logrus on stderr) and its readiness message to systemd."""

from __future__ import annotations

import datetime
import json
import os
import socket
import struct
import sys
from typing import Final

# Remove it from the environment, or systemctl and kwok would report their own readiness to it.
_NOTIFY_SOCKET: Final = os.environ.pop("NOTIFY_SOCKET", "")


def info(text: str) -> None:
    """Log one line with `level=info`."""
    _write_log_line("info", text)


def warning(text: str) -> None:
    """Log one line with `level=warning`."""
    _write_log_line("warning", text)


def error(text: str) -> None:
    """Log one line with `level=error`. RKE2 also logs a successful reset at this level."""
    _write_log_line("error", text)


def fatal(text: str) -> None:
    """Log one line with `level=fatal`. The caller must exit."""
    _write_log_line("fatal", text)


def _write_log_line(level: str, text: str) -> None:
    """Write a message to stderr in RKE2's log format, with the time and the level."""
    now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    message = json.dumps(text, ensure_ascii=False)
    sys.stderr.write(f'time="{now}" level={level} msg={message}\n')
    sys.stderr.flush()


def notify_ready() -> None:
    """Tell systemd that the unit is up (`Type=notify`)."""
    if not _NOTIFY_SOCKET:
        return
    address = "\0" + _NOTIFY_SOCKET[1:] if _NOTIFY_SOCKET.startswith("@") else _NOTIFY_SOCKET
    # RKE2's units accept the message only from the main process, which is this one's parent.
    sender = struct.pack("iII", os.getppid(), os.getuid(), os.getgid())
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
        channel.connect(address)
        channel.sendmsg([b"READY=1"], [(socket.SOL_SOCKET, socket.SCM_CREDENTIALS, sender)])
