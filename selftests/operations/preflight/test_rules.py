"""The rules that compare machines, and those of the join and the registry."""

import base64
import hashlib
import json
from unittest.mock import patch

import pytest

from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.setting_values import parse_token
from rke2_acceptance.components.nodes.start_rules import prerequisites
from rke2_acceptance.operations.preflight.catalog import load_preflight_catalog
from rke2_acceptance.operations.preflight.curl import find_proxy
from selftests.operations.preflight import described
from selftests.operations.preflight.described import (
    CA,
    JOIN,
    OTHER_CA,
    PASSWORD,
    REFUSED,
    TOKEN,
    answer,
    describe,
    make_certificate,
    make_long_token,
)

SERVER = "server: https://192.0.2.1:9345\n"
BY_NAME = f"server: https://rke2.example.com:9345\n{TOKEN}"
TAINT = "node-taint: [CriticalAddonsOnly=true:NoExecute]\n"
AGENT_TOKEN = "agent-token: a-secret-for-agents\n"
DATASTORE = f"datastore-endpoint: postgres://db.example.com/rke2\n{TOKEN}"
ETCD_ONLY = "disable-apiserver: true\ndisable-controller-manager: true\ndisable-scheduler: true\n"
AUDIT_POLICY = "/etc/rancher/rke2/audit-policy.yaml"
ADMISSION = "/etc/rancher/rke2/rke2-pss.yaml"
PROXY = "http://ada:a-proxy-password@proxy.example.com:3128"
UNTRUSTED = (60, "", "curl: (60) SSL certificate problem: self-signed certificate")
NO_ARCHIVE = {"agent/images": (0, "/var/lib/rancher/rke2/agent/images/runtime-image.txt", "")}
CHALLENGE = 'HTTP/2 401\r\nwww-authenticate: Bearer realm="https://auth.example.com/token"\r\n'


def judge(*machines, **options):
    outcome = described.judge(*machines, **options)
    assert {finding.code for finding in outcome.findings} <= load_preflight_catalog().keys()
    return outcome


def judge_new_cluster(configs):
    return judge(*(describe(name, config) for name, config in configs.items()))


def judge_join(name, config, *, first=TOKEN, replies=None, objects=None, **changes):
    running = describe("server-1", first, state="running", is_checked=False)
    return judge(running, describe(name, config, **changes), replies=replies, objects=objects)


@pytest.mark.parametrize(
    ("first", "name", "config", "expected"),
    [
        (TOKEN, "server-2", JOIN, ""),
        (TOKEN, "agent-1", JOIN, ""),
        (TOKEN, "server-2", TOKEN, "FAIL server-url"),
        (TOKEN, "server-2", JOIN.replace("2.1:", "2.2:"), "FAIL server-url"),
        (TOKEN, "agent-1", JOIN.replace("192.0.2.1", "agent-1"), "FAIL server-url"),
        (TOKEN, "agent-1", JOIN.replace("9345", "6443"), "FAIL server-url"),
        (TOKEN, "agent-1", JOIN.replace("9345", "443"), "WARN server-port"),
        (TOKEN, "agent-1", SERVER, "FAIL token"),
        (TOKEN, "agent-1", f"{SERVER}token: another-secret", "FAIL token"),
        (TOKEN, "agent-1", f"{SERVER}token: {make_long_token(OTHER_CA)}", "FAIL token"),
        ("", "agent-1", JOIN, "FAIL token"),
        (TOKEN + AGENT_TOKEN, "agent-1", SERVER + AGENT_TOKEN.removeprefix("agent-"), ""),
        (TOKEN + AGENT_TOKEN, "server-2", JOIN + AGENT_TOKEN, ""),
        (TOKEN + AGENT_TOKEN, "server-2", JOIN, "FAIL token"),
        (AGENT_TOKEN, "agent-1", JOIN, "FAIL token"),
        (f"{TOKEN}cni: cilium", "server-2", JOIN, "FAIL shared-setting"),
        (TOKEN, "server-2", f"{JOIN}embedded-registry: true", "FAIL shared-setting"),
        (TOKEN + ETCD_ONLY, "server-2", f"{JOIN}cni: cilium\ndisable-etcd: true", ""),
        (DATASTORE, "server-2", DATASTORE, ""),
        (DATASTORE, "server-2", TOKEN, "FAIL server-url"),
        (TOKEN, "server-2", BY_NAME, "FAIL tls-san"),
        (TOKEN, "server-2", f"{BY_NAME}tls-san: [rke2.example.com]", "FAIL tls-san"),
        (f"{TOKEN}bind-address: 192.0.2.9", "server-2", JOIN.replace("2.1:", "2.9:"), ""),
        (f"{TOKEN}tls-san: [rke2.example.com]", "server-2", BY_NAME, ""),
        (f"{TOKEN}tls-san-security: false", "server-2", BY_NAME, ""),
        (TOKEN, "agent-1", BY_NAME, "WARN tls-san"),
        (TOKEN, "agent-1", f"{JOIN}node-name: agent_1", "FAIL node-name"),
        (TOKEN, "agent-1", f"{JOIN}node-name: Agent-1.Example.com", ""),
    ],
)
def test_a_host_is_compared_with_the_first_server(first, name, config, expected):
    outcome = judge_new_cluster({"server-1": first, name: config})
    assert outcome.summary == ([f"{expected} {name}"] if expected else [])


