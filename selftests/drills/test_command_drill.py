"""A `CommandDrill` believes only its probe."""

from datetime import UTC, datetime
from itertools import chain, repeat
from types import SimpleNamespace

import pytest

from rke2_acceptance.api import CheckFailedError, CommandDrill, DrillContext, InconclusiveError
from rke2_acceptance.cluster.queries.requests import CommandResult


def build_drill(probe_status, *, first=(), **options):
    """Return a drill whose probe exits with the statuses in `first`, and then with that one."""
    statuses = chain(first, repeat(probe_status))

    def refresh(requests):
        (request,) = requests
        assert request.is_status_only
        return {request: CommandResult(request, next(statuses), b"", b"", datetime.now(UTC), 0.0)}

    context = DrillContext.__new__(DrillContext)
    context.gate = "shop.1"
    context.client = SimpleNamespace(refresh=refresh)
    context.cluster = SimpleNamespace(limits=SimpleNamespace(command=5, vip_poll=0.001))
    context.clear_cache = lambda: None
    context.get_pending_signal = lambda: None
    context.show_progress = lambda _text: None
    node = SimpleNamespace(name="agent-1")
    commands = {"fault_command": "stop", "undo_command": "start", "probe": "is-active"}
    return CommandDrill(context, node, **commands, **{"timeout": 0} | options)


def test_it_waits_for_a_fault_that_takes_a_moment():
    drill = build_drill(probe_status=3, first=[0, 0], timeout=60, hold=0.01)
    assert drill.confirm_fault() == "`is-active` fails on agent-1"


@pytest.mark.parametrize(("first", "hold"), [([3], 0.001), ([3, 3, 3, 0, 3], 60)])
def test_a_fault_that_heals_during_the_hold_is_not_confirmed(first, hold):
    with pytest.raises(CheckFailedError, match="succeeded again during the hold"):
        build_drill(probe_status=0, first=first, hold=hold).confirm_fault()


def test_it_does_not_start_on_a_node_that_already_has_the_fault():
    with pytest.raises(CheckFailedError, match="`is-active` exited with status 3"):
        build_drill(probe_status=3).prepare()


def test_a_fault_that_the_probe_does_not_notice_is_not_confirmed():
    with pytest.raises(CheckFailedError, match="still succeeds"):
        build_drill(probe_status=0).confirm_fault()


def test_a_probe_that_cannot_start_does_not_confirm_the_fault():
    with pytest.raises(InconclusiveError, match="missing"):
        build_drill(probe_status=127).confirm_fault()


def test_the_node_has_not_recovered_until_the_probe_succeeds():
    with pytest.raises(CheckFailedError, match="exited with status 3"):
        build_drill(probe_status=3).wait_for_recovery()
