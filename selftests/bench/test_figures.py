"""The benchmark reports medians, ratios, round trips and missed goals."""

from bench.figures import (
    GROWTH_LIMITS,
    SUITE_NAME,
    Measurements,
    Samples,
    check_performance_goals,
    compute_growth,
    format_table,
)


def build_measurements(name, near, far, *, connections=1, trips=(2, 40)):
    measurements = Measurements(
        name, connections=[connections, 1], peak_memory_mib=[50.0, 60.0, 900.0]
    )
    for action in ("command", "quorum", "all_d2_queries", *GROWTH_LIMITS):
        measurements.samples[action] = Samples([near, near, near * 9], [far] * 3, list(trips))
    return measurements


def test_the_table_shows_the_spread_of_times_and_round_trips():
    text = format_table(6, [build_measurements(SUITE_NAME, 0.002, 0.022)])
    assert "2 to 18" in text
    assert "2 to 40" in text


def test_the_table_shows_ratios_to_the_first_contestant():
    text = format_table(
        6, [build_measurements(SUITE_NAME, 0.002, 0.022), build_measurements("other", 0.010, 0.110)]
    )
    assert "6 nodes" in text
    assert "2 (1.0x)" in text
    assert "10 (5.0x)" in text
    assert "60 (1.0x)" in text


def test_an_unsupported_action_is_shown_as_a_dash():
    other = build_measurements("other", 0.010, 0.110)
    del other.samples["all_d2_queries"]
    (row,) = (
        line
        for line in format_table(
            6, [build_measurements(SUITE_NAME, 0.002, 0.022), other]
        ).splitlines()
        if line.startswith("read-only gates of D2, +0 ms")
    )
    assert row.split()[-1] == "-"


def test_missed_goals_are_reported():
    slow = build_measurements(SUITE_NAME, 0.001, 0.201, connections=3, trips=(13, 14))
    assert check_performance_goals({6: slow}) == [
        "round trips of one command: at most 2",
        "round trips of read-only gates of C: at most 12",
        "round trips of read-only gates of D2: at most 12",
        "bastion connections: exactly 1",
    ]


def test_growth_beyond_the_goals_is_reported():
    small, large = (
        build_measurements(SUITE_NAME, 0.001, 0.010),
        build_measurements(SUITE_NAME, 0.001, 0.030),
    )
    assert compute_growth(small, large, "cold state") == 3
    assert check_performance_goals({6: small, 100: large}) == [
        "cold start, API queries: 100 nodes take 3.0 times as long as 6 nodes, expected at most 2"
    ]
    assert check_performance_goals({6: small, 100: small}) == []


def test_measurements_that_noise_has_raised_are_not_a_miss():
    small, large = (
        build_measurements(SUITE_NAME, 0.001, 0.010),
        build_measurements(SUITE_NAME, 0.001, 0.045),
    )
    for action in GROWTH_LIMITS:
        large.get_samples(action).far.append(0.019)
    assert check_performance_goals({6: small, 100: large}) == []