def test_a_server_without_etcd_cannot_found_the_cluster():
    configs = {"server-1": f"{TOKEN}disable-etcd: true", "server-2": TOKEN + ETCD_ONLY}
    assert judge_new_cluster(configs).summary == ["FAIL server-url server-1"]


@pytest.mark.parametrize(
    ("version", "others", "level"),
    [
        ("v1.30.2", {}, "WARN"),
        ("v1.30.2", {"agent-1": JOIN}, "WARN"),
        ("v1.30.2", {"server-2": JOIN}, "FAIL"),
        ("v1.30.1", {}, "FAIL"),
        ("v1.26.15", {}, "FAIL"),
    ],
)
def test_a_first_server_without_etcd_works_only_alone_on_sqlite(version, others, level):
    configs = {"server-1": f"{TOKEN}disable-etcd: true", **others}
    machines = (describe(*item, version=f"{version}+rke2r1") for item in configs.items())
    assert judge(*machines).summary == [f"{level} no-etcd server-1"]


@pytest.mark.parametrize(
    ("config", "level"),
    [
        ("cluster-cidr: 10.42.0.0/23", ""),
        ("cluster-cidr: 10.42.0.0/24", "FAIL"),
        ("cluster-cidr: 10.42.0.0/24\ncni: cilium", "FAIL"),
        ("cluster-cidr: 10.42.0.0/24\ncni: calico", "WARN"),
        ("cluster-cidr: 10.42.0.0/25\ncni: calico", "FAIL"),
        ("cluster-cidr: 10.42.0.0/24\nkube-controller-manager-arg: node-cidr-mask-size=25", ""),
        ("cluster-cidr: 10.42.0.0/25\nkube-controller-manager-arg: allocate-node-cidrs=false", ""),
        ("kube-controller-manager-arg: node-cidr-mask-size-ipv4=16", "FAIL"),
    ],
)
def test_the_pod_range_needs_a_part_for_each_node(config, level):
    outcome = judge_new_cluster({"server-1": TOKEN + config, "agent-1": JOIN})
    assert outcome.summary == ([f"{level} pod-range server-1"] if level else [])


@pytest.mark.parametrize(("prefix", "fails"), [(47, True), (48, False), (64, False), (65, True)])
def test_an_ipv6_pod_range_has_limits_on_both_sides(prefix, fails):
    config = f"cluster-cidr: fd00:42::/{prefix}\nnode-ip: 2001:db8::1"
    outcome = judge(describe("server-1", config, has_ipv6=True))
    assert outcome.summary == ["FAIL pod-range server-1"] * fails


