"""Fixtures for end-to-end runs, including plugins that simulate signals and errors."""

import os

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.session.suite import suite


@pytest.fixture
def reports(tmp_path):
    """Return a reports directory in which phase 0 has already passed."""
    return pass_all_before(tmp_path / "reports", Phase.B)


@pytest.fixture
def with_plugin(tmp_path):
    """Return a function that runs the suite with a plugin built from the given source."""

    def run(source, *args):
        (tmp_path / "injected_plugin.py").write_text(source)
        path = os.pathsep.join([str(tmp_path), os.environ.get("PYTHONPATH", "")])
        return suite("-p", "injected_plugin", *args, PYTHONPATH=path)

    return run
