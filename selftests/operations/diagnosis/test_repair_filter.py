"""One filter decides which repairs are printed, from their declarations and not their wording."""

import re
from dataclasses import replace
from itertools import product
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.finding_catalog import list_repair_steps
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Fix,
    Level,
    format_findings,
    reword,
)
from rke2_acceptance.cluster.queries.known_causes import load_known_lines
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.common.findings.catalog import load_catalog
from rke2_acceptance.common.findings.repairs import (
    END_THE_SPLIT,
    Edit,
    Effect,
    Precondition,
    describe_conditions,
)
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.etcd.etcd import build_split_finding
from rke2_acceptance.components.nodes.restore_guard import FOLLOW_THE_RESTORE
from rke2_acceptance.drills.advice import adapt_advice
from rke2_acceptance.operations.diagnosis import survey
from rke2_acceptance.operations.diagnosis.commands import adapt_commands
from rke2_acceptance.operations.diagnosis.repair_filter import filter_findings
from rke2_acceptance.operations.diagnosis.step_rules import Situation, filter_repair
from rke2_acceptance.operations.disruption.acceptances import offer_acceptance
from rke2_acceptance.operations.health.checks import quorum
from rke2_acceptance.records.applylog.explanations import join_restart
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.session.gate_advice import filter_gate_advice
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.rolls.health import _report
from selftests.operations.health.harness import load_example

CLUSTER = load_example("load-balancer")
SERVERS = [node.name for node in CLUSTER.etcd_nodes]
AGENT = CLUSTER.workers[0].name
SPARE = Precondition.ETCD_CAN_SPARE_NODE
SAFE = Situation(measured=set(Precondition), endangered_mounts=())
RESTORING = replace(SAFE, is_restore_open=True)
WITHOUT_QUORUM = replace(SAFE, measured=set(Precondition) - {SPARE})
DISRUPTIVE = [effect for effect in Effect if effect is not Effect.HARMLESS]
FREE_SPACE = Fix("Free some space.", Effect.HARMLESS)
RESTART = Fix("Restart RKE2.", Effect.STOPS_NODE)
REPAIRS = {
    **{name: cause.list_steps() for name, cause in load_known_lines().causes.items()},
    **{code: (Fix(entry.repair, *entry.effects),) for code, entry in load_catalog().items()},
}


def list_printed(steps, situation):
    """Return for each step whether it is printed."""
    printed = filter_repair(steps, situation)
    return [step in printed for step in steps]


def test_firewalld_is_not_stopped_during_a_restore():
    steps = load_known_lines().causes["firewalld"].list_steps()
    assert list_printed(steps, Situation(is_restore_open=True)) == [False]


@pytest.mark.parametrize("effect", DISRUPTIVE)
def test_an_open_restore_withholds_every_disruptive_effect(effect):
    for step in (Fix("Do it.", effect), Fix("Do it.", effect, Effect.HARMLESS)):
        assert filter_repair([step], SAFE) == (step,)
        assert filter_repair([step], RESTORING) == (FOLLOW_THE_RESTORE,)
        assert list_printed([step], replace(RESTORING, is_about_tenant=True)) == [False]


@pytest.mark.parametrize("step", ["Do this.", Fix("Do that.")])
def test_an_open_restore_withholds_an_undeclared_repair_of_the_platform(step):
    assert filter_repair([step], Situation()) == (step,)
    assert filter_repair([step], RESTORING) == (FOLLOW_THE_RESTORE,)
    assert filter_repair([step], replace(RESTORING, is_about_tenant=True)) == (step,)


def test_only_harmless_steps_follow_one_that_is_withheld():
    stop = Fix("Stop it.", Effect.STOPS)
    start = Fix("Start it.", Effect.STARTS)
    steps = [stop, RESTART, start, FREE_SPACE, RESTART]
    first, notice, last = filter_repair(steps, WITHOUT_QUORUM)
    assert (first, last) == (stop, FREE_SPACE)
    assert "could not be confirmed that etcd can do without this node" in notice
    assert filter_repair(steps, RESTORING) == (FOLLOW_THE_RESTORE, FREE_SPACE)


