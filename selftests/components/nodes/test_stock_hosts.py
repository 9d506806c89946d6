"""A freshly installed host never fails a host rule, and RKE2's own advice ends its warnings."""

import pytest

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.components.nodes.start_rules.host_rules import check_host
from selftests.components.nodes.stock_hosts import (
    AGENT,
    ROCKY,
    ROCKY_CLOUD,
    SERVER,
    SLES,
    SLES_SP6,
    UBUNTU,
    build_host,
)


@pytest.mark.parametrize("node", [SERVER, AGENT], ids=["server", "agent"])
@pytest.mark.parametrize("settings", [None, {}])
@pytest.mark.parametrize(
    ("stock", "warnings"),
    [
        (UBUNTU, []),
        (ROCKY, ["firewalld", "network-manager"]),
        (ROCKY_CLOUD, ["network-manager", "host-iptables-missing"]),
        (SLES, ["firewalld", "forwarding-file"]),
        (SLES_SP6, ["firewalld", "forwarding-file"]),
    ],
    ids=["ubuntu-24.04", "rocky-9", "rocky-9-cloud", "sles-15-sp5", "sles-15-sp6"],
)
def test_a_stock_host_gets_at_most_warnings(stock, warnings, settings, node):
    findings = check_host(build_host(None, settings, node=node, stock=stock), has_run=False)
    assert [finding.code for finding in findings] == warnings
    assert all(finding.level is Level.WARN and finding.fix for finding in findings)


@pytest.mark.parametrize(("name", "warns"), [("90-rke2.conf", False), ("60-rke2.conf", True)])
def test_a_later_file_overrides_yast_under_the_other_name_of_the_parameter(name, warns):
    path = f"/etc/sysctl.d/{name}"
    facts = {
        "paths": f"{SLES['paths']}\n{path}",
        "forwarding": f"{SLES['forwarding'][1]}\n{path}:net.ipv4.conf.all.forwarding=1",
    }
    findings = check_host(build_host(facts, stock=SLES), has_run=False)
    assert ("forwarding-file" in [finding.code for finding in findings]) == warns
