"""A user's drill may take servers down on purpose, but never by accident."""

from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.query import query
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.control_plane.servers import Servers
from rke2_acceptance.components.etcd.members import EtcdMembers
from rke2_acceptance.drills.disruptive_commands import CommandEffect
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.node_return import ETCD, NODE_OBJECT, RKE2, NodeState
from rke2_acceptance.session.changes import leftovers, server_guard
from selftests.drills.refusals.harness import runbook_cluster

FIRST, SECOND, THIRD = runbook_cluster().control_planes
AGENT = runbook_cluster().workers[0]


class FakeServers:
    """Three servers, of which those that run are healthy while they have a quorum."""

    def __init__(self):
        cluster = runbook_cluster()
        limits = replace(cluster.limits, peer_rejoin=0.0, reboot=0.0, server_stop=0.0)
        self.guard = server_guard.ServerGuard(replace(cluster, limits=limits), Mock(), Mock())
        self.down = set()
        self.unreachable = set()
        self.deleted = set()
        self.out_of_service = {}
        self.boot_id = "old"
        self.unit = Mock(active="inactive")

    def states(self, agents):
        return {node: self._get_state(node) for node in (FIRST, SECOND, THIRD, *agents)}

    def install(self, monkeypatch):
        monkeypatch.setattr(server_guard, "Servers", lambda *_: self)
        monkeypatch.setattr(server_guard, "Units", lambda *_: Mock(rke2=lambda _node: self.unit))
        keys = [(AGENT.name, leftovers.CORDON), (FIRST.name, leftovers.KEEPALIVED)]
        keys.append((AGENT.name, leftovers.TAINT))
        monkeypatch.setattr(
            leftovers, "read_states", lambda *_: dict.fromkeys(keys) | self.out_of_service
        )

    def votes(self):
        return {node.name: self._is_voting(node) for node in (FIRST, SECOND, THIRD)}

    def send(self, node, *effects):
        self.guard.admit_commands({node: [CommandEffect[effect] for effect in effects]})

    def begin_next_drill(self):
        previous = self.guard
        self.guard = server_guard.ServerGuard(previous.cluster, Mock(), Mock())
        self.guard.take_over(previous)
        self.guard.measure_before_test()

    def stop(self, *nodes):
        self.guard.has_later_drill = True
        self.guard.measure_before_test()
        for node in nodes:
            self.send(node, "KILLALL")
            self.down.add(node)
        self.guard.wait_for_servers(Mock())

    def _is_voting(self, node):
        return node not in self.down and len(self.down) < 2

    def _get_state(self, node):
        if node in self.unreachable:
            return NodeState(dict.fromkeys([RKE2, ETCD, NODE_OBJECT], Unknown("no response")))
        unit = ("RKE2 is stopped",) if node in self.down else ()
        parts = {RKE2: unit} | ({} if node in self.deleted else {NODE_OBJECT: ()})
        if node != AGENT:
            parts[ETCD] = () if self._is_voting(node) else ("no leader",)
        return NodeState(parts)


@pytest.fixture
def servers(monkeypatch):
    servers = FakeServers()
    servers.install(monkeypatch)
    monkeypatch.setattr(servers.guard, "_read_boot_id", lambda _node: servers.boot_id)
    monkeypatch.setattr(servers.guard, "_check_obstacles", Mock())
    return servers


@pytest.mark.parametrize("effect", ["STOP", "KILLALL", "RESTART", "REBOOT", "POWER_OFF"])
def test_a_stop_is_refused_until_the_member_that_was_down_is_repaired(servers, effect):
    servers.down = {THIRD}
    servers.guard.measure_before_test()
    with pytest.raises(DrillRefusedError, match="etcd is already down on rke-cp03"):
        servers.send(FIRST, effect)
    assert servers.guard.is_running(FIRST)
    servers.down = set()
    servers.send(FIRST, effect)


@pytest.mark.parametrize(
    ("down", "targets"),
    [({THIRD}, [THIRD]), ({SECOND, THIRD}, [FIRST])],
    ids=["a repair", "no quorum to lose"],
)
def test_other_stops_on_a_degraded_cluster_only_warn(servers, down, targets):
    servers.down = down
    servers.guard.measure_before_test()
    for node in targets:
        servers.send(node, "RESTART")
    servers.guard.wait_for_servers(Mock())
    assert servers.guard.warnings[-1].startswith("rke-cp03 was unhealthy before the drill")


