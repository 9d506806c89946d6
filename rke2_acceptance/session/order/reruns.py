"""Fits pytest's ways of running tests again to gates: `--lf`, `--sw` and copied node ids."""

import re
from collections.abc import Generator
from typing import Final

import pytest

from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.procedures.gates import build_graph
from rke2_acceptance.procedures.model.gate import GateScope
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.marks import get_gate
from rke2_acceptance.session.order.selection import sort_gate_items
from rke2_acceptance.session.output import terminal
from rke2_acceptance.session.state import ROLL_REQUEST, SUITE_ACTIVE

_PLACEHOLDER_ID: Final = re.compile(rf"\[each-(node|{'|'.join(GateScope)})\]$")
"""Ends the id of a test for each node if it was collected without an inventory."""
_NO_FAILURES_OPTIONS: Final = ("--lfnf", "--last-failed-no-failures")
_NOTHING_FAILED: Final = (
    "Nothing was run, because --lf found no earlier failure among the selected tests.\n"
    f"That is not a pass. `{COMMAND_NAME} status` shows what is open on the cluster."
)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Let an id such as `[each-worker]` from `--collect-only` stand for all of its nodes."""
    config.args[:] = [_PLACEHOLDER_ID.sub("", argument) for argument in config.args]
    if prefixes := config.option.deselect:
        config.option.deselect = [_PLACEHOLDER_ID.sub("[", prefix) for prefix in prefixes]


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None]:
    """Sort the gates before pytest applies `--sw`, and restrict `--lf` to what has failed."""
    if config.getoption("stepwise", None) and any(map(get_gate, items)):
        # pytest takes everything before the last failure as passed. In the order of the files,
        # that would include gates of later phases which have never run.
        gates = sort_gate_items(items, build_graph(target.load_cluster(config)))
        items[:] = [*gates, *(item for item in items if not get_gate(item))]
    yield
    if _would_repeat_everything(config, items):
        config.hook.pytest_deselected(items=list(items))
        items.clear()
        config.stash[terminal.NOTHING_RUN_MESSAGE] = _NOTHING_FAILED


def _would_repeat_everything(config: pytest.Config, items: list[pytest.Item]) -> bool:
    """Return whether `--lf` has found no failure, and so would run all selected gates or drills.

    That would log failures for phases that are not applied yet, and repeat authorized drills.
    The run exits 5 instead. Status 0 would permit the next step, although pytest's cache knows
    neither the blocked gates nor the cluster on which a test has failed.
    """
    if not config.getoption("lf", None) or ROLL_REQUEST in config.stash:
        return False
    if any(word.startswith(_NO_FAILURES_OPTIONS) for word in config.invocation_params.args):
        return False
    if SUITE_ACTIVE not in config.stash and not any(map(invocation.uses_cluster, items)):
        return False
    if not any(map(_is_gate_or_drill, items)):
        return False
    plugin = config.pluginmanager.getplugin("lfplugin")
    return plugin is not None and not any(item.id in plugin.lastfailed for item in items)


def _is_gate_or_drill(item: pytest.Item) -> bool:
    """Return whether the test is a gate, or a user's test that may change the cluster."""
    return bool(
        get_gate(item)
        or item.get_closest_marker("drill")
        or item.get_closest_marker("destructive")
        or invocation.uses_suite_fixture(item, "drill_context")
    )
