"""Each host rule finds its condition, and nothing on a host that only comes close to it."""

import re
import subprocess
import sys
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from docs.scripts.finding_list import HOST_RULE_HEADINGS
from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.context import collect_findings
from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.start_rules import host_rules
from rke2_acceptance.components.nodes.start_rules.host_facts import (
    HostFacts,
    Hosts,
    build_script,
    split_outputs,
)
from rke2_acceptance.components.nodes.start_rules.host_rules import HOST_RULES, check_host
from rke2_acceptance.components.nodes.start_rules.server_url import check_join_url
from rke2_acceptance.components.nodes.startup import StartupSettings, parse_unit_settings
from rke2_acceptance.components.nodes.unit_file import Service
from selftests.components.nodes.stock_hosts import (
    AGENT,
    APPARMOR,
    CLUSTER,
    CONTROLLERS,
    DATA_DIR,
    NOW,
    SERVER,
    UBUNTU,
    addresses,
    build_host,
    build_values,
    memory,
    routes,
    units,
)
from selftests.operations.health.harness import ROOT
from selftests.operations.rolls.test_gate_refusals import run_check
from selftests.procedures.rolls.test_store import NOW as SENT_AT

FAIL = "FAIL"
WARN = "WARN"
UNKNOWN = "UNKNOWN"
RUNNING = {"units": units(rke2_server="running")}
WITHOUT_ETCD = {"disable-etcd": "true", "server": "https://10.9.9.1:9345"}
WITH_DATA = {"paths": f"{DATA_DIR}/server/db/etcd"}
NO_ROUTE = {"ipv4-routes": routes(("192.168.1.0/24", "eth0"))}
OWN_CA = "a" * 64
OTHER_CA = "b" * 64


def judge(code, *args, has_run=False, **kwargs):
    """Return the levels of one rule's findings on a stock host with these changes."""
    findings = check_host(build_host(*args, **kwargs), has_run=has_run)
    return " ".join(finding.level for finding in findings if finding.code == code)


def describe(code, *args, **kwargs):
    return "\n".join(HOST_RULES[code].check(build_host(*args, **kwargs)))


@pytest.mark.parametrize("fact", UBUNTU)
@pytest.mark.parametrize("answer", [(127, ""), (0, "\x1b[2J{[ nonsense")])
def test_a_fact_that_cannot_be_read_never_fails(fact, answer):
    findings = check_host(build_host({fact: answer}), has_run=False)
    failed = [finding.code for finding in findings if finding.level is Level.FAIL]
    # Without its line, the file of the controllers is empty.
    assert failed == (["cgroup-missing"] if fact == "kernel" and not answer[0] else [])


def test_no_rule_about_the_host_passes_without_facts():
    settings = {"node-ip": "192.168.1.10", "disable-kube-proxy": "true"}
    host = build_host(None, settings, stock={}, ca_hash=OWN_CA)
    levels = {finding.code: finding.level for finding in check_host(host, has_run=False)}
    assert set(levels.values()) == {Level.UNKNOWN}
    assert HOST_RULES.keys() - levels.keys() == {"address-not-chosen", "cluster-dns", "ipv6-range"}


def test_only_what_certainly_keeps_rke2_from_starting_stops_a_roll():
    by_level = {
        level: {code for code, rule in HOST_RULES.items() if rule.running is level}
        for level in (Level.FAIL, Level.WARN)
    }
    assert by_level[Level.FAIL] == {
        *("read-only", "execution-denied", "both-units", "cloud-setup", "cgroup-missing"),
        *("no-default-route", "port-in-use", "localhost-unknown", "ipv6-range"),
    }
    assert by_level[Level.WARN] == {
        *("memory-too-small", "apparmor-parser", "module-missing", "firewalld", "selinux")
    }
    assert judge("memory-too-small", {"cpus": "1"}, has_run=True) == WARN
    assert judge("small-host", {"memory": memory(3000)}, has_run=True) == ""


