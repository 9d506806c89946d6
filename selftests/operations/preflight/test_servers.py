"""Settings with which the servers would start, but give the other nodes no cluster to join."""

import pytest

from selftests.operations.preflight.described import JOIN, TOKEN, describe, judge


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ("bind-address: 0.0.0.0", []),
        ("bind-address: 192.0.2.1", []),
        ("bind-address: 127.0.0.1", ["FAIL invalid-setting server-1"]),
        ("disable-apiserver: true", ["FAIL invalid-setting server-1"]),
        ("disable-scheduler: true", ["FAIL invalid-setting server-1"]),
        ("disable-controller-manager: true", ["FAIL invalid-setting server-1"]),
    ],
)
def test_an_agent_needs_a_whole_control_plane_that_it_can_reach(config, expected):
    server = describe("server-1", TOKEN + config)
    assert judge(server, describe("agent-1", JOIN)).summary == expected


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ("bind-address: 127.0.0.1", []),
        ("disable-apiserver: true\ndisable-scheduler: true", []),
        ("disable-scheduler: true", ["FAIL invalid-setting server-1"]),
    ],
)
def test_only_a_server_without_an_api_server_may_be_checked_without_the_rest(config, expected):
    assert judge(describe("server-1", TOKEN + config)).summary == expected


def test_a_running_cluster_may_have_its_own_scheduler():
    server = describe("server-1", f"{TOKEN}disable-scheduler: true", state="running")
    assert "FAIL" not in " ".join(judge(server, describe("agent-1", JOIN)).summary)


@pytest.mark.parametrize(
    ("config", "changes"),
    [
        ("token-file: /etc/token", {}),
        ("", {"unchecked_drop_ins": ("/etc/rancher/rke2/config.yaml.d/token.yaml",)}),
        ("", {"state": "running", "stored_tokens": {}}),
    ],
)
def test_a_token_that_was_not_read_is_no_failure(config, changes):
    summary = judge(describe("server-1", config, **changes), describe("agent-1", JOIN)).summary
    assert "WARN token agent-1" in summary


@pytest.mark.parametrize("second", [None, f"{JOIN}disable-etcd: true"])
def test_another_server_may_run_the_rest_of_the_control_plane(second):
    first = describe("server-1", f"{TOKEN}disable-apiserver: true\ndisable-scheduler: true")
    assert judge(first, describe("server-2", second), describe("agent-1", JOIN)).summary == []


def test_a_server_with_an_external_datastore_needs_an_api_server():
    config = f"{TOKEN}datastore-endpoint: https://192.0.2.9:2379\ndisable-apiserver: true"
    assert judge(describe("server-1", config)).summary == ["FAIL invalid-setting server-1"]