def test_a_joining_server_is_not_compared_with_itself():
    outcome = judge(describe("server-2", JOIN), replies={"/cacerts": answer(CA)})
    assert outcome.summary == []
    assert {portion for portion, reason in outcome.unchecked.items() if "--ssh" in reason} == {
        "the token and the shared settings for server-2",
        "the node name for server-2",
        "the paths to the cluster's other nodes",
    }


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        (f"audit-policy-file: {AUDIT_POLICY}", []),
        (f"profile: cis\nkube-apiserver-arg: audit-policy-file={AUDIT_POLICY}", []),
        (f"kube-apiserver-arg: audit-policy-file={AUDIT_POLICY}", ["FAIL"]),
        ("audit-policy-file: /etc/audit.yaml", ["WARN"]),
        (f"kube-apiserver-arg: admission-control-config-file={ADMISSION}", []),
        (f"pod-security-admission-config-file: {ADMISSION}", ["FAIL"]),
        ("data-dir: /data/\nkubelet-arg: client-ca-file=/data/agent/client-ca.crt", []),
    ],
)
def test_a_bare_host_need_not_have_the_files_that_rke2_generates(config, expected):
    path = config.split()[-1].rpartition("=")[2]
    replies = {f"for path in {path}": (0, path, ""), "getent": (0, "etcd", "")}
    with patch.object(prerequisites, "check_kernel_parameters", return_value=()):
        findings = judge(describe("server-1", config), replies=replies).findings
    assert [finding.level for finding in findings] == expected


@pytest.mark.parametrize(
    ("config", "has_tombstone", "member", "expected"),
    [
        (JOIN, False, 2, "WARN earlier-data"),
        (JOIN, False, 3, "FAIL etcd-member-removed"),
        (JOIN, True, 3, "WARN etcd-member-removed"),
        (TOKEN, True, 3, "FAIL etcd-member-removed"),
    ],
)
def test_a_removed_member_is_not_told_to_keep_its_data(config, has_tombstone, member, expected):
    names = ["", "/member/wal", *["/tombstone"] * has_tombstone]
    facts = {"paths": "\n".join(f"/var/lib/rancher/rke2/server/db/etcd{name}" for name in names)}
    members = [
        {"ID": n, "name": f"server-{n}-0a1b2c3d", "peerURLs": [f"https://192.0.2.{n}:2380"]}
        for n in (1, member)
    ]
    listing = json.dumps({"header": {"cluster_id": 1, "member_id": 1}, "members": members})
    outcome = judge_join(
        "server-2",
        config,
        facts=facts | {"ca": ""},
        stored_tokens={"token": parse_token(make_long_token(CA))},
        replies={"member list": (0, listing, "")},
    )
    assert outcome.summary == [f"{expected} server-2"]


def test_the_first_server_decides_although_two_others_agree():
    other = f"{JOIN}cluster-cidr: 10.50.0.0/16"
    outcome = judge_new_cluster({"server-1": TOKEN, "server-2": other, "server-3": other})
    assert outcome.summary == ["FAIL shared-setting server-2", "FAIL shared-setting server-3"]
    assert outcome.findings[0].observed.endswith("but server-1 has `10.42.0.0/16`")
    assert len({finding.cause for finding in outcome.findings}) == 1


def test_the_server_without_a_server_setting_is_the_first_wherever_it_is_listed():
    assert judge_new_cluster({"server-2": JOIN, "server-1": TOKEN}).summary == []


def test_a_cluster_in_which_every_server_joins_never_starts():
    config = f"{BY_NAME}tls-san: [rke2.example.com]"
    outcome = judge_new_cluster({"server-1": config, "server-2": config})
    assert outcome.summary[0] == "FAIL server-unreachable server-1"
    assert "Remove `server` from server-1" in outcome.findings[0].hint


def test_a_silent_server_is_not_checked_until_one_runs_but_its_name_must_resolve():
    machines = describe("server-1", TOKEN), describe("agent-1", BY_NAME)
    assert "the rule `server-unreachable` for agent-1" in judge(*machines).unchecked
    outcome = judge(*machines, replies={"/cacerts": (6, "", "curl: (6) Could not resolve host")})
    assert outcome.summary == ["FAIL server-unreachable agent-1"]


def test_an_answer_before_the_first_server_has_started_is_another_clusters():
    machines = describe("server-1", TOKEN), describe("agent-1", BY_NAME)
    outcome = judge(*machines, replies={"/cacerts": answer(OTHER_CA)})
    assert outcome.summary == ["FAIL server-ca agent-1"]


@pytest.mark.parametrize(
    ("reply", "expected"),
    [
        (answer(CA), []),
        (answer(OTHER_CA), ["FAIL server-ca agent-1"]),
        (answer("<html>Welcome</html>"), ["FAIL server-unreachable agent-1"]),
        (answer(CA, 503), ["FAIL server-unreachable agent-1"]),
        (REFUSED, ["FAIL server-unreachable agent-1"]),
    ],
)
def test_the_server_must_answer_with_the_running_clusters_ca(reply, expected):
    assert judge_join("agent-1", BY_NAME, replies={"/cacerts": reply}).summary == expected


