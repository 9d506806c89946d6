"""A cause absorbs only its possible effects, and the card of an unreachable host comes first."""

import random

import pytest

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import GATES, Phase, get_gate
from rke2_acceptance.procedures.runbook.tables.phase_f import F1_GATES
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report.cards import CardStatus, build_problem_cards
from rke2_acceptance.records.report.layout import format_cards
from rke2_acceptance.session.records import serialize_findings
from selftests import passed
from selftests.operations.health.harness import reply
from selftests.records.report import test_gate_causes
from selftests.records.report.test_gate_causes import (
    PHASE_B,
    PHASE_D,
    WORKER,
    assert_each_has_a_card,
    create_record,
    get_text,
)
from selftests.scenarios.replay import replay

shared_lab = test_gate_causes.shared_lab
run_gates = test_gate_causes.run_gates

SEED = 11
PAIRS_IN_CI = 4
SCREEN_LINES = 25
SERVER = "rke-cp02"
GATEWAY = "wetopi-natgw01"
PHASE_G = ("G.1", "G.2", "G.5", "G.6")


def crash_argocd(name):
    label = f"app.kubernetes.io/name=argocd-{name}"
    return {"pods-crash-loop": {"label": label, "namespace": "argocd"}}


# Each node or component has its gates, its wrong settings or logins, and its outages.
SUBJECTS = (
    (
        ("B.5", "B.7", "B.8", f"C.3[{SERVER}]", "C.4"),
        [
            {"keepalived-vrid": SERVER},
            {"check-script-mode": {"node": SERVER, "mode": "0757"}},
            {"config-line": {"node": SERVER, "key": "tls-san", "text": "tls-san: [10.72.0.21]"}},
            {"sudo-denied": SERVER},
            {"ssh-auth-denied": SERVER},
        ],
        [{"server-stopped": SERVER}, {"keepalived-failed": SERVER}, {"node-unregistered": SERVER}],
    ),
    (
        (*PHASE_D, f"D.4[{WORKER}]", "D2.agents", "D2.ciliumnodes"),
        [
            {"ciliumnode-cidr": WORKER},
            {"taint-stays": {"node": WORKER, "key": "example.com/reserved"}},
            {"sudo-denied": WORKER},
        ],
        [{"cni-crash-loop": WORKER}, {"node-not-ready": WORKER}, {"lease-stale": WORKER}],
    ),
    (
        ("E.2", "E.3", "E.4", "E.6", "E.7"),
        [{"cilium-pool": "10.0.0.0/8"}, "hubble-disabled"],
        [{"agent-down": SERVER}, {"cilium-scaled-to-zero": "cilium-operator"}],
    ),
    (
        PHASE_G,
        ["gitops-logged-out", {"gitops-version": {"client": "v3.4.9"}}],
        [crash_argocd("dex-server"), {"node-not-ready": WORKER}],
    ),
)


def get_fault_name(fault):
    return fault if isinstance(fault, str) else next(iter(fault))


def list_pair_cases():
    """Return each pair of a setting and an outage in a seeded order. CI runs the first few."""
    pairs = [
        (keys, setting, outage)
        for keys, settings, outages in SUBJECTS
        for setting in settings
        for outage in outages
    ]
    random.Random(SEED).shuffle(pairs)
    return [
        pytest.param(
            *pair,
            id="+".join(map(get_fault_name, pair[1:])),
            marks=() if index < PAIRS_IN_CI else pytest.mark.extended,
        )
        for index, pair in enumerate(pairs)
    ]


@pytest.mark.thorough
@pytest.mark.parametrize(("keys", "setting", "outage"), list_pair_cases())
def test_an_outage_hides_no_setting_or_login(run_gates, keys, setting, outage):
    own_card = run_gates(keys, setting)[0]
    statement = own_card.records[0].found["findings"][0]["seen"]
    cards = run_gates(keys, setting, outage)
    for card in cards:
        # To be listed as an effect of the outage is not enough.
        card.rows.pop("effects", None)
    screen = " ".join(" ".join(format_cards(cards, max_lines=SCREEN_LINES)).split())
    assert statement in screen


