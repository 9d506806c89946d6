"""A node that would not start again is stopped at the right gate, and a healthy one is not."""

import json

import pytest

from rke2_acceptance.lab.model.provision import get_join_secret
from rke2_acceptance.operations.roll_checks.disruption import (
    check_configuration,
    check_prerequisites,
    check_rejoin,
)
from rke2_acceptance.operations.roll_checks.startup.target_settings import check_target_settings
from rke2_acceptance.procedures.rolls.events import RollKind
from selftests.operations.health.harness import ROOT, delete, fault, merge, reply
from selftests.operations.rolls.harness import serve_roll

NAMES = ("configuration", "rejoin", "prerequisites", "target-settings")
SERVERS = ("server-1", "server-2", "server-3")
CONFIG = "/etc/rancher/rke2/config.yaml"
JOIN = "server: https://k8s.example.com:9345\n"
EXAMPLES = sorted(path.stem for path in (ROOT / "inventories/examples").glob("*.yaml"))
NEXT_MINOR = "v1.37.1+rke2r1"


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab"), "load-balancer") as lab:
        yield lab


@pytest.fixture
def lab(shared_lab):
    shared_lab.reset()
    shared_lab.create_roll()
    return shared_lab


def file(path, text="", node="server-2"):
    """Return a change that writes a file. `SECRET` stands for the cluster's password."""

    def write(world):
        content = text.replace("SECRET", get_join_secret(world)).encode()
        world.hosts[node].files.add_file(path, content)

    return write


def remove(path, node="server-2"):
    return lambda world: world.hosts[node].files.remove(path)


def drop_in(text, node="server-2"):
    return file(f"{CONFIG}.d/50-local.yaml", text, node)


def everywhere(text):
    return [drop_in(text, node) for node in SERVERS]


def flags(text, node="server-2"):
    unit = f"[Service]\nExecStart=\nExecStart=/usr/local/bin/rke2 server {text}\n"
    return file("/etc/systemd/system/rke2-server.service.d/local.conf", unit, node)


def without(key, node="server-2"):
    return fault("config-line", node=node, key=key)


def started_with(*arguments, node="server-2"):
    words = ["server", "--server", "https://k8s.example.com:9345", *arguments]
    return merge(
        "Node", {"metadata": {"annotations": {"rke2.io/node-args": json.dumps(words)}}}, name=node
    )


def kubelet(version, node="server-2"):
    return merge("Node", {"status": {"nodeInfo": {"kubeletVersion": version}}}, name=node)


def second_interface(metric):
    """Return changes that add a default route through another interface. The first has 100."""
    addresses = {"eth0": "192.0.2.12", "eth1": "198.51.100.12"}
    links = [{"ifname": name, "addr_info": [{"local": ip}]} for name, ip in addresses.items()]
    metrics = {"eth0": 100, "eth1": metric}
    routes = [{"dst": "default", "dev": name, "metric": value} for name, value in metrics.items()]
    return [
        reply("server-2", "^ip -j addr", json.dumps(links)),
        reply("server-2", "^ip -j -4 route", json.dumps(routes)),
    ]


def databases(endpoint):
    """Return changes that give all servers a database, and server-2 this endpoint."""
    return [
        *everywhere("datastore-endpoint: postgres://u:p@db/k"),
        drop_in(f"datastore-endpoint: {endpoint}"),
        started_with("--datastore-endpoint", "********"),
    ]


def run_next(lab, node="server-2", **options):
    return lab.run_step("next", node, gates=[f"next.{name}" for name in NAMES], **options)


