"""Tests that a lost connection does not hide what the last poll of a wait has found."""

from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from itertools import chain, repeat

import pytest

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Fix,
    ProvisionalFinding,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.polling import (
    WaitPolicy,
    check_eventually,
    poll_until,
    wait_for,
)
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.cilium.lan import CiliumLan, wait_until_connected
from rke2_acceptance.components.secrets.encryption import (
    ClusterEncryption,
    EncryptionStatus,
    wait_for_encryption_status,
)
from selftests.components.gate_runner import FakeClock
from selftests.components.installed import build_cilium_world
from selftests.components.world import wetopi

LOST = Finding("the bastion is unreachable", code=FindingCode.SSH_UNREACHABLE)
FAULT = Finding("CoreDNS is not Ready", details=["CrashLoopBackOff"], hint=Fix("Restart it."))
OTHER_FAULT = Finding("CoreDNS has no pod")
YOUNG = ProvisionalFinding("it has just restarted")


def wait(*arguments, shared="", **options):
    clock = FakeClock()
    return poll_until(*arguments, clock=lambda: clock.now, sleep=clock.sleep, **options)


def poll_eventually(check):
    check_eventually(check, wait, WaitPolicy("", 10, 1), "it runs")


def poll_for_an_election(check):
    wait_for(check, wait, wetopi().limits, "it runs")


def poll_in_a_context(check):
    ctx = Context(wetopi(), None, "next.test", datetime.now(UTC), {}, wait=wait)
    ctx.require_eventually(lambda _ctx: check(), description="it runs", within=10)


def lose_connection_after(poll, *samples):
    """Return the findings of a wait whose connection is lost for good after these samples."""

    def check(remaining):
        if (sample := next(remaining)) is LOST:
            raise InconclusiveError(LOST)
        return (sample,)

    with pytest.raises(InconclusiveError) as caught:
        poll(partial(check, chain(samples, repeat(LOST))))
    return split_into_findings(caught.value)


@pytest.mark.parametrize("poll", [poll_eventually, poll_for_an_election, poll_in_a_context])
@pytest.mark.parametrize("earlier", [(), (OTHER_FAULT,), (YOUNG, LOST)])
def test_the_faults_of_the_last_poll_are_quoted_without_their_repair(poll, earlier):
    lost, quote = lose_connection_after(poll, *earlier, FAULT)
    assert lost.code == FindingCode.SSH_UNREACHABLE
    # A finding with another code is what ends the gate's earlier PASS.
    assert not quote.code
    assert quote == "the last conclusive poll found: CoreDNS is not Ready (CrashLoopBackOff)"


@pytest.mark.parametrize("poll", [poll_eventually, poll_for_an_election])
@pytest.mark.parametrize("samples", [(), (YOUNG,), (FAULT, YOUNG)])
def test_without_a_fault_in_the_last_poll_only_the_connection_is_reported(poll, samples):
    assert lose_connection_after(poll, *samples) == [LOST]


def test_an_inconclusive_first_attempt_is_no_fault():
    (finding,) = lose_connection_after(poll_in_a_context)
    assert "last conclusive poll" not in finding


def test_different_encryption_hashes_are_quoted():
    differing = EncryptionStatus("start", "aescbckey", enabled=True, hashes_match=False)
    statuses = chain([differing], repeat(Unknown(LOST)))

    def sample():
        return ClusterEncryption({"rke-cp01": next(statuses)}, Unknown(LOST))

    def poll(_check):
        wait_for_encryption_status(sample, wait, wetopi().limits, within=60.0)

    lost, quote = lose_connection_after(poll)
    assert lost.code == FindingCode.SSH_UNREACHABLE
    assert quote.where == "rke-cp01"
    assert "the last conclusive poll found: " in quote


@pytest.mark.parametrize("is_api_lost", [True, False])
def test_a_failed_probe_between_cilium_agents_is_quoted(is_api_lost):
    world = build_cilium_world()
    world.cut_off("rke-cp03")
    first = CiliumLan(world.cluster, world).connectivity()
    samples = iter([first])

    def poll(_check):
        wait_until_connected(sample, wait, WaitPolicy("", 10, 1))

    def sample():
        if lan := next(samples, None):
            return lan
        if is_api_lost:
            raise InconclusiveError(LOST)
        return replace(
            first, tunnel=replace(first.tunnel, errors={}, unknown={"rke-cp01": Unknown(LOST)})
        )

    _, quote = lose_connection_after(poll)
    assert quote.startswith("the last conclusive poll found: ")
    assert "rke-cp03" in quote
