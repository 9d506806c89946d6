"""Each kind of subject reads the log that has its decisive line, and nothing that it must not."""

from datetime import timedelta
from unittest.mock import patch

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.known_causes import Topic, load_known_lines
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.lab.model.host import JournalEntry
from rke2_acceptance.operations.diagnosis.examination import object_reader
from rke2_acceptance.operations.diagnosis.examination.chains import ObjectExaminer
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from selftests.operations.diagnosis.examination.test_objects import (
    DNS,
    SYSTEM,
    crash,
    event,
    list_log_requests,
    log,
    pod,
    run_health,  # noqa: F401
    waiting,
)
from selftests.operations.diagnosis.examination.test_reduction import EXITED, STARTED, STARTING
from selftests.operations.health.harness import fault, merge, reply

pytestmark = pytest.mark.thorough

SERVER = "rke-cp01"
WORKER = "rke-platform01"
SECRET = "Zq7XinventedValue42"
DRIVER = "rbd.csi.ceph.com"
PROVISIONER = "component=provisioner"


def error(source):
    """Return an error that no catalogue knows, with a secret."""
    return f"the {source} is jammed: failed to use https://user:{SECRET}@store.example"


def logged_error(source, fields=""):
    return f'level=error msg="{error(source)}" {fields}'


def journal(node, program, text, minutes_ago=0):
    def append(world):
        host = world.hosts[node]
        at = world.now(host) - timedelta(minutes=minutes_ago)
        host.journal.append(JournalEntry(at, f"{program}.service", program, 1, text))

    return append


def claim(name, phase="Pending", **spec):
    body = {
        "metadata": {"creationTimestamp": "now-40m"},
        "spec": {"storageClassName": "fast", **spec},
        "status": {"phase": phase},
    }
    return merge("PersistentVolumeClaim", body, namespace=SYSTEM, name=name)


def unmounted_pod(name, message):
    return [
        pod(name, waiting("ContainerCreating"), claim="bound"),
        merge("Pod", {"spec": {"nodeName": WORKER}}, namespace=SYSTEM, name=name),
        event("Pod", name, "FailedMount", message),
    ]


VOLUME = {"spec": {"csi": {"driver": DRIVER, "volumeHandle": "0001-aaaa"}}}
ATTACHMENT = {"spec": {"attacher": DRIVER, "source": {"persistentVolumeName": "pv-2"}}}
NO_TUNNEL = (
    f"Sending HTTP/1.1 502 response to 127.0.0.1:1: failed to find Session for client {WORKER}"
)
FAULTS = [
    fault("volumes-not-provisioned"),
    merge("StorageClass", {"provisioner": DRIVER}, name="fast"),
    claim("data"),
    claim("bound", "Bound", volumeName="pv-1"),
    merge("PersistentVolume", VOLUME, name="pv-1"),
    event("PersistentVolume", "pv-1", "VolumeFailedDelete", error("deletion"), namespace=""),
    merge("VolumeAttachment", ATTACHMENT, name="csi-1"),
    *unmounted_pod("mapper", "rbd: map failed: (22) Invalid argument"),
    *unmounted_pod(
        "early", f"driver name {DRIVER} not found in the list of registered CSI drivers"
    ),
    log(PROVISIONER, logged_error("provisioner"), container="csi-provisioner"),
    log(PROVISIONER, logged_error("attacher"), container="csi-attacher"),
    log(PROVISIONER, logged_error("unrelated sidecar"), container="csi-resizer"),
    log("component=nodeplugin", logged_error("registrar"), container="driver-registrar"),
    log(DNS, f"[ERROR] plugin/errors: 2 git.example. A: {error('resolver')}"),
    log(DNS, f"[ERROR] plugin/errors: 2 shop.example. A: {error('unrelated zone')}"),
    log("io.cilium/app=operator", logged_error("operator", f"name={WORKER}")),
    log("k8s-app=cilium", logged_error("agent"), node=WORKER),
    log(
        "app.kubernetes.io/name=argocd-application-controller",
        logged_error("controller", "application=root"),
        namespace="argocd",
    ),
    journal(WORKER, "kernel", "libceph: an unrelated old error", minutes_ago=60),
    journal(WORKER, "kernel", f"libceph: {error('kernel')}"),
    journal(SERVER, "keepalived", error("advert")),
    journal(SERVER, "rke2-server", f"etcd-snapshot error ID 7: {error('bucket')}"),
    journal(SERVER, "rke2-server", f"{NO_TUNNEL} {error('tunnel')}"),
]
IN_POD_LOGS = {
    "provisioner": Subject(Kind.CLAIM, f"{SYSTEM}/data"),
    "attacher": Subject(Kind.ATTACHMENT, "csi-1"),
    "registrar": Subject(Kind.POD, f"{SYSTEM}/early"),
    "resolver": Subject(Kind.DNS, "git.example"),
    "operator": Subject(Kind.COMPONENT, "cilium-operator", WORKER),
    "agent": Subject(Kind.COMPONENT, "cilium-agent", WORKER),
    "controller": Subject(Kind.COMPONENT, "argocd-application-controller", "root"),
}
SUBJECTS = IN_POD_LOGS | {
    "deletion": Subject(Kind.VOLUME, "pv-1"),
    "kernel": Subject(Kind.POD, f"{SYSTEM}/mapper"),
    "advert": Subject(Kind.KEEPALIVED, SERVER),
}


