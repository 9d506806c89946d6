"""Tests of what ops01 and the agents report about Cilium, using the suite's own commands."""

import json

import pytest

from rke2_acceptance.cluster.queries.host.git import (
    parse_commit_id,
    parse_git_boolean,
    parse_git_status,
)
from rke2_acceptance.cluster.queries.host.tcp import TcpResult, parse_port_probes
from rke2_acceptance.components.cilium.probes import parse_agent_health
from rke2_acceptance.components.cilium.release import parse_helm_releases
from rke2_acceptance.components.cilium.status import parse_cilium_status
from rke2_acceptance.components.preconditions.bastion import parse_tool_version
from rke2_acceptance.lab.components.cilium.cilium import find_agent_pod
from rke2_acceptance.lab.components.preconditions.checkouts import build_infrastructure_history
from selftests.components import installed
from selftests.components.installed import FIRST, OPS, build_port_probe_command
from selftests.lab.world import KUBECTL, ask, world_at

CPS = ("rke-cp01", "rke-cp02", "rke-cp03")
ADDRESSES = [installed.address(name) for name in CPS if name != FIRST]


def run_supported(world, line, host=OPS):
    result = ask(world, host, line)
    assert result.known, line
    return result


def run_cilium_health(world, node):
    agent = find_agent_pod(world.objects, world.hosts[node])
    name = agent["metadata"]["name"]
    line = f"{KUBECTL} -n kube-system exec {name} -c cilium-agent -- cilium-health status -o json"
    return run_supported(world, line, FIRST)


@pytest.mark.parametrize(
    ("line", "name", "version"),
    [
        (installed.ANSIBLE, "ansible-core", "2.21.3"),
        (installed.HELM, "helm", "v3.19.0"),
        (installed.KUBECTL, "kubectl", "v1.36.3"),
        (installed.CILIUM, "cilium-cli", "v0.19.1"),
        (installed.HUBBLE, "hubble-cli", "v0.13.6"),
    ],
)
def test_every_program_reports_its_version(line, name, version):
    result = run_supported(world_at("e"), line)
    assert (result.rc, result.err) == (0, "")
    assert parse_tool_version(result.out, name) == version


def test_nothing_is_provisioned_before_phase_e():
    world = world_at("f6")
    assert run_supported(world, installed.HELM).rc == 127
    assert run_supported(world, installed.HEAD).rc == 128
    assert run_supported(world, installed.READ_KUBECONFIG).rc == 1


@pytest.mark.parametrize(
    ("how", "codes"),
    [
        ("", (0, 0, 0)),
        ("absent", (128, 128, 128)),
        ("behind", (0, 1, 0)),
        ("changed", (0, 0, 0)),
        ("never-fetched", (0, 0, 128)),
        ("not-reviewed", (0, 0, 1)),
        ("shallow", (0, 128, 0)),
    ],
)
def test_git_reports_the_state_of_the_checkout(how, codes):
    world = world_at("e", *([("ops-checkout", how)] if how else []))
    contains = installed.CONTAINS.replace("d553643", build_infrastructure_history().required_commit)
    lines = (installed.HEAD, contains, installed.REVIEWED)
    assert tuple(run_supported(world, line).rc for line in lines) == codes
    if how == "absent":
        return
    assert parse_commit_id(run_supported(world, installed.HEAD).out)
    assert parse_git_boolean(run_supported(world, installed.SHALLOW).out) is (how == "shallow")
    assert bool(parse_git_status(run_supported(world, installed.CHANGES).out)) is (how == "changed")


def test_helm_lists_every_release_in_every_state():
    world = world_at("e", ("cilium-release", {"status": "pending-upgrade"}))
    rows = parse_helm_releases(run_supported(world, installed.LIST).out)
    assert [release.status for release in rows if release.name == "cilium"] == ["pending-upgrade"]
    output = run_supported(world, installed.LIST.replace(installed.RELEASE_STATES, "")).out
    assert "cilium" not in {release.name for release in parse_helm_releases(output)}


def test_helm_4_understands_the_same_command():
    world = world_at("e", ("ops-tool-version", {"tool": "helm", "version": "v4.0.1"}))
    releases = parse_helm_releases(run_supported(world, installed.LIST).out)
    assert "cilium" in {release.name for release in releases}


def test_helm_fails_if_the_api_is_unreachable():
    result = run_supported(world_at("e", "vip-nowhere"), installed.LIST)
    assert (result.rc, result.out) == (1, "")
    assert "unreachable" in result.err


@pytest.mark.parametrize(("phase", "nodes"), [("e", 3), ("d", 6)])
def test_pod_counts_match_the_number_of_nodes(phase, nodes):
    status = parse_cilium_status(run_supported(world_at(phase), installed.STATUS).out)
    (counts,) = (pod_counts for name, pod_counts in status.pod_counts if name == "cilium")
    assert (counts.desired, counts.ready, counts.available) == (nodes, nodes, nodes)


@pytest.mark.parametrize(("phase", "nodes"), [("e", 3), ("d", 6)])
def test_each_agent_reports_on_every_node(phase, nodes):
    world = world_at(phase)
    for node in CPS:
        output = run_cilium_health(world, node).out
        assert parse_agent_health(output).local_node == node
        assert len(json.loads(output)["nodes"]) == nodes


def test_cilium_health_fails_without_its_socket():
    result = run_cilium_health(world_at("e", ("health-checking-off", "rke-cp02")), "rke-cp02")
    assert result.rc != 0
    assert result.out == ""


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        (None, (TcpResult.OPEN, TcpResult.OPEN)),
        (("hubble-port-dropped", "rke-cp02"), (TcpResult.TIMED_OUT, TcpResult.OPEN)),
        (("host-unreachable", "rke-cp02"), (TcpResult.TIMED_OUT, TcpResult.OPEN)),
        (("host-down", "rke-cp02"), (TcpResult.NO_ROUTE, TcpResult.OPEN)),
        (("cilium-not-installed", None), (TcpResult.REFUSED, TcpResult.REFUSED)),
    ],
)
def test_port_probes_report_each_kind_of_failure(fault, expected):
    world = world_at("e", *([fault] if fault else []))
    line = build_port_probe_command(FIRST, CPS).replace("timeout 10", "timeout 0.2")
    probes = parse_port_probes(run_supported(world, line, FIRST).out, ADDRESSES)
    assert tuple(probes[address] for address in ADDRESSES) == expected


def test_find_prints_only_the_leftover_files():
    world = world_at("e", ("left-in-tmp", {"name": "pre-addons-fase6-x"}))
    world.hosts[FIRST].files.add_file("/tmp/notes", b"")
    result = run_supported(world, installed.FIND, FIRST)
    assert (result.rc, result.out) == (0, "/tmp/pre-addons-fase6-x\n")
    assert run_supported(world, installed.FIND).out == ""