@pytest.mark.parametrize("effect", Effect)
def test_only_a_step_that_stops_the_node_needs_spare_quorum(effect):
    stops_node = effect in {
        Effect.STOPS_NODE,
        Effect.APPLIES_ROLE,
        Effect.CONTINUES_ROLLOUT,
        Effect.RUNS_KILLALL,
    }
    assert list_printed([Fix("Do it.", effect)], WITHOUT_QUORUM) == [not stops_node]


@pytest.mark.parametrize("missing", Precondition)
def test_each_missing_precondition_withholds_a_step(missing):
    step = Fix("Do it.", Effect.HARMLESS, requires=Precondition, otherwise="Wait.")
    (notice,) = filter_repair([step], replace(SAFE, measured=set(Precondition) - {missing}))
    assert notice.endswith(". Wait.")
    assert " and that " not in notice
    assert filter_repair([step], SAFE) == (step,)


def test_the_notice_names_what_is_missing_and_what_to_do():
    requires = [Precondition.NODE_IS_DOWN, Precondition.MEMBER_IS_DOWN]
    (notice,) = filter_repair([Fix("Do it.", Effect.STOPS_NODE, requires=requires)], Situation())
    assert "out of service and that this server's etcd is down. Find out why" in notice
    assert "Repair the other etcd servers first" in filter_repair([RESTART], Situation())[0]


@pytest.mark.parametrize(
    ("mounts", "words"),
    [(("/var/lib/rancher/rke2",), "First replace it"), (Unknown("no answer"), "First correct")],
)
def test_killall_is_withheld_unless_it_is_known_to_delete_nothing(mounts, words):
    situation = replace(SAFE, endangered_mounts=mounts)
    killall = Fix("End the containers.", Effect.RUNS_KILLALL)
    assert words in filter_repair([killall], situation)[1]
    assert list_printed([killall], Situation(measured={SPARE})) == [False]
    assert filter_repair([RESTART], situation) == (RESTART,)


def test_rewording_every_repair_changes_no_decision():
    situations = [SAFE, RESTORING, WITHOUT_QUORUM, Situation(), Situation(measured={SPARE})]
    wordings = ["Smile.", "Stop it, run rke2-killall.sh, delete its data, reboot and start it."]
    for steps, situation, wording in product(REPAIRS.values(), situations, wordings):
        reworded = [reword(step, f"{index} {wording}") for index, step in enumerate(steps)]
        assert list_printed(reworded, situation) == list_printed(steps, situation), steps


def test_every_repair_of_the_catalogues_declares_its_effects():
    undeclared = [name for name, steps in REPAIRS.items() if not all(s.effects for s in steps)]
    assert undeclared == []


@pytest.mark.parametrize(
    ("words", "situation"),
    [
        (r"(^|[.,] |and |then )(re)?(start|stop|boot|bring back|compact|defragment)\b", RESTORING),
        (r"\b(restart (rke2|them|one server)|reboot it)\b", WITHOUT_QUORUM),
        ("killall", replace(SAFE, endangered_mounts=("/var/lib/rancher",))),
    ],
)
def test_the_declarations_of_the_catalogues_fit_their_wording(words, situation):
    suspicious = []
    for name, steps in REPAIRS.items():
        printed = " ".join(step for step in filter_repair(steps, situation) if step in steps)
        advised = re.sub(r"(do not|start and stop nothing|stop no other)[^.]*", "", printed.lower())
        if re.search(words, advised):
            suspicious.append(name)
    assert suspicious == []


@pytest.mark.parametrize("name", ["H11.disk", "H11.inodes", "H12.skew", "disk-full"])
def test_a_repair_that_a_restore_needs_is_printed(name):
    assert filter_repair(REPAIRS[name], RESTORING) == REPAIRS[name]


def test_explain_states_the_conditions_that_it_cannot_measure():
    assert describe_conditions({Effect.HARMLESS}) == ""
    assert describe_conditions(()) == describe_conditions({Effect.STOPS}) == "No restore is open."
    assert "keeps its quorum" in describe_conditions({Effect.STOPS_NODE})


