"""What the steps of a restore refuse, accept and record."""

import shutil
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rke2_acceptance.lab.components.nodes import power
from rke2_acceptance.lab.components.nodes.runc import BUNDLES_DIR
from rke2_acceptance.lab.components.rolls.installer import install_rke2
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.model.injected_faults import ClusterResetOutcome, RejoinOutcome
from rke2_acceptance.lab.model.journal import write_etcd_log
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from rke2_acceptance.operations.restore.attempt import Workspace
from rke2_acceptance.operations.restore.scripts import STATE_DIR
from rke2_acceptance.records.report.console import format_status_lines
from selftests.operations.restore.harness import (
    AGENT,
    CONFIG,
    FIRST,
    SECOND,
    SERVER_DIR,
    THIRD,
    WITHOUT_API,
    LabClient,
    RestoreLab,
)

pytestmark = pytest.mark.thorough
EVERYTHING = dict.fromkeys(("snapshot", "identity", "copy", "loss", "version"), "I insist")


def test_a_bad_file_a_wrong_token_and_another_cluster_cannot_be_accepted(lab, tmp_path):
    lab.begin()
    (tmp_path / "other").mkdir()
    with closing(RestoreLab(tmp_path / "other", seed=b"other")) as other:
        foreign = {"snapshot": str(other.snapshot), "token_file": other.token}
    assert "another cluster" in lab.before(accepted=EVERYTHING, **foreign).failures["identity"]
    assert "token" in lab.before(accepted=EVERYTHING, token_file=other.token).failures["snapshot"]
    lab.snapshot.write_bytes(lab.snapshot.read_bytes()[:-1])
    assert list(lab.before(accepted=EVERYTHING).failures) == ["snapshot"]
    assert "did not pass" in lab.step("next").failures["action"]


def test_a_colleague_adopts_the_attempt_or_is_refused(lab, tmp_path):
    assert list(lab.before(authorized_by="").failures) == ["approval"]
    attempt_id = lab.begin()
    lab.obey(lab.step("next"))
    lab.workspace = Workspace(tmp_path / "colleague")
    assert attempt_id in lab.before(server=SECOND).failures["attempt"]
    assert lab.begin() == attempt_id


def test_an_expired_authorization_blocks_the_reset_but_no_start(lab):
    lab.begin()
    reset = lab.advance(until="reset")
    assert "expired" in lab.step("next", authorized_by="Lead", window=1e-6).failures["action"]
    lab.obey(reset)
    assert lab.step("next").title == f"Lift the guard and start {FIRST}."
    assert lab.ledger.read().current.manual_restore_line


def test_abandon_rules_out_the_reset_and_brings_back_the_data_and_the_version(lab, tmp_path):
    old_cluster = lab.world.etcd[0]
    install_rke2(lab.world, lab.world.hosts[SECOND], "v1.37.1+rke2r1")
    lab.begin(is_rollback=True)
    reset = lab.advance(until="reset")
    lab.obey(lab.step("abandon"))
    assert lab.try_command(reset.commands[0])[0] == 75
    assert not lab.advance(step="abandon").failures
    assert lab.world.etcd == [old_cluster]
    assert all(map(lab.world.is_api_ready, lab.world.control_planes))
    assert lab.world.hosts[SECOND].rke2.process == "v1.37.1+rke2r1"
    assert lab.world.hosts[AGENT].is_unit_active("rke2-agent.service")


def test_abandon_does_not_release_a_server_that_would_found_a_cluster(lab):
    lab.destroy_data(FIRST)
    lab.begin(accepted=WITHOUT_API)
    lab.obey(lab.step("next"))
    assert "stays guarded" in lab.advance(step="abandon").failures["action"]


