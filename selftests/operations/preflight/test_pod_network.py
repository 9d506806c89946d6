"""Which paths a whole preflight tests for a chart's values and a host's addresses."""

import json
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.records.report.preflight import describe_passed_preflight
from rke2_acceptance.records.report.problems import group_by_cause
from selftests.operations.preflight.described import (
    JOIN,
    MANIFEST,
    REFUSED,
    TOKEN,
    describe,
    judge,
    list_manifests,
    make_chart_config,
)
from selftests.operations.preflight.path_harness import make_host
from selftests.operations.preflight.test_paths import DROP, Network, block, clock  # noqa: F401

WIREGUARD = make_chart_config("canal", "flannel: {backend: wireguard}")
POD_NETWORK = "the pod network's paths"


@pytest.fixture
def run(clock):  # noqa: F811
    """Return a function that judges machines behind a firewall rule."""

    def run(machines, rule, **options):
        hosts = [
            make_host(machine.name, address.ip)
            for machine in machines
            for address in machine.host.facts.addresses
        ]
        return judge(*machines, paths=Network(clock, hosts, rule).client, **options)

    return run


def drop_udp(_source, _target, port, _size):
    return None if port in {179, 4240, 5473, 6443, 9345, 10250} else DROP


def list_blocked(outcome):
    """Return the blocked ports. Those that only warn are in parentheses."""
    rows = (row for row in outcome.facts["path_results"] if row["status"] == "blocked")
    return " ".join(sorted({f"{r['port']}" if r["required"] else f"({r['port']})" for r in rows}))


def describe_pair(config, files, **changes):
    server = describe("server-1", TOKEN + config, facts=list_manifests(*files), **changes)
    return server, describe("agent-1", JOIN)


def pool(encapsulation):
    pools = f"[{{cidr: 10.42.0.0/16, {encapsulation}}}]"
    return f"installation: {{calicoNetwork: {{ipPools: {pools}}}}}"


@pytest.mark.parametrize(
    ("cni", "values", "blocked", "is_noted"),
    [
        ("canal", "", "8472", False),
        ("canal", "flannel: {iface: eth0, backendPort: 0}", "8472", False),
        ("canal", "flannel: {backendPort: 4790}", "4790", False),
        ("canal", "flannel: {backend: wireguard}", "51820", False),
        ("canal", "flannel: {backend: host-gw}", "", True),
        ("canal", "flannel: {directRouting: true}", "", True),
        ("canal", "flannel: {backend: ipip}", "", True),
        ("canal", "flannel: {backendPort: 70000}", "(8472)", True),
        ("canal", "flannel: [", "(8472)", True),
        ("flannel", "", "4789", False),
        ("flannel", "flannel: {backend: wireguard}", "4789", False),
        ("flannel", "flannel: {backendPort: 0}", "8472", False),
        ("calico", "installation: {calicoNetwork: {bgp: Enabled}}", "4789", False),
        ("calico", "felixConfiguration: {vxlanPort: 8472}", "8472", False),
        ("calico", "felixConfiguration: {wireguardEnabled: true}", "(4789) 51820", False),
        ("calico", pool("encapsulation: VXLAN"), "4789", False),
        ("calico", pool("encapsulation: VXLANCrossSubnet"), "", True),
        ("calico", pool("encapsulation: None"), "", True),
        ("calico", pool("encapsulation: VXLAN}, {cidr: 'fd00::/56'"), "4789", False),
        (
            "calico",
            pool("encapsulation: None}, {cidr: 'fd00::/56', encapsulation: VXLAN"),
            "",
            True,
        ),
        ("calico", pool("natOutgoing: Enabled"), "", True),
        ("cilium", "hubble: {enabled: true}\n# routingMode: native", "8472", False),
        ("cilium", "routingMode: tunnel\ntunnel: disabled", "8472", False),
        ("cilium", "encryption: {enabled: false, type: wireguard}", "8472", False),
        ("cilium", "encryption: {enabled: true, type: wireguard}", "(8472) 51871", False),
        ("cilium", "encryption: {enabled: true, type: ztunnel}", "8472", False),
        ("cilium", "encryption: {enabled: true}", "(8472)", True),
        ("cilium", "tunnelProtocol: geneve", "6081", False),
        ("cilium", "tunnelPort: 8473", "8473", False),
        ("cilium", "routingMode: native", "", True),
        ("cilium", "ipv4: {enabled: false}", "(8472)", True),
        ("cilium", "azure: {enabled: true}", "8472", False),
        ("cilium", "eni: {enabled: true}", "(8472)", True),
        ("cilium", "extraConfig: {routing-mode: native}", "", True),
        ("cilium", "extraConfig: {tunnel-port: 8473}", "8473", False),
    ],
)
def test_the_charts_values_choose_the_tunnel(run, cni, values, blocked, is_noted):
    files = {MANIFEST: make_chart_config(cni, values)}
    outcome = run(describe_pair(f"cni: {cni}", files), drop_udp, files=files)
    assert list_blocked(outcome) == blocked
    assert (POD_NETWORK in outcome.unchecked) == is_noted
    assert any("FAIL" in line for line in outcome.summary) == blocked[-1:].isdigit()