def test_a_pod_range_is_no_effect_of_a_crash(run_gates):
    faults = [{"cni-crash-loop": WORKER}, {"ciliumnode-cidr": WORKER}]
    cards = run_gates(["D2.agents", "D2.ciliumnodes"], *faults)
    assert_each_has_a_card(cards, "Cilium agent is not Ready", "podCIDR")


def test_an_expired_login_is_no_effect_of_a_crash(run_gates):
    cards = run_gates(["G.1", "G.5"], crash_argocd("dex-server"), "gitops-logged-out")
    assert_each_has_a_card(cards, "argocd-dex-server is not Ready", "nobody is logged in")


def test_a_server_that_is_not_due_is_not_blamed_for_lacking_rke2(run_gates):
    failure = reply(SERVER, "ip .*addr", rc=1)
    (card,) = run_gates(["B.3"], {"applied-control-planes": 1}, changes=[failure])
    assert "playbook" not in get_text(card)


def test_only_an_unreachable_host_can_explain_a_gate_of_phase_0():
    causes = {name for gate in GATES if gate.phase is Phase.ZERO for name in gate.symptom_of}
    assert causes == {Cause.UNREACHABLE.on()}


def test_a_worker_that_is_off_explains_argo_cd(run_gates):
    assert_each_has_a_card(run_gates(PHASE_G, {"node-dead": WORKER}), f"{WORKER} is unreachable")


@pytest.mark.thorough
def test_a_broken_check_script_explains_the_missing_vip(run_gates):
    script = {"check-script-content": {"node": "rke-cp01", "content": "anonymous"}}
    assert_each_has_a_card(run_gates(PHASE_B, script, "vip-nowhere"), "check_rke2_api.sh")


def test_a_worker_under_another_name_is_one_problem(run_gates):
    stranger = {"node-extra": {"name": "ubuntu", "address": "10.72.0.41"}}
    cards = run_gates([*PHASE_D, "D2.nodes"], {"node-unregistered": WORKER}, stranger)
    assert_each_has_a_card(cards, f"{WORKER} is registered under the name `ubuntu`")


def test_a_gateway_that_is_down_comes_first_but_does_not_explain_a_crash(run_gates):
    gateway, agent = run_gates(["E.3"], {"host-down": GATEWAY}, {"cni-crash-loop": SERVER})
    assert f"{GATEWAY} is unreachable" in gateway.headline
    assert "Cilium agent is not Ready" in agent.headline


def test_a_gateway_that_only_drops_pings_is_not_reported(run_gates):
    silence = reply("wetopi-ops01", "ping -c 1", rc=1)
    cards = run_gates(["E.3"], {"cni-crash-loop": SERVER}, changes=[silence])
    assert_each_has_a_card(cards, "Cilium agent is not Ready")


@pytest.mark.parametrize("hazard", [Cause.ETCD_SPLIT, Cause.EXPOSED_KEY])
def test_only_a_hazard_comes_before_an_unreachable_host(hazard):
    results = [
        ("0.1", Finding("a setting is wrong"), "FAIL"),
        ("0.4", Finding("no route", where=SERVER, code=FindingCode.SSH_UNREACHABLE), "UNKNOWN"),
        ("0.8", Finding("a hazard").copy_with(shows=hazard), "FAIL"),
    ]
    records = [
        create_record(gate_id, serialize_findings(finding, has_links=True), verdict)
        for gate_id, finding, verdict in results
    ]
    cards = build_problem_cards(records, LogState())
    assert [card.gate_names for card in cards] == ["0.8", "0.4", "0.1"]
    assert {card.status for card in cards} == {CardStatus.STOP}


@pytest.mark.parametrize(("second_suspect", "card_count"), [("no registry", 1), ("no memory", 2)])
def test_cards_with_the_same_suspect_merge(second_suspect, card_count):
    records = []
    for gate_id, suspect in (("E.3", "no registry"), ("E.4", second_suspect)):
        finding = Finding(f"the pod of {gate_id} is not Ready", where=SERVER)
        row = {"node": "pod", "chain": ["pod"], "suspect": suspect, "fix": ["Repair it."]}
        facts = {"explanations": [row | {"findings": [finding.id]}]}
        records.append(create_record(gate_id, serialize_findings(finding), facts=facts))
    assert len(build_problem_cards(records, LogState())) == card_count