def test_a_server_that_is_off_must_be_silent_and_must_rejoin(lab):
    options = {"off": {THIRD: "unplugged"}, "accepted": WITHOUT_API}
    assert "declared off, but answers" in lab.before(**options).failures["nodes"]
    lab.disconnect(THIRD)
    assert "--off=" in lab.before().failures["nodes"]
    lab.begin(**options)
    assert not lab.advance().failures
    after = lab.step("after")
    assert list(after.failures) == ["complete"], after.text
    lab.world.hosts[THIRD].link = LinkState.UP
    assert "declared off, but answers" in lab.step("next").failures["action"]
    lab.obey(lab.step("next", back=(THIRD,)))
    lab.finish()
    assert len(lab.world.etcd[0].members) == 3
    assert lab.workspace.load().step_number == 16


def test_the_node_of_a_destroyed_server_is_deleted(lab):
    lab.disconnect(THIRD)
    lab.begin(off={THIRD: "unplugged"}, accepted=WITHOUT_API)
    lab.advance()
    after = lab.step("after", destroyed={THIRD: "shredded"}, authorized_by="Lead")
    assert "its Node has not been deleted" in after.failures["steps"]
    lab.obey(lab.advance(until="delete-node"))
    after = lab.step("after")
    assert after.headline == "The cluster is restored."
    assert "not registered" not in after.text


def test_a_colleague_cannot_abandon_while_a_server_that_may_be_reset_is_off(lab, tmp_path):
    lab.begin()
    lab.obey(lab.advance(until="reset"))
    lab.disconnect(FIRST)
    lab.workspace = Workspace(tmp_path / "colleague")
    options = {"off": {FIRST: "no power"}, "authorized_by": "Lead"}
    assert "may have been reset" in lab.step("abandon", **options).failures["action"]
    assert lab.step("abandon", destroyed={FIRST: "burnt"}, **options).commands


def test_a_rollback_is_incomplete_while_an_agent_is_off(lab):
    lab.disconnect(AGENT)
    install_rke2(lab.world, lab.world.hosts[SECOND], "v1.37.1+rke2r1")
    lab.begin(is_rollback=True, off={AGENT: "unplugged"})
    lab.advance()
    assert "the newer version" in lab.step("after").failures["complete"]


def test_a_second_start_has_its_own_timeout_and_needs_the_database(lab):
    attempt_id = lab.begin()
    lab.obey(lab.advance(until="start"))
    lab.on(FIRST, f"rke2-killall.sh && echo 1 > {STATE_DIR}/{attempt_id}/started")
    assert lab.try_command(lab.step("next").commands[0])[0] == 0
    assert "do nothing until" in lab.step("next").failures["action"]
    lab.pass_time()
    lab.destroy_data(FIRST)
    assert "the restored database is gone" in lab.step("next").failures["action"]


def test_a_server_that_fails_twice_is_not_started_a_third_time(lab):
    def fail():
        lab.on(FIRST, "rke2-killall.sh")
        units = lab.world.hosts[FIRST].units
        units["rke2-server.service"] = replace(units["rke2-server.service"], active="failed")

    lab.begin()
    lab.obey(lab.advance(until="start"))
    fail()
    lab.obey(lab.advance(until="start-again"))
    fail()
    result = lab.step("next")
    assert "has failed twice" in result.failures["action"]
    assert "4. escalate" in result.text


def test_the_present_state_needs_room_on_the_servers_and_the_workstation(lab, monkeypatch):
    lab.world.hosts[SECOND].free_disk_bytes = 4 * lab.snapshot.stat().st_size
    assert SECOND in lab.before().failures["space"]
    lab.destroy_data(SECOND)
    assert "space" not in lab.before().failures
    usage = shutil.disk_usage(lab.directory)._replace(free=5_000_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: usage)
    assert "--save-to=DIR" in lab.before().failures["space"]


@pytest.mark.parametrize("is_abandoned", [True, False])
def test_status_advises_nothing_else_while_a_restore_is_open(lab, is_abandoned):
    def read_status():
        return "\n".join(format_status_lines(lab.ledger.read(), datetime.now(UTC)))

    attempt_id = lab.begin()
    assert read_status().endswith(f"{attempt_id}\nnext: rke2-acceptance restore status")
    if is_abandoned:
        lab.advance(step="abandon")
    else:
        lab.finish()
    assert "restore status" not in read_status()


