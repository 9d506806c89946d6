"""The health checks for certificates, snapshots, etcd and the nodes' operating system."""

import re
import subprocess
import time
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.lab.replies import CannedReply
from rke2_acceptance.operations.diagnosis.causes import ETCD_NOSPACE_CAUSE, ETCD_QUORUM_CAUSE
from selftests.operations.health.harness import fault, merge, reply, timestamp
from selftests.operations.health.node_changes import (
    BASTION,
    DAY,
    SERVER,
    WORKER,
    configure,
    df,
    etcd_status,
    metrics,
    node_args,
    write,
)

pytestmark = pytest.mark.thorough


CHECKS = [f"H{number}" for number in (*range(1, 14), 15, 24, 29, 40, 41, 42)]
DATA = "/var/lib/rancher/rke2"
TOKEN = "etcd.rke2.cattle.io/snapshot-token-hash"
STORAGE = "etcd.rke2.cattle.io/snapshot-storage-node"


def snapshot(patch, node=SERVER):
    return merge("ETCDSnapshotFile", patch, labels={STORAGE: node})


def aged(hours):
    return snapshot({"status": {"creationTime": timestamp(hours=hours)}})


def token(value, node):
    return snapshot({"metadata": {"annotations": {TOKEN: value}}}, node)


def extra_snapshot(hours, storage=SERVER, token_hash="", **status):
    metadata = {"labels": {STORAGE: storage}, "annotations": {TOKEN: token_hash}}
    directory = "s3://bucket" if storage == "s3" else f"file://{DATA}/server/db/snapshots"
    spec = {"nodeName": SERVER, "location": f"{directory}/other"}
    status = {"size": "5Mi", "readyToUse": True, "creationTime": timestamp(hours=hours)} | status
    return merge(
        "ETCDSnapshotFile", {"metadata": metadata, "spec": spec, "status": status}, name="a"
    )


def copy(size=651_296, taken=1, written=0, extension=""):
    """Return a change that lists a snapshot's copy, whose ages are in hours when it is applied."""

    def change(world):
        taken_at = f"{time.time() - 3600 * taken:.0f}"
        written_at = f"{time.time() - 3600 * written:.0f}"
        line = f"regular file {size} {written_at} /copies/etcd-snapshot-a-{taken_at}{extension}\n"
        listing = CannedReply(re.compile("rke2-snapshots"), host=BASTION, stdout=line.encode())
        world.replies.insert(0, listing)

    return change


def mount(target, options="rw"):
    return lambda world: world.hosts[SERVER].mounts.append(f"/dev/sdb1 {target} ext4 {options} 0 0")


def unit_file(state):
    def change(world):
        units = world.hosts[SERVER].units
        units["rke2-server.service"] = replace(units["rke2-server.service"], file_state=state)

    return change


def chain(*days, file="request-header-ca"):
    key, name, now = (
        Ed25519PrivateKey.generate(),
        x509.Name.from_rfc4514_string("CN=ca"),
        datetime.now(UTC),
    )
    pems = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now - DAY, now + count * DAY)
        .sign(key, None)
        .public_bytes(Encoding.PEM)
        for count in days
    )
    return write(f"{DATA}/server/tls/{file}.crt", b"".join(pems).decode())


def use_secretbox(world):
    for host in world.control_planes:
        host.encryption = replace(host.encryption, kind="XSalsa20-POLY1305", key="secretboxkey")


