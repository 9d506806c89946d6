"""A card withholds a start or a stop that a second fault makes harmful, and leaves a way on."""

# The fixture `lab` is imported.
# ruff: noqa: F811

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Urgency
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.clusters import MAY_DROP_MEMBER, EtcdClusters
from rke2_acceptance.components.etcd.start_hazards import ServerStarts
from rke2_acceptance.operations.diagnosis import stop_obstacles
from rke2_acceptance.operations.diagnosis.occasion import Occasion
from rke2_acceptance.operations.diagnosis.repair_filter import filter_findings
from rke2_acceptance.operations.disruption import assessment
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.operations.health.checks.resources import Resources
from rke2_acceptance.operations.health.registry import WITH_HEALTH, list_failures_before_stop
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.operations.diagnosis.test_server_rules import (
    AGENT,
    BRING_UP,
    CORRECTION,
    FIRST,
    OBSTACLES,
    ONLY_FIRST,
    RESTART,
    SECOND,
    START,
    START_SERVERS,
    THIRD,
    advise,
    configure,
    create_context,
    lab,  # noqa: F401
    remove_database,
    shared_lab,  # noqa: F401
    stop,
)
from selftests.operations.health.harness import fault, merge, reply

pytestmark = pytest.mark.thorough

SERVERS = (FIRST, SECOND, THIRD)
ALL_STOPPED = [change for name in SERVERS for change in stop(name)]
SET_SERVER = configure(FIRST, "server: https://10.72.0.23:9345")
DEFRAGMENT = Fix("Defragment etcd.", Effect.CHANGES_ETCD_ITSELF)
REJOIN = Fix("Move the database aside.", Effect.DELETES, requires=MAY_DROP_MEMBER)
DELETE_POD = Fix("Delete the pod.", Effect.STOPS, Effect.REPLACES_PODS)
RELOAD = Fix("Reload keepalived.", Effect.STOPS, Effect.STOPS_KEEPALIVED)
POD_RULE = {
    "apiGroups": [""],
    "apiVersions": ["v1"],
    "operations": ["CREATE"],
    "resources": ["pods"],
}


def add_dead_webhook(**fields):
    """Return a webhook for new pods, whose Service does not exist."""
    webhook = {
        "name": "pods.mesh.example",
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": "default", "name": "hook"}},
        "rules": [POD_RULE],
    }
    return merge("MutatingWebhookConfiguration", {"webhooks": [webhook | fields]}, name="mesh")


def exclude_namespace(name):
    expression = {"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": [name]}
    return {"namespaceSelector": {"matchExpressions": [expression]}}


def add_file(node, name):
    return fault("file-on-host", host=node, path=f"/var/lib/rancher/rke2/server/db/{name}")


def reset(node):
    return add_file(node, "reset-flag")


def install(node, version):
    return fault("rke2-version", node=node, version=f"{version}+rke2r1")


def change(lab, *changes):
    lab.apply(*changes)
    lab.client.clear_cache()


def fail(error):
    def raise_error(*_, **__):
        raise error("injected")

    return raise_error


@pytest.mark.parametrize(
    ("changes", "server", "words"),
    [
        ([*stop(FIRST), reset(FIRST)], FIRST, f"reset-flag), but etcd runs on {SECOND}, {THIRD}"),
        ([*ALL_STOPPED, reset(FIRST)], SECOND, f"{FIRST} has been reset"),
        ([*ALL_STOPPED, reset(FIRST), reset(THIRD)], FIRST, f"and so has {THIRD}"),
        ([*ALL_STOPPED, add_file(FIRST, "etcd/tombstone")], FIRST, "tombstone and no `server`"),
        ([*stop(SECOND), install(SECOND, "v1.34.1")], SECOND, "binary on disk is v1.34.1"),
    ],
)
def test_a_start_that_could_change_the_data_is_withheld(lab, changes, server, words):
    lab.apply(*changes)
    printed = advise(lab, [START], server)
    assert printed[0].startswith(f"Do not start RKE2 on {server}: ")
    assert words in printed[0]
    assert START not in printed
    assert START_SERVERS not in advise(lab, [START_SERVERS], "etcd")


