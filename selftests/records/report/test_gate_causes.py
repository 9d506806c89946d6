"""One fault gives one card that is headed by its cause, and two faults give two cards."""

import random
import re
from datetime import UTC, datetime
from itertools import combinations
from types import SimpleNamespace
from unittest.mock import Mock, PropertyMock

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.causes import IF_INCONCLUSIVE, Cause
from rke2_acceptance.common.findings.repairs import END_THE_SPLIT
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.components.nodes.journal import LogEntry
from rke2_acceptance.components.vip.fault_state import find_exit_reason
from rke2_acceptance.procedures.gates import GATES, get_gate, select_procedure
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report.cards import CardStatus, build_problem_cards
from rke2_acceptance.records.report.layout import format_card, format_cards
from rke2_acceptance.session.cause_matching import has_split_etcd
from rke2_acceptance.session.examining import Examiner
from rke2_acceptance.session.gate_causes import CauseFinder
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.records import serialize_failure, serialize_findings
from selftests.components.gate_runner import run_gate
from selftests.operations.health.harness import merge, reply
from selftests.operations.rolls.harness import serve_roll
from selftests.passed import CONTROL_PLANES, NODES

PHASE_B = ("B.1", "B.2", "B.3", "B.4", "B.5", "B.6", "B.7", "B.8")
PHASE_C = ("C.1", "C.2", *(f"C.3[{name}]" for name in CONTROL_PLANES), "C.4", "C.7", "C.8")
PHASE_E = ("E.2", "E.3", "E.4", "E.5")
WORKER = "rke-platform01"
PHASE_D = (f"D.1[{WORKER}]", "D.2", f"D.5[{WORKER}]", f"D.6[{WORKER}]")
CONFIG_EXIT = "Keepalived_vrrp exited with permanent error CONFIG. Terminating"
TWO_CLUSTERS = {"etcd-two-clusters": ["rke-cp02", "rke-cp03"]}
REMOVED_MEMBER = {"etcd-member-missing": "rke-cp03"}
TWO_HOLDERS = {"vip-held-by": ["rke-cp01", "rke-cp03"]}

# Each fault of phase C has the part that it breaks, and the words that must head its card.
FAULTS = (
    ("etcd", {"server-stopped": "rke-cp02"}, "rke-cp02: rke2-server.service is stopped"),
    ("etcd", {"etcd-member-down": "rke-cp02"}, "rke-cp02: etcd is not running"),
    ("etcd", TWO_CLUSTERS, "there are 2 etcd clusters"),
    ("keepalived", {"keepalived-stopped": "rke-cp02"}, "rke-cp02: keepalived.service is stopped"),
    ("keepalived", {"keepalived-failed": "rke-cp03"}, "rke-cp03: keepalived.service is not run"),
    ("vip", TWO_HOLDERS, "2 nodes hold the VIP"),
    ("node", {"node-unregistered": "rke-cp03"}, "rke-cp03 is not registered"),
    ("pod", {"platform-pod-on-cp": "rke-cp01"}, "is on rke-cp01"),
)
PAIRS = [pair for pair in combinations(FAULTS, 2) if pair[0][0] != pair[1][0]]
SEED = 7
NO_WAITING = dict.fromkeys(
    ("vip_settle", "vip_holds", "cilium_status", "worker_registered", "nodes_ready"), 0.0
)


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab"), **NO_WAITING) as lab:
        lab.client.forget = lab.client.clear_cache
        yield lab


@pytest.fixture
def run_gates(shared_lab, tmp_path, tmp_path_factory):
    """Return a function that applies faults, runs gates in this process and returns the cards."""

    def run_on(
        lab, keys, *faults, changes=(), read_log=LogState, verdicts=None, has_open_undo=False
    ):
        lab.reset()
        command_log = lab.lab.world.log
        lab.apply({"faults": list(faults)}, *changes)
        # A fault that takes RKE2 off a server builds the lab's state anew, without this log.
        lab.lab.world.log = command_log
        state = SimpleNamespace(
            cluster=lab.cluster,
            client=lab.client,
            graph=select_procedure().expand(NODES),
            ledger=SimpleNamespace(folder=tmp_path, run="1", read=read_log),
            verdicts=verdicts or {},
        )
        examiner = Examiner(state, clock=lambda: 0.0, has_open_undo=lambda: has_open_undo)
        records = [run_and_examine(examiner, key) for key in keys]
        return build_problem_cards([record for record in records if record], LogState())

    def run(keys, *faults, **options):
        if not any("ssh-auth-denied" in fault for fault in faults):
            return run_on(shared_lab, keys, *faults, **options)
        # A client never retries a refused login, which would affect all later tests.
        with serve_roll(tmp_path_factory.mktemp("lab"), **NO_WAITING) as lab:
            lab.client.forget = lab.client.clear_cache
            return run_on(lab, keys, *faults, **options)

    return run