@pytest.mark.parametrize("name", ["server-2", "agent-1"])
@pytest.mark.parametrize(
    ("with_cluster_ca", "with_host_trust", "is_rejected"),
    [(answer(CA), UNTRUSTED, False), (UNTRUSTED, answer(CA), False), (UNTRUSTED, UNTRUSTED, True)],
)
def test_the_certificate_decides_once_the_server_answers(
    name, with_cluster_ca, with_host_trust, is_rejected
):
    replies = {" -k ": answer(CA), "--cacert": with_cluster_ca, "/cacerts": with_host_trust}
    outcome = judge_join(name, BY_NAME, replies=replies)
    assert outcome.summary == [f"FAIL tls-san {name}"] * is_rejected
    (request,) = (request for request in outcome.requests if "--cacert " in repr(request))
    assert request.stdin == CA.encode()
    assert ("--connect-to ::rke2.example.com:9345" in request.command) == (name == "agent-1")


def test_a_certificate_that_curl_could_not_verify_is_not_checked():
    outcome = judge_join("agent-1", JOIN, replies={"--cacert": (77, "", "curl: (77) error")})
    assert outcome.summary == []
    assert "the rule `tls-san` for agent-1" in outcome.unchecked


def test_a_server_may_be_named_by_the_ipv6_address_that_rke2_adds():
    config = f"server: https://[2001:db8::1]:9345\n{TOKEN}"
    machines = describe("server-1", TOKEN, has_ipv6=True), describe("server-2", config)
    assert judge(*machines).summary == []


@pytest.mark.parametrize("has_data", [False, True])
def test_an_agent_whose_unit_runs_is_checked_until_it_has_joined(has_data):
    facts = {"paths": "/var/lib/rancher/rke2/agent/serving-kubelet.crt" * has_data}
    replies = {"/cacerts": REFUSED}
    outcome = judge_join("agent-1", JOIN, state="running", facts=facts, replies=replies)
    assert outcome.summary == ([] if has_data else ["FAIL server-unreachable agent-1"])


def test_a_member_is_not_told_to_change_its_name():
    member = describe("server-1", TOKEN, state="running", host_name="clone")
    outcome = judge(member, describe("agent-1", JOIN, host_name="clone"))
    assert outcome.summary == ["FAIL node-name agent-1"]


@pytest.mark.parametrize(("config", "level"), [(JOIN, "FAIL"), (None, "WARN")])
def test_two_hosts_must_not_have_the_same_address(config, level):
    link = {"ifname": "eth0", "addr_info": [{"local": "10.0.2.15", "prefixlen": 24}]}
    facts = {"addresses": json.dumps([link])}
    server = describe("server-1", f"{TOKEN}tls-san: [192.0.2.1]", facts=facts)
    outcome = judge(server, describe("agent-1", config, facts=facts))
    assert outcome.summary == [f"{level} shared-address {name}" for name in ("server-1", "agent-1")]


@pytest.mark.parametrize(
    ("config", "fails"),
    [
        ("cluster-cidr: 10.42.0.0/16,fd00:42::/56", True),
        ("service-cidr: 10.43.0.0/16,fd00:43::/112", True),
        ("cluster-cidr: fd00:42::/56,10.42.0.0/16\nservice-cidr: 10.43.0.0/16,fd00:43::/112", True),
        ("cluster-cidr: 10.50.0.0/16", False),
        ("cluster-cidr: fd00:42::/56\nnode-ip: 2001:db8::1", False),
    ],
)
def test_the_pod_and_service_ranges_need_the_same_ip_versions(config, fails):
    outcome = judge(describe("server-1", config, has_ipv6=True))
    assert outcome.summary == ["FAIL address-family server-1"] * fails


def test_a_token_has_the_hash_of_the_root_if_the_ca_is_a_chain():
    token = f"K10{hashlib.sha256(b'root').hexdigest()}::server:{PASSWORD}"
    chain = make_certificate(b"intermediate") + make_certificate(b"root")
    machines = describe("server-1", None), describe("agent-1", f"{SERVER}token: {token}")
    assert judge(*machines, replies={"/cacerts": answer(chain)}).summary == []


