"""Discovery uses whichever addresses of a node are usable, and a domain in any letter case."""

import msgspec
import pytest

from rke2_acceptance.cluster.inventory.loader import parse_inventory
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.operations.health import detection
from selftests.operations.discovery.test_detection import first_server
from selftests.operations.health.harness import HealthLab, merge


def build_node(internal, external, recorded=""):
    addresses = [{"type": "InternalIP", "address": address} for address in internal]
    addresses += [{"type": "ExternalIP", "address": address} for address in external]
    metadata = {"name": "a", "annotations": {"rke2.io/internal-ip": recorded}}
    fields = {"metadata": metadata, "status": {"addresses": addresses}}
    return msgspec.convert(fields, RegisteredNode)


@pytest.mark.parametrize(
    "node",
    [
        build_node([], ["192.0.2.1"]),
        build_node(["192.0.2.1"], ["192.0.2.200"]),
        build_node(["169.254.20.10", "192.0.2.1", "fe80::1%eth0"], []),
        build_node(["fe80::1"], ["fe80::1", "192.0.2.1"]),
        build_node([], ["192.0.2.200"], recorded="192.0.2.1"),
        build_node([], ["192.0.2.1"], recorded="127.0.0.1"),
    ],
)
def test_the_usable_address_is_chosen(node):
    assert list(map(str, detection.read_addresses(node))) == ["192.0.2.1"]


@pytest.mark.parametrize("external", [[], ["127.0.0.1"], ["fe80::1"], ["$(id)"]])
def test_an_external_address_is_validated_like_an_internal_one(external):
    with pytest.raises(ParseError):
        detection.read_addresses(build_node([], external))


@pytest.mark.thorough
def test_a_node_with_only_an_external_address_matches_its_inventory(tmp_path):
    status = {"addresses": [{"type": "ExternalIP", "address": "198.51.100.10"}]}
    change = merge("Node", {"status": status}, name="solo")
    assert HealthLab(tmp_path).run("H37", change, example="single-server").findings == []


def test_capitals_in_the_domain_are_read_alike_in_the_cluster_and_the_inventory(tmp_path):
    settings = detection.read_server_settings(first_server("--cluster-domain", "Prod.Local"))
    text = (
        "name: a\nparts: []\nssh: {user: a}\nnetwork: {domain: Prod.Local}\n"
        "nodes: [{name: a, role: server, address: 192.0.2.1}]\n"
    )
    inventory = parse_inventory(text, tmp_path / "cluster.yaml")
    assert settings.domain == inventory.network.domain == "prod.local"
