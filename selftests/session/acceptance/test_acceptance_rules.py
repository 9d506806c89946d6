"""Which failures can be accepted, and for how long. These tests use a real log, but no host."""

import random
from dataclasses import replace
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, combine_findings, format_findings
from rke2_acceptance.cluster.queries.milestones import INSPECTED_AFTERWARDS, LOCKING, RECOVERED
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.causes import HAZARDS, Cause
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.common.messages.text import format_first_names, join_abbreviated
from rke2_acceptance.procedures.gates import GATES, Phase, get_gate
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.legacy_text import has_omissions
from rke2_acceptance.records.applylog.record import GateRecord, LineKind
from rke2_acceptance.records.applylog.state.acceptances import (
    AcceptanceRefusedError,
    list_records_to_accept,
)
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from rke2_acceptance.records.report.cards import build_problem_cards
from rke2_acceptance.records.report.console import format_done_lines, format_status_lines
from rke2_acceptance.records.report.findings import summarize_findings
from rke2_acceptance.records.report.pages.render import write_log_page
from rke2_acceptance.session.commands.accept import _accept
from rke2_acceptance.session.order.accepted_gates import find_lasting_acceptance
from rke2_acceptance.session.order.admission import find_blocking_reason
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.run import Run
from selftests import passed
from selftests.session.suite import WETOPI

BEFORE_RESTORE = {"0.1", "0.2", "0.3", "0.5", "0.9"}
NEVER = {
    *("B.1", "B.5", "C.1", "C.2", "C.5", "C.6", "0.8", "F2.enc-i", "F2.enc-ii", "G.3", "G.4"),
    *("F6-1", "P1", "P2", "P3", "P4", "F6-2", "F6-3", "F6-3.journal", "F6-1R", "F6-2R"),
    *("F2.bound", "F2.b", "F2.c"),
}
PLAN = {"sha256": "a" * 64, "destroys_nothing": True}
_load_cluster = cache(lambda: load_inventory(Path(WETOPI)))


class Site:
    """A log to which a test adds measurements and acceptances, as the session does."""

    def __init__(self, reports, *, has_workers=True):
        self.ledger = Ledger.open(reports, "lab")
        self.run = Run(_load_cluster(), self.ledger, [], "Ada", identity="one")
        self.run.drills = SimpleNamespace(is_in_scope=lambda _: True)
        self.ledger.append(LineKind.IDENTITY, identity="one", workers=3 * has_workers)

    def measure(self, gate_id, *findings, error=CheckFailedError, host=None, **fields):
        """Record a result with these findings, and return its verdict."""
        key = f"{gate_id}[{host}]" if host else gate_id
        attempt = GateAttempt(get_gate(gate_id), None, key, datetime.now(UTC), host=host, **fields)
        attempt.call_completed = not findings
        if findings:
            attempt.errors["call"] = error(format_findings(findings))
            attempt.has_lost_connection = self.run.has_lost_connection(attempt)
            attempt.acceptance = find_lasting_acceptance(self.run, attempt)
        return self.run.finish_gate(attempt).verdict

    def accept(self, name, reason="it was reviewed"):
        """Accept a gate, and return the reason for a refusal or an empty string."""
        try:
            records = list_records_to_accept(name, self.ledger.read(), self.run.graph)
        except AcceptanceRefusedError as refusal:
            return str(refusal)
        for record in records:
            _accept(self.run, record, reason)
        return ""

    def get_status(self, key):
        """Return the gate's status according to the log."""
        return self.run.gate_statuses.get_status(key)


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


def test_the_gates_that_protect_data_and_secrets_are_never_accepted(site):
    assert {gate.id for gate in GATES if not gate.acceptable} >= NEVER
    for gate_id in NEVER:
        site.measure(gate_id, "wrong")
        assert "could lose data" in site.accept(gate_id)


@pytest.mark.parametrize(
    ("gate_id", "code", "has_workers", "is_offered"),
    [
        ("C.4", FindingCode.TOLERABLE, True, True),
        ("C.4", FindingCode.TOLERABLE, False, False),
        ("C.4", "", True, False),
        ("C.1", FindingCode.TOLERABLE, True, False),
    ],
)
def test_a_card_offers_only_an_acceptance_that_works(
    tmp_path, gate_id, code, has_workers, is_offered
):
    site = Site(tmp_path, has_workers=has_workers)
    site.measure(gate_id, Finding("wrong", code=code))
    (card,) = build_problem_cards([site.get_status(gate_id).record], site.ledger.read())
    assert (f"--accept={gate_id}: REASON" in str(card.follow_up)) is is_offered
    assert not (is_offered and site.accept(gate_id))