@pytest.mark.parametrize("rule", HOST_RULES.values(), ids=HOST_RULES)
def test_each_rule_has_a_repair_that_declares_its_effects_and_quotes_nothing(rule):
    assert rule.repair.effects
    assert "quoted" not in f"{rule.summary} {rule.repair}"


@pytest.mark.parametrize(
    ("settings", "mebibytes"),
    [
        ({}, 2176),
        ({"disable-etcd": "true"}, 1664),
        ({"datastore-endpoint": "postgres://db"}, 1664),
        ({"disable-apiserver": "true"}, 768),
        ({"disable-scheduler": "true"}, 2048),
        ({"disable-controller-manager": "true"}, 1920),
        ({"disable-kube-proxy": "true"}, 2048),
        ({"disable-cloud-controller": "true"}, 2048),
        ({"cloud-provider-name": "aws"}, 2048),
        ({"control-plane-resource-requests": "kube-apiserver-memory=4Gi,etcd-memory=1Gi"}, 5760),
        ({"control-plane-resource-requests": ["etcd-cpu=1m", "etcd-memory=256Mi"]}, 1920),
        ({"control-plane-resource-requests": "etcd-memory=much"}, 2176),
    ],
)
def test_a_server_needs_the_memory_that_its_static_pods_request(settings, mebibytes):
    assert judge("memory-too-small", {"memory": memory(mebibytes)}, settings) == ""
    assert judge("memory-too-small", {"memory": memory(mebibytes - 1)}, settings) == FAIL


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, FAIL),
        ({"disable-scheduler": "true"}, ""),
        ({"control-plane-resource-requests": "etcd-cpu=100m"}, ""),
        ({"control-plane-resource-requests": "etcd-cpu=101m"}, FAIL),
    ],
)
def test_one_cpu_is_enough_only_for_requests_of_up_to_1000m(settings, expected):
    assert judge("memory-too-small", {"cpus": "1"}, settings) == expected


@pytest.mark.parametrize(
    ("facts", "node", "expected"),
    [
        ({"memory": memory(3584)}, SERVER, ""),
        ({"memory": memory(3583)}, SERVER, WARN),
        ({"memory": memory(2000)}, SERVER, ""),
        ({"memory": memory(100)}, AGENT, WARN),
        ({"cpus": "1"}, AGENT, WARN),
    ],
)
def test_a_small_host_gets_a_warning_unless_it_already_fails(facts, node, expected):
    assert judge("small-host", facts, node=node) == expected


def test_a_single_cpu_is_named_in_the_singular():
    assert re.search(r"and 1 CPU\b", describe("small-host", {"cpus": "1"}, node=AGENT))


def cgroups(controllers):
    return {"kernel": f"{CONTROLLERS}:{controllers}"}


def selinux(mode, **states):
    return {"kernel": f"/sys/fs/selinux/enforce:{mode}", "units": units(**states)}


def network_manager(line=""):
    path = "/etc/NetworkManager/conf.d/rke2.conf"
    return {"units": units(NetworkManager="running"), "unmanaged-devices": f"{path}:{line}"}


def sysctls(**files):
    paths = {f"/{name.replace('_', '/')}/sysctl.d/a.conf": text for name, text in files.items()}
    lines = [f"{path}:{text}" for path, text in paths.items() if text]
    return {"paths": "\n".join(paths), "forwarding": "\n".join(lines)}


NO_VXLAN = {"module-vxlan": (1, "")}
NO_OVERLAY = {"module-overlay": (1, "")}
VMWARE = {"drivers": "../../../bus/pci/drivers/vmxnet3"}
POLICY = {"paths": "/var/lib/selinux/targeted/active/modules/200/rke2"}
NO_PROXY = {"disable-kube-proxy": "true", "cni": "cilium"}
CHART_CONFIG = "a.yaml:kind: HelmChartConfig\na.yaml:  name: rke2-cilium"
BUNDLED_CHART = "a.yaml:kind: HelmChartConfig\nb.yaml:  name: rke2-cilium"
SERVICES = {"service-cidr": "10.96.0.0/24"}


