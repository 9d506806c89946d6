"""While the API is down, health checks the login server, names the cause and forgets nothing."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.operations.discovery import storage
from rke2_acceptance.operations.discovery.discover import Discovery
from rke2_acceptance.operations.discovery.nodes import reject
from rke2_acceptance.records.report.problems import group_by_cause
from rke2_acceptance.session.discovering import _mark_api_down
from selftests.operations.discovery.test_end_to_end import serve
from selftests.operations.health.harness import HealthLab, fault, load_example, reply

SERVER = "server-1"
REFUSED = fault("api-refused", node=SERVER)
STOPPED = fault("server-stopped", node=SERVER)
CAUSES = {
    "H1.expiry": ("expired on", [REFUSED, fault("certificates-end", node=SERVER, days=-3)]),
    "H11.disk": ("100 % full", [REFUSED, STOPPED, fault("disk-full", host=SERVER)]),
    "H10.quorum": (
        "lost its quorum: it does not answer on server-2, server-3",
        [fault("etcd-quorum-lost")],
    ),
    "H13.stopped": ("inactive", [REFUSED, STOPPED, fault("etcd-member-down", node=SERVER)]),
}


def keep_only_login_server(cluster):
    partial = replace(cluster, nodes=(cluster.node(SERVER),), entry_node=SERVER, is_partial=True)
    return _mark_api_down(partial, Finding("the nodes were not listed"), "one server was checked")


def run_checks(directory, checks, *changes):
    lab = HealthLab(directory)
    return lab.run_all(checks, *changes, example="load-balancer", adapt=keep_only_login_server)


@pytest.mark.thorough
@pytest.mark.parametrize("code", CAUSES)
def test_the_first_card_names_why_the_api_is_down(code, tmp_path):
    text, changes = CAUSES[code]
    results = run_checks(tmp_path, ["H1", "H10", "H11", "H13", "H35"], *changes)
    findings = [finding for result in results.values() for finding in result.findings]
    assert text in results["H35"].findings[0].observed
    assert group_by_cause(findings)[0].main.code == code
    assert ("H10.quorum" in results["H10"].codes) == (code == "H10.quorum")


def test_a_mere_risk_is_not_blamed(tmp_path):
    expiring = fault("certificates-end", node=SERVER, days=5)
    filling = reply(SERVER, "df -B1", "Mounted on\n/ 100 9 100 90\n")
    results = run_checks(tmp_path, ["H11", "H35"], REFUSED, expiring, filling)
    assert results["H11"].verdict == "FAIL"
    assert "no expired certificate, full disk" in results["H35"].text


@pytest.mark.thorough
def test_one_healthy_server_neither_passes_nor_fails_for_the_cluster(tmp_path):
    results = run_checks(tmp_path, ["H7", "H9", "H10", "H12", "H14", "H16", "H35"])
    assert {result.verdict for result in results.values()} == {"UNKNOWN"}


def test_a_partial_discovery_does_not_replace_what_is_stored(tmp_path):
    cluster = load_example("load-balancer")
    *others, unreachable, rejected = cluster.nodes
    verified = replace(unreachable, paths=Rke2Paths(prefix="/opt/rke2"))
    complete = replace(cluster, nodes=(*others, verified, rejected))
    storage.remember(Discovery(complete, "uid"), tmp_path, ())
    stored = storage.recall(cluster, tmp_path)

    partial = replace(cluster, nodes=(*others, unreachable, reject(rejected, "it has no address")))
    for discovery in (
        Discovery(partial, "uid", unverified=frozenset({unreachable.name, rejected.name})),
        Discovery(replace(partial, discovery_errors=("the parts are unknown",)), "uid"),
    ):
        storage.remember(discovery, tmp_path, ())
        assert storage.recall(cluster, tmp_path).nodes == stored.nodes


@pytest.mark.external
def test_a_first_run_finds_lost_quorum_and_stores_no_cluster(tmp_path):
    with serve("load-balancer", tmp_path) as lab:
        lab.plant("etcd-quorum-lost", {"api-refused": SERVER})
        result = lab.health(SERVER, "--check=etcd-members,api-servers,clocks")
    statuses = {check["name"]: check["status"] for check in result["checks"]}
    assert statuses == {"etcd-members": "FAIL", "api-servers": "FAIL", "clocks": "UNKNOWN"}
    assert "because etcd has lost its quorum" in str(result["findings"])
    assert not list(tmp_path.rglob("discovered.json"))
