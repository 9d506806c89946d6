"""Each rule of a restore, tried by changing one thing in what a real restore has observed."""

from contextlib import closing
from copy import deepcopy
from dataclasses import replace
from datetime import timedelta

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.operations.restore import after, baselines, failures, settings
from rke2_acceptance.operations.restore.actions import Action, Stop, Wait
from rke2_acceptance.operations.restore.commands import CommandFailure
from rke2_acceptance.operations.restore.decision import choose_next
from rke2_acceptance.operations.restore.state import AttemptRecord, EtcdMember, RestoredObjects
from rke2_acceptance.operations.restore.way_back import choose_way_back
from selftests.operations.restore.harness import AGENT, FIRST, SECOND, THIRD, RestoreLab

OTHER_AGENT = "rke-platform02"
STAGES = (
    *("guard", "save", "upload", "stop", "set-aside", "reset", "start", "one agent", "agents"),
    *("second", "third", "refresh", "finish", "done"),
)
OTHER_MEMBERS = (EtcdMember(1, "other", SECOND),)
OLD_VERSION = "v1.30.0+rke2r1"


class Moment:
    """The attempt and the observation just before an action. Each change returns the moment."""

    def __init__(self, lab, attempt, observation):
        self.lab = lab
        self.attempt = deepcopy(attempt)
        self.observation = replace(observation, nodes=dict(observation.nodes))

    def node(self, name, add=(), remove=(), **changes):
        state = self.observation.nodes[name]
        markers = state.markers.union(add).difference(remove)
        self.observation.nodes[name] = replace(state, markers=markers, **changes)
        return self

    def settings(self, name, **changes):
        return self.node(name, settings=replace(self.observation.nodes[name].settings, **changes))

    def wrong_token(self, name):
        token = replace(self.observation.nodes[SECOND].settings.token, password="0" * 64)
        return self.settings(name, token=token).decided(outdated_hashes=("0" * 12,))

    def observed(self, **changes):
        self.observation = replace(self.observation, **changes)
        return self

    def objects(self, **fields):
        return self.observed(objects=RestoredObjects(**fields))

    def decided(self, **changes):
        for name, value in changes.items():
            setattr(self.attempt, name, value)
        return self

    def accept(self, risk):
        return self.decided(accepted={risk: "Lead: I accept it"})

    def off(self, *names):
        for name in names:
            del self.observation.nodes[name]
        return self.decided(off=dict.fromkeys(names, "Lead: it is unplugged"))

    def later(self):
        for name, state in self.observation.nodes.items():
            self.node(name, start_age=10_000, clock=state.clock + 10_000)
        return self

    def next(self, failed=""):
        arguments = (self.lab.cluster, self.attempt, self.observation)
        return describe(choose_next(*arguments, has_failed=lambda command: command.step == failed))

    def abandon(self):
        return describe(choose_way_back(self.lab.cluster, self.attempt, self.observation))

    def check(self, function):
        return "\n".join(function(self.lab.build_context(self.attempt, self.observation)))


def describe(decision):
    match decision:
        case Action(_, commands):
            return ", ".join(f"{command.step} {command.node}" for command in commands)
        case Stop(findings):
            return "STOP " + "\n".join(findings)
        case Wait(condition, hint):
            return f"WAIT {condition}\n{hint}"
    return "done"


def refresh(*names):
    return ", ".join(f"refresh {name}" for name in names)


@pytest.fixture(scope="module")
def at(tmp_path_factory):
    """Restore three servers and two agents once, and provide the moment before each action."""
    with closing(RestoreLab(tmp_path_factory.mktemp("restore"), nodes=5)) as lab:
        lab.begin()
        moments = {}
        for stage in STAGES:
            result = lab.step("next")
            moments[stage] = (lab.workspace.load(), result.observation)
            lab.obey(result)
        yield lambda stage: Moment(lab, *moments[stage])


