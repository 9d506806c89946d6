"""An acceptance of an earlier release covers the same fault in today's words, and no other."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, combine_findings, format_findings
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.components.ceph.network import hops
from rke2_acceptance.components.nodes.start_rules.values import check_no_pending_reset
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.session.order.accepted_gates import describe_changed_faults
from rke2_acceptance.session.outcomes import GateAttempt
from selftests.components.nodes.fake_queries import parse_startup
from selftests.session.acceptance.test_fault_identities import load_cluster, serialize

OLD_EXPECTATION = "must be an address of the gateway"
NEW_EXPECTATION = f"{OLD_EXPECTATION} on the node LAN"
ON_SERVER = "pod `shop/web` is on server-1"
NOT_LISTED = "its namespace is neither a known add-on's nor in `health.platform_namespaces`"
NO_ADD_ON = "does not require a server and is no known add-on"
INVALID_YAML = "config.yaml is not valid YAML at line 3, so RKE2 would not start"


def covers(accepted, findings):
    attempt = GateAttempt(get_gate("E.0"), None, "E.0", datetime.now(UTC))
    attempt.errors["call"] = CheckFailedError(format_findings(findings))
    return not describe_changed_faults(accepted, attempt, load_cluster())


def check_first_hop(address):
    monitor = "192.168.96.10"
    path = hops.parse_traceroute(
        f"traceroute to {monitor} ({monitor}), 4 hops max, 60 byte packets\n"
        f" 1  {address}  0.412 ms\n 2  {monitor}  0.512 ms\n",
    )
    return list(hops._check_gateway_then_monitor(path, {"10.72.0.1"}, monitor, may_be_silent=False))


@pytest.mark.parametrize("expected", [OLD_EXPECTATION, NEW_EXPECTATION])
@pytest.mark.parametrize("has_digests", [True, False])
def test_an_accepted_first_hop_stays_accepted(expected, has_digests):
    (finding,) = check_first_hop("10.72.0.3")
    accepted = serialize([finding.copy_with(expected=expected)])
    if not has_digests:
        del accepted["identities"], accepted["text_digest"]
    assert covers(accepted, [finding])
    assert not covers(accepted, check_first_hop("10.72.0.4"))
    assert not covers(accepted, [finding, Finding("hop 2 is not the monitor")])


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (
            Finding("hop 1 to 10.0.0.1 does not reply", expected=OLD_EXPECTATION),
            Finding("hop 1 to 10.0.0.1 does not reply", expected=NEW_EXPECTATION),
        ),
        (
            Finding("the route to 10.0.0.1 goes through 10.0.0.2, not through the gateway"),
            Finding("the route to 10.0.0.1 goes through 10.0.0.2", expected=NEW_EXPECTATION),
        ),
        (
            Finding("the StorageClass uses the pool rbd", expected="expected kubernetes"),
            Finding("in storageclass.yaml, pool is 'rbd', expected 'kubernetes'"),
        ),
        (
            Finding(
                "pod `shop/web` is on server-1",
                details=["it tolerates the taint only without naming its key, and its namespace"],
            ),
            Finding(
                "pod `shop/web` is on server-1",
                details=["it tolerates the taint, but its namespace"],
            ),
        ),
        *(
            (
                Finding(ON_SERVER, details=[f"it tolerates the taint{earlier} {NOT_LISTED}"]),
                Finding(ON_SERVER, details=[f"it tolerates the taint, but {NO_ADD_ON}"]),
            )
            for earlier in (", but", " only without naming its key, and")
        ),
        (Finding(INVALID_YAML), Finding(f"{INVALID_YAML}; found a tab in line 3")),
        (Finding(INVALID_YAML), Finding(f"{INVALID_YAML}; found a no-break space in line 2")),
        (
            Finding(f"{INVALID_YAML}; found a tab in line 3: indent with spaces"),
            Finding(INVALID_YAML),
        ),
        (
            Finding("agent-1 was never told to reboot"),
            Finding("agent-1 was never told to reboot", details=["sudo: refused"]),
        ),
        (
            Finding("virtual_ipaddress is 10.0.0.1/24", expected="expected 10.0.0.9/24"),
            Finding(
                "virtual_ipaddress has 10.0.0.1, which is the address of rke-cp01",
                expected="expected only 10.0.0.9/24",
            ),
        ),
    ],
)
def test_each_rewording_is_covered_alone_and_beside_a_failure(old, new):
    assert covers(serialize([Finding(old, where="rke-cp02")]), [Finding(new, where="rke-cp02")])
    assert not covers(serialize([Finding(old, where="rke-cp02")]), [Finding(new, where="other")])
    failure = Finding("it is down")
    assert covers(serialize(combine_findings([failure], [old])), combine_findings([failure], [new]))


@pytest.mark.parametrize("detail", ["drift was seen", "drift was not seen as OutOfSync"])
def test_an_accepted_drift_that_was_not_healed_stays_accepted(detail):
    first = Finding("ConfigMap a/b still differs from its original state", details=[detail])
    second = Finding("no sync operation has started since the edit")
    accepted = serialize([first, second.copy_with(details=(detail,))])
    assert covers(accepted, [first, second])
    assert not covers(accepted, [first, Finding("no sync operation has healed it")])


def test_a_drift_that_was_not_healed_stays_accepted_although_its_detail_is_printed_once():
    first, second = Finding("it still differs"), Finding("no sync has started")
    accepted = serialize([Finding(item, details=["drift was seen"]) for item in (first, second)])
    assert covers(accepted, [Finding(first, details=["drift was seen"]), second])
    unseen = Finding(first, details=["drift was not seen as OutOfSync"])
    assert not covers(accepted, [unseen, second])


@pytest.mark.parametrize("other", ["", "server: https://192.0.2.1:9345"])
def test_an_accepted_reset_stays_accepted(other):
    (finding,) = check_no_pending_reset(parse_startup(f"cluster-reset: true\n{other}"))
    old = "its `cluster-reset` is set, so its next start would reset etcd to this one member"
    assert covers(serialize([finding.copy_with(observed=old)]), [finding])
