"""A program's own error comes before a mere absence, and hazards keep their places."""

from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.argocd import check_installed_elsewhere
from rke2_acceptance.components.preconditions.finding_helpers import require_ansible_started
from rke2_acceptance.operations.health.policy import share_cause_between_nodes
from rke2_acceptance.procedures.gates import GATES
from rke2_acceptance.records.applylog.explanations import (
    CAUSES,
    EXPLANATIONS,
    Explanation,
    get_explanations,
    serialize_explanations,
)
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report.cards import Card, CardStatus, build_problem_cards, sort_cards
from rke2_acceptance.records.report.evidence_order import Evidence
from rke2_acceptance.records.report.problems import group_by_cause
from rke2_acceptance.session.records import serialize_finding, serialize_findings
from selftests.records.report.test_gate_causes import create_record


def record_finding(gate_id, finding, verdict="FAIL", *, explanations=(), causes=()):
    facts = {EXPLANATIONS: serialize_explanations(explanations), CAUSES: list(causes)}
    return create_record(gate_id, serialize_findings(finding, has_links=True), verdict, facts=facts)


def record_fault(code, node, verdict="FAIL", *, logged=()):
    """Return the record of a gate whose only finding follows from this measured fault."""
    cause = Finding(f"has the fault {code}", where=node, code=code, hint=Fix("Apply the role."))
    return record_finding(
        "C.4",
        Finding("is missing", where=node, symptom_of=[cause.id]),
        verdict,
        explanations=[Explanation(node, logged=logged, findings=(cause.id,))],
        causes=[serialize_finding(cause, None)],
    )


FAILED_START = record_fault(Cause.RKE2_DOWN, "rke-cp02", logged=("journal: not authorized",))
NOT_REACHED = record_fault(Cause.RKE2_ABSENT, "rke-cp03")


@pytest.mark.parametrize("verdict", ["FAIL", "UNKNOWN"])
@pytest.mark.parametrize("code", [Cause.RKE2_DOWN, Cause.ETCD_DOWN, Cause.UNREGISTERED])
def test_a_failed_join_comes_before_the_nodes_that_the_play_never_reached(code, verdict):
    records = [NOT_REACHED, record_fault(code, "rke-cp02", verdict)]
    first, second = build_problem_cards(records, LogState())
    assert first.headline.startswith("rke-cp02")
    assert first.status is CardStatus.STOP
    assert second.rows["fix"][0].startswith("Repair rke-cp02 first")


@pytest.mark.parametrize(
    "record",
    [
        record_fault(Cause.RKE2_DOWN, "rke-cp03"),
        record_fault(Cause.KEEPALIVED_ABSENT, "rke-cp03"),
    ],
)
def test_a_node_with_an_error_comes_before_one_that_was_never_started(record):
    assert build_problem_cards([record, FAILED_START], LogState())[0].records == [FAILED_START]


@pytest.mark.parametrize(
    ("verdict", "code", "first_gate"),
    [("UNKNOWN", "", "0.9"), ("FAIL", FindingCode.ABSENT, "0.9"), ("FAIL", "", "0.5")],
)
def test_an_error_overtakes_an_absence_but_not_a_wrong_state(verdict, code, first_gate):
    records = [
        record_finding("0.5", Finding("the first", code=code), verdict),
        record_finding("0.9", Finding("the second", code=FindingCode.PROGRAM_ERROR), verdict),
    ]
    assert build_problem_cards(records, LogState())[0].gate_names == first_gate


@pytest.mark.parametrize(
    "record",
    [
        record_finding(next(gate.id for gate in GATES if gate.has_cleanup_stop), "a key is left"),
        record_finding("C.1", Finding("two clusters", shows=Cause.ETCD_SPLIT)),
        record_finding("0.4", Finding("a readable key", shows=Cause.EXPOSED_KEY)),
        record_fault(Cause.UNREACHABLE, "rke-cp01", "UNKNOWN"),
        record_fault(Cause.FOUNDER_LOST, "rke-cp01"),
    ],
)
def test_a_hazard_or_an_unreachable_host_stays_before_an_error(record):
    cards = build_problem_cards([NOT_REACHED, FAILED_START, record], LogState())
    assert [card.records for card in cards] == [[record], [FAILED_START], [NOT_REACHED]]


