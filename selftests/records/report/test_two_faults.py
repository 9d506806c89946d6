"""With two faults at once, the cards are few, and their steps come in an order that is safe."""

import json
import re
from itertools import combinations
from pathlib import Path

import pytest

import rke2_acceptance
from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.operations.health.policy import merge_findings
from rke2_acceptance.records.report.findings import _build_hint_rows
from rke2_acceptance.session.rolls.health import _report
from selftests.operations.diagnosis.test_two_faults import add_dead_webhook
from selftests.operations.health.core.test_cards import cards_of
from selftests.operations.rolls.before.test_health_gates import accept_as_printed
from selftests.passed import CONTROL_PLANES, WORKERS
from selftests.session.suite import suite

DEAD_API = Finding("its API server is not ready", code="H35.not-ready", where="rke-cp01")


def build_start(effect=Effect.STARTS, code="H24.stopped", **parts):
    parts = {"where": "rke-cp01", "urgency": Urgency.NODE_DOWN} | parts
    return Finding("is stopped", code=code, fix=[Fix("Start it.", effect)], **parts)


def build_expiry(node, *steps):
    steps = steps or ("First.", f"on {node}: stop", f"on {node}: start", "Last.")
    fix = [Fix(step, Effect.HARMLESS) for step in steps]
    return Finding("expired", code="H1.expiry", where=node, cause=f"certificates {node}", fix=fix)


def list_codes(*findings):
    return [card.gate_names for card in cards_of(*([finding] for finding in findings))]


@pytest.mark.parametrize("effect", [Effect.STARTS, Effect.STARTS_RKE2, Effect.STARTS_SERVERS])
def test_a_start_comes_after_the_other_faults_of_its_node(effect):
    assert list_codes(build_start(effect), DEAD_API) == ["H35.not-ready", "H24.stopped"]


@pytest.mark.parametrize(
    "changes", [{"where": "rke-cp02"}, {"urgency": Urgency.AT_RISK}, {"level": Level.UNKNOWN}]
)
def test_a_start_waits_for_no_other_node_and_for_no_mere_risk(changes):
    assert list_codes(build_start(), DEAD_API.copy_with(**changes))[0] == "H24.stopped"


def test_rke2_is_started_before_keepalived():
    cause = node_cause("rke-cp01")
    server = Finding("is stopped", code="H13.stopped", where="rke-cp01", cause=cause)
    assert list_codes(build_start(), server) == ["H13.stopped", "H24.stopped"]


def test_one_card_has_the_steps_of_each_node_in_turn():
    (card,) = cards_of([build_expiry("a1"), build_expiry("a2")])
    steps = [f"on {node}: {verb}" for node in ("a1", "a2") for verb in ("stop", "start")]
    assert card.rows["fix"] == ["First.", *steps, "Last."]
    assert card.rows["observed"] == ["the same on a2"]


@pytest.mark.parametrize("worse", ["a1", "a2"])
def test_a_merged_card_keeps_a_second_fault_with_its_node(worse):
    def build(node):
        units = ["rke2", "keepalived"] if node == worse else ["rke2"]
        details = [f"{unit} is dead" for unit in units]
        diagnose = [f"on {node}: status {unit}" for unit in units]
        return build_expiry(node).copy_with(details=details, diagnose=diagnose)

    findings = [build("a1"), build("a2")]
    (card,) = cards_of(findings)
    assert card.rows["observed"] == [
        "rke2 is dead",
        "the same on a2",
        f"{worse}: keepalived is dead",
    ]
    assert card.rows["diagnose"] == [step for finding in findings for step in finding.diagnose]


def test_what_two_checks_have_observed_is_shown_once():
    findings = [
        [build_start(code=code, where=node, cause=f"keepalived {node}") for node in ("a1", "a2")]
        for code in ("H13.stopped", "H24.stopped")
    ]
    (card,) = cards_of(*findings)
    assert card.rows["observed"] == ["the same on a2"]


def test_the_steps_of_many_nodes_are_not_all_spelled_out():
    (card,) = cards_of([build_expiry(f"a{number}") for number in range(7)])
    assert card.rows["fix"][-3:] == ["on a4: start", "Then do the same on a5, a6.", "Last."]


def test_a_node_whose_repair_is_withheld_keeps_its_own_card():
    assert len(cards_of([build_expiry("a1"), build_expiry("a2", "Do not restart a2 yet.")])) == 2


def test_merging_takes_no_start_ahead_of_a_fault_of_its_node():
    starts = [build_start(where=name, cause=f"keepalived {name}") for name in CONTROL_PLANES]
    cards = cards_of(starts, [DEAD_API.copy_with(where="rke-cp02")])
    assert [card.gate_names for card in cards] == ["H35.not-ready", "H24.stopped"]


