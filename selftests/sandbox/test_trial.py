"""What a trial makes is recorded before it is sent, is its run's own, and goes again."""

import json

import pytest

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.requests import KubeChange
from selftests.sandbox.cluster import RUN, Api, running

SPACE = f"rke2-acceptance-dns-{RUN.lower()}"
POD = f"rke2-dns-check-{RUN.lower()}"
MAKE = f"make Namespace {SPACE}"
REMOVE = f"remove Namespace {SPACE}"


def begin(api):
    trial = api.trial()
    trial.start(trial.build_idle_pod_spec("rke2-dns-check", "dns_check"))
    return trial


def wait_until_ready(api):
    trial = api.trial()
    trial.wait_until_ready(
        *trial.start(trial.build_idle_pod_spec("rke2-dns-check", "dns_check")), within=300.0
    )


def posted(api):
    return [
        json.loads(each.body or "")
        for each in api.sent
        if isinstance(each, KubeChange) and each.method == "POST"
    ]


def test_everything_carries_labels_and_a_name_of_its_run():
    api = Api()
    trial = begin(api)
    assert [each["metadata"]["name"] for each in posted(api)] == [SPACE, POD]
    for each in posted(api):
        labels = each["metadata"]["labels"]
        assert labels["app.kubernetes.io/managed-by"] == "rke2-acceptance"
        assert labels["rke2-acceptance/run"] == RUN
    trial.clean_up()
    assert api.objects == {}


def test_an_api_that_cannot_be_asked_is_told_to_make_nothing():
    api = Api(silent=(f"GET /api/v1/namespaces/{SPACE}",))
    trial = api.trial()
    with pytest.raises(InconclusiveError):
        trial.start(trial.build_idle_pod_spec("rke2-dns-check", "dns_check"))
    assert posted(api) == []
    trial.clean_up()
    assert api.log == []
    assert len(api.sent) == 1


def test_a_pod_is_small_harmless_and_mortal():
    api = Api()
    begin(api)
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
    api = Api()
    seen = []
    trial = api.trial()
    write = trial.log

    def log(what, /, **fields):
        if fields["state"] == "sending":
            seen.append((what, len(api.sent)))
        return write(what, **fields)

    trial.log = log
    trial.start(trial.build_idle_pod_spec("rke2-dns-check", "dns_check"))
    trial.clean_up()
    assert [what for what, _ in seen] == [MAKE, f"make Pod {POD}", REMOVE]
    for what, at in seen:
        verb = "DELETE" if what.startswith("remove") else "POST"
        assert api.lines[at].startswith(verb), what
    assert all("command" in each for each in api.log if each["state"] == "sending")
    assert api.states(MAKE) == ["sending", "done"]
    assert api.states(REMOVE) == ["sending", "done"]


def test_a_broken_log_forbids_making_and_never_removing():
    api = Api()
    trial = begin(api)
    api.log_breaks = True
    with pytest.raises(InconclusiveError, match="not made, the apply log is broken"):
        trial.start(trial.build_idle_pod_spec("other", "dns_check"))
    assert len(posted(api)) == 2
    trial.clean_up()
    assert api.objects == {}


def test_without_anything_made_nothing_is_asked():
    api = Api()
    api.trial().clean_up()
    assert api.sent == []


def test_an_image_that_the_inventory_does_not_name_is_told():
    api = Api()
    with pytest.raises(InconclusiveError, match="`images:` names no `nginx`"):
        api.trial().build_idle_pod_spec("web", "nginx")


@pytest.mark.parametrize(
    ("trouble", "told"),
    [
        ({"refuses": {"POST /api/v1/namespaces": 403}}, "refuses to make .*HTTP 403: `not today`"),
        ({"silent": ("/pods",)}, "nobody knows whether it was made: POST"),
        ({"silent": ("serviceaccounts",)}, "no answer.*has its default service account"),
        ({"refuses": {"serviceaccounts": 500}}, "500.*has its default service account"),
    ],
)
def test_what_was_not_made_is_undecided_and_what_was_is_removed(trouble, told):
    api = Api(**trouble)
    trial = api.trial()
    with pytest.raises(InconclusiveError, match=told):
        trial.start(trial.build_idle_pod_spec("rke2-dns-check", "dns_check"))
    trial.clean_up()
    assert api.objects == {}


def test_pods_are_waited_for_until_they_are_ready():
    api = Api(becomes=lambda pod: running(pod) if api.now > 200 else pod)
    wait_until_ready(api)
    assert 200 < api.now < 203


def stuck(reason, message=""):
    def becomes(pod):
        state = {"waiting": {"reason": reason, "message": message}}
        item = running(pod)
        item["status"] = {
            "phase": "Pending",
            "startTime": "x",
            "containerStatuses": [{"name": "trial", "ready": False, "state": state}],
        }
        return item

    return becomes


@pytest.mark.parametrize(
    ("conditions", "says"),
    [
        (
            [{"type": "Ready", "status": "False", "reason": "NodeNotReady"}],
            "its Ready condition is False (`NodeNotReady`)",
        ),
        ([{"type": "Ready", "status": "Unknown"}], "its Ready condition is Unknown: its node"),
        ([], "nobody says that the pod is"),
    ],
)
def test_a_pod_whose_containers_alone_are_ready_is_not_asked(conditions, says):
    """The node died: its containers stay ready in the API, the pod's condition does not."""

    def becomes(pod):
        item = running(pod)
        item["status"]["conditions"] = conditions
        return item

    api = Api(becomes=becomes)
    with pytest.raises(InconclusiveError) as told:
        wait_until_ready(api)
    assert "is not Ready (on `rke-platform01`, " in str(told.value)
    assert says in str(told.value)


@pytest.mark.parametrize("reason", ["ErrImagePull", "ImagePullBackOff", "InvalidImageName"])
def test_an_image_that_cannot_be_had_is_named_with_its_node(reason):
    api = Api(becomes=stuck(reason, "dial tcp: i/o timeout"), warns=("first", "pull failed"))
    with pytest.raises(InconclusiveError) as told:
        wait_until_ready(api)
    for part in (
        api.cluster.images["dns_check"],
        "rke-platform01",
        "dial tcp: i/o timeout",
        "`images:`",
        "last warning: `Failed: pull failed`",
    ):
        assert part in str(told.value)
    assert 299 < api.now < 302


def test_a_pod_that_has_ended_is_not_waited_for():
    def becomes(pod):
        return running(pod) | {
            "status": {"phase": "Failed", "reason": "Evicted", "message": "full"}
        }

    api = Api(becomes=becomes)
    with pytest.raises(InconclusiveError, match="it has ended, Failed, `Evicted`, `full`"):
        wait_until_ready(api)
    assert api.now < 5