def run_and_examine(examiner, key):
    """Return the record of a gate as a run would log it, or None if the gate passes."""
    gate_id, _, node = key.removesuffix("]").partition("[")
    cluster = examiner.run.cluster
    # P1 needs the state of a restore, and checks etcd as C.1 does.
    outcome = run_gate(examiner.run.client, "C.1" if gate_id == "P1" else gate_id, node)
    if outcome.verdict == "PASS":
        return None
    error = (CheckFailedError if outcome.verdict == "FAIL" else InconclusiveError)(outcome.text)
    attempt = GateAttempt(
        get_gate(gate_id), cluster.node(node) if node else None, key, datetime.now(UTC)
    )
    examiner.explain_failure(attempt, error)
    assert attempt.describe(error) == outcome.text
    attempt.errors["call"] = error
    found = serialize_failure(attempt, cluster)
    return create_record(gate_id, found, outcome.verdict, node=node or None, facts=attempt.facts)


def create_record(gate_id, found, verdict="FAIL", *, node=None, facts=None, run="1"):
    return GateRecord(
        gate=gate_id,
        node=node,
        verdict=Verdict(verdict),
        summary="",
        evidence=[],
        facts=facts or {},
        started=datetime.now(UTC),
        seconds=0.0,
        stop="",
        section="",
        title="",
        deviation=None,
        found=found,
        run=run,
    )


def get_text(card):
    return " ".join(" ".join(format_card(card, None)).split())


def assert_each_has_a_card(cards, *headlines):
    shown = [card.headline for card in cards]
    assert len(cards) == len(headlines), shown
    assert all(any(text in headline for headline in shown) for text in headlines), shown


SINGLE_FAULTS = {
    "server stopped": (PHASE_C, [FAULTS[0][1]], FAULTS[0][2], "systemctl start"),
    "holder stopped": (PHASE_C, [{"server-stopped": "rke-cp01"}], "rke-cp01: rke2-server", "C.3"),
    "not applied": (
        PHASE_C,
        [{"applied-control-planes": 2}],
        "rke-cp03: RKE2 is not installed",
        "playbook",
    ),
    "keepalived absent": (
        PHASE_C,
        [{"keepalived-absent": "rke-cp01"}],
        "rke-cp01: keepalived.service is not installed",
        "Apply the keepalived role",
    ),
    "no holder": (PHASE_B, ["vip-nowhere"], "no server holds the VIP", "B.1, B.3, B.4"),
    "no quorum": (PHASE_B, ["etcd-quorum-lost"], "rke-cp02 and rke-cp03: etcd is not", "no quorum"),
    "certificate": (
        ("C.2",),
        [{"api-certificate-names": {"node": "rke-cp01", "names": ["127.0.0.1"]}}],
        "certificate is not valid for 10.72.0.20",
        "`tls-san` in the rke2-server role's variables",
    ),
    "agent": (PHASE_E, [{"agent-down": "rke-cp02"}], "agent is not Ready on rke-cp02", "E.5"),
    "silent kubelet": (
        PHASE_E,
        [{"node-ready": "rke-cp02"}],
        "rke-cp02 is not Ready, because its kubelet does not report",
        "Kubelet stopped posting",
    ),
    "no kube-proxy": (
        ("E.3", "E.4"),
        [{"kube-proxy-missing": "rke-cp02"}, {"cni-crash-loop": "rke-cp02"}],
        "kube-proxy: no pod on rke-cp02",
        "Cilium agent is not Ready on rke-cp02",
    ),
    "no kube-proxy, and an agent with its own error": (
        ("E.3", "E.4"),
        [
            {"kube-proxy-missing": "rke-cp02"},
            {"cni-crash-loop": "rke-cp02"},
            {"pod-log": {"label": "k8s-app=cilium", "text": "level=fatal msg=no-bpffs"}},
        ],
        "kube-proxy: no pod on rke-cp02",
        "no-bpffs",
    ),
    "host down": (PHASE_E, [{"host-down": "rke-cp03"}], "rke-cp03 is unreachable", "E.5"),
    "no Cilium": (PHASE_E, ["cilium-not-installed"], "Cilium is not installed", "playbook"),
    "no operator": (
        PHASE_E,
        [{"cilium-scaled-to-zero": "cilium-operator"}],
        "Cilium operator: no pod",
        "scaled to 0",
    ),
    "endpoint": (
        ("C.1", "C.2", "C.4"),
        [{"api-refused": "rke-cp01"}, {"vip-held-by": ["rke-cp01"]}],
        "rke-cp01: its API server is not ready",
        "C.1, C.2, C.4",
    ),
    "worker": (PHASE_D, [{"node-unregistered": WORKER}], f"{WORKER} is not registered", "D.6"),
}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("keys", "faults", "headline", "text"), SINGLE_FAULTS.values(), ids=SINGLE_FAULTS
)
def test_one_fault_has_one_card_that_is_headed_by_it(run_gates, keys, faults, headline, text):
    cards = run_gates(keys, *faults)
    assert_each_has_a_card(cards, headline)
    assert text in get_text(cards[0])
    assert not re.search("kubectl failed|cluster-cidr", get_text(cards[0]))