def test_agents_are_left_alone_until_the_api_is_back_and_come_before_the_peers(at):
    assert not any("platform" in at(stage).next() for stage in STAGES[:7])
    assert at("one agent").next() == f"enroll {AGENT}, restart {AGENT}"
    assert at("agents").next() == f"enroll {OTHER_AGENT}, restart {OTHER_AGENT}"
    assert at("second").next() == f"start {SECOND}"
    assert at("third").next() == f"start {THIRD}"
    assert at("refresh").next() == refresh(FIRST, SECOND, THIRD, AGENT, OTHER_AGENT)
    assert at("done").next() == "done"


def test_every_node_must_be_accounted_for(at):
    for choose in (Moment.next, Moment.abandon):
        assert "is not known" in choose(at("reset").observed(unreachable={THIRD: "timed out"}))
        assert "but answers" in choose(at("reset").observed(answering={THIRD: AGENT}))
        assert choose(at("reset").node(SECOND, is_busy=True)).startswith("WAIT the command")


def test_the_nodes_must_agree_with_the_attempt(at):
    other = AttemptRecord("other")
    assert "has the restore other" in at("reset").node(THIRD, record=other).next()
    assert at("reset").node(AGENT, ["enrolled"], record=other).next() == f"reset {FIRST}"
    assert "was abandoned" in at("reset").node(FIRST, ["cancelled"]).next()
    assert "was abandoned" in at("guard").decided(is_over=True).next()
    assert "the server to restore on, is off" in at("reset").off(FIRST).next()
    assert "lost the record" in at("reset").decided(has_reset=True).next()
    assert "unreadable" in at("guard").settings(THIRD, error="unreadable").next()
    assert at("reset").node(THIRD, has_guard=False).next() == f"guard {THIRD}"
    assert at("second").node(THIRD, has_guard=False).next() == f"guard {THIRD}"


def test_the_reset_needs_a_valid_authorization(at):
    assert "did not pass" in at("reset").decided(is_checked=False).next()
    moment = at("reset")
    assert "has expired" in moment.observed(now=moment.observation.now + timedelta(days=9)).next()


def test_the_quorum_is_checked_again_before_the_first_stop(at):
    assert "the server is off" in at("stop").off(THIRD).next()
    assert "etcd does not answer" in at("stop").node(THIRD, members=()).next()
    assert "expected a voter on every" in at("stop").node(THIRD, members=OTHER_MEMBERS).next()
    assert "the API is not ready" in at("stop").node(THIRD, readyz=None).next()
    assert at("stop").off(THIRD).accept("quorum").next() == f"stop {FIRST}, stop {SECOND}"


def test_a_quorum_that_has_come_back_needs_a_new_decision(at):
    moment = at("stop").decided(had_quorum=False)
    assert "has regained its quorum" in moment.accept("quorum").next()
    assert moment.accept("regained-quorum").next().startswith("stop")


def test_a_majority_that_is_off_needs_an_acceptance_unless_it_is_destroyed(at):
    assert "could form a quorum" in at("reset").off(SECOND, THIRD).next()
    assert at("reset").off(SECOND, THIRD).accept("off-majority").next() == f"reset {FIRST}"
    assert at("reset").off(SECOND, THIRD).decided(destroyed={THIRD: "x"}).next() == f"reset {FIRST}"


def test_a_database_that_has_vanished_stops_both_directions(at):
    moment = at("set-aside").node(THIRD, files=frozenset())
    for risk in ("unsaved", f"vanished {SECOND}"):
        assert "has vanished" in moment.accept(risk).next()
    assert moment.accept(f"vanished {THIRD}").next().startswith("set-aside")
    moment.decided(accepted={}).node(FIRST, ["cancelled"])
    assert moment.abandon() == f"undo {FIRST}, undo {SECOND}"
    assert "has vanished" in moment.node(FIRST, ["closed"]).node(SECOND, ["closed"]).abandon()


