"""The steps for joining again have one action to a line, and a gate's card shows all of them."""

from rke2_acceptance.cluster.queries.known_causes import get_cause
from rke2_acceptance.records.applylog.explanations import Explanation, serialize_explanations
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report.layout import format_cards
from rke2_acceptance.records.report.open_cards import build_failure_cards
from selftests.records.applylog.log_builder import build_record


def test_a_gate_shows_every_step_for_joining_again_on_a_line_of_its_own(monkeypatch):
    monkeypatch.setenv("COLUMNS", "100")
    steps = get_cause("etcd-damaged").list_steps()
    row = Explanation("rke-cp02", suspect="its database is damaged", fix=steps)
    facts = {"explanations": serialize_explanations([row])}
    record = build_record("C.1[rke-cp02]", "FAIL", "a member is down", facts=facts)
    lines = format_cards(build_failure_cards([record], LogState()), max_lines=12)
    actions = [line.strip() for line in lines if line.strip()[:1].isdigit()]
    assert actions == list(steps[-8:])
    assert actions[-1] == "8. start RKE2"
