"""Tests that the protocol of `seal.sh` cannot split the cluster and needs all its rules."""

from dataclasses import fields, replace

import pytest

from selftests.components.restore_drill.seal_model import Rules, search

ALL = Rules(**{field.name: True for field in fields(Rules)})


@pytest.mark.thorough
@pytest.mark.parametrize("faults", [2, pytest.param(5, marks=pytest.mark.thorough)])
def test_no_second_cluster_and_no_silent_stop(faults):
    states, _, violations = search(ALL, faults)
    assert states > 5_000
    assert [kind for kind in violations if not kind.startswith("C: no quorum until")] == []


def test_timers_and_masks_alone_make_two_clusters():
    assert any(kind.startswith("A: ") for kind in search(Rules(), 1)[2])


@pytest.mark.thorough
@pytest.mark.parametrize("rule", [field.name for field in fields(Rules)])
def test_no_rule_can_be_left_out(rule):
    assert any(search(replace(ALL, **{rule: False}), faults)[2] for faults in (1, 2, 3))