def test_health_does_not_advise_starting_a_guarded_node(lab):
    lab.begin()
    lab.obey(lab.advance(until="stop"))
    (explanation,) = examine_nodes(lab.cluster, LabClient(lab), [lab.cluster.node(SECOND)])
    assert "start guard" in explanation.suspect
    assert "restore status" in explanation.fix[0]


def test_a_damaged_archive_is_not_the_new_snapshot(lab):
    lab.begin()
    lab.advance()
    snapshots = f"{SERVER_DIR}/db/snapshots"
    lab.on(FIRST, f"rm -f {snapshots}/* && echo damaged > {snapshots}/new.zip")
    assert "truncated or corrupt" in lab.step("after").failures["backup"]


def test_a_rotated_token_is_replaced_but_not_an_agents_own(lab):
    lab.on(SECOND, f"echo 'token: rotated-since-the-snapshot' >> {CONFIG}")
    lab.on(AGENT, f"echo 'token: only-for-the-agents' >> {CONFIG}")
    for server in (FIRST, SECOND, THIRD):
        lab.on(server, f"cd {SERVER_DIR} && rm -f agent-token")
        lab.on(server, f"echo only-for-the-agents > {SERVER_DIR}/agent-token")
    lab.begin()
    action = lab.advance(until="set-token")
    assert [node for node, step in action.steps if step == "set-token"] == [SECOND]
    assert [words[1] for words in lab.advance(until="restart").steps] == ["enroll", "restart"]


def test_a_mounted_volume_needs_its_own_acceptance(lab):
    mount = "/dev/sdb /var/lib/kubelet/pods/1/volumes/kubernetes.io~csi/data/mount ext4 rw 0 0\n"
    files = lab.world.hosts[THIRD].files
    files.add_file("/proc/mounts", files.read("/proc/mounts") + mount.encode())
    lab.begin(is_rollback=True)
    assert "volume mounted" in lab.advance().failures["action"]
    assert lab.step("next", accepted={"volumes": "only a cache"}, authorized_by="Lead").commands


def test_an_empty_cluster_never_gets_a_peer(lab):
    lab.world.faults.reset_outcome = ClusterResetOutcome.EMPTIED
    lab.begin()
    assert "an empty or another cluster" in lab.advance().failures["action"]
    assert lab.world.hosts[SECOND].processes == {"kube-proxy"}
    assert lab.step("after").failures


def test_the_lead_may_start_a_fully_restored_server_and_a_failed_rejoin_stops(lab):
    lab.world.faults.reset_outcome = ClusterResetOutcome.DIES_LATE
    lab.world.faults.rejoin_outcomes[SECOND] = RejoinOutcome.STAYS_LEARNER
    choice = {"accepted": {"normal-start": "it is restored"}, "authorized_by": "Lead"}
    lab.begin()
    lab.step("next", **choice)
    assert '--accept="normal-start' in lab.advance().text
    lab.obey(lab.step("next", **choice))
    assert f"until {SECOND} is a voting member" in lab.advance().failures["action"]
    lab.set_limits(peer_rejoin=-1.0)
    # The join may be waiting for the platform, so that is restarted before the STOP.
    restart = lab.step("next")
    assert restart.steps == [(FIRST, "refresh"), (AGENT, "refresh")]
    lab.obey(restart)
    assert "4. escalate" in lab.step("next").text
    assert lab.world.hosts[THIRD].processes == {"kube-proxy"}


def test_next_waits_for_the_reset_and_stops_if_a_reboot_ends_it(lab):
    lab.world.faults.reset_outcome = ClusterResetOutcome.HANGS
    lab.begin()
    assert "do nothing until the reset" in lab.advance().failures["action"]
    lab.call(power.schedule_reboot, lab.world, lab.world.hosts[FIRST])
    lab.pass_time()
    assert "without an exit status" in lab.step("next").failures["action"]
    assert not lab.world.hosts[FIRST].processes