def test_a_gate_of_a_user_is_not_accepted(site):
    gate = replace(get_gate("E.0"), declared_at="gates.py:1")
    site.run.graph = SimpleNamespace(get_gate=lambda _: gate)
    assert "only built-in gates" in site.accept("E.0")


def test_a_line_that_accepts_such_a_gate_counts_for_nothing(site):
    site.measure("C.1", "wrong")
    _accept(site.run, site.get_status("C.1").record, "written by hand")
    assert not site.get_status("C.1").is_satisfied


def test_accepted_is_not_a_verdict_of_the_log(site):
    site.ledger.append(LineKind.GATE, gate="E.0", verdict="ACCEPTED", identity="one")
    assert site.get_status("E.0").record.verdict is Verdict.UNKNOWN


def test_only_a_failure_that_counts_is_accepted(site):
    assert "no result" in site.accept("E.0")
    site.measure("E.0")
    assert "it is PASS" in site.accept("E.0")
    site.measure("E.0", "wrong", interrupted=True)
    assert "interrupted" in site.accept("E.0")
    site.measure("E.0", Finding("skipped", code=FindingCode.SKIPPED), error=InconclusiveError)
    assert "skipped" in site.accept("E.0")
    site.run.identity = None
    site.measure("E.0", "wrong")
    assert "could not be identified" in site.accept("E.0")


def test_the_refusal_for_a_wiped_cluster_says_that_its_data_is_gone(site):
    site.measure("E.0", "wrong")
    site.run.write_log(LineKind.IDENTITY, identity=None, reason=None)
    assert "data is gone" in site.accept("E.0")


def test_a_gate_that_is_left_out_is_not_accepted(site):
    site.measure("E.0", "wrong")
    site.run.graph = site.run.graph.procedure.expand({}, frozenset())
    assert "does not apply" in site.accept("E.0")


@pytest.mark.parametrize("hazard", HAZARDS)
def test_a_hazard_is_not_accepted_until_a_complete_measurement_lacks_it(site, hazard):
    logged = [f"finding {number}" for number in range(60)]
    site.measure("B.3", *logged, Finding("danger").copy_with(shows=hazard))
    assert HAZARDS[hazard] in site.accept("B.3")
    site.measure("B.3", "no answer", error=InconclusiveError)
    assert HAZARDS[hazard] in site.accept("B.3")
    site.measure("B.3", *combine_findings(["harmless"], ["no answer"]))
    assert HAZARDS[hazard] in site.accept("B.3")
    site.measure("B.3", "harmless")
    assert not site.accept("B.3")


@pytest.mark.parametrize(
    ("summary", "refusal"),
    [
        ("2 nodes hold the VIP 10.72.0.20", HAZARDS[Cause.DUPLICATE_ADDRESS]),
        ("the join token has mode 0644", HAZARDS[Cause.EXPOSED_KEY]),
        ("2 separate etcd clusters respond", HAZARDS[Cause.ETCD_SPLIT]),
        ("interrupted by SIGTERM during W-1", "interrupted"),
    ],
)
def test_the_results_of_earlier_releases_are_refused_alike(site, summary, refusal):
    record = GateRecord("B.3", None, Verdict.FAIL, summary, datetime.now(UTC), 0)
    site.ledger.append(LineKind.GATE, identity="one", **record.to_fields())
    assert refusal in site.accept("B.3")
    harmless = replace(record, summary="the join token has mode 0400")
    site.ledger.append(LineKind.GATE, identity="one", **harmless.to_fields())
    assert not site.accept("B.3")


@pytest.mark.parametrize(
    ("findings", "options"),
    [
        (["other"], {}),
        (["wrong", "other"], {}),
        ([Finding("wrong", where="rke-cp02")], {}),
        ([Finding("wrong", details=["new"])], {}),
        (combine_findings(["wrong"], ["no answer"]), {}),
        (combine_findings([format_findings(["wrong"])], ["no answer"]), {}),
        (["wrong"], {"error": InconclusiveError}),
        (["wrong"], {"interrupted": True}),
        (["wrong"], {"facts": {"code_digest": "edited"}}),
    ],
)
def test_any_change_but_that_of_the_advice_ends_an_acceptance(site, findings, options):
    site.measure("E.0", "wrong")
    site.accept("E.0")
    assert site.measure("E.0", Finding("wrong", hint="other advice")) is Verdict.ACCEPTED
    assert not site.measure("E.0", *findings, **options).satisfies_dependents
    assert "the acceptance of E.0 has ended" in site.run.notes[-1]
    assert site.measure("E.0", "wrong") is Verdict.FAIL


