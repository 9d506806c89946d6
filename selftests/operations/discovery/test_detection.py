"""What a cluster reports about itself is validated before discovery uses it."""

import json
import random
from ipaddress import ip_address, ip_network

import msgspec
import pytest

from rke2_acceptance.cluster.inventory.access import Login
from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.discovery.hosts import (
    HostFacts,
    LoginServer,
    _read_settings,
    parse_host_facts,
)
from rke2_acceptance.operations.discovery.nodes import (
    Aliases,
    apply_host_facts,
    build_nodes,
    read_aliases,
)
from rke2_acceptance.operations.discovery.vip import parse_virtual_addresses
from rke2_acceptance.operations.health import detection
from rke2_acceptance.operations.health.detection import parse_host
from selftests.components.real_shell import ShellClient
from selftests.operations.health.harness import load_example

FACTS = """\
0000000000000000000000000000000a
---
2: eth0    inet 192.0.2.1/24 brd 192.0.2.255 scope global eth0\\       valid_lft forever
---
ExecStart={ path=/opt/rke2/bin/rke2 ; argv[]=/opt/rke2/bin/rke2 server ; ignore_errors=no }
Id=rke2-server.service
LoadState=loaded
ActiveState=active

Id=keepalived.service
LoadState=not-found
ActiveState=inactive
"""


def report(name, address, *arguments, server=False, machine="b", env=None):
    """Return a Node object as RKE2 registers it."""
    roles = ("etcd", "control-plane") if server else ()
    metadata = {
        "name": name,
        "labels": {f"node-role.kubernetes.io/{role}": "true" for role in roles},
        "annotations": {
            "rke2.io/node-args": json.dumps(["server" if server else "agent", *arguments]),
            "rke2.io/node-env": json.dumps(env or {}),
        },
    }
    status = {
        "addresses": [{"type": "InternalIP", "address": address}],
        "nodeInfo": {"machineID": machine.zfill(32)},
    }
    return msgspec.convert({"metadata": metadata, "status": status}, RegisteredNode)


def first_server(*arguments, address="192.0.2.1", **fields):
    return report("s1", address, *arguments, server=True, machine="a", **fields)


def build(*others, own=None, aliases=None):
    server = LoginServer(parse_host_facts(FACTS), [*others, own or first_server()], "uid")
    return build_nodes(server, Login(alias="entry"), aliases or Aliases())


def test_the_login_server_comes_first_and_the_others_are_reached_like_it():
    own, other = build(report("a1", "192.0.2.2", env={"RKE2_DATA_DIR": "/data/rke2/"}))
    assert (own.name, own.login, own.paths.prefix) == ("s1", Login(alias="entry"), "/opt/rke2")
    assert other.login == Login(alias="entry", address="192.0.2.2")
    assert other.paths.data_dir == "/data/rke2"


@pytest.mark.parametrize(
    "address",
    [
        *("127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1", "0.0.0.0", "0.1.2.3", "::"),
        *("169.254.1.1", "fe80::1", "224.0.0.1", "255.255.255.255", "2130706433", "192.0.2.1"),
        *("2001:db8::1%$(id)", "$(id)", "192.0.2.2;id", "192.0.2.2\n", "-oProxyCommand=id", ""),
    ],
)
def test_a_node_with_an_unusable_address_is_rejected_without_that_address(address):
    _, node = build(report("a1", address))
    assert "a1 is not checked" in node.unreachable_reason
    assert (node.ip_addresses, node.login) == ((), Login())


@pytest.mark.parametrize("path", ["/a b", "/a;id", "$(id)", "relative", "/a/../etc", "/", "/a\n"])
def test_a_node_with_an_unsafe_data_directory_is_rejected(path):
    assert build(report("a1", "192.0.2.2", "--data-dir", path))[1].unreachable_reason


def test_a_name_that_is_no_dns_name_is_replaced():
    _, node = build(report("a;id", "192.0.2.2"))
    assert node.name == "invalid-node-2"
    assert node.unreachable_reason


def test_clones_with_one_address_are_both_rejected():
    _, *clones = build(report("a1", "192.0.2.2"), report("a2", "192.0.2.2"))
    assert all(node.unreachable_reason for node in clones)


def test_a_login_server_with_a_loopback_address_ends_discovery():
    with pytest.raises(InconclusiveError, match="loopback"):
        build(own=first_server(address="127.0.0.1"))


def test_an_alias_does_not_vouch_for_an_address_that_the_host_does_not_have():
    _, node = build(report("a1", "192.0.2.9"), aliases=Aliases({"a1": "a1.example.com"}))
    facts = HostFacts(node.machine_id, frozenset({"192.0.2.2"}), {})
    assert node.login == Login(alias="a1")
    assert "does not have" in apply_host_facts(node, facts).unreachable_reason