def list_pair_cases():
    """Return all pairs in a seeded order. The first few are quick tests."""
    pairs = random.Random(SEED).sample(PAIRS, len(PAIRS))
    return [
        pytest.param(
            pair,
            id="+".join(next(iter(fault)) for _, fault, _ in pair),
            marks=() if index < 3 else pytest.mark.thorough,
        )
        for index, pair in enumerate(pairs)
    ]


@pytest.mark.parametrize("pair", list_pair_cases())
def test_two_independent_faults_both_have_a_card(run_gates, pair):
    cards = run_gates(PHASE_C, *(fault for _, fault, _ in pair))
    assert_each_has_a_card(cards, *(headline for _, _, headline in pair))


@pytest.mark.parametrize(
    ("fault", "headline"),
    [
        ({"api-refused": "rke-cp01"}, "its API server is not ready"),
        ({"server-stopped": "rke-cp01"}, "rke2-server.service is stopped"),
        ({"platform-pod-on-cp": "rke-cp01"}, "is on rke-cp01"),
    ],
)
def test_keepalived_is_started_after_the_other_repairs_of_its_node(run_gates, fault, headline):
    first, last = run_gates(PHASE_C, {"keepalived-stopped": "rke-cp01"}, fault)
    assert headline in first.headline
    assert first.status is CardStatus.STOP
    assert "systemctl start keepalived --no-block" in get_text(last)


def test_keepalived_does_not_wait_for_a_fault_of_another_node(run_gates):
    cards = run_gates(PHASE_C, {"keepalived-stopped": "rke-cp02"}, FAULTS[-1][1])
    assert cards[0].headline == "rke-cp02: keepalived.service is stopped"


def test_a_second_holder_is_not_hidden_although_both_holders_have_a_fault(run_gates):
    stopped = [{"keepalived-stopped": name} for name in TWO_HOLDERS["vip-held-by"]]
    cards = run_gates(PHASE_C[2:5], *stopped, TWO_HOLDERS)
    assert_each_has_a_card(cards, "2 nodes hold the VIP", "rke-cp01 and rke-cp03: keepalived")


def test_a_second_etcd_cluster_is_not_hidden_by_a_stopped_server(run_gates):
    cards = run_gates(["C.1"], TWO_CLUSTERS, {"server-stopped": "rke-cp03"})
    assert any("there are 2 etcd clusters" in card.headline for card in cards)


def test_the_card_of_two_etcd_clusters_does_not_advise_starting_a_server(run_gates):
    (card,) = run_gates(["C.1"], {"etcd-two-clusters": ["rke-cp03"]}, FAULTS[0][1])
    assert "rke2-server.service was stopped" in get_text(card)
    assert [row.removeprefix("rke-cp02: ") for row in card.rows["fix"]] == [END_THE_SPLIT]


