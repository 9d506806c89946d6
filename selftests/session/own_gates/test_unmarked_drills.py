"""A test without the marker `drill` never takes a node, the VIP or an etcd member away."""

from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.drills.disruptive_commands import list_root_effects
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.own_gates.unmarked_drills import UnmarkedDrillGuard
from selftests.drills.refusals.harness import TARGET, runbook_cluster


@pytest.fixture
def guard():
    run = Mock(cluster=runbook_cluster(), notes=[])
    return UnmarkedDrillGuard(run, GateAttempt(Mock(), None, "own.1", datetime.now(UTC)))


def send(guard, command):
    guard.check_requests([HostCommand(TARGET, command, 1.0)])


@pytest.mark.parametrize(
    "command",
    [
        "sudo -n /bin/sh -c /usr/local/bin/rke2-killall.sh",
        "true && sudo -u root systemctl restart rke2-server",
        "sudo systemd-run -u later --on-active=1 systemctl reboot",
        "sudo flock /run/lock/a rke2-killall.sh",
        "sudo -u app sh -c 'sudo poweroff'",
        "sudo flock -w 5 /run/lock/command reboot",
        "sudo flock /run/lock/a --command 'sync; reboot'",
        "pkexec systemctl stop rke2-server",
        "sudo sh -c 'case $a in b|c) true;; *) reboot;; esac'",
        "sudo su - -c reboot",
        "sudo su --command reboot",
        "sudo -iu root reboot",
        "sudo -nu root /usr/local/bin/rke2-killall.sh",
        "sudo -S -p '' reboot",
        "sudo -n systemctl -l stop rke2-server",
        "sudo --preserve-env=PATH --new-option reboot",
        "sudo sh -c 'echo b > /proc/sysrq-trigger'",
        "echo o | sudo tee /proc/sysrq-trigger",
        "sudo systemctl isolate rescue.target",
        "ssh -o BatchMode=yes agent-1 'sudo systemctl stop rke2-agent'",
        "ssh root@agent-1 reboot",
        "echo 'sudo reboot' | ssh agent-1",
        "sudo sh -c 'kubectl drain agent-1 --ignore-daemonsets'",
        "kubectl cordon agent-1",
        "kubectl --kubeconfig /a/b -v6 --insecure-skip-tls-verify\tcordon agent-1",
        "K='kubectl --kubeconfig=/a'; $K $OPTIONS drain agent-1",
        "kubectl drain agent-1 --dry-run=server && kubectl drain agent-1",
        "kubectl drain agent-1 --dry-run=none",
        "kubectl get nodes -o name | xargs -I {} kubectl cordon {}",
        """kubectl patch node agent-1 -p '{"spec": {"unschedulable": true}}'""",
        "kubectl taint node agent-1 a=b:NoExecute",
        "kubectl taint node agent-1 a=b:NoSchedule",
        "ssh server-1 'kubectl drain agent-1'",
        "sudo systemctl stop keepalived",
        "ssh server-2 'sudo systemctl restart keepalived'",
        "kubectl delete node agent-1",
        "sudo rke2 server --cluster-reset",
        "etcdctl member remove 1f",
    ],
)
def test_a_command_that_takes_a_node_out_of_service_is_refused(guard, command):
    with pytest.raises(pytest.skip.Exception, match=r"pytest\.mark\.drill"):
        send(guard, command)
    assert guard.attempt.not_run.verdict is Verdict.UNAUTHORIZED
    assert "was not sent" in guard.run.add_note.call_args.args[0]