@pytest.mark.parametrize(
    ("code", "facts", "settings", "expected"),
    [
        ("cpu-level", {"cpu-flags": "flags : fpu pni cx16 lahf_lm"}, {}, WARN),
        ("cpu-level", {"cpu-flags": (1, "")}, {}, ""),
        ("cgroup-missing", cgroups("cpuset cpu memory pids"), {}, ""),
        ("cgroup-missing", cgroups("cpuset memory pids"), {}, FAIL),
        ("cgroup-missing", cgroups("cpu memory pids"), {}, FAIL),
        ("cgroup-missing", cgroups("cpuset cpu pids"), {}, FAIL),
        ("cgroup-missing", cgroups("cpuset cpu memory"), {}, FAIL),
        ("cgroup-missing", cgroups("cpu") | RUNNING, {}, ""),
        ("apparmor-parser", {"apparmor_parser": ""}, {}, FAIL),
        ("apparmor-parser", {"apparmor_parser": "", "kernel": f"{APPARMOR}:N"}, {}, ""),
        ("selinux", selinux(1, rke2_server="installed"), {}, WARN),
        ("selinux", selinux(1, rke2_server="installed") | POLICY, {}, ""),
        ("selinux", selinux(0, rke2_server="installed"), {}, ""),
        ("selinux", selinux(1), {}, ""),
        ("module-missing", NO_VXLAN, {}, FAIL),
        ("module-missing", NO_VXLAN, {"cni": ["multus", "none"]}, ""),
        ("module-missing", NO_VXLAN | {"paths": ""}, {}, UNKNOWN),
        ("module-missing", {"module-vxlan": (127, "")}, {}, UNKNOWN),
        ("module-missing", {"module-nf_conntrack": (1, "")}, {}, FAIL),
        ("module-missing", NO_OVERLAY, {}, FAIL),
        ("module-missing", NO_OVERLAY, {"snapshotter": "native"}, ""),
        ("module-missing", NO_OVERLAY, {"container-runtime-endpoint": "/run/a.sock"}, ""),
        ("module-missing", {"module-overlay": "install /bin/false "}, {}, FAIL),
        ("module-missing", {"module-overlay": "install /bin/true "}, {}, FAIL),
        ("module-missing", {"module-overlay": "install /sbin/modprobe -i overlay"}, {}, ""),
        ("execution-denied", {"mount": "/var rw,nodev,noexec"}, {}, FAIL),
        ("execution-denied", {"mount": "/var rw,noexec\n/var rw"}, {}, ""),
        ("execution-denied", {"mount": "/var ro"}, {}, ""),
        ("read-only", {"mount": "/var rw\n/var ro,relatime"}, {}, FAIL),
        ("read-only", {"mount": "/var rw,noexec"}, {}, ""),
        ("both-units", {"units": units(rke2_agent="running")}, {}, FAIL),
        ("both-units", {"units": units(rke2_agent="enabled", rke2_server="running")}, {}, ""),
        ("earlier-data", WITH_DATA, {}, WARN),
        ("earlier-data", {"paths": f"{DATA_DIR}/agent/serving-kubelet.crt"}, {}, WARN),
        ("earlier-data", WITH_DATA | RUNNING, {}, ""),
        ("clock", {"time": NOW - 30}, {}, ""),
        ("clock", {"time": NOW - 31}, {}, WARN),
        ("clock", {"time": NOW + 32}, {}, ""),
        ("clock", {"time": NOW + 33, "synchronized": "no"}, {}, WARN),
        ("clock", {"synchronized": "no"}, {}, WARN),
        ("no-default-route", NO_ROUTE, {}, FAIL),
        ("no-default-route", NO_ROUTE | {"ipv6-routes": (2, "")}, {}, FAIL),
        ("no-default-route", NO_ROUTE, {"node-ip": "192.168.1.10"}, WARN),
        ("no-default-route", NO_ROUTE, None, WARN),
        ("no-default-route", NO_ROUTE | {"ipv6-routes": routes(("default",))}, {}, ""),
        ("localhost-unknown", {"localhost": (2, "")}, {}, FAIL),
        ("localhost-unknown", {"localhost": "::1 localhost"}, {}, WARN),
        ("localhost-unknown", {"localhost": (124, "")}, {}, UNKNOWN),
        ("firewalld", {"units": units(firewalld="enabled")}, {}, ""),
        ("network-manager", network_manager("unmanaged-devices=interface-name:eth1"), {}, WARN),
        ("network-manager", network_manager("unmanaged-devices=interface-name:cali*"), {}, ""),
        ("network-manager", network_manager("unmanaged-devices=*,except:type:wifi"), {}, ""),
        ("network-manager", network_manager(), {"cni": "cilium"}, ""),
        ("host-iptables-missing", {"iptables": ""}, {}, WARN),
        ("host-iptables-missing", {"iptables": ""}, {"cni": "cilium"}, ""),
        ("forwarding-file", sysctls(etc="net.ipv4.conf.all.forwarding=0"), {}, WARN),
        ("forwarding-file", sysctls(etc="net.ipv4.ip_forward=1"), {}, ""),
        ("forwarding-file", sysctls(etc="net.ipv6.conf.all.forwarding=0"), {}, ""),
        ("forwarding-file", sysctls(usr_lib="net.ipv4.ip_forward=0", etc=""), {}, ""),
        ("vmxnet3", VMWARE, {}, WARN),
        ("vmxnet3", VMWARE, {"cni": "none"}, ""),
        ("vmxnet3", {"drivers": (1, "")}, {}, ""),
        ("address-not-on-host", {}, {"node-ip": "192.168.1.10,fd00::1"}, ""),
        ("address-not-on-host", {}, {"node-ip": "192.168.1.11"}, FAIL),
        ("address-not-on-host", {}, {"node-ip": "127.0.0.1"}, FAIL),
        ("address-not-on-host", {}, {"node-ip": "0.0.0.0"}, ""),
        ("address-not-on-host", {}, {"node-ip": "eth0"}, ""),
        ("cluster-dns", {}, {"cluster-dns": "10.43.255.255"}, ""),
        ("cluster-dns", {}, {"cluster-dns": "fd00:43::a"}, ""),
        ("cluster-dns", {}, {"cluster-dns": "10.44.0.0"}, FAIL),
        ("cluster-dns", {}, {"cluster-dns": "10.43.0.10"} | SERVICES, FAIL),
        ("cluster-dns", {}, {"cluster-dns": "10.96.0.10"} | SERVICES, ""),
        ("cluster-dns", {}, {"cluster-dns": "10.96.0.10", "service-cidr": "10.96/24"}, ""),
        ("cluster-dns", {}, {"cluster-dns": "169.254.20.10", "disable": "rke2-coredns"}, ""),
        ("kube-proxy-not-replaced", {}, NO_PROXY, WARN),
        ("kube-proxy-not-replaced", {"charts": CHART_CONFIG}, NO_PROXY, ""),
        ("kube-proxy-not-replaced", {"charts": BUNDLED_CHART}, NO_PROXY, WARN),
        ("kube-proxy-not-replaced", {"charts": CHART_CONFIG}, NO_PROXY | {"cni": "calico"}, WARN),
        ("kube-proxy-not-replaced", {}, NO_PROXY | {"cni": "none"}, ""),
        ("kube-proxy-not-replaced", {}, NO_PROXY | {"disable": "rke2-cilium"}, ""),
        ("kube-proxy-not-replaced", {}, NO_PROXY | {"disable": "rke2-calico"}, WARN),
    ],
)
def test_a_rule_finds_exactly_its_condition(code, facts, settings, expected):
    assert judge(code, facts, settings) == expected


