"""Any operator can continue or end a restore, and nobody is led to a second reset."""

import re
import shlex
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.lab.components.rolls.installer import install_rke2
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.operations.restore.scripts import STATE_DIR
from rke2_acceptance.operations.restore.takeover import find_outcome
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.session.restore.ended import find_open_restore
from selftests.operations.restore.harness import (
    AGENT,
    FIRST,
    SECOND,
    SERVER_DIR,
    THIRD,
    WITHOUT_API,
    LabClient,
)
from selftests.project.tree import ROOT

pytestmark = pytest.mark.thorough
MANUAL = (ROOT / "docs/restoring.md").read_text("utf-8")
GUARD_REMOVAL = MANUAL.partition("# Remove a guard by hand")[2].split("```")[1]


def test_a_late_takeover_finishes_the_restore_and_a_repetition_needs_the_lead(lab):
    lab.hand_over("first")
    lab.disconnect(THIRD)
    attempt_id = lab.begin(off={THIRD: "unplugged"}, accepted=WITHOUT_API)
    assert lab.advance().headline == "No action is left."

    lab.hand_over()
    assert "no restore was begun" in lab.step("next").failures["action"]
    status = lab.step("status")
    assert not status.failures
    assert f"(operator) has begun the restore {attempt_id}" in status.headline
    assert f"--snapshot={lab.snapshot} --server={FIRST}" in status.text
    assert "no way back" in lab.step("abandon").failures["action"]
    assert "restore would" not in lab.before().text
    assert lab.workspace.load().id == attempt_id
    assert lab.step("next").headline == "No action is left."
    lab.world.hosts[THIRD].link = LinkState.UP
    assert "declared off, but answers" in lab.step("status").failures["nodes"]
    lab.obey(lab.step("next", back=(THIRD,)))
    lab.finish()

    for name in ("first", "third"):
        lab.hand_over(name)
        assert lab.step("status").headline == "No restore is open."
        assert not lab.ledger.read().open_restore
        assert "has restored this snapshot already" in lab.before().failures["attempt"]
    again = {"replaced": {attempt_id: "the damage is back"}}
    assert lab.begin(**again) != attempt_id
    lab.obey(lab.step("next"))
    assert "No restore is open" in lab.advance(step="abandon").headline
    lab.begin(**again)
    lab.finish()
    assert "has restored this snapshot already" in lab.before(**again).failures["attempt"]


def test_status_prints_the_whole_takeover(lab):
    attempt_id = lab.begin()
    lab.obey(lab.advance(until="stop"))
    lab.snapshot.unlink()
    lab.hand_over()
    _, *downloads, before, last = (
        line for label, line in lab.step("status").rows if label == "next"
    )
    assert [lab.try_command(line)[0] for line in downloads] == [0, 0]
    options = dict(word.split("=") for word in shlex.split(before)[2:])
    token_file = Path(options["--token-file"])
    assert lab.begin(snapshot=options["--snapshot"], token_file=token_file) == attempt_id
    assert last == "restore next"


@pytest.mark.parametrize("outcome", ["restored", "abandoned"])
def test_another_command_learns_from_the_servers_that_a_colleague_has_ended_it(lab, outcome):
    def find_in_first_log():
        run = SimpleNamespace(cluster=lab.cluster, client=LabClient(lab), ledger=ledger)
        run.add_note = str
        run.log_step = lambda step, **fields: ledger.append(LineKind.STEP, step=step, **fields)
        return find_open_restore(run)

    attempt_id = lab.begin()
    ledger = lab.ledger
    assert find_in_first_log() == attempt_id
    lab.obey(lab.step("next"))
    lab.hand_over()
    if outcome == "restored":
        lab.begin()
        lab.advance()
    assert find_in_first_log() == attempt_id
    if outcome == "restored":
        lab.finish()
    else:
        lab.advance(step="abandon")
    assert find_outcome(attempt_id, lab.step("status").observation) == outcome
    assert not find_in_first_log()
    assert not ledger.read().open_restore


