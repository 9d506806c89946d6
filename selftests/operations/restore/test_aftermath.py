"""What a restore leaves behind: journals, files with secrets, restarts, and advice about them."""

import os
import subprocess
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.cluster.queries.json_models import convert_json
from rke2_acceptance.cluster.queries.kube.pod_model import ContainerStatus
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from rke2_acceptance.operations.health.boots import count_restarts_by_restores, list_restore_periods
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.restore import after
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.private_files import remove_stale_parts
from rke2_acceptance.records.applylog.state.restores import AttemptSummary, LoggedRestore
from selftests.operations.restore.harness import FIRST, SECOND, THIRD, LabClient
from selftests.operations.restore.test_keep_data import WITHOUT_API, begin, power_off
from selftests.session.suite import begin as begin_command

NOW = datetime(2026, 5, 1, 12, tzinfo=UTC)


def refuse_to_wait(*_arguments, **_options):
    raise RuntimeError("the check has waited")


def check_journal(lab, *, may_wait):
    """Check the journal of a server that the restore has recorded only after its last entry."""
    observation = lab.step("status").observation
    state = observation.nodes[THIRD]
    observation.nodes[THIRD] = replace(state, started_at=state.clock + 60)
    context = lab.build_context(Attempt(), observation, may_wait=may_wait)
    return after.check_journal_since_start(replace(context, wait=refuse_to_wait), state.node)


def test_the_journal_of_a_server_that_joined_by_itself_is_read_from_its_start(lab):
    lab.on(THIRD, "systemctl restart rke2-server")
    lab.pass_time()
    assert not check_journal(lab, may_wait=True)


def test_no_wait_does_not_wait_for_an_empty_journal(lab):
    lab.world.hosts[THIRD].journal.clear()
    with pytest.raises(InconclusiveError, match="an empty journal proves nothing"):
        check_journal(lab, may_wait=False)


@pytest.mark.thorough
@pytest.mark.parametrize("step", ["after", "abandon"])
def test_the_end_of_a_restore_names_the_files_that_open_every_secret(lab, step):
    token = lab.directory / "server-token"
    token.write_text(lab.token.read_text())
    stale = lab.directory / "kept-data-abcd1234.part"
    stale.touch()
    begin(lab, destroyed=power_off(lab, SECOND, THIRD)["off"], accepted=WITHOUT_API)
    assert not stale.exists()
    stale.touch()
    if step == "after":
        lab.advance()
    result = lab.advance(step=step)
    assert not result.failures, result.text
    (copy,) = lab.directory.glob("kept-data-*")
    advice, *files = (text for label, text in result.rows if label == "secrets")
    assert "every Secret" in advice
    assert {str(copy), str(token)} <= set(files)
    assert not {str(lab.token), str(lab.snapshot)} & set(files)


def test_only_the_partial_copies_of_ended_processes_are_removed(lab):
    with subprocess.Popen(["true"]) as ended:
        pass
    names = ("kept-data-x", "server-token", "before-restore-1-a.tar", "snapshot")
    stale = [f"{name}.{ended.pid}.part" for name in names]
    kept = [f"kept-data-y.{os.getpid()}.part", f"film.{ended.pid}.part", "snapshot.old.part"]
    for name in (*stale, *kept):
        (lab.directory / name).touch()
    remove_stale_parts(lab.build_context(Attempt(snapshot_file=str(lab.snapshot)), None))
    assert {path.name for path in lab.directory.glob("*.part")} == set(kept)


def test_an_open_restore_in_the_log_withholds_the_start_of_an_unguarded_server(lab):
    lab.on(SECOND, "systemctl stop rke2-server")
    arguments = (lab.cluster, LabClient(lab), [lab.cluster.node(SECOND)])
    (usual,) = examine_nodes(*arguments)
    (withheld,) = examine_nodes(*arguments, has_open_restore=True)
    assert "systemctl" in " ".join(usual.fix)
    assert "systemctl" not in " ".join(withheld.fix)
    assert "restore status" in " ".join(withheld.fix)


@pytest.mark.thorough
def test_health_follows_the_restore_if_the_guarded_server_refuses_ssh(tmp_path):
    def run(faults, *arguments):
        (tmp_path / "scenario.yaml").write_text(f"{{name: outage, faults: [{faults}]}}")
        options = ("--lab", "--lab-nodes=4", "--reports=r", "--scenario=scenario.yaml")
        return begin_command(*arguments, *options, cwd=tmp_path, is_command=True)()

    lost = f"node-dead: {SECOND}, node-dead: {THIRD}"
    statements = [f"--destroyed={name}: lost" for name in (SECOND, THIRD)]
    statements += [f"--accept={name}: lost" for name in WITHOUT_API]
    before = run(lost, "restore", "before", "--keep-data", "--authorize=Lead", *statements)
    assert before.status == 0
    assert run(lost, "restore", "next").status == 0
    stopped = f"server-stopped: {SECOND}, server-stopped: {THIRD}"
    health = run(f"etcd-quorum-lost: {{}}, {stopped}, ssh-refused: {FIRST}", "health")
    screen = " ".join(health.screen.split())
    assert screen.count("start and stop nothing by hand") == 1
    assert "systemctl start" not in screen
    assert "systemctl restart" not in screen
    preflight = run(lost, "preflight", "--node=rke-platform01")
    assert "is open. Join a node only once" in " ".join(preflight.screen.split())


def build_restore(now, **changes):
    """Return a restore that began two hours ago, and ended one hour ago."""
    began = now - timedelta(hours=2)
    ended = now - timedelta(hours=1)
    restore = LoggedRestore(AttemptSummary("one"), began, ended, ended_at=ended, has_reset=True)
    return replace(restore, **changes)


@pytest.mark.parametrize(
    ("ended_minutes_ago", "read_minutes_ago", "changes", "expected"),
    [
        (90, 600, {}, 1),
        (90, 600, {"attempt": AttemptSummary("one", restart_round=1)}, 2),
        (30, 600, {"ended_at": None}, 1),
        (30, 600, {}, 0),
        (180, 600, {}, 0),
        (90, 45, {}, 0),
        (90, 600, {"has_reset": False}, 0),
    ],
)
def test_a_restore_explains_only_the_restarts_of_its_time(
    ended_minutes_ago, read_minutes_ago, changes, expected
):
    ended_at = NOW - timedelta(minutes=ended_minutes_ago)
    terminated = {"exitCode": 0, "finishedAt": ended_at.isoformat()}
    status = convert_json({"name": "dns", "lastState": {"terminated": terminated}}, ContainerStatus)
    restores = list_restore_periods([build_restore(NOW, **changes)])
    context = HealthContext(None, None, "H17", NOW, {}, {}, None, restores=restores)
    since = NOW - timedelta(minutes=read_minutes_ago)
    assert count_restarts_by_restores(context, status, since) == expected
