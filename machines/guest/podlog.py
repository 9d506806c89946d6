"""A container's log as containerd writes it: `/var/log/pods/<ns>_<pod>_<uid>/<name>/0.log`."""

from __future__ import annotations

import os
import signal
import time
from typing import IO, TYPE_CHECKING, Any, Final

from .containers import get_pod_uid
from .paths import LOGS

if TYPE_CHECKING:
    from pathlib import Path

_MAX_LINE_BYTES: Final = 16 * 1024


def get_log_path(manifest: dict[str, Any]) -> Path:
    """Return the path of the log of a pod's only container."""
    metadata = manifest["metadata"]
    pod = f"{metadata['namespace']}_{metadata['name']}_{get_pod_uid(manifest)}"
    return LOGS / pod / str(manifest["spec"]["containers"][0]["name"]) / "0.log"


def redirect_output_to_log(manifest: dict[str, Any]) -> None:
    """Redirect stdout and stderr to the container's log, through a child process.

    The child exits once it has written all the output.
    """
    path = get_log_path(manifest)
    path.parent.mkdir(parents=True, exist_ok=True)
    reading, writing = os.pipe()
    if os.fork() == 0:
        # Stopping the unit signals all its processes, but the final output must still be logged.
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        os.close(writing)
        with os.fdopen(reading, "rb") as output, path.open("ab") as log:
            copy_log_lines(output, log)
        os._exit(0)
    os.close(reading)
    for stream in (1, 2):
        os.dup2(writing, stream)
    os.close(writing)


def copy_log_lines(source: IO[bytes], log: IO[bytes]) -> None:
    """Copy each line to the log with a timestamp.

    A long line is split, and every part except the last is marked `P`.
    """
    while line := source.readline(_MAX_LINE_BYTES):
        part = "F" if line.endswith(b"\n") else "P"
        seconds, rest = divmod(time.time_ns(), 10**9)
        now = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds))
        log.write(f"{now}.{rest:09d}Z stderr {part} ".encode() + line.rstrip(b"\n") + b"\n")
        log.flush()
