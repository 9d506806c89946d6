"""Health excuses what an open roll explains, for a limited time, and nothing else."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.cluster.queries.context import VALUES
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.components.etcd.status import EtcdStatus
from rke2_acceptance.operations.health import rolls
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.records.applylog.health.history import CheckHistory
from selftests.components.etcd.test_etcd_status import build_status_world, endpoint, statuses
from selftests.components.world import Reply, wetopi
from selftests.operations.health.harness import HealthLab, fault, merge, reply
from selftests.operations.rolls.report.builders import NODES, OLD, TARGET, build_roll

FIRST, SECOND = NODES[:2]
RESERVED = ("reserved", FIRST)
SERVERS_DONE = [("node-passed", name) for name in NODES[:3]]
LIMITS = {"roll_node": 1800, "roll_mixed_versions": 86400}
STOPPED = Finding("rke2-server is inactive", code="H13.stopped", where=FIRST)
CHART = Finding(
    "not completed", code="H19.incomplete", where="kube-system/helm-install-rke2-coredns"
)


@pytest.fixture
def lab(tmp_path):
    return HealthLab(tmp_path)


def list_charts(requests):
    """Answer with a user's chart, and with a bundled one whose name does not show that."""
    source = {"helm.cattle.io/chart-url": "https://rke2-charts.rancher.io/assets/new/new-1.tgz"}
    charts = [
        {"metadata": {"namespace": "kube-system", "name": "mine"}},
        {"metadata": {"namespace": "kube-system", "name": "new", "annotations": source}},
    ]
    body = json.dumps({"kind": "List", "items": charts}).encode()
    return {item: HttpResponse(item, 200, body, datetime.now(UTC), 0) for item in requests}


def apply_roll(finding, roll, facts=None):
    client = SimpleNamespace(send=list_charts)
    now, history = datetime.now(UTC), CheckHistory()
    context = HealthContext(
        wetopi(), client, finding.check, now, facts or {}, {}, history, roll=roll
    )
    return rolls.apply_roll(finding, context)


def report_peer(observer, other):
    causes = (f"node {observer}", f"node {other}")
    return Finding(
        f"{other} is unhealthy",
        code="H10.member",
        where=observer,
        symptom_of=causes,
        suspects=[other],
    )


def set_kubelet(node, version):
    return merge("Node", {"status": {"nodeInfo": {"kubeletVersion": version}}}, name=node)


@pytest.mark.parametrize(
    ("finding", "changes"),
    [
        (STOPPED, [RESERVED]),
        (report_peer(SECOND, FIRST), [RESERVED]),
        (CHART, [RESERVED]),
        (CHART.copy_with(where="kube-system/helm-install-harvester-csi-driver"), [RESERVED]),
        (CHART.copy_with(where="kube-system/helm-install-new"), [RESERVED]),
        (CHART, SERVERS_DONE),
    ],
)
def test_an_excused_finding_is_a_silent_warning_that_names_the_roll(finding, changes):
    excused = apply_roll(finding, build_roll(*changes))
    assert (excused.level, excused.notify) == (Level.WARN, False)
    assert excused.details[0].startswith("excused by the upgrade roll r1")


@pytest.mark.parametrize(
    ("finding", "changes", "minutes"),
    [
        (STOPPED, [], 1),
        (STOPPED, [RESERVED], 31),
        (STOPPED, [RESERVED], -60),
        (STOPPED, [RESERVED, ("node-failed", FIRST)], 1),
        (STOPPED, [RESERVED, ("node-passed", FIRST)], 1),
        (STOPPED, [RESERVED, ("reserved", SECOND)], 1),
        (STOPPED, [("reserved", SECOND)], 1),
        (report_peer(FIRST, SECOND), [RESERVED], 1),
        (
            Finding("no quorum", code="H10.member", where=FIRST, urgency=Urgency.CLUSTER_DOWN),
            [RESERVED],
            1,
        ),
        (Finding("/ is full", code="H11.disk", where=FIRST), [RESERVED], 1),
        (
            Finding("DiskPressure", code="H16.condition", where=FIRST, cause="full disk"),
            [RESERVED],
            1,
        ),
        (
            Finding("stuck", code="H19.incomplete", where="kube-system/helm-install-mine"),
            [RESERVED],
            1,
        ),
        (CHART, [], 1),
        (CHART, SERVERS_DONE, 11),
        (CHART, [RESERVED], 25 * 60),
    ],
)
def test_everything_else_is_reported_as_usual(finding, changes, minutes):
    assert apply_roll(finding, build_roll(*changes, age=timedelta(minutes=minutes))) == finding


