"""The benchmarks can run the measured gates, although they provide the fixtures themselves."""

import subprocess
import sys

import pytest

from rke2_acceptance.common.workstation.installation import SUITE_DIR

# Importing the gates' tests registers them, so that happens in another process.
RECORD_REQUESTS = """\
from bench.lab_testbed import start_bench_lab

with start_bench_lab(6, 0.0) as (testbed, _):
    testbed.record_gate_requests()
"""


@pytest.mark.thorough
def test_the_measured_gates_pass_without_pytest():
    command = [sys.executable, "-c", RECORD_REQUESTS]
    result = subprocess.run(command, cwd=SUITE_DIR, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
