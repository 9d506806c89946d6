"""Every alert that has a counterpart is detected when only its own condition is changed."""

from dataclasses import replace

import pytest
import yaml

from rke2_acceptance.records.report.problems import group_by_cause
from selftests.operations.health.harness import ROOT, fault, merge, reply
from selftests.operations.health.node_changes import (
    DAY,
    SERVER,
    certificate_expires,
    df,
    etcd_status,
    histogram,
    metrics,
    write,
)

ROWS = yaml.safe_load((ROOT / "docs/alerts/nodes.yaml").read_text())
FINDINGS = {row["alert"]: row["finding"] for row in ROWS if "finding" in row}
RAID = "md0 : active raid1 sdb1[1]{} sda1[0]\n      1046528 blocks super 1.2 {}\n"
BOND = "MII Status: up\n\nSlave Interface: eth1\nMII Status: down\n"
HANDLED = 'grpc_server_handled_total{{grpc_code="{}",grpc_method="Txn",grpc_type="unary"}} {}\n'


def interface(received, sent):
    return write(
        "/proc/net/dev", f"  eth0: 9 10000 {received} 0 0 0 0 0 9 10000 {sent} 0 0 0 0 0\n"
    )


def shift_clock(world):
    world.hosts[SERVER].clock_offset = 300


def fail_unit(world):
    units = world.hosts[SERVER].units
    units["backup.service"] = replace(units["keepalived.service"], name="backup.service").as_failed(
        "exit-code"
    )


# The last change is the alert's condition. A change before it is the reading of the day before.
CASES = {
    "NodeFilesystemSpaceFillingUp": [df(free=50), df(free=14)],
    "NodeFilesystemAlmostOutOfSpace": [df(free=4)],
    "NodeFilesystemFilesFillingUp": [df(), df(free_inodes=30)],
    "NodeFilesystemAlmostOutOfFiles": [df(free_inodes=4)],
    "NodeNetworkReceiveErrs": [interface(200, 0)],
    "NodeNetworkTransmitErrs": [interface(0, 200)],
    "NodeHighNumberConntrackEntriesUsed": [
        write("/proc/sys/net/netfilter/nf_conntrack_count", "100000\n")
    ],
    "NodeClockSkewDetected": [shift_clock],
    "NodeClockNotSynchronising": [reply(SERVER, "NTPSynchronized", "no\n")],
    "NodeRAIDDegraded": [write("/proc/mdstat", RAID.format("", "[3/2] [UU_]"))],
    "NodeRAIDDiskFailure": [write("/proc/mdstat", RAID.format("(F) sdc1[2]", "[2/2] [UU]"))],
    "NodeFileDescriptorLimit": [write("/proc/sys/fs/file-nr", "750\t0\t1000\n")],
    "NodeCPUHighUsage": [write("/proc/stat", "cpu  95 0 0 5 0 0 0 0\ncpu0 95\nbtime 1\n")],
    "NodeSystemSaturation": [write("/proc/loadavg", "5.0 5.0 5.0 9/612 40999\n")],
    "NodeMemoryMajorPagesFaults": [write("/proc/vmstat", "pgmajfault 4000000\n")],
    "NodeMemoryHighUtilization": [write("/proc/meminfo", "MemTotal: 100 kB\nMemAvailable: 4 kB\n")],
    "NodeDiskIOSaturation": [write("/proc/diskstats", "8 0 sda 1 1 1 1 1 1 1 1 0 1 90000000\n")],
    "NodeSystemdServiceFailed": [fail_unit],
    "NodeSystemdServiceCrashlooping": [fault("unit-restarted", times=2), fault("unit-restarted")],
    "NodeBondingDegraded": [write("/proc/net/bonding/bond0", BOND)],
    "etcdMembersDown": [fault("etcd-member-down", node=SERVER)],
    "etcdInsufficientMembers": [fault("etcd-quorum-lost")],
    "etcdNoLeader": [etcd_status(leader=0)],
    "etcdHighNumberOfLeaderChanges": [metrics(), metrics(elections=5)],
    "etcdHighNumberOfFailedGRPCRequests": [
        metrics(HANDLED.format("OK", 900) + HANDLED.format("Unavailable", 100))
    ],
    "etcdHighNumberOfFailedProposals": [
        metrics("etcd_server_proposals_failed_total 0\n"),
        metrics("etcd_server_proposals_failed_total 5000\n"),
    ],
    "etcdGRPCRequestsSlow": [metrics(histogram("grpc_server_handling", 500))],
    "etcdMemberCommunicationSlow": [
        metrics(histogram("etcd_network_peer_round_trip_time", 500, labels='To="a1",'))
    ],
    "etcdHighFsyncDurations": [metrics(fsyncs=(500, 10_000))],
    "etcdHighCommitDurations": [metrics(commits=(500, 10_000))],
    "etcdDatabaseQuotaLowSpace": [fault("etcd-fills", percent=96)],
    "etcdExcessiveDatabaseGrowth": [
        fault("etcd-fills", percent=5),
        fault("etcd-fills", percent=70),
    ],
    "etcdDatabaseHighFragmentationRatio": [etcd_status(size=10**9, in_use=2 * 10**8)],
    "KubeVersionMismatch": [
        merge("Node", {"status": {"nodeInfo": {"kubeletVersion": "v1.35.0+rke2r1"}}}, name=SERVER)
    ],
    "KubeClientCertificateExpiration": [fault("ops-kubeconfig-expired")],
    "KubeletClientCertificateExpiration": [certificate_expires("client-kubelet.crt", 6)],
    "KubeletServerCertificateExpiration": [certificate_expires("serving-kubelet.crt", 6)],
}


def test_every_alert_has_a_case_or_a_reason():
    assert CASES.keys() == FINDINGS.keys()
    assert all(row.get("finding") or row["reason"] for row in ROWS)


@pytest.mark.thorough
@pytest.mark.parametrize("alert", CASES)
def test_alert_is_detected(lab, alert):
    *earlier, change = CASES[alert]
    check = FINDINGS[alert].partition(".")[0]
    for reading in earlier:
        assert not lab.run(check, reading, ago=DAY).findings
    assert FINDINGS[alert] in lab.run(check, change).codes


def test_unsynchronized_clocks_on_several_nodes_are_one_problem(lab):
    changes = [reply(node, "NTPSynchronized", "no\n") for node in ("rke-cp01", "rke-cp02")]
    findings = lab.run("H12", *changes).findings
    assert len(findings) == 2
    assert len(group_by_cause(findings)) == 1