def build_object(**spec):
    metadata = {"name": "rke2-canal", "namespace": "kube-system"}
    return {"kind": "HelmChartConfig", "metadata": metadata, "spec": spec}


AS_OBJECT = build_object(valuesContent='{"flannel":{"backend":"wireguard"}}')


@pytest.mark.parametrize(
    ("files", "blocked"),
    [
        ({MANIFEST: f"kind: ConfigMap\n---\n{WIREGUARD}---\nother: ["}, "51820"),
        ({MANIFEST: json.dumps(AS_OBJECT)}, "51820"),
        ({MANIFEST: json.dumps({"kind": "List", "items": [AS_OBJECT]})}, "51820"),
        ({MANIFEST: json.dumps(build_object(values={"flannel": {"backend": "udp"}}))}, "8285"),
        ({MANIFEST: json.dumps(build_object(valuesSecrets=[{"name": "values"}]))}, "(8472)"),
        ({MANIFEST: json.dumps(build_object(values={"a": 1}, valuesContent="b: 2"))}, "8472"),
        ({MANIFEST: f"{WIREGUARD}  values: {{a: 1}}"}, "(8472)"),
        ({MANIFEST: WIREGUARD.replace("kube-system", "default")}, "8472"),
        ({MANIFEST: WIREGUARD.replace("rke2-canal", "rke2-canal-old")}, "8472"),
        ({f"{MANIFEST}.bak": WIREGUARD}, "8472"),
        ({MANIFEST: WIREGUARD, f"{MANIFEST}.skip": ""}, "8472"),
        ({MANIFEST: WIREGUARD, f"{MANIFEST}.yml": make_chart_config("canal", "")}, "(8472)"),
    ],
)
def test_only_the_manifests_that_rke2_applies_count(run, files, blocked):
    assert list_blocked(run(describe_pair("", files), drop_udp, files=files)) == blocked


@pytest.mark.parametrize("status", [126, 127])
def test_manifests_that_cannot_be_searched_are_not_taken_for_none(run, status):
    server, agent = describe_pair("", {})
    server.host.facts.outputs["chart-configs"] = (status, "")
    outcome = run((server, agent), drop_udp)
    assert "could not be read" in outcome.unchecked[POD_NETWORK]


def test_a_running_cluster_may_have_the_values_only_in_its_api(run):
    machines = describe_pair("", {}, state="running", is_checked=False)
    assert list_blocked(run(machines, drop_udp, objects={"rke2-canal": AS_OBJECT})) == "51820"


def write_inventory(directory, network):
    path = directory / "cluster.yaml"
    nodes = "[{name: server-1, role: server, address: 192.0.2.1}]"
    path.write_text(
        f"name: test\nparts: []\nssh: {{user: ada}}\nnetwork: {{{network}}}\nnodes: {nodes}\n"
    )
    return load_inventory(path)


@pytest.mark.parametrize(
    ("network", "files", "blocked"),
    [
        ("cni: calico", {}, "4789"),
        ("cni: cilium", {}, "8472"),
        ("cni: canal", {}, "8472"),
        ("cni: canal", {MANIFEST: WIREGUARD}, "51820"),
        ("", {}, "(8472)"),
        ("", {MANIFEST: WIREGUARD}, "(51820)"),
    ],
)
def test_an_inventory_may_name_the_plugin_of_bare_hosts(run, tmp_path, network, files, blocked):
    machines = (describe("server-1", facts=list_manifests(*files)), describe("agent-1"))
    outcome = run(machines, drop_udp, files=files, inventory=write_inventory(tmp_path, network))
    assert list_blocked(outcome) == blocked


