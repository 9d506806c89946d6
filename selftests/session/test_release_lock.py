"""A repeated `--release-lock` does not release the lock that a colleague has taken since."""

from unittest.mock import Mock

import pytest

from rke2_acceptance.session.commands.maintenance import _release_lock

DEAD_RUN = "20260804T210311Z-0a1b2c"
OTHER_RUN = "20260804T214500Z-3d4e5f"


def build_locks(owner):
    return Mock(read_lock_owner=lambda: owner, list_flags=lambda: {"lock"})


def test_the_lock_of_a_run_that_the_reason_does_not_name_is_kept():
    locks = build_locks({"run": OTHER_RUN})
    assert _release_lock(Mock(), locks, f"NAME: run {DEAD_RUN} is dead")["refused"]
    locks.force_unlock.assert_not_called()


@pytest.mark.parametrize(
    ("owner", "reason"),
    [
        ({"run": DEAD_RUN}, f"runs {OTHER_RUN} and {DEAD_RUN} are dead"),
        ({"run": DEAD_RUN}, "the laptop is off"),
        ({}, f"run {DEAD_RUN} is dead"),
    ],
)
def test_any_other_lock_is_released(owner, reason):
    locks = build_locks(owner)
    _release_lock(Mock(), locks, f"NAME: {reason}")
    locks.force_unlock.assert_called_once()