def test_a_running_server_has_its_stored_token_and_not_only_the_configured_one():
    assert judge_join("agent-1", JOIN, first="").summary == []
    outcome = judge_join("agent-1", f"{SERVER}token: another-secret", first="")
    assert outcome.summary == ["FAIL token agent-1"]
    assert "on server-1: sudo cat /var/lib/rancher/rke2/server/token" in outcome.findings[0].fix


@pytest.mark.parametrize(
    ("name", "minor", "level"),
    [
        *(("agent-1", 37, "FAIL"), ("agent-1", 33, "WARN"), ("agent-1", 32, "FAIL")),
        *(("server-2", 37, "WARN"), ("server-2", 35, "WARN"), ("server-2", 34, "FAIL")),
    ],
)
def test_the_version_must_fit_the_clusters(name, minor, level):
    outcome = judge_join(name, JOIN, version=f"v1.{minor}.1+rke2r1")
    assert outcome.summary == [f"{level} version {name}"]


@pytest.mark.parametrize(
    ("config", "expected"),
    [(JOIN, "FAIL"), (None, "WARN"), (f"{JOIN}with-node-id: true", "")],
)
def test_clones_must_not_share_a_node_name(config, expected):
    clones = (describe(f"agent-{n}", config, host_name=name) for n, name in enumerate(("VM", "vm")))
    outcome = judge(describe("server-1", TOKEN), *clones)
    assert outcome.summary == [f"{expected} node-name agent-{n}" for n in (0, 1) if expected]


@pytest.mark.parametrize("node_ip", ["", "node-ip: 192.0.2.101"])
def test_a_node_of_a_dual_stack_cluster_needs_both_kinds_of_address(node_ip):
    ranges = "cluster-cidr: 10.42.0.0/16,fd00:42::/56\nservice-cidr: 10.43.0.0/16,fd00:43::/112"
    outcome = judge_join("agent-1", JOIN + node_ip, first=TOKEN + ranges)
    assert outcome.summary == ["FAIL address-family agent-1"]


@pytest.mark.parametrize(
    ("node_ip", "facts", "fails"),
    [
        ("", {}, False),
        ("", {"ipv6-routes": "[]"}, True),
        ("node-ip: 192.0.2.1,2001:db8::1", {"ipv6-routes": "[]"}, False),
    ],
)
def test_dual_stack_needs_node_ip_or_an_ipv6_default_route(node_ip, facts, fails):
    ranges = "cluster-cidr: 10.42.0.0/16,fd00:42::/56\nservice-cidr: 10.43.0.0/16,fd00:43::/112\n"
    outcome = judge(describe("server-1", ranges + node_ip, has_ipv6=True, facts=facts))
    assert outcome.summary == ["FAIL address-family server-1"] * fails


@pytest.mark.parametrize(
    ("token", "fails"),
    [
        (make_long_token(CA), False),
        (f"K10::server:{PASSWORD}", False),
        (f"K10server:{PASSWORD}", False),
        (f"k10{PASSWORD}", False),
        (f"K10{PASSWORD}", True),
        (f"K10{'a' * 63}::server:{PASSWORD}", True),
        (f"K10{'a' * 64}::{PASSWORD}", True),
        ("abcdef.0123456789abcdef", True),
    ],
)
def test_the_first_server_needs_a_token_that_it_can_parse(token, fails):
    outcome = judge(describe("server-1", f"token: {token}"))
    assert outcome.summary == ["FAIL token server-1"] * fails
    assert token not in repr(outcome)


def test_an_agent_may_have_a_bootstrap_token():
    token = make_long_token(CA).replace(f"server:{PASSWORD}", "abcdef.0123456789abcdef")
    assert judge_join("agent-1", f"{SERVER}token: {token}").summary == []


@pytest.mark.parametrize(
    ("config", "path", "authority", "level"),
    [
        (TOKEN, "etcd/member/wal", CA, "WARN"),
        ("", "etcd/member/wal", CA, "WARN"),
        (TOKEN, "etcd", CA, "FAIL"),
        (TOKEN, "etcd/member/wal", OTHER_CA, "FAIL"),
        (f"{TOKEN}disable-etcd: true", "etcd/member/wal", CA, "FAIL"),
    ],
    ids=["its database", "no token", "an empty directory", "another cluster", "no etcd"],
)
def test_a_stopped_founder_needs_no_server_while_it_has_its_database(
    config, path, authority, level
):
    facts = {"paths": f"/var/lib/rancher/rke2/server/db/{path}"}
    stored = {"token": parse_token(make_long_token(authority))}
    outcome = judge_join("server-2", config, facts=facts, stored_tokens=stored)
    findings = [line for line in outcome.summary if "earlier-data" not in line]
    assert findings == [f"{level} server-url server-2"]
    assert outcome.urls == []


