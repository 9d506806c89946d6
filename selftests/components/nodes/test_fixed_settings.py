"""B.8 checks the values that a cluster keeps from its first start, and advises by them."""

import json
from dataclasses import replace
from ipaddress import ip_network

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.nodes.test_rke2 import rke2
from selftests.components.texts import (
    GET_API_SERVICE,
    GET_NODES,
    GET_SYSTEM_DAEMONSETS,
    KUBECTL,
    api_service,
    items,
    node_object,
    rke2_config,
)
from selftests.components.world import Reply, healthy

FIRST = "rke-cp01"
GET_CONTENTS = (
    f"{KUBECTL} get nodes,persistentvolumes,persistentvolumeclaims,pods,deployments,statefulsets,"
    "daemonsets,cronjobs -A -o json"
)


def build_object(kind, name, namespace=""):
    return {"kind": kind, "metadata": {"name": name, "namespace": namespace}}


def list_server(pod_range="10.64.0.0/24", arguments=("--cni", "none")):
    node = node_object(FIRST, podCIDRs=pod_range.split(","))
    node["metadata"]["labels"]["node-role.kubernetes.io/control-plane"] = "true"
    node["metadata"]["annotations"] = {"rke2.io/node-args": json.dumps(["server", *arguments])}
    return items([node])


def list_contents(*extra):
    coredns = build_object("Deployment", "rke2-coredns-rke2-coredns", "kube-system")
    return Reply(items([node_object(FIRST), coredns, *extra]))


def with_wrong_range_in_file():
    return rke2(rke2_config(FIRST).replace("10.64.0.0/14", "10.42.0.0/16"), FIRST)


@pytest.mark.parametrize(
    ("key", "command", "output"),
    [
        ("cluster-cidr", GET_NODES, list_server("10.42.0.0/24")),
        ("service-cidr", GET_API_SERVICE, api_service("10.43.0.1")),
        ("cni", GET_NODES, list_server(arguments=())),
        ("cni", GET_SYSTEM_DAEMONSETS, items([build_object("DaemonSet", "rke2-canal")])),
    ],
    ids=["pod range", "service range", "default CNI", "installed CNI"],
)
def test_corrected_files_do_not_hide_a_wrong_first_start(key, command, output):
    world = healthy()
    world.say(FIRST, command, Reply(output))
    world.say(FIRST, GET_CONTENTS, list_contents())
    run_gate(world, "B.8").expect("FAIL", f"another {key}", "cannot be changed", "roll back")


@pytest.mark.parametrize(
    "contents",
    [
        list_contents(node_object("rke-platform01")),
        list_contents(build_object("PersistentVolume", "data")),
        list_contents(build_object("PersistentVolumeClaim", "rke2-data", "kube-system")),
        list_contents(build_object("Deployment", "shop", "default")),
        list_contents(build_object("StatefulSet", "vault", "kube-system")),
        list_contents(build_object("Pod", "debug", "kube-system")),
        Reply(items([])),
        Reply(stderr="Error from server (Forbidden)", rc=1),
    ],
)
def test_a_cluster_that_may_be_in_use_is_neither_rolled_back_nor_reconfigured(contents):
    world = with_wrong_range_in_file()
    world.say(FIRST, GET_NODES, Reply(list_server("10.42.0.0/24")))
    world.say(FIRST, GET_CONTENTS, contents)
    outcome = run_gate(world, "B.8").expect("FAIL", "may be in use", "do not apply")
    assert "roll back" not in outcome.text
    assert "again" not in outcome.text


def test_only_the_file_is_corrected_if_the_cluster_is_right():
    world = with_wrong_range_in_file()
    world.say(FIRST, GET_NODES, Reply(list_server()))
    run_gate(world, "B.8").expect("FAIL", "only the file is wrong")


def test_values_that_cannot_be_read_are_not_taken_for_right():
    world = with_wrong_range_in_file()
    world.silence(FIRST, GET_NODES)
    run_gate(world, "B.8").expect("FAIL", "could not be read")
    world = healthy()
    world.silence(FIRST, GET_NODES)
    facts = run_gate(world, "B.8").expect("PASS").facts
    assert "Not checked" in facts["observed"]
    assert list(facts["left_out"]) == ["the live cluster-cidr", "the live cni"]


@pytest.mark.parametrize("configured", ["10.64.0.0/12", "10.64.0.0/16", "10.64.0.0/14,fd00::/56"])
def test_the_file_is_not_blamed_if_the_cluster_may_have_its_range(configured):
    world = rke2(rke2_config(FIRST).replace("10.64.0.0/14", configured), FIRST)
    world.say(FIRST, GET_NODES, Reply(list_server()))
    outcome = run_gate(world, "B.8").expect("FAIL", "Apply nothing")
    assert "apply it again" not in outcome.text


def test_a_wrong_first_start_postpones_the_correction_of_other_ranges():
    world = with_wrong_range_in_file()
    world.say(FIRST, GET_NODES, Reply(list_server(arguments=())))
    world.say(FIRST, GET_CONTENTS, list_contents())
    outcome = run_gate(world, "B.8").expect("FAIL", "another cni")
    assert "apply it again" not in outcome.text


def test_an_ipv6_range_is_right_only_if_the_inventory_has_it():
    world = rke2(rke2_config(FIRST).replace("10.64.0.0/14", "10.64.0.0/14,fd00::/56"), FIRST)
    world.say(FIRST, GET_NODES, Reply(list_server("10.64.0.0/24,fd00::/64")))
    world.say(FIRST, GET_CONTENTS, list_contents())
    run_gate(world, "B.8").expect("FAIL", "has the pod range fd00::/64")
    network = replace(world.cluster.network, pods_v6=ip_network("fd00::/56"))
    world.cluster = replace(world.cluster, network=network)
    # Only the other servers, whose files lack the IPv6 range, are still reported.
    assert FIRST not in run_gate(world, "B.8").expect("FAIL", "rke-cp02").text