CGROUP_V1 = [remove("/sys/fs/cgroup/cgroup.controllers"), kubelet("v1.34.9+rke2r1")]
REGISTRIES = "/etc/rancher/rke2/registries.yaml"
DATA = "/var/lib/rancher/rke2"
KUBELET_DROP_IN = f"{DATA}/agent/etc/kubelet.conf.d/1.conf"
KUBELET_TYPE = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
PASSWORD_FILE = "/etc/rancher/node/password"
RENAMED = reply("server-2", "^uname -n", "server-2.corp.example.com\n")
CIS_SYSCTLS = "vm.overcommit_memory=1\nkernel.panic=10\nkernel.panic_on_oops=1\n"
BROKEN = {
    "noexec": ([fault("mount-on-host", host="server-2")], "prerequisites", "mounted with noexec"),
    "misspelled flag": ([flags("--tls-sans a")], "configuration", "use --tls-san"),
    "misspelled subcommand": (
        [flags("\nExecStart=\nExecStart=/usr/local/bin/rke2 sever")],
        "prerequisites",
        "neither `server` nor `agent`",
    ),
    "role label": (
        [drop_in("node-label: a=b,node-role.kubernetes.io/db=")],
        "configuration",
        "reserved label",
    ),
    "reserved label as an argument": (
        [drop_in("kubelet-arg: --node-labels=kubernetes.io/role=db")],
        "configuration",
        "reserved label",
    ),
    "label as a mapping": ([drop_in("node-label:\n- tier: db")], "configuration", "KEY=VALUE"),
    "argument as a mapping": ([drop_in("kubelet-arg:\n- v: 2")], "configuration", "NAME=VALUE"),
    "taint without an effect": ([drop_in("node-taint: [a=b]")], "configuration", "EFFECT"),
    "unknown effect": ([drop_in("node-taint: ['a=b:noschedule']")], "configuration", "EFFECT"),
    "cloud provider and external address": (
        [
            drop_in("node-external-ip: 192.0.2.99"),
            file("/etc/default/rke2-server", "RKE2_CLOUD_PROVIDER_NAME=external\n"),
        ],
        "configuration",
        "with a cloud provider",
    ),
    "multus alone": (everywhere("cni: multus"), "configuration", "multus and then one"),
    "multus last": (everywhere("cni: [canal, multus]"), "configuration", "multus and then one"),
    "host name": ([RENAMED], "configuration", "`node-name: server-2`"),
    "address of the default route": (
        second_interface(metric=50),
        "configuration",
        "another address",
    ),
    "datastore": (
        everywhere("datastore-endpoint: postgres://u:not-the-right-one@db/k"),
        "configuration",
        "without the cluster's data",
    ),
    "another database": (databases("postgres://u:p@db/other"), "configuration", "another host"),
    "empty node password without a Secret": (
        [
            file(PASSWORD_FILE, "\n"),
            delete("Secret", namespace="kube-system", name="server-2.node-password.rke2"),
        ],
        "rejoin",
        "remove the empty file",
    ),
    "retention in days": (
        [drop_in("etcd-snapshot-retention: 7d")],
        "configuration",
        "whole number",
    ),
    "address with a prefix": (
        [drop_in("node-ip: 192.0.2.12/24")],
        "configuration",
        "prefix length",
    ),
    "range with a space": (
        [drop_in("service-cidr: 10.43.0.0/16, fd00:43::/112")],
        "configuration",
        "without spaces",
    ),
    "invalid admission file": (
        [drop_in("pod-security-admission-config-file: /etc/a"), file("/etc/a", "a: b\nc: [d\n")],
        "prerequisites",
        "/etc/a is not valid YAML at line 2",
    ),
    "invalid kubelet drop-in": ([file(KUBELET_DROP_IN, "a: b\n c: d")], "prerequisites", "line 2"),
    "kubelet drop-in without a kind": ([file(KUBELET_DROP_IN, "a: b")], "prerequisites", "`kind`"),
    "pod range": ([drop_in("cluster-cidr: 10.99.0.0/16")], "configuration", "50-local.yaml"),
    "service range": ([drop_in("service-cidr: 10.9.0.0/16")], "configuration", "10.43.0.0/16"),
    "range on all servers": (everywhere("cluster-cidr: 10.9.0.0/16"), "configuration", "10.42."),
    "range as a flag": ([flags("--cluster-cidr=10.9.0.0/16")], "configuration", "ExecStart"),
    "CNI as a variable": (
        [file("/etc/default/rke2-server", 'RKE2_CNI="calico"\n')],
        "configuration",
        "the environment of rke2-server",
    ),
    "DNS address": ([drop_in("cluster-dns: 10.43.0.11")], "configuration", "10.43.0.10"),
    "domain": ([drop_in("cluster-domain: corp.local")], "configuration", "cluster.local"),
    "one egress mode": ([drop_in("egress-selector-mode: pod")], "configuration", "every server"),
    "already differs": (
        [drop_in("cni: calico"), started_with("--cni", "calico")],
        "configuration",
        "canal",
    ),
    "unknown profile": ([drop_in("profile: strict")], "configuration", "cis, etcd"),
    "not a Boolean": ([drop_in("selinux: enforcing")], "configuration", "neither true nor false"),
    "reset left over": ([drop_in("cluster-reset: true")], "configuration", "to start"),
    "data directory": ([drop_in("data-dir: /data/rke2")], "configuration", "without its cert"),
    "node name": ([drop_in("node-name: other")], "configuration", "another node"),
    "node address": ([drop_in("node-ip: 192.0.2.99")], "configuration", "etcd would not"),
    "role": ([drop_in("disable-etcd: true")], "configuration", "another role"),
    "API port": ([drop_in("server: https://k8s.example.com:6443")], "configuration", ":9345"),
    "names replaced": ([drop_in("tls-san: [old.example.com]")], "configuration", "k8s.example.com"),
    "wrong token": ([drop_in("token: not-the-right-one")], "rejoin", "not the cluster's"),
    "wrong token as a flag": ([flags("--token not-the-right-one")], "rejoin", "not the cluster's"),
    "no token": ([without("token"), remove(f"{DATA}/server/token")], "rejoin", "no token"),
    "no token file": ([drop_in("token-file: /etc/token")], "rejoin", "/etc/token"),
    "one agent token": ([drop_in("agent-token: not-the-right-one")], "rejoin", "agent-token"),
    "agent token everywhere": (everywhere("agent-token: for-agents"), "rejoin", "datastore"),
    "audit policy": ([drop_in("audit-policy-file: /etc/a.yaml")], "prerequisites", "logs nothing"),
    "admission file": (
        [drop_in("kube-apiserver-arg: [--admission-control-config-file=/etc/a.yaml]")],
        "prerequisites",
        "/etc/a.yaml",
    ),
    "registry's CA": (
        [file(REGISTRIES, 'configs:\n  "r:5000":\n    tls:\n      ca_file: "/etc/r.crt"\n')],
        "prerequisites",
        "/etc/r.crt",
    ),
    "invalid registries": ([file(REGISTRIES, "a: b\n c: d\n")], "prerequisites", "line 2"),
    "old profile": (
        [drop_in("profile: cis-1.23"), started_with("--profile", "cis-1.23")],
        "target-settings",
        "set it to `cis`",
    ),
    "no binary": ([remove("/usr/local/bin/rke2")], "prerequisites", "/usr/local/bin/rke2"),
    "no etcd user": ([drop_in("profile: etcd")], "prerequisites", "useradd"),
    "kernel parameter": (
        [drop_in("protect-kernel-defaults: true"), file("/proc/sys/kernel/panic", "0\n")],
        "prerequisites",
        "kernel.panic is `0`",
    ),
    "ingress-nginx": (
        [drop_in("ingress-controller: [ingress-nginx]")],
        "target-settings",
        "traefik",
    ),
    "ingress-nginx as a variable": (
        [file("/etc/sysconfig/rke2-server", "RKE2_INGRESS_CONTROLLER=ingress-nginx\n")],
        "target-settings",
        "traefik",
    ),
    "removed flag": (
        [drop_in("kubelet-arg+: [pod-infra-container-image=pause]")],
        "target-settings",
        "from v1.35 on",
    ),
    "cgroup v1": (CGROUP_V1, "target-settings", "cgroup v1"),
}
HEALTHY = {
    # A real server starts with either, so they only warn.
    "another node password": [file(PASSWORD_FILE, "not-the-right-one\n")],
    "no node password": [remove(PASSWORD_FILE)],
    "allowed labels": [
        drop_in("node-label: [node.kubernetes.io/a=, topology.kubernetes.io/zone=a, x-k8s.io/b=c]")
    ],
    "taints": [drop_in("node-taint: ['node-role.kubernetes.io/etcd:NoExecute', 'a=b:NoSchedule']")],
    "arguments": [
        drop_in("kubelet-arg: ['--eviction-hard=a<1,b<2', 'feature-gates+=A=true', v=2]")
    ],
    "renamed host with a node name": [RENAMED, drop_in("node-name: server-2")],
    "host name in capitals": [reply("server-2", "^uname -n", "SERVER-2\n")],
    "fallback route": second_interface(metric=200),
    "another database password": databases("postgres://u:new@db/k?sslmode=require"),
    "cloud configuration in INI": [
        drop_in("cloud-provider-name: external\ncloud-provider-config: /etc/c"),
        file("/etc/c", "[Global]\na = b\n"),
    ],
    "defaults spelled out": [
        drop_in("cluster-cidr: [10.42.0.0/16]\ncluster-dns: 10.43.0.10\ncni: [canal]\n"),
        flags("--disable-cloud-controller=false --node-name server-2"),
    ],
    "appended names": [drop_in("tls-san+:\n  - other.example.com\n")],
    "wildcard name": [drop_in('tls-san: "*.example.com"')],
    "overridden": [
        fault("config-line", node="server-2", key="cni", text="cni: calico"),
        drop_in("cni: canal"),
    ],
    "file that RKE2 ignores": [file(f"{CONFIG}.d/50-local.yaml.bak", "cni: calico\n\t:")],
    "BOM and CRLF": [drop_in('\ufeff# local\r\ntoken: "SECRET"\r\ncni: canal\r\n')],
    "JSON": [drop_in('{\n  "cni": "canal",\n  "token": "SECRET"\n}')],
    "token as a variable": [
        without("token"),
        file("/etc/default/rke2-server", "RKE2_TOKEN=SECRET\n"),
    ],
    "token as a flag": [drop_in("token: overridden"), flags("\\\n  --token=SECRET")],
    "token file": [without("token"), drop_in("token-file: /etc/t"), file("/etc/t", "SECRET\r\n")],
    "generated token": [without("token"), without("server")],
    "change on all servers": everywhere("embedded-registry: true\ncni: multus,canal"),
    "migration": [drop_in("ingress-controller: [traefik, ingress-nginx]")],
    "mounted file": [
        drop_in("kube-apiserver-arg: oidc-ca-file=/in/ca\nkube-apiserver-extra-mount: /out:/in:ro"),
        file("/out/ca"),
    ],
    "commented CA": [file(REGISTRIES, "configs: {}\n# ca_file: /etc/old.crt\n")],
    "cgroup v1 by flag": [*CGROUP_V1, drop_in("kubelet-arg: [fail-cgroupv1=false]")],
    "cgroup v1 by file": [
        *CGROUP_V1,
        file(KUBELET_DROP_IN, f"{KUBELET_TYPE}failCgroupV1: false\n"),
    ],
}


