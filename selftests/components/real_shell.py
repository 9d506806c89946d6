"""Runs the product's commands with this machine's own shell and tools."""

import os
import subprocess
from datetime import UTC, datetime

from rke2_acceptance.queries.requests import CommandResult, HostCommand


def run_in_shell(command):
    """Run a command without its sudo, in the locale that the transport sets."""
    process = subprocess.run(
        ["/bin/sh", "-c", command.replace("sudo -n ", "")],
        capture_output=True,
        check=False,
        env={"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8"},
    )
    return build_result(command, process.returncode, process.stdout, process.stderr)


def build_result(command, status, stdout, stderr):
    """Return the result that the transport would deliver for a command."""
    request = HostCommand("rke-cp02", command, 10)
    return CommandResult(request, status, stdout, stderr, datetime.now(UTC), 0)
