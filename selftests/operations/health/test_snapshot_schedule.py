"""The parser of the snapshot schedule's cron expression."""

from datetime import timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.etcd.snapshot_schedule import find_longest_interval


@pytest.mark.parametrize(
    ("expression", "hours"),
    [
        ("0 */12 * * *", 12),
        ("0 */5 * * *", 5),
        ("30 9,17 * * MON-FRI", 64),
        ("CRON_TZ=Europe/Madrid 0 3 * * *", 24),
        ("0 0 1 * 0", 168),
        ("@monthly", 744),
        ("@every 1h30m", 1.5),
    ],
)
def test_longest_interval_of_a_schedule(expression, hours):
    assert find_longest_interval(expression) == timedelta(hours=hours)


@pytest.mark.thorough
@given(st.lists(st.text("*/,-0139", min_size=1, max_size=4), min_size=4, max_size=6))
def test_any_schedule_is_read_or_refused(fields):
    try:
        interval = find_longest_interval(" ".join(fields))
    except ValueError:
        return
    assert interval >= timedelta(minutes=1)