# A node's files count only if its Node does not say what RKE2 was started with.
NO_NODE_ARGS = merge(
    "Node",
    {"metadata": {"annotations": {"rke2.io/node-args": None}}},
    labels={"node-role.kubernetes.io/etcd": "true"},
)
DAILY = configure('etcd-snapshot-schedule-cron: "0 3 * * *"')
SECRETBOX = [configure("secrets-encryption-provider: secretbox\n", f"rke-cp0{n}") for n in "123"]
STARTED_WITH_SECRETBOX = [
    node_args("--secrets-encryption-provider", "secretbox", node=f"rke-cp0{n}") for n in "123"
]
USES_S3 = node_args("--etcd-s3", "true")
EXPIRED = "notAfter=Jan  1 00:00:00 2020 GMT\n"
CASES = {
    "renewable certificate": ("H1.expiry", "WARN", fault("certificates-end", days=100)),
    "certificate on an old release": (
        "H1.expiry",
        "FAIL",
        reply(SERVER, "certificate check", stderr="flag provided but not defined: -output", rc=1),
        chain(3000, 10, file="serving-kube-apiserver"),
    ),
    "expired supervisor": ("H2.expiry", "FAIL", reply(SERVER, "s_client", EXPIRED)),
    "root of a chain": ("H3.expiry", "FAIL", chain(3000, 100)),
    "long-lived chain": ("H3", None, chain(3000, 400)),
    "damaged CA file": ("H3.unknown", "UNKNOWN", write(f"{DATA}/server/tls/client-ca.crt", "x")),
    "late snapshot": ("H5.overdue", "FAIL", aged(14)),
    "daily schedule": ("H5", None, aged(20), DAILY, NO_NODE_ARGS),
    "daily schedule before the restart": ("H5.overdue", "FAIL", aged(20), DAILY),
    "hourly schedule": (
        "H5.overdue",
        "FAIL",
        aged(3),
        node_args("--etcd-snapshot-schedule-cron", "0 * * * *"),
    ),
    "commented schedule": (
        "H5.overdue",
        "FAIL",
        aged(20),
        configure("# etcd-snapshot-schedule-cron: '@daily'"),
        NO_NODE_ARGS,
    ),
    "no schedule": (
        "H5.disabled",
        "WARN",
        aged(99),
        configure("etcd-disable-snapshots: true"),
        NO_NODE_ARGS,
    ),
    "started without a schedule": (
        "H5.disabled",
        "WARN",
        aged(99),
        node_args("--etcd-disable-snapshots", "true"),
    ),
    "empty snapshot": ("H5.failed", "FAIL", snapshot({"status": {"size": "0"}})),
    "size as a number": ("H5", None, snapshot({"status": {"size": 651296}})),
    "unreadable size": ("H5.unknown", "UNKNOWN", snapshot({"status": {"size": "large"}})),
    "failure without a reason": (
        "H5.failed",
        "FAIL",
        snapshot({"status": {"error": {"time": "2026-01-01T00:00:00Z"}}}),
    ),
    "hash after an incomplete page": (
        "H5.corrupt",
        "FAIL",
        reply(SERVER, "ionice", f"regular file 100 1\n{'0' * 64}  -\n{' 00' * 32}\n"),
    ),
    "older file gone": ("H5.older", "WARN", extra_snapshot(30)),
    "newest file gone": ("H5.missing", "FAIL", extra_snapshot(0)),
    "damaged file": (
        "H5.corrupt",
        "FAIL",
        extra_snapshot(0),
        write(f"{DATA}/server/db/snapshots/other", "x" * 544),
    ),
    "nightly copy": ("H6", None, copy(taken=34, written=23)),
    "old copy": ("H6.no-copy", "FAIL", copy(taken=30, written=30)),
    "old snapshot copied again": ("H6.no-copy", "FAIL", copy(taken=300)),
    "truncated copy": ("H6.no-copy", "FAIL", copy(size=65_536)),
    "partial copy": ("H6.no-copy", "FAIL", copy(extension=".part")),
    "copy in S3": ("H6", None, copy(taken=300), extra_snapshot(1, "s3"), USES_S3),
    "another cluster's copy in S3": (
        "H6.no-copy",
        "FAIL",
        copy(taken=300),
        extra_snapshot(1, "s3", token_hash="theirs"),
        USES_S3,
    ),
    "failed upload": (
        "H6.upload",
        "FAIL",
        extra_snapshot(0, "s3", error={"message": "denied"}),
        USES_S3,
    ),
    "earlier token": ("H6.token", "WARN", extra_snapshot(30, token_hash="old")),
    "different tokens": ("H6.token", "FAIL", token("old", SERVER)),
    "read-only root": ("H11.read-only", "FAIL", mount("/", "ro,relatime")),
    "read-only etcd": ("H11.read-only", "FAIL", mount(f"{DATA}/server/db", "rw,emergency_ro")),
    "read-only other mount": ("H11.read-only", "FAIL", mount("/var/lib/rancher/extra", "ro")),
    "read-only snapshots": (
        "H11.read-only",
        "FAIL",
        mount("/backup", "ro"),
        configure("etcd-snapshot-dir: /backup"),
    ),
    "unrelated mount": (
        "H11",
        None,
        mount("/snap/core", "ro"),
        mount("/var/lib/kubelet/pods/a", "ro"),
    ),
    "full etcd disk": ("H11.disk", "FAIL", df(free=1, target=f"{DATA}/server/db")),
    "disabled at boot": ("H13.disabled", "FAIL", unit_file("disabled")),
    "enabled until a reboot": ("H13.disabled", "FAIL", unit_file("enabled-runtime")),
    "stopped keepalived": ("H13.stopped", "FAIL", fault("keepalived-stopped", node=SERVER)),
    "other build on disk": (
        "H15.binary",
        "FAIL",
        reply(WORKER, "--version", "rke2 version v1.36.3+rke2r2 (a)\n"),
    ),
    "release candidate on disk": (
        "H15",
        None,
        reply(WORKER, "--version", "rke2 version v1.36.3-rc2+rke2r1 (a)\n"),
    ),
    "ignored keepalived line": (
        "H24",
        None,
        reply(SERVER, "keepalived -t", rc=5, stderr="(Line 6) vrrp_garp_interval '0' is invalid"),
    ),
    "dropped check script": (
        "H24.configuration",
        "FAIL",
        reply(SERVER, "keepalived -t", rc=5, stderr="(VI_1) track script a not found, ignoring..."),
    ),
    "nopreempt": ("H24.configuration", "FAIL", fault("keepalived-nopreempt", node=SERVER)),
    "no encryption": ("H29.encryption", "FAIL", fault("encryption", enabled=False)),
    "configured secretbox": ("H29", None, use_secretbox, *SECRETBOX, NO_NODE_ARGS),
    "started with secretbox": ("H29", None, use_secretbox, *STARTED_WITH_SECRETBOX),
    "secretbox not active": ("H29.encryption", "FAIL", *SECRETBOX, NO_NODE_ARGS),
    "few PIDs left": ("H40.pids", "FAIL", write("/proc/sys/kernel/pid_max", "640\n")),
}