def test_a_waiver_of_a_copy_can_name_one_server(at):
    moment = at("set-aside").node(FIRST, remove=["saved", "saved-snapshot"]).observed(saved=())
    copies = moment.accept(f"unsaved {SECOND}").next()
    assert copies == f"save-database {FIRST}, save-database {THIRD}"
    assert moment.accept("unsaved").next().startswith("set-aside")
    assert at("save").accept(f"unsaved {FIRST}").next() == f"save-snapshot {SECOND}"
    assert at("reset").observed(saved=()).next() == f"save-snapshot {FIRST}"


@pytest.mark.parametrize("sign", ["reset-flag", "etcd-old-1796000000", "member rke-cp02-new"])
def test_a_reset_by_hand_stops_both_directions(at, sign):
    for choose in (Moment.next, Moment.abandon):
        moment = at("set-aside").node(SECOND, reset_signs=("member rke-cp02-old",))
        baselines.record_baselines(moment.decided(baselines={}).attempt, moment.observation)
        text = choose(moment.node(SECOND, reset_signs=(sign,)))
        assert f"was reset outside this restore, which left {sign}" in text
        assert "let the other servers rejoin" in text
    assert "was reset outside" in at("second").node(THIRD, reset_signs=(sign,)).next()


def test_killall_is_offered_only_under_its_rule(at):
    moment = at("set-aside").node(THIRD, ["needs-killall"], ["stopped"])
    assert moment.next() == f"stop {THIRD}"
    assert f'--accept="killall {THIRD}' in moment.node(THIRD, has_listeners=True).next()
    assert moment.accept(f"killall {THIRD}").next() == f"stop-all {THIRD}"
    assert "volume mounted" in moment.node(THIRD, volumes=("/volume",)).next()
    assert (
        "/mounted/db" in moment.node(THIRD, volumes=(), endangered_mounts=("/mounted/db",)).next()
    )


def test_settings_that_cannot_be_corrected_stop_the_restore(at):
    overridden = {"server_url": "https://other:9345", "server_origin": "zzzz.yaml"}
    assert "overrides the value" in at("stop").settings(THIRD, **overridden).next()
    assert "would still use" in at("stop").wrong_token(THIRD).node(THIRD, ["token-set"]).next()
    assert "from a pipe" in at("stop").wrong_token(THIRD).decided(token_file="").next()
    assert (
        "has a database again"
        in at("reset").node(THIRD, files={"db/etcd", "db/etcd/member/wal"}).next()
    )


def test_a_reset_that_runs_or_hangs_names_its_logs(at):
    for age, verdict in ((1, "WAIT"), (10_000, "STOP")):
        text = at("start").node(FIRST, running_reset="rke2-reset-1", reset_age=age).next()
        assert text.startswith(verdict)
        assert "reset.log" in text
        assert "kube-system_etcd" in text
    assert "result of the reset is not known" in at("start").observed(reset=None).next()
    assert "restored database is gone" in at("start").node(FIRST, files=frozenset()).next()


def test_only_one_restored_cluster_gets_more_nodes(at):
    assert "an empty or another cluster" in at("third").node(SECOND, uid="other").next()
    assert "a second etcd cluster" in at("third").node(SECOND, members=OTHER_MEMBERS).next()
    assert "nothing shows that it joined" in at("second").node(FIRST, members=OTHER_MEMBERS).next()
    moment = at("third")
    members = (*moment.observation.nodes[SECOND].members, EtcdMember(1, "other", THIRD))
    assert "has not started" in moment.node(SECOND, members=members).next()
    assert "installed during the rollback" in at("finish").decided(version=OLD_VERSION).next()
    assert at("second").node(FIRST, readyz=None).next().startswith("WAIT the API")
    assert "timed out" in at("second").node(FIRST, readyz=None).later().next()
    assert "lists its nodes" in at("second").observed(objects=None).next()