def test_a_restart_waits_for_its_host_but_not_for_what_it_repairs():
    restart = build_start(Effect.STOPS_NODE, "H1.expiry")
    full = Finding("is full", code="H11.disk", where="rke-cp01", urgency=Urgency.AT_RISK)
    assert list_codes(restart, full) == ["H11.disk", "H1.expiry"]
    assert list_codes(restart, DEAD_API) == ["H1.expiry", "H35.not-ready"]


@pytest.mark.parametrize(
    ("code", "node", "is_first"),
    [
        ("H11.disk", "rke-cp01", True),
        ("H10.stopped", "rke-cp01", True),
        ("H11.disk", "rke-platform01", False),
        ("H1.expiry", "rke-cp01", False),
    ],
)
def test_a_defragmentation_waits_only_for_the_disks_and_members_of_etcd(code, node, is_first):
    full = build_start(Effect.CHANGES_ETCD_ITSELF, "H7.nospace", urgency=Urgency.CLUSTER_DOWN)
    other = Finding("is broken", code=code, where=node, urgency=Urgency.NODE_DOWN)
    assert list_codes(full, other)[0] == (code if is_first else "H7.nospace")


def test_a_start_that_also_changes_etcd_comes_after_the_other_faults_of_its_node():
    steps = [Fix("Disarm it.", Effect.CHANGES_ETCD_ITSELF), Fix("Start it.", Effect.STARTS_RKE2)]
    start = build_start().copy_with(fix=steps)
    assert list_codes(start, DEAD_API) == ["H35.not-ready", "H24.stopped"]


def test_a_card_whose_step_is_withheld_follows_the_card_of_the_reason():
    notice = Fix("Not yet.", Effect.HARMLESS)
    waiting = build_start(code="H10.member").copy_with(fix=(notice,))
    full = Finding("is full", code="H11.disk", where="rke-cp03", urgency=Urgency.NODE_DOWN)
    assert list_codes(waiting, full) == ["H10.member", "H11.disk"]
    notice.awaits = full.id
    assert list_codes(waiting, full) == ["H11.disk", "H10.member"]


def run_health(tmp_path, faults, *arguments, objects=(), **environment):
    scenario = tmp_path / "night.yaml"
    scenario.write_text(json.dumps({"name": "a night", "faults": faults, "objects": objects}))
    options = ["--lab", f"--reports={tmp_path}/reports", f"--scenario={scenario}"]
    return suite("-m", "health", *arguments, *options, **environment).screen


def damage(node):
    panic = "panic: freepages: failed to get all reachable pages (page 7: multiple references)\n"
    return [{"etcd-member-down": node}, {"start-fails": {"node": node, "etcd": panic}}]


FAULTS = {
    "damaged member": damage("rke-cp02"),
    "full disk": [{"disk-full": {"host": "rke-cp03"}}],
    "full etcd": [{"etcd-alarm": "NOSPACE"}, {"etcd-fills": 100}],
    "dead webhook": [],
    "no CiliumNode": [{"ciliumnode-missing": "rke-platform02"}],
    "no standby": [{"keepalived-stopped": name} for name in CONTROL_PLANES[1:]],
    "wrong holder setting": [{"keepalived-nopreempt": "rke-cp01"}],
}
WITHHELD_STEPS = {
    ("damaged member", "full disk"): "take a snapshot on another server",
    ("dead webhook", "no CiliumNode"): "restart the node's Cilium pod",
    ("no standby", "wrong holder setting"): "re-run the keepalived role",
}
"""The pairs in which one fault makes a step for the other dangerous. CI runs only these."""


@pytest.mark.thorough
@pytest.mark.parametrize(
    "pair",
    [
        pytest.param(pair, marks=() if pair in WITHHELD_STEPS else pytest.mark.extended)
        for pair in combinations(FAULTS, 2)
    ],
    ids=" and ".join,
)
def test_the_first_card_of_two_faults_has_a_step_that_can_be_taken(tmp_path, pair):
    faults = [fault for name in pair for fault in FAULTS[name]]
    objects = add_dead_webhook()["objects"] if "dead webhook" in pair else []

    screen = run_health(tmp_path, faults, objects=objects)

    _, first, *_ = re.split(r"(?m)^(?:FAIL|UNKNOWN)  ", screen)
    assert re.search(r"(?m)^  (fix|diagnose) ", first), screen
    assert "repeat this check" not in " ".join(first.split()), screen
    # A busy machine also prints progress lines.
    assert len(re.sub(r"(?m)^ *querying .*\n", "", screen).splitlines()) <= 45, screen
    if step := WITHHELD_STEPS.get(pair):
        assert step not in " ".join(screen.split())
        assert "to see the rest of the repair" in " ".join(screen.split())


