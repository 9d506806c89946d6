"""One card per cause, the most urgent first."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency
from rke2_acceptance.records.applylog.explanations import Explanation
from rke2_acceptance.records.report import layout, run_summary
from rke2_acceptance.records.report.cards import Card, CardStatus
from rke2_acceptance.records.report.explanations import add_explanations
from rke2_acceptance.records.report.problems import group_by_cause
from selftests.operations.health.core.runs import Runs

NODE = node_cause("rke-platform01")
DOWN = Finding("is NotReady", code="H16.not-ready", where="rke-platform01", cause=NODE)
EXPIRING = Finding(
    "a certificate expires", code="H1.expiry", where="rke-cp01", urgency=Urgency.AT_RISK
)
FULL = Finding("/ is 100 % full", code="H11.disk", where="rke-cp02", urgency=Urgency.NODE_DOWN)


def cards_of(*groups):
    runs = Runs()
    records = [runs.find(*group) for group in groups]
    return run_summary.build_run_cards(records, runs.log, selected_count=len(records))


def symptom(code, subject, level=Level.FAIL):
    return Finding("is unavailable", code=code, where=subject, level=level, symptom_of=(NODE,))


def test_a_dead_node_is_one_card():
    daemon_sets = [symptom("H30.replicas", f"kube-system/agent-{n}") for n in range(12)]
    unreachable = [symptom("H11.unknown", "rke-platform01", Level.UNKNOWN)]
    (card,) = cards_of(daemon_sets, unreachable, [DOWN])
    assert card.headline == "rke-platform01: is NotReady"
    assert card.rows["re-run"][0].endswith("-m health --check=H16,H30,H11")
    assert len(layout.format_cards([card], max_lines=25)) < 10


def test_a_full_disk_ranks_above_an_expiring_certificate():
    assert [card.gate_names for card in cards_of([EXPIRING], [FULL])] == ["H11.disk", "H1.expiry"]


def test_the_same_problem_on_several_nodes_is_one_card():
    (card,) = cards_of([EXPIRING.copy_with(where=f"rke-cp0{n}") for n in (1, 2, 3)])
    assert card.rows["observed"] == ["the same on rke-cp02, rke-cp03"]


def test_the_same_obstacle_on_several_nodes_is_one_card():
    groups = [
        [
            Finding(f"{node}: timed out", code=f"{check}.unknown", where=node, level=Level.UNKNOWN)
            for node in "xy"
        ]
        for check in ("H1", "H11")
    ]
    (card,) = cards_of(*groups)
    assert card.rows["observed"] == ["the same on y"]


def test_a_failure_does_not_disappear_into_a_warning():
    cards = cards_of([DOWN.copy_with(level=Level.WARN)], [symptom("H30.replicas", "a/b")])
    assert [(card.status, card.gate_names) for card in cards] == [("FAIL", "H30.replicas")]


def test_a_fix_is_never_cut_short_and_its_commands_stay_on_one_line():
    steps = tuple(f"on rke-cp01: sudo step {n}; then " + "--long " * 30 + "x" for n in range(20))
    lines = layout.format_cards(cards_of([FULL.copy_with(fix=steps)]), max_lines=10)
    assert [step for step in steps if not any(line.endswith(step) for line in lines)] == []


def list_labels(card):
    return [label for label, _ in card.all_rows]


@pytest.mark.parametrize("is_health", [True, False])
def test_a_card_begins_with_the_suspect_and_its_repair(is_health):
    explanation = Explanation("a", ("panic",), ("it is off",), "a bad disk", ("dmesg",), ("Swap.",))
    rows = add_explanations({"observed": ["no Lease"]}, [explanation], "a")
    card = Card(CardStatus.FAIL, "H13.stopped", "a is down", rows, is_health=is_health)
    assert list_labels(card) == ["suspect", "fix", "logged", "examined", "observed", "diagnose"]


def test_a_suspect_names_its_node_once():
    explanations = [Explanation(node, suspect=f"{node}: a bad file") for node in "ab"]
    assert add_explanations({}, explanations, "etcd")["suspect"] == ["a, b: a bad file"]


def test_without_a_suspect_the_repair_follows_the_headline():
    finding = DOWN.copy_with(details=("no Lease",), diagnose=("uptime",), fix=("Start it.",))
    (card,) = cards_of([finding], [symptom("H30.replicas", "a/b")])
    assert list_labels(card) == ["fix", "observed", "effects", "diagnose", "re-run"]


def test_a_finding_without_a_known_repair_has_no_fix():
    (card,) = cards_of([Finding("is broken", code="H1.not-in-the-catalog", where="a")])
    assert list_labels(card) == ["re-run"]


@pytest.mark.parametrize(
    ("details", "expected"),
    [
        (["suspected: a bad disk"], ["a/6: is unavailable (and 6 more)"]),
        ([], ["a/6: is unavailable", "a/0: is unavailable", "and 5 more: see the report"]),
    ],
)
def test_the_console_lists_the_most_urgent_effects_and_counts_the_others(details, expected):
    effects = [symptom(f"H30.kind-{number}", f"a/{number}") for number in range(7)]
    effects[-1] = effects[-1].copy_with(urgency=Urgency.NODE_DOWN)
    cards = cards_of([DOWN.copy_with(details=tuple(details))], effects)
    short = layout.format_cards(cards, max_lines=25)
    assert [line[12:] for line in short if "unavailable" in line or " more" in line] == expected
    complete = layout.format_cards(cards, max_lines=25, show_all=True)
    assert sum("unavailable" in line for line in complete) == 7


def test_a_card_names_its_object_only_in_the_headline():
    crash = Finding("is crash-looping", code="H17.crash-loop", where="shop/web", cause="web")
    (card,) = cards_of([crash, crash.copy_with(code="H17.restarts", observed="had 9 restarts")])
    assert card.rows["effects"] == ["had 9 restarts"]


def test_an_error_is_quoted_once():
    details = ("app: no such key", "sidecar: no such key", "job: CrashLoopBackOff back-off 5m0s")
    (card,) = cards_of([DOWN.copy_with(details=(*details, "init: bad image"))])
    assert card.rows["observed"] == ["app, sidecar: no such key", "init: bad image"]


def test_a_finding_that_only_confirms_the_headline_is_an_effect():
    stopped = DOWN.copy_with(code="H13.stopped", observed="is off", urgency=Urgency.NODE_DOWN)
    hangs = DOWN.copy_with(code="H13.runtime", observed="containerd hangs")
    (card,) = cards_of([stopped, hangs], [DOWN])
    assert card.rows["observed"] == ["rke-platform01: containerd hangs"]
    assert card.rows["effects"] == ["rke-platform01: is NotReady"]


def test_a_card_dates_a_problem_only_if_an_earlier_run_found_it():
    runs = Runs()
    dates = []
    for hours in (0, 1):
        records = [runs.find(FULL, hours=hours)]
        (card,) = run_summary.build_run_cards(records, runs.log, selected_count=1)
        dates.append(card.rows.get("since"))
    assert dates == [None, ["2026-11-30 03:04Z"]]


CAUSES = st.sampled_from(["", "a", "b", "c", "d"])
FINDINGS = st.builds(
    Finding,
    code=st.sampled_from(["H1.x", "H2.y"]),
    where=st.sampled_from(["m", "n"]),
    observed=st.just("is broken"),
    level=st.sampled_from(Level),
    urgency=st.sampled_from(Urgency),
    cause=CAUSES,
    symptom_of=st.lists(CAUSES, max_size=2).map(tuple),
)


@pytest.mark.thorough
@given(st.lists(FINDINGS, max_size=8))
def test_every_finding_is_on_exactly_one_card_of_at_least_its_level(findings):
    problems = group_by_cause(findings)
    placed = [finding for problem in problems for finding in problem.findings + problem.symptoms]
    assert sorted(map(id, placed)) == sorted(map(id, findings))
    assert all(problem.main.rank[0] == problem.rank[0] for problem in problems)


def test_timeouts_of_different_lengths_are_one_problem():
    messages = ("timed out after 30 s", "timed out after 40 s", "HTTP 403", "HTTP 500")
    findings = [
        Finding(message, code=f"H{number}.unknown", where="a", level=Level.UNKNOWN)
        for number, message in enumerate(messages, 1)
    ]
    assert [len(problem.findings) for problem in group_by_cause(findings)] == [2, 1, 1]


def test_an_event_with_several_lines_is_quoted_once():
    quote = "event of pod a: sysfs write failed map failed"
    explanation = Explanation("pod a", (quote,), chain=("pod a",))
    observed = [r"first warning: `sysfs write failed\nmap failed`"]
    assert add_explanations({"observed": observed}, [explanation], None)["logged"] == []