@pytest.mark.parametrize(
    ("joined", "expected"),
    [
        ("lb.example.com", "lb.example.com"),
        ("192.0.2.100", ip_address("192.0.2.100")),
        ("192.0.2.1", None),
        ("s1.example.com", None),
        ("chosen-by-the-agent.example.com", None),
        ("localhost", None),
        ("[", None),
    ],
)
def test_the_endpoint_is_a_shared_name_in_the_certificate(joined, expected):
    names = "lb.example.com,192.0.2.100,192.0.2.1,s1.example.com,localhost"
    agent = report("a1", "192.0.2.2", "--server", f"https://{joined}:9345")
    assert detection.find_shared_endpoint([first_server("--tls-san", names), agent]) == expected


def test_the_settings_of_a_server_are_read_in_every_spelling():
    server = first_server(
        *("--cluster-cidr", "2001:db8::/56,10.1.0.0/16", "--cni", "multus", "--cni=calico"),
        *("--disable-kube-proxy", "--cluster-domain", "k8s.example"),
        env={"RKE2_CIS_PROFILE": "cis"},
    )
    settings = detection.read_server_settings(server)
    assert settings.pods == ip_network("10.1.0.0/16")
    assert settings.pods_v6 == ip_network("2001:db8::/56")
    assert (settings.cni, settings.domain) == (Cni.CALICO, "k8s.example")
    assert (settings.cis_profile, settings.disabled) == (True, {Part.KUBE_PROXY})


@pytest.mark.parametrize("flag", ["--cluster-cidr", "--service-cidr", "--cluster-domain"])
def test_invalid_settings_are_unknown(flag):
    with pytest.raises(InconclusiveError, match="are unknown"):
        detection.read_server_settings(first_server(flag, "$(id)"))


def test_a_flag_that_is_passed_to_a_component_is_not_a_setting_of_rke2():
    node = report("a1", "192.0.2.2", "--etcd-arg", "--data-dir=/etcd", "--selinux", "true")
    assert node.read_settings() == {"etcd-arg": ["--data-dir=/etcd"], "selinux": ["true"]}


def test_a_windows_node_is_rejected_with_that_reason():
    node = report("a1", "192.0.2.2")
    status = {"nodeInfo": {"machineID": "WIN-A1", "operatingSystem": "windows"}}
    node = msgspec.convert(msgspec.to_builtins(node) | {"status": status}, RegisteredNode)
    assert "it runs Windows" in build(node)[1].unreachable_reason


def test_the_configuration_files_are_read_as_rke2_reads_them_and_without_the_token(tmp_path):
    shell = ShellClient(tmp_path)
    files = {
        "config.yaml": "token: SECRET\ndata-dir: '/first' # SECRET\n# data-dir: /comment\n",
        "config.yaml.d/90-last.yml": "data-dir: /last\n",
        "config.yaml.d/90-last.yml.bak": "data-dir: /backup\n",
        "config.yaml.d/50-rancher.yaml": json.dumps(
            {"data-dir": "/rancher", "token": "SECRET", "disable-apiserver": True}
        ),
    }
    for name, text in files.items():
        shell.write(f"etc/{name}", text)
    found = _read_settings(load_example("single-server"), shell)
    assert "SECRET" not in repr(found.pop("token"))
    assert found == {"data-dir": ["/last"], "disable-apiserver": ["true"]}


def test_aliases_are_found_in_included_files_by_name_address_or_pattern(tmp_path):
    (tmp_path / "config").write_text(f"Include {tmp_path}/*.conf\nHost * !x\n  User ops\n")
    (tmp_path / "a.conf").write_text(
        f"Include {tmp_path}/config\nHost a1\n HostName a1.example.com\n"
        "Host db\n HostName=192.0.2.3\nHost 198.51.100.*\n Port 2222\n"
        "Host staging production\n HostName 192.0.2.4\n"
    )
    find = read_aliases(tmp_path / "config").find
    assert find("a1.example.com", "192.0.2.2") == "a1"
    assert find("a2", "192.0.2.3") == "db"
    assert find("a3", "198.51.100.7") == "198.51.100.7"
    assert find("a4", "192.0.2.4") is None


def test_virtual_addresses_are_read_without_comments():
    text = "virtual_ipaddress {\n 192.0.2.9/24 dev eth0\n # 192.0.2.8\n 127.0.0.1\n}"
    assert parse_virtual_addresses(text) == [ip_address("192.0.2.9")]


def test_the_parsers_accept_or_reject_any_text():
    generator, parsed = random.Random(1), 0
    for _ in range(500):
        characters = list(FACTS)
        for _ in range(generator.randrange(6)):
            characters[generator.randrange(len(characters))] = generator.choice("\n=-;$ {}.:\0é")
        text = "".join(characters)
        parse_host(text[generator.randrange(60) :][: generator.randrange(20)])
        parse_virtual_addresses(f"virtual_ipaddress {{{text}}}")
        try:
            prefix = parse_host_facts(text).read_prefix("rke2-server")
        except ParseError:
            continue
        parsed += 1
        assert not set(prefix or "") & set(";$ {}\n\0")
    assert parsed > 100
