"""Tests of 0.6: each VM has a complete snapshot from before RKE2 first started."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.cluster.inventory.cluster import ProxmoxNode, Vm
from rke2_acceptance.cluster.queries.host.clocks import Skew
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.attestations import Attestation
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.preconditions.proxmox import (
    FirstStart,
    ProxmoxSnapshots,
    SnapshotDetail,
    VmSnapshots,
    check_vm_snapshots_predate_rke2,
    require_inaccessible_vms_attested,
    summarize_vm_snapshots,
)
from selftests.components.world import wetopi

NAME = "pre-rke2-apply"
STARTED = datetime(2026, 8, 30, 1, 0, tzinfo=UTC)
CLUSTER = wetopi()
LIMITS = CLUSTER.limits
EXACT = Skew(0.0, 0.0)
NO_RESPONSE = Unknown("no answer")


def vm(minutes=-60, **change):
    """Return a VM whose snapshot was taken this many minutes after the first start."""
    good = VmSnapshots(
        machine="rke-cp01",
        vm=Vm("ns1", 8011),
        names=("before", NAME),
        detail=SnapshotDetail(STARTED + timedelta(minutes=minutes), ""),
        clock=EXACT,
    )
    return replace(good, **change)


def first_start(**change):
    good = FirstStart("rke-cp01", STARTED, STARTED + timedelta(minutes=2), EXACT)
    return replace(good, **change)


def check_vm(vm_snapshots, first=None):
    return "; ".join(
        check_vm_snapshots_predate_rke2(
            ProxmoxSnapshots(NAME, (vm_snapshots,), first or first_start()), LIMITS
        )
    )


def inconclusive_reason(vm_snapshots, first=None):
    with pytest.raises(InconclusiveError) as caught:
        check_vm(vm_snapshots, first)
    return str(caught.value)


def test_an_older_complete_snapshot_passes():
    assert check_vm(vm()) == ""


@pytest.mark.parametrize(
    "names", [(), (f"{NAME}-2",), (NAME.upper(),), ("x" + NAME,), (NAME[:-1],)]
)
def test_the_name_must_match_exactly(names):
    message = check_vm(vm(names=names))
    assert f"rke-cp01 (VM 8011 on ns1) has no snapshot {NAME}" in message
    assert "tell the lead" in message


def test_before_the_first_start_the_next_step_is_to_take_it():
    before = first_start(directory_created=None, cluster_created=NO_RESPONSE, clock=NO_RESPONSE)
    assert check_vm(vm(), before) == ""
    message = check_vm(vm(names=()), before)
    assert "it has no snapshots at all" in message
    assert f"before phase B, on ns1: qm snapshot 8011 {NAME}" in message


@pytest.mark.parametrize("state", ["prepare", "delete"])
def test_an_incomplete_snapshot_fails(state):
    message = check_vm(vm(detail=SnapshotDetail(STARTED - timedelta(hours=1), state)))
    assert f"is incomplete (snapstate `{state}`)" in message


def test_an_incomplete_snapshot_is_replaced_only_before_the_first_start():
    incomplete = vm(detail=SnapshotDetail(STARTED, "prepare"))
    message = check_vm(incomplete, first_start(directory_created=None))
    assert message.index("qm delsnapshot 8011") < message.index("qm snapshot 8011")
    assert "delsnapshot" not in check_vm(incomplete)


def test_a_newer_snapshot_fails_even_if_one_start_time_is_unknown():
    assert "had started on rke-cp01 by 2026-08-30T01:00:00Z" in check_vm(vm(5))
    assert "by 2026-08-30T01:00:00Z" in check_vm(vm(5), first_start(cluster_created=NO_RESPONSE))
    assert "by 2026-08-30T01:02:00Z" in check_vm(vm(5), first_start(directory_created=NO_RESPONSE))


def test_seconds_that_are_too_close_prove_no_order():
    limit = LIMITS.clock_skew + 1
    for seconds in (-limit, 0.0, limit):
        assert "too close" in inconclusive_reason(vm(seconds / 60))
    assert check_vm(vm((-limit - 1) / 60)) == ""
    assert check_vm(vm((limit + 1) / 60)) != ""


@pytest.mark.parametrize(
    ("vm_snapshots", "first"),
    [
        (vm(names=NO_RESPONSE), first_start()),
        (vm(detail=NO_RESPONSE), first_start()),
        (vm(clock=NO_RESPONSE), first_start()),
        (vm(), first_start(clock=NO_RESPONSE)),
        (vm(), first_start(directory_created=NO_RESPONSE)),
        (vm(), first_start(cluster_created=NO_RESPONSE)),
        (vm(), first_start(directory_created=NO_RESPONSE, cluster_created=NO_RESPONSE)),
    ],
)
def test_unknown_values_are_inconclusive(vm_snapshots, first):
    assert inconclusive_reason(vm_snapshots, first) == "no answer"


def test_clock_skew_is_inconclusive_unless_the_snapshot_is_clearly_older():
    ahead = LIMITS.clock_skew + 1
    assert check_vm(vm(clock=Skew(ahead, 0.1))) == ""
    assert "differ by 3.0 s" in inconclusive_reason(vm(-0.1, clock=Skew(ahead, 0.1)))
    assert "differ by 7200.0 s" in inconclusive_reason(vm(clock=Skew(-7200.0, 0.1)))
    assert "differ by 3.0 s" in inconclusive_reason(vm(5, clock=Skew(-ahead, 0.1)))
    # Both clocks may be wrong, as long as they agree with each other.
    assert check_vm(vm(clock=Skew(90.0, 0.1)), first_start(clock=Skew(90.5, 0.1))) == ""
    # A slow response widens the uncertainty but does not count as skew.
    assert check_vm(vm(clock=Skew(ahead, 1.5))) == ""


def test_a_rebuilt_server_does_not_make_a_snapshot_look_older():
    rebuilt = first_start(directory_created=STARTED + timedelta(days=9))
    assert "the order is unknown" in inconclusive_reason(vm(), rebuilt)
    assert "by 2026-08-30T01:02:00Z" in check_vm(vm(60), rebuilt)


def test_an_unknown_vm_does_not_hide_another_vms_failure():
    snapshots = ProxmoxSnapshots(
        NAME, (vm(names=NO_RESPONSE), vm(machine="rke-cp02", names=())), first_start()
    )
    (message,) = check_vm_snapshots_predate_rke2(snapshots, LIMITS)
    assert message.startswith("rke-cp02")


def with_access(*nodes):
    return replace(
        CLUSTER, proxmox=tuple(ProxmoxNode(name, "192.0.2.1", 22, "root") for name in nodes)
    )


def attesting(text):
    return lambda: Attestation("0.6", text, "ada", "now")


def no_attestation():
    raise InconclusiveError("nobody has attested it")


ALL = "8001, 8011, 8012, 8013, 8021, 8022, 8023 and 8031."
ALL_NODES = sorted({vm.proxmox_node for vm in CLUSTER.vms.values() if vm})


def test_wetopis_inventory_gives_no_access_and_knows_all_eight():
    assert len(CLUSTER.vms_without_access) == 8
    assert None not in CLUSTER.vms.values()
    assert require_inaccessible_vms_attested(attesting(ALL), CLUSTER) == ()
    assert require_inaccessible_vms_attested(attesting(" ".join(CLUSTER.vms)), CLUSTER) == ()


@pytest.mark.parametrize(
    "text", [ALL.replace("8031", "80311"), ALL.replace("8031", "VM8031"), ALL.replace("8031", "")]
)
def test_the_attestation_must_name_every_inaccessible_vm(text):
    with pytest.raises(InconclusiveError, match=r"does not name wetopi-natgw01;"):
        require_inaccessible_vms_attested(attesting(text), CLUSTER)


def test_a_missing_attestation_lists_the_vms_that_need_it():
    with pytest.raises(
        InconclusiveError, match=r"^nobody has attested it \(rke-cp02: not accessible"
    ):
        require_inaccessible_vms_attested(
            no_attestation, with_access(*(node for node in ALL_NODES if node != "ns3226939"))
        )


def test_no_attestation_is_needed_with_access_to_every_vm():
    assert require_inaccessible_vms_attested(no_attestation, with_access(*ALL_NODES)) == ()


def test_a_vm_without_an_id_is_attested_by_name():
    gateway = CLUSTER.gateway
    assert gateway is not None
    cluster = replace(with_access(*ALL_NODES), gateway=replace(gateway, vm=None))
    assert cluster.vms_without_access == ("wetopi-natgw01",)
    assert require_inaccessible_vms_attested(attesting("wetopi-natgw01: seen"), cluster) == ()


def test_the_facts_show_which_vms_were_queried():
    snapshots = ProxmoxSnapshots(
        NAME, (vm(), vm(machine="rke-cp02", detail=NO_RESPONSE)), first_start()
    )
    facts = summarize_vm_snapshots(
        snapshots, with_access(*(node for node in ALL_NODES if node != "ns3226939"))
    )
    assert facts["rke-cp01"] == "2026-08-30T00:00:00Z"
    assert facts["rke-cp02"] == "not queried: no access"