@pytest.mark.thorough
@pytest.mark.parametrize("case", BROKEN)
def test_a_server_that_would_not_start_is_stopped(lab, case):
    changes, gate, phrase = BROKEN[case]
    lab.create_roll(target=NEXT_MINOR)
    lab.apply(*changes)
    result = run_next(lab)
    assert {key: word for key, word in result.verdicts.items() if word != "PASS"} == {
        f"next.{gate}": "FAIL"
    }, result.failures
    assert phrase in result.failures[f"next.{gate}"]
    assert "not-the-right-one" not in result.failures[f"next.{gate}"]


@pytest.mark.thorough
@pytest.mark.parametrize("case", HEALTHY)
def test_a_healthy_server_may_go(lab, case):
    lab.create_roll(target=NEXT_MINOR)
    lab.apply(*HEALTHY[case])
    assert not run_next(lab).failures


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("text", "gate"),
    [
        (
            f"{JOIN}token: SECRET\ncluster-cidr: 10.9.0.0/16\ningress-controller: ingress-nginx",
            None,
        ),
        (f"{JOIN}token: for-the-agents", None),
        (f"{JOIN}token: abcdef.0123456789abcdef", None),
        (f"{JOIN}token: wrong", None),
        (f"{JOIN}token: K10{'0' * 64}::server:SECRET", "rejoin"),
        (JOIN, "rejoin"),
        (f"{JOIN}token: SECRET\nnode-ip: 192.0.2.99", "configuration"),
        ("token: SECRET", "configuration"),
    ],
)
def test_what_an_agent_needs(lab, text, gate):
    lab.create_roll(target=NEXT_MINOR)
    stored = "/var/lib/rancher/rke2/server/agent-token"
    lab.apply(*(file(stored, "K10aa::node:for-the-agents\n", server) for server in SERVERS))
    lab.apply(file(CONFIG, text, "agent-1"))
    assert list(run_next(lab, "agent-1").failures) == ([f"next.{gate}"] if gate else [])


