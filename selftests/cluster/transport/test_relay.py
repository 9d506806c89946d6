"""The API is reached through a command if the hosts forbid TCP forwarding."""

import pytest

from rke2_acceptance.cluster.queries.preamble import RELAY_COMMAND
from rke2_acceptance.cluster.queries.requests import (
    ApiGet,
    ConnectionRejected,
    HostCommand,
    KubeGet,
    TcpProbe,
)
from selftests.cluster.transport.hardened import list_hosts_that_ran, serve_hardened_lab
from selftests.operations.health.harness import load_example

VIP = "192.0.2.10"
VERSION = KubeGet("/version", 30)


@pytest.fixture
def client(tmp_path):
    """Provide a client for a cluster whose first server holds the VIP."""
    with serve_hardened_lab(
        tmp_path, "ssh-no-forwarding", cluster=load_example("hardened")
    ) as connect:
        yield connect()


@pytest.mark.thorough
def test_the_vip_is_tested_from_a_server_that_does_not_hold_it(client, tmp_path):
    assert VIP in client.send_uncached(HostCommand("cp-1", "ip -j -4 addr show", 30)).text
    assert client.send_uncached(ApiGet(VIP, "/readyz", 30)).status == 200
    assert list_hosts_that_ran(tmp_path, RELAY_COMMAND) == ["cp-2"]


@pytest.mark.thorough
def test_a_pooled_connection_leaves_a_server_that_becomes_reserved(client, tmp_path):
    for reserved in ([], [], ["cp-2"]):
        client.bastion.set_reserved_nodes(reserved)
        assert client.send_uncached(VERSION).status == 200
    assert list_hosts_that_ran(tmp_path, RELAY_COMMAND) == ["cp-2", "cp-3"]


@pytest.mark.thorough
def test_a_reserved_server_is_used_if_there_is_no_other_host(client):
    client.bastion.set_reserved_nodes(node.name for node in client.cluster.nodes)
    assert client.send_uncached(VERSION).status == 200


def test_a_closed_port_is_a_definite_result(client):
    result = client.send_uncached(TcpProbe("192.0.2.12", 1, 30))
    assert isinstance(result, ConnectionRejected)
    assert result.reason == "Connection refused"