def test_a_decision_that_a_colleague_records_during_a_wait_is_kept(lab, monkeypatch):
    lab.hand_over("first")
    lab.begin()
    [start] = lab.advance(until="start").commands
    lab.hand_over()
    lab.begin()
    lab.hand_over("first")
    assert lab.try_command(start)[0] == 0

    def decide_meanwhile():
        monkeypatch.undo()
        lab.hand_over()
        lab.accept("volumes")
        lab.hand_over("first")
        lab.pass_time()

    monkeypatch.setattr(lab, "pass_time", decide_meanwhile)
    assert lab.step("next", may_wait=True).commands
    assert lab.workspace.load().accepted["volumes"] == "Lead: I accept it"


def test_a_takeover_with_the_api_down_asks_for_nothing_but_the_same_nodes(lab):
    attempt_id = lab.begin()
    lab.obey(lab.advance(until="reset"))
    cluster = lab.cluster
    lab.cluster = replace(cluster, nodes=cluster.control_planes)
    assert f"the cluster had {AGENT}" in lab.step("next").failures["action"]
    lab.hand_over()
    assert f"the cluster had {AGENT}" in lab.before().failures["attempt"]
    lab.cluster = cluster
    assert "quorum" in lab.before(replaced={attempt_id: "a new restore asks again"}).failures
    assert lab.begin() == attempt_id
    assert lab.step("next").headline == f"Step 7 of about 12: Lift the guard and start {FIRST}."


@pytest.mark.parametrize(
    "content",
    ["{", '{"revision":99,"plans":["a;reboot"]}', '{"revision":99,"began_by":"\\u001b[2J"}'],
)
def test_a_damaged_copy_on_a_server_is_ignored_and_replaced(lab, content):
    path = f"{STATE_DIR}/{lab.begin()}/shared.json"
    lab.obey(lab.step("next"))
    lab.world.hosts[FIRST].files.add_file(path, f"{content}\n".encode())
    assert lab.step("next").commands
    assert lab.workspace.load().began_by == "operator"
    assert lab.on(FIRST, f"cat {path}") == lab.on(SECOND, f"cat {path}")


@pytest.mark.parametrize("is_guarded_again", [False, True])
def test_a_replacement_can_be_abandoned_if_nothing_was_reset(lab, is_guarded_again):
    old_cluster = lab.world.etcd[0]
    attempt_id = lab.begin()
    reset = lab.advance(until="reset")
    lab.begin(server=SECOND, accepted=WITHOUT_API, replaced={attempt_id: "the wrong server"})
    if is_guarded_again:
        lab.obey(lab.step("next"))
    assert "No restore is open" in lab.advance(step="abandon").headline
    assert lab.try_command(reset.commands[0])[0] == 75
    assert lab.world.etcd == [old_cluster]
    assert all(map(lab.world.is_api_ready, lab.world.control_planes))
    assert lab.step("status").headline == "No restore is open."


def test_a_reset_by_hand_can_be_kept_by_following_the_manual(lab):
    lab.begin()
    reset = lab.advance(until="reset")
    lab.on(FIRST, "rke2 server --cluster-reset")
    assert lab.try_command(reset.commands[0])[0] == 75
    assert "reset outside this restore" in lab.step("abandon").failures["action"]
    for name in (FIRST, SECOND, THIRD):
        assert not lab.step("abandon").commands
        lab.on(name, GUARD_REMOVAL)
        lab.on(name, "systemctl start rke2-server")
        lab.pass_time(30)
    assert "No restore is open" in lab.step("abandon").headline
    assert len({lab.world.get_etcd_cluster(host).key for host in lab.world.control_planes}) == 1


def test_the_founding_server_rejoins_if_its_guard_is_removed_as_the_manual_says(lab):
    lab.begin(server=SECOND)
    lab.obey(lab.advance(until="reset"))
    lab.pass_time(60)
    (setting,) = re.findall(r"set `(server: \S+)` in `config.yaml`", MANUAL)
    setting = setting.replace("RESTORED_SERVER", lab.world.hosts[SECOND].machine.address)
    lab.on(FIRST, f"echo '{setting}' >> /etc/rancher/rke2/config.yaml")
    for name in (SECOND, FIRST, THIRD):
        lab.on(name, GUARD_REMOVAL)
        lab.on(name, "systemctl start rke2-server")
        lab.pass_time(30)
    assert len({lab.world.get_etcd_cluster(host).key for host in lab.world.control_planes}) == 1


