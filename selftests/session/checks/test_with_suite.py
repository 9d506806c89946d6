"""Custom checks outside the checkout run together with gates and health checks."""

import pytest

from selftests.session.suite import WETOPI

pytestmark = pytest.mark.thorough


CHECKS = """
from conftest import HELPER
@pytest.mark.nodes("cp01")
def test_mine(host): assert True
@pytest.mark.slow
def test_slow(): assert True
@pytest.mark.drill
def test_drill(): assert True
"""


@pytest.fixture(autouse=True)
def checks(folder):
    folder.write("HELPER = 1", "conftest.py")
    folder.write(CHECKS, "test_gates.py")


def collected(folder, *arguments):
    """Return the node IDs that pytest collects for these arguments."""
    result = folder.run(f"--inventory={WETOPI}", "--collect-only", "-q", *arguments)
    assert result.status == 0, result.text
    return [line for line in result.screen.splitlines() if "::test_" in line and line[0] != " "]


@pytest.mark.parametrize(
    ("selection", "directory", "custom"),
    [
        (("-m", "health"), "tests/health/", ["test_mine[rke-cp01]", "test_slow"]),
        (("-m", "gate_b and not slow"), "tests/phase_b/", ["test_mine[rke-cp01]"]),
        (("--gate=B.1",), "tests/phase_b/", ["test_mine[rke-cp01]", "test_slow"]),
    ],
)
def test_a_selection_of_the_suite_adds_to_the_paths(folder, selection, directory, custom):
    ids = collected(folder, *selection, ".")
    from_suite, rest = ids[: -len(custom)], ids[-len(custom) :]
    assert rest == [f"test_gates.py::{name}" for name in custom]
    assert from_suite
    assert all(nodeid.startswith(directory) for nodeid in from_suite)


def test_other_markers_select_only_in_the_paths(folder):
    assert collected(folder, "-m", "drill", ".") == ["test_gates.py::test_drill"]
    assert len(collected(folder, "-m", "not health", ".")) == 3


def test_prerequisites_can_be_added_outside_the_checkout(folder):
    result = folder.run("--lab", ".", "--with-prerequisites", "-k", "mine")
    assert folder.verdicts == {"test_mine[rke-cp01]": "PASS"}, result.text
    result = folder.run("--lab", ".", "--with-prerequisites", "--gate=B.1")
    assert result.status == 0, result.text
    assert list(folder.verdicts)[-2:] == ["test_mine[rke-cp01]", "test_slow"]
    assert len(folder.verdicts) > 2