@pytest.mark.parametrize("case", CASES)
def test_finding(lab, case):
    code, level, *changes = CASES[case]
    result = lab.run(code.partition(".")[0], *changes)
    reported = {(finding.code, finding.level.value) for finding in result.findings}
    assert reported == ({(code, level)} if level else set()), result.text
    assert level in {None, "UNKNOWN"} or code in find_check(code.partition(".")[0]).codes


def test_a_healthy_cluster_has_no_findings_and_records_values(lab):
    results = lab.run_all(CHECKS)
    assert {check: result.text for check, result in results.items() if result.findings} == {}
    assert [check for check, result in results.items() if not result.measurements] == []


def test_no_command_is_run_after_the_batch(lab):
    lab.run_all(CHECKS, batch=True)
    on_nodes = {r for r in lab.requests if getattr(r, "host", "").startswith("rke-")}
    assert on_nodes
    assert on_nodes <= lab.batched


@pytest.mark.parametrize("change", [fault("bastion-down"), reply("*", "", "<html>\n")])
def test_no_check_passes_without_usable_output(lab, change):
    results = lab.run_all(CHECKS, change)
    assert [check for check, result in results.items() if result.verdict == "PASS"] == []


def test_rke2_is_found_under_another_prefix_and_data_directory(lab):
    def relocate(world):
        files = world.hosts[SERVER].files
        files.add_directory("/opt/rke2/bin")
        files.move("/usr/local/bin/rke2", "/opt/rke2/bin/rke2")
        files.move(DATA, "/opt/data")
        unit = "/usr/local/lib/systemd/system/rke2-server.service"
        files.add_file(unit, files.read(unit).replace(b"/usr/local/bin", b"/opt/rke2/bin"))

    moved = relocate, configure('{"token": "secret", "data-dir": "/opt/data"}')
    results = lab.run_all(["H1", "H3", "H11", "H15", "H29"], *moved)
    assert [result.text for result in results.values() if result.findings] == []
    advice = lab.run("H7", *moved, fault("etcd-alarm")).text
    assert f"on {SERVER}: etcdctl() ( sudo /opt/data/bin/crictl" in advice


def test_a_snapshot_that_was_verified_is_missed_when_it_is_deleted(lab):
    assert lab.run("H5").verdict == "PASS"
    result = lab.run("H5", lambda w: w.hosts[SERVER].files.remove(f"{DATA}/server/db/snapshots"))
    assert result.levels == {f"H5.missing {SERVER}": "FAIL"}