def test_an_agent_is_judged_by_its_own_role_and_by_the_first_server_s_settings():
    assert judge("localhost-unknown", {"localhost": (2, "")}, node=AGENT) == ""
    assert judge("both-units", RUNNING, node=AGENT) == FAIL
    assert judge("both-units", {"units": units(rke2_agent="running")}, node=AGENT) == ""
    assert judge("memory-too-small", {"memory": memory(100)}, node=AGENT) == ""
    first = build_values({"cni": "none", "cluster-cidr": "192.168.0.0/16"})
    for node in (SERVER, AGENT):
        assert judge("module-missing", NO_VXLAN, node=node, cluster_settings=first) == ""
        assert judge("ranges-overlap", node=node, cluster_settings=first) == FAIL
    assert judge("ranges-overlap", {"addresses": addresses(eth0="10.42.0.5/24")}, node=AGENT) == ""


@pytest.mark.parametrize("code", ["cluster-dns", "ipv6-range", "kube-proxy-not-replaced"])
def test_an_agent_ignores_the_settings_of_servers(code):
    settings = NO_PROXY | {"cluster-dns": "10.44.0.10", "service-cidr": "fd00:43::/64"}
    assert judge(code, {}, settings, version="v1.32.9") != ""
    assert judge(code, {}, settings, version="v1.32.9", node=AGENT) == ""


