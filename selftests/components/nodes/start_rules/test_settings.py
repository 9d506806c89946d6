"""A node's settings must be valid, and a server's must fit those of the other servers."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rke2_acceptance.components.nodes.start_rules import server_url, settings_on_disk
from rke2_acceptance.components.nodes.start_rules.identity import check_same_datastore
from rke2_acceptance.components.nodes.start_rules.shared_settings import (
    ServerSettings,
    check_shared_settings,
    get_effective_value,
)
from rke2_acceptance.components.nodes.start_rules.values import check_values
from selftests.components.nodes.fake_queries import (
    ETCD_ONLY,
    UNIT,
    assert_findings,
    build_context,
    parse_startup,
)
from selftests.components.nodes.stock_hosts import AGENT, CLUSTER, SERVER

PEERS = CLUSTER.control_planes[1:]
REGISTRY = "embedded-registry: true"
PROVIDER = "cloud-provider-name: external"
EXTERNAL_IP = "node-external-ip: 192.0.2.1"


def parse_values(text):
    return parse_startup(text).values


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("profile: cis", ""),
        ("profile: cis-1.6", "FAIL: `profile` is cis-1.6"),
        ("profile: cis,etcd", "FAIL: `profile` is cis,etcd"),
        ("cni: multus,cilium", ""),
        ("cni: multus", "FAIL: name one plugin"),
        ("cni: [canal, cilium]", "FAIL: name one plugin"),
        ("cni: [multus, weave]", "FAIL: `cni` is weave"),
        ("node-label: [team=a, node.kubernetes.io/pool=a]", ""),
        ("node-label: [gpu, example.com/gpu, a.b]", ""),
        ("node-label: node-role.kubernetes.io/worker", "FAIL: has the reserved label"),
        ("node-label: node-role.kubernetes.io/worker=true", "FAIL: has the reserved label"),
        ("node-taint: a=b:Never", "FAIL: is not a taint"),
        ("kubelet-arg: register-with-taints=a=b:NoSchedule", ""),
        ("kubelet-arg: register-with-taints=a=b:Never", "FAIL: is not a taint"),
        ("cluster-reset: true", "FAIL: if an earlier reset has left db/reset-flag, refuse"),
        ("cluster-reset: true\ncluster-reset-restore-path: /snapshot", "FAIL: would reset etcd"),
        ("cluster-reset: true\nserver: https://192.0.2.1:9345", "FAIL: would refuse to start"),
        ("cluster-reset-restore-path: /snapshot", "FAIL: is left over from a restore"),
        ("protect-kernel-defaults: false", ""),
        ("profile: cis\nprotect-kernel-defaults: true", ""),
        ("profile: cis\nprotect-kernel-defaults: false", "FAIL: `profile: cis` refuses"),
        ("cloud-provider-config: /etc/cloud", "FAIL: without `cloud-provider-name`"),
        (f"cloud-provider-config: /etc/cloud\n{PROVIDER}", ""),
        (EXTERNAL_IP, ""),
        (f"{EXTERNAL_IP}\n{PROVIDER}", "FAIL: together with a cloud provider"),
        ("etcd-snapshot-retention: ''", "FAIL: is empty"),
        ("etcd-snapshot-retention: a", "FAIL: is not a whole number"),
        ("etcd-snapshot-retention: [a, 5]", ""),
        ("service-node-port-range: 30000", ""),
        ("service-node-port-range: 30000-65536", "FAIL: is not a range of ports"),
        ("etcd-snapshot-reconcile-interval: 0s", "FAIL: is not greater than 0s"),
        ("etcd-snapshot-reconcile-interval: 0h5m", ""),
        ("etcd-snapshot-reconcile-interval: 0s\netcd-disable-snapshots: true", ""),
        ("etcd-s3-timeout: 0s", ""),
        ("etcd-s3-timeout: 0s\netcd-s3: true", "FAIL: is not greater than 0s"),
        ("lb-server-port: 65535", ""),
        ("lb-server-port: 70000", "FAIL: is not a whole number of at most 65535"),
        ("default-runtime: nvidia", ""),
        ("default-runtime: kata", "FAIL: is not one of the runtimes"),
        ("bind-address: eth0", "FAIL: is not one IP address"),
        ("--etcd-expose-metrics: true", "FAIL: `--etcd-expose-metrics` begins with a dash"),
        ("-tls-san+: [a]", "FAIL: or its dashes if it should apply"),
        ("-t: hush", "FAIL: `-t` begins with a dash"),
        ("--token=hush: a", "FAIL: `--token` begins with a dash"),
        ("--cluster-reset: true", "FAIL: remove it in"),
        ("--tls-san: []", ""),
        ("--tls_san: a", ""),
    ],
)
def test_a_value_is_refused_only_if_rke2_refuses_it(text, expected):
    assert_findings(check_values(parse_startup(text), {}), expected)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        # A real agent did not start with these.
        ("system-default-registry: https://registry.example.com", "FAIL: without a scheme"),
        ("control-plane-probe-configuration: etcd-startup-period-seconds=5s", "FAIL: NAME=NUMBER"),
        ("lb-server-port:", "FAIL: is empty"),
        ("node-taint: [dedicated=x]", "FAIL: is not a taint"),
        ("bind-address: 0.0.0.0/0", "FAIL: is not one IP address"),
        ('kubelet-arg: ["max-pods 200"]', "FAIL: is not a flag"),
        # It started with these.
        ("kube-proxy-extra-mount: /opt", ""),
        ("kube-proxy-extra-env: FOO", ""),
        ("control-plane-resource-limits: kube-proxy-memory=2GB", ""),
        ("vmodule: foo", ""),
        ("debug: no", ""),
        ('node-external-dns: "a b"', ""),
        ("cni: nonsense", ""),
    ],
)
def test_an_agent_s_value_is_refused_only_if_a_real_agent_refuses_it(text, expected):
    assert_findings(check_values(parse_startup(text, node=AGENT), {}), expected)


def test_an_agent_skips_a_servers_key_behind_dashes():
    startup = parse_startup("--etcd-expose-metrics: true\n--node-name: a", node=AGENT)
    assert startup.dashed_keys == ("--node-name",)


@pytest.mark.parametrize(
    ("flag", "expected"), [("node-name", ""), ("node_name", "FAIL: use --node-name")]
)
def test_a_misspelled_flag_is_refused(flag, expected):
    startup = parse_startup(unit=replace(UNIT, flags={flag: ("a",)}))
    assert_findings(check_values(startup, {}), expected)


@pytest.mark.parametrize(
    ("text", "key", "expected"),
    [
        ("", "embedded-registry", "false"),
        ("embedded-registry: 1", "embedded-registry", "true"),
        ("", "cluster-domain", "cluster.local"),
        ("cluster-domain: example.org", "cluster-domain", "example.org"),
        ("", "cni", "canal"),
        ("cni: [multus, cilium]", "cni", "multus,cilium"),
        ("cluster-cidr: 10.0.0.1/16,FD00:0::/56", "cluster-cidr", "10.0.0.0/16,fd00::/56"),
        ("cluster-dns: FD00:0::A", "cluster-dns", "fd00::a"),
        ("service-cidr: 10.1.0.0/16", "cluster-dns", "10.1.0.10"),
        ("service-cidr: 10.1.0.0/30", "cluster-dns", ""),
    ],
)
def test_a_shared_setting_has_one_spelling(text, key, expected):
    assert get_effective_value(parse_values(text), key) == expected


def compare(
    text, *, peers_on_disk="", running="", node=SERVER, reference="", versions=(), **options
):
    """Check a server whose peers run with the defaults."""
    startup = parse_startup(text)
    servers = ServerSettings(
        on_disk=dict.fromkeys(PEERS, parse_values(peers_on_disk)) | {node: startup.values},
        running={peer: {} for peer in PEERS} | {node: parse_values(running)},
        versions=versions,
    )
    return check_shared_settings(node, startup, servers, reference, **options)


@pytest.mark.parametrize(
    ("text", "is_fixed"),
    [
        (REGISTRY, False),
        ("cni: [multus, canal]", False),
        ("cni: cilium", True),
        ("cluster-domain: example.org", True),
        ("cluster-dns: 10.43.0.11", True),
        ("service-cidr: 10.1.0.0/16", True),
    ],
)
def test_only_some_shared_settings_can_be_changed_one_server_at_a_time(text, is_fixed):
    failure = f"FAIL: its `{text.partition(':')[0]}` is"
    assert_findings(compare(text, peers_on_disk=text), failure if is_fixed else "")
    assert_findings(compare(text, running=text), failure if is_fixed else "WARN: runs with")
    (finding,) = compare(text)
    assert ("on every server first" in finding.hint) is not is_fixed
    assert "by default" not in finding


@pytest.mark.parametrize(
    ("key", "level"),
    [("supervisor-metrics", "FAIL"), ("enable-servicelb", "FAIL"), ("disable-kube-proxy", "WARN")],
)
def test_before_a_stop_the_servers_must_be_able_to_join_each_other(key, level):
    text = f"{key}: true"
    assert_findings(compare(text, running=text, is_before_stop=True), f"{level}: set `{key}`")
    assert_findings(compare(text, running=text, peers_on_disk=text, is_before_stop=True))


@pytest.mark.parametrize(
    ("version", "differs"),
    [("v1.36.5", False), ("v1.36.6", True), ("v1.37.1", False), ("v1.37.2", True), ("", False)],
)
def test_only_newer_releases_leave_the_cloud_controller_to_an_external_provider(version, differs):
    text, versions = "cloud-provider-name: external", [f"{version}+rke2r1"]
    expected = "FAIL: turns `disable-cloud-controller` on" if differs else ""
    assert_findings(compare(text, versions=versions), expected)
    assert_findings(compare(text, peers_on_disk=text, versions=versions))


def test_a_derived_setting_hides_no_other_difference():
    steps = compare(f"service-cidr: 10.1.0.0/16\n{REGISTRY}")
    assert_findings(steps, "FAIL: `service-cidr`", "FAIL: `embedded-registry`")


def test_a_server_that_only_runs_etcd_needs_no_cni():
    assert_findings(compare(f"cni: cilium\n{REGISTRY}", node=ETCD_ONLY), "FAIL: embedded-registry")


def test_the_message_names_the_reference():
    assert_findings(compare(REGISTRY, reference="server-2"), "FAIL: but server-2 has false")


@pytest.mark.parametrize(
    ("hosts", "expected"),
    [
        (["a"], ""),
        (["a", "a", "b"], ""),
        (["", "a", "a"], ""),
        (["a", "b"], "FAIL: names another host"),
        (["a", "b", "b"], "FAIL: names another host"),
    ],
)
def test_most_servers_must_name_the_same_datastore(hosts, expected):
    values = [{"datastore-endpoint": (host,)} for host in hosts]
    startup = replace(parse_startup(), values=values[0])
    servers = ServerSettings(dict(enumerate(values)), {})
    assert_findings(check_same_datastore(startup, servers), expected)


@pytest.mark.parametrize(
    ("node", "expected"), [(SERVER, "FAIL: its `tls-san` lacks"), (ETCD_ONLY, ""), (AGENT, "")]
)
def test_only_an_api_server_needs_the_endpoint_s_name(node, expected):
    servers = ServerSettings({}, {})
    startup = parse_startup(node=node)
    steps = settings_on_disk.check_settings_on_disk(build_context(), node, startup, {}, servers)
    assert_findings(steps, expected)


@pytest.mark.parametrize("endpoint", [None, SimpleNamespace(host=str(SERVER.address))])
def test_no_name_is_needed_without_a_shared_endpoint(endpoint):
    network = SimpleNamespace(endpoint=endpoint)
    ctx = SimpleNamespace(cluster=SimpleNamespace(network=network, with_skipped_nodes=CLUSTER))
    servers = ServerSettings({}, {})
    startup = parse_startup()
    assert_findings(settings_on_disk.check_settings_on_disk(ctx, SERVER, startup, {}, servers))


@pytest.mark.parametrize(
    ("name", "host", "expected"),
    [
        ("FD00:0::1", "fd00::1", True),
        ("*.0.2.1", "192.0.2.1", False),
        ("*.Example.org.", "api.example.org", True),
        ("*.org", "api.example.org", False),
    ],
)
def test_which_names_a_certificate_covers(name, host, expected):
    assert settings_on_disk.covers_name([name], host) is expected


@pytest.mark.parametrize(
    ("running", "on_disk", "expected"),
    [
        ("", "cni: canal", []),
        ("", "cni: cilium", ["`cni` from `canal` to `cilium`"]),
        ("cluster-dns: FD00:0::A", "cluster-dns: fd00::a", []),
        ("", "debug: false", []),
        ("", "debug: true", ["`debug`"]),
        ("tls-san: [a, b]", "tls-san: [b, a]", []),
        ("tls-san: a", "tls-san: b", ["`tls-san` from `a` to `b`"]),
        ("", "token: a-new-token-of-the-cluster", []),
    ],
)
def test_a_pending_change_is_one_of_meaning(running, on_disk, expected):
    changes = settings_on_disk.describe_changes(
        SERVER, parse_values(on_disk), parse_values(running)
    )
    assert list(changes.values()) == expected


@pytest.mark.parametrize(
    ("node", "text", "expected"),
    [
        (SERVER, "", ""),
        (SERVER, "disable-etcd: true", "FAIL: would use an empty database"),
        (AGENT, "", "FAIL: an agent does not start"),
        (AGENT, "server: https://lb:9345", ""),
        (AGENT, "server: https://lb", ""),
        (AGENT, "server: https://lb:6443", "FAIL: is not the https:// URL"),
        (AGENT, "server: lb:9345", "FAIL: is not the https:// URL"),
        (AGENT, "server: https://proven:6443", "WARN: is not the https:// URL"),
    ],
)
def test_server_must_be_a_supervisor_s_url_unless_none_is_needed(node, text, expected):
    proven = parse_values("server: https://proven:6443")
    startup = parse_startup(text, node)
    assert_findings(server_url.check_server_url(CLUSTER, node, startup, proven), expected)


def test_a_cluster_without_etcd_needs_no_server_url():
    nodes = tuple(replace(node, has_etcd=False) for node in CLUSTER.nodes)
    startup = parse_startup("disable-etcd: true")
    assert_findings(server_url.check_server_url(replace(CLUSTER, nodes=nodes), SERVER, startup, {}))


@pytest.mark.parametrize(
    ("endpoint", "is_partial", "expected"),
    [
        (None, False, SERVER.address),
        (SimpleNamespace(host="fd00::1"), False, "[fd00::1]"),
        (None, True, "SERVER"),
    ],
)
def test_the_advice_gives_a_url_that_can_be_used(endpoint, is_partial, expected):
    network = SimpleNamespace(endpoint=endpoint, supervisor_port=9345)
    cluster = SimpleNamespace(network=network, is_partial=is_partial, control_planes=[SERVER])
    steps = server_url.check_server_url(cluster, AGENT, parse_startup(), {})
    assert_findings(steps, f"FAIL: to https://{expected}:9345")


@pytest.mark.parametrize(
    ("url", "expected"),
    [("https://LB", ("lb", 443)), ("https://a;b:9345", ("", 0)), ("https://", ("", 0))],
)
def test_a_url_gives_only_a_host_that_is_safe_in_a_command(url, expected):
    assert server_url.split_url(url) == expected