@pytest.mark.parametrize(
    ("changes", "server", "caution"),
    [
        ([*ALL_STOPPED, reset(FIRST)], FIRST, "it has been reset"),
        ([*ALL_STOPPED, add_file(FIRST, "etcd/tombstone"), SET_SERVER], FIRST, "tombstone"),
        ([*ALL_STOPPED, remove_database(SECOND)], SECOND, "it has no etcd database"),
        ([*stop(FIRST), fault("config-missing", node=FIRST)], FIRST, "config.yaml does not exist"),
        ([*stop(SECOND), install(SECOND, "v1.35.1")], SECOND, ""),
        ([*stop(SECOND), reset(FIRST)], SECOND, ""),
        ([*stop(SECOND), *stop(THIRD), configure(SECOND, "token: another")], SECOND, ""),
    ],
)
def test_a_start_that_can_at_worst_fail_is_printed(lab, changes, server, caution):
    lab.apply(*changes)
    printed = advise(lab, [START], server)
    assert printed[-1] == START
    assert len(printed) == 1 + bool(caution)
    assert caution in printed[0]
    assert advise(lab, printed, server) == printed


def test_either_side_of_a_reset_can_be_kept(lab):
    lab.apply(*ALL_STOPPED, reset(FIRST))
    assert advise(lab, [START_SERVERS], "etcd")[-1] == f"Start RKE2 only on {FIRST}."
    change(lab, remove_database(FIRST), SET_SERVER)
    assert advise(lab, [START_SERVERS], "etcd")[-1] == START_SERVERS


def test_a_server_that_does_not_answer_is_not_started_beside_a_reset_one(lab):
    lab.apply(fault("node-dead", node=FIRST), *stop(SECOND), *stop(THIRD), reset(SECOND))
    printed = advise(lab, [START_SERVERS], "etcd")
    assert printed[0].startswith(f"Do not start RKE2 on {FIRST}: {SECOND} has been reset")
    assert printed[-1] == f"Start RKE2 only on {SECOND}."
    change(lab, remove_database(SECOND))
    assert advise(lab, [START_SERVERS], "etcd")[-1] == START_SERVERS


def test_a_database_is_not_called_missing_if_its_directory_was_not_examined(lab):
    lab.apply(*stop(SECOND), remove_database(SECOND), configure(SECOND, "data-dir: /srv/my data"))
    assert list(advise(lab, [START], SECOND)) == [START]


def test_a_running_server_that_was_reset_is_not_restarted(lab):
    lab.apply(reset(FIRST))
    assert advise(lab, [RESTART], FIRST)[0].startswith(f"Do not restart RKE2 on {FIRST}: it has")


def test_an_unlisted_member_without_a_leader_is_a_second_side_of_a_minority(lab):
    lab.apply(fault("etcd-member-missing", node=SECOND), *stop(THIRD))
    clusters = create_context(lab).query(EtcdClusters).running()
    assert [[server.name for server in side.servers] for side in clusters] == [[SECOND], [FIRST]]


def test_an_agent_that_serves_is_questioned(lab):
    path = "/etc/rancher/rke2/config.yaml.d/50-local.yaml"
    lab.apply(fault("file-on-host", host=AGENT, path=path, mode="0600", text="node-label: [a\n"))
    assert "not valid YAML" in advise(lab, [RESTART], AGENT)[0]
    assert RESTART in advise(lab, [CORRECTION, RESTART], AGENT, WITH_HEALTH)
    change(lab, fault("node-ready", node=AGENT, status="False"))
    assert advise(lab, [RESTART], AGENT) == (RESTART,)


def test_an_agent_needs_one_supervisor(lab):
    lab.apply(*(fault("supervisor-down", node=name) for name in (FIRST, SECOND)))
    assert advise(lab, [RESTART], AGENT) == (RESTART,)
    change(lab, fault("supervisor-down", node=THIRD))
    assert "no server's supervisor answers" in advise(lab, [RESTART], AGENT)[0]


