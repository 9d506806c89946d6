"""Tests that output captured from real tools is parsed correctly."""

from ipaddress import IPv4Address

import pytest

from rke2_acceptance.cluster.queries.kube.pods import parse_pods
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.etcd.etcd import parse_endpoint_health, parse_member_list
from rke2_acceptance.components.nodes.api import parse_readyz
from rke2_acceptance.components.nodes.network import parse_ping_statistics
from rke2_acceptance.components.vip.vip import parse_interface_addresses
from selftests.components.captured import find_captures, load_captures
from selftests.components.gate_runner import run_gate
from selftests.components.texts import BASTION, GET_NODES, PING
from selftests.components.world import Reply, healthy

ETCD = ("etcd.out", "etcd-3.6.14.out", "kube-1.36.3.out")


@pytest.mark.parametrize("file", [*ETCD, "net.out"])
def test_the_capture_files_are_read_completely(file):
    assert len(load_captures(file)) >= 15


@pytest.mark.parametrize("file", ETCD)
def test_member_lists_keep_ids_beyond_2_to_the_53(file):
    for capture in find_captures(file, r"member list -w json$"):
        listing = parse_member_list(capture.stdout)
        assert all(member.started and not member.learner for member in listing.members)
        assert max(member.id for member in listing.members) > 2**53


def test_three_members_of_3_6():
    (capture,) = find_captures("etcd-3.6.14.out", r"member list -w json$")
    listing = parse_member_list(capture.stdout)
    assert listing.cluster_id == 17495100640981928781
    assert {f"{member.id:x}": member.name for member in listing.members} == {
        "61f97220ab052a12": "n3",
        "69b38ac7138de88d": "n1",
        "9e737febb6b99eee": "n2",
    }


def test_hexadecimal_ids_are_refused_because_they_come_without_learners():
    (capture,) = find_captures("kube-1.36.3.out", r"--hex -w json member list$")
    with pytest.raises(ParseError, match="not a 64-bit integer"):
        parse_member_list(capture.stdout)


@pytest.mark.parametrize("file", ETCD)
def test_text_forms_are_refused(file):
    for capture in find_captures(file, r"member list$"):
        with pytest.raises(ParseError):
            parse_member_list(capture.stdout)


@pytest.mark.parametrize(
    ("file", "number", "dead"),
    [
        ("etcd.out", 0, []),
        ("etcd.out", 1, ["http://127.0.0.1:32379"]),
        ("etcd-3.6.14.out", 0, []),
        ("etcd-3.6.14.out", 1, ["http://127.0.0.1:23379"]),
        ("kube-1.36.3.out", 0, []),
        ("kube-1.36.3.out", 1, ["https://127.0.0.1:12379"]),
    ],
)
def test_health(file, number, dead):
    health = parse_endpoint_health(
        find_captures(file, r"endpoint health.* -w json$")[number].stdout
    )
    assert [endpoint.endpoint for endpoint in health if not endpoint.healthy] == dead
    assert all(
        endpoint.error == "context deadline exceeded" for endpoint in health if not endpoint.healthy
    )


def replayed(capture):
    return Reply(capture.stdout, capture.stderr, capture.rc)


def test_readyz_answers_as_a_real_api_gives_them():
    (ok,) = find_captures("kube-1.36.3.out", r"^curl -s --cacert .* --cert .*/readyz$")
    assert parse_readyz(f"{ok.stdout.strip()}\n200").ready
    anonymous = find_captures("kube-1.36.3.out", r"^curl -sk https")[0]
    assert anonymous.rc == 0
    assert parse_readyz(f"{anonymous.stdout}\n401").unauthorized
    failing = find_captures("kube-1.36.3.out", r"^curl -s -m 15 .*verbose'$")[0]
    readyz = parse_readyz(f"{failing.stdout}\n500")
    assert not readyz.ready
    assert readyz.failing_checks == ("etcd", "etcd-readiness")
    verbose = find_captures("kube-1.36.3.out", r"--raw '/readyz\?verbose'$")[0]
    assert not parse_readyz(f"{verbose.stdout}\n200").ready


def test_addresses():
    answers = [
        parse_interface_addresses(item.stdout)
        for item in find_captures("net.out", r"ip -j -4 addr show eth0")
    ]
    vip = IPv4Address("10.72.0.20")
    assert [[(a.interface, a.prefix) for a in item if a.address == vip] for item in answers] == [
        [("eth0", 23)],
        [("eth0", 32)],
    ]
    for text in find_captures("net.out", r"^ip -4 (?:-o )?addr show eth0"):
        with pytest.raises(ParseError):
            parse_interface_addresses(text.stdout)


def test_pings():
    healthy_ping, *lost = find_captures("net.out", r"^ping -c 3 -i 0\.2(?: -W 1)? [\d.]+$")
    match = parse_ping_statistics(healthy_ping.stdout)
    assert (match["sent"], match["received"], match["loss"]) == ("3", "3", "0")
    assert [parse_ping_statistics(capture.stdout)["loss"] for capture in lost] == ["100"]
    (too_long,) = find_captures("net.out", r"-s 1473")
    assert parse_ping_statistics(too_long.stdout)["errors"] == "3"


@pytest.mark.parametrize(
    "capture", find_captures("net.out", r"^ping"), ids=lambda capture: capture.command
)
def test_captured_pings_get_the_expected_verdict(capture):
    world = healthy()
    world.say(BASTION, PING, replayed(capture))
    good = capture.rc == 0 and "3 packets transmitted, 3 received" in capture.stdout
    assert run_gate(world, "B.4").verdict == ("PASS" if good else "FAIL")


@pytest.mark.parametrize(
    "capture",
    [
        capture
        for capture in find_captures("kube-1.36.3.out", r"kubectl")
        if capture.rc or "get nodes" in capture.command
    ],
    ids=lambda capture: capture.command,
)
def test_other_kubectl_output_is_not_taken_for_a_node_list(capture):
    world = healthy()
    world.say("rke-cp01", GET_NODES, replayed(capture))
    assert run_gate(world, "C.4").verdict == "UNKNOWN"


def test_an_empty_pod_list_is_rejected():
    (capture,) = find_captures("kube-1.36.3.out", r"k8s-app=cilium -o json$")
    with pytest.raises(ParseError, match="no pods are listed"):
        parse_pods(capture.stdout)
