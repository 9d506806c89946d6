"""Logs of pods: which there are, and that none of them is passed over."""

import json

import pytest

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.kube.pod import convert_pod
from rke2_acceptance.queries.kube.pod_logs import LogSource, PodLogs, list_log_sources
from rke2_acceptance.queries.requests import HttpResponse
from selftests.components.ceph.test_storage import LOG
from selftests.components.world import AT, wetopi


def pod(**status):
    about = {"name": "csi-0", "namespace": "kube-system", "uid": "u"}
    return {"metadata": about, "spec": {}, "status": {"phase": "Running", **status}}


def container(name, restarts=0):
    return {"name": name, "ready": True, "restartCount": restarts, "state": {"running": {}}}


def test_every_container_of_a_pod_logs_whatever_it_is_for():
    item = pod(
        initContainerStatuses=[container("init"), container("sidecar", 1)],
        containerStatuses=[container("csi-rbdplugin", 2)],
        ephemeralContainerStatuses=[container("debugger")],
    )
    found = convert_pod(item)
    assert [(each.container, each.restarted) for each in list_log_sources([found])] == [
        ("init", False),
        ("sidecar", True),
        ("csi-rbdplugin", True),
        ("debugger", False),
    ]
    assert found.restarts == 3
    assert [each.name for each in found.containers] == ["csi-rbdplugin"]


class Kubelet:
    """Answers requests for logs by what is in their path."""

    def __init__(self, answers):
        self.answers = answers
        self.asked = []

    def send(self, requests):
        return self.refresh(requests)

    def refresh(self, requests):
        return {each: self._answer(each) for each in requests}

    def _answer(self, request):
        self.asked.append(request.path)
        former = "previous" if "previous=true" in request.path else "now"
        status, body = self.answers[former]
        return HttpResponse(request, status, body.encode(), AT, 0.1)


NO_FORMER = json.dumps({"message": 'previous terminated container "x" in pod "p" not found'})
EARLY = "2026-08-30T02:59:00Z E0830 02:59:00.000000       1 utils.go:1] failed pvc\n"


def logs_of(kubelet, *, restarted):
    of = [LogSource("kube-system", "csi 0&x=1", "csi-rbdplugin", restarted)]
    return PodLogs(wetopi(), kubelet).logs_since.refresh(of, "2026-08-30T02:50:00Z")


def test_the_log_from_before_a_restart_is_read_too_and_comes_first():
    kubelet = Kubelet({"now": (200, LOG), "previous": (200, EARLY)})
    (log,) = logs_of(kubelet, restarted=True)
    # Of another zone: it is an hour and more earlier than the rest.
    assert [each.line.text for each in log.entries][1:] == ["failed pvc", "GRPC response: {} pvc"]
    assert all("csi%200%26x%3D1/log?container=csi-rbdplugin" in path for path in kubelet.asked)
    assert len(logs_of(Kubelet({"now": (200, LOG)}), restarted=False)[0].entries) == 2


def test_a_container_that_was_not_restarted_has_no_earlier_log():
    (log,) = logs_of(Kubelet({"now": (200, LOG), "previous": (400, NO_FORMER)}), restarted=True)
    assert len(log.entries) == 2


def test_a_container_that_was_restarted_meanwhile_has_one():
    before = convert_pod(
        pod(containerStatuses=[container("csi-rbdplugin", 2), container("driver", 1)])
    )
    now = convert_pod(
        pod(containerStatuses=[container("csi-rbdplugin", 2), container("driver", 2)])
    )
    old, lately = list_log_sources([now], [before])
    assert (old.recently_restarted, lately.recently_restarted) == (False, True)
    # A pod that came meanwhile began at nought.
    assert [each.recently_restarted for each in list_log_sources([now])] == [True, True]
    kubelet = Kubelet({"now": (200, LOG), "previous": (400, NO_FORMER)})
    (log,) = PodLogs(wetopi(), kubelet).logs_since.refresh([old], "2026-08-30T02:50:00Z")
    assert len(log.entries) == 2
    with pytest.raises(InconclusiveError, match="container driver was restarted meanwhile"):
        PodLogs(wetopi(), kubelet).logs_since.refresh([old, lately], "2026-08-30T02:50:00Z")


@pytest.mark.parametrize(
    "answers",
    [
        {"now": (400, NO_FORMER), "previous": (200, "")},
        {"now": (404, '{"message":"pods not found"}'), "previous": (200, "")},
        {"now": (200, LOG), "previous": (500, "{}")},
        {"now": (200, "unable to retrieve container logs for containerd://x"),
         "previous": (200, "")},
    ],
)  # fmt: skip
def test_a_log_that_cannot_be_read_is_no_empty_one(answers):
    with pytest.raises(InconclusiveError):
        logs_of(Kubelet(answers), restarted=True)
