"""A result that did not pass keeps the evidence to dispute it."""

import json

import pytest

from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    HostCommand,
    HttpResponse,
    KubeGet,
)
from rke2_acceptance.cluster.transport.secret_commands import (
    withhold_secret_body,
    withhold_secret_output,
)
from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.records.applylog.evidence import build_evidence
from rke2_acceptance.session.records import keep_first_and_last_results
from selftests.components.world import AT
from selftests.passed import pass_all_before
from selftests.session.suite import begin, log_lines, suite

CHECKS = """
import pytest
from rke2_acceptance.cluster.queries.requests import KubeGet

@pytest.fixture
def broken(get_host):
    raise RuntimeError(get_host("rke-cp01").run("echo from-the-fixture").rc)

def test_fixture(broken):
    assert broken

@pytest.mark.health_check("X1")
def test_late_error(health):
    def check(ctx):
        ctx.client.send([KubeGet("/version", 20)])
        yield {}["missing"]
    health.require(check)
"""


def run_with_responses(reports, bodies, *arguments):
    faults = [
        {"api-answers": {"request": request, "status": 200, "body": body}}
        for request, body in bodies.items()
    ]
    scenario = reports / "scenario.yaml"
    scenario.write_text(json.dumps({"name": "responses", "faults": faults}))
    result = suite("--lab", f"--scenario={scenario}", f"--reports={reports}", *arguments)
    assert result.status == 1, result.text
    return {line["gate"]: line for line in log_lines(reports) if "verdict" in line}


def list_bodies(record):
    return [entry["body"] for entry in record["evidence"] if entry.get("status") == 200]


def assert_shown(reports, gate, text):
    shown = begin("log", "show", f"--reports={reports}", f"--gate={gate}", is_command=True)()
    assert text in shown.text
    pages = list((reports / "lab").glob("*.html"))
    assert len(pages) == 2
    assert [page.name for page in pages if text not in page.read_text()] == []


def test_withheld_output_has_its_own_size():
    secret = json.dumps({"metadata": {}, "data": "x" * 2000}).encode()
    command = CommandResult(HostCommand("a", "cat key", 1, secret=True), 0, secret, b"", AT, 0)
    response = HttpResponse(KubeGet("/secret", 1, secret=True), 200, secret, AT, 0)
    results = [withhold_secret_output(command), withhold_secret_body(response)]
    first, second = build_evidence(keep_first_and_last_results(results), 4096)
    assert first["stdout"] == second["body"] == f"[not kept: key material, {len(secret):,} bytes]"


@pytest.mark.thorough
def test_a_gate_keeps_the_responses_of_the_api(tmp_path):
    pass_all_before(tmp_path, Phase.D2)
    no_pods = {"kind": "PodList", "metadata": {"resourceVersion": "empty-list"}, "items": []}
    bodies = {"hubble-relay": json.dumps(no_pods), "ciliumnodes": "word " * 80 + "page-end"}
    records = run_with_responses(tmp_path, bodies, "--gate=D2.relay,D2.ciliumnodes")
    assert records["D2.relay"]["verdict"] == "FAIL"
    assert records["D2.ciliumnodes"]["verdict"] == "UNKNOWN"
    assert_shown(tmp_path, "D2.relay", "empty-list")
    assert_shown(tmp_path, "D2.ciliumnodes", "page-end")


@pytest.mark.thorough
def test_health_keeps_only_a_response_that_it_could_not_parse(tmp_path):
    page = "word " * 80 + "page-end"
    records = run_with_responses(tmp_path, {"/persistentvolumeclaims": page}, "-m", "health")
    kept = {
        (gate, body)
        for gate, record in records.items()
        for body in list_bodies(record)
        if body and not body.startswith("[not kept: ")
    }
    assert {body for _, body in kept} == {page}
    assert {records[gate]["verdict"] for gate, _ in kept} == {"UNKNOWN"}
    assert_shown(tmp_path, min(kept)[0], "page-end")


@pytest.mark.thorough
def test_an_error_in_a_users_fixture_or_check_keeps_only_the_size_of_a_reply(tmp_path):
    checks = tmp_path / "test_checks.py"
    checks.write_text(CHECKS)
    in_fixture, after_parsing = run_with_responses(tmp_path, {}, str(checks)).values()
    assert [entry.get("stdout") for entry in in_fixture["evidence"]] == ["[not kept: 17 bytes]"]
    assert "the response could not be parsed" in after_parsing["summary"]
    assert list_bodies(after_parsing)[0].startswith("[not kept: ")