def test_an_unusual_port_warns_only_until_the_cluster_answers_at_it():
    config = JOIN.replace("9345", "443")
    assert judge_join("agent-1", config).summary == []
    outcome = judge_join("agent-1", config, replies={"/cacerts": answer(OTHER_CA)})
    assert outcome.summary == ["WARN server-port agent-1", "FAIL server-ca agent-1"]


def test_an_empty_node_password_fails():
    outcome = judge(describe("server-1", TOKEN, password=PrivateFile("password", b"\n")))
    assert outcome.summary == ["FAIL invalid-file server-1"]


def test_a_cluster_needs_a_node_without_a_taint():
    assert judge_new_cluster({"server-1": TOKEN + TAINT}).summary == ["WARN all-tainted"]
    assert judge_new_cluster({"server-1": TOKEN + TAINT, "agent-1": JOIN}).summary == []


def test_missing_settings_and_an_unknown_release_are_reported_as_not_checked():
    outcome = judge(describe("server-1", None, state=None, version=None))
    assert (outcome.summary, outcome.urls) == ([], [])
    portions = {"the settings and the join for server-1", "the release for server-1"}
    assert portions <= outcome.unchecked.keys()


def build_node(machine_id):
    info = {"machineID": machine_id, "kubeletVersion": "v1.36.3+rke2r1", "bootID": "1"}
    status = {"nodeInfo": info, "conditions": [{"type": "Ready", "status": "True"}]}
    return {"kind": "Node", "metadata": {"name": "agent-1"}, "spec": {}, "status": status}


def build_secret(password):
    key = hashlib.scrypt(password, salt=b"\x01", n=2, r=8, p=1)
    stored = f"$1:01:1:8:1:{base64.b64encode(key).decode().rstrip('=')}"
    data = {"hash": base64.b64encode(stored.encode()).decode()}
    return {"kind": "Secret", "metadata": {"name": "password"}, "data": data}


@pytest.mark.parametrize(
    ("owner", "registered", "is_taken"),
    [
        (None, None, False),
        ("agent-1", b"its own", False),
        ("another machine", None, True),
        ("agent-1", b"a clone's", True),
        (None, b"an old one", True),
    ],
)
def test_the_name_must_not_belong_to_another_machine(owner, registered, is_taken):
    objects = {
        "agent-1": owner and build_node(owner),
        "agent-1.node-password.rke2": registered and build_secret(registered),
    }
    outcome = judge_join("agent-1", JOIN, objects=objects, password=PrivateFile("", b"its own\n"))
    assert outcome.summary == ["FAIL name-taken agent-1"] * is_taken


@pytest.mark.parametrize(
    ("no_proxy", "host", "is_direct"),
    [
        ("", "192.0.2.1", False),
        ("", "10.43.0.1", True),
        ("*", "192.0.2.1", True),
        ("example.com, 192.0.2.0/24", "192.0.2.1", True),
        ("192.0.2.*", "192.0.2.1", False),
        ("0.2.1", "192.0.2.1", False),
        ("192.0.2.1:6443", "192.0.2.1", False),
        ("192.0.2.1:9345", "192.0.2.1", True),
        (".Example.com", "rke2.example.com", True),
        (".example.com", "example.com", False),
        ("example.com", "badexample.com", False),
        ("fd00::/8", "fd00::1", True),
    ],
)
def test_no_proxy_is_read_as_go_reads_it(no_proxy, host, is_direct):
    machine = describe("agent-1", JOIN, environment={"https_proxy": PROXY, "NO_PROXY": no_proxy})
    assert find_proxy(machine, host, 9345) == ("" if is_direct else PROXY)


