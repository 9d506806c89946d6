"""Each kind of step that starts or stops a server, in each state in which that does harm."""

import json
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.known_causes import get_cause
from rke2_acceptance.common.findings.repairs import NODE_STOPS, RKE2_STARTS, Edit, Effect
from rke2_acceptance.components.etcd.clusters import MAY_DROP_MEMBER
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.components.nodes.role_steps import APPLY_THE_ROLE
from rke2_acceptance.lab.components.rolls.installer import install_rke2
from rke2_acceptance.lab.model.actions import stop_unit
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from rke2_acceptance.operations.diagnosis.occasion import ROUTINE, Occasion
from rke2_acceptance.operations.diagnosis.repair_filter import (
    Examined,
    filter_findings,
)
from rke2_acceptance.operations.diagnosis.stop_obstacles import (
    ABOUT_SETTINGS,
    QUESTIONS,
)
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.operations.roll_checks.disruption import measure_for_roll
from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.operations.health.harness import fault, reply
from selftests.operations.health.test_outages import remove_member
from selftests.operations.rolls.harness import serve_roll
from selftests.passed import pass_all_before
from selftests.session.suite import suite

pytestmark = pytest.mark.thorough

FIRST = "rke-cp01"
SECOND = "rke-cp02"
THIRD = "rke-cp03"
AGENT = "rke-platform01"
CORRECTION = Fix("Correct the setting.", Effect.HARMLESS, edits=Edit.SETTING)
RESTART = Fix("Restart RKE2.", Effect.STOPS_NODE)
START = Fix("Start RKE2.", Effect.STARTS_RKE2)
START_SERVERS = Fix("Start the stopped servers.", Effect.STARTS_SERVERS)
ROLLOUT = Fix("Finish the rollout.", Effect.CONTINUES_ROLLOUT)
STOPS = {
    "restart": [RESTART],
    "correction": [CORRECTION, RESTART],
    "role": [APPLY_THE_ROLE],
    "rollout": [ROLLOUT],
    "killall": [Fix("Run rke2-killall.sh.", Effect.RUNS_KILLALL)],
}
STARTS = STOPS | {"start": [START], "start of the servers": [START_SERVERS]}
BRING_UP = Occasion(is_bring_up=True)
FOUNDING = Occasion(is_bring_up=True, is_founding=True)


def configure(node, text):
    return fault("config-drop-in", node=node, text=f"{text}\n")


def stop(node):
    return [fault(name, node=node) for name in ("server-stopped", "etcd-member-down")]


def remove_database(node):
    return fault("path-removed", host=node, path="/var/lib/rancher/rke2/server/db")


def stage_next_release(world):
    install_rke2(world, world.hosts[SECOND], "v1.37.0+rke2r1")


OBSTACLES = {
    Question.QUORUM: ([fault("etcd-alarm", alarm="NOSPACE")], "NOSPACE"),
    Question.API: (
        [fault("api-refused", node=name) for name in (FIRST, THIRD)],
        "the last API server",
    ),
    Question.VIP: (
        [fault("keepalived-stopped", node=name) for name in (FIRST, THIRD)],
        "no other server can take over the VIP",
    ),
    Question.PORTS: ([fault("port-closed", node=FIRST, port=2380)], "listens on TCP 2380"),
    Question.SAME_VERSION: ([stage_next_release], "v1.37.0"),
    Question.CONFIGURATION: ([configure(SECOND, "tls-san: [a")], "not valid YAML"),
    Question.PREREQUISITES: ([configure(SECOND, "resolv-conf: /etc/missing")], "/etc/missing"),
    Question.REJOIN: ([configure(SECOND, "token: another")], "token is not the cluster's"),
}
"""What keeps the second server from restarting, and the words that name it."""
HAZARDS = {
    "a reset is set": (SECOND, [*stop(SECOND), configure(SECOND, "cluster-reset: true")], "reset"),
    "a reset is set beside an invalid file": (
        SECOND,
        [
            *stop(SECOND),
            configure(SECOND, "cluster-reset: true"),
            fault("config-drop-in", node=SECOND, text="tls-san: [a\n", name="10-invalid.yaml"),
        ],
        "`cluster-reset` is set",
    ),
    "a reset is set in an invalid file": (
        SECOND,
        [*stop(SECOND), configure(SECOND, "cluster-reset: true\ntls-san: [a")],
        "`cluster-reset` is set",
    ),
    "no database": (FIRST, [*stop(FIRST), remove_database(FIRST)], "founds a new cluster"),
    "not listed": (THIRD, [*remove_member(THIRD), fault("server-stopped", node=THIRD)], "H10"),
}
"""The server that must not start, what is wrong with it, and the words that name that."""
ONLY_FIRST = [
    change
    for name in (SECOND, THIRD)
    for change in (*remove_member(name), fault("server-stopped", node=name))
]


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab"), connect=0.5) as lab:
        yield lab


