"""Runs commands on the workstation, where this process runs (runbook 0 item 9)."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.deadline import Stopwatch
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.transport.errors import build_command_error


def run_local_command(request: HostCommand, max_bytes: int) -> CommandResult:
    """Run the command in a local shell and return its result.

    At most `max_bytes` bytes of each output stream are kept.

    Raises:
        TransportError: The command could not be started or timed out.
    """
    stopwatch = Stopwatch()
    try:
        process = subprocess.Popen(
            ["/bin/sh", "-c", request.command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=_build_environment(),
            # Ctrl-C must reach only this process, which then shuts down in an orderly way.
            start_new_session=True,
        )
    except OSError as error:
        raise build_command_error(request, f"could not be started: {error.strerror}") from None
    try:
        stdout, stderr = process.communicate(request.stdin or b"", timeout=request.limit)
    except BaseException as error:
        with suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)
        process.communicate()
        if isinstance(error, subprocess.TimeoutExpired):
            raise build_command_error(
                request, f"timed out after {format_timeout(request.limit)}"
            ) from None
        raise
    dropped_bytes = max(0, len(stdout) - max_bytes) + max(0, len(stderr) - max_bytes)
    rc = process.returncode if process.returncode >= 0 else 128 - process.returncode
    return CommandResult(
        request, rc, stdout[:max_bytes], stderr[:max_bytes], *stopwatch.read(), dropped_bytes
    )


def _build_environment() -> dict[str, str]:
    """Return the operator's environment, adjusted so that tools behave predictably.

    The locale is English, because the parsers expect that. Variables that would point Git at
    another repository are removed, and Git neither prompts for a password nor fetches objects that
    a partial clone lacks.
    """
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    git_settings = {"GIT_TERMINAL_PROMPT": "0", "GIT_NO_LAZY_FETCH": "1", "GIT_OPTIONAL_LOCKS": "0"}
    # Ansible refuses a locale that is not UTF-8, and macOS has no C.UTF-8.
    locale = "en_US.UTF-8" if sys.platform == "darwin" else "C.UTF-8"
    return {**inherited, **git_settings, "LC_ALL": locale, "LANGUAGE": "C"}