def test_a_failed_snapshot_shows_its_error(lab):
    result = lab.run("H5", snapshot({"status": {"size": "0", "error": {"message": "no rename"}}}))
    assert (result.verdict, "failed: no rename" in result.text) == ("FAIL", True)


@pytest.mark.parametrize(
    ("change", "cause"),
    [(fault("etcd-alarm"), ETCD_NOSPACE_CAUSE), (fault("etcd-quorum-lost"), ETCD_QUORUM_CAUSE)],
)
def test_an_outage_of_etcd_has_one_cause(lab, change, cause):
    results = lab.run_all(["H7", "H8", "H9", "H10", "H24"], change)
    findings = [finding for result in results.values() for finding in result.findings]
    assert any(finding.cause == cause for finding in findings)
    assert [f.headline for f in findings if cause not in {f.cause, *f.symptom_of}] == []


@pytest.mark.parametrize("in_use", [10**8, 2**31])
def test_the_advice_for_a_full_etcd_is_ordered_and_complete(lab, in_use):
    result = lab.run("H7", etcd_status(2**31, in_use, 1, ["memberID:1 alarm:NOSPACE "]))
    steps = re.findall(r"(?m)^on (\S+): (.*)", "\n".join(result.findings[0].fix))
    action = re.compile(r"df |snapshot save|compact|defrag$|--cluster|alarm disarm")
    order = ["rke-cp02", "rke-cp03", "rke-cp01"]
    assert [(node, action.search(command)[0].strip()) for node, command in steps] == [
        *((node, "df") for node in order),
        (SERVER, "snapshot save"),
        (SERVER, "compact"),
        *((node, verb) for node in order for verb in ("defrag", "--cluster")),
        (SERVER, "alarm disarm"),
        (SERVER, "--cluster"),
    ]
    subprocess.run(["/bin/sh", "-n"], input="\n".join(c for _, c in steps), text=True, check=True)
    assert ("will not help" in result.text) is (in_use == 2**31)
    assert "systemctl restart" not in result.text


def test_a_full_etcd_is_found_without_the_api(lab):
    no_api = reply("*", "kubectl", stderr="connection refused\n", rc=1)
    assert "alarm disarm" in lab.run("H7", fault("etcd-alarm"), no_api).text


def test_a_full_etcd_has_a_way_on_without_a_member_that_is_gone(lab):
    result = lab.run("H7", fault("etcd-alarm"), fault("etcd-member-down", node=SERVER))
    (finding,) = (finding for finding in result.findings if finding.code == "H7.nospace")
    assert f"If you can bring back {SERVER} with its etcd data, do that first" in finding.fix[1]
    assert f"Go on without {SERVER} only if it is gone for good" in finding.fix[2]
    # The card of a damaged member sends the reader here, because it cannot join under the alarm.
    assert "or its data is damaged" in finding.fix[2]
    commands = [step for step in finding.fix if step.startswith("on ")]
    assert sum(command.endswith(" defrag") for command in commands) == 2
    # With `--cluster`, etcdctl would fail because of that member.
    assert not any("--cluster" in command or f"on {SERVER}" in command for command in commands)


@pytest.mark.parametrize("has_alarm", [True, False])
def test_defragmenting_without_a_member_needs_the_alarm_and_a_quorum(lab, has_alarm):
    down = ["rke-cp02", "rke-cp03"] if has_alarm else ["rke-cp03"]
    faults = [{"faults": [{"etcd-fills": 95}]}, *([fault("etcd-alarm")] if has_alarm else [])]
    result = lab.run("H7", *faults, *(fault("etcd-member-down", node=name) for name in down))
    assert not re.search(r" defrag\b", result.text)
    assert "If a server is gone for good" in result.text


@pytest.mark.parametrize(
    ("before", "after", "verdict"),
    [
        (metrics(fsyncs=(5000, 10_000)), metrics(fsyncs=(5000, 20_000)), "PASS"),
        (metrics(fsyncs=(0, 10**7)), metrics(fsyncs=(500, 10**7 + 10_000)), "FAIL"),
        (metrics(fsyncs=(500, 1000)), metrics(fsyncs=(500, 2000), started=1.8e9), "FAIL"),
    ],
)
def test_latency_is_measured_since_the_previous_day(lab, before, after, verdict):
    lab.run("H9", before, ago=DAY)
    assert lab.run("H9", after).verdict == verdict
