"""Tests that a sandbox logs its objects before creating them, labels them and removes them."""

import json

import pytest

from rke2_acceptance.cluster.queries.requests import KubeChange
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from selftests.drills.sandbox.fake_api import RUN, FakeApi, as_running

NAMESPACE = f"rke2-acceptance-dns-{RUN.lower()}"
POD = f"rke2-dns-check-{RUN.lower()}"
CREATE_STEP = f"make Namespace {NAMESPACE}"
REMOVE_STEP = f"remove Namespace {NAMESPACE}"


def start_sandbox(api):
    """Return a started sandbox with one idle pod."""
    sandbox = api.trial()
    sandbox.start(sandbox.build_idle_pod_spec("rke2-dns-check", "dns_check"))
    return sandbox


def wait_until_ready(api):
    sandbox = api.trial()
    sandbox.wait_until_ready(
        *sandbox.start(sandbox.build_idle_pod_spec("rke2-dns-check", "dns_check")), within=300.0
    )


def posted(api):
    """Return the manifests that were posted to the API."""
    return [
        json.loads(request.body or "")
        for request in api.sent
        if isinstance(request, KubeChange) and request.method == "POST"
    ]


def test_every_object_has_the_labels_and_the_name_of_its_run():
    api = FakeApi()
    sandbox = start_sandbox(api)
    assert [manifest["metadata"]["name"] for manifest in posted(api)] == [NAMESPACE, POD]
    for manifest in posted(api):
        labels = manifest["metadata"]["labels"]
        assert labels["app.kubernetes.io/managed-by"] == "rke2-acceptance"
        assert labels["rke2-acceptance/run"] == RUN
    sandbox.clean_up()
    assert api.objects == {}


def test_nothing_is_created_if_the_api_is_unreachable():
    api = FakeApi(silent=(f"GET /api/v1/namespaces/{NAMESPACE}",))
    sandbox = api.trial()
    with pytest.raises(InconclusiveError):
        sandbox.start(sandbox.build_idle_pod_spec("rke2-dns-check", "dns_check"))
    assert posted(api) == []
    sandbox.clean_up()
    assert api.log == []
    assert len(api.sent) == 1


def test_a_pod_has_limits_no_privileges_and_a_deadline():
    api = FakeApi()
    start_sandbox(api)
    spec = posted(api)[1]["spec"]
    assert spec["restartPolicy"] == "Never"
    assert spec["automountServiceAccountToken"] is False
    assert spec["terminationGracePeriodSeconds"] == 1
    assert spec["activeDeadlineSeconds"] == 900
    assert "tolerations" not in spec
    assert "nodeSelector" not in spec
    (container,) = spec["containers"]
    assert container["command"] == ["sleep", "900"]
    assert container["image"] == api.cluster.images["dns_check"]
    assert container["securityContext"]["allowPrivilegeEscalation"] is False
    assert set(container["resources"]) == {"requests", "limits"}


def test_each_step_is_in_the_log_before_it_is_sent():
    api = FakeApi()
    steps = []
    sandbox = api.trial()
    write = sandbox.log

    def log(title, /, **fields):
        if fields["state"] == "sending":
            steps.append((title, len(api.sent)))
        return write(title, **fields)

    sandbox.log = log
    sandbox.start(sandbox.build_idle_pod_spec("rke2-dns-check", "dns_check"))
    sandbox.clean_up()
    assert [title for title, _ in steps] == [CREATE_STEP, f"make Pod {POD}", REMOVE_STEP]
    for title, index in steps:
        verb = "DELETE" if title.startswith("remove") else "POST"
        assert api.lines[index].startswith(verb), title
    assert all("command" in entry for entry in api.log if entry["state"] == "sending")
    assert api.states(CREATE_STEP) == ["sending", "done"]
    assert api.states(REMOVE_STEP) == ["sending", "done"]


def test_a_broken_log_prevents_creation_but_not_removal():
    api = FakeApi()
    sandbox = start_sandbox(api)
    api.log_breaks = True
    with pytest.raises(
        InconclusiveError, match="not created because the apply log is not writable"
    ):
        sandbox.start(sandbox.build_idle_pod_spec("other", "dns_check"))
    assert len(posted(api)) == 2
    sandbox.clean_up()
    assert api.objects == {}