@pytest.mark.parametrize(
    ("fault_there", "node", "check"),
    [
        (fault("disk-full", host=SECOND), SECOND, "H11"),
        (fault("disk-full", host=THIRD), SECOND, "H11"),
        (fault("disk-full", host=AGENT), AGENT, "H11"),
        (fault("disk-full", host=AGENT), SECOND, ""),
        (fault("disk-full", host=THIRD), AGENT, ""),
        (fault("clock-skew", host=SECOND, seconds=4000), SECOND, "H12"),
        (fault("clock-skew", host=SECOND, seconds=3000), SECOND, ""),
        (fault("encryption", node=FIRST, stage="reencrypt_active"), SECOND, "H29"),
        (
            fault("encryption", node=FIRST, stage="reencrypt_finished", hash_matches=False),
            SECOND,
            "",
        ),
        (fault("certificates-end", node=THIRD, days=-1), SECOND, ""),
    ],
)
def test_a_stop_waits_only_for_an_urgent_and_harmless_repair(lab, fault_there, node, check):
    lab.apply(fault_there)
    printed = advise(lab, [RESTART], node, WITH_HEALTH)
    assert (RESTART not in printed) is bool(check)
    if check:
        assert f"`rke2-acceptance health {check}`" in printed[1]
        assert "waiver" in printed[1]


@pytest.mark.parametrize(
    ("fault_there", "step", "waits"),
    [
        (fault("disk-full", host=THIRD), REJOIN, True),
        (fault("disk-full", host=THIRD), DEFRAGMENT, True),
        (fault("disk-full", host=AGENT), REJOIN, False),
        (fault("encryption", node=FIRST, stage="reencrypt_active"), REJOIN, False),
    ],
)
def test_a_change_of_etcd_waits_for_the_hosts_of_the_servers(lab, fault_there, step, waits):
    lab.apply(*stop(SECOND), fault_there)
    printed = advise(lab, [step], SECOND, WITH_HEALTH)
    assert (step not in printed) is waits
    assert ("`rke2-acceptance health H11`" in " ".join(printed)) is waits


def test_a_server_does_not_join_while_etcd_is_full(lab):
    lab.apply(*stop(SECOND), fault("etcd-alarm", alarm="NOSPACE"))
    assert advise(lab, [REJOIN], SECOND)[0].startswith("Do not let this server join again yet")
    assert advise(lab, [DEFRAGMENT], SECOND) == (DEFRAGMENT,)


def test_the_repair_of_an_outage_of_etcd_does_not_wait(lab):
    lab.apply(fault("disk-full", host=THIRD))
    full = Finding("is full", where="etcd", urgency=Urgency.CLUSTER_DOWN, fix=[DEFRAGMENT])
    assert filter_findings([full], create_context(lab), occasion=WITH_HEALTH) == [full]


@pytest.mark.parametrize(
    ("fields", "waits"),
    [
        ({}, True),
        ({"rules": [POD_RULE | {"operations": ["*"], "resources": ["*"]}]}, True),
        (exclude_namespace("mesh"), True),
        (exclude_namespace("kube-system"), False),
        ({"failurePolicy": "Ignore"}, False),
        ({"rules": [POD_RULE | {"resources": ["services"]}]}, False),
        ({"rules": [POD_RULE | {"operations": ["UPDATE"]}]}, False),
        ({"objectSelector": {"matchLabels": {"mesh": "on"}}}, False),
        ({"matchConditions": [{"name": "never", "expression": "false"}]}, False),
    ],
)
def test_a_pod_is_not_deleted_while_a_webhook_would_refuse_the_next_one(lab, fields, waits):
    lab.apply(add_dead_webhook(**fields))
    printed = advise(lab, [DELETE_POD], AGENT, WITH_HEALTH)
    assert (DELETE_POD not in printed) is waits
    assert ("failurePolicy to Ignore" in " ".join(printed)) is waits


def test_keepalived_is_left_alone_only_on_the_last_holder_of_the_vip(lab):
    lab.apply(fault("keepalived-stopped", node=SECOND))
    assert advise(lab, [RELOAD], FIRST) == (RELOAD,)
    change(lab, fault("keepalived-stopped", node=THIRD))
    warning, way_on = advise(lab, [RELOAD], FIRST)
    assert warning.startswith(f"Leave keepalived on {FIRST} alone")
    assert "on another server" in way_on
    assert advise(lab, [RELOAD], SECOND) == (RELOAD,)
    change(lab, fault("vip-nowhere"))
    assert advise(lab, [RELOAD], FIRST) == (RELOAD,)


def test_a_host_that_is_down_is_no_standby(lab):
    lab.apply(fault("host-down", host=SECOND))
    assert advise(lab, [RELOAD], FIRST) == (RELOAD,)
    change(lab, fault("keepalived-stopped", node=THIRD))
    assert advise(lab, [RELOAD], FIRST)[0].startswith(f"Leave keepalived on {FIRST} alone")


