"""What an edit of the runbook does to verdicts, to the rows and to the signed page."""

import json
from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from rke2_acceptance.procedures.model.declarations import Declarations
from rke2_acceptance.records.applylog.declarations import (
    DIGEST_FACT,
    EDITED_CLAIM_FACT,
    describe_edited_pass,
    parse_declarations,
)
from rke2_acceptance.records.applylog.record import (
    ACCEPTED_FIELD,
    ACCEPTED_LINES_FIELD,
    Acceptance,
    LineKind,
)
from rke2_acceptance.records.report.console import format_done_lines, format_status_lines
from rke2_acceptance.records.standing.approvals import find_approval
from rke2_acceptance.records.standing.decision import compute_standing
from selftests.records.applylog.log_builder import AT, NODES, LogBuilder, build_record
from selftests.records.applylog.test_history import read_as_long_log
from selftests.records.report.test_after_done import approve, attest, list_changes, list_due
from selftests.records.report.test_approval import add_record
from selftests.records.report.test_first_screen_of_log import (
    ACCEPTANCE,
    ADA,
    get_marks,
    render_signed_text,
)

DSR, INGRESS = "DSR shown by packet capture", "the ingress answers from outside"
PERFORMANCE, HUBBLE = "storage: performance", "Hubble sees flows"


def build_phase(*rows, **fields):
    return {
        "phases": [{"name": "edge", "title": "The edge", "location": "a.py:1", "after": ["g"]}],
        "gates": [
            {"id": f"edge.{number}", "claim": "works", "location": "a.py:2", "row": row, **fields}
            for number, row in enumerate(rows, start=1)
        ],
    }


EDGE = build_phase("dsr", INGRESS)


@pytest.fixture
def done():
    yield LogBuilder().accept()
    gates.use_declarations(Declarations())


def declare(story, declared=(), **more):
    return story.add(LineKind.RUN_START, nodes=NODES, mode="lab", declared=dict(declared, **more))


def pass_gates(story, *keys, title="works", verdict="PASS", **facts):
    for key in keys:
        add_record(story, replace(build_record(key, verdict, facts=facts), title=title))
    return story


def test_a_phase_meets_an_untested_row_and_adds_one(done):
    declare(done, EDGE)
    assert (get_marks(done)[DSR], get_marks(done)[INGRESS]) == ("not met", "not met")
    assert get_marks(attest(done, "dsr"))[DSR] == "not met"
    log = pass_gates(done, "edge.1", "edge.2").log
    page, dod = render_signed_text(done), " ".join(format_done_lines(log))
    status = " ".join(format_status_lines(log, AT, show_all=True))
    for claim in (DSR, INGRESS):
        assert f"measured {claim}" in page
        assert f"{claim} [measured]" in dod
        assert f"{claim} [measured]" in status
    assert "15 of 19 rows met" in page
    assert "15 of 19 rows met" in dod
    assert "Own phases: edge (2 of 2 gates done)." in page


def test_a_row_needs_all_of_its_gates(done):
    pass_gates(declare(done, build_phase("Performance", "performance")), "edge.1")
    assert get_marks(done)[PERFORMANCE] == "not met"
    assert get_marks(pass_gates(done, "edge.2"))[PERFORMANCE] == "measured"
    assert get_marks(done.decide("F2.e", "FAIL"))[PERFORMANCE] == "not met"


def test_a_row_says_that_its_gate_has_passed_over_its_checks(done):
    pass_gates(declare(done, EDGE), "edge.1", notes=["the test reached no assertion"])
    assert "no check ran: edge.1" in render_signed_text(done)


def test_an_approval_names_a_row_that_is_gone(done):
    approve(pass_gates(declare(done, EDGE), "edge.1", "edge.2"))
    assert list_changes(declare(done, build_phase("dsr", ""))) == [
        f'"{INGRESS}" is no longer a row',
        "edge.2: new, changed or removed test",
    ]


def test_a_removed_gate_meets_no_row(done):
    pass_gates(declare(done, build_phase("performance", INGRESS)), "edge.1", "edge.2")
    declare(done, build_phase("performance", INGRESS, removed_on="2026-12-01"))
    assert get_marks(done)[PERFORMANCE] == "tested by no gate"
    assert INGRESS not in get_marks(done)


def test_a_row_that_built_in_gates_test_is_not_added_again():
    assert parse_declarations(json.dumps(build_phase("dns"))) is None
    assert parse_declarations(json.dumps(build_phase("DNS from outside")))


def test_a_verdict_counts_only_for_its_claim(done):
    declare(done, claims=[["D2.operator", "three operators run"]], edits=[["D2.operator", "1"]])
    assert list_due(done) == {"D2.operator"}
    pass_gates(done, "D2.operator", title="three operators run", **{EDITED_CLAIM_FACT: True})
    assert not list_due(done)
    assert list_due(declare(done)) == {"D2.operator"}


@pytest.mark.parametrize("gate_id", ["0.3", "0.6", "F2.pre", "G.3"])
def test_the_next_step_has_the_attestation_that_a_new_claim_needs(done, gate_id):
    declare(done.decide(gate_id, "ATTESTED", attested=ADA), claims=[[gate_id, "stricter"]])
    assert f"--attest={gate_id}=" in compute_standing(done.log).next_step.step


def test_a_claim_that_a_release_has_reworded_ends_nothing(done):
    pass_gates(done, "C.7", title="an earlier wording", **{DIGEST_FACT: "1"})
    assert not list_due(declare(done, edits=[["C.7", "1"]]))