def test_a_server_that_has_joined_by_other_means_keeps_its_database(at):
    moment = at("done").node(THIRD, record=AttemptRecord())
    assert moment.next() == f"guard {THIRD}, admit {THIRD}"
    assert moment.decided(is_over=True).next() == "done"
    returned = at("third").node(THIRD, record=AttemptRecord(), files={"db/etcd/member/wal"})
    assert returned.next() == f"guard {THIRD}, stop {THIRD}, set-aside {THIRD}"


def test_a_server_with_only_etcd_needs_an_api_server(at):
    moment = at("one agent").off(SECOND, THIRD)
    etcd_only = replace(moment.observation.nodes[FIRST].node, has_api_server=False)
    assert (
        "every API server is declared off" in moment.node(FIRST, node=etcd_only, readyz=None).next()
    )


def test_an_agent_that_does_not_start_holds_back_other_agents_but_no_server(at):
    moment = (
        at("agents").node(AGENT, unit_state="activating", start_age=1).node(FIRST, ["refreshed"])
    )
    assert moment.next().startswith(f"WAIT RKE2 on {AGENT}")
    assert moment.later().next() == f"start {SECOND}"
    assert f'--off="{AGENT}' in at("finish").node(AGENT, unit_state="activating").later().next()
    assert at("one agent").next(failed="enroll") == f"start {SECOND}"
    assert at("refresh").next(failed="refresh").startswith("refresh")
    accepted = at("refresh").accept(f"stale-caches {SECOND}")
    assert accepted.next() == refresh(FIRST, THIRD, AGENT, OTHER_AGENT)


def test_the_platform_comes_first_if_a_join_fails_or_is_slow(at):
    early = refresh(FIRST, AGENT, OTHER_AGENT)
    assert at("second").next(failed="start") == early
    assert at("third").node(SECOND, unit_state="failed").next() == early
    assert (
        at("third").node(SECOND, unit_state="failed").next(failed="refresh")
        == f"start-again {SECOND}"
    )
    joining = at("third").node(FIRST, start_age=200)
    joining.node(SECOND, unit_state="activating", members=(), readyz=None, start_age=90)
    assert joining.next().startswith(f"WAIT {SECOND} is a voting member")
    assert joining.node(SECOND, start_age=91).next() == early
    assert joining.later().next() == early
    for name in (FIRST, AGENT, OTHER_AGENT):
        joining.node(name, ["refreshed"])
    assert "timed out" in joining.next()


def test_the_platform_is_not_restarted_while_no_api_could_report_its_pods(at):
    moment = at("third").node(FIRST, readyz=None).node(SECOND, readyz=None, start_age=91)
    assert moment.next().startswith("WAIT the API")


def test_all_servers_must_list_the_same_members(at):
    members = at("refresh").observation.nodes[FIRST].members
    # After a second restore, the old pair still lists the restored member's ID.
    old = tuple(
        member if member.node == FIRST else replace(member, id=member.id ^ 1) for member in members
    )
    assert "a second etcd cluster" in at("refresh").node(THIRD, members=old).next()
    lagging = tuple(member for member in members if member.node != THIRD)
    moment = at("refresh").node(SECOND, members=lagging)
    assert moment.next().startswith("WAIT all servers list the same")
    assert moment.later().next().startswith("STOP the servers do not list the same")


def test_agents_are_restarted_again_only_once_every_returned_server_is_stopped(at):
    moment = at("third").decided(restart_round=1)
    moment.observed(registration=at("one agent").observation.registration)
    assert moment.next() == f"restart-again {AGENT}"
    assert moment.node(THIRD, has_listeners=True).next() == f"stop {THIRD}"
    moment.node(THIRD, has_listeners=False)
    moment.node(AGENT, restart_round=1, unit_state="activating").later()
    assert moment.next() == f"start {THIRD}"
    assert moment.node(AGENT, unit_state="active").next() == f"restart-again {OTHER_AGENT}"
    assert moment.next(failed="restart-again") == f"start {THIRD}"
    assert moment.observed(registration={}).next() == f"start {THIRD}"