def test_a_repair_that_has_failed_does_not_allow_the_next_stop_but_a_total_outage_runs(servers):
    servers.down = {THIRD}
    servers.guard.measure_before_test()
    servers.send(THIRD, "RESTART")
    with pytest.raises(DrillRefusedError, match="etcd is already down on rke-cp03"):
        servers.send(FIRST, "RESTART")
    for node in (THIRD, FIRST, SECOND):
        servers.send(node, "STOP")


def test_a_total_outage_goes_through_every_host_and_a_late_start_is_awaited(servers):
    servers.guard.has_later_drill = True
    for node in (FIRST, SECOND, THIRD):
        servers.guard.measure_before_test()
        servers.send(node, "KILLALL")
        servers.down.add(node)
        servers.guard.wait_for_servers(Mock())
        assert f"has left {node.name} stopped" in str(servers.guard.warnings)
    for node in (FIRST, SECOND, THIRD):
        servers.send(node, "START")
    servers.down = {FIRST}
    with pytest.raises(CheckFailedError, match="rke-cp01 did not return"):
        servers.guard.wait_for_servers(Mock())


@pytest.mark.parametrize("effects", [[], ["RESTART"], ["STOP", "START"], ["KILLALL", "REBOOT"]])
@pytest.mark.parametrize("state", ["down", "unreachable"])
def test_a_server_that_is_not_meant_to_stay_stopped_must_return(servers, effects, state):
    servers.guard.measure_before_test()
    servers.send(FIRST, *effects)
    getattr(servers, state).add(FIRST)
    with pytest.raises(CheckFailedError, match="rke-cp01 did not return"):
        servers.guard.wait_for_servers(Mock())


def test_a_later_drill_waits_for_the_servers_once_it_has_started_a_quorum(servers):
    servers.stop(FIRST, SECOND, THIRD)
    servers.begin_next_drill()
    servers.guard.has_later_drill = True
    servers.send(FIRST, "START")
    servers.guard.wait_for_servers(Mock())
    servers.begin_next_drill()
    servers.send(SECOND, "START")
    with pytest.raises(CheckFailedError, match="rke-cp01 did not return"):
        servers.guard.wait_for_servers(Mock())
    servers.down = {THIRD}
    servers.guard.has_later_host = True
    servers.guard.wait_for_servers(Mock())
    assert servers.guard.warnings[-1].startswith("an earlier drill has left rke-cp03 stopped")
    servers.guard.has_later_host = False
    with pytest.raises(CheckFailedError, match="an earlier drill has left rke-cp03 stopped"):
        servers.guard.wait_for_servers(Mock())


@pytest.mark.parametrize("has_later_host", [False, True])
@pytest.mark.parametrize(
    ("node", "effect", "advice"),
    [
        (FIRST, "STOP", "start --no-block rke2-server"),
        (AGENT, "KILLALL", "start --no-block rke2-agent"),
        (AGENT, "POWER_OFF", f"power {AGENT.name} on"),
    ],
)
def test_the_last_drill_fails_for_a_node_that_it_leaves_stopped(
    servers, node, effect, advice, has_later_host
):
    servers.guard.has_later_host = has_later_host
    servers.guard.measure_before_test()
    servers.send(node, effect)
    servers.down = {node}
    with pytest.raises(CheckFailedError, match=f"(?s)has left {node.name} stopped.*{advice}"):
        servers.guard.wait_for_servers(Mock())
    servers.down = set()
    servers.guard.wait_for_servers(Mock())


@pytest.mark.parametrize(("effect", "active"), [("STOP", "activating"), ("POWER_OFF", "inactive")])
def test_a_node_that_was_started_unseen_is_awaited(servers, effect, active):
    guard = servers.guard
    limits = replace(guard.cluster.limits, peer_rejoin=60.0, vip_poll=0.001)
    guard.cluster = replace(guard.cluster, limits=limits)
    guard.measure_before_test()
    servers.send(AGENT, effect)
    servers.down, servers.unit.active = {AGENT}, active
    guard.wait_for_servers(lambda *_: servers.down.clear())
    assert guard.left_behind == []


@pytest.mark.parametrize(
    ("effects", "has_timer", "is_awaited"),
    [(["START", "STOP"], False, True), (["STOP"], True, True), (["STOP"], False, False)],
    ids=["an earlier start", "a timer's script", "nothing"],
)
def test_a_stopped_node_is_awaited_if_a_timer_may_start_it(servers, effects, has_timer, is_awaited):
    guard = servers.guard
    limits = replace(guard.cluster.limits, peer_rejoin=60.0, vip_poll=0.001)
    guard.cluster = replace(guard.cluster, limits=limits)
    guard.measure_before_test()
    guard.has_timer = has_timer
    servers.send(AGENT, *effects)
    servers.down = {AGENT}
    with nullcontext() if is_awaited else pytest.raises(CheckFailedError):
        guard.wait_for_servers(lambda *_: servers.down.clear())


