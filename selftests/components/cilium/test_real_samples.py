"""The parsers read whole outputs of Cilium 1.20.1, and the lab prints the same shapes."""

import json
from ipaddress import ip_address, ip_network

import pytest

from rke2_acceptance.cluster.queries.json_models import convert_json
from rke2_acceptance.cluster.queries.kube.custom_resources import CiliumNodeObject
from rke2_acceptance.components.cilium.health import AgentStatus, Endpoint
from rke2_acceptance.components.cilium.probes import parse_agent_health
from rke2_acceptance.components.cilium.release import parse_cilium_config
from rke2_acceptance.components.cilium.settings import check_policies_enforced, parse_drift
from rke2_acceptance.components.cilium.status import parse_cilium_status
from rke2_acceptance.components.cilium.tunnel import get_health_addresses
from rke2_acceptance.lab.components.cilium.cilium import find_agent_pod, iterate_cilium_pods
from selftests.components.captured import find_capture_by_title
from selftests.components.cilium.verdicts import expect
from selftests.components.installed import DRIFT, NODES, OPS, STATUS, agent, status
from selftests.components.world import Reply
from selftests.lab.test_operations import KUBECTL
from selftests.lab.world import ask, world_at

BLOCKED = "UDP 8472 blocked on rke-platform02"


def real(title):
    return find_capture_by_title("cilium-1.20.1.out", title).stdout


def test_the_status_passes_and_has_what_health_reads(world):
    world.say(OPS, STATUS, Reply(real("six healthy nodes")))
    expect(world, "E.2", "PASS")
    report = parse_cilium_status(real("six healthy nodes"))
    for name, agent_status in report.cilium_status.items():
        assert "/254 allocated" in convert_json(agent_status, AgentStatus).ipam.status
        endpoints = convert_json(report.cilium_endpoints[name], list[Endpoint])
        assert {endpoint.status.state for endpoint in endpoints} == {"ready"}


def test_the_piece_of_the_log_in_a_crashed_agents_error_is_not_quoted(world):
    error = (
        "unable to retrieve cilium status: container cilium-agent is in CrashLoopBackOff, exited "
        'with code 255: 06:54:16.456739826Z level=info msg="Stopping hive"\ntime=2027-01-10T06:54'
    )
    errors = status()["errors"] | {"cilium": {agent("rke-cp01"): {"Errors": [error]}}}
    world.status(errors=errors)
    assert "level=" not in expect(world, "E.2", "FAIL", "exited with code 255`").text


@pytest.mark.parametrize("title", ["healthy", BLOCKED])
def test_the_probes_of_the_hosts_succeed_with_and_without_the_tunnel(title):
    health = parse_agent_health(real(title))
    assert (health.local_node in NODES, health.host_failures) == (True, {})


def test_each_ciliumnode_has_its_health_endpoint_in_its_own_range():
    items = convert_json(
        json.loads(real("six nodes with a cluster pool"))["items"], list[CiliumNodeObject]
    )
    addresses = get_health_addresses(items, (item.name for item in items))
    assert len(addresses) == 6
    for item in items:
        (cidr,) = item.spec.ipam.pod_cidrs
        assert ip_address(addresses[item.name]) in ip_network(cidr)


def test_an_agents_own_settings_show_that_it_is_still_in_audit_mode(world):
    world.ends[f"{agent('rke-cp02')} grep"] = Reply(real("an agent in audit mode"))
    expect(world, "E.7", "FAIL", "runs with policy-audit-mode `true`, but")


def test_the_configuration_passes(world):
    world.config = parse_cilium_config(real("as installed"))
    assert not expect(world, "E.7", "PASS").facts.get("remarks")
    assert not list(check_policies_enforced(world.config))


@pytest.mark.parametrize(
    ("title", "faults", "drift"),
    [
        ("a sound agent", [], 0),
        ("an agent with an old setting", [("cilium-old-setting", "rke-cp02")], 1),
    ],
)
def test_the_drift_metric(title, faults, drift):
    assert parse_drift(real(title)) == drift
    lab = world_at("e", *faults)
    pod = find_agent_pod(lab.objects, lab.hosts["rke-cp02"])["metadata"]["name"]
    command = f"{KUBECTL} -n kube-system exec {pod} -- cilium-dbg metrics list -p {DRIFT} -o json"
    assert json.loads(ask(lab, "rke-cp01", command).out) == json.loads(real(title))


def test_the_labs_relay_stays_on_its_server_when_the_workers_join():
    before, after = (
        [pod["spec"]["nodeName"] for pod in iterate_cilium_pods(lab.objects, "hubble-relay")]
        for lab in (world_at("e"), world_at("d"))
    )
    assert before == after == ["rke-cp01"]