@pytest.fixture
def lab(shared_lab):
    shared_lab.reset()
    shared_lab.client.clear_cache()
    return shared_lab


def create_context(lab):
    client = PathLookupClient(lab.cluster, lab.client)
    return Context(lab.cluster, client, "", datetime.now(UTC), {})


def advise(lab, steps, where, occasion=ROUTINE):
    """Return the steps that are printed for a finding with this repair."""
    finding = Finding("broken", where=where, fix=steps)
    (filtered,) = filter_findings([finding], create_context(lab), occasion=occasion)
    return filtered.fix


def advise_after_examination(lab, steps, where):
    finding = Finding("broken", where=where, fix=steps)
    (filtered,) = filter_findings([finding], create_context(lab), examined=Examined.RKE2)
    return filtered.fix


def raise_bug(*_arguments, **_options):
    raise TypeError("a line of a log")


@pytest.mark.parametrize(
    "target",
    [
        "components.etcd.clusters.EtcdClusters.running",
        "components.nodes.restore_guard.RestoreGuards.is_any_guarded",
        "components.etcd.start_hazards.ServerStarts.list_questions",
        "operations.diagnosis.stop_obstacles._find_obstacle",
    ],
)
def test_a_bug_in_the_survey_withholds_the_step_and_is_shown(lab, monkeypatch, target):
    look = Fix("Read the journal.", Effect.HARMLESS)
    finding = Finding("broken", where=SECOND, fix=[look, CORRECTION, RESTART])
    assert RESTART in advise(lab, finding.fix, SECOND)
    monkeypatch.setattr(f"rke2_acceptance.{target}", raise_bug)
    # The second finding must not rely on what the first one has left unmeasured.
    for filtered in filter_findings([finding, finding], create_context(lab)):
        notice, *steps = filtered.fix
        assert notice.endswith("a bug in this suite, please report it (TypeError).")
        assert (filtered.observed, steps) == ("broken", [look])


def test_every_effect_and_every_question_is_tried():
    effects = {effect for steps in STARTS.values() for step in steps for effect in step.effects}
    assert effects >= NODE_STOPS | RKE2_STARTS
    assert set(OBSTACLES) == set(QUESTIONS)


@pytest.mark.parametrize("question", OBSTACLES)
def test_a_server_is_not_stopped_if_maintenance_would_object(lab, question):
    changes, words = OBSTACLES[question]
    lab.apply(*changes)
    lab.create_roll(RollKind.RESTART)
    roll = lab.build_context(node=SECOND)
    assert roll.evaluate(measure_for_roll(roll, question)) or roll.facts["remarks"]
    is_withheld = {
        "restart": True,
        "correction": question not in ABOUT_SETTINGS,
        "role": question not in ABOUT_SETTINGS,
        "rollout": question is not Question.SAME_VERSION,
    }
    for kind, expected in is_withheld.items():
        printed = advise(lab, STOPS[kind], SECOND)
        assert (STOPS[kind][-1] not in printed) is expected, kind
        assert (words in " ".join(printed)) is expected, kind
    assert STOPS["killall"][0] not in advise(lab, STOPS["killall"], SECOND)
    assert CORRECTION in advise(lab, STOPS["correction"], SECOND)
    assert RESTART not in advise_after_examination(lab, [RESTART], SECOND)
    assert advise(lab, [RESTART], AGENT) == (RESTART,)


@pytest.mark.parametrize("state", HAZARDS)
def test_a_server_is_not_started_if_that_would_split_etcd(lab, state):
    server, changes, words = HAZARDS[state]
    lab.apply(*changes)
    for kind, steps in STARTS.items():
        for printed in (advise(lab, steps, server), advise_after_examination(lab, steps, server)):
            assert printed[0].startswith(f"Do not start RKE2 on {server}: "), kind
            assert words in " ".join(printed), kind
            assert steps[-1] not in printed, kind
    # Neither does the card of another node, or of none, advise that start.
    for where in ("etcd", AGENT):
        assert START_SERVERS not in advise(lab, [START_SERVERS], where)
    assert advise(lab, [START], AGENT) == (START,)
    keepalived = Fix("Start keepalived.", Effect.STARTS)
    assert advise(lab, [keepalived], server) == (keepalived,)