def test_a_stopped_server_does_not_explain_that_its_member_was_removed(run_gates):
    cards = run_gates(PHASE_C, REMOVED_MEMBER, {"server-stopped": "rke-cp03"})
    assert_each_has_a_card(cards, "rke2-server.service is stopped", "none of them on rke-cp03")
    assert "fix" not in cards[1].rows


@pytest.mark.parametrize("has_formed", [False, True])
def test_a_server_without_a_node_explains_its_missing_member_only_if_it_never_joined(
    run_gates, has_formed
):
    line = SimpleNamespace(fields={"gate": "C.1", "verdict": "PASS" if has_formed else "FAIL"})
    log = SimpleNamespace(
        lines=[line], current=LogState().current, open_restore=None, rolls=LogState().rolls
    )
    faults = [REMOVED_MEMBER, {"server-stopped": "rke-cp03"}, {"node-unregistered": "rke-cp03"}]
    cards = run_gates(["C.1", "C.4"], *faults, read_log=lambda: log)
    assert cards[0].headline == "rke-cp03: rke2-server.service is stopped"
    assert len(cards) == 1 + has_formed


def test_the_log_is_searched_once_and_a_pass_in_this_run_counts_too(run_gates):
    log = Mock(current=LogState().current, open_restore=None)
    lines = PropertyMock(return_value=[])
    type(log).lines = lines
    finder = CauseFinder(Mock(ledger=Mock(read=lambda: log)), Mock(), Mock())
    assert [finder._has_formed_in_log, finder._has_formed_in_log] == [False, False]
    assert lines.call_count == 1

    faults = [REMOVED_MEMBER, {"server-stopped": "rke-cp03"}, {"node-unregistered": "rke-cp03"}]
    assert len(run_gates(["C.1", "C.4"], *faults, verdicts={"C.1": Verdict.PASS})) == 2


def test_a_split_is_recognized_by_its_field_and_not_by_its_words():
    assert has_split_etcd([Finding("the servers disagree").copy_with(shows=Cause.ETCD_SPLIT)])
    assert not has_split_etcd([Finding("a log line mentions 2 etcd clusters")])


def test_a_server_that_has_left_etcd_is_not_hidden_by_its_api_being_down(run_gates):
    cards = run_gates(["C.1"], {"etcd-split-brain": ["rke-cp03"]}, {"api-not-ready": "rke-cp03"})
    assert_each_has_a_card(cards, "etcd is not running", "none of them on rke-cp03")


def test_a_second_etcd_cluster_is_not_hidden_by_an_endpoint_that_is_down(run_gates):
    cards = run_gates(["P1"], TWO_CLUSTERS, "vip-nowhere")
    assert any("there are 2 etcd clusters" in card.headline for card in cards)


@pytest.mark.parametrize("fault", [{"server-stopped": "rke-cp01"}, {"applied-control-planes": 2}])
def test_a_second_etcd_cluster_comes_first_and_no_other_card_has_a_repair(run_gates, fault):
    split, other = run_gates(PHASE_C, fault, {"etcd-two-clusters": ["rke-cp02"]})
    assert "there are 2 etcd clusters" in split.headline
    assert other.rows["fix"] == [END_THE_SPLIT]


@pytest.mark.parametrize(
    ("fault", "headline"),
    [
        ({"etcd-alarm": "NOSPACE"}, "NOSPACE alarm"),
        ("etcd-unstarted", "member has not started"),
        ({"api-certificate-names": {"node": "rke-cp01", "names": ["127.0.0.1"]}}, "`tls-san`"),
    ],
)
def test_a_stopped_server_stays_off_the_card_of_another_fault(run_gates, fault, headline):
    cards = run_gates(["C.1", "C.2"], fault, {"server-stopped": "rke-cp02"})
    assert_each_has_a_card(cards, headline, "rke2-server.service is stopped")
    (card,) = (card for card in cards if headline in card.headline)
    assert "systemctl start" not in get_text(card)


def test_a_server_that_is_not_due_yet_gets_no_card_beside_an_alarm(run_gates):
    cards = run_gates(["B.5"], {"applied-control-planes": 1}, {"etcd-alarm": "NOSPACE"})
    assert_each_has_a_card(cards, "NOSPACE alarm")


def test_the_card_of_an_api_that_hangs_says_where_to_look():
    finding = Finding("no response").copy_with(shows=Cause.ENDPOINT_DOWN)
    record = create_record("P1", serialize_findings(finding, has_links=True), "UNKNOWN")
    (card,) = build_problem_cards([record], LogState())
    assert "journalctl" in card.rows["diagnose"][0]


