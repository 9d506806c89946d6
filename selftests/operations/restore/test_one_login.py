"""A restore begins from one SSH login while the API is down, with only the printed commands."""

import re
import shlex
import subprocess

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from selftests.operations.discovery.test_end_to_end import serve
from selftests.session.suite import begin

pytestmark = pytest.mark.external
SURVIVOR = "server-2"
DATA_DIR = "/var/lib/rancher/rke2"


class Operator:
    """Someone with a directory of their own, who knows nothing but an SSH configuration."""

    def __init__(self, lab, name):
        self.lab = lab
        self.directory = lab.directory / name
        self.directory.mkdir()
        self.ssh_config = lab.process.inventory.with_name("ssh_config")

    def on(self, host, script):
        command = ["ssh", "-F", self.ssh_config, host, f"sudo sh -c {shlex.quote(script)}"]
        return subprocess.check_output(command, stdin=subprocess.DEVNULL, text=True)

    def start(self, *arguments, host=SURVIVOR):
        target = ["--ssh", host, f"--ssh-config={self.ssh_config}", "--reports=my reports"]
        return self.run(shlex.join(["rke2-acceptance", *arguments, *target]))

    def run(self, line):
        program, *arguments = shlex.split(line)
        if program != "rke2-acceptance":
            return subprocess.run([program, *arguments], cwd=self.directory, check=True)
        ended = begin(*arguments, cwd=self.directory, is_command=True)()
        print(f"$ {line}\n{ended.screen}")
        return ended

    def follow(self, refusal):
        """Run the commands at the end of a refusal, and return the result of the last one."""
        assert refusal.status == 4
        block = refusal.screen.partition("Run on this workstation:")[2].strip()
        filled = block.replace("REASON", "it's lost").replace("=NAME", "=Lead")
        return list(map(self.run, filled.splitlines()))[-1]

    def save_snapshot(self):
        self.on(SURVIVOR, "rke2 etcd-snapshot save --name nightly")
        return self.on(SURVIVOR, f"ls {DATA_DIR}/server/db/snapshots | grep nightly").strip()

    def lose_quorum(self, *faults):
        self.on("server-3", f"systemctl stop rke2-server; rke2-killall.sh; rm -rf {DATA_DIR}")
        self.lab.plant({"node-dead": "server-1"}, *faults)


@pytest.fixture
def operator(tmp_path):
    with serve("load-balancer", tmp_path) as lab:
        yield Operator(lab, "first")


def test_before_passes_at_the_second_call_and_a_colleague_takes_over(operator):
    snapshot = operator.save_snapshot()
    operator.lose_quorum()
    refusal = operator.start("restore", "before", f"--snapshot={snapshot}")
    assert "server-3 (192.0.2.13): wiped" in refusal.screen
    # Without a quorum, that request would only time out.
    assert "get nodes" not in "".join(operator.lab.list_commands(SURVIVOR))
    passed = operator.follow(refusal)
    assert passed.status == 0
    attempt_id = re.search(r"Its id is ([\w-]+)", passed.text)[1]
    action = operator.run(re.search(r"rke2-acceptance restore next.*", passed.text)[0])
    operator.run(re.search(r"bash .*", action.text)[0])

    colleague = Operator(operator.lab, "second")
    assert attempt_id in colleague.start("restore", "status").text
    refusal = colleague.start("restore", "before", f"--snapshot={snapshot}")
    assert "REASON" not in refusal.screen
    taken_over = colleague.follow(refusal)
    assert taken_over.status == 0
    assert attempt_id in taken_over.text

    third = Operator(operator.lab, "third")
    assert third.follow(third.start("restore", "abandon")).status == 0


def test_the_survivors_data_is_offered_before_a_snapshot_and_can_be_taken_over(operator):
    snapshot = operator.save_snapshot()
    operator.lab.plant({"node-dead": "server-1"}, {"node-dead": "server-3"})
    refusal = operator.start("restore", "before", "--operator=u7f3k29xq1")
    assert "--operator=u7f3k29xq1" in refusal.screen
    advice = " ".join(refusal.screen.split())
    assert advice.index("members back") < advice.index("--keep-data") < advice.index(snapshot)
    assert "use --destroyed in place of --off" in advice
    assert "By accepting off-majority" in advice
    passed = operator.follow(refusal)
    assert passed.status == 0
    assert f"kept-data-{SURVIVOR}-" in passed.text
    assert "restore.before.loss what the restore would lose" in " ".join(passed.screen.split())
    action = operator.run(re.search(r"rke2-acceptance restore next.*", passed.text)[0])
    operator.run(re.search(r"bash .*", action.text)[0])

    colleague = Operator(operator.lab, "second")
    taken_over = colleague.follow(colleague.start("restore", "before"))
    assert re.search(r"Its id is [\w-]+", passed.text)[0] in taken_over.text


def test_init_drafts_and_gives_another_machine_no_sudo_until_it_is_confirmed(operator):
    snapshot = operator.save_snapshot()
    operator.on("server-3", f"echo {'a' * 32} > /etc/machine-id")
    operator.lose_quorum({"api-refused": SURVIVOR})
    earlier = len(operator.lab.list_commands("server-3"))
    drafted = operator.start("init")
    assert drafted.status == 1
    refusal = operator.run("rke2-acceptance restore before --inventory=cluster.yaml --reports=.")
    assert snapshot in refusal.screen
    for option in ("--keep-data", "--token-file=", '--off="server-1'):
        assert option in refusal.screen.strip().splitlines()[-1]
    assert "sudo" not in "".join(operator.lab.list_commands("server-3")[earlier:])

    operator.run(re.search(r"sed .*", drafted.screen)[0])
    nodes = load_inventory(operator.directory / "cluster.yaml").nodes
    assert len(nodes) == 7
    assert [node.name for node in nodes if node.machine_id] == ["server-1"]


def test_an_earlier_discovery_is_found_through_another_server(operator):
    assert operator.start("health", "--check=clocks", host="server-1").status == 0
    operator.on(SURVIVOR, f"rm -r {DATA_DIR}/server/db/snapshots")
    operator.lose_quorum()
    assert "agent-4" in operator.start("restore", "status").text
    assert len(list(operator.directory.glob("my reports/*/apply-log.jsonl"))) == 1