def test_a_frozen_drill_is_shown_and_needs_the_leads_decision(lab):
    seal = "/var/lib/rancher/rke2-acceptance/seal"
    lab.on(SECOND, f"rke2-killall.sh && mv {SERVER_DIR}/db {SERVER_DIR}/db.sealed-run1")
    lab.on(SECOND, f"mkdir -p {seal} && touch {seal}/sealed-run1")
    lab.pass_time()
    assert "db.sealed-run1/etcd" in lab.step("status").text
    assert '--replace="run1' in lab.before(accepted=WITHOUT_API).failures["attempt"]
    lab.begin(accepted=WITHOUT_API, replaced={"run1": "option 2"})
    lab.finish()
    assert lab.on(SECOND, f"ls {seal}") == ""
    assert "db.sealed-run1/etcd" in lab.step("status").text


@pytest.mark.parametrize("lab", ["single-server", "split-roles", "hardened"], indirect=True)
def test_other_layouts_are_restored(lab):
    lab.begin()
    lab.finish()


def test_an_unreachable_agent_blocks_only_the_completion(lab):
    lab.disconnect(AGENT)
    assert "nodes" in lab.before(is_rollback=True).failures
    lab.begin()
    assert lab.advance().headline == "No action is left."
    failures = lab.step("after").failures
    assert list(failures) == ["complete", "workloads"]
    assert f"{AGENT} is NotReady" in failures["workloads"]
    lab.call(setattr, lab.world.hosts[AGENT], "link", LinkState.UP)
    assert "has not been restarted" in lab.step("after").failures["complete"]
    lab.finish()


def test_a_command_that_keeps_failing_says_why_and_stops(lab):
    lab.begin()
    lab.on(THIRD, f"touch {STATE_DIR}")
    assert lab.try_command(lab.step("next").commands[0])[0] != 0
    repeated = lab.step("next")
    assert f"{THIRD}: `guard` failed" in repeated.text
    assert STATE_DIR in repeated.text
    assert lab.try_command(repeated.commands[0])[0] != 0
    assert f'--off="{THIRD}' in lab.step("next").failures["action"]
    lab.on(THIRD, f"rm {STATE_DIR}")
    retry = [line for label, line in lab.step("next").rows if label == "retry"][-1]
    assert lab.try_command(retry)[0] == 0
    assert lab.step("next").headline.startswith("Step 2 of")


def test_a_reset_that_hangs_quotes_the_log_of_its_etcd(lab):
    lab.world.faults.reset_outcome = ClusterResetOutcome.HANGS
    lab.begin()
    lab.advance()
    line = '{"level":"fatal","msg":"listen tcp 10.72.0.21:2380: bind: address already in use"}'
    write_etcd_log(lab.world, lab.world.hosts[FIRST], line)
    assert "address already in use" in lab.step("next").text


@pytest.mark.parametrize("count", [3, pytest.param(60, marks=pytest.mark.extended)])
def test_the_number_of_actions_does_not_grow_with_the_agents(tmp_path, count):
    with closing(RestoreLab(tmp_path, nodes=3 + count)) as lab:
        lab.begin()
        agents = [lab.world.hosts[node.name] for node in lab.cluster.workers]
        for number in range(1, 14):
            result = lab.step("next")
            assert result.headline.startswith(f"Step {number} of about 13: ")
            assert len(result.commands) == 1
            lab.obey(result)
            assert all("kubelet" in agent.processes for agent in agents)
        assert lab.step("after").headline == "The cluster is restored."
        assert len(agents) == count
        ended = lab.on(agents[-1].name, f"cat {BUNDLES_DIR}/*/exited")
        assert "kube-proxy" in ended
        assert "cilium" in ended