def explain(ctx, subject):
    examiner = ObjectExaminer(object_reader.ObjectReader(ctx))
    return examiner.explain([Finding("it has failed", subjects=[subject])])


def run_on_lab(lab, function, *changes, **settings):
    """Return the result of a function that is called with the context of a health check."""
    results = []
    lab._run({"H17": lambda ctx: results.append(function(ctx))}, changes, **settings)
    return results[0]


def test_each_source_is_quoted_without_its_secret_even_if_no_cause_is_known(lab):
    def explain_all(ctx):
        cluster = ctx.cluster
        rows = {source: explain(ctx, subject) for source, subject in SUBJECTS.items()}
        rows["tunnel"] = examine_nodes(cluster, ctx.client, [cluster.node(WORKER)])
        rows["bucket"] = examine_nodes(
            cluster, ctx.client, [cluster.node(SERVER)], topic=Topic.SNAPSHOTS, error_id="7"
        )
        return rows

    def explain_twice(ctx):
        with patch.dict(load_known_lines().causes, clear=True):
            without_causes = explain_all(ctx)
        return [*without_causes.items(), *explain_all(ctx).items()]

    for source, rows in run_on_lab(lab, explain_twice, *FAULTS):
        assert f"the {source} is jammed" in str([row.logged for row in rows]), rows
        assert "unrelated" not in str(rows)
        assert SECRET not in str(rows)
    # The responses to secret requests are not stored as evidence.
    journals = [request for request in lab.requests if "journalctl" in repr(request)]
    assert all(request.secret for request in [*journals, *list_log_requests(lab.requests)])


@pytest.mark.parametrize(
    ("kernel_line", "blames_login"),
    [
        ("rbd: rbd0: failed to blocklist client1: -13", False),
        ("libceph: auth protocol 'cephx' mauth authentication failed: -13", True),
    ],
)
def test_the_kernels_reason_overrules_an_error_number(lab, kernel_line, blames_login):
    (row,) = run_on_lab(
        lab,
        lambda ctx: explain(ctx, SUBJECTS["kernel"]),
        claim("bound", "Bound", volumeName="pv-1"),
        merge("PersistentVolume", VOLUME, name="pv-1"),
        *unmounted_pod("mapper", "rbd: map failed: (13) Permission denied"),
        journal(WORKER, "kernel", kernel_line),
    )
    assert kernel_line in str(row.logged)
    assert ("login" in row.suspect) == blames_login


def test_an_error_about_a_tenant_is_not_quoted_beside_a_crash(run_health):  # noqa: F811
    text = 'level=error msg="Cannot restore" pod=default/orders\nlevel=fatal msg="it is jammed"'
    tenant = pod("orders", {"ready": True, "state": {"running": {}}}, namespace="default")
    cards, _ = run_health(tenant, *crash(DNS, text), checks=["H17"])
    assert "it is jammed" in str(cards)
    assert "orders" not in str(cards)


