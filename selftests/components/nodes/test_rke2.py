"""Tests that B.8 compares RKE2's effective configuration with the inventory."""

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.texts import (
    FIND_CONFIG,
    GET_NODES,
    STAT_RKE2,
    items,
    node_object,
    rke2_config,
    startup_replies,
)
from selftests.components.world import Reply, healthy

CP = "rke-cp02"
NO_FILE = "No such file or directory\n"


def rke2(text, node=CP, drop_ins=(), **options):
    world = healthy(**options)
    for command, output in startup_replies(text, drop_ins=drop_ins).items():
        world.say(node, command, Reply(output))
    return world


@pytest.mark.parametrize(
    ("old", "new", "verdict", "expected_text"),
    [
        ("cni: none", "cni: [none]", "PASS", ""),
        ("cni: none", "cni:\n  - none", "PASS", ""),
        ("cni: none", "cni: canal", "FAIL", "cni is canal, expected none"),
        ("cni: none", "cni: [none, cilium]", "FAIL", "cni is none, cilium"),
        ("cni: none\n", "", "FAIL", "cni is not set"),
        ("cni: none", "cni: nonexistent", "FAIL", "cni is nonexistent"),
        ("cluster-cidr: 10.64.0.0/14", "cluster-cidr: ['10.64.0.0/14']", "PASS", ""),
        ("10.64.0.0/14", "10.64.0.0/16", "FAIL", "cluster-cidr is 10.64.0.0/16"),
        ("10.64.0.0/14", "10.65.0.0/14", "FAIL", "cluster-cidr"),
        ("10.64.0.0/14", "10.64.0.0/14,fd00::/56", "FAIL", "cluster-cidr"),
        ("cluster-cidr: 10.64.0.0/14\n", "", "FAIL", "cluster-cidr is not set"),
        ("10.68.0.0/16", "10.43.0.0/16", "FAIL", "service-cidr is 10.43.0.0/16"),
        ("  - 10.72.0.20\n", "", "FAIL", "lacks 10.72.0.20"),
        ("  - 10.72.0.20\n", "  - 10.72.0.200\n", "FAIL", "lacks 10.72.0.20"),
        ("  - 10.72.0.20\n", "  - 10.72.0.20\n  - api.example\n", "PASS", ""),
        ("server: https://10.72.0.20:9345\n", "", "FAIL", "server is not set"),
        ("https://10.72.0.20:9345", "https://10.72.0.21:9345", "FAIL", "server is"),
        ("https://10.72.0.20:9345", "https://10.72.0.20:9345/", "PASS", ""),
        ("https://10.72.0.20:9345", "https://10.72.0.20:6443", "FAIL", "server is"),
        ("cni: none", "cni: {a: b}", "FAIL", "cni is <unexpected text"),
        ("cni: none", "cni: [[none]]", "FAIL", "cni is <unexpected text"),
        ("cni: none", "cni: 'none", "UNKNOWN", ""),
        ("cni: none", "x: !!python/object:os.system", "FAIL", "cni is not set"),
        ("cni: none", "cni: none\nwhen: 2026-99-99", "PASS", ""),
        ("cni: none", "cni:\tnone\t# note", "PASS", ""),
        ("cni: none", "cni: none\n  wJalrXUtnFEMI", "FAIL", "cni is <unexpected text"),
    ],
)
def test_rke2_values(old, new, verdict, expected_text):
    assert old in rke2_config(CP)
    run_gate(rke2(rke2_config(CP).replace(old, new, 1)), "B.8").expect(verdict, expected_text)


def join_first_server(address="10.72.0.20", **options):
    config = f"server: https://{address}:9345\n{rke2_config('rke-cp01')}"
    return rke2(config, "rke-cp01", **options)


def test_the_first_server_must_not_set_server_while_it_is_alone():
    world = join_first_server(applied=("rke-cp01",))
    run_gate(world, "B.8").expect("FAIL", "expected no value on the first server")