@pytest.mark.parametrize(
    "change", [configure(FIRST, "cluster-reset: true"), remove_database(FIRST)]
)
def test_a_running_server_with_such_a_hazard_is_not_restarted(lab, change):
    lab.apply(change)
    for kind, steps in STOPS.items():
        printed = advise(lab, steps, FIRST)
        assert printed[0].startswith(f"Do not restart RKE2 on {FIRST}: "), kind
        assert steps[-1] not in printed, kind
    assert advise(lab, [START_SERVERS], "etcd") == (START_SERVERS,)


def test_the_hazard_of_a_failing_server_precedes_any_correction(lab):
    journal = 'level=fatal msg="flag provided but not defined: -tls-sans"'
    lab.apply(fault("start-fails", node=FIRST, journal=journal), remove_database(FIRST))
    first, second, *_, last = advise_after_examination(lab, [CORRECTION], FIRST)
    assert "founds a new cluster" in first
    assert "correct nothing while the unit is active" in first
    # `status` shows the correction, so it must not hide the danger.
    assert first.effects == CORRECTION.effects
    assert "sudo systemctl stop rke2-server.service" in second
    assert last == CORRECTION


def test_a_role_that_a_hazard_withholds_is_printed_once_that_is_removed(lab):
    lab.apply(configure(FIRST, "cluster-reset: true"))
    *_, by_hand, repeat = advise(lab, [CORRECTION, APPLY_THE_ROLE], FIRST, BRING_UP)
    assert "on the host itself" in by_hand
    assert "repeat this check" in repeat
    lab.reset()
    lab.client.clear_cache()
    assert APPLY_THE_ROLE in advise(lab, [CORRECTION, APPLY_THE_ROLE], FIRST, BRING_UP)


@pytest.mark.parametrize(("status", "is_last"), [("Unknown", True), ("True", False)])
def test_an_api_server_that_cannot_be_asked_is_down_only_if_its_node_is(lab, status, is_last):
    for name in (FIRST, THIRD):
        lab.apply(reply(name, "readyz", stderr="sudo: a password is required\n", rc=1))
        lab.apply(fault("node-ready", node=name, status=status))
    printed = advise(lab, [RESTART], SECOND)
    assert (RESTART not in printed) is is_last
    assert ("the last API server" in printed[0]) is is_last


@pytest.mark.parametrize("line", ["# cluster-reset: true", "cluster-reset: false"])
def test_an_invalid_file_without_a_reset_does_not_withhold_a_start(lab, line):
    lab.apply(*stop(SECOND), configure(SECOND, f"{line}\ntls-san: [a"))
    assert advise(lab, [CORRECTION, START], SECOND) == (CORRECTION, START)


def test_the_other_servers_keep_their_starts(lab):
    lab.apply(*(fault("server-stopped", node=name) for name in (FIRST, SECOND, THIRD)))
    for name in (FIRST, SECOND, THIRD):
        assert advise(lab, [START], name) == (START,)
    assert advise(lab, [START_SERVERS], "etcd") == (START_SERVERS,)
    lab.apply(remove_database(FIRST))
    lab.client.clear_cache()
    assert advise(lab, [START], SECOND) == (START,)
    assert advise(lab, [START_SERVERS], "etcd")[-1] == f"Start RKE2 only on {SECOND}, {THIRD}."
    assert advise(lab, [START], f"{FIRST}, {THIRD}")[-1] == f"Start RKE2 only on {THIRD}."


def test_a_server_without_a_database_may_start_if_it_has_a_cluster_to_join(lab):
    lab.apply(*stop(SECOND), remove_database(SECOND))
    caution, start = advise(lab, [START], SECOND)
    assert caution.startswith(f"Take care on {SECOND}: it has no etcd database")
    assert start == START


@pytest.mark.parametrize("has_run", [True, False])
def test_only_an_agent_that_has_run_may_have_lost_its_settings(lab, has_run):
    paths = ["/etc/rancher/rke2", *([] if has_run else ["/var/lib/rancher/rke2/agent"])]
    lab.apply(*(fault("path-removed", host=AGENT, path=path) for path in paths))
    lab.apply(lambda world: stop_unit(world, world.hosts[AGENT], "rke2-agent.service"))
    (explanation,) = examine_nodes(lab.cluster, lab.client, [lab.cluster.node(AGENT)])
    advice = " ".join(advise(lab, [*explanation.fix, START], AGENT))
    for text in ("put all of it back", "set `server`", "set `token`"):
        assert (text in advice) is has_run
    assert ("Phase D sets it up" in advice) is not has_run


