"""Helpers that give a check of a roll the results of its queries directly, without a lab."""

import json

from rke2_acceptance.cluster.queries.findings import Level, get_level
from rke2_acceptance.cluster.queries.host.units import Unit
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from selftests.operations.rolls.test_gate_refusals import answer_with, assert_refusal, run_check
from selftests.procedures.rolls.test_store import NOW

RUNNING = Unit("rke2-server.service", "loaded", "active", "running", "enabled")
STOPPED = Unit("rke2-server.service", "loaded", "inactive", "dead", "enabled")


def assert_failure(findings, expected):
    """Assert that a failure has the text, or that none fails if it is empty. Warnings pass."""
    failures = [finding for finding in findings if get_level(finding) is Level.FAIL]
    assert_refusal("\n".join(failures), expected)


def assert_check(check, answers, expected):
    """Send the answers to the check in turn, and assert its failure as `assert_failure` does."""
    assert_failure(run_check(check, *answers), expected)


def build_response(body, status=200, path="/object"):
    """Return the API's response with this JSON body."""
    return HttpResponse(KubeGet(path, 1), status, json.dumps(body).encode(), NOW, 0)


def build_not_found(name):
    """Return the API's response for an object that does not exist."""
    status = {"kind": "Status", "reason": "NotFound", "details": {"name": name}}
    return build_response(status, 404, f"/{name}")


def build_query(result):
    """Return a replacement for a query or a check, which has this result for any arguments."""
    return lambda *_: answer_with(result)