def test_a_standby_that_only_cannot_be_read_still_counts(lab):
    unreadable = reply(SECOND, "systemctl show", rc=1, stderr="Failed to connect to bus\n")
    lab.apply(unreadable, fault("keepalived-stopped", node=THIRD))
    assert advise(lab, [RELOAD], FIRST) == (RELOAD,)


def test_the_first_server_of_a_bring_up_needs_no_standby(lab):
    for name in (SECOND, THIRD):
        lab.apply(fault("keepalived-stopped", node=name), remove_database(name))
    lab.apply(*ONLY_FIRST)
    assert advise(lab, [RELOAD], FIRST, BRING_UP) == (RELOAD,)


def test_health_is_not_asked_again_about_the_node_of_a_roll(lab):
    lab.open_roll(RollKind.RESTART, gates=())
    lab.record(EventType.RESERVED, SECOND)
    lab.apply(fault("disk-full", host=SECOND))
    occasion = Occasion(roll=lab.roll, list_failures=list_failures_before_stop)
    assert advise(lab, [RESTART], SECOND, occasion) == (RESTART,)


def test_servers_whose_certificates_have_all_expired_are_restarted(lab):
    for name in SERVERS:
        lab.apply(fault("certificates-end", node=name, days=-1), fault("api-refused", node=name))
    lab.apply(fault("vip-nowhere"))
    for name in (*SERVERS, AGENT):
        assert RESTART in advise(lab, [RESTART], name, WITH_HEALTH)


@pytest.mark.parametrize("error", [ParseError, InconclusiveError])
def test_an_error_in_one_question_keeps_the_obstacle_of_another(lab, monkeypatch, error):
    changes, words = OBSTACLES[Question.REJOIN]
    lab.apply(*changes)
    for question in set(stop_obstacles.QUESTIONS) - {Question.REJOIN}:
        with monkeypatch.context() as patch:
            patch.setitem(assessment._CHECKS, question, fail(error))
            assert words in advise(lab, [RESTART], SECOND)[0], question


def test_errors_in_all_questions_keep_a_failure_of_health(lab, monkeypatch):
    lab.apply(fault("disk-full", host=SECOND))
    monkeypatch.setattr(stop_obstacles, "measure", fail(ParseError))
    monkeypatch.setattr(Resources, "memory_available_percent", fail(ParseError))
    assert "100 % full" in advise(lab, [RESTART], SECOND, WITH_HEALTH)[0]


@pytest.mark.parametrize("error", [ParseError, InconclusiveError])
def test_an_error_in_one_question_keeps_the_hazard_of_another(lab, monkeypatch, error):
    lab.apply(*stop(FIRST), reset(FIRST), configure(FIRST, "cluster-reset: true"))
    list_questions = ServerStarts.list_questions
    starts = create_context(lab).query(ServerStarts)
    for index in range(len(starts.list_questions(lab.cluster.node(FIRST), is_running=False))):

        def break_one(*arguments, index=index, **options):
            questions = list_questions(*arguments, **options)
            questions[index] = fail(error)
            return questions

        monkeypatch.setattr(ServerStarts, "list_questions", break_one)
        assert advise(lab, [START], FIRST)[0].startswith(f"Do not start RKE2 on {FIRST}"), index


def test_the_restarts_of_several_agents_share_their_round_trips(lab, monkeypatch):
    def count_round_trips(agents):
        rounds = []
        lab.client.clear_cache()
        with monkeypatch.context() as patch:
            for name in ("send", "prefetch"):

                def count(requests, send=getattr(lab.client, name)):  # noqa: B008
                    rounds.append(not all(map(lab.client.get_cached, requests)))
                    return send(requests)

                patch.setattr(lab.client, name, count)
            findings = [Finding("broken", where=agent.name, fix=[RESTART]) for agent in agents]
            assert filter_findings(findings, create_context(lab), occasion=WITH_HEALTH) == findings
        return sum(rounds)

    agents = lab.cluster.workers
    assert agents[1:]
    # The start guard of a restore is read for each finding.
    assert count_round_trips(agents) <= count_round_trips(agents[:1]) + len(agents)