@pytest.mark.parametrize(
    "findings",
    [
        [Finding("wrong", identity=[join_abbreviated("abcdefg")])],
        [excerpt("long " * 200)],
        [join_abbreviated("abcdefg")],
        [format_first_names("abcdefg", 3)],
    ],
)
def test_findings_that_were_not_logged_in_full_are_accepted_only_once(site, findings):
    site.measure("E.0", *findings)
    assert not site.accept("E.0")
    assert site.measure("E.0", *findings) is Verdict.FAIL


@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        (LineKind.IDENTITY, {"identity": "two"}),
        (LineKind.STEP, {"stales": True}),
        (LineKind.GATE, {"gate": "C.1", "verdict": "FAIL", "identity": "one"}),
    ],
)
def test_an_acceptance_ends_when_its_verdict_stops_counting(site, kind, fields):
    site.measure("E.0", "wrong")
    site.accept("E.0")
    site.ledger.append(kind, **fields)
    assert not site.get_status("E.0").is_satisfied
    assert site.measure("E.0", "wrong") is Verdict.FAIL


def test_an_acceptance_does_not_cover_a_result_that_was_logged_meanwhile(site):
    site.measure("E.0", "wrong")
    record = site.get_status("E.0").record
    site.measure("E.0", "other")
    _accept(site.run, record, "too late")
    assert not site.get_status("E.0").is_satisfied


def test_a_plan_is_accepted_only_if_it_destroys_nothing_and_only_for_its_digest(site):
    for facts in ({}, {"plan": PLAN | {"destroys_nothing": False}}):
        site.measure("F0.plan", "wrong", facts=facts)
        assert "destroys nothing" in site.accept("F0.plan")
    site.measure("F0.plan", "wrong", facts={"plan": PLAN})
    assert not site.accept("F0.plan")
    assert site.measure("F0.plan", "wrong", facts={"plan": PLAN}) is Verdict.ACCEPTED
    other = PLAN | {"sha256": "b" * 64}
    assert site.measure("F0.plan", "wrong", facts={"plan": other}) is Verdict.FAIL


def test_a_plan_that_release_0_7_has_checked_is_not_accepted(site):
    """That release did not record whether the plan destroys something."""
    site.measure("F0.plan", "wrong", facts={"plan": {"sha256": PLAN["sha256"]}})
    assert "destroys nothing" in site.accept("F0.plan")


def test_a_drill_is_not_accepted_while_an_undo_is_open(site):
    site.measure("W-2", "wrong")
    undo = GateRecord("W-2.undo", None, Verdict.FAIL, "it stays down", datetime.now(UTC), 0)
    site.ledger.append(LineKind.GATE, identity="one", **undo.to_fields())
    assert "has recovered" in site.accept("W-2")


def test_accepting_again_corrects_the_reason(site):
    site.measure("E.0", "wrong", error=InconclusiveError)
    for reason in ("a typo", "the correction", "a later correction"):
        assert not site.accept("E.0", reason)
        assert site.get_status("E.0").record.acceptance.reason == reason
        assert site.measure("E.0", "wrong", error=InconclusiveError) is Verdict.ACCEPTED
        assert site.get_status("E.0").record.acceptance.reason == reason


def test_a_drill_is_accepted_only_once_the_cluster_has_recovered(site):
    site.measure("W-2", "wrong")
    site.accept("W-2")
    for step, state in ((LOCKING, "done"), ("reboot", "sending"), (RECOVERED, "failed")):
        site.run.log_step(step, gate="W-2", state=state)
    assert site.measure("W-2", "wrong") is Verdict.FAIL
    site.ledger.append(LineKind.RUN_END, status=1)
    assert "has recovered" in site.accept("W-2")
    site.run.log_step(INSPECTED_AFTERWARDS, gate="W-2", of=site.ledger.run, state="done")
    assert not site.accept("W-2")


