"""What a gate's row says that it expected and observed."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.inventory.access import ApiLogin
from rke2_acceptance.cluster.queries.context import NARROWER_CLAIM
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.records.report.pages.observations import list_expected, list_observed
from rke2_acceptance.records.report.pages.templating import format_paragraphs
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.records import _build_gate_record, serialize_findings
from selftests.components.world import healthy


def test_a_failure_shows_both_values(make_record):
    finding = Finding("mode 644", where="worker-1", expected="expected 600", hint="run chmod")
    record = replace(
        make_record("D.4", Verdict.FAIL), title="it is private", found=serialize_findings(finding)
    )

    assert list_expected(record) == ["it is private", "expected 600"]
    assert list_observed(record) == ["worker-1: mode 644"]


def test_a_warning_is_not_hidden_behind_many_facts(make_record):
    facts = {f"fact {number}": number for number in range(9)} | {"remarks": ["a slow disk"]}

    observed = list_observed(make_record("C.1", facts=facts))

    assert observed[:2] == ["warning: a slow disk", "fact 0: 0"]
    assert observed[-1] == "and more in the details"


def test_a_pass_without_facts_names_only_the_hosts_that_responded(make_record):
    evidence = [
        {"host": "server-1", "command": "ask", "rc": 0, "stdout": "ok\n"},
        {"host": "server-2", "command": "ask", "unanswered": "timed out"},
    ]

    record = make_record("B.1", facts={}, evidence=evidence)

    observed = list_observed(replace(record, stop="it fails"))
    assert observed == ["The check found no problem in 1 response from server-1."]
    observed = list_observed(replace(record, stop=""))
    assert observed == ["On server-1, `ask` exited 0 with the output `ok`."]


def test_a_recorded_sentence_replaces_the_facts_but_not_the_limits_of_the_pass(make_record):
    facts = {"observed": "It ran.", "pods": {"a": 1}, "remarks": ["slow"], "not exercised": ["DNS"]}

    observed = list_observed(make_record("C.6", facts=facts))

    assert observed == ["warning: slow", "It ran.", "The drill did not exercise DNS."]


def test_facts_with_a_known_name_and_another_shape_are_shown_as_recorded(make_record):
    facts = {"observed": [1, "a"], "versions": 2, "snapshot": {"name": "a"}}

    observed = list_observed(make_record("C.1", facts=facts))

    assert observed == ["observed: 1, a", "versions: 2", "snapshot: name: a"]


def test_a_shortened_quotation_is_still_escaped_code():
    paragraph = format_paragraphs([f"it printed `<b>{'long ' * 100}`"])

    assert paragraph.startswith("<p>it printed <code>&lt;b&gt;long")
    assert paragraph.endswith("…</code></p>")


@pytest.mark.parametrize(
    ("check", "claim", "unverified"),
    [
        ("H5", "Every etcd node has an intact, recent snapshot.", "intact"),
        ("H15", "All nodes have the same RKE2 on their disks.", "disks"),
        ("H20", "Volumes have free space and inodes.", "inodes"),
        ("H35", "The API is ready on every API server.", "ready"),
    ],
)
def test_a_row_without_ssh_claims_only_what_was_checked(tmp_path, check, claim, unverified):
    gate = replace(get_gate("E.6"), id=check, title=claim)
    attempt = GateAttempt(gate, None, check, datetime.now(UTC))
    cluster = healthy().cluster
    api_only = replace(cluster, api_login=ApiLogin("https://api.example", "kubectl"))

    assert _build_gate_record(attempt, cluster, None, tmp_path).title == claim
    title = _build_gate_record(attempt, api_only, None, tmp_path).title
    assert ". Not checked: " in title
    assert unverified not in title


@pytest.mark.parametrize("has_passed", [True, False])
def test_a_narrower_claim_replaces_the_title_only_of_a_pass(tmp_path, has_passed):
    gate = get_gate("W-1")
    facts = {NARROWER_CLAIM: "it is drained"}
    attempt = GateAttempt(gate, None, "W-1", datetime.now(UTC), facts=facts)
    attempt.call_completed = has_passed

    record = _build_gate_record(attempt, healthy().cluster, None, tmp_path)

    assert record.title == ("it is drained" if has_passed else gate.title)
    assert record.summary.startswith("it is drained") is has_passed


def test_a_gate_that_did_not_pass_does_not_log_the_sentence_of_a_pass(tmp_path):
    facts = {"observed": "Every pod has its endpoint.", "covered": ["server-1"]}
    unfinished = GateAttempt(get_gate("E.6"), None, "E.6", datetime.now(UTC), facts=facts)

    record = _build_gate_record(unfinished, healthy().cluster, None, tmp_path)

    assert record.facts == {"covered": ["server-1"]}
