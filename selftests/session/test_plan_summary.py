"""The end of a plan is enough to authorize its drills."""

import pytest

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.drills.plan import PlannedRequests, PlanNote
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.session.commands.dry_run import PlanSection
from rke2_acceptance.session.commands.plan_summary import format_summary
from selftests.drills.refusals.harness import runbook_cluster
from selftests.session.own_gates.conftest import Repository
from selftests.session.suite import suite


def get_last_screen(*arguments, **settings):
    """Return the last 40 lines of a plan from its summary on, as one line."""
    result = suite("--lab", "--plan", *arguments, **settings)
    assert result.status == 0, result.text
    screen = "\n".join(result.screen.splitlines()[-40:])
    summary = screen[screen.index("Summary: ") :]
    assert max(map(len, summary.splitlines())) <= 100
    return " ".join(summary.split())


def assert_in_order(text, *parts):
    for part in parts:
        assert part in text
        text = text.partition(part)[2]


def test_changes_on_several_hosts_are_merged_only_if_each_host_keeps_its_order():
    steps = [("stop", "a"), ("wipe", "a"), ("stop", "b"), ("wipe", "b"), ("stop", "a")]
    entries = [PlannedRequests((HostCommand(host, title, 1),), title) for title, host in steps]
    section = PlanSection(get_gate("C.6"), "C.6", entries=entries)
    assert list(format_summary(runbook_cluster(), [section]))[1:] == [
        "  changes   on a, b, one after the other: stop, wipe; on a: stop",
        "Point of no return: none.",
    ]


def test_overlapping_faults_are_not_shown_as_consecutive_and_a_note_is_shown_once():
    steps = [("stop", "a"), ("stop", "b"), ("start", "a"), ("start", "b")]
    entries = [PlannedRequests((HostCommand(host, title, 1),), title) for title, host in steps]
    entries += [PlanNote("no API outage", outage=True)] * 2
    section = PlanSection(get_gate("C.6"), "C.6", entries=entries)
    assert list(format_summary(runbook_cluster(), [section]))[1:-1] == [
        "  changes   on a, b: stop, start",
        "  expected  no API outage (2 times)",
    ]


@pytest.mark.thorough
def test_the_restore_drill_fits_on_one_screen(tmp_path):
    summary = get_last_screen("-m", "destructive", f"--reports={tmp_path}")
    for jargon in ("marker", "open the run", "latch", "seal"):
        assert jargon not in summary
    assert_in_order(
        summary,
        "P2: ",
        "save the snapshot",
        "F6-2: ",
        "stop rke2-server",
        "expected at most one API outage",
        "undo by this run; if it dies, by a timer on rke-cp02",
        "F6-3: ",
        "on all servers: ",
        "stop rke2-server",
        "NO RETURN on rke-cp01: reset etcd",
        "start rke2-server",
        "expected no API from the first stop",
        "undo if anything fails before the reset",
        "F6-2R: ",
        "remove the old database",
        "refused, and changes nothing, if any worker has joined",
        "wetopi-ops01:~/rke2-snapshots, verified",
        "Total downtime: about 3 minutes without the API",
        "plus what is expected in F6-2, F6-2R.",
        "Point of no return: the change marked NO RETURN in F6-3.",
    )


@pytest.mark.thorough
def test_the_drills_of_another_cluster_are_summarized(tmp_path):
    assert_in_order(
        get_last_screen("--lab-inventory=load-balancer", "-m", "drill", f"--reports={tmp_path}"),
        "C.6: ",
        "W-1: ",
        "target agent-1",
        "NO RETURN on agent-2: reboot",
        "Point of no return: the change marked NO RETURN in W-2.",
    )


OWN_DRILLS = """
from rke2_acceptance.api import CommandDrill, run_drill

phase("own", "Our drills")
pytestmark = pytest.mark.drill

@gate("own.1")
def test_fault(cluster, drill_context, watch):
    node = cluster.workers[0]
    commands = {"fault_command": "touch /fault\\nsync", "undo_command": "rm -f /fault"}
    run_drill(CommandDrill(drill_context, node, **commands, probe="test ! -e /fault"), watch)

@gate("own.2", on="server")
def test_plain(host):
    assert True
"""
CUSTOM_DRILL = """
import pytest

@pytest.mark.drill
def test_custom(cluster):
    assert cluster
"""


@pytest.mark.thorough
def test_the_drills_of_a_user_are_summarized(tmp_path):
    repository = Repository(tmp_path)
    repository.write(OWN_DRILLS)
    (tmp_path / "test_custom.py").write_text(CUSTOM_DRILL)
    options = ("--lab-inventory=cluster.yaml", "-m", "drill")
    assert_in_order(
        get_last_screen(*options, "test_custom.py", cwd=tmp_path),
        "test_custom.py::test_custom",
        "unknown a plan cannot show all of its changes",
        "Point of no return: not known for test_custom.py::test_custom.",
    )
    assert_in_order(
        get_last_screen(*options, "runbook", cwd=tmp_path),
        "own.1: ",
        "on agent-1: arm the undo, run `touch /fault",
        "run `rm -f /fault`",
        "own.2: ",
        "hosts one after the other: server-1, server-2, server-3",
        "unknown a plan cannot show all of its changes",
        "Point of no return: not known for own.2.",
    )