@pytest.mark.parametrize("gate_id", ["F0.apply", "F1.a"])
@pytest.mark.parametrize("code", [FindingCode.SIGN_OFF_REQUIRED, FindingCode.ATTESTATION_REJECTED])
def test_an_acceptance_does_not_replace_an_attestation_that_is_verified(site, gate_id, code):
    site.measure(gate_id, Finding("no attestation", code=code), error=InconclusiveError)
    assert f"--attest='{gate_id}=TEXT'" in site.accept(gate_id)


def test_attesting_another_address_does_not_hide_a_duplicate(site):
    site.measure("F1.a", Finding("in use").copy_with(shows=Cause.DUPLICATE_ADDRESS))
    site.measure("F1.a", "the addresses differ")
    assert "duplicate address" in site.accept("F1.a")


def test_a_drill_that_was_started_again_is_not_accepted(site):
    site.measure("W-2", "wrong")
    site.run.log_step(LOCKING, gate="W-2", state="done")
    assert "has not ended" in site.accept("W-2")


def test_an_acceptance_covers_only_the_nodes_that_had_failed(site):
    first, second, third = passed.WORKERS
    site.measure("D.6", "wrong", host=first)
    site.measure("D.6", "wrong", host=second)
    assert not site.accept(f"D.6[{first}]")
    assert not site.get_status(f"D.6[{second}]").is_satisfied
    assert not site.accept("D.6")
    assert site.measure("D.6", "wrong", host=second) is Verdict.ACCEPTED
    assert site.measure("D.6", "wrong", host=third) is Verdict.FAIL


def test_the_restore_test_starts_on_five_acceptances_and_no_other(tmp_path):
    site = Site(tmp_path, has_workers=False)
    passed.write(site.ledger, (gate for gate in GATES if gate.phase.position < Phase.F6.position))
    passed.write(site.ledger, map(get_gate, ("F6-1", "P1")))
    for gate_id in BEFORE_RESTORE:
        site.measure(gate_id, "wrong")
        assert not site.accept(gate_id)
    assert find_blocking_reason(site.run, get_gate("P2"), None, attest_only=False) is None
    site.measure("0.6", "wrong")
    assert "phase F6 is still due" in site.accept("0.6")
    passed.write(site.ledger, (gate for gate in GATES if gate.phase is Phase.F6))
    assert not site.accept("0.6")
    assert "acceptance of 0.6" in find_blocking_reason(
        site.run, get_gate("P2"), None, attest_only=False
    )


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(8))
def test_random_failures_acceptances_and_later_runs(tmp_path, seed):
    rng = random.Random(seed)
    site = Site(tmp_path, has_workers=False)
    is_restore_due = seed % 2 == 0
    last = Phase.C if is_restore_due else Phase.E
    done = [gate for gate in GATES if gate.phase.position <= last.position]
    passed.write(site.ledger, [*done, get_gate("F6-1"), get_gate("P1")])
    candidates = [
        gate.id
        for gate in done
        if gate.scope == "cluster" and not gate.attested and gate.phase is not Phase.F6
    ]
    gate_ids = [rng.choice(["0.1", "0.2", "0.5", "0.9"]), *rng.sample(candidates, 2)]
    latest = {}
    accepted = set()
    ever_accepted = set()
    for _ in range(60):
        gate_id = rng.choice(gate_ids)
        if rng.random() < 0.4:
            is_acceptable = get_gate(gate_id).acceptable
            is_allowed = gate_id in BEFORE_RESTORE if is_restore_due else is_acceptable
            is_expected = is_allowed and bool(latest.get(gate_id))
            head = site.ledger.head
            assert bool(site.accept(gate_id)) != is_expected
            assert (site.ledger.head != head) == is_expected
            accepted |= {gate_id} if is_expected else set()
        else:
            findings = rng.choice([[], ["one"], ["one"], ["one"], ["two"], ["one", "two"]])
            if findings != latest.get(gate_id) or not site.get_status(gate_id).is_satisfied:
                accepted.discard(gate_id)
            latest[gate_id] = findings
            expected = "ACCEPTED" if gate_id in accepted else "FAIL" if findings else "PASS"
            assert site.measure(gate_id, *findings) == expected
        if accepted - BEFORE_RESTORE:
            assert find_blocking_reason(site.run, get_gate("P2"), None, attest_only=False)
        for new_id in accepted - ever_accepted:
            _assert_shown_as_accepted(site, new_id)
        ever_accepted |= accepted
        assert not any(site.get_status(other).counts_as_done for other in accepted)
    assert ever_accepted
    assert {line.fields.get("verdict") for line in site.ledger.lines()} == {None, "PASS", "FAIL"}