@pytest.mark.parametrize(
    ("command", "has_note"),
    [
        ("sudo true; systemctl stop rke2-server", True),
        ("sudo -n -u nobody /bin/sh -c reboot", True),
        ("sudo su nobody -c reboot", True),
        ("sudo runuser -u nobody -- /bin/sh -c reboot", True),
        ("sudo audit-file /usr/local/bin/rke2-killall.sh", True),
        ("sudo -iu app systemctl stop rke2-server", True),
        ("sudo -g app -unobody reboot", True),
        ("sudo --user=app reboot", True),
        ("systemctl stop keepalived", True),
        ("sudo systemctl start keepalived", False),
        ("kubectl logs -n system-upgrade job/apply -c drain", False),
        ("kubectl -n drain get job cordon", False),
        ("kubectl cordon --help", False),
        ("kubectl taint node agent-1 a=b:NoExecute-", False),
        ("""kubectl patch node agent-1 -p '{"spec": {"unschedulable": false}}'""", False),
        ("ssh agent-1 'last reboot'", False),
        ("ssh -V", False),
        ("kubectl drain agent-1 --dry-run=server", False),
        ("kubectl uncordon agent-1", False),
        ("kubectl get events | grep cordon -c", False),
        ("sudo -n -l systemctl restart rke2-server", False),
        ("sudo -nlU app /usr/local/bin/rke2-killall.sh", False),
        ("sudo --other-user app --list reboot", False),
        ("sudo systemctl --user stop rke2-server", False),
        ("sudo flock /run/lock/a sha256sum /usr/local/bin/rke2-killall.sh", False),
        ("sudo sh -c 'case $user in sync|halt) true;; shutdown) true;; esac'", False),
        ("sudo kill -s 0 $(pidof rke2)", False),
        ("sudo pkill --signal=0 rke2", False),
        ("sudo systemctl start rke2-server", False),
        ("sudo grep reboot /usr/local/bin/rke2-killall.sh", False),
    ],
)
def test_other_commands_are_sent(guard, command, has_note):
    send(guard, command)
    assert guard.run.add_note.called == has_note


def test_a_root_login_needs_no_sudo():
    assert list_root_effects("reboot", [], "", is_root=True)


def test_a_teardown_is_refused_without_replacing_the_verdict_of_its_test(guard):
    guard.is_in_teardown = True
    with pytest.raises(InconclusiveError, match="was not sent"):
        send(guard, "sudo reboot")
    assert guard.attempt.not_run is None


def test_the_command_is_refused_on_a_host_that_is_no_node(guard):
    with pytest.raises(pytest.skip.Exception, match="was not sent to bastion"):
        guard.check_requests([HostCommand("bastion", "ssh rke-cp01 'sudo reboot'", 1.0)])


RESTARTS = """
phase("own", "Restarts")

{marker}
@gate("own.1", on="server-2")
def test_restart(host):
    with host.sudo():
        host.check_output("/usr/local/bin/rke2-killall.sh; systemctl start --no-block rke2-server")
"""


@pytest.mark.thorough
def test_an_authorization_does_not_replace_the_marker(repository):
    repository.write(RESTARTS.format(marker=""))
    output = repository.run("-m", "gate_own", "--authorize=Ana", status=1)
    assert "add @pytest.mark.drill to the test, and run it with --authorize" in output
    assert list(repository.verdicts.values()) == ["UNAUTHORIZED"]
    sent = next(repository.path.glob("reports/.lab*/runs/*/commands.jsonl")).read_text()
    assert "systemctl start" not in sent
    repository.write(RESTARTS.format(marker="@pytest.mark.drill"))
    repository.run("-m", "gate_own", "--authorize=Ana")


SHARED_FIXTURE = """
phase("own", "Shared fixtures")

@pytest.fixture(scope="module")
def {name}(get_host):
    host = get_host("server-1")
    yield
    host.run("sudo systemctl restart rke2-server # {name}")

{first_marker}
@gate("own.{name}-1")
def test_first({name}):
    assert True

{last_marker}
@gate("own.{name}-2")
def test_last():
    assert True
"""


@pytest.mark.thorough
def test_only_a_drills_shared_fixture_may_restart_a_node_after_another_test(repository):
    undo = SHARED_FIXTURE.format(name="undo", first_marker="@pytest.mark.drill", last_marker="")
    other = SHARED_FIXTURE.format(name="other", first_marker="", last_marker="@pytest.mark.skip")
    repository.write(undo)
    repository.write(other.replace('phase("own", "Shared fixtures")', ""), "test_b.py")
    gates = "--gate=own.undo-1,own.undo-2,own.other-1,own.other-2"
    repository.run(gates, "--authorize=Ana", "--scope=own.undo-1", status=1)
    sent = next(repository.path.glob("reports/.lab*/runs/*/commands.jsonl")).read_text()
    assert [name for name in ("undo", "other") if f"# {name}" in sent] == ["undo"]
