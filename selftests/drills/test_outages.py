"""Gaps and blind time of series that are known beforehand."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.drills.availability.allowance import (
    AllowedGap,
    check_api_availability,
    check_sampling_complete,
)
from rke2_acceptance.drills.availability.gaps import compute_availability
from rke2_acceptance.drills.availability.samples import (
    ProbeResult,
    ResultKind,
    Sample,
    SampleState,
    SampleTarget,
)
from rke2_acceptance.inventory.limits import Limits
from rke2_acceptance.inventory.verdicts import InconclusiveError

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
    """One letter a start time; a blank is no sample; time-outs take a second."""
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
        # Blind within, before or after failures: the gap at its longest, with the doubt beside it.
        (".xlx.", ".....", ".....", [(0.25, 1.0, 0.75, 0.25)]),
        (".lx..", ".....", ".....", [(0.25, 0.75, 0.5, 0.25)]),
        (".xm..", ".....", ".....", [(0.25, 0.75, 0.5, 0.25)]),
        (".ll..", ".....", ".....", []),
        # One connection's failure is not made doubtful by the other's blindness.
        (".x..", ".l..", "....", [(0.25, 0.5, 0.25, 0)]),
        # Failures while the control target was lost prove nothing.
        (".xx.", ".xx.", ".tt.", []),
        (".xx.", ".xx.", "..t.", [(0.25, 0.75, 0.5, 0.25)]),
        # A time-out that was still waiting when the control target was lost, neither.
        (".t.....", ".......", "....l..", []),
        (".t......", "........", "......l.", [(0.25, 0.5, 0.25, 0)]),
        # A start time without a sample is no success.
        (".x x.", ".....", ".....", [(0.25, 1.0, 0.75, 0.25)]),
    ],
)
def test_gaps(new, reused, control, expected):
    assert gaps(measured(new, reused, control)) == expected


def test_each_connection_has_its_own_account():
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
    seen = measured(new, control=control)
    assert (seen.longest_blind, seen.total_blind) == (longest, total)


def test_a_lane_that_was_never_sampled_is_blind_throughout():
    seen = measured("....", reused="")
    assert seen.total_blind == 1.0
    assert seen.reused.intervals[0].state is SampleState.BLIND


def test_no_samples_measure_nothing():
    nothing = measured("")
    assert nothing.seconds == 0
    assert gaps(nothing) == []
    with pytest.raises(InconclusiveError, match="not sampled at all"):
        check_api_availability(nothing, after(), LIMITS, fault_time=0.0)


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


@given(series, series, series)
def test_the_account_adds_up(new, reused, control):
    size = min(len(new), len(reused), len(control))
    seen = measured(new[:size], reused[:size], control[:size])
    assert seen.seconds == size * STEP
    for each in (seen.new, seen.reused, seen.combined, seen.control):
        ends = [run.end for run in each.intervals]
        assert [run.start for run in each.intervals] == [0.0, *ends[:-1]]
        assert ends[-1] == seen.seconds
        assert all(
            a.state is not b.state for a, b in zip(each.intervals, each.intervals[1:], strict=False)
        )
        assert each.longest <= each.total_gap_seconds <= seen.seconds
        for gap in each.gaps:
            assert 0 <= gap.blind < gap.seconds
            assert gap.end is None or gap.seconds == gap.end - gap.start
    assert seen.combined.total_gap_seconds >= max(
        seen.new.total_gap_seconds, seen.reused.total_gap_seconds
    )
    assert seen.longest_blind <= seen.total_blind <= seen.seconds
    assert seen.control.gaps == ()
    json.dumps(seen.to_log_fields(), allow_nan=False)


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
        # The return is set off while the stop's window is open.
        (
            ".xx...x......",
            [AllowedGap("the stop", 0.1, 3, 0.5), AllowedGap("the return", 1.4, 3, 0.5)],
        ),
        # An election, as a real API server shows it: /readyz repeats a cached `ok` at first.
        ("...t...t...tt" + "5" * 17 + "....", after()),
        # Nothing was felt of the stop; the return's gap is measured from the return.
        (
            ".........xx....",
            [AllowedGap("the stop", 0.1, 2.5, 1), AllowedGap("the return", 2.0, 2.5, 1)],
        ),
        # The second gap's sample was under way when the return was set off.
        (
            ".x...x......",
            [AllowedGap("the stop", 0.1, 3, 0.5), AllowedGap("the return", 1.255, 3, 0.5)],
        ),
    ],
)
def test_what_a_drill_allows(new, allowances):
    assert (
        check_api_availability(measured(new), allowances, LIMITS, fault_time=allowances[0].at) == ()
    )


@pytest.mark.parametrize(
    ("new", "control", "allowances", "said"),
    [
        ("." + "x" * 41 + "..", None, after(), "10.25 s after the stop of rke-cp02, allowed 10 s"),
        (".x.x..", None, after(), "2 times after the stop of rke-cp02, allowed once"),
        (".t.....t..", None, after(), "2 times after the stop of rke-cp02, allowed once"),
        (".t...55.55..", None, after(), "2 times after the stop of rke-cp02, allowed once"),
        ("." + "t..." * 11 + ".", None, after(), "10.25 s after the stop of rke-cp02, allowed 10"),
        ("." + "x" * 5, None, after(), "did not come back after the stop"),
        ("." * 50 + "x" * 20 + ".", None, after(), "came back 17.40 s after the stop"),
        ("." * 70 + "x.", None, after(), "0.25 s at a time no drill allows"),
        (".x.", None, [], "at a time no drill allows"),
        (".xx......xx.xx", None, after(within=1), "at a time no drill allows"),
        (
            ".x..x..x....",
            None,
            [AllowedGap("the stop", 0.1, 3, 0.5), AllowedGap("the return", 1.5, 3, 0.5)],
            "2 times after the stop",
        ),
        # What cannot be seen does not excuse what can.
        ("." + "x" * 41 + "." * 20, "." * 50 + "l" * 12, after(), "allowed 10 s"),
        ("." + "x" * 41 + "l" * 9, None, after(), "allowed 10 s"),
    ],
)
def test_what_a_drill_does_not_allow(new, control, allowances, said):
    begin = allowances[0].at if allowances else 0.0
    findings = check_api_availability(
        measured(new, control=control), allowances, LIMITS, fault_time=begin
    )
    assert any(said in finding for finding in findings), findings


@pytest.mark.parametrize(
    ("new", "control", "said"),
    [
        ("." * 20, "." * 5 + "l" * 9 + "." * 6, "blind for 2.25 s at a stretch (limit 2 s)"),
        (".l" * 21, None, "blind for 5.25 s in all (limit 5 s)"),
        (".x....", None, "not steady before the drill's fault"),
        # It may have been shorter than the limit, or over before we lost sight.
        ("." * 5 + "x" * 8 + "lllll" + "...", None, "API away 3.25 s"),
        ("." * 5 + "x" * 4 + "lllll", None, "did not come back after the stop"),
    ],
)
def test_what_cannot_be_decided(new, control, said):
    with pytest.raises(InconclusiveError) as undecided:
        check_api_availability(
            measured(new, control=control), after(longest=2.5, at=0.9), LIMITS, fault_time=0.9
        )
    assert said in str(undecided.value)


def test_before_a_fault_that_allows_no_gap_the_api_must_have_been_steady():
    with pytest.raises(InconclusiveError, match="not steady before the drill's fault"):
        check_api_availability(measured(".x......"), [], LIMITS, fault_time=1.2)
    (finding,) = check_api_availability(measured("......x."), [], LIMITS, fault_time=1.2)
    assert "at a time no drill allows" in finding


def test_trouble_with_the_record_cannot_be_decided():
    troubled = compute_availability(
        lane(SampleTarget.NEW, "."), STEP, sampling_error="the samples could not be recorded"
    )
    assert "could not be recorded" in check_sampling_complete(troubled, LIMITS)[0]
