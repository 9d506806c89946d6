"""Tests that a sandbox removes only its objects, and reports those that it cannot remove."""

import json

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.procedures.gates import Phase
from selftests.drills.sandbox.fake_api import FakeApi
from selftests.drills.sandbox.test_sandbox import CREATE_STEP, NAMESPACE, REMOVE_STEP, start_sandbox
from selftests.passed import pass_all_before
from selftests.scenarios.replay import replay


def fail_to_start(api):
    """Return a sandbox whose `start` was inconclusive."""
    sandbox = api.trial()
    with pytest.raises(InconclusiveError):
        sandbox.start()
    return sandbox


def test_a_namespace_created_without_a_response_is_found_by_its_label():
    api = FakeApi(loses=("POST /api/v1/namespaces",))
    sandbox = fail_to_start(api)
    assert api.objects
    sandbox.clean_up()
    assert api.objects == {}
    assert api.states(CREATE_STEP) == ["sending", "unknown"]
    assert api.states(REMOVE_STEP) == ["sending", "done"]


def test_a_namespace_that_was_never_created_is_checked_twice():
    api = FakeApi(silent=("POST /api/v1/namespaces",))
    sandbox = fail_to_start(api)
    sandbox.clean_up()
    assert api.lines[2:] == [f"GET /api/v1/namespaces/{NAMESPACE}"] * 2


def test_an_unrelated_namespace_with_the_same_name_is_kept():
    api = FakeApi(silent=("POST /api/v1/namespaces",))
    sandbox = fail_to_start(api)
    api.namespace(NAMESPACE, team="theirs")
    sandbox.clean_up()
    assert f"/api/v1/namespaces/{NAMESPACE}" in api.objects


def test_a_namespace_that_was_recreated_externally_is_kept():
    api = FakeApi()
    sandbox = start_sandbox(api)
    api.namespace(NAMESPACE)
    sandbox.clean_up()
    assert f"/api/v1/namespaces/{NAMESPACE}" in api.objects
    assert not any(line.startswith("DELETE") for line in api.lines)


def test_a_stuck_namespace_is_reported_with_its_reason_and_a_fix():
    api = FakeApi(lingers=None)
    sandbox = start_sandbox(api)
    item = api.objects[f"/api/v1/namespaces/{NAMESPACE}"]
    message = "Discovery failed for some groups, 1 failing: metrics.k8s.io/v1beta1"
    item["status"] = {
        "conditions": [
            {"type": "NamespaceDeletionDiscoveryFailure", "status": "True", "message": message},
            {"type": "NamespaceContentRemaining", "status": "False", "message": "all gone"},
        ]
    }
    with pytest.raises(InconclusiveError) as raised:
        sandbox.clean_up()
    assert message in str(raised.value)
    assert "all gone" not in str(raised.value)
    assert f"kubectl delete namespace {NAMESPACE}" in str(raised.value)
    assert api.states(REMOVE_STEP) == ["sending", "failed"]
    assert 119 < api.now < 122


def test_a_removal_tries_again_over_a_new_connection():
    api = FakeApi()
    sandbox = start_sandbox(api)
    api.silent = ("/namespaces",)
    attempts = 0

    def clear_cache():
        nonlocal attempts
        attempts += 1
        if attempts == 3:
            api.silent = ()

    sandbox.clear_cache = clear_cache
    sandbox.clean_up()
    assert api.objects == {}
    assert attempts == 3


def test_a_deletion_without_a_response_is_retried():
    api = FakeApi()
    sandbox = start_sandbox(api)
    api.silent = ("DELETE",)
    with pytest.raises(
        InconclusiveError, match=r"its deletion has not started.*remove it manually"
    ):
        sandbox.clean_up()
    assert api.states(REMOVE_STEP) == ["sending", "failed"]
    assert sum(line.startswith("DELETE") for line in api.lines) > 100


def test_an_unreachable_api_during_removal_is_reported():
    api = FakeApi()
    sandbox = start_sandbox(api)
    api.silent = ("/namespaces",)
    with pytest.raises(InconclusiveError, match=r"no answer within 20 s.*remove it manually"):
        sandbox.clean_up()
    assert api.forgotten > 1


def test_adopted_namespaces_are_removed_and_others_are_kept():
    api = FakeApi()
    api.namespace("cilium-test-1")
    api.namespace("cilium-secrets")
    sandbox = api.trial("D2.connectivity")
    sandbox.adopt_namespaces("cilium connectivity test", "cilium-test-", within=1800.0)
    api.namespace("cilium-test-2")
    api.namespace("cilium-test-ccnp1")
    sandbox.clean_up()
    remaining = [item["metadata"]["name"] for item in api.objects.values()]
    assert sorted(name for name in remaining if name != "default") == [
        "cilium-secrets",
        "cilium-test-1",
    ]
    assert api.states("adopt a tool's namespaces") == ["sending", "done"]


def test_stuck_adopted_and_sandbox_namespaces_are_both_reported():
    api = FakeApi()
    sandbox = start_sandbox(api)
    sandbox.adopt_namespaces("cilium connectivity test", "cilium-test-", within=1800.0)
    api.namespace("cilium-test-2")
    api.lingers = None
    with pytest.raises(InconclusiveError) as raised:
        sandbox.clean_up()
    assert "cilium-test-2" in str(raised.value)
    assert NAMESPACE in str(raised.value)
    assert api.states("adopt a tool's namespaces") == ["sending"]


@pytest.mark.thorough
def test_a_webhook_that_denies_the_removal_is_quoted(tmp_path):
    denied = 'admission webhook "guard.policy.svc" denied the request: '
    denied += "namespaces may be removed by their team only"
    body = json.dumps({"kind": "Status", "message": denied, "reason": "Forbidden", "code": 403})
    refusal = {"request": "DELETE /api/v1/namespaces/[^/]+$", "status": 403, "body": body}
    faults = [{"api-answers": refusal}, {"limit": {"name": "trial_removal", "value": 0.5}}]
    scenario = tmp_path / "webhook.yaml"
    scenario.write_text(json.dumps({"name": "a webhook refuses", "phase": "d2", "faults": faults}))
    pass_all_before(tmp_path, Phase.D2)
    verdict, message = replay(tmp_path, scenario, "", "--gate=D2.dns").verdicts["D2.dns"]
    assert verdict == "UNKNOWN"
    assert f"the API refused with HTTP 403: `{denied}`" in message
    assert "kubectl delete namespace rke2-acceptance-dns-" in message
