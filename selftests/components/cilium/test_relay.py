"""Tests, in real shells, that the Hubble script forwards a port and cleans up afterwards."""

import os
import shutil
import subprocess
import time
from dataclasses import replace
from pathlib import Path

import pytest

from rke2_acceptance.components.cilium.hubble import (
    PORT_FORWARD_FAILED_STATUS,
    build_hubble_command,
)
from selftests.components.world import wetopi

CLUSTER = wetopi()
SHELLS = [shell for shell in ("bash", "dash", "sh") if shutil.which(shell)]
FORWARDS = (
    'echo $$ >"$HOME/forward"; echo "Hubble Relay is available at 127.0.0.1:40123"; exec sleep 9'
)
REFUSES = "echo 'Error: unable to port forward' >&2; exit 1"


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("rc", [0, 3])
def test_hubble_connects_to_the_forwarded_port(tmp_path, shell, rc):
    result = _run_script(tmp_path, shell, FORWARDS, f'echo "$@"; echo why >&2; exit {rc}')
    assert result.returncode == rc
    assert result.stdout == "status -o json --server 127.0.0.1:40123\n"
    assert result.stderr == "why\n"
    # `timeout` needs a moment to forward the signal.
    forward = Path("/proc", (tmp_path / "forward").read_text().strip(), "stat")
    end = time.monotonic() + 30
    while _is_running(forward) and time.monotonic() < end:
        time.sleep(0.05)
    assert not _is_running(forward)


@pytest.mark.parametrize("shell", SHELLS)
def test_a_failed_port_forward_has_its_own_exit_status(tmp_path, shell):
    result = _run_script(tmp_path, shell, REFUSES, "echo never")
    assert result.returncode == PORT_FORWARD_FAILED_STATUS
    assert result.stdout == ""
    assert "unable to port forward" in result.stderr


def _is_running(stat):
    """Return whether the process is running. A zombie does not count."""
    try:
        return stat.read_text().split()[2] != "Z"
    except OSError:
        return False


def _run_script(home, shell, cilium, hubble):
    """Run the script with these stubs as the tools, and assert that it leaves no file."""
    for name, body in {"bin/cilium": cilium, "bin/hubble": hubble}.items():
        program = home / name
        program.parent.mkdir(exist_ok=True)
        program.write_text(f"#!/bin/sh\n{body}\n")
        program.chmod(0o755)
    temporary = home / "tmp"
    temporary.mkdir()
    limits = replace(CLUSTER.limits, hubble=5.0)
    request = build_hubble_command(replace(CLUSTER, limits=limits), "status -o json")
    result = subprocess.run(
        [shell, "-c", request.command],
        env={"PATH": os.environ["PATH"], "HOME": str(home), "TMPDIR": str(temporary)},
        capture_output=True,
        text=True,
        check=False,
        timeout=20,
    )
    assert list(temporary.iterdir()) == []
    return result
