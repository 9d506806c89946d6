"""A broken path is blamed on a tunnel or a route only if the nodes' settings contradict each other.

The outputs have the form that iproute2 6.1 prints for a VXLAN overlay like Flannel's.
"""

import json
import random
from dataclasses import dataclass
from itertools import permutations
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.kube.nodes import parse_node
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.operations.network.announcements import read_announcement
from rke2_acceptance.operations.network.diagnosis import diagnose
from rke2_acceptance.operations.network.evidence import Evidence
from rke2_acceptance.operations.network.findings import build_findings
from rke2_acceptance.operations.network.hosts import HostNetworks
from rke2_acceptance.operations.network.probes import Kind, Probe, ProbeResult

NUMBERS = (1, 2, 3, 4)
DEFAULT_ROUTE = '[{"dst":"default","gateway":"192.0.2.254","dev":"eth0","flags":[]}]'


def format_mac(number):
    return f"02:00:00:00:00:0{number}"


@dataclass
class Host:
    """A node of a healthy overlay. In `route`, `#` stands for the number of the peer."""

    number: int
    device: str = "flannel.1"
    kind: str = "vxlan"
    flags: tuple = ("UP",)
    port: int = 8472
    external: bool = False
    mac: str = ""
    local: str = ""
    endpoint: str = ""
    device_scope: str = "global"
    route: str = '[{"dst":"10.42.#.0/24","gateway":"10.42.#.0","dev":"DEVICE","flags":["onlink"]}]'
    neighbors: str = ""
    entries: str = ""

    def __post_init__(self):
        self.name = f"n{self.number}"
        self.ip_addresses = [f"192.0.2.{self.number}"]
        self.mac = self.mac or format_mac(self.number)
        self.local = self.local or self.ip_addresses[0]
        self.endpoint = self.endpoint or self.ip_addresses[0]

    def list_links(self):
        data = {"id": 1, "local": self.local, "port": self.port, "external": self.external}
        tunnel = {
            "ifname": self.device,
            "flags": self.flags,
            "address": self.mac,
            "linkinfo": {"info_kind": self.kind, "info_data": data},
            "addr_info": [{"local": f"10.42.{self.number}.0", "scope": self.device_scope}],
        }
        ethernet = {"ifname": "eth0", "addr_info": [{"local": self.ip_addresses[0]}]}
        return [ethernet, tunnel] if self.device else [ethernet]

    def run(self, command, hosts):
        if "fibmatch" in command:
            return self.route.replace("#", command.split(".")[2]).replace("DEVICE", self.device)
        if "neigh" in command:
            rows = [{"dst": f"10.42.{n}.0", "lladdr": format_mac(n)} for n in NUMBERS]
            return self.neighbors or json.dumps(rows)
        if "fdb" in command:
            rows = [{"mac": format_mac(host.number), "dst": host.endpoint} for host in hosts]
            return self.entries or json.dumps(rows)
        return json.dumps(self.list_links()) if command.startswith("ip ") else ""

    def build_node(self):
        annotations = {
            "flannel.alpha.coreos.com/public-ip": self.endpoint,
            "flannel.alpha.coreos.com/backend-data": json.dumps({"VNI": 1, "VtepMAC": self.mac}),
            "projectcalico.org/IPv4Address": f"{self.endpoint}/24",
        }
        metadata = {"name": self.name, "uid": self.name, "annotations": annotations}
        status = {"addresses": [{"type": "InternalIP", "address": self.ip_addresses[0]}]}
        return parse_node(json.dumps({"kind": "Node", "metadata": metadata, "status": status}))


def is_of_node(probe):
    return "n3" in probe.pair


def is_of_pair(probe):
    return set(probe.pair) == {"n2", "n3"}


def is_from_host(probe):
    return probe.kind is Kind.HOST and probe.source == "n3"


