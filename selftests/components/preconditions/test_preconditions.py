"""Tests of phase 0: the cluster's network settings and the workstation."""

from dataclasses import replace
from ipaddress import ip_address, ip_network

import pytest

from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.preconditions.bastion import ToolVersion
from rke2_acceptance.components.preconditions.group_variables import (
    check_network_settings_consistent,
)
from rke2_acceptance.components.preconditions.workstation import (
    WorkstationState,
    check_workstation_ready,
)
from selftests.components.preconditions.git_helpers import get_outcome
from selftests.components.world import wetopi

CLUSTER = wetopi()


def test_the_wetopi_settings_are_consistent():
    assert check_network_settings_consistent(CLUSTER) == ()


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"vip": ip_address("10.99.0.1")}, "the VIP 10.99.0.1 is not in the node LAN"),
        ({"services": ip_network("10.64.0.0/16")}, "overlap"),
        ({"tls_san": (ip_address("10.72.0.20"),)}, "10.72.0.21 is missing from the TLS names"),
        (
            {"tls_san": (*CLUSTER.network.tls_san, ip_address("10.72.0.99"))},
            "10.72.0.99 is a TLS name, but neither",
        ),
    ],
)
def test_inconsistent_settings_are_reported(change, message):
    cluster = replace(CLUSTER, network=replace(CLUSTER.network, **change))
    assert message in "; ".join(check_network_settings_consistent(cluster))


@pytest.mark.parametrize(
    ("version", "pinned", "verdict"),
    [
        ("2.21.3", "2.21.3", "PASS"),
        ("2.21.30", "2.21.3", "FAIL"),
        ("2.21.3rc1", "2.21.3", "FAIL"),
        (None, "2.21.3", "FAIL"),
        (None, None, "FAIL"),
        ("2.21.3", None, "UNKNOWN"),
        (Unknown("no answer"), "2.21.3", "UNKNOWN"),
    ],
)
def test_ansible_is_the_pinned_one(version, pinned, verdict):
    request = HostCommand(WORKSTATION, "ansible-playbook --version", 5)
    state = WorkstationState(ToolVersion("ansible-core", request, version), "rke-cp01")
    cluster = replace(CLUSTER, versions={"ansible-core": pinned} if pinned else {})
    assert get_outcome(lambda: check_workstation_ready(state, cluster))[0] == verdict


def test_an_unreachable_first_server_is_inconclusive():
    request = HostCommand(WORKSTATION, "ansible-playbook --version", 5)
    state = WorkstationState(ToolVersion("ansible-core", request, "2.21.3"), Unknown("unreachable"))
    assert get_outcome(lambda: check_workstation_ready(state, CLUSTER)) == (
        "UNKNOWN",
        "unreachable",
    )
