"""Each check of `-m health`: well, not well, and not to be asked."""

import pytest

from selftests.scenarios.test_look_alikes import fault, merged, says
from selftests.session.suite import log_lines
from selftests.session.test_what_counts import run

CP, WORKER, SYSTEM = "rke-cp02", "rke-platform01", {"namespace": "kube-system"}
ENDED, LONG_AGO = "notAfter=Jan  1 00:00:00 2020 GMT\n", "2020-01-01T00:00:00Z"
SLOW = "".join(
    f'etcd_disk_wal_fsync_duration_seconds_bucket{{le="{bound}"}} {count}\n'
    for bound, count in ((0.512, 90), ("+Inf", 100))
)
HOOK = {"name": "a.example", "clientConfig": {"service": {"namespace": "x", "name": "y"}}}
OOM = {
    "name": "a",
    "ready": True,
    "restartCount": 0,
    "state": {"terminated": {"reason": "OOMKilled", "exitCode": 137}},
}
AGENT = {**SYSTEM, "labels": {"k8s-app": "cilium"}, "on": WORKER}
SNAPSHOT = {"labels": {"etcd.rke2.cattle.io/snapshot-storage-node": CP}}


def condition(kind, status):
    return {"status": {"conditions": [{"type": kind, "status": status}]}}


# Those of one group do not hide each other, and share a run.
GROUPS = [
    {
        "H1": (fault("certificates-end"), "rke-cp02: client-kubelet.crt and 4 more: 20 days left"),
        "H2": (says(CP, "s_client", ENDED), "supervisor's certificate: expired"),
        "H3": (says(CP, "enddate -in .*peer-ca", ENDED), "etcd/peer-ca.crt ends 2020-01-01"),
        "H5": (merged("ETCDSnapshotFile", {"status": {"size": "0"}}, **SNAPSHOT), "has 0 bytes"),
        "H6": (
            says("wetopi-ops01", "rke2-snapshots", "regular file 9 1 a-0000000001\n"),
            "no copy",
        ),
        "H7": (fault("etcd-fills"), "etcd is at 85 % of its quota"),
        "H9": (says(CP, "2381/metrics", SLOW), "wal_fsync take over 0.512 s"),
        "H11": (says(CP, "meminfo", "MemTotal: 100 kB\nMemAvailable: 4 kB\n"), "4 % of the memory"),
        "H12": (says(CP, "NTPSynchronized", "no\n"), "not synchronized"),
        "H16": (fault("node-cordoned", node=WORKER), "cordoned"),
        "H18": (
            merged("Lease", {"spec": {"renewTime": LONG_AGO}}, name="kube-scheduler", **SYSTEM),
            "last renewed 2020",
        ),
        "H19": (
            merged("HelmChart", condition("Failed", "True"), name="rke2-coredns", **SYSTEM),
            "installation failed",
        ),
        "H20": (
            merged("VolumeAttachment", {"status": {"attachError": {"message": "rbd"}}}, name="a"),
            "a: `rbd`",
        ),
        "H21": (
            merged("ValidatingWebhookConfiguration", {"webhooks": [HOOK]}, name="policy"),
            "policy: webhook a.example has no ready endpoint",
        ),
        "H22": (
            merged("APIService", condition("Available", "False"), name="v1.example"),
            "not Available",
        ),
        "H24": (fault("keepalived-nopreempt", node=CP), "nopreempt"),
    },
    {
        "H10": (fault("etcd-member-missing", node="rke-cp03"), "rke-cp03"),
        "H13": (fault("keepalived-stopped", node=CP), "keepalived"),
        "H14": (merged("Pod", {"status": {"containerStatuses": [OOM]}}, **AGENT), "out of memory"),
        "H15": (
            merged("Node", {"status": {"nodeInfo": {"kubeletVersion": "v1.35.0"}}}, name=CP),
            "v1.35.0",
        ),
        "H17": (
            merged(
                "Pod",
                {"spec": {"containers": []}, "status": {"phase": "Pending", "startTime": LONG_AGO}},
                name="a",
                namespace="default",
            ),
            "default/a: the pod is not Ready for over 15 minutes",
        ),
        "H25": (fault("hubble-disabled"), "ubble"),
        "H27": (
            merged(
                "Application",
                {"status": {"sync": {"status": "OutOfSync"}}},
                name="a",
                namespace="argocd",
            ),
            "argocd/a: the Application is OutOfSync",
        ),
        "H29": (fault("encryption", enabled=False), "rke-cp0"),
    },
    {
        "H4": (fault("ops-kubeconfig-expired"), "the kubeconfig: expired"),
        "H8": (fault("etcd-member-down", node="rke-cp03"), "gives no status"),
    },
]


