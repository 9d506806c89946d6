"""Containers that exited while etcd was away do not fail a restore as restart loops."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from rke2_acceptance.operations.restore.after import _is_before_end

END = datetime(2026, 11, 30, 12, 0, tzinfo=UTC)


@pytest.mark.parametrize(
    ("ended_at", "minutes", "is_excused"), [(END, -90, True), (END, 1, False), (None, 1, True)]
)
def test_only_an_exit_after_the_restore_counts(ended_at, minutes, is_excused):
    restores = SimpleNamespace(by_id={"1": SimpleNamespace(ended_at=ended_at)})
    run = SimpleNamespace(read_log=lambda: SimpleNamespace(restores=restores))
    ctx = SimpleNamespace(run=run, attempt=SimpleNamespace(id="1"))
    assert _is_before_end(ctx, END + timedelta(minutes=minutes)) is is_excused
