"""Shortcuts for the tests of the gates of `next`, `node` and `after`."""

from rke2_acceptance.procedures.rolls.events import EventType
from selftests.operations.health.harness import fault
from selftests.operations.rolls.harness import TARGET

FIRST, SECOND, THIRD, AGENT = "rke-cp01", "rke-cp02", "rke-cp03", "rke-platform01"


def upgraded(node="", version=TARGET):
    """Return the change that upgrades a node, or all nodes, at once."""
    return fault("node-upgraded", version=version, node=node)


def pass_nodes(lab, *names):
    """Upgrade the nodes, and record that they have passed."""
    for name in names:
        lab.apply(upgraded(name))
        lab.record(EventType.NODE_PASSED, name)


def assert_stopped(result, gate, *phrases):
    """Assert that only this gate failed, and that its message has these phrases."""
    assert list(result.failures) == [gate], result.failures
    assert result.verdicts[gate] == "FAIL", result.failures
    for phrase in phrases:
        assert phrase in result.failures[gate]


def assert_passed(result):
    """Assert that gates ran, and that all of them passed."""
    assert set(result.verdicts.values()) == {"PASS"}, result.failures
