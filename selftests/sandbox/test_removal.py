"""What a trial made goes again, and only that; what does not go is told."""

import json

import pytest

from rke2_acceptance.gates import Phase
from rke2_acceptance.inventory.verdicts import InconclusiveError
from selftests.passed import pass_all_before
from selftests.sandbox.cluster import Api
from selftests.sandbox.test_trial import MAKE, REMOVE, SPACE, begin
from selftests.scenarios.replay import replay


def unanswered(api):
    trial = api.trial()
    with pytest.raises(InconclusiveError):
        trial.start()
    return trial


def test_a_namespace_whose_making_was_not_answered_is_found_by_its_label():
    api = Api(loses=("POST /api/v1/namespaces",))
    trial = unanswered(api)
    assert api.objects
    trial.clean_up()
    assert api.objects == {}
    assert api.states(MAKE) == ["sending", "unknown"]
    assert api.states(REMOVE) == ["sending", "done"]


def test_what_was_never_made_is_looked_for_twice():
    api = Api(silent=("POST /api/v1/namespaces",))
    trial = unanswered(api)
    trial.clean_up()
    assert api.lines[2:] == [f"GET /api/v1/namespaces/{SPACE}"] * 2


def test_a_namespace_of_that_name_that_is_not_ours_stays():
    api = Api(silent=("POST /api/v1/namespaces",))
    trial = unanswered(api)
    api.namespace(SPACE, team="theirs")
    trial.clean_up()
    assert f"/api/v1/namespaces/{SPACE}" in api.objects


def test_one_that_somebody_made_anew_stays():
    api = Api()
    trial = begin(api)
    api.namespace(SPACE)
    trial.clean_up()
    assert f"/api/v1/namespaces/{SPACE}" in api.objects
    assert not any(line.startswith("DELETE") for line in api.lines)


def test_a_namespace_that_does_not_go_is_told_with_its_reason_and_how_to_remove_it():
    api = Api(lingers=None)
    trial = begin(api)
    item = api.objects[f"/api/v1/namespaces/{SPACE}"]
    message = "Discovery failed for some groups, 1 failing: metrics.k8s.io/v1beta1"
    item["status"] = {
        "conditions": [
            {"type": "NamespaceDeletionDiscoveryFailure", "status": "True", "message": message},
            {"type": "NamespaceContentRemaining", "status": "False", "message": "all gone"},
        ]
    }
    with pytest.raises(InconclusiveError) as told:
        trial.clean_up()
    assert message in str(told.value)
    assert "all gone" not in str(told.value)
    assert f"kubectl delete namespace {SPACE}" in str(told.value)
    assert api.states(REMOVE) == ["sending", "failed"]
    assert 119 < api.now < 122


def test_a_removal_tries_again_over_a_new_connection():
    api = Api()
    trial = begin(api)
    api.silent = ("/namespaces",)
    looks = 0

    def forget():
        nonlocal looks
        looks += 1
        if looks == 3:
            api.silent = ()

    trial.clear_cache = forget
    trial.clean_up()
    assert api.objects == {}
    assert looks == 3


def test_a_deletion_that_was_not_answered_is_ordered_again():
    api = Api()
    trial = begin(api)
    api.silent = ("DELETE",)
    with pytest.raises(InconclusiveError, match=r"its deletion has not begun.*remove it by hand"):
        trial.clean_up()
    assert api.states(REMOVE) == ["sending", "failed"]
    assert sum(line.startswith("DELETE") for line in api.lines) > 100


def test_a_removal_that_nobody_answers_is_told():
    api = Api()
    trial = begin(api)
    api.silent = ("/namespaces",)
    with pytest.raises(InconclusiveError, match=r"no answer within 20 s.*remove it by hand"):
        trial.clean_up()
    assert api.forgotten > 1


def test_namespaces_of_a_tool_go_with_the_rest_and_others_stay():
    api = Api()
    api.namespace("cilium-test-1")
    api.namespace("cilium-secrets")
    trial = api.trial("D2.connectivity")
    trial.adopt_namespaces("cilium connectivity test", "cilium-test-", within=1800.0)
    api.namespace("cilium-test-2")
    api.namespace("cilium-test-ccnp1")
    trial.clean_up()
    left = [each["metadata"]["name"] for each in api.objects.values()]
    assert sorted(each for each in left if each != "default") == ["cilium-secrets", "cilium-test-1"]
    assert api.states("adopt a tool's namespaces") == ["sending", "done"]


def test_what_is_left_of_a_tool_does_not_hide_what_is_left_of_ours():
    api = Api()
    trial = begin(api)
    trial.adopt_namespaces("cilium connectivity test", "cilium-test-", within=1800.0)
    api.namespace("cilium-test-2")
    api.lingers = None
    with pytest.raises(InconclusiveError) as told:
        trial.clean_up()
    assert "cilium-test-2" in str(told.value)
    assert SPACE in str(told.value)
    assert api.states("adopt a tool's namespaces") == ["sending"]


def test_a_webhook_that_refuses_the_removal_is_shown_in_the_api_s_words(tmp_path):
    denied = 'admission webhook "guard.policy.svc" denied the request: '
    denied += "namespaces may be removed by their team only"
    body = json.dumps({"kind": "Status", "message": denied, "reason": "Forbidden", "code": 403})
    refusal = {"request": "DELETE /api/v1/namespaces/[^/]+$", "status": 403, "body": body}
    faults = [{"api-answers": refusal}, {"limit": {"name": "trial_removal", "value": 0.5}}]
    scenario = tmp_path / "webhook.yaml"
    scenario.write_text(json.dumps({"name": "a webhook refuses", "phase": "d2", "faults": faults}))
    pass_all_before(tmp_path, Phase.D2)
    verdict, said = replay(tmp_path, scenario, "", "--gate=D2.dns").verdicts["D2.dns"]
    assert verdict == "UNKNOWN"
    assert f"the API refuses with HTTP 403: `{denied}`" in said
    assert "kubectl delete namespace rke2-acceptance-dns-" in said
