"""The hooks that select a command of a roll. Without one, no gate of a roll is ever imported."""

import re
from collections.abc import Generator

import pytest

from rke2_acceptance.common.workstation.installation import COMMAND_NAME, ROLL_TESTS
from rke2_acceptance.procedures.model.run_kinds import list_shared_options
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.arguments.acceptances import accepts_for_drills, read_drill_acceptances
from rke2_acceptance.session.own_gates import validation
from rke2_acceptance.session.rolls import options
from rke2_acceptance.session.state import ROLL_MODULES, ROLL_REQUEST

_HOW_TO_SELECT = f"such as `-m upgrade_before`; see `{COMMAND_NAME} upgrade --help`"


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Register the markers, and collect the gates of a roll, and nothing else, if one is given."""
    for command in options.COMMANDS:
        for action, summary in options.ACTIONS.items():
            config.addinivalue_line("markers", f"{command}_{action}: {summary}")
    markexpr = config.option.markexpr
    if selected := options.parse_marker(markexpr):
        from rke2_acceptance.session.rolls.request import parse_request

        if not config.option.collectonly:
            config.stash[ROLL_REQUEST] = parse_request(config, *selected)
        config.args[:] = [str(ROLL_TESTS)]
    elif options.MARKER_PATTERN.search(re.sub(r"\bnot\s*(\(.*?\)|\s\w+)", "", markexpr)):
        raise pytest.UsageError(f"a step of a roll is selected on its own, {_HOW_TO_SELECT}")
    elif invocation.is_suite_run(config):
        for name in options.list_given_options(config):
            if name == "--accept" and invocation.accepts_gates(config):
                continue
            if name == "--accept" and accepts_for_drills(config):
                read_drill_acceptances(config)
                continue
            if name not in list_shared_options(markexpr):
                raise pytest.UsageError(f"{name} belongs to a step of a roll, {_HOW_TO_SELECT}")


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None]:
    """Take the gates of a roll out of pytest's loop, because only the roll tells which are due."""
    selected = options.parse_marker(config.option.markexpr)
    if ROLL_REQUEST in config.stash:
        from rke2_acceptance.session.rolls.procedure import ROLL

        # No mistake in a gate may keep a roll from being looked at or abandoned.
        if selected and selected[1] not in {"status", "abandon"}:
            validation.require_whole_steps(ROLL.steps, items)
            validation.require_suite_fixtures(items)
        config.stash[ROLL_MODULES] = {
            item.path.stem: module for item in items if (module := item.getparent(pytest.Module))
        }
        items.clear()
    elif selected:
        _mark_for_listing(items, *selected)
    yield
    if not config.option.collectonly and any(item.path.parent == ROLL_TESTS for item in items):
        raise pytest.UsageError(f"the gates of a roll run only as a whole step, {_HOW_TO_SELECT}")


def _mark_for_listing(items: list[pytest.Item], command: str, action: str) -> None:
    """Give the step's marker to its tests, so that `--collect-only` lists them."""
    from rke2_acceptance.procedures.rolls.events import RollKind
    from rke2_acceptance.session.rolls.procedure import ROLL

    tests = {
        declared.test
        for kind in RollKind
        for declared in ROLL.list_gates(kind)
        if kind.command == command and declared.gate.phase.value == action
    }
    for item in items:
        if getattr(item, "function", None) in tests:
            item.add_marker(f"{command}_{action}")