def test_a_freeze_and_undos_stay_before_an_error_whatever_their_evidence():
    statuses = [CardStatus.FROZEN, CardStatus.UNDO_FAILED, CardStatus.UNDO_NOT_CONFIRMED]
    cards = build_problem_cards([FAILED_START], LogState())
    cards += [
        Card(status, "", "", records=[NOT_REACHED], evidence=Evidence.ABSENCE)
        for status in statuses
    ]
    assert [card.status for card in sort_cards(cards)] == [*statuses, CardStatus.STOP]


@pytest.mark.parametrize(
    ("code", "level", "is_about_tenant", "is_overtaken"),
    [
        ("H19.missing", Level.FAIL, False, True),
        ("H19.missing", Level.FAIL, True, False),
        ("H19.missing", Level.WARN, False, False),
        ("H10.quorum", Level.FAIL, False, False),
        ("H16.not-ready", Level.FAIL, False, False),
    ],
)
def test_health_follows_the_same_rule(code, level, is_about_tenant, is_overtaken):
    urgent = Finding("is gone", where="a", code=code, urgency=min(Urgency))
    crash = Finding("crashes", where="b/c", code="H17.crash-loop", level=level)
    row = Explanation(
        "pod b/c", is_conclusive=True, findings=(crash.id,), is_about_tenant=is_about_tenant
    )
    assert group_by_cause([urgent, crash], [row])[0].main == (crash if is_overtaken else urgent)


def record_pod(gate_id, pod, workload, reason):
    finding = Finding("is not Ready", where=pod)
    row = Explanation(
        pod, suspect=f"{pod} {reason}", findings=(finding.id,), chain=(pod,), causes=(workload,)
    )
    return record_finding(gate_id, finding, explanations=[row])


@pytest.mark.parametrize(
    ("workload", "reason", "count"), [("dns", "hangs", 1), ("dns", "exits", 2), ("csi", "hangs", 2)]
)
def test_pods_share_a_card_if_their_cause_and_workload_are_the_same(workload, reason, count):
    records = [
        record_pod("E.2", "pod-1", "dns", "hangs"),
        record_pod("E.3", "pod-2", workload, reason),
    ]
    assert len(build_problem_cards(records, LogState())) == count


def test_only_the_import_error_of_ansible_is_quoted():
    stderr = "password: hunter2\nModuleNotFoundError: No module named 'ansible' hunter2\n"
    with pytest.raises(InconclusiveError, match="No module named 'ansible'") as error:
        require_ansible_started(Mock(rc=1, stderr_text=stderr, request=Mock(host="ops")))
    assert "hunter2" not in str(error.value)
    require_ansible_started(Mock(rc=0, stderr_text=stderr))
    require_ansible_started(Mock(rc=1, stderr_text="ERROR! Syntax Error while loading YAML."))


@pytest.mark.parametrize(
    ("namespaces", "count"), [(["default"], 1), (["argocd", "team"], 0), ([], 0)]
)
def test_argo_cd_is_misplaced_only_if_its_own_namespace_has_no_server(namespaces, count):
    argocd = Mock(cluster=Mock(names={}))
    argocd.server_pods.return_value.pods = [Mock(namespace=name) for name in namespaces]
    assert len(check_installed_elsewhere(argocd)) == count
    argocd.server_pods.side_effect = InconclusiveError("forbidden")
    assert not check_installed_elsewhere(argocd)


def test_hosts_share_an_obstacle_whatever_the_words_of_their_findings():
    findings = [
        Finding(f"no sudo on {name}", where=name, cause=name, level=Level.UNKNOWN)
        for name in ("cp1", "cp2")
    ]
    assert len(group_by_cause(map(share_cause_between_nodes, findings))) == 2
    shared = [finding.copy_with(obstacle="no sudo") for finding in findings]
    assert len(group_by_cause(map(share_cause_between_nodes, shared))) == 1


def test_the_nodes_of_an_explanation_are_recovered_from_an_old_log():
    old = Explanation("pod kube-system/etcd-cp2", chain=("node cp1", "pod kube-system/etcd-cp2"))
    (row,) = get_explanations([record_finding("C.4", "is missing", explanations=[old])])
    assert (row.failed_node, row.server) == ("cp1", "cp2")