def test_the_way_to_the_cluster_can_be_repaired_during_a_restore():
    finding = TransportError("no key", hint=Fix("run `ssh-add`")).finding
    assert filter_repair(finding.fix, RESTORING) == ("run `ssh-add`",)


def test_an_undeclared_step_inherits_only_the_disruptive_effects_of_its_code():
    def list_effects(code):
        finding = Finding("broken", code=code, fix=("Do it.", FREE_SPACE))
        return [step.effects for step in list_repair_steps(finding)]

    assert list_effects("H1.expiry") == [{Effect.STOPS_NODE}, {Effect.HARMLESS}]
    assert list_effects("H11.disk") == [set(), {Effect.HARMLESS}]


@pytest.mark.parametrize("diagnose", [(), ("Read the log.",)])
@pytest.mark.parametrize(
    "derive",
    [
        lambda finding: Finding("other", hint=finding.hint),
        lambda finding: finding.copy_with(hint=adapt_advice(CLUSTER, finding.hint)),
        lambda finding: adapt_commands(finding, CLUSTER),
        lambda finding: offer_acceptance(finding, "next.api", "roll"),
        lambda finding: _report([finding])[0],
    ],
    ids=["copied", "paths", "commands", "acceptance", "roll"],
)
def test_a_derived_finding_keeps_the_effects_of_its_repair(diagnose, derive):
    finding = Finding("broken", code="H11.disk", diagnose=diagnose, fix=(FREE_SPACE, RESTART))
    derived = derive(finding)
    assert derived.diagnose == diagnose
    assert RESTART in filter_repair(derived.fix, SAFE)
    assert RESTART not in filter_repair(derived.fix, WITHOUT_QUORUM)


def test_a_joined_repair_is_not_harmless_if_a_step_is_undeclared():
    hint = Finding("broken", fix=(FREE_SPACE, "Do it.")).hint
    assert filter_repair([hint], RESTORING) == (FOLLOW_THE_RESTORE,)


def test_a_restart_shares_the_line_of_its_correction():
    steps = ["Then restart a.", "Correct b.", "Then restart b.", "on c: true", "Then restart c."]
    steps[::2] = [Fix(step, Effect.STOPS_NODE) for step in steps[::2]]
    assert join_restart(steps) == (steps[0], "Correct b. Then restart b.", *steps[3:])


@pytest.fixture
def world(monkeypatch):
    """Replace the queries of the filter by facts that a test sets. None of them is cached."""
    facts = SimpleNamespace(guarded=set(), needed=set(), clusters=["only"], lookups=0)

    def send(ctx):
        facts.lookups += 1
        ctx.client.send(["a request"])

    def is_any_guarded(guards, nodes):
        send(guards)
        return any(node.name in facts.guarded for node in nodes)

    def query_etcd_state(ctx, node):
        send(ctx)
        yield []
        return SimpleNamespace(can_spare_node=node.name not in facts.needed)

    monkeypatch.setattr(survey.RestoreGuards, "is_any_guarded", is_any_guarded)
    monkeypatch.setattr(survey, "query_etcd_state", query_etcd_state)
    monkeypatch.setattr(survey.EtcdClusters, "running", lambda _: facts.clusters)
    # `test_server_rules.py` tries these rules on the lab.
    monkeypatch.setattr(survey.ServerRules, "list_hazards", lambda *_, **__: [])
    monkeypatch.setattr(survey.ServerRules, "apply", lambda _, steps, *__: steps)
    facts.client = SimpleNamespace(get_cached=lambda _: None, send=lambda _: {})
    return facts


def advise(world, finding, cluster=CLUSTER, **options):
    """Return the lines of advice that are printed for a finding."""
    (filtered,) = filter_findings(
        [finding], Context(cluster, world.client, "", None, {}), **options
    )
    return (*filtered.diagnose, *list_repair_steps(filtered))


