"""Extracts what earlier releases offered and stored, and runs the command on it."""

import subprocess
import sys
import tarfile
from pathlib import Path

from selftests.session.suite import environment

COMMAND = Path(sys.executable).with_name("rke2-acceptance")
HERE = Path(__file__).parent


def extract(archive, directory):
    """Extract one of the archives into a directory, and return the directory."""
    with tarfile.open(HERE / archive) as opened:
        opened.extraction_filter = lambda member, _: member
        opened.extractall(directory)
    return directory


def run_command(directory, *arguments, status=0, **variables):
    """Run `rke2-acceptance`, assert its exit status, and return the finished process."""
    process = subprocess.run(
        [COMMAND, *arguments],
        cwd=directory,
        env=environment(**variables),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=900,
        check=False,
    )
    assert process.returncode == status, process.stdout + process.stderr
    return process