@pytest.mark.parametrize("node", [FIRST, AGENT])
def test_a_repeat_fails_while_the_node_that_it_had_left_stopped_is_down(servers, node):
    servers.down = {node}
    servers.guard.measure_before_test()
    servers.guard.awaited = {node.name: frozenset({RKE2})}
    servers.guard.resume_stops([node.name])
    with pytest.raises(CheckFailedError, match=f"has left {node.name} stopped"):
        servers.guard.wait_for_servers(Mock())


def test_a_server_that_another_drill_has_stopped_is_already_down(servers):
    servers.stop(THIRD)
    servers.begin_next_drill()
    with pytest.raises(DrillRefusedError, match="etcd is already down on rke-cp03"):
        servers.send(FIRST, "STOP")


def test_a_repeat_does_not_pass_on_the_server_that_is_still_down(servers):
    servers.down = {FIRST}
    servers.guard.measure_before_test()
    servers.guard.is_repeat = True
    servers.send(FIRST, "KILLALL", "START")
    with pytest.raises(CheckFailedError, match="rke-cp01 did not return"):
        servers.guard.wait_for_servers(Mock())
    servers.down = set()
    servers.guard.wait_for_servers(Mock())


def test_one_deliberate_stop_does_not_excuse_another_server(servers):
    servers.guard.measure_before_test()
    servers.send(FIRST, "STOP")
    servers.down = {FIRST, SECOND}
    with pytest.raises(CheckFailedError, match="rke-cp02 did not return"):
        servers.guard.wait_for_servers(Mock())


def test_the_result_is_inconclusive_if_no_server_answers(servers):
    servers.guard.measure_before_test()
    servers.unreachable = {FIRST, SECOND, THIRD}
    with pytest.raises(InconclusiveError):
        servers.guard.wait_for_servers(Mock())


def test_a_server_that_is_about_to_reboot_has_not_returned_yet(servers):
    guard = servers.guard
    limits = replace(guard.cluster.limits, server_stop=60.0, reboot=60.0, vip_poll=0.001)
    guard.cluster = replace(guard.cluster, limits=limits)
    guard.measure_before_test()
    servers.send(FIRST, "REBOOT")
    guard.wait_for_servers(lambda *_: setattr(servers, "boot_id", "new"))
    assert servers.boot_id == "new"
    assert guard.warnings == []


@pytest.mark.parametrize(("boot_id", "has_note"), [("old", True), ("new", False)])
def test_an_agent_whose_power_off_is_still_to_come_gets_a_note(servers, boot_id, has_note):
    servers.guard.measure_before_test()
    servers.send(AGENT, "POWER_OFF")
    servers.boot_id = boot_id
    servers.guard.wait_for_servers(Mock())
    assert ("may power it off" in str(servers.guard.add_note.mock_calls)) is has_note
    assert servers.guard.warnings == []


@pytest.mark.parametrize("boot_id", ["old", Unknown("it went off just after its health was read")])
def test_an_agent_that_goes_off_after_the_test_has_ended_gets_a_warning(servers, boot_id):
    guard = servers.guard
    limits = replace(guard.cluster.limits, server_stop=60.0, reboot=60.0, vip_poll=0.001)
    guard.cluster = replace(guard.cluster, limits=limits)
    guard.measure_before_test()
    servers.send(AGENT, "POWER_OFF")
    servers.boot_id = boot_id
    guard.has_later_drill = True
    guard.wait_for_servers(lambda *_: servers.down.add(AGENT))
    assert guard.warnings[0].startswith(f"the drill has left {AGENT.name} stopped")
    guard.add_note.assert_not_called()


@pytest.mark.parametrize("effect", ["STOP", "KILLALL", "POWER_OFF"])
def test_a_stopped_agent_is_awaited_only_once_a_later_run_starts_it(servers, effect):
    first = servers.guard
    first.has_later_drill = True
    first.measure_before_test()
    servers.send(AGENT, effect)
    servers.down = {AGENT}
    first.wait_for_servers(Mock())
    assert f"has left {AGENT.name} stopped" in first.warnings[-1]
    second = server_guard.ServerGuard(first.cluster, Mock(), Mock(), awaited=first.awaited)
    second.measure_before_test()
    second.admit_commands({AGENT: [CommandEffect.START]})
    with pytest.raises(CheckFailedError, match=f"{AGENT.name} did not return"):
        second.wait_for_servers(Mock())
    servers.down = set()
    second.wait_for_servers(Mock())
    assert not any(second.awaited.values())