def test_a_round_of_restarts_must_reach_every_node(at):
    check = after.check_no_server_left_off
    moment = at("done").decided(restart_round=1)
    assert f"{AGENT}: has not been restarted since a server came back" in moment.check(check)
    assert moment.next().startswith(f"expire-refresh {FIRST}, refresh {FIRST}")
    assert AGENT not in moment.next()
    for name in (FIRST, SECOND, THIRD):
        moment.node(name, restart_round=1)
    assert moment.next(failed="restart-again") == f"restart-again {AGENT}"
    moment.node(AGENT, restart_round=1).node(OTHER_AGENT, restart_round=1)
    assert moment.next() == "done"
    assert moment.check(check) == ""


@pytest.mark.parametrize(
    ("missing", "command"), [([], f"/{AGENT}.sh refresh"), (["procedure"], "crictl")]
)
def test_the_scripts_of_earlier_releases_get_commands_and_an_acceptance(at, missing, command):
    moment = at("done").node(AGENT, remove=missing, restart_round=None)
    assert moment.next() == "done"
    for name in (FIRST, SECOND, THIRD, OTHER_AGENT):
        moment.node(name, restart_round=1)
    moment.decided(restart_round=1)
    for text in (moment.next(), moment.check(after.check_no_server_left_off)):
        assert f"on {AGENT}: sudo systemctl restart rke2-agent" in text
        assert command in text
        assert f'--accept="stale-caches {AGENT}: REASON"' in text
    assert moment.accept(f"stale-caches {AGENT}").next() == "done"
    assert moment.check(after.check_no_server_left_off) == ""


def test_a_part_that_stays_unready_on_an_accepted_node_is_left_to_the_operator(at):
    moment = at("finish").node(FIRST, ["unready-coredns"], ["refreshed"])
    moment.node(AGENT, ["postponed-coredns"], ["refreshed"])
    assert moment.next(failed="refresh") == refresh(FIRST)
    text = moment.accept(f"stale-caches {FIRST}").next()
    assert text.startswith(f"STOP coredns has not been restarted on {AGENT}")
    assert moment.accept("stale-caches").next().startswith("finish")


def test_an_agent_is_restarted_only_with_an_address_and_a_token_that_work(at):
    assert at("one agent").observed(registration={}).next() == f"start {SECOND}"
    assert f"set-token {AGENT}, restart" in at("one agent").wrong_token(AGENT).next()
    direct = {AGENT: {"https://the-restored-server:9345"}}
    assert at("one agent").observed(registration=direct).next() == f"start {SECOND}"
    moment = at("finish").node(AGENT, remove=["started"])
    assert "reaches neither" in moment.next()
    assert f"set-server {AGENT}, restart" in moment.observed(registration=direct).next()
    assert "unreadable" in moment.settings(AGENT, error="unreadable").next()


@pytest.mark.parametrize(
    ("url", "target"),
    [
        ("https://rke.example:9345/", "rke.example/9345"),
        ("https://[fd00::1]", "fd00::1/443"),
        ("https://a;reboot:9345", ""),
        ("", ""),
    ],
)
def test_only_a_plain_address_is_probed(url, target):
    assert settings.get_probe_target(url) == target


def test_a_write_that_a_webhook_can_refuse_holds_back_only_its_node(at):
    assert (
        at("one agent").objects(rejected_nodes=(AGENT,)).next().endswith(f"restart {OTHER_AGENT}")
    )
    assert at("second").objects(rejected_nodes=(SECOND,)).next() == f"start {THIRD}"
    rejected = at("refresh").objects(rejected_nodes=(FIRST,))
    assert rejected.next() == f"readmit {FIRST}"
    assert rejected.next(failed="readmit").startswith("refresh")
    unheld = {"unheld_plans": ("servers",)}
    assert at("second").objects(**unheld).next() == f"hold-plan {FIRST}"
    assert at("second").objects(**unheld).next(failed="hold-plan") == f"start {SECOND}"
    assert at("finish").objects(**unheld).next(failed="hold-plan") == f"hold-plan {FIRST}"
    assert at("finish").objects(absent_nodes=("gone",)).next().endswith(f"delete-node {FIRST}")