def explain(hosts, fails=is_of_node, cni=Cni.CANAL, damage=str):
    """Return the findings for a cluster in which the chosen probes fail."""
    by_name = {host.name: host for host in hosts}

    def run(request):
        output = damage(by_name[request.host].run(request.command, hosts))
        return CommandResult(request, 0, output.encode(), b"", None, 0)

    client = SimpleNamespace(send=lambda requests: {request: run(request) for request in requests})
    observer = HostNetworks(SimpleNamespace(limits=Limits()), client)
    addresses = {(host.name, 4): f"10.42.{host.number}.2" for host in hosts}
    kinds = (Kind.TCP, Kind.UDP, Kind.HOST)
    probes = [Probe(kind, *pair) for pair in permutations(by_name, 2) for kind in kinds]
    results = {probe: ProbeResult(("timed out" if fails(probe) else "",)) for probe in probes}
    explanations = diagnose(results)
    announced = {host.name: read_announcement(host.build_node(), cni, 4) for host in hosts}
    evidence = Evidence(
        results,
        hosts=observer.inspect(hosts, dict.fromkeys(by_name, addresses.values())),
        cni=cni,
        pod_addresses=addresses,
        announcements={4: announced},
        blocked_nodes={node for item in explanations for node in item.nodes},
    )
    return build_findings(explanations, evidence)


def build_hosts(common, changes):
    """Return hosts with the common settings, of which n3 also has the changes."""
    return [Host(n, **(common | changes if n == 3 else common)) for n in NUMBERS]


NO_TUNNEL = {"device": "", "route": DEFAULT_ROUTE}
DIRECT = {"route": '[{"dst":"10.42.#.0/26","gateway":"192.0.2.#","dev":"eth0"}]'}
CALICO = {"device": "vxlan.calico"}
IPIP = {"device": "tunl0", "kind": "ipip", "mac": "0.0.0.0", "local": "any", "entries": "[]"}
CILIUM = {"device": "cilium_vxlan", "route": '[{"dst":"10.42.#.0/24","dev":"cilium_host"}]'}


@pytest.mark.parametrize(
    ("changes", "fails", "text"),
    [
        (NO_TUNNEL, is_of_node, "has no tunnel device flannel.1"),
        ({"flags": (), "route": DEFAULT_ROUTE}, is_of_node, "flannel.1 that is down"),
        ({"route": DEFAULT_ROUTE}, is_of_pair, "has no route to the pods on n2"),
        ({"route": "RTNETLINK answers: Invalid argument"}, is_of_pair, "has no route"),
        ({"route": '[{"dst":"10.0.0.0/8","dev":"wg0"}]'}, is_of_node, "10.0.0.0/8 on wg0"),
        ({"mac": format_mac(4)}, is_of_node, "same MAC address on flannel.1 as n4"),
        ({"mac": format_mac(9)}, is_of_node, "n1 has a wrong neighbor entry"),
        ({"neighbors": "[]"}, is_of_pair, "no neighbor entry for the tunnel to n2"),
        ({"entries": "[]"}, is_of_pair, "no forwarding entry for the tunnel to n2"),
        (
            {"entries": json.dumps([{"mac": format_mac(2), "dst": "192.0.2.99"}])},
            is_of_pair,
            "has 192.0.2.99, expected 192.0.2.2",
        ),
        ({"port": 4789}, is_of_node, "uses UDP port 4789"),
        ({"local": "192.0.2.100"}, is_of_node, "192.0.2.100, which is not its address"),
        ({"endpoint": "203.0.113.3"}, is_of_node, "wrong interface"),
        ({"endpoint": "192.0.2.4"}, is_of_node, "same tunnel address as n4"),
        ({"device_scope": "link"}, is_from_host, "no address on its tunnel device"),
    ],
)
def test_the_difference_and_its_node_are_named(changes, fails, text):
    (finding,) = explain(build_hosts({}, changes), fails)
    assert finding.where == "n3"
    assert finding.headline.startswith("n3 ")
    assert text in finding
    assert "firewall" not in finding
    assert "BGP" not in finding