def test_an_alarm_is_stated_once(run_gates):
    (card,) = run_gates(["B.5", "C.1"], {"etcd-alarm": "NOSPACE"})
    assert card.headline == "etcd has a NOSPACE alarm"
    assert "observed" not in card.rows


def test_a_closed_supervisor_port_is_named_when_it_moves_the_vip(run_gates):
    (card,) = run_gates(["C.3[rke-cp01]"], {"supervisor-down": "rke-cp01"})
    assert card.headline == "rke-cp01: RKE2's supervisor does not listen on port 9345"


def test_a_host_that_refuses_ssh_is_not_suspected_of_being_down(run_gates):
    (card,) = run_gates(["B.8"], {"ssh-refused": "rke-cp02"})
    assert card.rows["diagnose"] == [
        "check that sshd on rke-cp02 listens on port 22, and the firewall"
    ]


def test_a_card_lists_the_warnings_about_its_node():
    failed = create_record("C.4", serialize_findings(Finding("is missing", where="rke-cp02")))
    remarks = ["rke-cp02: the disk is filling up; next: df", "rke-cp03: the clock is late"]
    records = [failed, create_record("C.7", {}, "PASS", facts={"remarks": remarks})]
    (card,) = build_problem_cards(records, LogState(), warnings_from=records)
    assert card.rows["warnings"] == ["C.7 rke-cp02: the disk is filling up"]


def test_a_firewall_is_not_hidden_by_an_agent_that_is_down(run_gates):
    cards = run_gates(PHASE_E, {"agent-down": "rke-cp02"}, {"hubble-port-dropped": "rke-cp02"})
    assert_each_has_a_card(cards, "agent is not Ready on rke-cp02", "(Hubble): timed out")


def test_a_first_server_that_has_lost_rke2_is_not_simply_applied_again(run_gates):
    absent = "Id=rke2-server.service\nLoadState=not-found\nActiveState=inactive\nSubState=dead\n"
    changes = [
        reply("rke-cp01", "systemctl show .* rke2-server.service", f"{absent}UnitFileState=\n"),
        reply("rke-cp01", "kubectl", rc=127),
    ]
    (card,) = run_gates(["C.4"], changes=changes)
    assert "it founds a second cluster" in get_text(card)
    assert "fix" not in card.rows


def test_the_effects_are_left_out_if_the_card_does_not_fit(run_gates):
    cards = run_gates(["B.3", "B.4"], "vip-nowhere")
    complete = format_cards(cards, max_lines=99)
    shortened = format_cards(cards, max_lines=len(complete) - 1)
    assert next(line for line in complete if line not in shortened).startswith("  effects")


def test_a_card_is_a_stop_only_if_a_gate_has_failed(run_gates):
    (card,) = run_gates(["C.1"], {"server-stopped": "rke-cp02"})
    assert card.status is CardStatus.UNKNOWN


def test_the_card_of_a_missing_vip_quotes_a_running_keepalived(run_gates):
    line = '{"__REALTIME_TIMESTAMP":"1","MESSAGE":"Netlink reports eth9 down"}\n'
    journal = reply("rke-cp01", "journalctl -u keepalived", line)
    (card,) = run_gates(["B.3"], "vip-nowhere", changes=[journal])
    assert "Netlink reports eth9 down" in get_text(card)


def test_a_gate_that_finds_no_cause_points_to_health(run_gates):
    refused = reply("*", "argocd.* version", rc=20, stderr="connection refused")
    (card,) = run_gates(["G.2"], changes=[refused])
    assert "health" in card.rows["diagnose"][-1]


def test_the_card_quotes_the_journal_of_keepalived(run_gates):
    line = '{"__REALTIME_TIMESTAMP":"1","MESSAGE":"(VI_1) interface eth9 doesn\'t exist"}\n'
    journal = reply("rke-cp01", "journalctl -b -u keepalived", line)
    (card,) = run_gates(["B.2"], {"keepalived-failed": "rke-cp01"}, changes=[journal])
    assert "its journal: (VI_1) interface eth9 doesn't exist" in get_text(card)


