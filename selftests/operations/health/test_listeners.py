"""Probes go to the address at which each program listens."""

import pytest

from rke2_acceptance.components.etcd.members import EtcdMetrics
from rke2_acceptance.components.nodes.api import build_local_readyz_command
from rke2_acceptance.components.nodes.certificates import Certificates
from rke2_acceptance.components.nodes.listeners import Listeners
from rke2_acceptance.lab.model import actions
from selftests.operations.health.harness import fault, load_example, reply
from selftests.operations.health.node_changes import SERVER, SERVERS, configure, node_args

RANGES = "2001:db8:43::/112,10.43.0.0/16"
IPV6_FIRST = [node_args("--service-cidr", RANGES, node=name) for name in SERVERS]
IPV6_FIRST_IN_FILES = [configure(f"service-cidr: {RANGES}\n", name) for name in SERVERS]
ETCD_CHECKS = ["H7", "H8", "H9", "H10"]


def list_findings(results):
    return [finding for result in results.values() for finding in result.findings]


def observe(lab, read, *changes):
    """Return the result of a function that is given the context and one server."""
    values = []

    def part(ctx):
        values.append(read(ctx, ctx.cluster.node(SERVER)))
        return ()

    lab.run("H10", *changes, parts=[part])
    return values[0]


@pytest.mark.thorough
def test_a_cluster_with_ipv6_first_is_healthy(lab):
    assert list_findings(lab.run_all([*ETCD_CHECKS, "H29"], *IPV6_FIRST, batch=True)) == []


@pytest.mark.thorough
def test_lost_quorum_names_only_the_stopped_members_with_ipv6_first(lab):
    result = lab.run("H10", *IPV6_FIRST_IN_FILES, fault("etcd-quorum-lost"))
    assert "lost its quorum: it is not running on rke-cp02, rke-cp03" in result.text


@pytest.mark.thorough
def test_advice_names_the_address_of_etcd(lab):
    result = lab.run("H7", *IPV6_FIRST, fault("etcd-alarm"))
    assert "--endpoints='https://[::1]:2379' \"$@\" )" in result.text


@pytest.mark.thorough
def test_refused_probes_are_not_lost_quorum_while_the_api_writes(lab):
    no_etcdctl = reply("*", "etcdctl", stderr="Error: context deadline exceeded\n", rc=1)
    result = lab.run("H10", no_etcdctl, reply("*", ":2381/", rc=7))
    assert result.codes == {"H10.unknown"}
    assert "still writes" in result.text


@pytest.mark.thorough
def test_the_supervisor_is_asked_at_its_bind_address(lab):
    refused = reply(
        SERVER,
        r"127\.0\.0\.1:9345|secrets-encrypt status(?!.*--server 'https://10.72.0.22:9345')",
        stderr="dial tcp 127.0.0.1:9345: connect: connection refused\n",
        rc=1,
    )
    results = lab.run_all(["H2", "H29"], refused, node_args("--bind-address", "10.72.0.22"))
    assert list_findings(results) == []


def test_the_kubelet_is_asked_at_its_bind_address(lab):
    refused = reply(SERVER, r"127\.0\.0\.1:10250", rc=1)
    bound = configure("bind-address: 10.72.0.22\n")
    assert observe(
        lab, lambda ctx, node: ctx.query(Certificates).served_digest(node, 10250), refused, bound
    )


@pytest.mark.parametrize(
    ("setting", "port", "expected"),
    [
        ("service-cidr: 10.43.0.0/16,2001:db8:43::/112", 2379, None),
        ("etcd-arg: ['listen-metrics-urls=http://0.0.0.0:2383']", 2381, "127.0.0.1:2383"),
        ("etcd-arg: ['listen-metrics-urls=http://[2001:db8::2]:2381']", 2381, "[2001:db8::2]:2381"),
        ("bind-address: 10.72.0.21", 9345, None),  # This is another server's address.
        ("bind-address: $(id)", 9345, None),
    ],
)
def test_configured_endpoint(lab, setting, port, expected):
    def read(ctx, node):
        return ctx.query(Listeners).configured_endpoint(node, port)

    assert observe(lab, read, configure(f"{setting}\n")) == expected


def test_polling_does_not_reuse_an_answer_from_the_configured_address(lab):
    worlds = []

    def poll_twice(ctx, node):
        alarms = ctx.query(EtcdMetrics).alarms
        before = alarms(node)
        actions.stop_processes(worlds[0].hosts[SERVER], "etcd")
        return before, alarms.refresh(node)

    assert observe(lab, poll_twice, *IPV6_FIRST, worlds.append) == ((), None)


def test_local_probes_bypass_a_proxy(lab):
    proxy = reply("*", r"curl (?!.*--noproxy '\*')", "<html>Forbidden</html>")
    assert lab.run("H9", proxy).findings == []
    request = build_local_readyz_command(load_example("single-server"), "solo")
    assert "--noproxy '*'" in request.command