def test_an_unused_sandbox_sends_no_requests():
    api = FakeApi()
    api.trial().clean_up()
    assert api.sent == []


def test_an_image_that_is_missing_from_the_inventory_is_reported():
    api = FakeApi()
    with pytest.raises(InconclusiveError, match="`images:` has no key `nginx`"):
        api.trial().build_idle_pod_spec("web", "nginx")


@pytest.mark.parametrize(
    ("failure", "expected"),
    [
        (
            {"refuses": {"POST /api/v1/namespaces": 403}},
            "refused to create .*HTTP 403: `not today`.*check the RBAC role",
        ),
        ({"silent": ("/pods",)}, "it is unknown whether it was created: POST"),
        ({"silent": ("serviceaccounts",)}, "no answer.*has its default service account"),
        ({"refuses": {"serviceaccounts": 500}}, "500.*has its default service account"),
    ],
)
def test_a_failed_start_is_inconclusive_and_is_cleaned_up(failure, expected):
    api = FakeApi(**failure)
    sandbox = api.trial()
    with pytest.raises(InconclusiveError, match=expected):
        sandbox.start(sandbox.build_idle_pod_spec("rke2-dns-check", "dns_check"))
    sandbox.clean_up()
    assert api.objects == {}


def test_pods_are_waited_for_until_they_are_ready():
    api = FakeApi(becomes=lambda pod: as_running(pod) if api.now > 200 else pod)
    wait_until_ready(api)
    assert 200 < api.now < 203


def stuck(reason, message=""):
    """Return a function that leaves a pod's container waiting for the given reason."""

    def becomes(pod):
        state = {"waiting": {"reason": reason, "message": message}}
        item = as_running(pod)
        item["status"] = {
            "phase": "Pending",
            "startTime": "2026-01-01T00:00:00Z",
            "containerStatuses": [{"name": "trial", "ready": False, "state": state}],
        }
        return item

    return becomes


@pytest.mark.parametrize(
    ("conditions", "expected"),
    [
        (
            [{"type": "Ready", "status": "False", "reason": "NodeNotReady"}],
            "its Ready condition is False (`NodeNotReady`)",
        ),
        ([{"type": "Ready", "status": "Unknown"}], "its Ready condition is Unknown: its node"),
        ([], "the pod has no Ready condition"),
    ],
)
def test_ready_containers_do_not_make_a_pod_ready(conditions, expected):
    """When a node dies, its containers stay ready in the API but the pod's condition does not."""

    def becomes(pod):
        item = as_running(pod)
        item["status"]["conditions"] = conditions
        return item

    api = FakeApi(becomes=becomes)
    with pytest.raises(InconclusiveError) as raised:
        wait_until_ready(api)
    assert "is not Ready (on `rke-platform01`, " in str(raised.value)
    assert expected in str(raised.value)


@pytest.mark.parametrize("reason", ["ErrImagePull", "ImagePullBackOff", "InvalidImageName"])
def test_an_image_pull_error_names_the_image_and_the_node(reason):
    api = FakeApi(becomes=stuck(reason, "dial tcp: i/o timeout"), warns=("first", "pull failed"))
    with pytest.raises(InconclusiveError) as raised:
        wait_until_ready(api)
    for part in (
        api.cluster.images["dns_check"],
        "rke-platform01",
        "dial tcp: i/o timeout",
        "`images:`",
        "last warning: `Failed: pull failed`",
    ):
        assert part in str(raised.value)
    assert 299 < api.now < 302


def test_a_pod_that_has_ended_is_not_waited_for():
    def becomes(pod):
        return as_running(pod) | {
            "status": {"phase": "Failed", "reason": "Evicted", "message": "full"}
        }

    api = FakeApi(becomes=becomes)
    with pytest.raises(InconclusiveError, match="it has terminated: Failed, `Evicted`, `full`"):
        wait_until_ready(api)
    assert api.now < 5
