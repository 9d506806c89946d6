"""`--clear-latch` with a latch that a colleague's drill, which is in another log, has set."""

import pytest

from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR
from selftests.session.suite import begin

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize(
    ("fault", "options", "status", "expected"),
    [
        ("etcd-member-down: {node: server-3}", [], 1, "NOT confirmed to have recovered"),
        ("lock-held: {}", [], 4, "Ana holds the drill lock"),
        ("lock-held: {}", ["--release-lock=Bea: her run is dead"], 0, "the latch is cleared"),
    ],
    ids=["unrepaired", "running", "dead"],
)
def test_the_status_follows_the_cluster_and_the_lock(tmp_path, fault, options, status, expected):
    scenario = tmp_path / "faults.yaml"
    scenario.write_text(f"name: a colleague's drill\nfaults: [latch-set: {{}}, {fault}]")
    arguments = ["--lab", f"--scenario={scenario}", f"--reports={tmp_path / 'reports'}"]
    arguments.append(f"--lab-inventory={EXAMPLES_DIR / 'load-balancer.yaml'}")
    ended = begin("--clear-latch=Bea: repaired", *arguments, *options)()
    assert ended.status == status, ended.screen
    assert expected in ended.screen