def test_the_member_name_shows_a_reset_by_hand_after_the_server_has_started(lab):
    attempt_id = lab.begin()
    lab.advance(until="reset")
    (path,) = re.findall(r"a name in `(\S+)` that the file `reset-signs`", MANUAL)
    search = f'grep -F "$(cat {SERVER_DIR}/db/{path})" {STATE_DIR}/{attempt_id}/reset-signs'
    assert lab.run_shell(FIRST, search)[0] == 0
    lab.on(FIRST, "rke2 server --cluster-reset")
    lab.on(FIRST, GUARD_REMOVAL)
    lab.on(FIRST, "systemctl start rke2-server")
    lab.pass_time(30)
    assert lab.run_shell(FIRST, search)[0] == 1


def test_a_server_that_was_off_rejoins_by_hand_and_is_then_declared_back(lab):
    lab.disconnect(THIRD)
    lab.on(THIRD, "rke2-killall.sh")
    lab.begin(off={THIRD: "unplugged"}, accepted=WITHOUT_API)
    lab.advance(until="start")
    start = " && ".join(re.search(r"Start RKE2 with `(.+?)` and `(.+?)`", MANUAL).groups())
    for name in (FIRST, SECOND):
        lab.on(name, GUARD_REMOVAL)
        lab.on(name, start)
        lab.pass_time(30)
    lab.call(setattr, lab.world.hosts[THIRD], "link", LinkState.UP)
    lab.on(THIRD, "systemctl disable rke2-server")
    lab.on(THIRD, f"mv {SERVER_DIR}/db/etcd {SERVER_DIR}/db/aside")
    lab.on(THIRD, start)
    lab.pass_time(30)
    assert lab.run_shell(THIRD, "systemctl is-enabled rke2-server")[0] == 0
    assert len({lab.world.get_etcd_cluster(host).key for host in lab.world.control_planes}) == 1
    assert "No restore is open" in lab.step("abandon", back=(THIRD,)).headline


def test_after_one_guard_was_removed_by_hand_the_advice_leads_to_the_end(lab):
    lab.begin()
    lab.advance(until="finish")
    lab.on(THIRD, GUARD_REMOVAL)
    assert "restore abandon" in lab.step("next").failures["action"]
    advice = lab.step("abandon").failures["action"]
    names = re.search(r"remaining nodes: (.+)", advice)[1].split(", ")
    assert {FIRST, SECOND} <= set(names)
    assert THIRD not in names
    for name in names:
        lab.on(name, GUARD_REMOVAL)
    assert "No restore is open" in lab.step("abandon").headline


def test_the_last_action_can_be_done_by_hand_without_cancelling_the_restore(lab):
    lab.begin()
    lab.advance(until="finish")
    lab.on(THIRD, GUARD_REMOVAL.replace("cancelled ", ""))
    lab.finish()
    assert lab.step("status").headline == "No restore is open."


def test_replacing_a_restore_does_not_hide_a_reset_by_hand(lab):
    attempt_id = lab.begin()
    lab.obey(lab.advance(until="stop"))
    lab.on(FIRST, "rke2 server --cluster-reset")
    lab.begin(accepted=WITHOUT_API, replaced={attempt_id: "it was reset by mistake"})
    lab.obey(lab.step("next"))
    assert "reset by hand before" in lab.step("abandon").failures["action"]
    lab.finish()


def test_abandoning_a_plain_restore_also_takes_back_the_rollback_that_it_replaced(lab):
    install_rke2(lab.world, lab.world.hosts[SECOND], "v1.37.1+rke2r1")
    attempt_id = lab.begin(is_rollback=True, installer=None)
    lab.advance(until="reset")
    lab.begin(accepted=WITHOUT_API, replaced={attempt_id: "without the rollback"})
    lab.obey(lab.step("next"))
    assert "No restore is open" in lab.advance(step="abandon").headline
    assert lab.world.hosts[SECOND].rke2.process == "v1.37.1+rke2r1"
    assert lab.world.hosts[AGENT].is_unit_active("rke2-agent.service")
    nodes = lab.world.get_host_store(lab.world.hosts[FIRST]).select("Node")
    assert not any(node["spec"].get("unschedulable") for node in nodes)
