"""Tests of outages and blind time, computed from known series of samples."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.availability.gaps import (
    AllowedGap,
    check_api_availability,
    check_sampling_complete,
    compute_availability,
)
from rke2_acceptance.drills.availability.samples import (
    ProbeResult,
    ResultKind,
    Sample,
    SampleState,
    SampleTarget,
)

STEP = 0.25
LETTERS = {
    ".": ResultKind.OK,
    "x": ResultKind.REFUSED,
    "t": ResultKind.TIMEOUT,
    "l": ResultKind.LINK,
    "m": ResultKind.MISSED,
    "5": ResultKind.STATUS,
}
LIMITS = Limits()
series = st.text(alphabet="..xtl", min_size=1, max_size=60)


def lane(target, letters, took=0.01):
    """Return one sample per letter. A space is a missing sample, and a timeout takes 1 s."""
    return [
        Sample(
            target,
            slot,
            slot * STEP,
            slot * STEP + (1.0 if letter == "t" else took),
            ProbeResult(kind),
        )
        for slot, letter in enumerate(letters)
        if (kind := LETTERS.get(letter)) is not None
    ]


def measured(new, reused=None, control=None):
    reused = "." * len(new) if reused is None else reused
    control = "." * len(new) if control is None else control
    return compute_availability(
        lane(SampleTarget.NEW, new)
        + lane(SampleTarget.REUSED, reused)
        + lane(SampleTarget.CONTROL, control),
        STEP,
    )


def gaps(availability):
    return [(gap.start, gap.end, gap.seconds, gap.blind) for gap in availability.combined.gaps]


def after(longest=10.0, at=0.1, within=15.0):
    return [AllowedGap("the stop of rke-cp02", at, within, longest)]


@pytest.mark.parametrize(
    ("new", "reused", "control", "expected"),
    [
        ("....", "....", "....", []),
        (".xx.", "....", "....", [(0.25, 0.75, 0.5, 0)]),
        (".x..", "..x.", "....", [(0.25, 0.75, 0.5, 0)]),
        (".x...", "...x.", ".....", [(0.25, 0.5, 0.25, 0), (0.75, 1.0, 0.25, 0)]),
        ("..xx", "....", "....", [(0.5, None, 0.5, 0)]),
        ("xx..", "....", "....", [(0.0, 0.5, 0.5, 0)]),
        # Blind time next to failures counts towards the gap, and is also reported separately.
        (".xlx.", ".....", ".....", [(0.25, 1.0, 0.75, 0.25)]),
        (".lx..", ".....", ".....", [(0.25, 0.75, 0.5, 0.25)]),
        (".xm..", ".....", ".....", [(0.25, 0.75, 0.5, 0.25)]),
        (".ll..", ".....", ".....", []),
        # A failure on one connection is certain even if the other connection is blind.
        (".x..", ".l..", "....", [(0.25, 0.5, 0.25, 0)]),
        # Failures while the control target was lost prove nothing.
        (".xx.", ".xx.", ".tt.", []),
        (".xx.", ".xx.", "..t.", [(0.25, 0.75, 0.5, 0.25)]),
        # Nor does a timeout that was still pending when the control target was lost.
        (".t.....", ".......", "....l..", []),
        (".t......", "........", "......l.", [(0.25, 0.5, 0.25, 0)]),
        # A start time without a sample is no success.
        (".x x.", ".....", ".....", [(0.25, 1.0, 0.75, 0.25)]),
    ],
)
def test_gaps(new, reused, control, expected):
    assert gaps(measured(new, reused, control)) == expected


def test_each_connection_is_measured_separately():
    both = measured(".xx..t..", ".x....5.")
    assert (both.new.longest_gap, both.new.total_gap_seconds, len(both.new.gaps)) == (0.5, 0.75, 2)
    assert (both.reused.longest_gap, both.reused.total_gap_seconds, len(both.reused.gaps)) == (
        0.25,
        0.5,
        2,
    )
    assert (both.combined.longest_gap, both.combined.total_gap_seconds) == (0.5, 1.0)
    assert (both.new.first_failure, both.new.last_failure) == (0.25, 1.25)
    assert (both.reused.first_failure, both.reused.last_failure) == (0.25, 1.5)
    assert both.combined.kinds == {"ok": 11, "refused": 3, "timeout": 1, "status": 1}
    assert [gap.kinds for gap in both.combined.gaps] == [("refused",), ("timeout", "status")]
    assert both.combined.gaps[0].noticed == 0.26


@pytest.mark.parametrize(
    ("new", "control", "longest", "total"),
    [
        ("....", "....", 0, 0),
        ("....", ".tt.", 0.5, 0.5),
        (".l.m", "....", 0.25, 0.5),
        (".l..", "..t.", 0.5, 0.5),
        ("..  ", "....", 0.5, 0.5),
        (".l.....l", "...l....", 0.25, 0.75),
    ],
)
def test_blind_time(new, control, longest, total):
    availability = measured(new, control=control)
    assert (availability.longest_blind, availability.total_blind) == (longest, total)


def test_a_lane_that_was_never_sampled_is_blind_throughout():
    availability = measured("....", reused="")
    assert availability.total_blind == 1.0
    assert availability.reused.intervals[0].state is SampleState.BLIND


def test_no_samples_measure_nothing():
    nothing = measured("")
    assert nothing.seconds == 0
    assert gaps(nothing) == []
    with pytest.raises(InconclusiveError, match="not sampled at all"):
        check_api_availability(nothing, after(), LIMITS, fault_time=0.0)


@pytest.mark.thorough
@given(series, series, series, st.randoms())
def test_the_order_of_the_samples_does_not_matter(new, reused, control, random):
    samples = [
        *lane(SampleTarget.NEW, new),
        *lane(SampleTarget.REUSED, reused),
        *lane(SampleTarget.CONTROL, control),
    ]
    shuffled = list(samples)
    random.shuffle(shuffled)
    assert compute_availability(shuffled, STEP) == compute_availability(samples, STEP)


@pytest.mark.thorough
@given(series, series, series)
def test_the_totals_are_consistent(new, reused, control):
    size = min(len(new), len(reused), len(control))
    availability = measured(new[:size], reused[:size], control[:size])
    assert availability.seconds == size * STEP
    for timeline in (
        availability.new,
        availability.reused,
        availability.combined,
        availability.control,
    ):
        ends = [run.end for run in timeline.intervals]
        assert [run.start for run in timeline.intervals] == [0.0, *ends[:-1]]
        assert ends[-1] == availability.seconds
        assert all(
            a.state is not b.state
            for a, b in zip(timeline.intervals, timeline.intervals[1:], strict=False)
        )
        assert timeline.longest_gap <= timeline.total_gap_seconds <= availability.seconds
        for gap in timeline.gaps:
            assert 0 <= gap.blind < gap.seconds
            assert gap.end is None or gap.seconds == gap.end - gap.start
    assert availability.combined.total_gap_seconds >= max(
        availability.new.total_gap_seconds, availability.reused.total_gap_seconds
    )
    assert availability.longest_blind <= availability.total_blind <= availability.seconds
    assert availability.control.gaps == ()
    json.dumps(availability.to_log_fields(), allow_nan=False)


@pytest.mark.thorough
@given(
    begin=st.floats(0.3, 5),
    length=st.floats(0.25, 10),
    interval=st.sampled_from([0.05, 0.1, 0.25]),
)
def test_one_outage_is_measured_right_within_one_interval(begin, length, interval):
    slots = int((begin + length + 1) / interval) + 1
    samples = [
        Sample(target, slot, slot * interval, slot * interval, ProbeResult(kind))
        for slot in range(slots)
        for target in SampleTarget
        for down in [begin <= slot * interval < begin + length]
        for kind in [
            ResultKind.REFUSED if down and target is not SampleTarget.CONTROL else ResultKind.OK
        ]
    ]
    (gap,) = compute_availability(samples, interval).combined.gaps
    assert gap.end is not None
    assert 0 <= gap.start - begin < interval + 1e-9
    assert 0 <= gap.end - (begin + length) < interval + 1e-9
    assert abs(gap.seconds - length) < interval + 1e-9


@pytest.mark.parametrize(
    ("new", "allowances"),
    [
        ("." * 80, after()),
        ("." + "x" * 40 + "." * 40, after()),
        ("..t" + "." * 40, after(at=0.6)),
        ("." * 20 + "x" * 40 + "." * 10, after(at=4.9)),
        (
            ".xx......xx....",
            [AllowedGap("the stop", 0.1, 1, 0.5), AllowedGap("the return", 2.2, 1, 0.5)],
        ),
        # The return is triggered while the stop's window is open.
        (
            ".xx...x......",
            [AllowedGap("the stop", 0.1, 3, 0.5), AllowedGap("the return", 1.4, 3, 0.5)],
        ),
        # An election, as a real API server shows it: /readyz repeats a cached `ok` at first.
        ("...t...t...tt" + "5" * 17 + "....", after()),
        # The stop caused no outage; the return's gap is measured from the return.
        (
            ".........xx....",
            [AllowedGap("the stop", 0.1, 2.5, 1), AllowedGap("the return", 2.0, 2.5, 1)],
        ),
        # The second gap's sample was in flight when the return was triggered.
        (
            ".x...x......",
            [AllowedGap("the stop", 0.1, 3, 0.5), AllowedGap("the return", 1.255, 3, 0.5)],
        ),
    ],
)
def test_allowed_outages_pass(new, allowances):
    assert (
        check_api_availability(measured(new), allowances, LIMITS, fault_time=allowances[0].at) == ()
    )


@pytest.mark.parametrize(
    ("new", "control", "allowances", "message"),
    [
        ("." + "x" * 41 + "..", None, after(), "10.25 s after the stop of rke-cp02, allowed 10 s"),
        (".x.x..", None, after(), "2 times after the stop of rke-cp02, allowed once"),
        (".t.....t..", None, after(), "2 times after the stop of rke-cp02, allowed once"),
        (".t...55.55..", None, after(), "2 times after the stop of rke-cp02, allowed once"),
        ("." + "t..." * 11 + ".", None, after(), "10.25 s after the stop of rke-cp02, allowed 10"),
        ("." + "x" * 5, None, after(), "did not recover after the stop"),
        (
            "." * 50 + "x" * 20 + ".",
            None,
            after(),
            "recovered 17.40 s after the stop",
        ),
        ("." * 70 + "x.", None, after(), "0.25 s at a time when no outage is allowed"),
        (".x.", None, [], "at a time when no outage is allowed"),
        (".xx......xx.xx", None, after(within=1), "at a time when no outage is allowed"),
        (
            ".x..x..x....",
            None,
            [AllowedGap("the stop", 0.1, 3, 0.5), AllowedGap("the return", 1.5, 3, 0.5)],
            "2 times after the stop",
        ),
        # Blind time does not excuse an outage that was observed.
        ("." + "x" * 41 + "." * 20, "." * 50 + "l" * 12, after(), "allowed 10 s"),
        ("." + "x" * 41 + "l" * 9, None, after(), "allowed 10 s"),
    ],
)
def test_outages_beyond_the_allowance_fail(new, control, allowances, message):
    begin = allowances[0].at if allowances else 0.0
    findings = check_api_availability(
        measured(new, control=control), allowances, LIMITS, fault_time=begin
    )
    assert any(message in finding for finding in findings), findings


@pytest.mark.parametrize(
    ("new", "control", "message"),
    [
        ("." * 20, "." * 5 + "l" * 9 + "." * 6, "not be sampled for 2.25 s in a row (limit 2 s)"),
        (".l" * 21, None, "not be sampled for 5.25 s in total (limit 5 s)"),
        (".x....", None, "unstable before the fault was injected"),
        # It may have been shorter than the limit, or over before the blind time began.
        ("." * 5 + "x" * 8 + "lllll" + "...", None, "API unavailable for 3.25 s"),
        ("." * 5 + "x" * 4 + "lllll", None, "did not recover after the stop"),
    ],
)
def test_uncertain_measurements_are_inconclusive(new, control, message):
    with pytest.raises(InconclusiveError) as error:
        check_api_availability(
            measured(new, control=control), after(longest=2.5, at=0.9), LIMITS, fault_time=0.9
        )
    assert message in str(error.value)


def test_before_a_fault_that_allows_no_gap_the_api_must_have_been_steady():
    with pytest.raises(InconclusiveError, match="unstable before the fault was injected"):
        check_api_availability(measured(".x......"), [], LIMITS, fault_time=1.2)
    (finding,) = check_api_availability(measured("......x."), [], LIMITS, fault_time=1.2)
    assert "at a time when no outage is allowed" in finding


def test_a_recording_error_is_inconclusive():
    troubled = compute_availability(
        lane(SampleTarget.NEW, "."), STEP, sampling_error="the samples could not be recorded"
    )
    assert "could not be recorded" in check_sampling_complete(troubled, LIMITS)[0]


@pytest.mark.parametrize(("took", "is_one_outage"), [(0.6, True), (0.4, True), (0.2, False)])
def test_a_slow_request_that_the_outage_cuts_off_is_not_a_second_outage(took, is_one_outage):
    samples = [
        *lane(SampleTarget.NEW, " x", took),
        *lane(SampleTarget.NEW, ". .xx.."),
        *lane(SampleTarget.REUSED, "...xx.."),
        *lane(SampleTarget.CONTROL, "......."),
    ]
    availability = compute_availability(samples, STEP)
    findings = check_api_availability(availability, after(), LIMITS, fault_time=0.1)
    assert (not findings) is is_one_outage