def listening(port, address="0.0.0.0", process="haproxy", service="haproxy.service"):
    line = f'LISTEN 0      4096   {address}:{port} *:* users:(("{process}",pid=812,fd=7))'
    cgroup = f"/proc/812/cgroup:0::/system.slice/{service}" if service else ""
    return {"listeners": line, "listener-units": cgroup}


@pytest.mark.parametrize(
    ("port", "address", "settings", "on_server", "on_agent"),
    [
        (2379, "127.0.0.1", {}, FAIL, ""),
        (2379, "10.9.9.9", {}, "", ""),
        (2379, "192.168.1.10", {}, FAIL, ""),
        (2379, "192.168.1.10", {"node-ip": "10.9.9.9"}, "", ""),
        (2379, "10.9.9.9", {"node-ip": "10.9.9.9"}, FAIL, ""),
        (2379, "*", {"etcd-arg": "listen-client-urls=https://127.0.0.1:2479"}, "", ""),
        (2379, "127.0.0.1", WITHOUT_ETCD, FAIL, ""),
        (2379, "*", {"disable-etcd": "true"}, "", ""),
        (2379, "*", WITHOUT_ETCD | {"datastore-endpoint": "https://127.0.0.1:2379"}, "", ""),
        (2380, str(SERVER.address), {}, FAIL, ""),
        (2380, "*", {"etcd-arg": "listen-peer-urls=https://127.0.0.1:2480"}, "", ""),
        (2380, "*", {"disable-etcd": "true"}, "", ""),
        (2379, "*", {"datastore-endpoint": "https://127.0.0.1:2379"}, "", ""),
        (2381, "*", {}, "", ""),
        (6443, "[::]", {}, FAIL, FAIL),
        (6443, "10.9.9.9", {}, FAIL, ""),
        (6443, "10.9.9.9", {"disable-apiserver": "true"}, "", ""),
        (6443, "10.9.9.9", {"kube-apiserver-arg": "bind-address=10.9.9.8"}, "", ""),
        (6443, "*", {"kube-apiserver-arg": "secure-port=7443"}, "", FAIL),
        (6444, "*", {}, "", FAIL),
        (6444, "*", {"disable-apiserver": "true"}, FAIL, FAIL),
        (6444, "*", {"lb-server-port": "7444"}, "", ""),
        (9345, "10.9.9.9%eth0", {}, FAIL, ""),
        (9345, "10.9.9.9", {"bind-address": "10.9.9.8"}, "", ""),
        (9345, "*", {"bind-address": "10.9.9.8"}, FAIL, ""),
        (10248, "127.0.0.1", {}, WARN, WARN),
        (10248, "10.9.9.9", {}, "", ""),
        (10248, "*", {"kubelet-arg": "healthz-port=0"}, "", ""),
        (10250, "*", {}, FAIL, FAIL),
        (10250, "10.9.9.9", {"bind-address": "10.9.9.8"}, "", ""),
        (10250, "*", {"kubelet-arg": "port=10350"}, "", ""),
    ],
)
def test_a_port_is_in_use_only_where_rke2_binds_it(port, address, settings, on_server, on_agent):
    facts = listening(port, address, "nginx", "nginx.service")
    assert judge("port-in-use", facts, settings) == on_server
    assert judge("port-in-use", facts, settings, node=AGENT) == on_agent


