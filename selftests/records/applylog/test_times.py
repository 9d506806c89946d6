"""Times from hosts and stored files are parsed without an error, whatever they contain."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.common.messages.times import parse_time, parse_utc


@pytest.mark.parametrize("value", [None, 20261130, "", "yesterday", "2026-02-30T00:00:00Z"])
def test_an_invalid_value_is_no_time(value):
    assert (parse_time(value), parse_utc(value)) == (None, None)


@pytest.mark.parametrize("text", ["2026-11-30T03:04:05", "0001-01-01T00:00:00+01:00"])
def test_a_time_without_a_zone_or_out_of_range_has_no_utc_form(text):
    assert parse_time(text).isoformat() == text
    assert parse_utc(text) is None


def test_a_time_is_converted_to_utc():
    time = parse_utc("2026-11-30T08:34:05+05:30")
    assert (time, time.tzinfo) == (datetime(2026, 11, 30, 3, 4, 5, tzinfo=UTC), UTC)