def health(reports, *parts):
    scenario = {}
    for part in parts:
        for key, rows in part.items():
            scenario.setdefault(key, []).extend(rows)
    ended = run(reports, "-m", "health", **scenario)
    assert ended.status in {0, 1}, ended.text
    return ended, {line["gate"]: line for line in log_lines(reports) if line["kind"] == "check"}


def said(rows):
    return {key: (row["verdict"], row["summary"]) for key, row in rows.items()}


def test_all_is_well_and_twice_the_same(tmp_path):
    ended, rows = health(tmp_path)
    assert ended.status == 0, ended.text
    assert set(rows) == {"H26"}.union(*GROUPS)
    assert said(health(tmp_path)[1]) == said(rows)
    assert not [line for line in log_lines(tmp_path) if line["kind"] in {"gate", "step"}]


@pytest.mark.parametrize("group", [pytest.param(each, id=min(each)) for each in GROUPS])
def test_what_is_not_well_is_named(tmp_path, group):
    _, rows = health(tmp_path, *(part for part, _ in group.values()))
    missed = {
        key: said(rows)[key]
        for key, (_, words) in group.items()
        if rows[key]["verdict"] != "FAIL" or words not in " ".join(rows[key]["facts"]["findings"])
    }
    assert not missed, str(missed)


def test_what_cannot_be_asked_is_never_green(tmp_path):
    _, rows = health(tmp_path, fault("bastion-down"))
    assert [row["verdict"] for row in rows.values()] == ["UNKNOWN"] * 27


def test_a_node_that_is_away_hides_nothing_of_the_others(tmp_path):
    _, rows = health(tmp_path, {"faults": [{"ssh-refused": WORKER}, "certificates-end"]})
    assert [rows[key]["verdict"] for key in ("H1", "H7", "H11")] == ["FAIL", "PASS", "UNKNOWN"]


def test_restarts_count_since_the_last_look_and_are_not_forgotten_by_the_next(tmp_path):
    assert health(tmp_path, fault("unit-restarted", times=7))[0].status == 0
    for _ in range(2):
        verdict, summary = said(health(tmp_path, fault("unit-restarted", times=47))[1])["H13"]
        assert (verdict, ".service 40 times in 24 hours" in summary) == ("FAIL", True)


@pytest.mark.parametrize(
    ("place", "until", "status", "words"),
    [
        ("rke-cp*", "2099-01-01", 0, "(accepted by rehearsal until 2099-01-01)"),
        (CP, "2020-01-01", 1, "was accepted by rehearsal until 2020-01-01"),
        (WORKER, "2099-01-01", 1, "20 days left"),
    ],
)
def test_an_accepted_finding_is_a_remark_until_its_date(tmp_path, place, until, status, words):
    accepted = fault("accepted", check="H1", place=place, until=until)
    ended, _ = health(tmp_path, fault("certificates-end"), accepted)
    assert (ended.status, words in ended.text) == (status, True), ended.text


def test_a_kubelet_with_another_folder_hides_no_full_disk(tmp_path):
    rows = "Mounted on 1B-blocks Avail Inodes IFree\n/ 100 50 9 9\n/var/log 100 4 9 9\n"
    absent = "df: /var/lib/kubelet: No such file or directory\n"
    _, found = health(tmp_path, says(CP, "df -B1", rows, stderr=absent, rc=1))
    assert "4 % of the disk under /var/log" in found["H11"]["summary"]