def test_a_replaced_first_server_may_join_through_the_vip():
    run_gate(join_first_server(), "B.8").expect("PASS")


@pytest.mark.parametrize("address", ["10.72.0.21", "10.72.0.22", "10.99.0.20"])
def test_a_replaced_first_server_may_not_join_another_address(address):
    run_gate(join_first_server(address), "B.8").expect("FAIL", "do not remove `server`")


@pytest.mark.parametrize("registered", [["rke-cp01"], ["rke-cp02", "rke-cp03"]])
def test_a_first_server_with_that_setting_must_have_joined(registered):
    world = join_first_server()
    world.say("rke-cp01", GET_NODES, Reply(items(map(node_object, registered))))
    run_gate(world, "B.8").expect("FAIL", "has joined no other")


def test_without_the_nodes_it_is_unknown_whether_the_first_server_has_joined():
    world = join_first_server()
    world.silence("rke-cp01", GET_NODES)
    run_gate(world, "B.8").expect("UNKNOWN")


@pytest.mark.parametrize(
    ("drop_ins", "verdict"),
    [
        ({"10-cni.yaml": "cni: canal\n"}, "FAIL"),
        ({"10-cni.yml": "cni: canal\n"}, "FAIL"),
        ({"10-cni.yaml": "cni: canal\n", "20-cni.yaml": "cni: none\n"}, "PASS"),
        ({"20-cni.yaml": "cni: canal\n", "10-cni.yaml": "cni: none\n"}, "FAIL"),
        ({"10-san.yaml": "tls-san+:\n  - api.example\n"}, "PASS"),
        ({"10-san.yaml": "tls-san: [api.example]\n"}, "FAIL"),
        ({"10-cni.yaml": "cni+: cilium\n"}, "FAIL"),
        ({"10-empty.yaml": ""}, "PASS"),
        ({"10-list.yaml": "- cni\n"}, "UNKNOWN"),
    ],
)
def test_drop_ins_are_merged_in_order(drop_ins, verdict):
    world = rke2(rke2_config(CP), drop_ins=drop_ins.items())
    assert run_gate(world, "B.8").verdict == verdict
    assert not any("rke2.yaml" in command for command in world.commands(CP))


def test_the_content_of_invalid_yaml_is_not_shown():
    outcome = run_gate(rke2("secret-thing: 'hunter2"), "B.8").expect("UNKNOWN")
    assert "hunter2" not in outcome.text


@pytest.mark.parametrize(
    ("reply", "verdict"),
    [
        (Reply("700 root root directory\n"), "PASS"),
        (Reply("700 root adm directory\n"), "PASS"),
        (Reply("700 ubuntu root directory\n"), "FAIL"),
        (Reply("755 root root directory\n"), "FAIL"),
        (Reply("750 root adm directory\n"), "FAIL"),
        (Reply("1750 root root directory\n"), "FAIL"),
        (Reply("750 root root symbolic link\n"), "FAIL"),
        (Reply(stderr=f"stat: cannot statx '/etc/rancher/rke2': {NO_FILE}", rc=1), "FAIL"),
        (Reply(stderr="sudo: a password is required\n", rc=1), "UNKNOWN"),
        (Reply("750 root\n"), "UNKNOWN"),
    ],
)
def test_config_directory_mode_and_owner(reply, verdict):
    world = healthy()
    world.say(CP, STAT_RKE2, reply)
    assert run_gate(world, "B.8").verdict == verdict


def test_an_enabled_unit_without_any_file_fails():
    world = rke2(None)
    run_gate(world, "B.8").expect("FAIL", "cni is not set")


def test_a_missing_config_file_is_one_finding():
    world = rke2(None)
    world.say(CP, FIND_CONFIG, Reply(""))
    outcome = run_gate(world, "B.8")
    outcome.expect("FAIL", "/etc/rancher/rke2/config.yaml is missing")
    assert len(outcome.text.findings) == 1