def test_no_pods_log_is_read_if_the_inventory_forbids_it(lab):
    def explain_all(ctx):
        return [explain(ctx, subject) for subject in IN_POD_LOGS.values()]

    assert "jammed" not in str(run_on_lab(lab, explain_all, *FAULTS, read_pod_logs=False))
    assert not list_log_requests(lab.requests)


def test_a_tenants_pod_is_not_read_even_if_it_is_named_like_a_component(lab):
    running = {"ready": True, "state": {"running": {}}}
    subjects = [IN_POD_LOGS["provisioner"], Subject(Kind.COMPONENT, "acme-csi")]
    rows = run_on_lab(
        lab,
        lambda ctx: [explain(ctx, subject) for subject in subjects],
        merge("StorageClass", {"provisioner": "csi.acme.com"}, name="fast"),
        claim("data"),
        pod("acme-csi", running, namespace="default"),
    )
    assert "is no namespace of the platform" in str(rows)
    assert not list_log_requests(lab.requests)


def test_a_forbidden_source_is_reported_and_hides_no_other_evidence(lab):
    rows = run_on_lab(
        lab,
        lambda ctx: {source: explain(ctx, subject) for source, subject in SUBJECTS.items()},
        *FAULTS,
        fault("api-answers", request="/log", status=403, body="no"),
        reply("*", "journalctl", rc=1, stderr="sudo: a password is required"),
    )
    for explanations in rows.values():
        assert "was not read" in str(explanations)
    assert "rbd: map failed" in str(rows["kernel"])


def test_shared_logs_are_read_once_and_count_against_the_limits(lab):
    def measure(ctx):
        reader = object_reader.ObjectReader(ctx)
        subjects = [Subject(Kind.DNS, f"host-{number}.example") for number in range(50)]
        ObjectExaminer(reader).explain(Finding("failed", subjects=[item]) for item in subjects)
        with patch.object(object_reader, "MAX_REQUESTS", 0):
            rows = [explain(ctx, subject) for subject in SUBJECTS.values()]
        return reader.usage.requests, rows

    requests, rows = run_on_lab(lab, measure, *FAULTS)
    assert requests == 4  # Each of the two replicas has an object and a log.
    assert "jammed" not in str(rows)


def test_a_healthy_run_reads_no_log_even_if_one_has_errors(run_health):  # noqa: F811
    cards, requests = run_health(log(DNS), checks=["H17", "H20", "H31"])
    assert not cards
    assert not list_log_requests(requests)
    assert "journalctl" not in repr(requests)


def test_a_check_still_fails_if_its_sidecars_log_is_forbidden(run_health):  # noqa: F811
    (card,), _ = run_health(
        merge("StorageClass", {"provisioner": "csi.acme.com"}, name="fast"),
        claim("data"),
        pod("acme-csi", {"ready": True, "state": {"running": {}}}),
        fault("api-answers", request="/log", status=403, body="no"),
        checks=["H20"],
    )
    assert "was not read: the API answered HTTP 403" in card


@pytest.mark.parametrize("is_repaired", [True, False])
def test_a_crash_loop_that_has_ended_needs_no_repair(run_health, is_repaired):  # noqa: F811
    fatal = 'level=fatal msg="/a/cred/passwd newer than datastore and could cause a cluster outage"'
    failed = [(600, STARTING), *[(599, STARTED)] * (not is_repaired), (10, fatal), (10, EXITED)]
    entries = [
        journal("server-2", "rke2-server", text, minutes_ago)
        for minutes_ago, text in (*failed, (9.5, STARTING), (9, STARTED))
    ]
    restarts = fault("unit-restarted", node="server-2", times=4000)
    (card,), _ = run_health(restarts, *entries, checks=["H13"])
    assert "newer than datastore" in card
    assert ("RKE2 has run for 9 minutes since" in card) is is_repaired
    assert ("fix" in card) is not is_repaired, card