@pytest.mark.parametrize(
    ("port", "node", "expected"), [(6443, AGENT, WARN), (6443, SERVER, FAIL), (10250, AGENT, FAIL)]
)
def test_haproxy_can_share_a_port_only_with_the_load_balancer(port, node, expected):
    assert judge("port-in-use", listening(port), node=node) == expected
    assert judge("port-in-use", listening(2379), WITHOUT_ETCD) == WARN


@pytest.mark.parametrize(
    ("process", "service", "data", "expected"),
    [
        ("etcd", "", WITH_DATA, ""),
        ("etcd", "", {}, FAIL),
        ("etcd", "etcd.service", WITH_DATA, FAIL),
        ("etcd", "containerd.service", WITH_DATA, ""),
        ("docker-proxy", "docker.service", WITH_DATA, FAIL),
        ("python3", "", WITH_DATA, FAIL),
        ("python3", "rke2-server.service", {}, ""),
        ("python3", "web.service", WITH_DATA | RUNNING, FAIL),
    ],
)
def test_rke2_s_own_processes_may_hold_its_ports(process, service, data, expected):
    assert judge("port-in-use", listening(2379, "*", process, service) | data) == expected


def test_the_holder_of_ports_is_named_once_unless_rke2_has_bound_them_too():
    lines = [listening(port)["listeners"] for port in (6443, 6443, 9345)]
    facts = listening(6443) | {"listeners": "\n".join(lines)}
    expected = "`haproxy` (pid 812 of `haproxy.service`) holds TCP port 6443, 9345, which RKE2"
    assert describe("port-in-use", facts) == f"{expected} needs"
    own = 'LISTEN 0 4096 127.0.0.1:6443 0.0.0.0:* users:(("kube-apiserver",pid=9,fd=3))'
    facts = facts | WITH_DATA | {"listeners": f"{lines[0]}\n{own}"}
    assert describe("port-in-use", facts) == ""


@pytest.mark.parametrize(
    ("version", "unit", "status", "expected"),
    [
        ("v1.31.14", "missing", 1, FAIL),
        ("v1.32.10", "missing", 1, FAIL),
        ("v1.32.11", "installed", 0, ""),
        ("v1.33.6", "missing", 1, FAIL),
        ("v1.33.7", "missing", 1, ""),
        ("v1.34.2", "missing", 1, FAIL),
        ("v1.34.3", "missing", 1, ""),
        ("v1.35.0", "missing", 1, ""),
        ("", "installed", 0, FAIL),
        ("", "installed", 1, ""),
        ("", "missing", 1, WARN),
    ],
)
def test_nm_cloud_setup_fails_where_the_unit_tests_for_it(version, unit, status, expected):
    facts = {"cloud-setup-test": (status, "")}
    enabled = {"units": units(nm_cloud_setup="enabled", rke2_server=unit)}
    disabled = {"units": units(nm_cloud_setup="installed", rke2_server=unit)}
    assert judge("cloud-setup", facts | enabled, version=version) == expected
    assert judge("cloud-setup", facts | disabled, version=version) == ""


@pytest.mark.parametrize(
    ("count", "token", "known", "data", "expected"),
    [
        (1, f"K10{OTHER_CA}::server:password-of-a-test", "", WITH_DATA, "other-cluster"),
        (1, f"K10{OWN_CA}::server:password-of-a-test", "", WITH_DATA, "earlier-data"),
        (1, f"K10{OWN_CA}::server:password-of-a-test", OTHER_CA, WITH_DATA, "other-cluster"),
        (1, "password-of-a-test", "", WITH_DATA, "earlier-data"),
        (1, "K10::", "", WITH_DATA, "earlier-data"),
        (2, "password-of-a-test", OTHER_CA, WITH_DATA, "earlier-data"),
        (1, "password-of-a-test", OTHER_CA, {"paths": ""}, ""),
    ],
)
def test_earlier_data_fails_only_with_another_cluster_s_ca(count, token, known, data, expected):
    facts = data | {"ca": f"{count}\n{OWN_CA}  {DATA_DIR}/agent/server-ca.crt"}
    findings = check_host(build_host(facts, {"token": token}, ca_hash=known), has_run=False)
    assert " ".join(finding.code for finding in findings) == expected
    assert all((finding.level is Level.FAIL) == ("other" in expected) for finding in findings)


