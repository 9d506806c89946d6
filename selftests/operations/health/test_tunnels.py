"""H34 asks each server's own API server, because each has its own tunnels to the nodes."""

import pytest

from rke2_acceptance.operations.health.checks import tunnels
from selftests.operations.health.cluster_changes import WORKER
from selftests.operations.health.harness import reply

SERVER = "rke-cp02"
UNREACHABLE = f"H34.unreachable {WORKER}"


def curl_fails(rc, stdout, error):
    return reply(SERVER, "proxy/healthz", stdout, rc=rc, stderr=f"curl: ({rc}) {error}\n")


def test_every_server_asks_for_every_node(lab):
    assert lab.run("H34").findings == []
    commands = {row.host: row.command for row in lab.requests if hasattr(row, "command")}
    assert set(commands) == {"rke-cp01", SERVER, "rke-cp03"}
    assert commands[SERVER].count("/proxy/healthz") == 6


def test_a_large_cluster_gets_several_commands_that_leave_out_no_node(lab, monkeypatch):
    monkeypatch.setattr(tunnels, "_NODES_PER_COMMAND", 4)
    assert lab.run("H34").findings == []
    commands = [row.command for row in lab.requests if getattr(row, "host", "") == SERVER]
    assert [command.count("/proxy/") for command in commands if "/proxy/" in command] == [4, 2]


@pytest.mark.parametrize(("rc", "status"), [(22, 503), (28, "000")])
def test_a_server_without_a_tunnel_to_one_node_fails(lab, rc, status):
    result = lab.run("H34", curl_fails(rc, "ok 200\n" * 4 + f" {status}\n", "failed"))
    assert result.levels == {UNREACHABLE: "FAIL"}
    assert f"the API server on {SERVER} cannot reach" in result.text


@pytest.mark.parametrize(("rc", "stdout"), [(7, " 000\n"), (28, " 000\n"), (22, " 403\n")])
def test_an_api_server_that_does_not_take_the_request_is_not_checked(lab, rc, stdout):
    result = lab.run("H34", curl_fails(rc, stdout, "failed"))
    assert result.findings == []
    assert list(result.facts["left_out"]) == [f"the API server on {SERVER}"]


@pytest.mark.parametrize(
    ("rc", "error"), [(127, "sh: 1: curl: not found"), (2, "curl: option --fail-early: is unknown")]
)
def test_a_server_without_a_usable_curl_is_not_checked(lab, rc, error):
    result = lab.run("H34", reply(SERVER, "proxy/healthz", "", rc=rc, stderr=error))
    assert result.findings == []
    assert list(result.facts["left_out"]) == [f"the API server on {SERVER}"]
