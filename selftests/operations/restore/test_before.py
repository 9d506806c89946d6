"""`restore before` refuses what cannot work, and says so before anything has stopped."""

from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.lab.components.rolls.installer import install_rke2
from rke2_acceptance.lab.faults.drills import database_mounted, old_killall
from rke2_acceptance.lab.model.filesystem import FileEntry
from rke2_acceptance.lab.model.world import ConnectionAttempt, TcpOutcome
from rke2_acceptance.operations.restore.scripts import STATE_DIR
from selftests.operations.restore.harness import AGENT, CONFIG, FIRST, SECOND, SERVER_DIR, THIRD


def test_everything_that_would_fail_a_step_is_reported_at_once(lab, monkeypatch):
    lab.on(FIRST, f"echo 'log: /var/log/rke2.log' >> {CONFIG}")
    lab.world.hosts[FIRST].files.add_file(
        "/etc/systemd/system/rke2-server.service.d/flags.conf",
        b"[Service]\nExecStart=\nExecStart=/usr/local/bin/rke2 server --debug\n",
    )
    lab.on(SECOND, f"echo 'cluster-reset: true' >> {CONFIG}; rm /usr/bin/tar")
    database_mounted(lab.world, THIRD, directory="server/db/etcd")
    files = lab.world.hosts[THIRD].files
    files.add_directory("/etc/systemd/system/rke2-server.service.d", 0o555)
    allows = FileEntry.allows
    monkeypatch.setattr(
        FileEntry,
        "allows",
        lambda entry, user, bits: allows(entry, user, bits) and (entry.mode, bits) != (0o555, 2),
    )
    text = lab.before().failures["setup"]
    for problem in (
        "`log` is set",
        "starts more than",
        "`cluster-reset` is set",
        "lacks tar",
        "cannot be moved",
        "service.d is read-only",
    ):
        assert problem in text


def test_one_call_names_every_missing_declaration(lab):
    lab.disconnect(SECOND)
    lab.disconnect(THIRD)
    result = lab.before(snapshot="misspelled")
    assert result.failures.keys() == {"nodes", "off-majority", "snapshot", "quorum"}
    assert '--accept="loss:' in result.text


@pytest.mark.thorough
def test_an_old_killall_refuses_a_rollback_but_is_never_run_in_a_plain_restore(lab):
    old_killall(lab.world, SECOND)
    database_mounted(lab.world, SECOND)
    assert f"{SERVER_DIR}/db" in lab.before(is_rollback=True).failures["setup"]
    lab.begin()
    lab.obey(lab.advance(until="stop"))
    assert "wal" in lab.on(SECOND, f"ls {SERVER_DIR}/db/etcd/member")


@pytest.mark.thorough
def test_the_precondition_for_killall_is_observed_again_before_the_stop(lab):
    lab.begin(is_rollback=True)
    old_killall(lab.world, AGENT)
    database_mounted(lab.world, AGENT, directory="agent")
    assert "rke2-killall.sh" in lab.advance().failures["action"]
    assert "kubelet" in lab.world.hosts[AGENT].processes


@pytest.mark.parametrize(
    ("version", "problem"),
    [
        ("v1.35.0+rke2r1", "is older than"),
        ("v1.38.0+rke2r1", "skips a minor"),
        ("dev", "cannot be compared"),
    ],
)
def test_the_version_must_fit_the_snapshot(lab, version, problem):
    install_rke2(lab.world, lab.world.hosts[SECOND], version)
    assert problem in lab.before().failures["version"]


def test_the_inventory_must_have_every_node(lab):
    lab.cluster = replace(lab.cluster, nodes=lab.cluster.control_planes)
    assert f"lacks {AGENT}" in lab.before().failures["inventory"]


@pytest.mark.parametrize("outcome", [TcpOutcome.REFUSED, TcpOutcome.OPEN])
def test_a_server_that_answers_only_an_agent_is_not_off(lab, monkeypatch, outcome):
    lab.disconnect(THIRD)
    connect = type(lab.world).connect

    def connect_from_agent(world, source, address, port):
        return (
            ConnectionAttempt(outcome)
            if source.name == AGENT
            else connect(world, source, address, port)
        )

    monkeypatch.setattr(type(lab.world), "connect", connect_from_agent)
    assert f"answers {AGENT}" in lab.before(off={THIRD: "I cannot reach it"}).failures["nodes"]


def test_damaged_records_are_named(lab):
    attempt_id = lab.begin()
    lab.obey(lab.step("next"))
    lab.on(THIRD, f"echo damaged > {STATE_DIR}/{attempt_id}/record")
    assert "is damaged" in lab.step("status").failures["nodes"]
    lab.workspace.write("attempt.json", "{")
    with pytest.raises(InconclusiveError, match="cannot be read"):
        lab.workspace.load()
    lab.workspace = replace(lab.workspace, path=lab.token / "below-a-file")
    with pytest.raises(InconclusiveError, match="cannot be written"):
        lab.workspace.write("attempt.json", "")