@pytest.mark.thorough
def test_a_syntax_error_is_shown_only_by_file_and_line(lab):
    lab.apply(drop_in('debug: true\netcd-s3-secret-key: "hunter2hunter2\ncni: canal\n'))
    lab.create_roll(RollKind.REBOOT)
    result = lab.run_step("before", gates=[f"before.{name}" for name in NAMES])
    assert result.verdicts["before.configuration"] == "FAIL"
    assert "PASS" not in result.verdicts.values()
    assert "50-local.yaml is not valid YAML at line 2" in result.failures["before.configuration"]
    assert "hunter2" not in str(result.failures)


@pytest.mark.thorough
def test_a_file_that_cannot_be_checked_is_accepted_only_by_its_nodes_name(lab):
    lab.apply(drop_in("#" * 300_000))
    for name, verdict in ("before.rejoin", "UNKNOWN"), ("before.rejoin=server-2", "PASS"):
        lab.create_roll(accepted={name: "it was read by hand"})
        assert run_next(lab).verdicts["next.rejoin"] == verdict


@pytest.mark.thorough
def test_pending_changes_are_shown_without_the_values_of_arguments(lab):
    lab.apply(*everywhere("kube-apiserver-arg: [x=hunter2]\ndisable: [rke2-traefik]\nunknown: 1\n"))
    context = lab.build_context("before.configuration")
    assert not context.evaluate(check_configuration)
    (warning,) = context.facts["remarks"]
    assert warning == (
        "server-1, server-2, server-3: a restart will change `disable` from nothing to "
        "`rke2-traefik`; `kube-apiserver-arg`"
    )


