"""0.6: each VM has its snapshot, whole, and from before the first start."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.components.preconditions.first_start import FirstStart
from rke2_acceptance.components.preconditions.proxmox import (
    ProxmoxSnapshots,
    SnapshotDetail,
    VmSnapshots,
    check_vm_snapshots_predate_rke2,
    require_inaccessible_vms_attested,
    summarize_vm_snapshots,
)
from rke2_acceptance.inventory.attestations import Attestation
from rke2_acceptance.inventory.cluster import ProxmoxNode, Vm
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.clock import Skew
from rke2_acceptance.queries.results import Unknown
from selftests.components.world import wetopi

NAME = "pre-rke2-apply"
STARTED = datetime(2026, 8, 30, 1, 0, tzinfo=UTC)
CLUSTER = wetopi()
LIMITS = CLUSTER.limits
EXACT = Skew(0.0, 0.0)
WHY = Unknown("no answer")


def vm(minutes=-60, **change):
    """A VM whose snapshot is so many minutes younger than the first start."""
    good = VmSnapshots(
        machine="rke-cp01",
        vm=Vm("ns1", 8011),
        names=("before", NAME),
        detail=SnapshotDetail(STARTED + timedelta(minutes=minutes), ""),
        clock=EXACT,
    )
    return replace(good, **change)


def started(**change):
    good = FirstStart("rke-cp01", STARTED, STARTED + timedelta(minutes=2), EXACT)
    return replace(good, **change)


def judged(one, first=None):
    return "; ".join(
        check_vm_snapshots_predate_rke2(ProxmoxSnapshots(NAME, (one,), first or started()), LIMITS)
    )


def undecided(one, first=None):
    with pytest.raises(InconclusiveError) as caught:
        judged(one, first)
    return str(caught.value)


def test_an_older_whole_snapshot_is_good():
    assert judged(vm()) == ""


@pytest.mark.parametrize(
    "names", [(), (f"{NAME}-2",), (NAME.upper(),), ("x" + NAME,), (NAME[:-1],)]
)
def test_only_the_very_name_counts(names):
    said = judged(vm(names=names))
    assert f"rke-cp01 (VM 8011 on ns1) has no snapshot {NAME}" in said
    assert "tell the lead" in said


def test_before_the_first_start_the_next_step_is_to_take_it():
    before = started(folder=None, cluster=WHY, clock=WHY)
    assert judged(vm(), before) == ""
    said = judged(vm(names=()), before)
    assert "nor any other" in said
    assert f"before phase B, on ns1: qm snapshot 8011 {NAME}" in said


@pytest.mark.parametrize("state", ["prepare", "delete"])
def test_what_was_cut_short_is_no_snapshot(state):
    said = judged(vm(detail=SnapshotDetail(STARTED - timedelta(hours=1), state)))
    assert f"is not whole (snapstate `{state}`)" in said


def test_a_younger_one_is_a_known_no_whatever_else_is_not_known():
    assert "had started on rke-cp01 by 2026-08-30T01:00:00Z" in judged(vm(5))
    assert "by 2026-08-30T01:00:00Z" in judged(vm(5), started(cluster=WHY))
    assert "by 2026-08-30T01:02:00Z" in judged(vm(5), started(folder=WHY))


def test_seconds_that_are_too_close_prove_no_order():
    limit = LIMITS.clock_skew + 1
    for seconds in (-limit, 0.0, limit):
        assert "too close" in undecided(vm(seconds / 60))
    assert judged(vm((-limit - 1) / 60)) == ""
    assert judged(vm((limit + 1) / 60)) != ""


@pytest.mark.parametrize(
    ("one", "first"),
    [
        (vm(names=WHY), started()),
        (vm(detail=WHY), started()),
        (vm(clock=WHY), started()),
        (vm(), started(clock=WHY)),
        (vm(), started(folder=WHY)),
        (vm(), started(cluster=WHY)),
        (vm(), started(folder=WHY, cluster=WHY)),
    ],
)
def test_what_is_not_known_is_not_green(one, first):
    assert undecided(one, first) == "no answer"


def test_clocks_that_differ_compare_nothing():
    ahead = LIMITS.clock_skew + 1
    assert "differ by 3.0 s" in undecided(vm(clock=Skew(ahead, 0.1)))
    assert "differ by 3.0 s" in undecided(vm(5, clock=Skew(-ahead, 0.1)))
    # Both may be wrong by as much, as long as they agree.
    assert judged(vm(clock=Skew(90.0, 0.1)), started(clock=Skew(90.5, 0.1))) == ""
    # A slow answer does not make a clock wrong.
    assert judged(vm(clock=Skew(ahead, 1.5))) == ""


def test_a_machine_made_anew_does_not_make_a_snapshot_older():
    anew = started(folder=STARTED + timedelta(days=9))
    assert "order not proved" in undecided(vm(), anew)
    assert "by 2026-08-30T01:02:00Z" in judged(vm(60), anew)


def test_one_unknown_hides_no_other_ones_fault():
    seen = ProxmoxSnapshots(NAME, (vm(names=WHY), vm(machine="rke-cp02", names=())), started())
    (said,) = check_vm_snapshots_predate_rke2(seen, LIMITS)
    assert said.startswith("rke-cp02")


def with_access(*nodes):
    return replace(
        CLUSTER, proxmox=tuple(ProxmoxNode(name, "192.0.2.1", 22, "root") for name in nodes)
    )


def saying(text):
    return lambda: Attestation("0.6", text, "ada", "now")


def nobody():
    raise InconclusiveError("nobody has stated it")


ALL = "8001, 8011, 8012, 8013, 8021, 8022, 8023 and 8031."
EVERYWHERE = sorted({vm.proxmox_node for vm in CLUSTER.vms.values() if vm})


def test_wetopis_inventory_gives_no_access_and_knows_all_eight():
    assert len(CLUSTER.vms_without_access) == 8
    assert None not in CLUSTER.vms.values()
    assert require_inaccessible_vms_attested(saying(ALL), CLUSTER) == ()
    assert require_inaccessible_vms_attested(saying(" ".join(CLUSTER.vms)), CLUSTER) == ()


@pytest.mark.parametrize(
    "text", [ALL.replace("8031", "80311"), ALL.replace("8031", "VM8031"), ALL.replace("8031", "")]
)
def test_a_statement_names_every_vm_that_is_not_asked_for(text):
    with pytest.raises(InconclusiveError, match=r"does not name wetopi-natgw01;"):
        require_inaccessible_vms_attested(saying(text), CLUSTER)


def test_without_a_statement_the_vms_that_need_one_are_named():
    with pytest.raises(InconclusiveError, match=r"^nobody has stated it \(rke-cp02: no access"):
        require_inaccessible_vms_attested(
            nobody, with_access(*(each for each in EVERYWHERE if each != "ns3226939"))
        )


def test_with_access_to_every_vm_nothing_is_stated():
    assert require_inaccessible_vms_attested(nobody, with_access(*EVERYWHERE)) == ()


def test_a_vm_of_which_nothing_is_known_is_stated_by_name():
    gateway = CLUSTER.gateway
    assert gateway is not None
    cluster = replace(with_access(*EVERYWHERE), gateway=replace(gateway, vm=None))
    assert cluster.vms_without_access == ("wetopi-natgw01",)
    assert require_inaccessible_vms_attested(saying("wetopi-natgw01: seen"), cluster) == ()


def test_the_record_says_what_was_asked_for():
    seen = ProxmoxSnapshots(NAME, (vm(), vm(machine="rke-cp02", detail=WHY)), started())
    said = summarize_vm_snapshots(
        seen, with_access(*(each for each in EVERYWHERE if each != "ns3226939"))
    )
    assert said["rke-cp01"] == "2026-08-30T00:00:00Z"
    assert said["rke-cp02"] == "not asked for: no access"
