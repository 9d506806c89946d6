"""Plugins that stand in for what an operator, a defect or the system does to a run."""

import os

import pytest

from rke2_acceptance.gates import Phase
from selftests.passed import pass_all_before
from selftests.session.suite import suite


@pytest.fixture
def reports(tmp_path):
    """Where phase 0 was passed already."""
    return pass_all_before(tmp_path / "reports", Phase.B)


@pytest.fixture
def with_plugin(tmp_path):
    """Runs the suite with a plugin made of the given source."""

    def run(source, *args):
        (tmp_path / "meddling.py").write_text(source)
        path = os.pathsep.join([str(tmp_path), os.environ.get("PYTHONPATH", "")])
        return suite("-p", "meddling", *args, PYTHONPATH=path)

    return run