@pytest.mark.thorough
def test_lost_quorum_is_named_in_place_of_a_phase_that_has_passed(tmp_path):
    scenario = tmp_path / "lost.yaml"
    scenario.write_text("name: lost\nfaults: [etcd-quorum-lost]\n")
    run = replay(passed.pass_all_before(tmp_path, Phase.C), scenario, "", "--gate=C.1,C.2")
    assert run.verdicts["C.1"][0] == "BLOCKED"
    assert "etcd is not running" in run.console
    assert "not run yet" not in run.console


@pytest.mark.thorough
def test_a_gate_does_not_blame_a_missing_phase_that_it_does_not_wait_for(tmp_path):
    ledger = Ledger.open(passed.pass_all_before(tmp_path, Phase.F6), "lab", run=passed.RUN)
    later_gates = [gate for gate in GATES if gate.phase in {Phase.E, Phase.D, Phase.D2, Phase.W}]
    passed.write(ledger, [*later_gates, *F1_GATES])
    passed.write(ledger, [get_gate("F2.enc-i")], verdict=Verdict.UNKNOWN)
    run = replay(tmp_path, None, "", "--gate=F2.enc-ii")
    assert "waits for F2.enc-i (UNKNOWN)" in run.verdicts["F2.enc-ii"][1]


def test_an_unreachable_host_stays_unknown_if_it_overtakes_no_stop():
    records = []
    for host, verdict in ((SERVER, "FAIL"), (WORKER, "UNKNOWN")):
        finding = Finding("no route", where=host, code=FindingCode.SSH_UNREACHABLE)
        records.append(create_record("C.1", serialize_findings(finding), verdict))
    cards = build_problem_cards(records, LogState())
    assert [card.status for card in cards] == [CardStatus.STOP, CardStatus.UNKNOWN]


def test_a_failure_hides_no_refused_sudo_in_the_same_gate(run_gates):
    cards = run_gates(["C.1"], {"node-dead": "rke-cp03"}, {"sudo-denied": SERVER})
    assert [card.status for card in cards] == [CardStatus.STOP, CardStatus.UNKNOWN]
    assert "--ask-sudo-password" in get_text(cards[1])


def test_a_failure_hides_no_missing_login_in_the_same_gate(run_gates):
    error = "Argo CD server address unspecified"
    version = reply("wetopi-ops01", "argocd version", "argocd: v3.4.9\n", stderr=error, rc=1)
    cards = run_gates(["G.2"], changes=[version])
    assert [card.status for card in cards] == [CardStatus.STOP, CardStatus.UNKNOWN]
    assert "argocd login" in get_text(cards[1])


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("gate_id", "ssh_fault", "other_fault", "headline"),
    [
        ("D2.agents", "ssh-silent", "cni-crash-loop", "Cilium agent is not Ready"),
        ("D2.status", "ssh-silent", "cni-crash-loop", "Cilium agent is not Ready"),
        ("D2.status", "ssh-silent", "tunnel-blocked", "the tunnel does not reach"),
        ("D2.agents", "host-unreachable", "cni-crash-loop", f"{WORKER} is unreachable"),
        ("D2.status", "host-unreachable", "cni-crash-loop", f"{WORKER} is unreachable"),
    ],
)
def test_only_a_host_that_accepts_no_connection_explains_the_faults_of_a_reporting_node(
    tmp_path, gate_id, ssh_fault, other_fault, headline
):
    scenario = tmp_path / "faults.yaml"
    scenario.write_text(f"name: x\nfaults: [{ssh_fault}: {WORKER}, {other_fault}: {WORKER}]\n")
    run = replay(passed.pass_all_before(tmp_path, Phase.W), scenario, "", f"--gate={gate_id}")
    headlines = [line for line in run.console.splitlines() if line.startswith("STOP")]
    assert len(headlines) == 1, run.console
    assert headline in headlines[0]
