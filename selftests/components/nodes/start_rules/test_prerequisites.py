"""A node must have the unit, files, user and kernel parameters that its settings need."""

from dataclasses import replace

import pytest

from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.start_rules.named_files import check_named_files
from rke2_acceptance.components.nodes.start_rules.node_password import check_password_not_empty
from rke2_acceptance.components.nodes.start_rules.prerequisites import check_node_prerequisites
from selftests.components.nodes.fake_queries import (
    BINARY,
    ETCD_ONLY,
    UNIT,
    assert_findings,
    build_context,
    parse_startup,
    run,
)
from selftests.components.nodes.stock_hosts import AGENT, DATA_DIR, SERVER

PROTECTED = "protect-kernel-defaults: true"
SYSCTL_FILE = "/etc/sysctl.d/60-cis.conf"
STORED = "vm.overcommit_memory=1\n-kernel/panic = 10 # seconds\nkernel.panic_on_oops=1\nother=1"
COMMANDS = {
    "cat /proc/sys/vm/overcommit_memory": "1",
    "cat /proc/sys/vm/panic_on_oom": "0",
    "cat /proc/sys/kernel/panic": "10",
    "cat /proc/sys/kernel/panic_on_oops": "1",
    "getent passwd etcd": "etcd",
    "getent group etcd": "etcd",
}
TYPED = "apiVersion: v1\nkind: Policy"
DROP_INS = f"{DATA_DIR}/agent/etc/kubelet.conf.d"
REGISTRIES = "/etc/rancher/rke2/registries.yaml"


def check(text="", files=None, commands=None, *, node=SERVER, unit=UNIT, guard=False, **options):
    """Check a hardened node with these settings, further files and other outputs of commands."""
    ctx = build_context(
        files={SYSCTL_FILE: STORED} | (files or {}),
        commands=COMMANDS | (commands or {}),
        settings=parse_startup(text, node, unit),
        is_guarded=guard,
    )
    return check_node_prerequisites(ctx, node, **options)


@pytest.mark.parametrize(
    ("program", "binary", "expected"),
    [
        (BINARY, BINARY, ""),
        ("", "", "FAIL: is missing or masked"),
        (BINARY, "", "FAIL: has neither `server` nor `agent`"),
        ("/start.sh", "", "WARN: through a script"),
        ("/opt/bin/rke2", BINARY, "FAIL: /opt/bin/rke2, which rke2-server.service names"),
    ],
)
def test_the_unit_must_start_rke2(program, binary, expected):
    unit = replace(UNIT, program=program, binary=binary)
    assert_findings(check(files={"/start.sh": ""}, unit=unit), expected)


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/usr/local/nvidia/toolkit/nvidia-container-runtime", ""),
        ("/usr/bin/nvidia-container-runtime", ""),
        ("/usr/bin/crun", "WARN: nvidia-container-runtime, which its `default-runtime` needs"),
    ],
)
def test_the_default_runtime_must_be_installed(path, expected):
    assert_findings(check("default-runtime: nvidia", {path: ""}, node=AGENT), expected)


@pytest.mark.parametrize(
    ("text", "expected"),
    [("", ""), ("datastore-endpoint: https://192.0.2.9:2379", "FAIL: `datastore-cafile` names")],
)
def test_only_an_external_datastore_needs_its_certificate(text, expected):
    assert_findings(check(f"datastore-cafile: /etc/missing.crt\n{text}"), expected)


def test_the_guard_of_a_restore_stops_a_start_unless_it_is_allowed():
    assert_findings(check(guard=True), "FAIL: has the start guard of a restore")
    assert_findings(check(guard=True, allows_guard=True))


@pytest.mark.parametrize(
    ("node", "profile", "missing", "expected"),
    [
        (SERVER, "cis", "", ""),
        (SERVER, "cis", "passwd", "FAIL: && sudo useradd"),
        (SERVER, "etcd", "group", "FAIL: sudo groupadd"),
        (SERVER, "''", "passwd", ""),
        (AGENT, "cis", "passwd", ""),
    ],
)
def test_a_hardened_server_needs_the_account_of_etcd(node, profile, missing, expected):
    commands = {f"getent {missing} etcd": 2}
    assert_findings(check(f"profile: {profile}", commands=commands, node=node), expected)


def test_an_account_that_cannot_be_looked_up_is_inconclusive():
    with pytest.raises(InconclusiveError):
        run(check("profile: etcd", commands={"getent passwd etcd": 1}))


@pytest.mark.parametrize(
    ("text", "is_protected"), [("profile: cis", True), (PROTECTED, True), ("profile: etcd", False)]
)
def test_only_protected_kernel_parameters_must_be_right(text, is_protected):
    steps = check(text, {SYSCTL_FILE: ""}, {"cat /proc/sys/kernel/panic": "0"})
    assert_findings(steps, "FAIL: kernel.panic is 0" if is_protected else "")


