"""Tests that the logs of all containers are read, and that none is silently skipped."""

import json

import pytest

from rke2_acceptance.cluster.queries.kube.pod_logs import LogSource, PodLogs, list_log_sources
from rke2_acceptance.cluster.queries.kube.pods import parse_pod
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from selftests.components.ceph.test_storage import LOG
from selftests.components.world import AT, wetopi


def pod(**status):
    metadata = {"name": "csi-0", "namespace": "kube-system", "uid": "u"}
    status = {"phase": "Running", **status}
    return json.dumps({"kind": "Pod", "metadata": metadata, "spec": {}, "status": status})


def container(name, restarts=0):
    return {"name": name, "ready": True, "restartCount": restarts, "state": {"running": {}}}


def test_containers_of_every_type_are_log_sources():
    item = pod(
        initContainerStatuses=[container("init"), container("sidecar", 1)],
        containerStatuses=[container("csi-rbdplugin", 2)],
        ephemeralContainerStatuses=[container("debugger")],
    )
    parsed = parse_pod(item)
    assert [(source.container, source.restarted) for source in list_log_sources([parsed])] == [
        ("init", False),
        ("sidecar", True),
        ("csi-rbdplugin", True),
        ("debugger", False),
    ]
    assert parsed.restarts == 3
    assert [status.name for status in parsed.containers] == ["csi-rbdplugin"]


class Kubelet:
    """A fake client that returns the current or the previous log, depending on the path."""

    def __init__(self, responses):
        self.responses = responses
        self.requested_paths = []

    def send(self, requests):
        return self.refresh(requests)

    def refresh(self, requests):
        return {request: self._respond(request) for request in requests}

    def _respond(self, request):
        self.requested_paths.append(request.path)
        log_kind = "previous" if "previous=true" in request.path else "now"
        status, body = self.responses[log_kind]
        return HttpResponse(request, status, body.encode(), AT, 0.1)


NO_PREVIOUS_LOG = json.dumps({"message": 'previous terminated container "x" in pod "p" not found'})
PREVIOUS_LOG = "2026-08-30T02:59:00Z E0830 02:59:00.000000       1 utils.go:1] failed pvc\n"


def read_logs(kubelet, *, restarted):
    sources = [LogSource("kube-system", "csi 0&x=1", "csi-rbdplugin", restarted)]
    return PodLogs(wetopi(), kubelet).logs_since.refresh(sources, "2026-08-30T02:50:00Z")


def test_the_log_from_before_a_restart_is_read_too_and_comes_first():
    kubelet = Kubelet({"now": (200, LOG), "previous": (200, PREVIOUS_LOG)})
    (log,) = read_logs(kubelet, restarted=True)
    # The first entry is in another time zone, and is more than an hour earlier than the rest.
    assert [entry.line.text for entry in log.entries][1:] == ["failed pvc", "GRPC response: {} pvc"]
    assert all(
        "csi%200%26x%3D1/log?container=csi-rbdplugin" in path for path in kubelet.requested_paths
    )
    assert len(read_logs(Kubelet({"now": (200, LOG)}), restarted=False)[0].entries) == 2


def test_the_previous_log_may_be_missing_after_an_old_restart():
    (log,) = read_logs(
        Kubelet({"now": (200, LOG), "previous": (400, NO_PREVIOUS_LOG)}), restarted=True
    )
    assert len(log.entries) == 2


def test_the_previous_log_is_required_after_a_recent_restart():
    before = parse_pod(
        pod(containerStatuses=[container("csi-rbdplugin", 2), container("driver", 1)])
    )
    now = parse_pod(pod(containerStatuses=[container("csi-rbdplugin", 2), container("driver", 2)]))
    old, recent = list_log_sources([now], [before])
    assert (old.recently_restarted, recent.recently_restarted) == (False, True)
    # A pod that was created in the meantime started with a restart count of zero.
    assert [source.recently_restarted for source in list_log_sources([now])] == [True, True]
    kubelet = Kubelet({"now": (200, LOG), "previous": (400, NO_PREVIOUS_LOG)})
    (log,) = PodLogs(wetopi(), kubelet).logs_since.refresh([old], "2026-08-30T02:50:00Z")
    assert len(log.entries) == 2
    with pytest.raises(InconclusiveError, match="container driver has restarted"):
        PodLogs(wetopi(), kubelet).logs_since.refresh([old, recent], "2026-08-30T02:50:00Z")


@pytest.mark.parametrize(
    "responses",
    [
        {"now": (400, NO_PREVIOUS_LOG), "previous": (200, "")},
        {"now": (404, '{"message":"pods not found"}'), "previous": (200, "")},
        {"now": (200, LOG), "previous": (500, "{}")},
        {"now": (200, "unable to retrieve container logs for containerd://x"),
         "previous": (200, "")},
    ],
)  # fmt: skip
def test_an_unreadable_log_is_inconclusive(responses):
    with pytest.raises(InconclusiveError):
        read_logs(Kubelet(responses), restarted=True)