TWO_NETWORKS = addresses(eth1="172.16.0.5/24", eth0="fd00::5/64 192.168.1.10/24")


@pytest.mark.parametrize(
    ("devices", "settings", "inventory", "expected"),
    [
        (TWO_NETWORKS, {}, "", WARN),
        (addresses(eth0="192.168.1.10/24", eth1="172.16.0.5/24 172.17.0.5/24"), {}, "", WARN),
        (TWO_NETWORKS, {}, "192.168.1.10", WARN),
        (TWO_NETWORKS, {}, "172.16.0.5", FAIL),
        (TWO_NETWORKS, {"node-ip": "172.16.0.5"}, "172.16.0.5", ""),
        (TWO_NETWORKS, None, "172.16.0.5", ""),
        (addresses(eth0="192.168.1.10/24"), {}, "203.0.113.7", ""),
        (addresses(eth0="192.168.1.10/24 192.168.1.20/32 fd00::5/64"), {}, "", ""),
        (addresses(eth0="192.168.1.10/24", docker0="172.17.0.1/16"), {}, "", ""),
        (addresses(eth0="192.168.1.10/24", cilium_host="10.42.0.1/32"), {}, "", ""),
        (addresses(eth1="172.16.0.5/24", eth2="172.17.0.5/24"), {}, "172.16.0.5", ""),
    ],
)
def test_without_node_ip_the_chosen_address_must_be_clear(devices, settings, inventory, expected):
    facts = {"addresses": devices}
    assert judge("address-not-chosen", facts, settings, expected_address=inventory) == expected


def test_rke2_chooses_the_best_default_route_and_prefers_ipv4():
    ipv6 = {"addresses": TWO_NETWORKS, "ipv6-routes": routes(("default", "eth0", 1))}
    table = routes(("10.0.0.0/8", "eth0", 1), ("default", "eth0", 100), ("default", "eth1", 50))
    assert build_host(ipv6 | {"ipv4-routes": table}).default_address == "172.16.0.5"
    assert build_host(ipv6).default_address == "192.168.1.10"
    assert build_host(ipv6 | NO_ROUTE).default_address == "fd00::5"


@pytest.mark.parametrize(
    ("url", "node", "level", "expected"),
    [
        ("https://192.0.2.1:9345", AGENT, "", ""),
        ("https://192.0.2.1:9435", AGENT, WARN, "has port 9435"),
        ("https://192.0.2.1:6443", AGENT, FAIL, "not the URL of a supervisor"),
        ("http://192.0.2.1:9345", AGENT, FAIL, "not the URL of a supervisor"),
        ("https://127.0.1.1:9345", AGENT, FAIL, "the node itself"),
        ("https://[::1]:9345", AGENT, FAIL, "the node itself"),
        (f"https://{AGENT.address}:9345", AGENT, FAIL, "the node itself"),
        ("", AGENT, FAIL, "would not start"),
        ("", SERVER, FAIL, "would found a new cluster"),
    ],
)
def test_a_joining_node_must_name_another_node_s_supervisor(url, node, level, expected):
    startup = SimpleNamespace(values={"server": (url,)}, locate=lambda _: "config.yaml")
    findings = list(check_join_url(CLUSTER, node, startup, SERVER))
    assert " ".join(finding.level for finding in findings) == level
    assert expected in "".join(findings)


