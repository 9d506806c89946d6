"""The manual's example of a custom check, and the suite's fixtures, in a roll on the lab."""

import pytest

from selftests.project.tree import ROOT

EXAMPLE = ROOT / "docs" / "examples" / "roll_checks.py"
FIXTURES = """
import pytest

@pytest.mark.nodes("agent")
def test_agents(host):
    assert host.service("rke2-agent").is_running

def test_context(check_context):
    check_context.warn("the backup is late")

def test_health(health):
    health.require(lambda _: ())
"""
HEALTHY = {"apps": {"shop/db": {"owner": "Cluster", "pods": ["agent-1", "agent-2"]}}}


@pytest.mark.thorough
def test_the_example_holds_back_the_node_that_has_the_whole_database(player, tmp_path):
    (tmp_path / "test_fixtures.py").write_text(FIXTURES)
    checks = f"--checks={EXAMPLE} --checks={tmp_path}/test_fixtures.py"
    story = {
        "cluster": "ha",
        "always": HEALTHY,
        "setup": [f"maintenance before restart agent-1 {checks}"],
        "then": ["maintenance next"],
        "with": {"apps": {"shop/db": {"owner": "Cluster", "pods": ["agent-1", "agent-1"]}}},
        "stops": {"next.checks": "FAIL"},
        "says": ["the whole database is on agent-1"],
    }
    player.play(story, tmp_path)


@pytest.mark.thorough
@pytest.mark.extended
def test_watch_does_not_complete_a_roll_whose_check_fails(player, tmp_path):
    check = tmp_path / "test_ceph.py"
    check.write_text(
        "import pathlib\n\ndef test_ceph():\n"
        "    marker = pathlib.Path(__file__).with_name('ran')\n"
        "    assert not marker.exists(), 'Ceph is HEALTH_WARN'\n    marker.touch()\n"
    )
    story = {
        "cluster": "ha",
        "setup": [f"maintenance before restart agent-1 --checks={check}"],
        "then": ["maintenance watch"],
        # The gate waits only if its first attempt ends within the limit, also on a busy machine.
        "with": {"faults": [{"limit": {"name": "roll_recovery", "value": 15}}]},
        "stops": {"after.checks": "FAIL"},
        "says": ["after.checks: waiting", "Ceph is HEALTH_WARN"],
    }
    player.play(story, tmp_path)