@pytest.mark.parametrize(
    ("name", "is_allowed", "uses_proxy"),
    [("server-2", "true", False), ("agent-1", "", False), ("agent-1", "true", True)],
)
def test_a_proxy_for_the_nodes_warns_and_its_password_stays_out_of_commands(
    name, is_allowed, uses_proxy
):
    environment = {"HTTPS_PROXY": PROXY, "RKE2_AGENT_HTTP_PROXY_ALLOWED": is_allowed}
    outcome = judge_join(name, JOIN, environment=environment)
    assert outcome.summary == [f"WARN no-proxy {name}"]
    request = next(request for request in outcome.requests if "/cacerts" in repr(request))
    assert request.stdin == (f'proxy = "{PROXY}"\n'.encode() if uses_proxy else None)
    assert "a-proxy-password" not in repr(outcome)


def judge_registry(config="", registries="", replies=None, **changes):
    file = PrivateFile("registries.yaml", registries.encode())
    server = describe("server-1", TOKEN + config, registries=file, **changes)
    return judge(server, replies=NO_ARCHIVE | (replies or {"curl": REFUSED}))


def format_mirror(name):
    return f"mirrors: {{'{name}': {{endpoint: ['https://ada:secret@mirror.example.com:5000']}}}}"


@pytest.mark.parametrize(
    ("config", "registries", "hosts"),
    [
        ("", "", ["index.docker.io"]),
        ("system-default-registry: registry.example.com", "", ["registry.example.com"]),
        ("runtime-image: images.example.com/rke2-runtime:v1.36.3", "", ["images.example.com"]),
        ("", format_mirror("quay.io"), ["index.docker.io"]),
        ("", format_mirror("docker.io"), ["mirror.example.com:5000", "index.docker.io"]),
        (
            "disable-default-registry-endpoint: true",
            format_mirror("*"),
            ["mirror.example.com:5000"],
        ),
    ],
)
def test_only_the_registries_that_rke2_would_try_are_contacted(config, registries, hosts):
    outcome = judge_registry(config, registries)
    assert outcome.summary == ["FAIL registry server-1"]
    assert outcome.urls == [f"https://{host}/v2/" for host in hosts]


def test_a_mirror_with_an_impossible_port_is_reported_and_not_contacted():
    outcome = judge_registry("", format_mirror("docker.io").replace("5000", "99999"))
    assert outcome.urls == ["https://index.docker.io/v2/"]
    assert "the port is not valid" in outcome.findings[0].details[0]


def test_a_mirror_that_answers_is_enough():
    outcome = judge_registry("", format_mirror("docker.io"), {"curl": answer("", 401)})
    assert (outcome.summary, outcome.urls) == ([], ["https://mirror.example.com:5000/v2/"])


@pytest.mark.parametrize(
    ("registry", "service", "fails"),
    [
        (answer(CHALLENGE, 401), answer("", 405), False),
        (answer(CHALLENGE, 401), REFUSED, True),
        (answer("", 403), None, True),
        (answer("", 502), None, True),
    ],
)
def test_the_registry_and_its_token_service_must_answer(registry, service, fails):
    outcome = judge_registry(replies={"/v2/": registry, "auth.example.com/token": service})
    assert outcome.summary == ["FAIL registry server-1"] * fails


def test_a_private_registry_is_asked_with_its_tls_settings_but_without_its_login():
    settings = "{auth: {username: ada, password: a-password}, tls: {ca_file: /etc/ca.pem}}"
    config = "system-default-registry: registry.example.com"
    outcome = judge_registry(config, f"configs: {{registry.example.com: {settings}}}")
    assert "--cacert /etc/ca.pem" in outcome.requests[-1].command
    assert "a-password" not in repr(outcome)


def test_the_registry_only_warns_before_the_installation_and_not_at_all_with_an_archive():
    assert judge_registry(state=None).summary == ["WARN registry server-1"]
    assert judge(describe("server-1", TOKEN)).urls == []


def test_no_registry_is_guessed_if_registries_yaml_is_invalid():
    assert judge_registry("", "mirrors: [").urls == []


def test_a_rebuilt_host_is_not_told_to_take_another_name():
    node = build_node("another machine")
    address = str(describe("agent-1", JOIN).address)
    node["status"]["addresses"] = [{"type": "InternalIP", "address": address}]
    (finding,) = judge_join("agent-1", JOIN, objects={"agent-1": node}).findings
    assert "Keep its name" in finding.hint
    assert "node-name" not in finding.hint
