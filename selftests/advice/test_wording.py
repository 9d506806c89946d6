"""Headlines, counts and dates do not mislead, and advised commands are complete."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, format_findings
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import GATES, Phase
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report import layout
from rke2_acceptance.records.report.cards import build_problem_cards
from rke2_acceptance.records.report.console import format_status_lines
from rke2_acceptance.records.report.layout import wrap_text
from rke2_acceptance.records.standing.commands import add_target_options
from rke2_acceptance.session.output.reporting import format_explanation
from rke2_acceptance.session.output.screen import RowBuffer
from rke2_acceptance.session.records import serialize_findings
from selftests.advice.checking import check_headline
from selftests.advice.following import REPRESENTATIVES
from selftests.passed import pass_all_before
from selftests.records.applylog.log_builder import (
    AT,
    IDENTITY,
    OTHER_IDENTITY,
    LogBuilder,
    build_record,
)
from selftests.scenarios.replay import SCENARIOS, replay


def test_every_representative_scenario_exists():
    assert [name for name in REPRESENTATIVES if not (SCENARIOS / name).exists()] == []


@pytest.mark.parametrize(
    ("text", "completed"),
    [
        ("check it: pytest --gate=C.2,C.3", "check it: pytest --gate=C.2,C.3 --lab"),
        ("only `pytest --gate=G.4` ends it", "only `pytest --gate=G.4 --lab` ends it"),
        ("pytest --gate=F0.plan, then apply", "pytest --gate=F0.plan --lab, then apply"),
        ('pytest --attest="G.4=a, b" --x=N.', 'pytest --attest="G.4=a, b" --x=N --lab.'),
        ("pytest '--release-lock=A: b c'", "pytest '--release-lock=A: b c' --lab"),
        ("pytest --gate=B.1 --inventory=x.yaml", "pytest --gate=B.1 --inventory=x.yaml"),
        ("pytest --gate=B.1 '--reports=my logs'", "pytest --gate=B.1 '--reports=my logs'"),
        (
            "run `rke2-acceptance restore abandon --back=a --back=b`",
            "run `rke2-acceptance restore abandon --back=a --back=b --lab`",
        ),
        ("run `rke2-acceptance upgrade next`", "run `rke2-acceptance upgrade next --lab`"),
        ("pytest reports an error", "pytest reports an error"),
        ("/opt/pytest --version", "/opt/pytest --version"),
    ],
)
def test_a_command_in_a_sentence_gets_the_target_once(text, completed):
    assert add_target_options(text, ["--lab"]) == completed


@pytest.mark.thorough
def test_a_blank_line_from_find_is_not_a_file(tmp_path):
    scenario = tmp_path / "blank.yaml"
    scenario.write_text(
        'name: blank\nreplies: [{host: rke-cp01, command: "^find /tmp/", stdout: "\\n"}]'
    )
    ended = replay(pass_all_before(tmp_path, Phase.E), scenario, "", "--gate=E.0")
    assert ended.verdicts["E.0"][0] == "PASS", ended.console


@pytest.mark.parametrize("headline", ["nothing was left behind", "the bastion is provisioned"])
def test_the_check_of_headlines_rejects_a_claim(headline):
    record = build_record("E.0", "FAIL", headline, title="The bastion is provisioned.")
    with pytest.raises(AssertionError, match=headline):
        check_headline(record)


def test_junit_titles_a_failure_with_what_was_observed():
    for gate in GATES:
        attempt = SimpleNamespace(gate=gate, key=gate.id, results=[])
        lines = "\n".join(format_explanation(attempt, Verdict.FAIL, "it is broken")).splitlines()
        assert lines[0] == f"{gate.id} FAIL: it is broken"
        assert f"expected: {gate.title}" in lines


def health_failure(story, identity=IDENTITY):
    record = build_record("H16", "FAIL", "rke-platform03 is not Ready")
    return story.add(LineKind.CHECK, identity=identity, **record.to_fields())


def status_of(story, **options):
    return "\n".join(format_status_lines(story.log, AT, **options))


def test_status_dates_a_failure_and_says_that_it_predates_a_restore():
    story = health_failure(LogBuilder().bind())
    assert "is not Ready\n  as of     2026-11-30 03:04Z\n" in status_of(story)
    assert "  as of     2026-11-30 03:04Z, before the restore\n" in status_of(story.restore())


@pytest.mark.parametrize("identity", [IDENTITY, None])
def test_status_does_not_count_the_failures_of_a_replaced_cluster(identity):
    story = health_failure(LogBuilder().bind(), identity).bind(OTHER_IDENTITY)
    assert status_of(story).splitlines()[:2] == [
        "not counted: 1 failing check of 2026-11-30 03:04Z, from a cluster that has been replaced",
        "  re-run  pytest -m health",
    ]
    assert "H16: FAIL, 0 seconds ago, on a cluster that has been replaced" in status_of(
        story, show_all=True
    )
    assert status_of(health_failure(story, identity and OTHER_IDENTITY)).startswith("FAIL  H16")


def test_a_pass_on_a_replaced_cluster_is_not_the_last_pass():
    story = (
        LogBuilder().bind().decide("B.3").bind(OTHER_IDENTITY).decide("B.3", "FAIL", OTHER_IDENTITY)
    )
    assert "last PASS" not in status_of(story)


def test_folded_rows_give_the_total_of_the_run():
    printed = []
    rows = RowBuffer(
        SimpleNamespace(is_tty=False, print_results=printed.extend), 132, has_restore=False
    )
    for number in range(132 - 20):
        name = f"checks/test_sites.py::test_the_site_answers_{number}"
        rows.add_gate_row(
            SimpleNamespace(gate=name, key=name, verdict=Verdict.FAIL, facts={}), [name]
        )
    rows.flush_rows(1, "112 FAIL, 20 BLOCKED")
    assert len(printed) == 99 + 1
    assert printed[-1] == "  13 rows not shown; in total 112 FAIL, 20 BLOCKED"


def test_a_card_counts_the_findings_that_the_log_does_not_keep():
    findings = [Finding(f"pod web-{number} is crash-looping") for number in range(132)]
    record = build_record("D2.agents", "FAIL", found=serialize_findings(format_findings(findings)))
    (card,) = build_problem_cards([record], LogBuilder().log)
    lines = list(layout.format_card(card))
    listed = sum("crash-looping" in line for line in lines)
    assert f"and {132 - listed} more: see the report" in "\n".join(lines)


@pytest.mark.parametrize(
    ("template", "keep_commands"), [("ask them; then: {}", False), ("or: `{}`", True)]
)
def test_a_long_command_within_a_sentence_stays_on_one_line(template, keep_commands):
    command = f'pytest --release-lock="NAME: reason" --inventory=/{"x" * 99} --reports=/{"y" * 99}'
    lines = wrap_text("  next    ", template.format(command), keep_commands=keep_commands)
    assert any(command in line for line in lines), lines
