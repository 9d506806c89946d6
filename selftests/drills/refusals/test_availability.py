"""Each result that is not a ready API prevents a drill, fails it, or makes it inconclusive."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.transport import errors
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.availability.gaps import (
    AllowedGap,
    check_api_availability,
    compute_availability,
)
from rke2_acceptance.drills.availability.monitor import AvailabilityMonitor
from rke2_acceptance.drills.availability.sampler import ApiProbe, BastionProbe
from rke2_acceptance.drills.availability.samples import ProbeResult, ResultKind, SampleTarget
from selftests.drills.refusals.harness import run
from selftests.drills.test_end_of_sampling import measure
from selftests.drills.test_outages import LIMITS, STEP, after, lane, measured
from selftests.drills.test_sampler import fake_probes, running

OUTAGES = [
    *("not-ok", "401", "403", "status", "not-http"),
    *("tls", "closed", "refused", "no-route", "timeout"),
]
UNOBSERVED = ["link", "missed", "unfinished"]


def check_with_one_result(target, kind):
    """Check a drill that allows neither an outage nor blind time, and has one such sample."""
    samples = [sample for other in SampleTarget for sample in lane(other, "...")]
    index = samples.index(lane(SampleTarget(target), "...")[1])
    samples[index] = replace(samples[index], result=ProbeResult(ResultKind(kind)))
    limits = replace(LIMITS, sampler_blind=0.0)
    return check_api_availability(compute_availability(samples, STEP), [], limits, fault_time=0.0)


@pytest.mark.parametrize("target", ["new", "reused"])
@pytest.mark.parametrize("kind", OUTAGES)
def test_each_failure_of_either_connection_is_an_outage(target, kind):
    (finding,) = check_with_one_result(target, kind)
    assert "no outage is allowed" in finding


@pytest.mark.parametrize("target", ["new", "reused", "control"])
@pytest.mark.parametrize("kind", UNOBSERVED)
def test_a_sample_that_was_not_taken_is_neither_a_pass_nor_an_outage(target, kind):
    with pytest.raises(InconclusiveError, match="could not be sampled"):
        check_with_one_result(target, kind)


@pytest.mark.parametrize(
    ("response", "kind"),
    [
        ((200, b"ok"), "ok"),
        ((200, b"not ok"), "not-ok"),
        ((401, b"ok"), "401"),
        ((403, b"ok"), "403"),
        ((500, b"ok"), "status"),
        (errors.ResponseTimeoutError("it failed"), "timeout"),
        (errors.IncompleteResponseError(), "closed"),
        (errors.ResponseTooLargeError("it failed"), "not-http"),
        (errors.EndpointError("it failed"), "not-http"),
        (errors.ChannelRefusedError("Connection refused"), "refused"),
        (errors.ChannelRefusedError("Connection timed out"), "timeout"),
        (errors.ChannelRefusedError("No route to host"), "no-route"),
        (errors.TransportError("it failed"), "link"),
    ],
)
def test_only_status_200_with_the_body_ok_is_a_ready_api(response, kind):
    client = SimpleNamespace(get_health=Mock(side_effect=[response]))
    assert ApiProbe.sample(client, 1.0).kind == kind


def test_a_failed_round_trip_is_a_lost_connection():
    bastion = Mock(round_trip=Mock(side_effect=errors.TransportError("it failed")))
    assert BastionProbe(bastion).sample(1.0).kind == "link"


@pytest.mark.parametrize(
    ("target", "kind", "reason"),
    [
        ("new", "401", "rejected the admin certificate"),
        ("new", "403", "rejected the admin certificate"),
        ("reused", "closed", "the API was unstable"),
        ("reused", "missed", "the SSH connection was unstable"),
        ("control", "timeout", "the SSH connection was unstable"),
    ],
)
def test_a_bad_baseline_of_any_one_target_prevents_the_drill(hosts, drill, target, kind, reason):
    probes = fake_probes()
    probes[SampleTarget(target)].result = ProbeResult(ResultKind(kind))
    monitor = AvailabilityMonitor(lambda *_: running(probes), Mock(), Mock(), Mock())
    with pytest.raises(InconclusiveError, match=reason):
        run(drill, monitor)
    assert hosts.changes == []


def test_a_drill_whose_samples_cannot_be_stored_is_not_started(hosts, drill):
    store = Mock(prepare=Mock(side_effect=InconclusiveError("the disk is full")))
    monitor = AvailabilityMonitor(lambda *_: running(fake_probes()), store, Mock(), Mock())
    with pytest.raises(InconclusiveError, match="the disk is full"):
        run(drill, monitor)
    assert hosts.changes == []


def test_an_allowance_does_not_excuse_an_outage_from_before_its_cause():
    (finding,) = check_api_availability(measured(".x...."), after(at=1.0), LIMITS, fault_time=0.0)
    assert "no outage is allowed" in finding


def test_two_outages_are_not_joined_if_the_first_was_more_than_a_timeout():
    (finding,) = check_api_availability(measured(".tx.x."), after(), LIMITS, fault_time=0.1)
    assert "2 times" in finding


def test_an_outage_that_lasts_to_the_end_fails_although_its_start_was_not_sampled():
    (finding,) = check_api_availability(measured(".lxx"), after(), LIMITS, fault_time=0.1)
    assert "did not recover" in finding


def test_a_recovery_that_may_have_been_in_time_is_inconclusive():
    with pytest.raises(InconclusiveError, match="API recovered"):
        check_api_availability(measured(".xllll."), after(within=1.0), LIMITS, fault_time=0.1)


def test_sampling_goes_on_until_the_last_allowance_has_ended():
    allowed = [AllowedGap("the stop", -20.0, 15.0, 10.0), AllowedGap("the return", 0.1, 2.0, 1.0)]
    (gap,) = measure(".xx.", allowed).combined.gaps
    assert gap.end == 0.75