@pytest.mark.parametrize(
    ("advice", "expected"),
    [
        ({"hint": "restart it"}, (FOLLOW_THE_RESTORE,)),
        ({"hint": Fix("restart it")}, (FOLLOW_THE_RESTORE,)),
        ({"hint": Diagnose("read it")}, ("read it",)),
        ({"diagnose": ["read it"], "fix": [RESTART]}, ("read it", FOLLOW_THE_RESTORE)),
        ({"diagnose": ["read it"], "code": "H7.nospace"}, ("read it", FOLLOW_THE_RESTORE)),
        ({"hint": FREE_SPACE}, (FREE_SPACE,)),
        ({"hint": Fix("scale it"), "namespace": "shop"}, ("scale it",)),
        ({"hint": Fix("scale it"), "namespace": "kube-system"}, (FOLLOW_THE_RESTORE,)),
        ({"hint": RESTART, "level": Level.WARN}, (FOLLOW_THE_RESTORE,)),
    ],
)
def test_no_form_of_advice_escapes_an_open_restore(world, advice, expected):
    finding = Finding("broken", where=AGENT, **advice)
    assert FOLLOW_THE_RESTORE not in advise(world, finding)
    world.guarded = {SERVERS[1]}
    assert advise(world, finding) == expected


def test_a_namespace_that_the_inventory_lists_is_no_tenant(world):
    world.guarded = {SERVERS[0]}
    finding = Finding("broken", hint=Fix("scale it"), namespace="shop")
    cluster = replace(CLUSTER, platform_namespaces=("sh*",))
    assert advise(world, finding, cluster) == (FOLLOW_THE_RESTORE,)


def test_the_guard_of_an_agent_affects_only_its_own_repairs(world):
    world.guarded = {AGENT}
    assert advise(world, Finding("broken", where=AGENT, hint=RESTART)) == (FOLLOW_THE_RESTORE,)
    assert advise(world, Finding("broken", where=SERVERS[0], hint=RESTART)) == (RESTART,)


@pytest.mark.parametrize(
    ("where", "is_printed"),
    [
        (SERVERS[0], False),
        (SERVERS[1], True),
        (AGENT, True),
        (f"{SERVERS[1]}, {SERVERS[0]}", False),
        ("cluster", False),
    ],
)
def test_a_server_that_etcd_needs_is_not_to_be_restarted(world, where, is_printed):
    finding = Finding("broken", where=where, hint=RESTART)
    assert advise(world, finding) == (RESTART,)
    world.needed = {SERVERS[0], AGENT}
    assert (RESTART in advise(world, finding)) is is_printed


@pytest.mark.parametrize(
    ("advice", "is_withheld"),
    [
        ({"hint": Fix("Start it.", Effect.STARTS)}, True),
        ({"hint": Fix("Do it.")}, True),
        ({"code": "H7.nospace"}, True),
        ({"hint": FREE_SPACE}, False),
        ({"hint": Fix("Scale it."), "namespace": "shop"}, False),
    ],
)
def test_nothing_is_changed_while_etcd_is_split(world, advice, is_withheld):
    finding = Finding("broken", where=AGENT, **advice)
    assert END_THE_SPLIT not in advise(world, finding)
    world.clusters = ["one", "another"]
    assert (advise(world, finding) == (END_THE_SPLIT,)) is is_withheld


def test_a_split_leaves_the_pointer_to_a_restore(world):
    steps = (Fix("Start the others."), quorum._KEEP_DATA_OR_RESTORE)
    finding = Finding("no quorum", code="H10.quorum", where="etcd", fix=steps)
    world.clusters = ["one", "another"]
    assert advise(world, finding) == (END_THE_SPLIT, steps[1])
    world.guarded = {SERVERS[0]}
    assert advise(world, finding) == (FOLLOW_THE_RESTORE,)


def test_no_setting_is_corrected_while_etcd_is_split():
    step = Fix("Set it.", Effect.HARMLESS, edits=Edit.SETTING)
    assert filter_repair([step], replace(SAFE, is_etcd_split=True)) == (END_THE_SPLIT,)


def test_an_open_restore_outranks_the_card_of_a_split(world):
    world.guarded = {SERVERS[0]}
    assert advise(world, build_split_finding(2))[-1] == FOLLOW_THE_RESTORE


