"""Has pytest show the values of a failed `assert` in the modules that a user's tests import."""

import sys
from collections.abc import Iterable
from pathlib import Path

import pytest

from rke2_acceptance.common.findings.verdicts import INTERNAL_PACKAGES


def rewrite_assertions_in(directories: Iterable[Path]) -> None:
    """Register the modules and packages in these directories, unless they are already imported."""
    paths = (path for directory in directories for path in directory.glob("*"))
    names = {path.stem for path in paths if path.suffix in {".py", ""}}
    # A directory of manifests may be called `kubernetes`, and rewriting that library is slow.
    pytest.register_assert_rewrite(*names - sys.modules.keys() - INTERNAL_PACKAGES)
