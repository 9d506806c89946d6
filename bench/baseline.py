"""Provides release 0.3.0, with which some benchmarks compare this checkout."""

import shutil
import subprocess
from pathlib import Path
from typing import Final

from bench.command import run_python
from rke2_acceptance.common.workstation.installation import SUITE_DIR

_BASELINE_COMMIT: Final = "1354841ea6543a3107f18965ac9c3d17490c1c9c"


def prepare_baseline(directory: Path) -> Path:
    """Extract release 0.3.0 into the directory and return its path, or exit if Git lacks it.

    Both versions are compiled, so that neither pays for that in its first run.
    """
    archive = directory / "baseline.zip"
    command = ["git", "archive", f"--output={archive}", _BASELINE_COMMIT]
    if subprocess.run(command, cwd=SUITE_DIR, check=False).returncode:
        raise SystemExit("release 0.3.0 is not in this clone's history; run: git fetch --unshallow")
    baseline = directory / "baseline"
    shutil.unpack_archive(archive, baseline)
    for source in (baseline, SUITE_DIR):
        run_python(["-m", "compileall", "-q", "rke2_acceptance", "fixtures"], source)
        run_python(["-m", "pytest", "--collect-only"], source)
    return baseline
