"""What ops01 and the agents answer of Cilium's installation, asked by the suite's own commands."""

import pytest

from rke2_acceptance.components.cilium.health import parse_agent_health
from rke2_acceptance.components.cilium.lan import parse_port_probes
from rke2_acceptance.components.cilium.release import parse_helm_releases
from rke2_acceptance.components.cilium.status import parse_cilium_status
from rke2_acceptance.components.preconditions.bastion.tools import parse_tool_version
from rke2_acceptance.lab.components.cilium.cilium import find_agent_pod
from rke2_acceptance.lab.components.preconditions.checkouts import build_infrastructure_history
from rke2_acceptance.queries.host.git import parse_commit_id, parse_git_boolean, parse_git_status
from rke2_acceptance.queries.host.tcp import TcpResult
from selftests.components import installed
from selftests.components.installed import FIRST, OPS, knocking
from selftests.lab.world import KUBECTL, ask, world_at

CPS = ("rke-cp01", "rke-cp02", "rke-cp03")
ADDRESSES = [installed.address(name) for name in CPS if name != FIRST]


def known(world, line, host=OPS):
    said = ask(world, host, line)
    assert said.known, line
    return said


def health(world, node):
    agent = find_agent_pod(world.objects, world.hosts[node])
    name = agent["metadata"]["name"]
    line = f"{KUBECTL} -n kube-system exec {name} -c cilium-agent -- cilium-health status -o json"
    return known(world, line, FIRST)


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
def test_every_program_tells_its_version(line, name, version):
    said = known(world_at("e"), line)
    assert (said.rc, said.err) == (0, "")
    assert parse_tool_version(said.out, name) == version


def test_nothing_is_provisioned_before_phase_e():
    world = world_at("f6")
    assert known(world, installed.HELM).rc == 127
    assert known(world, installed.HEAD).rc == 128
    assert known(world, installed.READ_KUBECONFIG).rc == 1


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
def test_git_answers_of_the_checkout(how, codes):
    world = world_at("e", *([("ops-checkout", how)] if how else []))
    contains = installed.CONTAINS.replace("d553643", build_infrastructure_history().required_commit)
    lines = (installed.HEAD, contains, installed.REVIEWED)
    assert tuple(known(world, line).rc for line in lines) == codes
    if how == "absent":
        return
    assert parse_commit_id(known(world, installed.HEAD).out)
    assert parse_git_boolean(known(world, installed.SHALLOW).out) is (how == "shallow")
    assert bool(parse_git_status(known(world, installed.CHANGES).out)) is (how == "changed")


def test_helm_lists_every_release_in_every_state():
    world = world_at("e", ("cilium-release", {"status": "pending-upgrade"}))
    rows = parse_helm_releases(known(world, installed.LIST).out)
    assert [each.status for each in rows if each.name == "cilium"] == ["pending-upgrade"]
    shown = known(world, installed.LIST.replace(" -a ", " ")).out
    assert "cilium" not in {each.name for each in parse_helm_releases(shown)}


def test_an_api_that_does_not_answer_is_no_empty_list():
    said = known(world_at("e", "vip-nowhere"), installed.LIST)
    assert (said.rc, said.out) == (1, "")
    assert "unreachable" in said.err


@pytest.mark.parametrize(("phase", "nodes"), [("e", 3), ("d", 6)])
def test_the_counts_are_of_the_nodes_that_are_there(phase, nodes):
    status = parse_cilium_status(known(world_at(phase), installed.STATUS).out)
    (counts,) = (each for name, each in status.pod_counts if name == "cilium")
    assert (counts.desired, counts.ready, counts.available) == (nodes, nodes, nodes)


@pytest.mark.parametrize(("phase", "nodes"), [("e", 3), ("d", 6)])
def test_each_agent_tells_of_every_node(phase, nodes):
    world = world_at(phase)
    for node in CPS:
        said = parse_agent_health(health(world, node).out)
        assert said.local_node == node
        assert len(said.nodes) == nodes


def test_without_its_socket_cilium_health_ends_otherwise():
    said = health(world_at("e", ("health-checking-off", "rke-cp02")), "rke-cp02")
    assert said.rc != 0
    assert said.out == ""


@pytest.mark.parametrize(
    ("fault", "ways"),
    [
        (None, (TcpResult.OPEN, TcpResult.OPEN)),
        (("hubble-port-dropped", "rke-cp02"), (TcpResult.TIMED_OUT, TcpResult.OPEN)),
        (("host-unreachable", "rke-cp02"), (TcpResult.TIMED_OUT, TcpResult.OPEN)),
        (("host-down", "rke-cp02"), (TcpResult.NO_ROUTE, TcpResult.OPEN)),
        (("cilium-not-installed", None), (TcpResult.REFUSED, TcpResult.REFUSED)),
    ],
)
def test_a_port_nobody_answers_at_is_named(fault, ways):
    world = world_at("e", *([fault] if fault else []))
    line = knocking(FIRST, CPS).replace("timeout 10", "timeout 0.2")
    found = parse_port_probes(known(world, line, FIRST).out, ADDRESSES)
    assert tuple(found[address] for address in ADDRESSES) == ways


def test_find_prints_what_was_left_and_only_that():
    world = world_at("e", ("left-in-tmp", {"name": "pre-addons-fase6-x"}))
    world.hosts[FIRST].files.add_file("/tmp/notes", b"")
    said = known(world, installed.FIND, FIRST)
    assert (said.rc, said.out) == (0, "/tmp/pre-addons-fase6-x\n")
    assert known(world, installed.FIND).out == ""
