"""Tests that the plan of gates that create objects lists what the lab's API really receives."""

import json
import re

import pytest

from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.procedures.runbook.tables import phase_f, phase_f2
from selftests.passed import pass_all_before, pass_also
from selftests.session.suite import log_lines, suite

pytestmark = pytest.mark.thorough

PODS = "--gate=D2.dns,D2.dns-utils,D2.sched,D2.netpol"
VOLUME = "--gate=F2.bound,F2.b,F2.c,F2.d,F2.e"
PLANNED = re.compile(r"bastion -> the Kubernetes API (.*)")
# Each pattern matches a value in a real run and maps to the plan's placeholder for it.
PLACEHOLDERS = {
    r"pods/ceph-csi-rbd-[a-z0-9-]+/log": "pods/<csi-pod>/log",
    r"\?container=[a-z-]+&": "?container=<container>&",
    r"sinceTime=[0-9TZ:-]+": "sinceTime=<claimed>",
    r"persistentvolumes/pvc-[0-9a-f-]+": "persistentvolumes/<volume>",
    r"(printf .* sh <run>) [0-9a-f-]+": r"\1 <uid>",
}
OPTIONAL = re.compile(r"  only if .*:")
SECTION_START = re.compile(r"\S.*|  repeat until .*:")


def planned(text):
    """Return the API requests that a printed plan lists as unconditional."""
    requests, optional = set(), False
    for line in text.splitlines():
        if OPTIONAL.fullmatch(line):
            optional = True
        elif SECTION_START.fullmatch(line) or not line.startswith("      "):
            optional = False
        if (match := PLANNED.search(line)) and not optional:
            # The lab logs the arguments of a command without quotes.
            requests.add(match[1].replace("'", ""))
    return requests


def sent(reports, run):
    """Return the API requests of the lab's last run, with placeholders as in a plan."""
    log = max((reports / ".lab" / "runs").glob("*/commands.jsonl"), key=lambda path: path.parent)
    lines = [json.loads(line)["command"] for line in log.read_text("utf-8").splitlines()]
    calls = [line for line in lines if re.match(r"GET|POST|DELETE|exec ", line)]
    normalized = [re.sub(r"[?&]limit=\d+", "", call) for call in calls if "/readyz" not in call]
    normalized = [re.sub(re.escape(run), "<run>", call, flags=re.IGNORECASE) for call in normalized]
    for pattern, placeholder in PLACEHOLDERS.items():
        normalized = [re.sub(pattern, placeholder, call) for call in normalized]
    return set(normalized)


@pytest.mark.parametrize(
    ("phase", "gates", "minimum"), [(Phase.D2, PODS, 25), (Phase.F, VOLUME, 20)], ids=["D2", "F2"]
)
def test_what_is_sent_is_what_was_planned(tmp_path, phase, gates, minimum):
    pass_all_before(tmp_path, phase)
    if phase is Phase.F:
        before = phase_f2.GATES[
            : [planned_gate.id for planned_gate in phase_f2.GATES].index("F2.bound")
        ]
        pass_also(tmp_path, *(gate.id for gate in (*phase_f.F1_GATES, *before)))
    plan = suite("--plan", "--lab", f"--reports={tmp_path}", gates)
    assert plan.status == 0, plan.text
    assert "depend on the results" not in plan.text
    assert "…" not in plan.text.replace("<…>", "")
    real_run = suite("--lab", f"--reports={tmp_path}", gates)
    assert real_run.status == 0, real_run.text
    expected = planned(plan.text)
    assert len(expected) > minimum
    assert sent(tmp_path, str(log_lines(tmp_path)[-1]["run"])) == expected


def test_a_plan_names_the_logs_from_before_a_restart(tmp_path):
    plan = suite("--plan", "--lab", f"--reports={tmp_path}", VOLUME)
    log_path = "/pods/<csi-pod>/log?container=<container>&timestamps=true&sinceTime=<claimed>"
    assert f"{log_path}&previous=true" in plan.text
