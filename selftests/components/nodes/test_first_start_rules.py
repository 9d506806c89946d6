"""The host rules that can fail a first start, but never stop a roll or a restore."""

from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.context import collect_findings
from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.components.nodes.start_rules import host_rules
from selftests.components.nodes.stock_hosts import NETFILTER_MODULES, SERVER, build_host
from selftests.components.nodes.test_host_rules import FAIL, WARN, WITH_DATA, describe, judge
from selftests.operations.rolls.test_gate_refusals import run_check

RHEL_10 = {f"module-{name}": (1, "") for name in NETFILTER_MODULES}
WITHOUT_PROXY = {"disable-kube-proxy": "true"}
OTHER_ADDRESS = {"bind-address": "192.168.1.99"}


def free_space(mebibytes, size=20_000):
    return {"free-space": f"1K-blocks Avail\n{size * 1024} {mebibytes * 1024}"}


@pytest.mark.parametrize(
    ("code", "facts", "settings", "expected"),
    [
        ("module-missing", RHEL_10, {}, FAIL),
        ("module-missing", RHEL_10, None, FAIL),
        ("module-missing", RHEL_10, {"cni": "cilium"}, FAIL),
        ("module-missing", RHEL_10, {"cni": "cilium"} | WITHOUT_PROXY, ""),
        ("module-missing", RHEL_10, {"cni": "calico"} | WITHOUT_PROXY, WARN),
        ("module-missing", RHEL_10, {"kube-proxy-arg": "proxy-mode=nftables"}, WARN),
        ("module-missing", {"module-nft_compat": (1, "")}, {}, WARN),
        ("module-missing", {"module-br_netfilter": (1, "")}, {}, FAIL),
        ("module-missing", {"module-br_netfilter": (1, "")}, {"cni": "calico"}, ""),
        ("module-missing", {"module-ip_set": (1, "")}, {"cni": "calico"}, FAIL),
        ("module-missing", {"module-ip_set": (1, "")}, {"cni": "cilium"}, ""),
        ("disk-full", free_space(511), {}, FAIL),
        ("disk-full", free_space(511) | WITH_DATA, {}, WARN),
        ("disk-full", free_space(512), {}, WARN),
        ("disk-full", free_space(4096), {}, ""),
        ("disk-full", free_space(4999, size=100_000), {}, WARN),
        ("disk-full", free_space(5000, size=100_000), {}, ""),
        ("address-not-on-host", {}, OTHER_ADDRESS, FAIL),
        (
            "address-not-on-host",
            {"nonlocal-bind": "/proc/sys/net/ipv4/ip_nonlocal_bind:1"},
            OTHER_ADDRESS,
            WARN,
        ),
        *(
            ("address-not-on-host", {}, {"bind-address": address}, "")
            for address in ("192.168.1.10", "0.0.0.0", "::", "127.0.0.1")
        ),
    ],
)
def test_modules_space_and_the_bind_address_stop_only_a_first_start(
    code, facts, settings, expected
):
    assert judge(code, facts, settings) == expected
    # Rolls and restores both apply the host rules through this check.
    check = collect_findings(host_rules.check_host_can_restart(MagicMock(), SERVER))
    findings = run_check(check, build_host(facts, settings))
    assert {finding.level for finding in findings} <= {Level.WARN}


def test_the_missing_modules_of_rhel_10_are_one_finding():
    observed = describe("module-missing", RHEL_10)
    assert observed == "its kernel lacks the modules xt_comment, nft_compat, br_netfilter, ip_set"