@pytest.mark.parametrize(
    ("lines", "decisive"),
    [
        (["Starting Keepalived v2.2.8", "Unable to read configuration file x", CONFIG_EXIT], 1),
        (["Unable to load ipset library", "(x: Line 3) Unknown keyword 'a'", CONFIG_EXIT], 1),
        (["(x: Line 3) Unknown keyword 'a'", "Main process exited, code=killed, status=9/KILL"], 1),
        (["Configuration file /etc/x", "Warning - keepalived has no configuration to run"], 1),
        (
            ["Configuration file 'x' is not a regular non-executable file", CONFIG_EXIT],
            0,
        ),
        (["Can't open PID file /run/keepalived.pid (yet?): No such file or directory", ""], 1),
        (["VRRP child process(7) died: Respawning", "Stopping", ""], 2),
        ([CONFIG_EXIT, "Starting Keepalived v2.2.8", "code=killed, status=9/KILL"], 2),
        (["(keepalived.conf: Line 9) auth_pass hunter2", "pid 7 exited with permanent error"], 1),
        (["Starting Keepalived v2.2.8", "Stopping", ""], 2),
    ],
)
def test_the_decisive_line_of_keepalived_is_from_its_latest_start(lines, decisive):
    assert find_exit_reason([LogEntry(0, line) for line in lines]) == lines[decisive]


@pytest.mark.parametrize(
    ("node", "run", "card_count"),
    [("rke-cp01", "1", 1), ("rke-cp02", "1", 2), ("rke-cp01", "2", 2)],
)
def test_a_gate_explains_another_only_on_the_same_node_and_in_the_same_run(node, run, card_count):
    cause = serialize_findings(Finding("no ping is answered", where="rke-cp01"))
    effect = Finding("the port is closed", where=node, symptom_of=[f"F1.ping {node}"])
    records = [
        create_record("F1.3300", serialize_findings(effect, has_links=True), run=run),
        create_record("F1.ping", cause),
    ]
    cards = build_problem_cards(records, LogState())
    assert len(cards) == card_count
    assert cards[-1].headline == "rke-cp01: no ping is answered"


def test_gates_name_only_causes_and_gates_that_exist():
    names = {
        name.removeprefix(IF_INCONCLUSIVE).partition(" ")[0]
        for gate in GATES
        for name in gate.symptom_of
    }
    assert names <= {*Cause, *(gate.id for gate in GATES)}


def test_hosts_share_a_card_only_if_their_logins_fail_in_the_same_way():
    errors = (
        ("rke-cp01", "login-refused", "it rejected the login"),
        ("rke-cp02", "login-refused", "it rejected the login"),
        ("rke-cp03", "", "its host key has changed"),
    )
    findings = [
        {"observed": text, "where": host, "code": code, "cause": f"no SSH login on {host}"}
        for host, code, text in errors
    ]
    record = create_record("B.3", {"findings": findings}, "UNKNOWN")
    assert_each_has_a_card(build_problem_cards([record], LogState()), "rke-cp01", "rke-cp03")


def test_two_unapplied_servers_are_not_called_one_node(run_gates):
    (card,) = run_gates(("C.4",), {"applied-control-planes": 1})
    assert "rke-cp02 and rke-cp03: RKE2 is not installed" in card.headline
    assert "this node" not in get_text(card)


@pytest.mark.parametrize(
    "fault",
    [
        {"keepalived-stopped": "rke-cp02"},
        {"start-fails": {"node": "rke-cp02", "kubelet": "Error: unknown flag: --invented"}},
    ],
)
def test_no_repair_is_offered_while_an_undo_is_open(run_gates, fault):
    for has_open_undo in (False, True):
        (card,) = run_gates(("C.1", "C.3[rke-cp02]", "C.4"), fault, has_open_undo=has_open_undo)
        assert {"No repair is offered" in step for step in card.rows["fix"]} == {has_open_undo}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("error", "count"), [("authentication required", 1), ("app path does not exist", 2)]
)
def test_an_application_shares_the_card_of_a_repository_with_the_same_error(
    run_gates, error, count
):
    repository = {"gitops-repository": {"state": "Failed", "message": "authentication required"}}
    condition = {"type": "ComparisonError", "message": error}
    status = {"status": {"sync": {"status": "Unknown"}, "conditions": [condition]}}
    application = merge("Application", status, namespace="argocd", name="root")
    cards = run_gates(("G.5", "G.6"), repository, changes=[application])
    assert len(cards) == count
    assert "the Git server refuses the credential" in cards[0].headline
