"""A gate on many nodes runs its harmless commands on the next nodes before their tests start."""

from datetime import timedelta

import pytest

from rke2_acceptance.cluster.transport import gate_reader
from rke2_acceptance.cluster.transport.gate_reader import GateReader
from rke2_acceptance.cluster.transport.host import ClusterHost
from rke2_acceptance.common.findings.verdicts import InconclusiveError

HOSTS = ("rke-cp01", "rke-cp02")
IS_ACTIVE = "systemctl is-active rke2-agent"
ACTIVE = (0, b"active\n", b"")
INACTIVE = (3, b"inactive\n", b"")


@pytest.fixture
def start_test(site, monkeypatch):
    """Return a function that provides `host` for one node's test of the gate."""
    monkeypatch.setattr(gate_reader, "_READ_AHEAD_MAX_AGE", timedelta(days=1))
    site.cp01.answers = {IS_ACTIVE: ACTIVE}
    site.cp02.answers = {IS_ACTIVE: INACTIVE}
    client = site.client(connect=30, command=30)

    def start(name):
        client.pop_evidence()
        reader = GateReader(client, HOSTS)
        return ClusterHost(client, name, get_reader=lambda: reader)

    return start


def is_running(host):
    return host.run("systemctl is-active %s", "rke2-agent").rc == 0


def test_each_node_gets_its_own_result_and_evidence_from_one_batch(site, start_test):
    for name, expected in zip(HOSTS, (True, False), strict=True):
        host = start_test(name)
        assert is_running(host) is expected
        assert site.cp01.commands == site.cp02.commands == [IS_ACTIVE]
        assert [result.request.host for result in host.backend.client.pop_evidence()] == [name]


def test_a_second_read_sees_a_change(site, start_test):
    is_running(start_test("rke-cp01"))
    site.cp02.answers = {IS_ACTIVE: ACTIVE}
    host = start_test("rke-cp02")
    assert [is_running(host), is_running(host)] == [False, True]


def test_an_old_result_is_not_used(site, start_test, monkeypatch):
    is_running(start_test("rke-cp01"))
    site.cp02.answers = {IS_ACTIVE: ACTIVE}
    monkeypatch.setattr(gate_reader, "_READ_AHEAD_MAX_AGE", timedelta(0))
    assert is_running(start_test("rke-cp02"))


def test_a_node_that_did_not_answer_early_is_asked_again(site, start_test):
    site.cp02.runs_commands = False
    assert is_running(start_test("rke-cp01"))
    site.cp02.runs_commands = True
    assert not is_running(start_test("rke-cp02"))


def test_the_current_nodes_failure_is_reported(site, start_test):
    site.cp01.runs_commands = False
    with pytest.raises(InconclusiveError, match="may not run commands"):
        is_running(start_test("rke-cp01"))


@pytest.mark.parametrize(
    "template", ["systemctl restart %s", "systemctl is-active %s || reboot", "stat -c %%s a; rm %s"]
)
def test_any_other_command_runs_only_on_its_own_node(site, start_test, template):
    site.cp01.answers = {template % "x": ACTIVE}
    start_test("rke-cp01").run(template, "x")
    assert (site.cp01.commands, site.cp02.commands) == ([template % "x"], [])
