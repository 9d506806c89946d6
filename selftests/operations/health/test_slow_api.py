"""A request through the API server's proxy that times out is blamed on what is slow."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.inventory.access import ApiLogin
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.kube.objects import SLOW_RESPONSE_CAUSE
from rke2_acceptance.cluster.queries.requests import KubeGet, NoResponse
from selftests.in_process_client import InProcessClient

LOGIN = ApiLogin("https://api.example", "kubectl --context=prod", may_proxy=True)


def fail_kubelets(monkeypatch, seconds, cause, api_seconds):
    """Give no response from any kubelet, and let the API server take that long or not answer."""
    send = InProcessClient.send

    def change(request, result):
        path = request.path if isinstance(request, KubeGet) else ""
        if path.endswith("/proxy/metrics"):
            return NoResponse(request, Finding("no response", cause=cause), result.at, seconds)
        if path == "/api/v1/namespaces/kube-system":
            if api_seconds is None:
                return NoResponse(request, "connection refused", datetime.now(UTC), 0.0)
            return replace(result, seconds=api_seconds)
        return result

    def intercept(client, requests):
        return {key: change(key, result) for key, result in send(client, requests).items()}

    monkeypatch.setattr(InProcessClient, "send", intercept)


@pytest.mark.parametrize("login", [LOGIN, None], ids=["kubeconfig", "ssh"])
@pytest.mark.parametrize(
    ("cause", "api_seconds", "verdict"),
    [
        ("", 0.1, "FAIL"),
        ("", 4.9, "UNKNOWN"),
        ("", None, "UNKNOWN"),
        (SLOW_RESPONSE_CAUSE, 0.1, "UNKNOWN"),
    ],
    ids=["fast server", "slow server", "no server", "slow download"],
)
def test_a_timeout_is_the_kubelets_only_if_the_server_is_fast(
    lab, monkeypatch, *, login, cause, api_seconds, verdict
):
    fail_kubelets(monkeypatch, 5.0, cause, api_seconds)
    result = lab.run("H34", api_login=login)
    assert result.verdict == verdict
    assert ("limits.kubelet_request" in result.text) == (verdict == "UNKNOWN")


def test_a_lost_connection_is_not_blamed_on_the_kubelet(lab, monkeypatch):
    fail_kubelets(monkeypatch, 0.2, "", 0.1)
    assert lab.run("H34").verdict == "UNKNOWN"
