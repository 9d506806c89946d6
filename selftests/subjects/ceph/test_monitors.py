"""The driver is given the monitors to which F1 has proved the way."""

from __future__ import annotations

import pytest

from rke2_acceptance.subjects.ceph.csi.settings import Settings, names_the_monitors, parse_tracked
from selftests.subjects.world import wetopi


@pytest.mark.parametrize("more", [[], ["192.0.2.1"]])
def test_a_monitor_that_nobody_has_asked_is_found(more):
    rows = "".join(f'  - "{each}:6789"\n' for each in (*wetopi().ceph.monitors, *more))
    seen = Settings((("values.yaml", parse_tracked("values.yaml", f"monitors:\n{rows}")),))
    assert len(names_the_monitors(seen, wetopi())) == len(more)