def test_a_deleted_agent_is_awaited_only_if_the_drill_starts_it(servers):
    servers.guard.measure_before_test()
    servers.send(AGENT, "REBOOT")
    servers.deleted = {AGENT}
    servers.guard.wait_for_servers(Mock())
    assert "was deleted" in servers.guard.warnings[-1]
    servers.send(AGENT, "START")
    with pytest.raises(CheckFailedError, match="its Node existed before the drill"):
        servers.guard.wait_for_servers(Mock())


def test_the_quorum_is_guarded_again_on_the_next_host(servers):
    servers.guard.measure_before_test()
    servers.send(FIRST, "RESTART")
    servers.down = {THIRD}
    servers.guard.measure_before_test()
    with pytest.raises(DrillRefusedError, match="etcd is already down on rke-cp03"):
        servers.send(SECOND, "RESTART")


def test_a_learner_has_no_vote(monkeypatch):
    def list_members(_observer, _node):
        yield None
        return [Mock(node="voter", is_learner=False), Mock(node="learner", is_learner=True)]

    monkeypatch.setattr(EtcdMembers, "seen_by_peers", query(list_members))
    assert list(Servers(runbook_cluster(), Mock()).votes()) == ["voter"]


HARD_STOP = """
phase("hard", "Servers are stopped hard")

@pytest.mark.drill
@gate("hard.1", on="server")
def test_hard_stop(host):
    with host.sudo():
        try:
            host.check_output("/usr/local/bin/rke2-killall.sh")
        except Exception:
            pass
        host.check_output("systemctl start --no-block rke2-server")
"""


def run_hard_stop(repository, faults):
    repository.write(HARD_STOP)
    (repository.path / "faults.yaml").write_text(f"name: faults\nfaults: [{faults}]")
    options = ["--authorize=Ana", "--scenario=faults.yaml", "--junitxml=junit.xml"]
    return repository.run("--gate=hard.1", *options, status=1)


@pytest.mark.thorough
def test_a_drill_ends_at_the_first_server_that_does_not_return(repository):
    faults = "server-start-fails: {node: server-1}, limit: {name: peer_rejoin, value: 0.1}"
    assert "UNDO NOT CONFIRMED" in run_hard_stop(repository, faults)
    assert list(repository.verdicts.values()) == ["FAIL", "BLOCKED", "BLOCKED"]
    assert 'errors="1"' in (repository.path / "junit.xml").read_text()


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("faults", "reason"),
    [
        ("etcd-member-down: {node: server-3}", "etcd is already down on server-3"),
        ("old-killall: {node: server-1}, database-mounted: {node: server-1}", "delete RKE2's data"),
    ],
    ids=["quorum", "killall"],
)
def test_a_refusal_counts_although_it_is_caught_and_leaves_no_latch(repository, faults, reason):
    output = run_hard_stop(repository, faults)
    assert reason in output
    assert "UNDO NOT CONFIRMED" not in output
    assert list(repository.verdicts.values()) == ["BLOCKED"] * 3


STOP_IN_TEARDOWN = """
phase("late", "A fixture stops the server too")

@pytest.fixture
def cleanup(host):
    yield
    host.run("sudo reboot")

@pytest.mark.drill
@gate("late.1", on="server-2")
def test_restart(host, cleanup):
    host.check_output("sudo systemctl restart rke2-server")
"""


@pytest.mark.thorough
def test_the_card_names_the_command_that_a_teardown_could_not_send(repository):
    repository.write(STOP_IN_TEARDOWN)
    scenario = "name: faults\nfaults: [etcd-member-down: server-3]"
    (repository.path / "faults.yaml").write_text(scenario)
    output = repository.run("--gate=late.1", "--authorize=Ana", "--scenario=faults.yaml", status=1)
    assert "UNDO NOT CONFIRMED" in output
    assert "`reboot …` was not sent" in " ".join(output.split())


TWO_HALVES = """
phase("two", "A procedure in two halves")
pytestmark = pytest.mark.drill

@gate("two.1", on="server-2")
def test_stop(host):
    host.check_output("sudo /usr/local/bin/rke2-killall.sh")

@gate("two.2", on="server-2", after="two.1")
def test_start(host):
    host.check_output("sudo systemctl start --no-block rke2-server")
"""
WRONG_TOKEN = """
name: a server will not start again
faults:
  - config-drop-in: {node: server-2, text: "token: outdated"}
  - server-start-fails: {node: server-2}
  # Another server leads, because an election could outlast the short limit.
  - etcd-election-takes-long: {node: server-1, seconds: 0}
  - limit: {name: peer_rejoin, value: 0.1}
"""


