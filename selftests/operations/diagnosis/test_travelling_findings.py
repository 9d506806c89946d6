"""A repair passes the filter however its finding travels, and cards keep up with `next`."""

import json
import re
from pathlib import Path

import pytest

from rke2_acceptance.api import Effect, Finding, Fix
from rke2_acceptance.cluster.queries.findings import format_findings
from rke2_acceptance.operations.diagnosis.stop_obstacles import NOT_ASKED, QUESTIONS
from selftests.session.suite import suite

RESTART = Fix("restart RKE2", Effect.STOPS_NODE)
OTHER_GATES = {
    "health": "a card runs the host checks",
    **dict.fromkeys(("addons", "workloads", "redundancy", "budgets", "disk"), "it drains nothing"),
    **dict.fromkeys(("order", "target-settings", "plans", "release-label"), "it upgrades nothing"),
    **dict.fromkeys(("snapshot", "rollback", "recheck", "checks"), "it belongs to a roll"),
    **dict.fromkeys(("node-state", "batch", "key-rotated"), "it belongs to a roll"),
    **dict.fromkeys(("removed", "wiped", "join-settings", "join-token"), "it replaces no node"),
    "test-pods": "a card only reads",
}
"""The gates of `next` that are no `Question`, and why a card need not ask them."""
CHECKS = """
from rke2_acceptance.api import CheckFailedError, Effect, Finding, Fix, Level

def find(node, **parts):
    restart = Fix(f"bounce {node}", Effect.STOPS_NODE)
    return Finding("it is stale", where=node, fix=[restart], **parts)

def test_warned(check_context):
    check_context.require([find(node, level=Level.WARN) for node in ("rke-cp02", "rke-platform01")])

def test_warned_before_an_error(check_context):
    check_context.warn(find("rke-cp01"))
    raise KeyError

def test_rewrapped(check_context):
    try:
        check_context.require([find("rke-cp02")])
    except CheckFailedError as error:
        check_context.require([Finding(str(error))])
"""


def test_a_card_asks_each_question_of_next_or_names_it_as_an_exception():
    sources = "".join(map(Path.read_text, (Path(__file__).parents[3] / "tests/roll").glob("*.py")))
    gates = set(re.findall(r'@next_node\.gate\(\s*"([\w-]+)"', sources))
    questions = {question.removeprefix("next.") for question in (*QUESTIONS, *NOT_ASKED)}
    assert gates - questions == OTHER_GATES.keys()


def test_joined_findings_keep_their_disruptive_repairs_as_steps():
    harmless = Finding("b", fix=[Fix("wait", Effect.HARMLESS)])
    finding = Finding(format_findings([Finding("a", where="n", fix=[RESTART]), harmless], "STOP"))
    assert finding.observed == "STOP: n: a; b; next: wait"
    assert finding.where == "n"
    assert [(step, step.effects) for step in finding.fix] == [(RESTART, RESTART.effects)]


@pytest.mark.thorough
def test_a_warning_and_a_rewrapped_finding_pass_the_filter(tmp_path):
    checks = tmp_path / "test_stale.py"
    checks.write_text(CHECKS)
    scenario = tmp_path / "night.yaml"
    scenario.write_text(json.dumps({"name": "dead", "faults": [{"node-dead": "rke-cp03"}]}))
    options = ["--lab", f"--reports={tmp_path}/reports", f"--scenario={scenario}"]

    result = suite(str(checks), *options, is_command=True)

    stored = "".join(map(Path.read_text, (tmp_path / "reports").rglob("*.jsonl")))
    assert "etcd can do without this node" in stored
    assert "bounce rke-platform01" in stored
    assert "bounce rke-cp0" not in stored + result.text
