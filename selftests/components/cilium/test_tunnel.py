"""The test of the tunnel names the node at fault, and the port that Cilium uses."""

from itertools import combinations, permutations

import pytest

from rke2_acceptance.components.cilium.lan import CiliumLan, _check_restarted_node
from rke2_acceptance.components.cilium.tunnel import Tunnel, check_tunnel
from selftests.components import gate_runner
from selftests.components.installed import NODES
from selftests.operations.health.harness import fault, merge
from selftests.operations.rolls.harness import serve_roll
from tests.d2 import test_3_cilium

WORKER = "rke-platform02"


@pytest.mark.thorough
def test_only_the_blocked_worker_is_named_with_the_port_in_use(tmp_path, monkeypatch):
    gates = {"D2.status": test_3_cilium.test_cilium_status_is_good_on_every_node}
    monkeypatch.setattr(gate_runner, "load_gate_functions", lambda: gates)
    with serve_roll(tmp_path, cilium_status=0.0) as lab:
        lab.client.forget = lab.client.clear_cache

        def run_with(options):
            lab.apply(
                merge("ConfigMap", {"data": options}, namespace="kube-system", name="cilium-config")
            )
            return gate_runner.run_gate(lab.client, "D2.status")

        lab.apply(fault("tunnel-blocked", node=WORKER))
        text = run_with({}).expect("FAIL").text
        assert text.count("does not reach") == 1
        assert f"does not reach {WORKER}" in text
        assert "UDP 8472" in text
        assert "UDP 6081" in run_with({"tunnel-protocol": "geneve"}).text
        assert "UDP 8473" in run_with({"tunnel-port": "8473"}).text
        assert "has a route" in run_with({"routing-mode": "native"}).expect("FAIL").text
        lab.reset()
        lab.apply(fault("health-checking-off"))
        assert "was not checked" in run_with({}).expect("PASS").facts["remarks"][0]


def run_test(world, names=NODES, sources=None):
    addresses = {name: f"10.64.{NODES.index(name)}.118" for name in names}
    return Tunnel(world.cluster, world).test(addresses, sources)


def list_blamed(world, names=NODES, sources=None):
    return [finding.where for finding in check_tunnel(run_test(world, names, sources), {}, {})]


def test_each_node_is_tested_in_each_direction_with_one_command(world):
    sources, targets = zip(*run_test(world).open_paths, strict=True)
    assert set(sources) == set(targets) == set(NODES)
    assert len(sources) < 2 * len(NODES)
    assert len(world.sent) == len(NODES)


@pytest.mark.parametrize("repaired", [(), (NODES[2], NODES[5])])
def test_a_firewall_between_servers_and_agents_fails_until_it_is_open_for_all(world, repaired):
    world.closed = {
        (source, target): "124"
        for source, target in permutations(NODES, 2)
        if (source in NODES[:3]) != (target in NODES[:3]) and not {source, target} & {*repaired}
    }
    assert set(list_blamed(world)) >= set(NODES[3:]) - set(repaired)


@pytest.mark.parametrize(("value", "port"), [("4250", 4250), ("0", 4240), ("$(reboot)", 4240)])
def test_the_configured_port_of_the_endpoints_is_used(world, value, port):
    world.config["cluster-health-port"] = value
    CiliumLan(world.cluster, world).tunnel()
    assert str(world.sent).count(f"/dev/tcp/$a/{port}") == len(NODES)


def test_an_endpoint_that_refuses_is_not_blamed_on_a_firewall(world):
    refused = "1 bash: connect: Connection refused"
    world.closed = {(node, WORKER): refused for node in NODES}
    (finding,) = check_tunnel(run_test(world), {}, {})
    assert "does not listen" in finding.fix[0]


@pytest.mark.parametrize(("blocked", "level"), [(WORKER, "FAIL"), (NODES[1], "WARN")])
def test_after_a_reboot_only_the_rebooted_node_fails(world, blocked, level):
    world.cut_off(blocked)
    (finding,) = _check_restarted_node(CiliumLan(world.cluster, world).tunnel_of(WORKER), WORKER)
    assert (finding.where, finding.level) == (blocked, level)


def test_two_sources_are_enough_to_reach_every_node(world):
    test = run_test(world, sources=[WORKER])
    assert sorted(target for _, target in test.open_paths) == sorted(NODES)
    assert sorted(test.sources) == [NODES[0], WORKER]


@pytest.mark.parametrize("sources", [None, [WORKER]])
@pytest.mark.parametrize("blocked", [*combinations(NODES, 1), *combinations(NODES, 2)])
def test_exactly_the_blocked_nodes_are_named(world, blocked, sources):
    for node in blocked:
        world.cut_off(node)
    assert sorted(list_blamed(world, sources=sources)) == sorted(blocked)


@pytest.mark.parametrize("blocked", NODES[:3])
def test_the_blocked_one_of_three_nodes_is_named(world, blocked):
    world.cut_off(blocked)
    assert list_blamed(world, NODES[:3]) == [blocked]


@pytest.mark.parametrize("end", [0, 1], ids=["outbound", "inbound"])
def test_a_node_that_is_blocked_in_one_direction_is_named(world, end):
    world.closed = {path: "124" for path in permutations(NODES, 2) if path[end] == WORKER}
    assert list_blamed(world) == [WORKER]


@pytest.mark.parametrize(
    ("config", "advice"),
    [
        ({}, "UDP 8472"),
        ({"enable-wireguard": "true"}, "UDP 51871"),
        ({"routing-mode": "native"}, "has a route"),
    ],
)
def test_the_only_advice_is_about_the_path_in_use(world, config, advice):
    world.cut_off(WORKER)
    (finding,) = check_tunnel(run_test(world), config, {})
    assert [advice in step for step in finding.fix] == [True]
    assert not finding.subjects


def test_the_identity_is_one_that_earlier_acceptances_cover(world):
    world.cut_off(WORKER)
    (finding,) = check_tunnel(run_test(world), {}, {})
    assert {*finding.identity} <= {f"the tunnel from {n} to {WORKER} fails http" for n in NODES}