@pytest.mark.parametrize(
    ("node", "step", "message", "advice"),
    [
        (
            FIRST,
            "readmit",
            'failed calling webhook "rancher.cattle.io"',
            "webhook rancher.cattle.io",
        ),
        (FIRST, "new-snapshot", "", "rke2-acceptance health"),
        (THIRD, "save-database", "", f'--accept="unsaved {THIRD}:'),
        (THIRD, "stop", "", f'--accept="killall {THIRD}:'),
        (THIRD, "undo", "", "Remove a guard by hand"),
        (THIRD, "guard", "", f'--off="{THIRD}:'),
        (FIRST, "upload", "", "restore abandon"),
    ],
)
def test_a_failed_command_has_a_way_around(at, node, step, message, advice):
    failure = CommandFailure(node=node, step=step, status=1, count=1, message=message)
    assert advice in failures.describe_failure(at("stop").attempt, failure).hint


def test_there_is_no_way_back_after_a_possible_reset(at):
    assert at("reset").abandon() == f"cancel {FIRST}"
    assert "the reset has begun" in at("start").decided(has_reset=False).abandon()
    assert "the reset has begun" in at("reset").decided(has_reset=True).abandon()
    assert "the reset has begun" in at("done").abandon()
    assert "reset by hand before" in at("reset").decided(follows_manual_reset=True).abandon()
    assert "taken over from drill" in at("reset").decided(replaces=("drill",)).abandon()
    assert "may have been reset" in at("reset").off(FIRST).abandon()
    assert "no longer has" in at("reset").node(FIRST, record=AttemptRecord(), history=()).abandon()


def test_abandon_ends_only_when_the_cluster_is_as_it_was(at):
    def release(moment):
        for state in moment.observation.servers:
            moment.node(state.name, ["cancelled", "closed"], marker_times={"closed": state.clock})
        return moment

    assert release(at("stop")).abandon() == "done"
    assert release(at("set-aside")).abandon().startswith(f"WAIT RKE2 on {FIRST} runs again")
    moment = release(at("stop")).node(THIRD, readyz=None)
    assert moment.abandon().startswith(f"WAIT the API on {THIRD}")
    assert '--accept="unrecovered' in moment.later().abandon()
    assert (
        moment.accept("unrecovered").observed(unreachable_agents={AGENT: "x"}).abandon() == "done"
    )
    assert "is not known" in moment.node(FIRST, remove=["procedure"]).abandon()


def test_after_requires_every_step(at):
    check = after.check_steps_finished
    assert at("done").check(check) == ""
    assert "has not been restored" in at("reset").check(check)
    assert "was not started" in at("third").check(check)
    rebuilt = at("done").node(THIRD, record=AttemptRecord()).decided(is_over=True)
    assert rebuilt.check(check) == ""
    for name in (FIRST, SECOND):
        rebuilt.node(name, record=AttemptRecord())
    assert "was not started" in rebuilt.check(check)
    assert "still has the start guard" in at("finish").check(check)
    assert "unreadable" in at("done").settings(THIRD, error="unreadable").check(check)
    assert "not been put back" in at("done").settings(THIRD, has_server_drop_in=True).check(check)
    assert "but answers" in at("third").off(THIRD).observed(answering={THIRD: AGENT}).check(check)
    assert "not been deleted" in at("done").objects(absent_nodes=("gone",)).check(check)