@pytest.mark.parametrize(("target", "stops"), [(NEXT_MINOR, False), ("v1.37.2+rke2r1", True)])
def test_critical_settings_are_compared_as_the_target_reads_them(lab, target, stops):
    lab.create_roll(target=target)
    lab.apply(drop_in("cloud-provider-name: external"))
    findings = lab.build_context("before.configuration").evaluate(check_configuration)
    assert ("disable-cloud-controller" in str(findings)) == stops


def test_a_server_url_that_does_not_answer_only_warns(lab):
    lab.apply(drop_in("server: https://192.0.2.99:9345"))
    context = lab.build_context("next.configuration", "server-2")
    assert not context.evaluate(check_configuration)
    assert "port 9345 of 192.0.2.99, could not be reached" in context.facts["remarks"][0]


@pytest.mark.thorough
def test_protected_kernel_parameters_must_survive_a_reboot(lab):
    lab.apply(drop_in("protect-kernel-defaults: true"))
    assert not run_next(lab).failures
    lab.create_roll(RollKind.REBOOT)
    assert "after a reboot" in run_next(lab).failures["next.prerequisites"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("path", "text", "stops"),
    [
        ("/etc/sysctl.d/99-db.conf", "vm.overcommit_memory = 2\r\n", True),
        ("/usr/lib/sysctl.d/70-vendor.conf", "-vm/panic_on_oom=1", True),
        ("/etc/sysctl.conf", "kernel.panic=0", True),
        ("/etc/sysctl.d/60-rke2-cis.conf", "kernel.panic=10", True),
        ("/etc/sysctl.d/10-earlier.conf", "kernel.panic=0", False),
        ("/usr/lib/sysctl.d/60-rke2-cis.conf", "vm.panic_on_oom=1", False),
        ("/etc/sysctl.d/99-db.conf.bak", "kernel.panic=0", False),
        ("/etc/sysctl.d/99-db.conf", "# kernel.panic=0", False),
        ("/etc/hostname", "# renamed\nother\n", True),
        ("/etc/hostname", "localhost.localdomain\n", False),
    ],
)
def test_what_is_stored_for_the_next_boot_stops_only_a_reboot(lab, path, text, stops):
    lab.apply(drop_in("protect-kernel-defaults: true"))
    lab.apply(file("/etc/sysctl.d/60-rke2-cis.conf", CIS_SYSCTLS), file(path, text))
    assert not run_next(lab).failures
    lab.create_roll(RollKind.REBOOT)
    failures = "".join(run_next(lab).failures.values())
    assert "after a reboot" in failures if stops else not failures
    assert "--system" not in failures