def test_a_check_that_measured_nothing_else_stays_unknown():
    unreachable, roll = (
        Finding("gone", code="H11.unknown", where=FIRST, level=Level.UNKNOWN),
        build_roll(RESERVED),
    )
    assert apply_roll(unreachable, roll).level is Level.UNKNOWN
    assert apply_roll(unreachable, roll, {VALUES: [{"subject": SECOND}]}).level is Level.WARN


@pytest.mark.thorough
def test_only_the_old_version_and_the_target_are_excused(lab):
    roll = build_roll(RESERVED)
    installed = reply(SECOND, "--version", f"rke2 version {TARGET} (a)\n")
    result = lab.run("H15", set_kubelet(FIRST, TARGET), installed, roll=roll, limits=LIMITS)
    assert result.levels[f"H15.inventory {FIRST}"] == result.levels["H15.mixed nodes"] == "WARN"
    assert result.levels[f"H15.binary {SECOND}"] == "WARN"
    result = lab.run("H15", set_kubelet(FIRST, "v1.37.0+rke2r1"), roll=roll, limits=LIMITS)
    assert result.levels[f"H15.inventory {FIRST}"] == result.levels["H15.mixed nodes"] == "FAIL"


@pytest.mark.thorough
def test_an_overdue_roll_is_reported_and_excuses_no_versions(lab):
    roll = build_roll(RESERVED, age=timedelta(hours=25))
    result = lab.run("H15", set_kubelet(FIRST, TARGET), roll=roll, limits=LIMITS)
    assert result.levels["H15.roll-overdue cluster"] == "WARN"
    assert result.levels["H15.mixed nodes"] == "FAIL"


@pytest.mark.thorough
def test_a_pin_that_is_neither_version_is_not_excused(lab):
    def pin(version):
        return lambda cluster: replace(cluster, versions={"rke2": version})

    verdicts = [
        lab.run("H15", roll=build_roll(), limits=LIMITS, adapt=pin(version)).verdict
        for version in (OLD, TARGET, "v1.30.0+rke2r1")
    ]
    assert verdicts == ["PASS", "PASS", "FAIL"]


@pytest.mark.thorough
def test_a_key_rotation_excuses_different_hashes_but_not_missing_encryption(lab):
    annotations = {"rke2.io/encryption-config-hash": "reencrypt_finished-abc"}
    rotated = merge("Node", {"metadata": {"annotations": annotations}}, name=FIRST)
    options = {"roll": build_roll(kind="encryption-key", nodes=NODES[:3]), "limits": LIMITS}
    assert set(lab.run("H29", rotated, **options).levels.values()) == {"WARN"}
    assert lab.run("H29", fault("encryption", enabled=False), **options).verdict == "FAIL"
    assert lab.run("H29", rotated, roll=build_roll(), limits=LIMITS).verdict == "FAIL"


@pytest.mark.thorough
def test_a_server_that_reboots_notifies_nobody_but_a_second_one_does(lab):
    checks, options = (
        [check.id for check in CHECKS],
        {"roll": build_roll(RESERVED), "limits": LIMITS},
    )
    results = lab.run_all(checks, {"faults": [{"host-down": FIRST}]}, **options).values()
    assert {result.verdict for result in results} == {"PASS"}
    assert not any(finding.notify for result in results for finding in result.findings)
    both = {"faults": [{"etcd-member-down": FIRST}, {"etcd-member-down": SECOND}]}
    levels = lab.run("H10", both, **options).levels
    assert levels["H10.quorum etcd"] == levels[f"H10.stopped {SECOND}"] == "FAIL"


@pytest.mark.parametrize(
    ("running", "roll", "is_excused"),
    [
        (["3.6.15"], build_roll(RESERVED), True),
        (["3.6.15", "3.5.9"], build_roll(RESERVED), False),
        (["3.6.15"], build_roll(RESERVED, kind="reboot"), False),
        (["3.6.15"], None, False),
    ],
)
def test_an_upgrade_explains_one_other_version_of_etcd(running, roll, is_excused, monkeypatch):
    members = [
        endpoint(name, version=version) for name, version in zip(NODES, running, strict=False)
    ]
    cluster = replace(wetopi(), versions={"etcd": "3.6.14"})
    observer = EtcdStatus(cluster, build_status_world(rke_cp01=Reply(statuses(members))))
    monkeypatch.setattr(rolls.OpenRoll, "find", lambda _: roll)
    assert bool(rolls.explain_etcd_versions(observer.via_all_servers(), observer)) is is_excused