@pytest.mark.parametrize(
    ("cni", "common", "changes", "text"),
    [
        (Cni.CILIUM, CILIUM, {"device": ""}, "n3 has no tunnel device cilium_vxlan"),
        (Cni.CALICO, CALICO, NO_TUNNEL, "-n calico-system delete pod -l k8s-app=calico-node"),
        (Cni.CALICO, CALICO, {"endpoint": "203.0.113.3"}, "autodetection"),
        (Cni.CALICO, IPIP, {"route": DEFAULT_ROUTE}, "BGP session"),
        (Cni.CALICO, NO_TUNNEL, DIRECT, "n3 is cut off, and n1 has no route"),
    ],
)
def test_other_plugins_are_compared(cni, common, changes, text):
    (finding,) = explain(build_hosts(common, changes), cni=cni)
    assert text in finding


@pytest.mark.parametrize(
    ("common", "text"),
    [
        (NO_TUNNEL, "no tunnel device flannel.1"),
        ({"route": DEFAULT_ROUTE}, "bypass its tunnel"),
        ({"endpoint": "10.0.2.15"}, "same tunnel address"),
        ({"mac": format_mac(1)}, "same MAC address"),
    ],
)
def test_a_fault_of_every_node_is_found_without_a_healthy_peer(common, text):
    (finding,) = explain(build_hosts(common, {}), lambda _: True)
    assert finding.where == "cluster"
    assert text in finding


def test_two_broken_nodes_are_each_compared_with_a_working_one():
    hosts = [Host(1, **NO_TUNNEL), Host(2, **NO_TUNNEL), Host(3, **CALICO), Host(4, **CALICO)]
    findings = explain(hosts, lambda probe: {"n1", "n2"} & set(probe.pair), Cni.CALICO)
    assert [finding.headline for finding in findings] == [
        f"{node} has no tunnel device vxlan.calico" for node in ("n1", "n2")
    ]


SOUND_SETTINGS = {
    "canal": (Cni.CANAL, build_hosts({}, {})),
    "no bridge command": (Cni.CANAL, build_hosts({"entries": "not found"}, {})),
    "unreadable routes": (Cni.CANAL, build_hosts({}, {"route": "Error: any valid prefix"})),
    "a second network": (Cni.CANAL, [Host(n, endpoint=f"203.0.113.{n}") for n in NUMBERS]),
    "direct routing": (Cni.FLANNEL, build_hosts(DIRECT, {})),
    "cross-subnet": (Cni.CALICO, build_hosts(CALICO, DIRECT)),
    "IP-in-IP": (Cni.CALICO, build_hosts(IPIP, {})),
    "eBPF": (Cni.CALICO, build_hosts(CALICO | {"external": True, "entries": "[]"}, {})),
    "an unused device": (Cni.CALICO, build_hosts(IPIP | DIRECT, {"device": ""})),
    "cilium's clones": (Cni.CILIUM, build_hosts(CILIUM | {"mac": format_mac(1)}, {})),
    "old annotations": (Cni.CILIUM, build_hosts(CILIUM, {"endpoint": "203.0.113.3"})),
    "routes in the gateway": (Cni.CILIUM, build_hosts(NO_TUNNEL, {})),
}


@pytest.mark.parametrize("fails", [is_of_node, is_of_pair])
@pytest.mark.parametrize("name", SOUND_SETTINGS)
def test_sound_settings_are_not_blamed_for_a_firewall(name, fails):
    cni, hosts = SOUND_SETTINGS[name]
    (finding,) = explain(hosts, fails, cni)
    assert "suspected: a firewall" in finding
    assert "nft list ruleset" in finding.diagnose[0]


@pytest.mark.thorough
def test_damaged_output_changes_no_verdict_and_reaches_no_message():
    rng = random.Random(1)

    def damage(text):
        position = rng.randrange(len(text) + 1)
        return text[:position] + rng.choice(["", "$(id)", "\\n$(id)", "[", "9"]) + text[position:]

    for _ in range(100):
        (finding,) = explain(build_hosts({}, {"mac": format_mac(9)}), damage=damage)
        assert (finding.level, finding.code) == ("FAIL", "network.blocked")
        assert "$(id)" not in finding