@pytest.mark.parametrize(
    ("path", "text", "expected"),
    [
        ("/etc/sysctl.d/10-early.conf", "kernel.panic=0", ""),
        ("/etc/sysctl.d/90-late.conf", "kernel.panic=", ""),
        ("/etc/sysctl.d/90-late.conf", "kernel.panic=0", "90-late.conf sets kernel.panic to 0"),
        ("/etc/sysctl.conf", "vm.panic_on_oom=1", "/etc/sysctl.conf sets vm.panic_on_oom to 1"),
        (SYSCTL_FILE, "kernel.panic=10", "sets vm.overcommit_memory, kernel.panic_on_oops, so"),
    ],
)
@pytest.mark.parametrize(("will_reboot", "level"), [(True, "FAIL"), (False, "WARN")])
def test_the_stored_kernel_parameters_stop_only_a_reboot(
    *, path, text, expected, will_reboot, level
):
    steps = check(PROTECTED, {path: text}, will_reboot=will_reboot)
    assert_findings(steps, expected and f"{level}: {expected}")


@pytest.mark.parametrize(
    ("text", "files", "expected"),
    [
        ("resolv-conf: /a", {"/a": "a: ["}, ""),
        ("resolv-conf: /a", {}, "FAIL: /a, which `resolv-conf` names, does not exist"),
        ("resolv-conf: a b", {}, "UNKNOWN: other than a plain, absolute path"),
        (f"kubelet-arg: client-ca-file={DATA_DIR}/agent/client-ca.crt", {}, ""),
        (f"kubelet-arg: client-ca-file={DATA_DIR}/agent/my-ca.crt", {}, "FAIL: does not exist"),
        (f"kube-apiserver-arg: etcd-ca-file={DATA_DIR}/server/tls/etcd/server-ca.crt", {}, ""),
        ("audit-policy-file: /etc/rancher/rke2/audit-policy.yaml", {}, "FAIL: logs nothing"),
        ("audit-policy-file: /a", {"/a": TYPED}, ""),
        ("audit-policy-file: /a", {}, "FAIL: a policy that logs nothing"),
        ("audit-policy-file: /a", {"/a": "kind: Policy"}, "FAIL: lacks `apiVersion` or `kind`"),
        ("audit-policy-file: /a", {"/a": "apiVersion: v1"}, "FAIL: lacks `apiVersion` or `kind`"),
        ("kubelet-arg: kubeconfig=/a", {"/a": "a: b"}, ""),
        ("kubelet-arg: kubeconfig=/a", {"/a": "a: ["}, "FAIL: /a"),
        ("kubelet-arg: root-dir=/a", {}, ""),
        ("kube-scheduler-arg: config=/a", {}, "FAIL: which `kube-scheduler-arg` names"),
        ("", {f"{DROP_INS}/50-own.conf": "a: b"}, "FAIL: lacks `apiVersion` or `kind`"),
        ("", {f"{DROP_INS}/00-rke2-defaults.conf": "a: b"}, ""),
        ("data-dir: /data", {f"{DROP_INS}/50-own.conf": "a: b"}, ""),
        ("private-registry: /a", {"/a": ""}, ""),
        ("private-registry: /a", {}, "WARN: it will use no mirror"),
        ("", {REGISTRIES: "configs: {a: {tls: {ca_file: /ca}}}"}, "FAIL: /ca, which"),
    ],
)
def test_a_file_that_a_setting_names_must_be_usable(text, files, expected):
    assert_findings(check(text, files), expected)


def test_a_server_that_only_runs_etcd_needs_no_file_of_the_control_plane():
    assert_findings(check("audit-policy-file: /a\nkube-scheduler-arg: config=/b", node=ETCD_ONLY))


@pytest.mark.parametrize(("text", "expected"), [(None, "FAIL: which `config` names"), ("", "")])
def test_a_named_configuration_file_is_needed_only_without_drop_ins(text, expected):
    assert_findings(check(text, unit=replace(UNIT, flags={"config": ("/a.yaml",)})), expected)


@pytest.mark.parametrize(
    ("mount", "host_path"),
    [("/host:/pod/:ro", "/host/a"), ("/host:/po", "/pod/a"), ("/host", "/pod/a")],
)
def test_a_path_in_a_static_pod_is_followed_through_its_mount(mount, host_path):
    text = f"kube-scheduler-arg: config=/pod/a\nkube-scheduler-extra-mount: '{mount}'"
    assert_findings(check(text), f"FAIL: {host_path}, which")
    assert_findings(check(text, {host_path: TYPED}))


@pytest.mark.parametrize(
    ("further_repair", "effect"),
    [("", Effect.HARMLESS), (", and delete the Secret", Effect.CHANGES_ETCD)],
)
def test_the_repair_of_an_empty_password_declares_a_change_of_etcd(further_repair, effect):
    (finding,) = check_password_not_empty(PrivateFile("/password"), further_repair)
    assert finding.hint.effects == {effect}


@pytest.mark.parametrize(
    ("files", "expected"), [({}, "FAIL: token-file"), ({"/etc/token": "a token"}, "")]
)
def test_a_first_server_needs_its_token_file(files, expected):
    startup = parse_startup("token-file: /etc/token", SERVER, UNIT)
    ctx = build_context(files=files, settings=startup)
    assert_findings(check_named_files(ctx, SERVER, startup, is_first_start=True), expected)