@pytest.mark.parametrize("config", ["cni: none", "cni: cilium\ndisable: rke2-cilium"])
@pytest.mark.parametrize(
    ("data", "blocked"),
    [
        ({"routing-mode": "tunnel", "tunnel-protocol": "geneve"}, "6081"),
        ({"routing-mode": "native"}, ""),
        ({"routing-mode": "native", "enable-wireguard": "true"}, "51871"),
        ({}, "(8472)"),
        (None, "(8472)"),
    ],
)
def test_a_cilium_that_rke2_has_not_installed_is_judged_by_its_config_map(
    run, tmp_path, config, data, blocked
):
    metadata = {"name": "cilium-config", "namespace": "kube-system"}
    config_map = {"kind": "ConfigMap", "metadata": metadata, "data": data}
    objects = {} if data is None else {"cilium-config": config_map}
    machines = describe_pair(config, {}, state="running", is_checked=False)
    outcome = run(
        machines, drop_udp, objects=objects, inventory=write_inventory(tmp_path, "cni: cilium")
    )
    assert list_blocked(outcome) == blocked


def test_a_tunnel_between_subnets_is_needed_if_the_subnets_differ(run):
    files = {MANIFEST: make_chart_config("canal", "flannel: {directRouting: true}")}
    machines = describe_pair("", files, interfaces={"eth0": "192.0.2.1/26"})
    assert list_blocked(run(machines, drop_udp, files=files)) == "8472"


def two_networks(number):
    return {"eth0": f"192.0.2.{number}/24", "eth1": f"10.0.0.{number}/24"}


@pytest.mark.parametrize(("interface", "blocked"), [("eth0", "8472"), ("eth1", "(8472)")])
def test_a_tunnel_on_another_interface_is_not_judged_by_the_nodes_address(run, interface, blocked):
    files = {MANIFEST: make_chart_config("canal", f"flannel: {{iface: {interface}}}")}
    machines = describe_pair("", files, interfaces=two_networks(1))
    assert list_blocked(run(machines, drop_udp, files=files)) == blocked


@pytest.mark.parametrize(
    ("values", "is_missing"),
    [
        ("iface: ens99", True),
        ("iface: ens99, backend: host-gw", True),
        ("iface: eth0", False),
        ("iface: ens99, regexIface: eth.*", False),
    ],
)
def test_every_host_needs_the_interface_that_canal_is_given(run, values, is_missing):
    files = {MANIFEST: make_chart_config("canal", f"flannel: {{{values}}}")}
    machines = describe_pair("", files)
    outcome = run(machines, lambda *_: None, files=files)
    hosts = [finding.where for finding in outcome.findings if "`flannel.iface`" in finding]
    assert hosts == [machine.name for machine in machines if is_missing]


MISSING_INTERFACE = {MANIFEST: make_chart_config("canal", "flannel: {iface: eth1}")}


def test_a_single_server_needs_canals_interface_too(run):
    server, _ = describe_pair("", MISSING_INTERFACE)
    outcome = run([server], lambda *_: None, files=MISSING_INTERFACE)
    assert outcome.summary == ["FAIL invalid-setting server-1"]


def test_canals_interface_is_named_as_unchecked_if_the_addresses_cannot_be_read():
    machines = describe_pair("node-ip: 192.0.2.1", MISSING_INTERFACE)
    machines[0].host.facts.outputs["addresses"] = (127, "")
    outcome = judge(*machines, files=MISSING_INTERFACE)
    assert "Canal's interface for server-1" in outcome.unchecked


def test_a_new_host_is_not_told_to_change_the_interface_of_a_running_cluster(run):
    machines = describe_pair(
        "", MISSING_INTERFACE, state="running", is_checked=False, interfaces=two_networks(1)
    )
    (finding,) = run(machines, lambda *_: None, files=MISSING_INTERFACE).findings
    assert finding.hint.startswith("Give this host that interface")


@pytest.mark.parametrize(
    ("detection", "blocked", "is_noted"),
    [
        ("", "4789 5473", True),
        ("kubernetes: NodeInternalIP", "4789 5473", False),
        ("cidrs: [192.0.2.0/24]", "4789 5473", False),
        ("cidrs: [10.0.0.0/24]", "(4789) 5473", True),
        ("canReach: 10.0.0.1", "(4789) 5473", True),
    ],
)
def test_calico_may_choose_another_of_several_interfaces(run, detection, blocked, is_noted):
    values = f"installation: {{calicoNetwork: {{nodeAddressAutodetectionV4: {{{detection}}}}}}}"
    files = {MANIFEST: make_chart_config("calico", values)}
    machines = describe_pair("cni: calico", files, interfaces=two_networks(1))
    outcome = run(machines, block(DROP, ports={4789, 5473}), files=files)
    assert list_blocked(outcome) == blocked
    assert (POD_NETWORK in outcome.unchecked) == is_noted