def test_a_database_that_cannot_be_read_is_not_missing(lab):
    refusal = reply(FIRST, "server/db/etcd", stderr="sudo: a password is required\n", rc=1)
    lab.apply(*stop(FIRST), refusal)
    assert advise(lab, [START], FIRST) == (START,)


def test_settings_that_cannot_be_read_do_not_withhold_a_restart(lab):
    lab.apply(reply(SECOND, "config.yaml", stderr="sudo: a password is required\n", rc=1))
    assert RESTART in advise(lab, [RESTART], SECOND)


def test_the_steps_for_joining_again_keep_their_own_rules(lab):
    lab.apply(*HAZARDS["not listed"][1])
    rejoin = Fix("Move its database, and start RKE2.", Effect.STARTS_RKE2, requires=MAY_DROP_MEMBER)
    assert advise(lab, [rejoin], THIRD) == (rejoin,)


def test_a_broken_server_is_not_asked_whether_it_may_go(lab):
    lab.apply(fault("api-not-ready", node=SECOND), *OBSTACLES[Question.PORTS][0])
    assert advise(lab, [RESTART], SECOND) == (RESTART,)


def test_a_server_that_only_votes_is_asked_whether_it_could_connect_again(lab):
    lab.apply(*(fault("api-refused", node=name) for name in (FIRST, SECOND, THIRD)))
    assert advise(lab, [RESTART], SECOND) == (RESTART,)
    lab.apply(*OBSTACLES[Question.PORTS][0])
    lab.client.clear_cache()
    assert "2380" in advise(lab, [RESTART], SECOND)[0]


def test_a_step_for_the_servers_needs_their_votes_whichever_node_has_failed(lab):
    lab.apply(*stop(THIRD))
    on_servers = [*get_cause("certificate-name").list_steps()[:1], APPLY_THE_ROLE]
    for steps in ([ROLLOUT], on_servers):
        for printed in (advise(lab, steps, AGENT), advise_after_examination(lab, steps, AGENT)):
            assert steps[-1] not in printed


def test_the_first_server_of_a_bring_up_may_restart_and_found_the_cluster(lab):
    lab.apply(*ONLY_FIRST)
    # With their old databases, the other servers show that this is no bring-up but a reset.
    for occasion in (ROUTINE, BRING_UP):
        assert RESTART not in advise(lab, [RESTART], FIRST, occasion)
    lab.apply(remove_database(SECOND), remove_database(THIRD))
    lab.client.clear_cache()
    for occasion in (ROUTINE, BRING_UP):
        assert RESTART in advise(lab, [RESTART], FIRST, occasion)
    assert advise(lab, [APPLY_THE_ROLE], "", FOUNDING) == (APPLY_THE_ROLE,)
    lab.apply(fault("server-stopped", node=FIRST), remove_database(FIRST))
    lab.client.clear_cache()
    warning, start = advise(lab, [START], FIRST, FOUNDING)
    assert "right only at a cluster's first start" in warning
    assert start == START
    assert START not in advise(lab, [START], FIRST, BRING_UP)


def test_a_gate_of_the_first_phase_does_not_found_a_second_cluster(lab):
    lab.apply(*HAZARDS["no database"][1])
    assert START not in advise(lab, [START], FIRST, FOUNDING)


def test_a_log_that_has_seen_the_cluster_rules_out_a_first_start(tmp_path):
    faults = [
        *({name: FIRST} for name in ("server-stopped", "etcd-member-down", "api-refused")),
        {"path-removed": {"host": FIRST, "path": "/var/lib/rancher/rke2/server/db"}},
        *({"host-down": name} for name in (SECOND, THIRD)),
    ]
    scenario = tmp_path / "night.yaml"
    scenario.write_text(json.dumps({"name": "a power cut", "faults": faults}))
    reports = pass_all_before(tmp_path / "reports", Phase.W)

    result = suite("--lab", f"--reports={reports}", f"--scenario={scenario}", "--gate=B.5,B.6")

    assert f"Do not start RKE2 on {FIRST}" in result.text
    assert "systemctl start" not in result.text


@pytest.mark.parametrize("is_stopped", [True, False])
def test_a_stopped_server_is_enabled_only_once_it_runs_again(tmp_path, is_stopped):
    faults = [{"server-stopped": FIRST}] if is_stopped else []
    scenario = tmp_path / "night.yaml"
    scenario.write_text(
        json.dumps({"name": "off", "faults": [*faults, {"server-disabled": FIRST}]})
    )
    options = ["--lab", f"--reports={tmp_path}/reports", f"--scenario={scenario}"]

    result = suite("health", "H13", *options, is_command=True)

    before, command, _ = result.text.partition("sudo systemctl enable rke2-server")
    assert command
    assert ("Wait until RKE2 runs again" in before) is is_stopped