def test_a_gate_that_cannot_run_again_keeps_its_verdict(done):
    declare(done, claims=[["F6-3", "restored twice"]], edits=[["F6-3", "1"]])
    assert not list_due(done)
    assert "is for an earlier claim" in " ".join(format_status_lines(done.log, AT))


def test_a_dropped_step_is_due_until_it_is_stated(done):
    pass_gates(done, "D2.flows", title="dropped", **{DIGEST_FACT: "1"})
    declare(
        done, claims=[["D2.flows", "dropped"]], edits=[["D2.flows", "2"]], sign_offs=["D2.flows"]
    )
    assert "--attest=D2.flows=" in compute_standing(done.log).next_step.step
    pass_gates(done, "D2.flows", title="dropped", verdict="ATTESTED", attested=ADA)
    assert get_marks(done)[HUBBLE] == "stated by Ada"
    assert "Dropped: D2.flows." in render_signed_text(done)


def test_the_signed_part_names_the_edited_gates_once(done):
    declare(done, edits=[["C.7", "0123456789ab"], ["F1.ping", "2"]])
    text = f"{describe_edited_pass('C.7')} (digest 0123456789ab)"
    done.add(LineKind.DEVIATION, gate="C.7", deviation=text).decide("C.7", **{DIGEST_FACT: "1"})
    page = render_signed_text(done)
    assert "Edited: C.7, F1.ping." in page
    assert "digest" not in page


def test_an_approval_lists_later_edits_attestations_and_deviations(done):
    def repeat_run(story):
        declare(story, edits=[["C.7", "1"]]).decide("0.3", "ATTESTED", attested=ADA)
        return story.add(LineKind.DEVIATION, gate="F", deviation="runs before W")

    assert list_changes(repeat_run(approve(repeat_run(done)))) == []
    done.decide("C.6", authorization={"name": "Ada", "scope": ["C.6"], "given": "later"})
    assert list_changes(done) == []
    declare(done, edits=[["C.8", "1"]])
    done.decide("0.3", "ATTESTED", attested=ADA | {"text": "on staging only"})
    done.add(LineKind.DEVIATION, gate="G.6", deviation="ran by hand")
    assert list_changes(done) == [
        "C.7, C.8: new, changed or removed test",
        "0.3: new attestation",
        "G.6: deviation: ran by hand",
    ]


def test_an_approval_lists_an_acceptance_that_repeats_earlier_words(done):
    def accept(node):
        failure = done.decide(f"D.6[{node}]", "FAIL").lines[-1]
        acceptance = Acceptance.from_json(ACCEPTANCE, Verdict.FAIL)
        fields = {ACCEPTED_FIELD: ACCEPTANCE, ACCEPTED_LINES_FIELD: [failure.seq]}
        done.add(LineKind.DEVIATION, gate="D.6", node=node, deviation=str(acceptance), **fields)
        return f"D.6[{node}]: deviation: {acceptance}"

    first, second, *_ = NODES["worker"]
    accept(first)
    for node in (second, first):
        approve(done)
        change = accept(node)
        assert [text for text in list_changes(done) if "deviation" in text] == [change]


@pytest.mark.parametrize("change", [{"removed_on": "2026-12-01"}, {"hosts": ["worker"]}])
def test_an_approval_lists_a_changed_declaration_each_time(done, change):
    pass_gates(declare(done, build_phase("")), "edge.1")
    for fields in (change, {}, change):
        declare(approve(done), build_phase("", **fields))
        assert "edge.1: new, changed or removed test" in list_changes(done)


def test_an_approval_lists_the_gates_of_a_phase_that_has_lost_its_prerequisite(done):
    declared = build_phase("")
    approve(pass_gates(declare(done, declared), "edge.1"))
    declare(done, declared, phases=[declared["phases"][0] | {"after": []}])
    assert list_changes(done) == ["edge.1: new, changed or removed test"]


def test_a_test_that_has_only_moved_is_no_change_since_an_approval(done):
    approve(pass_gates(declare(done, build_phase("")), "edge.1"))
    assert list_changes(declare(done, build_phase("", location="b.py:9"))) == []


REPAIRED = [
    '"Argo CD reconciles from Git" is measured',
    '"Git keeps the desired state" is measured',
    "the Definition of Done is complete",
]


@pytest.mark.parametrize(("ending_verdict", "others"), [("PASS", []), ("FAIL", REPAIRED)])
def test_an_approval_lists_a_deviation_that_had_ended_and_is_back(done, ending_verdict, others):
    def run_gate(run, deviates, verdict="PASS"):
        if deviates:
            done.add(LineKind.DEVIATION, run=run, gate="G.6", deviation="ran by hand")
        return add_record(done, build_record("G.6", verdict), run=run)

    approve(run_gate("first", deviates=True))
    assert list_changes(run_gate("second", deviates=True)) == []
    approve(run_gate("third", deviates=False, verdict=ending_verdict))
    changes = list_changes(run_gate("fourth", deviates=True))
    assert changes == [*others, "G.6: deviation: ran by hand"]


def test_a_long_log_keeps_each_deviation_of_a_gate(done):
    approve(done)
    for text in ("ran by hand", "ran late"):
        done.add(LineKind.DEVIATION, gate="G.6", deviation=text)
    log = read_as_long_log(done)
    assert find_approval(compute_standing(log), log).changes == [
        "G.6: deviation: ran by hand",
        "G.6: deviation: ran late",
    ]
