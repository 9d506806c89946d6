"""The suggested `kubectl logs` shows the attempt that failed, in each state of a container."""

import json
from datetime import UTC, datetime
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.kube.model import decode
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.pods import _convert_pod, summarize_pods
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.components.pods.system_components import _build_not_ready_finding
from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader
from rke2_acceptance.operations.health.checks.pods import _build_finding

CRASHED = {"terminated": {"exitCode": 1, "reason": "Error"}}


@pytest.mark.parametrize(
    ("state", "needs_previous"),
    [
        ({"running": {}}, True),
        ({"waiting": {"reason": "CrashLoopBackOff"}}, False),
        (CRASHED, False),
    ],
)
def test_only_a_container_that_runs_again_needs_previous(monkeypatch, state, needs_previous):
    container = {"name": "main", "restartCount": 3, "state": state, "lastState": CRASHED}
    document = {
        "metadata": {"name": "app", "namespace": "kube-system", "uid": "app"},
        "status": {"phase": "Running", "containerStatuses": [container | {"ready": False}]},
    }
    item = decode(json.dumps(document), PodObject)
    (pod,) = summarize_pods([item])
    response = HttpResponse(None, 200, b"Error", datetime.now(UTC), 0.0)
    monkeypatch.setattr(ObjectReader, "_request_log", MagicMock(return_value=response))
    commands = [
        ObjectReader(MagicMock()).read_log(pod, pod.containers[0], previous=True).command,
        _build_finding("H17.restarts", pod, "it has restarted").diagnose[-1],
        _build_not_ready_finding("app", _convert_pod(item)).hint,
    ]
    assert ["--previous" in command for command in commands] == [needs_previous] * 3