@pytest.mark.thorough
def test_a_server_that_cannot_rejoin_is_stopped_only_if_that_is_accepted(repository):
    repository.write(TWO_HALVES)
    (repository.path / "faults.yaml").write_text(WRONG_TOKEN)
    options = ("-m", "gate_two", "--authorize=Ana", "--scenario=faults.yaml")
    assert "--accept='next.rejoin=server-2: REASON'" in repository.run(*options, status=1)
    assert list(repository.verdicts.values()) == ["BLOCKED", "BLOCKED"]
    repository.run(*options, "--accept=next.rejoin=server-2: it is replaced", status=1)
    assert list(repository.verdicts.values()) == ["PASS", "FAIL"]
    logs = [path.read_text() for path in repository.path.rglob("*.jsonl")]
    assert any("its token is not the cluster's" in log for log in logs)


REPAIR = """
phase("fix", "A typo is removed")

@pytest.mark.drill
@gate("fix.1", on="server-2")
def test_repair(host):
    host.check_output("sudo systemctl stop rke2-server")
    host.check_output("sudo rm /etc/rancher/rke2/config.yaml.d/50-local.yaml")
    host.check_output("sudo systemctl start --no-block rke2-server")
"""


@pytest.mark.thorough
def test_a_drill_that_repairs_the_obstacle_passes_with_the_printed_acceptance(repository):
    repository.write(REPAIR)
    scenario = "name: typo\nfaults: [config-drop-in: {node: server-2, text: 'a: [b'}]"
    (repository.path / "faults.yaml").write_text(scenario)
    options = ("--gate=fix.1", "--authorize=Ana", "--scenario=faults.yaml")
    acceptance = "next.configuration=server-2: REASON"
    assert f"--accept='{acceptance}'" in repository.run(*options, status=1)
    repository.run(*options, f"--accept={acceptance.replace('REASON', 'the drill repairs it')}")


@pytest.mark.thorough
def test_the_first_half_fails_alone_and_passes_with_the_printed_command(repository):
    repository.write(TWO_HALVES)
    output = repository.run("--gate=two.1", "--authorize=Ana", status=1)
    assert repository.verdicts == {"two.1[server-2]": "FAIL"}
    assert "UNDO NOT CONFIRMED" in output
    assert "--gate=two.1,two.2 --authorize=NAME" in output
    repository.run("--gate=two.1,two.2", "--authorize=Ana")


@pytest.mark.thorough
def test_the_latch_is_set_if_the_second_half_is_skipped(repository):
    source = """
        @pytest.mark.drill
        def test_stop(get_host):
            get_host("agent-1").check_output("sudo systemctl stop rke2-agent")

        @pytest.mark.drill
        @pytest.mark.skip(reason="not today")
        def test_start(get_host):
            get_host("agent-1").check_output("sudo systemctl start rke2-agent")
    """
    repository.write(source)
    options = ("runbook/test_a.py", "-m", "drill", "--authorize=Ana")
    output = repository.run(*options, "--allow-skips", status=1)
    assert "has left agent-1 stopped, and no later drill has undone" in output
    assert "--clear-latch" in output
    repository.write(source.replace('@pytest.mark.skip(reason="not today")', ""))
    repository.run(*options)


@pytest.mark.thorough
def test_the_plan_lists_the_reads_of_the_guard(repository):
    repository.write(TWO_HALVES)
    plan = repository.run("-m", "gate_two", "--plan")
    section = plan.partition("each of your drills")[2].partition("at the end")[0]
    for read in ("readyz", "/metrics", "member list", "endangered_mounts", "server-2.node-pass"):
        assert read in section


SOUND_DRILLS = """
from rke2_acceptance.api import CommandDrill, run_drill

phase("sound", "Drills that the cluster survives")
pytestmark = pytest.mark.drill

@gate("sound.1", on="server-2")
def test_restart(host):
    with host.sudo():
        host.check_output("systemctl restart --no-block rke2-server")

@gate("sound.2")
def test_stop(cluster, drill_context, watch):
    drill = CommandDrill(
        drill_context,
        cluster.workers[0],
        fault_command="systemctl stop rke2-agent",
        undo_command="systemctl start rke2-agent",
        probe="systemctl is-active rke2-agent",
    )
    run_drill(drill, watch)
"""


@pytest.mark.thorough
def test_a_rehearsal_does_not_blame_a_drill_for_the_queries_that_protect_it(repository):
    repository.write(SOUND_DRILLS)
    repository.run("-m", "gate_sound", "--authorize=Ana")
    assert list(repository.verdicts.values()) == ["PASS", "PASS"]
