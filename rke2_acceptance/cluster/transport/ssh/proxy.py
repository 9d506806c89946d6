"""Runs a `ProxyCommand` and provides its standard input and output as a socket.

paramiko's own class for this does not notice when the command dies. A socket pair does.
"""

import os
import signal
import socket
import subprocess
import threading
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.transport.errors import (
    TransportError,
    format_command,
    to_printable_line,
)

_MAX_STDERR_BYTES: Final = 400
_EXIT_GRACE_SECONDS: Final = 0.2


class ProxySocket(socket.socket):
    """A connection through a command. Closing it ends the command and its children."""

    def __init__(self, command: str) -> None:
        ours, theirs = socket.socketpair()
        super().__init__(ours.family, ours.type, fileno=ours.detach())
        self._command, self._stderr = command, b""
        self._close_lock, self._has_ended = threading.Lock(), False
        try:
            with theirs:
                self._process = subprocess.Popen(
                    [os.environ.get("SHELL") or "/bin/sh", "-c", f"exec {command}"],
                    stdin=theirs.fileno(),
                    stdout=theirs.fileno(),
                    stderr=subprocess.PIPE,
                    bufsize=0,
                    # Ctrl-C must not end the connection that a drill needs for its undo.
                    start_new_session=True,
                )
        except OSError as error:
            super().close()
            observed = f"the ProxyCommand {format_command(command)} could not be started"
            raise TransportError(observed, to_printable_line(str(error))) from None
        self._reader = threading.Thread(target=self._read_stderr, daemon=True)
        self._reader.start()

    def _read_stderr(self) -> None:
        """Keep the end of the command's stderr, reading all of it so that it never blocks."""
        assert self._process.stderr is not None
        with self._process.stderr as stderr:
            while data := stderr.read(4096):
                self._stderr = (self._stderr + data)[-_MAX_STDERR_BYTES:]

    def describe_end(self) -> str:
        """End the command if it still runs, and return what happened to it, for a message."""
        self.close()
        status = self._process.returncode
        ending = f"exited with status {status}" if status >= 0 else "was ended by a signal"
        message = to_printable_line(self._stderr, _MAX_STDERR_BYTES)
        text = f"the ProxyCommand {format_command(self._command)} {ending}"
        return f"{text}: {message}" if message else text

    def close(self) -> None:
        """Close the socket and end the command. Any thread may call this, more than once."""
        with self._close_lock:
            if self._has_ended:
                return
            self._has_ended = True
            with suppress(OSError):
                self.shutdown(socket.SHUT_RDWR)
            super().close()
            # The process is reaped last, so that its ID cannot belong to another one yet.
            for number in (signal.SIGTERM, signal.SIGKILL):
                self._reader.join(_EXIT_GRACE_SECONDS)
                with suppress(OSError):
                    os.killpg(self._process.pid, number)
            self._process.wait()
