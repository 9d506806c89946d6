"""Hosts and the API are reached in clusters of every shape."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.cluster.queries.requests import ApiGet, KubeChange, TcpProbe
from rke2_acceptance.cluster.transport import routes
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.kube.kubeconfig import READ_RKE2_YAML_COMMAND
from rke2_acceptance.session.commands.ping import ping_hosts
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.hosts import FORBIDDEN, USER
from selftests.cluster.transport.kube_api import (
    KubeApi,
    assert_no_response,
    assert_rejected,
    responding_with,
)
from selftests.cluster.transport.pki import Authority
from selftests.cluster.transport.shapes import behind, build_cluster, connect, direct

FIRST, SECOND = "10.72.0.21", "10.72.0.22"


def serve_api(kube, origin, address, port=6443, *, name=None, authority=None):
    """Start an API server that `origin` reaches at the address."""
    authority = authority or kube.authority
    pair = authority.issue("kube-apiserver", [name or address])
    server = KubeApi(authority.server_context(pair), responding_with()).start()
    kube.servers.append(server)
    origin.forwards[address, port] = server.port
    return server


def two_direct_servers(site, **changes):
    return build_cluster(site, direct(site, site.cp01), direct(site, site.cp02), **changes)


def test_a_chain_of_a_jump_host_and_a_node_has_one_connection_per_hop(site):
    site.cp01.forwards[SECOND, 2222] = site.cp02.port
    logins = behind(site), behind(site, via="rke-cp01", port=2222)
    cluster = build_cluster(site, *logins, jump_hosts=(direct(site, site.bastion),))
    client = connect(site, cluster)
    for host in ("rke-cp02", "rke-cp01"):
        assert site.run_command(client, "exit 3", host).rc == 3
    assert [len(host.connections) for host in (site.bastion, site.cp01, site.cp02)] == [1, 1, 1]
    assert routes.list_hosts_behind(cluster, "rke-cp01") == ["rke-cp02"]
    assert routes.list_tunnel_origins(cluster, avoid="rke-cp01") == []
    assert routes.list_tunnel_origins(cluster, avoid="rke-cp02") == ["rke-cp01"]
    with pytest.raises(TransportError, match="no other host can be reached without rke-cp01"):
        client.move_tunnels_from("rke-cp01")


def test_a_bastion_is_the_only_origin_of_tunnels(wetopi):
    assert routes.list_tunnel_origins(wetopi, avoid="rke-cp01") == [BASTION]


def test_a_loop_of_via_is_refused(site):
    cluster = build_cluster(site, behind(site, via="rke-cp02"), behind(site, via="rke-cp01"))
    result = site.run_command(connect(site, cluster), "exit 0")
    assert_no_response(result, "no way to reach rke-cp01 via rke-cp02 via rke-cp01")


def test_a_node_with_an_unreachable_reason_is_never_contacted(site):
    cluster = two_direct_servers(site)
    nodes = cluster.nodes[0], replace(cluster.nodes[1], unreachable_reason="it reports nonsense")
    client = connect(site, replace(cluster, nodes=nodes))
    assert_no_response(site.run_command(client, "exit 0", "rke-cp02"), "it reports nonsense")
    probe = TcpProbe(SECOND, 22, 1)
    assert_no_response(client.send([probe])[probe], "it reports nonsense")
    assert site.cp02.connections == []


def test_a_load_balancer_is_resolved_by_the_admin_host_and_verified(kube, site):
    cluster = two_direct_servers(site)
    network = replace(cluster.network, endpoint=Endpoint("api.test", 443))
    client = connect(site, replace(cluster, network=network))
    server = serve_api(kube, site.cp01, "api.test", 443)
    assert kube.get(client=client).status == 200
    assert kube.send(ApiGet("api.test", "/readyz", 5), client).status == 200
    assert b"Host: api.test:443" in server.requests[0].head
    assert site.cp01.commands == [READ_RKE2_YAML_COMMAND]
    assert site.cp02.connections == []
    serve_api(kube, site.cp01, "api.test", 443, authority=Authority())
    client.clear_cache()
    result = assert_rejected(kube.get(client=client), "does not prove", "tls-san")
    assert "VIP" not in result.reason


def test_a_server_with_a_dns_name_is_verified_as_kubernetes(kube, site):
    cluster = build_cluster(site, direct(site, site.cp01))
    cluster = replace(cluster, nodes=(replace(cluster.nodes[0], address="one.test"),))
    serve_api(kube, site.cp01, "one.test", name="kubernetes")
    assert kube.get(client=connect(site, cluster)).status == 200


def test_credential_tunnels_and_requests_move_when_the_first_server_is_down(kube, site):
    client = connect(site, two_direct_servers(site))
    site.cp02.answers = site.cp01.answers
    site.cp01.stop()
    server = serve_api(kube, site.cp02, SECOND)
    assert kube.send(KubeChange("DELETE", "/api/v1/x", 5), client).status == 200
    assert kube.get(client=client).status == 200
    assert server.lines == ["DELETE /api/v1/x", "GET /api/v1/nodes?limit=500"]
    assert client.bastion.tunnel_origin == "rke-cp02"
    result = assert_no_response(site.run_command(client, "exit 0"), "rke-cp01 is unreachable")
    assert "VM" not in result.reason


def test_a_drill_can_move_the_tunnels_away_from_its_target(kube, site):
    client = connect(site, two_direct_servers(site))
    old, new = (serve_api(kube, origin, FIRST) for origin in (site.cp01, site.cp02))
    kube.get("/before", client=client)
    assert client.move_tunnels_from("rke-cp02") == "rke-cp01"
    assert client.move_tunnels_from("rke-cp01") == "rke-cp02"
    kube.get("/after", client=client)
    assert (old.lines, new.lines) == (["GET /before"], ["GET /after"])


def test_a_host_that_forbids_forwarding_is_explained(kube, site):
    site.cp01.forwards[FIRST, 6443] = site.cp02.forwards[FIRST, 6443] = FORBIDDEN
    result = kube.get(client=connect(site, two_direct_servers(site)))
    assert_no_response(result, "rke-cp01 does not allow TCP forwarding", "AllowTcpForwarding")


def test_ping_reports_a_login_that_is_neither_root_nor_uses_sudo(site):
    cluster = build_cluster(site, direct(site, site.cp01, sudo=False))
    (host,) = ping_hosts(cluster, connect(site, cluster))
    assert not host.ok
    assert "ubuntu is not root, and sudo is not used" in host.line
    assert not any("sudo" in command for command in site.cp01.commands)


def is_blamed_on_the_way(site, cluster, *stopped):
    """Stop these servers after a first command, and return what the next one's failure means."""
    client = connect(site, cluster)
    assert site.run_command(client, "exit 0").rc == 0
    for server in stopped:
        server.stop()
        server.drop_connections()
    return client.bastion.is_cut_off({site.run_command(client, "exit 1").reason.where})


def test_losing_the_bastion_cuts_the_run_off(site):
    assert is_blamed_on_the_way(site, site.cluster(), site.bastion)


def test_nodes_that_are_down_behind_the_bastion_do_not_cut_the_run_off(site):
    assert not is_blamed_on_the_way(site, site.cluster(), site.cp01, site.cp02)


@pytest.mark.parametrize(("stopped", "is_cut_off"), [("bastion", True), ("cp01", False)])
def test_losing_a_jump_host_cuts_the_run_off_but_losing_its_node_does_not(
    site, stopped, is_cut_off
):
    cluster = build_cluster(site, behind(site), jump_hosts=(direct(site, site.bastion),))
    assert is_blamed_on_the_way(site, cluster, getattr(site, stopped)) is is_cut_off


def test_a_run_with_direct_connections_is_cut_off_if_no_node_answers(site):
    assert is_blamed_on_the_way(site, two_direct_servers(site), site.cp01, site.cp02)


@pytest.mark.parametrize("user", [USER, "unknown"])
def test_any_answer_of_another_node_shows_that_the_way_works(site, user):
    cluster = build_cluster(site, direct(site, site.cp01), direct(site, site.cp02, user=user))
    assert not is_blamed_on_the_way(site, cluster, site.cp01)