def test_the_second_address_of_a_dual_stack_node_is_named_without_node_ip(run):
    ranges = "cluster-cidr: 10.42.0.0/16,fd00:42::/56\nservice-cidr: 10.43.0.0/16,fd00:43::/112"
    server = describe("server-1", TOKEN + ranges, has_ipv6=True)
    outcome = run((server, describe("agent-1", JOIN, has_ipv6=True)), lambda *_: None)
    assert "the paths of the second address for server-1, agent-1" in get_last_line(outcome)


def get_last_line(outcome):
    record = SimpleNamespace(facts=outcome.facts | {"hosts": ["server-1", "agent-1"]})
    return describe_passed_preflight([record])[0]


def test_the_last_line_names_a_blocked_port_that_only_warns(run):
    outcome = run(describe_pair("", {}), block(DROP, target="agent-1", ports={10250}))
    assert outcome.summary == ["WARN port-blocked agent-1"]
    assert get_last_line(outcome).startswith(
        "nothing failed on 2 hosts. Blocked: TCP 10250 to agent-1."
    )


@pytest.mark.parametrize("key", ["advertise-address", "node-external-ip"])
def test_an_advertised_address_is_tested_or_named(run, key):
    config = f"node-ip: 192.0.2.1\n{key}: 10.0.0.1"
    behind_nat = run(describe_pair(config, {}), lambda *_: None)
    assert behind_nat.summary == []
    assert "Not tested: the paths to 10.0.0.1 for server-1." in get_last_line(behind_nat)
    own = run(describe_pair(config, {}, interfaces=two_networks(1)), block(DROP, ports={6443}))
    rows = {(row["address"], row["port"]): row["status"] for row in own.facts["path_results"]}
    assert (rows["10.0.0.1", 6443], rows["10.0.0.1", 9345]) == ("blocked", "open")
    assert "server-1 at 10.0.0.1" in own.findings[0].details[0]


HETZNER_ROUTES = json.dumps([{"dst": "default", "dev": "eth0"}, {"dst": "10.0.0.0/8", "dev": "p"}])


@pytest.mark.parametrize(
    ("second", "changes", "advises_node_ip"),
    [
        ({"eth1": "10.0.0.{}/24"}, {}, True),
        ({"p": "10.0.0.{}/32"}, {"facts": {"ipv4-routes": HETZNER_ROUTES}}, True),
        ({"eth1": "10.0.{}.1/24"}, {}, False),
        ({"docker0": "172.17.0.{}/16"}, {}, False),
    ],
)
def test_node_ip_comes_first_if_the_hosts_share_another_network(
    run, second, changes, advises_node_ip
):
    machines = []
    for name, config, number in (("server-1", TOKEN, 1), ("agent-1", JOIN, 101)):
        interfaces = {"eth0": "192.0.2.{}/24", **second}
        interfaces = {device: text.format(number) for device, text in interfaces.items()}
        machines.append(describe(name, config, interfaces=interfaces, **changes))
    problems = group_by_cause(run(machines, block(DROP, ports={9345})).findings)
    blocked = problems[0].main
    assert "tested: server-1 at 192.0.2.1" in blocked.details
    assert ("`node-ip: 10.0.0.1` on server-1" in blocked.fix[0]) == advises_node_ip
    assert len(problems) == 1 or not advises_node_ip


def test_a_member_is_not_told_to_change_its_address(run):
    server = describe("server-1", TOKEN, state="running", interfaces=two_networks(1))
    agent = describe("agent-1", JOIN, interfaces=two_networks(101))
    findings = run((server, agent), block(DROP, ports={6443})).findings
    assert findings[-1].fix[0].startswith("allow TCP 6443")


@pytest.mark.parametrize(("server", "cards"), [("192.0.2.1", 1), ("192.0.2.50", 2)])
def test_a_blocked_supervisor_explains_only_the_silence_of_that_server(run, server, cards):
    config = f"{TOKEN}tls-san: [192.0.2.50]"
    first = describe("server-1", config, state="running", is_checked=False)
    agents = [describe(f"agent-{n}", JOIN.replace("192.0.2.1", server)) for n in (1, 2)]
    outcome = run((first, *agents), block(DROP, ports={9345}), replies={"/cacerts": REFUSED})
    codes = [problem.main.code for problem in group_by_cause(outcome.findings)]
    assert len(codes) == cards
    assert "preflight.port-blocked" in codes