def test_the_unit_s_proxies_are_kept_without_their_credentials():
    variables = {"HTTPS_PROXY": "http://me:p@ss@proxy:3128", "https_proxy": "other", "A": "b"}
    variables |= {"http_proxy": "me:pass@proxy:3128", "NO_PROXY": ""}
    unit = parse_unit_settings(Service((("/usr/bin/rke2", "server"),), variables), [])
    assert unit.proxies == {"HTTPS_PROXY": "http://proxy:3128", "HTTP_PROXY": "proxy:3128"}


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        (build_host(), []),
        (build_host({"mount": "/ ro"}), [(FAIL, "mounted read-only")]),
        (build_host({"mount": (127, "")}), [(WARN, "read-only, execution-denied")]),
        (Unknown("no answer"), [(WARN, "were not checked")]),
    ],
)
def test_a_roll_is_stopped_by_a_failed_rule_but_not_by_a_missing_fact(host, expected):
    check = collect_findings(host_rules.check_host_can_restart(MagicMock(), SERVER))
    findings = run_check(check, host)
    assert [finding.level for finding in findings] == [level for level, _ in expected]
    assert all(text in finding for finding, (_, text) in zip(findings, expected, strict=True))


def test_a_node_s_facts_refer_to_the_data_directory_in_its_settings():
    ctx = MagicMock()
    startup = MagicMock(spec=StartupSettings, values={"data-dir": ("/data",)})
    host = run_check(host_rules.query_host(ctx, SERVER), startup, "facts")
    ctx.query().facts.subquery.assert_called_once_with(SERVER, "/data")
    assert host.settings == startup.values
    assert run_check(host_rules.query_host(ctx, SERVER), Unknown("invalid"), "").settings is None


def query_facts(stdout, node=SERVER, data_dir=""):
    steps = Hosts(CLUSTER, MagicMock()).facts.subquery(node, data_dir)
    result = CommandResult(next(steps), 0, stdout, b"", SENT_AT, 2.0)
    with pytest.raises(StopIteration) as stop:
        steps.send(result)
    return stop.value.value


def test_an_answer_that_is_cut_off_keeps_only_its_complete_facts():
    node = replace(SERVER, paths=Rke2Paths(data_dir="/data"))
    facts = query_facts(b"2\n\n--- cpus 0\n\n--- drivers 1\nMemTotal: 4", node)
    assert facts.outputs == {"cpus": (0, "2\n"), "drivers": (1, "")}
    assert facts.data_dir == "/data"
    assert query_facts(b"2\n\n--- cpus 0\n", node, "/moved").data_dir == "/moved"
    assert facts.read_between == (SENT_AT.timestamp(), SENT_AT.timestamp() + 2)
    with pytest.raises(InconclusiveError, match="none of its facts"):
        query_facts(b"Welcome")


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform != "linux", reason="It reads /proc.")
def test_a_real_posix_shell_reads_this_machine_without_sbin_in_its_path(tmp_path):
    (tmp_path / "real/agent/etc/containerd").mkdir(parents=True)
    (tmp_path / "real/agent/etc/containerd/config-v3.toml.tmpl").touch()
    data_dir = tmp_path / "my data"
    data_dir.symlink_to("real")
    script = build_script("rke2-server.service", str(data_dir))
    output = subprocess.check_output(
        ["/bin/sh", "-c", script], env={"PATH": "/usr/bin:/bin"}, text=True
    )
    facts = HostFacts(split_outputs(output))
    assert "'" not in script
    assert facts.outputs.keys() == UBUNTU.keys()
    assert facts.get_number("memory") > 0
    assert facts.templates == [f"{data_dir}/agent/etc/containerd/config-v3.toml.tmpl"]
    assert facts.get_text("links").endswith(f"{data_dir} is a link to real")
    assert not facts.has_data


def test_the_manual_lists_every_rule_with_its_levels():
    page = (ROOT / "docs/findings.md").read_text()
    documented = {}
    for levels, heading in HOST_RULE_HEADINGS.items():
        section = page.partition(f"### {heading}\n")[2].partition("\n#")[0]
        documented |= dict.fromkeys(re.findall(r"\*\*`preflight\.(.+?)`", section), levels)
    levels = {code: (rule.before_start, rule.running) for code, rule in HOST_RULES.items()}
    assert documented == levels
