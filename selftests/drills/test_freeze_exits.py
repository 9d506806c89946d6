"""The ways out of a FREEZE work as they are printed, also for a colleague with an empty log."""

import asyncio
import re
import shlex

import pytest

from rke2_acceptance.components.nodes.restore_guard import SEAL_DIR
from rke2_acceptance.lab.components.restore.operator import run_printed_command
from selftests.drills.killed import drill, lab_and_runners
from selftests.drills.outliving import UNCUT_COMMAND_LIMIT
from selftests.drills.runners import Kill
from selftests.drills.test_killed_restore import CP01, CP02, CP03, SEALED
from selftests.session.suite import begin

pytestmark = pytest.mark.thorough

AFTER_RESET = Kill("F6-3", f"reset: done: {CP01}")


class Operator:
    """Runs commands against the lab with one log, and keeps the latest output."""

    def __init__(self, lab, reports):
        self.lab = lab
        self.reports = reports
        self.screen = ""

    def run(self, *words, status=0):
        target = (f"--inventory={self.lab.inventory}", f"--reports={self.reports}")
        return self._run([*words, *target], status)

    def run_printed(self, option, status=0):
        """Run the suite's printed command that has this option."""
        line = re.search(rf"(?:rke2-acceptance|pytest) (.*{option}.*)", self.screen)[1]
        line = line.replace("NAME", "Lead").replace("REASON", "the lead has decided")
        return self._run(shlex.split(line), status)

    def _run(self, words, status):
        ended = begin(*words, cwd=self.reports.parent, is_command=True)()
        self.screen = ended.screen
        assert ended.status == status, self.screen
        return " ".join(self.screen.split())

    def start_servers(self):
        """Run the printed commands on their servers, wait for those, and return their names."""
        commands = dict(re.findall(r"on (\S+):\s+(sudo /bin/sh \S+seal.sh .*)", self.screen))
        for host, command in commands.items():
            assert command.endswith(f" {host}")
            assert self.lab.type(host, command) == 0
        assert not self.lab.eventually(lambda: commands.keys() & self.lab.stopped())
        return list(commands)

    def run_actions(self):
        """Run the printed lines of a gated restore, and return whether there were any."""
        lines = re.findall(r"(?m)bash /\S+\.sh$", self.screen)
        for line in lines:
            action = run_printed_command(self.lab.world, line, self.reports)
            status, errors = asyncio.run_coroutine_threadsafe(action, self.lab._loop).result(120)
            assert status == 0, errors
        return bool(lines)


@pytest.fixture
def lab_runners(tmp_path):
    limits = {"undo_outage": 3600, "command": UNCUT_COMMAND_LIMIT}
    with lab_and_runners(tmp_path, nodes=4, **limits) as (lab, runners):
        runners.follows_advice = False
        yield lab, runners


def has_marker(lab):
    kubectl = "/var/lib/rancher/rke2/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml"
    return lab.type(CP01, f"{kubectl} -n default get configmaps -o name | grep marker") == 0


def clear_latch_and_assert_nothing_remains(operator):
    lab = operator.lab
    assert "The servers have recovered" in operator.run("restore", "status")
    assert has_marker(lab)
    operator.run_printed("--clear-latch")
    assert lab.inside(lab.stopped) == []
    for host in lab.world.control_planes:
        assert list(host.files.list_directory(SEAL_DIR)) == ["seal.sh"]
        assert not host.files.list_directory("/etc/systemd/system/rke2-server.service.d")
        units = "systemctl list-units --all --plain --no-legend 'rke2-undo-*' 'rke2-drill-*'"
        assert lab.type(host.name, f"{units} | grep .") == 1
    assert (lab.inside(lab.latched), lab.inside(lab.locked)) == ((False, False), False)
    assert not has_marker(lab)
    assert lab.type("rke-platform01", "systemctl is-active rke2-agent") != 0


def test_a_colleague_ends_a_freeze_with_a_normal_start(lab_runners, tmp_path):
    lab, runners = lab_runners
    drill(runners, AFTER_RESET)
    colleague = Operator(lab, tmp_path / "colleague")
    guidance = colleague.run("restore", "before", status=4)
    assert "FROZEN" in guidance
    assert "--keep-data" not in guidance
    health = colleague.run("health", status=1)
    assert "FROZEN" in health
    assert not re.search("systemctl (re)?start", health)
    assert "ada holds the drill lock" in colleague.run("restore", "status", "--authorize=Lead")
    assert colleague.start_servers() == []
    colleague.run_printed("--release-lock")
    refusal = colleague.run("--clear-latch=Lead: too early", status=1)
    assert "FROZEN" in refusal
    assert "repair that" not in refusal
    assert lab.inside(lab.latched) == (True, True)
    assert "restore before" not in colleague.run("restore", "status")
    assert colleague.start_servers() == []
    colleague.run_printed("--authorize")
    assert colleague.start_servers() == [CP01]
    newcomer = Operator(lab, tmp_path / "newcomer")
    assert "may be a FREEZE" in newcomer.run("--gate=0.7")
    for peer in (CP02, CP03):
        colleague.run("restore", "status")
        assert colleague.start_servers() == [peer]
    lab.type(CP03, "systemctl stop keepalived")
    refusal = colleague.run("--clear-latch=Lead: all servers are back", status=1)
    assert f"on {CP03}: sudo systemctl start --no-block keepalived" in refusal
    assert "restore status" not in refusal
    assert lab.inside(lab.latched) == (True, True)
    lab.type(CP03, "systemctl start keepalived")
    clear_latch_and_assert_nothing_remains(colleague)
    assert "FREEZE" not in newcomer.run("--gate=0.7")


@pytest.mark.extended
def test_a_second_restore_joins_no_agent_and_the_drill_then_passes(lab_runners):
    lab, runners = lab_runners
    drill(runners, AFTER_RESET)
    lead = Operator(lab, runners.reports)
    lead.run("restore", "status", "--authorize=Lead")
    assert lead.start_servers() == [CP01]
    lead.run("restore", "status")
    assert lead.run_actions()
    assert "are left alone: rke-platform01" in lead.run_printed("--replace")
    while "No action is left" not in lead.run("restore", "next"):
        assert lead.run_actions()
    lead.run("restore", "after")
    clear_latch_and_assert_nothing_remains(lead)
    assert "touch nothing" not in " ".join(runners.status()).lower()
    assert "FREEZE" not in runners.run("--gate=0.7").text
    lead.run("--gate=0.3", "--attest=0.3=the settings show it", "--operator=Lead")
    completed = []
    while not any("destructive" in command for command in completed):
        lead.run("status")
        lead.screen = re.search("(?m)^next: .*", lead.screen)[0]
        assert lead.screen not in completed
        completed.append(lead.screen)
        lead.run_printed("--inventory")


@pytest.mark.extended
def test_a_colleague_frees_the_servers_if_no_reset_began(lab_runners, tmp_path):
    lab, runners = lab_runners
    drill(runners, Kill("F6-3", SEALED))
    lab.release()
    colleague = Operator(lab, tmp_path / "colleague")
    assert "reset never began" in colleague.run("restore", "status")
    assert colleague.start_servers() == [CP01, CP02, CP03]
    clear_latch_and_assert_nothing_remains(colleague)