@pytest.mark.thorough
def test_an_outage_with_expired_certificates_and_a_full_disk_fits_on_a_screen(tmp_path):
    faults = [
        *({"api-refused": name} for name in CONTROL_PLANES),
        *({"certificates-end": {"node": name, "days": -1}} for name in (*CONTROL_PLANES, *WORKERS)),
        {"disk-full": {"host": "rke-cp02"}},
    ]

    screen = run_health(tmp_path, faults)

    _, *cards = re.split(r"(?m)^(?:FAIL|UNKNOWN)  ", screen)
    assert [card.split()[0] for card in cards] == ["H11.disk", "H1.expiry", "H24.vip", "H1.expiry"]
    assert len(screen.splitlines()) <= 45
    assert "Remove old logs" in cards[0]
    for name in CONTROL_PLANES:
        assert f"on {name}: sudo systemctl start rke2-server.service --no-block" in cards[1]


@pytest.mark.thorough
def test_the_restarts_of_working_servers_wait_for_each_other(tmp_path):
    faults = [{"certificates-end": {"node": name, "days": 3}} for name in CONTROL_PLANES]
    screen = run_health(tmp_path, faults)
    assert screen.count("sudo systemctl restart rke2-server.service\n") == 3


@pytest.mark.thorough
def test_a_bug_in_the_survey_also_withholds_the_start_of_an_examination(tmp_path):
    (tmp_path / "planted.py").write_text(
        "from rke2_acceptance.operations.diagnosis import survey\n"
        "survey._has_several_clusters = None\n"
    )
    faults = [{"server-stopped": "rke-cp02"}]
    assert "systemctl start" in run_health(tmp_path, faults)
    screen = run_health(tmp_path, faults, "-p", "planted", fresh=True, PYTHONPATH=str(tmp_path))
    assert "(TypeError)" in screen
    assert "systemctl start" not in screen


def test_merging_keeps_each_expected_value():
    first = Finding("it is 1", code="H24.configuration", where="a1", expected="expected 2")
    (merged,) = merge_findings([first, first.copy_with(expected="expected 3")])
    assert merged.details == ("it is 1, expected 3",)
    (card,) = cards_of([first, first.copy_with(where="a2", expected="expected 3")])
    assert card.rows["observed"] == ["a2: it is 1, expected 3"]


def test_a_sequence_of_commands_is_not_merged_but_a_single_command_is():
    steps = [f"on {node}: {verb}" for node in ("a1", "a2") for verb in ("defrag", "status")]
    assert _build_hint_rows([Finding("is full", fix=steps)]) == {"fix": steps}
    findings = [Finding("is off", fix=[f"on {node}: enable"]) for node in ("a1", "a2")]
    assert _build_hint_rows(findings) == {"fix": ["on a1 and a2: enable"]}


def test_a_roll_names_the_check_and_offers_three_options_to_a_line():
    failures = [Finding("is off", code="H13.disabled", where=f"a{number}") for number in range(7)]
    (finding,) = _report(failures)
    assert "`rke2-acceptance health H13`" in finding.hint
    assert max(line.count("--accept") for line in finding.hint.split("\n")) == 3
    assert list(accept_as_printed(finding.hint)) == [f"H13.disabled=a{n}" for n in range(7)]


def test_a_roll_offers_the_options_for_one_code_together():
    disks = [Finding("is full", code="H11.disk", where=name, cause=name) for name in CONTROL_PLANES]
    assert [finding.hint.count("--accept") for finding in _report(disks)] == [3, 0, 0]


def test_a_roll_offers_no_acceptance_if_a_check_could_not_run():
    full = Finding("is full", code="H11.disk", where="a1")
    unchecked = Finding("timed out", code="H8.unknown", level=Level.UNKNOWN, symptom_of=[full.id])
    (finding,) = _report([full, unchecked])
    assert "--accept" not in finding.hint
    assert "a check could not run, so repair the cause first" in finding.hint


def test_no_printed_start_blocks():
    package = Path(rke2_acceptance.__file__).parent
    start = re.compile(r"""^[^#]*["'].*systemctl}? (?:start|restart|enable --now) (?!.*no.block)""")
    blocking = [
        line
        for layer in ("components", "operations", "records", "session")
        for path in (package / layer).rglob("*.py")
        for line in path.read_text().splitlines()
        if start.search(line)
    ]
    assert blocking == []