def _assert_shown_as_accepted(site, gate_id):
    log = site.ledger.read()
    now = datetime.now(UTC)
    rows = [line.split()[:2] for line in format_status_lines(log, now, show_all=True)]
    assert [gate_id, "ACCEPTED"] in rows
    assert [gate_id, "PASS"] not in rows
    done = "\n".join(format_done_lines(log))
    assert f" {gate_id} ACCEPTED" in done
    assert f" {gate_id} PASS" not in done
    page = write_log_page(site.ledger.folder, log, now).read_text()
    assert f'>{gate_id}</span><span class="badge ACCEPTED">' in page


def test_the_words_of_a_new_record_do_not_refuse_an_acceptance(site):
    site.measure("E.0", "helm was interrupted by SIGPIPE, and 2 nodes hold the VIP")
    assert not site.accept("E.0")


def test_an_abbreviated_list_ends_an_acceptance_in_any_wording(site, monkeypatch):
    monkeypatch.setattr("rke2_acceptance.common.messages.text.format_omitted", "another {}".format)
    names = format_first_names("abc", 1)
    site.measure("E.0", names)
    assert not site.accept("E.0")
    assert site.measure("E.0", names) is Verdict.FAIL


@pytest.mark.parametrize("entry", [{"seen": "a and 3 more"}, {"seen": "a…"}, {"rows": ["a"] * 50}])
def test_omissions_are_inferred_only_for_earlier_releases(entry):
    assert has_omissions({"findings": [entry]})
    assert not has_omissions({"findings": [entry], "abbreviated": False})


def test_diagnosis_and_repair_keep_their_labels_in_the_log(site):
    site.measure("E.0", Finding("wrong", diagnose=["read\nthis"], fix=["repair it"]))
    _, rows = summarize_findings([site.ledger.read().current.records["E.0"]])
    assert rows["diagnose"] == ["read", "this"]
    assert rows["fix"] == ["repair it"]


def lose(site, gate_id, host="wetopi-ops01", *others):
    """Record that the host is unreachable, which the transport blames on the way if it is a hop."""
    site.run.client = SimpleNamespace(
        bastion=SimpleNamespace(is_cut_off={"wetopi-ops01", "jump"}.issuperset)
    )
    finding = Finding("is unreachable", where=host, code=FindingCode.SSH_UNREACHABLE)
    return site.measure(gate_id, finding, *others, error=InconclusiveError)


def get_reported_verdict(site, key):
    statuses = list_gate_statuses(site.ledger.read())
    return next(status.record.verdict for status in statuses if status.key == key)


@pytest.mark.parametrize(
    ("gate_id", "arguments", "verdict"),
    [
        ("E.0", (), Verdict.PASS),
        ("E.0", ("jump",), Verdict.PASS),
        ("E.0", ("rke-cp02",), Verdict.UNKNOWN),
        ("E.0", ("wetopi-ops01", "unexpected output"), Verdict.UNKNOWN),
        ("W-1", (), Verdict.UNKNOWN),
    ],
)
def test_losing_only_the_connection_replaces_no_verdict(site, gate_id, arguments, verdict):
    site.measure(gate_id)
    assert lose(site, gate_id, *arguments) is Verdict.UNKNOWN
    assert get_reported_verdict(site, gate_id) is verdict
    assert not site.get_status(gate_id).is_satisfied


def test_a_failure_outlasts_the_loss_of_the_bastion(site):
    site.measure("E.0", "wrong")
    lose(site, "E.0")
    assert site.get_status("E.0").record.verdict is Verdict.FAIL


@pytest.mark.parametrize("is_identified", [True, False])
@pytest.mark.parametrize(("fault", "verdict"), [("wrong", "ACCEPTED"), ("worse", "FAIL")])
def test_an_acceptance_outlasts_a_lost_connection(site, is_identified, fault, verdict):
    site.measure("0.5", "wrong")
    assert not site.accept("0.5")
    if not is_identified:
        site.ledger.append(LineKind.IDENTITY, identity=None, reason="the bastion is down")
    for _ in range(2):
        assert lose(site, "0.5") is Verdict.UNKNOWN
    assert not site.get_status("0.5").is_satisfied
    assert "has ended" not in str(site.run.notes)
    site.ledger.append(LineKind.IDENTITY, identity="one")
    assert site.measure("0.5", fault) == verdict
