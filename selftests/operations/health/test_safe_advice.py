"""Health advises only what works on the node's release, and says when a repair is dangerous."""

import pytest

from rke2_acceptance.cluster.queries.finding_catalog import list_repair_steps
from rke2_acceptance.common.findings.catalog import find_entry
from rke2_acceptance.operations.health.checks.certificates import get_renewal_period
from selftests.operations.health.harness import fault, reply
from selftests.operations.health.node_changes import write


@pytest.mark.parametrize(
    ("days", "versions"),
    [
        (90, ["v1.29.15", "v1.30.12", "v1.31.8", "v1.32.4", "v1.33.0", "dev"]),
        (120, ["v1.30.13", "v1.31.9", "v1.32.5", "v1.33.1", "v1.34.0"]),
    ],
)
def test_the_renewal_period_of_each_release(days, versions):
    assert {get_renewal_period(f"{version}+rke2r1").days for version in versions} == {days}


@pytest.mark.parametrize(
    ("version", "days", "restarts"),
    [("v1.32.4", 100, False), ("v1.32.4", 80, True), ("v1.32.5", 100, True)],
)
def test_a_restart_is_advised_only_if_it_renews_the_certificate(lab, version, days, restarts):
    binary = reply("rke-cp02", "--version", f"rke2 version {version}+rke2r1 (a)\n")
    result = lab.run("H1", fault("certificates-end", node="rke-cp02", days=days), binary)
    assert result.levels == {"H1.expiry rke-cp02": "WARN"}
    assert ("systemctl restart" in result.text) is restarts


def test_the_conntrack_table_is_enlarged_in_a_way_that_survives_a_restart(lab):
    full = write("/proc/sys/net/netfilter/nf_conntrack_count", "131000\n")
    (finding,) = lab.run("H40", full).findings
    assert "conntrack-max-per-core" in list_repair_steps(finding)[0]


def test_a_missing_profile_comes_with_the_danger_of_adding_it(lab):
    findings = lab.run("H37", example="single-server", cis_profile=True).findings
    assert [finding.code for finding in findings] == ["H37.profile"]
    assert "will not start" in list_repair_steps(findings[0])[0]


def test_disabling_an_add_on_comes_with_its_danger():
    assert "uninstalls the chart" in find_entry("H30.add-on").repair