def test_quorum_that_cannot_be_measured_is_not_spare(world):
    finding = Finding("broken", where=SERVERS[0], hint=RESTART)
    assert RESTART not in advise(world, finding, may_send=False)


def test_the_preconditions_of_the_caller_count(world):
    step = Fix("Do it.", Effect.HARMLESS, requires=[Precondition.NODE_IS_DOWN])
    finding = Finding("broken", hint=step)
    assert step not in advise(world, finding)
    assert step in advise(world, finding, measured={Precondition.NODE_IS_DOWN})


def test_the_filter_sends_no_more_than_it_needs(world):
    world.client.send = pytest.fail
    advise(world, Finding("broken", hint=FREE_SPACE))
    assert world.lookups == 0
    warning = Finding("odd", fix=["Do it.", FREE_SPACE], level=Level.WARN)
    filter_findings([warning] * 3, Context(CLUSTER, world.client, "", None, {}))
    assert world.lookups == 1


@pytest.mark.parametrize(
    ("count", "not_ready", "without_pod", "is_printed"),
    [
        (3, (), (), True),
        (3, (0,), (0,), True),
        (3, (1,), (), False),
        (3, (), (2,), False),
        (2, (), (), False),
        (1, (), (), True),
    ],
)
def test_without_ssh_the_pods_of_etcd_show_the_quorum(
    world, monkeypatch, *, count, not_ready, without_pod, is_printed
):
    class Pod(str):  # noqa: SLOT000
        @property
        def ready(self):
            return not any(self.endswith(SERVERS[index]) for index in without_pod)

    nodes = {name: SimpleNamespace(is_ready=i not in not_ready) for i, name in enumerate(SERVERS)}
    pods = [Pod(f"kube-system/etcd-{name}") for name in SERVERS]
    monkeypatch.setattr(survey, "get_nodes", lambda _: nodes)
    monkeypatch.setattr(survey, "get_pods", lambda _: pods)
    servers = CLUSTER.etcd_nodes[:count]
    cluster = SimpleNamespace(
        is_api_only=True, nodes=servers, etcd_nodes=servers, platform_namespaces=None
    )
    finding = Finding("broken", where=SERVERS[0], hint=RESTART)
    assert (RESTART in advise(world, finding, cluster)) is is_printed


@pytest.mark.parametrize(
    ("changes", "is_withheld"),
    [
        ({}, True),
        ({"phase": "roll", "has_api": False}, True),
        ({"has_api": False}, False),
        ({"error": InconclusiveError}, False),
        ({"drill": True}, False),
        ({"id": "restore.next"}, False),
        ({"has_cleanup_stop": True}, False),
        ({"facts": {"results": []}}, False),
    ],
)
def test_the_advice_of_a_gate_is_filtered(world, monkeypatch, changes, is_withheld):
    monkeypatch.setattr("rke2_acceptance.session.gate_advice.PathLookupClient", lambda _, c: c)
    world.guarded = {SERVERS[0]}
    defaults = {"id": "E.1", "phase": "e", "drill": False, "has_api": True, "facts": {}}
    defaults["has_cleanup_stop"] = False
    case = SimpleNamespace(**defaults | {"error": CheckFailedError} | changes)
    rules = SimpleNamespace(
        has_api_access=lambda _: case.has_api, is_node_due=lambda *_, **__: True
    )
    graph = SimpleNamespace(steps=["e"], rules=rules)
    ledger = SimpleNamespace(read=LogState)
    run = SimpleNamespace(cluster=CLUSTER, client=world.client, graph=graph, ledger=ledger)
    error = case.error(format_findings([Finding("down", hint=Fix("start it"))], "STOP", "for 5 s"))
    case.is_user_code = False
    case.is_declared = False
    attempt = GateAttempt(case, None, case.id, None, facts=case.facts)
    filter_gate_advice(run, attempt, error)
    assert str(error) == "STOP: down; next: start it; for 5 s"
    advice = FOLLOW_THE_RESTORE if is_withheld else "start it"
    assert attempt.describe(error) == f"STOP: down; next: {advice}; for 5 s"