def test_after_requires_one_etcd_with_the_snapshots_identity(at, monkeypatch):
    check = after.check_one_etcd_cluster
    assert at("done").check(check) == ""
    assert "not list the same" in at("done").node(THIRD, members=OTHER_MEMBERS).check(check)
    assert "etcd lists" in at("done").off(THIRD).check(check)
    assert "API is not ready" in at("done").node(THIRD, readyz=None).check(check)
    monkeypatch.setattr(after.EtcdMetrics, "alarms", lambda *_: None)
    assert "cannot be read" in at("done").check(check)
    monkeypatch.setattr(after.EtcdMetrics, "alarms", lambda *_: ["alarm NOSPACE"])
    assert "NOSPACE" in at("done").check(check)
    text = at("done").decided(uid="other").check(after.check_endpoint_serves_snapshot)
    assert text.count("expected the snapshot's other") == 4


def test_after_requires_a_new_snapshot_and_a_rollback_that_holds(at):
    moment = at("done")
    for name in (FIRST, SECOND, THIRD):
        moment.node(name, started_at=2**40)
    assert "no snapshot was taken" in moment.check(after.check_new_snapshot)
    moment.decided(version=OLD_VERSION)
    assert f"expected {OLD_VERSION}" in moment.check(after.check_rollback_holds)
    assert "could not be listed" in moment.observed(objects=None).check(after.check_rollback_holds)


def test_after_is_incomplete_while_anything_is_stale(at):
    check = after.check_no_server_left_off
    assert at("done").check(check) == ""
    assert "has not been restarted" in at("done").node(AGENT, record=AttemptRecord()).check(check)
    assert "its platform" in at("done").node(AGENT, remove=["refreshed"]).check(check)
    assert "is unreachable" in at("done").observed(unreachable_agents={AGENT: "x"}).check(check)
    assert "its kubelet runs" in at("done").off(AGENT).check(check)
    assert "its old database" in at("done").off(THIRD).check(check)


def test_after_waits_for_broken_workloads_but_not_for_counts_of_restarts(at, monkeypatch):
    findings = [Finding("restarted", code="H17.restarts"), Finding("is down", code="H16.not-ready")]
    monkeypatch.setattr(after.registry, "run_health_check", lambda _ctx: findings)
    assert set(at("done").check(after.check_workloads).splitlines()) == {"is down"}


def test_after_checks_the_leaders_and_names_stranded_pods_while_a_server_is_off(at, monkeypatch):
    monkeypatch.setattr(after.registry, "run_health_check", lambda ctx: [Finding(ctx.check)])
    text = at("done").off(SECOND, THIRD, AGENT, OTHER_AGENT).check(after.check_workloads)
    assert "H18" in text.splitlines()
    assert "rke2-coredns: has pods that are stranded on nodes that are off" in text
    assert "delete pod" in text


def test_a_step_that_was_undone_is_repeated_after_the_reset_too(at):
    assert at("second").node(THIRD, has_listeners=True).next() == f"stop {THIRD}"
    assert at("second").settings(THIRD, has_server_drop_in=False).next() == f"set-server {THIRD}"
    assert at("second").node(THIRD, remove=["set-aside"]).next() == f"set-aside {THIRD}"
    assert f"stage-release {THIRD}" in at("third").decided(version=OLD_VERSION).next()


def test_an_agent_whose_command_has_failed_gets_it_again_at_the_end(at):
    assert at("second").node(AGENT, unit_state="inactive").next() == f"start-again {AGENT}"
    stopped = at("finish").node(AGENT, unit_state="inactive")
    assert stopped.next(failed="start-again") == f"start-again {AGENT}"
    registration = at("one agent").observation.registration
    waiting = at("finish").node(AGENT, remove=["started"]).observed(registration=registration)
    assert waiting.next(failed="restart") == f"enroll {AGENT}, restart {AGENT}"


def test_after_requires_a_ready_endpoint(at, monkeypatch):
    failing = replace(at("done").observation.nodes[FIRST].readyz, status=500, body="[-]etcd failed")
    monkeypatch.setattr(after.Api, "readyz_through_vip", lambda _api: failing)
    assert "500" in at("done").check(after.check_endpoint_serves_snapshot)