@pytest.mark.parametrize(
    ("change", "check", "phrase"),
    [
        (without("token"), check_rejoin, "has `server` but no `token`"),
        (drop_in("tls-sans: [a]"), check_configuration, "did you mean `tls-san`?"),
        (drop_in("<<: {debug: true}"), check_configuration, "ignores the settings that `<<`"),
    ],
)
def test_what_does_not_stop_the_start_only_warns(lab, change, check, phrase):
    lab.apply(change)
    context = lab.build_context("next.configuration", "server-2")
    assert not context.evaluate(check)
    (warning,) = context.facts["remarks"]
    assert phrase in warning


def test_an_air_gapped_node_is_told_about_the_archive_of_ingress_nginx(lab):
    def is_warned(change):
        lab.apply(change)
        context = lab.build_context("next.target-settings", "server-2")
        assert not context.evaluate(check_target_settings)
        return "rke2-images-ingress-nginx" in str(context.facts)

    images = f"{DATA}/agent/images"
    assert not is_warned(file(f"{images}/rke2-images.linux-amd64.tar.zst"))
    name = "rke2-ingress-nginx-controller"
    assert is_warned(merge("DaemonSet", {"spec": {}}, name=name, namespace="kube-system"))
    assert not is_warned(file(f"{images}/rke2-images-ingress-nginx.linux-amd64.tar.zst"))


def test_a_rebuilt_server_must_have_the_clusters_cni(lab):
    lab.create_roll(RollKind.REPLACE, nodes=["server-2"])
    gates = ["next.join-settings"]
    assert lab.run_step("next", "server-2", gates=gates).verdicts == {gates[0]: "PASS"}
    lab.apply(drop_in("cni: calico"))
    assert "runs with `canal`" in lab.run_step("next", "server-2", gates=gates).failures[gates[0]]


@pytest.mark.thorough
def test_a_certificate_without_the_endpoints_name_fails_the_node(lab):
    def run():
        return lab.run_step("node", "server-3", gates=["node.endpoint"])

    assert run().verdicts == {"node.endpoint": "PASS"}
    lab.apply(fault("api-certificate-names", node="server-3", names=["127.0.0.1", "192.0.2.13"]))
    assert "not valid for k8s.example.com" in run().failures["node.endpoint"]


@pytest.mark.thorough
@pytest.mark.parametrize("example", [None, *EXAMPLES])
def test_the_example_clusters_pass_without_a_warning(tmp_path, example):
    with serve_roll(tmp_path, example) as lab:
        lab.create_roll(target=NEXT_MINOR)
        context = lab.build_context("before.configuration")
        checks = (check_configuration, check_rejoin, check_prerequisites, check_target_settings)
        assert not context.evaluate(*checks)
        assert not context.facts
