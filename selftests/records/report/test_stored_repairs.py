"""`status` and the log's page show no stored step that was safe only when it was measured."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint, Level, format_findings
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.records.applylog.explanations import Explanation, serialize_explanations
from rke2_acceptance.records.applylog.health.results import serialize_finding
from rke2_acceptance.records.applylog.legacy_text import list_observations
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.history import group_by_run
from rke2_acceptance.records.applylog.step_effects import serialize_warnings
from rke2_acceptance.records.report.console import format_status_lines
from rke2_acceptance.records.report.open_cards import build_failure_cards, build_open_cards
from rke2_acceptance.records.report.pages.sections import RunHistory
from rke2_acceptance.records.report.pages.templating import render_log_page
from rke2_acceptance.records.report.stored_repairs import hide_stored_steps
from rke2_acceptance.records.standing.decision import compute_standing
from rke2_acceptance.session.records import serialize_findings
from selftests.records.applylog.log_builder import AT, IDENTITY, LogBuilder, build_record

NODE = "rke-cp03"
CORRECT = Fix("Correct the file.", Effect.HARMLESS)
RESTART = Fix("Then restart RKE2.", Effect.STOPS_NODE)
HIDDEN = "Steps that may no longer be safe are hidden. To measure again and see them, run `"
SHOWN_EFFECTS = {Effect.HARMLESS, Effect.STOPS, Effect.CHANGES_ETCD}


def drop_effects(value):
    """Return the fields as an earlier release stored them."""
    if isinstance(value, dict):
        return {
            key: drop_effects(item)
            for key, item in value.items()
            if key not in {"effects", "steps"}
        }
    return list(map(drop_effects, value)) if isinstance(value, list) else value


def build_check(steps, code="H13.stopped", observed="it is broken", **facts):
    finding = Finding(observed, where=NODE, code=code, fix=steps)
    return build_record(
        code.partition(".")[0],
        "FAIL",
        observed,
        facts={"results": [serialize_finding(finding)], **facts},
        found=serialize_findings(format_findings([finding])),
    )


def build_explained_check(steps):
    row = Explanation(NODE, suspect="a file", fix=steps, findings=(f"H13.stopped {NODE}",))
    return build_check((), explanations=serialize_explanations([row]))


def build_gate(steps, gate="C.1"):
    finding = Finding("it is broken", diagnose=["kubectl get nodes"], fix=steps)
    return build_record(gate, "FAIL", finding, found=serialize_findings(format_findings([finding])))


def build_gate_with_cause(steps):
    cause = Finding("RKE2 is down", where=NODE, code="rke2-down", cause="down", fix=steps)
    (entry,) = serialize_findings(format_findings([cause]))["findings"]
    effect = {"seen": "it is broken", "symptom_of": [cause.id]}
    return build_record("C.1", "FAIL", "", facts={"causes": [entry]}, found={"findings": [effect]})


BUILDERS = [build_check, build_explained_check, build_gate, build_gate_with_cause]


def store(*records):
    story = LogBuilder().bind()
    for record in records:
        kind = LineKind.CHECK if record.gate.startswith("H") else LineKind.GATE
        story.add(kind, run=record.gate, identity=IDENTITY, **record.to_fields())
    return story.log


def list_cards(log):
    return build_open_cards(compute_standing(log), log)


def render_page(log):
    past = RunHistory(group_by_run(log.lines), {})
    return render_log_page("lab", log, past, at=AT, head=log.lines[-1].head)


def list_steps(record):
    (card,) = list_cards(store(record))
    return [line.removeprefix(f"{NODE}: ") for line in card.rows["fix"]]


@pytest.mark.parametrize("build", BUILDERS)
def test_a_restart_is_replaced_by_the_command_that_measures_again(build):
    record = build((CORRECT, RESTART, Fix("Then start it.", Effect.STARTS)))
    correction, notice = list_steps(record)
    assert correction == CORRECT
    assert notice.startswith(HIDDEN)
    assert RESTART not in "\n".join(format_status_lines(store(record), AT, show_all=True))
    assert RESTART not in render_page(store(record))
    (own_card,) = build_failure_cards([record], store(record))
    assert RESTART in " ".join(own_card.rows["fix"])


@pytest.mark.parametrize(
    ("clause", "is_shown"),
    [
        ("Restart RKE2 on the node.", False),
        ("Reboot the node.", False),
        ("Rotate the node's certificates again, and leave the other nodes alone.", False),
        ("Restart no other server until this one has the new key.", True),
    ],
)
def test_a_step_in_the_stop_clause_of_an_earlier_release_is_hidden(clause, is_shown):
    record = replace(build_gate([RESTART], "node.restarted"), stop=clause)
    assert hide_stored_steps(record).stop == (clause if is_shown else None)


@pytest.mark.parametrize("effect", Effect)
def test_only_a_step_that_can_harm_the_cluster_is_hidden(effect):
    step = Fix("Do it.", effect)
    assert (list_steps(build_check([step])) == [step]) is (effect in SHOWN_EFFECTS)


@pytest.mark.parametrize("build", BUILDERS)
def test_all_steps_of_an_earlier_release_are_hidden(build):
    record = build((CORRECT,))
    assert list_steps(record) == [CORRECT]
    old = replace(record, facts=drop_effects(record.facts), found=drop_effects(record.found))
    (notice,) = list_steps(old)
    assert notice.startswith(HIDDEN)


def test_the_page_lists_a_warning_without_its_restart():
    warning = Finding("it expires soon", code="H1.expiry", level=Level.WARN, fix=[RESTART])
    facts = {"results": [serialize_finding(warning)], "remarks": [warning]}
    page = render_page(store(build_record("H1", "PASS", f"warning: {warning}", facts=facts)))
    assert "it expires soon" in page
    assert RESTART not in page
    assert Effect.STOPS_NODE not in page


def test_the_page_keeps_the_harmless_hint_of_a_gates_warning():
    warnings = [Finding("it is odd", level=Level.WARN, fix=[step]) for step in (RESTART, CORRECT)]
    facts = serialize_warnings({"remarks": warnings})
    record = build_record("C.3", "PASS", f"warning: {'; '.join(warnings)}", facts=facts)
    page = render_page(store(record))
    assert CORRECT in page
    assert RESTART not in page
    assert Effect.STOPS_NODE not in page
    old = replace(record, facts={"remarks": facts["remarks"]})
    assert CORRECT not in render_page(store(old))


def test_a_command_that_only_reads_stays():
    record = build_gate((RESTART,))
    for found in (record.found, drop_effects(record.found)):
        (card,) = list_cards(store(replace(record, found=found)))
        assert card.rows["diagnose"] == ["kubectl get nodes"]


@pytest.mark.parametrize(("code", "is_hidden"), [("H24.stopped", True), ("H24.vip", False)])
def test_the_repair_of_the_catalogue_is_hidden_by_its_effects(code, is_hidden):
    (step,) = list_steps(build_check((), code))
    assert step.startswith(HIDDEN) is is_hidden


def test_a_step_without_effects_has_those_of_its_code():
    (step,) = list_steps(build_check([Fix("Start keepalived.")], "H24.stopped"))
    assert step.startswith(HIDDEN)


def test_a_step_without_effects_is_hidden_only_beside_a_risky_one():
    undeclared = Fix("Stop keepalived.")
    assert list_steps(build_gate([undeclared, CORRECT])) == [undeclared, CORRECT]
    (notice,) = list_steps(build_gate([undeclared, RESTART]))
    assert notice.startswith(HIDDEN)


def test_the_lines_of_an_unlabelled_hint_have_the_effects_of_their_steps():
    hint = Hint(f"{RESTART}\nor accept it")
    finding = Finding("it is broken").copy_with(hint=hint, diagnose=(), fix=(RESTART,))
    found = serialize_findings(format_findings([finding]))
    (card,) = list_cards(store(build_record("C.1", "FAIL", "", found=found)))
    assert card.rows["next"][0].startswith(HIDDEN)
    assert card.rows["next"][1:] == ["or accept it"]


def test_a_step_that_quotes_a_newline_keeps_its_effects():
    finding = Finding("a\nb is broken", fix=[Fix("Restart a\nb now.", Effect.STOPS_NODE)])
    (entry,) = serialize_findings(format_findings([finding]))["findings"]
    assert entry["effects"] == [["stops-node"]]


@pytest.mark.parametrize("gate", ["C.5", "C.5.undo", "restore.next.action", "G.4"])
def test_undos_drills_the_restore_and_the_cleanup_stop_keep_their_steps(gate):
    record = build_gate((RESTART,), gate)
    assert hide_stored_steps(record) is record


def test_the_effects_do_not_end_an_acceptance():
    found = build_gate((RESTART,)).found
    assert list_observations(found) == list_observations(drop_effects(found))


def test_the_split_of_an_earlier_release_still_says_to_change_nothing():
    split = build_check([CORRECT], "H8.member", "there are 2 etcd clusters")
    (notice,) = list_steps(replace(split, facts=drop_effects(split.facts)))
    assert notice.startswith("Change nothing until")
    assert HIDDEN in notice


def test_the_card_of_a_split_comes_first():
    split = build_check([CORRECT], "H8.member", "there are 2 etcd clusters")
    cards = list_cards(store(build_gate((RESTART,)), split))
    assert [card.records[0].gate for card in cards] == ["H8", "C.1"]