def test_after_the_loss_of_all_data_only_a_new_bring_up_founds_a_cluster(tmp_path):
    faults = [
        change
        for name in (FIRST, SECOND, THIRD)
        for change in (
            *({kind: name} for kind in ("server-stopped", "etcd-member-down", "api-refused")),
            {"path-removed": {"host": name, "path": "/var/lib/rancher/rke2"}},
        )
    ]
    scenario = tmp_path / "night.yaml"
    scenario.write_text(json.dumps({"name": "no disk is mounted", "faults": faults}))
    reports = pass_all_before(tmp_path / "reports", Phase.W)
    options = ["--lab", f"--reports={reports}", f"--scenario={scenario}"]

    suite("health", "H13", *options, is_command=True)
    suite(*options, "--gate=B.1")
    result = suite(*options, "--gate=B.1")
    assert f"Do not start RKE2 on {FIRST}" in result.text
    assert "systemctl start" not in result.text

    suite(*options, "--gate=0.1")
    assert "systemctl start" in suite(*options, "--gate=B.1").text


def test_a_restart_points_to_maintenance_outside_a_bring_up_and_a_roll(lab):
    printed = advise(lab, [RESTART], SECOND)
    assert printed[0] == RESTART
    assert "`maintenance before restart`" in printed[1]
    assert advise(lab, printed, SECOND) == printed
    lab.create_roll(RollKind.RESTART)
    for occasion in (BRING_UP, Occasion(roll=lab.roll)):
        assert advise(lab, [RESTART], SECOND, occasion) == (RESTART,)


@pytest.mark.parametrize(
    ("question", "kind", "accepted"),
    [
        (Question.SAME_VERSION, RollKind.UPGRADE, {}),
        (Question.PREREQUISITES, RollKind.RESTART, {f"next.prerequisites={SECOND}": "known"}),
        (Question.PREREQUISITES, RollKind.RESTART, {f"before.prerequisites={SECOND}": "known"}),
        (Question.PORTS, RollKind.RESTART, {f"next.rejoin={FIRST}": "known"}),
        (Question.PORTS, RollKind.RESTART, {f"before.rejoin={FIRST}": "known"}),
    ],
)
def test_what_a_roll_has_decided_for_its_node_is_not_asked_again(lab, question, kind, accepted):
    lab.apply(*OBSTACLES[question][0])
    lab.open_roll(kind, gates=(), accepted=accepted)
    assert RESTART not in advise(lab, [RESTART], SECOND, Occasion(roll=lab.roll))
    lab.record(EventType.RESERVED, SECOND)
    assert advise(lab, [RESTART], SECOND, Occasion(roll=lab.roll)) == (RESTART,)


@pytest.mark.parametrize(("port", "is_withheld"), [(2380, True), (10250, False)])
def test_a_port_of_etcd_that_closes_after_the_reservation_counts(lab, port, is_withheld):
    lab.open_roll(RollKind.RESTART, gates=())
    lab.record(EventType.RESERVED, SECOND)
    lab.apply(fault("port-closed", node=FIRST, port=port))
    printed = advise(lab, [RESTART], SECOND, Occasion(roll=lab.roll))
    assert (RESTART not in printed) is is_withheld


@pytest.mark.parametrize(("server", "has_warning"), [(FIRST, True), (SECOND, False)])
def test_a_first_server_without_a_database_and_with_invalid_settings_gets_a_warning(
    lab, server, has_warning
):
    lab.apply(*stop(server), remove_database(server), configure(server, "tls-san: [a"))
    printed = advise(lab, [CORRECTION, START], server)
    assert ("founds a new cluster" in printed[0]) is has_warning
    assert printed[-2:] == (CORRECTION, START)


@pytest.mark.parametrize(("server", "is_refused"), [(FIRST, True), (SECOND, False)])
def test_a_roll_does_not_resume_a_server_that_would_found_a_cluster(lab, server, is_refused):
    lab.apply(*stop(server), remove_database(server))
    lab.create_roll(RollKind.RESTART)
    roll = lab.build_context(node=server, resume=True)
    findings = roll.evaluate(measure_for_roll(roll, Question.REJOIN))
    assert any("founds a new cluster" in finding for finding in findings) is is_refused


def test_advice_that_touches_no_server_sends_no_request(lab, monkeypatch):
    monkeypatch.setattr(lab.client, "send", pytest.fail)
    warning = Finding("odd", where=SECOND, level=Level.WARN, fix=[CORRECTION, Fix("Do it.")])
    assert filter_findings([warning], create_context(lab)) == [warning]
