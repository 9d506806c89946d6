"""Reads and validates the health options. Every pytest run loads this, so it imports little."""

import os
import re
from collections.abc import Mapping
from typing import Final

import pytest

from rke2_acceptance.common.messages.argument_errors import explain_unknown_arguments
from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.procedures.model.run_kinds import (
    RUN_KINDS,
    list_selected_kinds,
    list_shared_options,
)
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.arguments.options import (
    ALL_OPTIONS,
    HEALTH_OPTIONS,
    OPTION_CHOICES,
    PREFIXED_OPTIONS,
    add_prefixes,
)
from rke2_acceptance.session.rolls.options import parse_marker

UNKNOWN_OPTIONS: Final = pytest.StashKey[list[str]]()
IMPLYING_OPTION: Final = pytest.StashKey[str]()
"""The first health option, if it has selected the health checks in place of `-m health`."""
LEFT_OUT_CHECKS: Final = pytest.StashKey[Mapping[str, str]]()
"""The reason why each selected check that does not apply to the cluster was left out, by id."""
_STEP_OPTIONS: Final = {"upgrade_check": ("--format", "--fail-on"), "restore_status": ("--format",)}
_HEALTH_MARKER: Final = re.compile(r"(?<!not )\bhealth\b")
_DURATION: Final = re.compile(r"([1-9][0-9]{0,5})([smh]?)")
_SECONDS_PER_UNIT: Final = {"": 1, "s": 1, "m": 60, "h": 3600}
_SCHEDULED_DEADLINE: Final = "10m"


def list_given_options(config: pytest.Config) -> list[str]:
    """Return the short names of the health options that were given."""
    names = zip(HEALTH_OPTIONS, add_prefixes(HEALTH_OPTIONS), strict=True)
    return [name for name, registered in names if config.getoption(registered) is not None]


def selects_health(config: pytest.Config) -> bool:
    """Return whether `-m` asks for the health checks."""
    return _HEALTH_MARKER.search(config.option.markexpr) is not None


def implies_health(config: pytest.Config) -> bool:
    """Return whether a health option selects the health checks, because nothing else is selected.

    Otherwise `require_valid_health_options` says where that option applies.
    """
    option = config.option
    given = list_given_options(config)
    if option.markexpr or not given:
        return False
    if invocation.is_api_only(config):
        # The checks of a kubeconfig's options explain better why such a run has no gates.
        return True
    if invocation.list_command_options(config):
        # A command such as `--ping` selects no tests, so the option does no harm.
        return True
    names_only_gates = option.gate and not invocation.list_custom_paths(config)
    return not (names_only_gates or option.adopt or invocation.names_only_gate_paths(config))


def explain_missing_gates(config: pytest.Config) -> str:
    """Return why a run of health or of another kind has no gate, if an option has asked for one."""
    option = config.option
    if IMPLYING_OPTION in config.stash:
        name = config.stash[IMPLYING_OPTION]
        # `-k` may also be meant to narrow the checks that these two options name.
        if option.gate or (option.keyword and name not in {"--check", "--skip-check"}):
            return f"{name} applies only to {_list_commands_with(name)}, so it selects no gate"
    elif option.gate and (selects_health(config) or list_selected_kinds(option.markexpr)):
        return "--gate applies only to the runbook's gates, and -m selects none of those it names"
    return ""


def list_options_of_selection(markexpr: str) -> list[str]:
    """Return the short names of the prefixed options that may apply to what `-m` selects."""
    if parse_marker(markexpr) or list_selected_kinds(markexpr):
        return list(PREFIXED_OPTIONS)
    return [*HEALTH_OPTIONS, "--json"] if _HEALTH_MARKER.search(markexpr) else []


def list_accepted_options(config: pytest.Config) -> list[str]:
    """Return the health options that apply to what `-m` selects."""
    if selects_health(config):
        return list(HEALTH_OPTIONS)
    markexpr = config.option.markexpr
    return [*list_shared_options(markexpr), *_STEP_OPTIONS.get(markexpr.strip(), ())]


def unify_json_options(config: pytest.Config) -> None:
    """Make `--json` and `--format=json` the same, wherever one of them applies."""
    option = config.option
    if option.rke2_json and option.rke2_format not in {None, "json"}:
        raise pytest.UsageError("--json and --format ask for different output: choose one")
    step = parse_marker(option.markexpr)
    if step and step[1] == "status" and option.rke2_format in OPTION_CHOICES["--format"]:
        option.rke2_json = option.rke2_format == "json" or None
        option.rke2_format = None
    elif option.rke2_json and "--format" in list_accepted_options(config):
        option.rke2_format = "json"
        option.rke2_json = None
    elif option.rke2_json and not step and "--json" not in list_shared_options(option.markexpr):
        commands = _list_commands_with("--format")
        raise pytest.UsageError(f"--json applies only to {commands} and the `status` of a roll")


def runs_checks(config: pytest.Config) -> bool:
    """Return whether tests will be run, as opposed to being listed or planned."""
    return not (
        invocation.is_listing_only(config)
        or config.option.plan
        or invocation.list_command_options(config)
    )


def has_webhook(config: pytest.Config) -> bool:
    """Return whether a webhook is configured."""
    return config.option.rke2_webhook_file is not None or bool(os.environ.get("RKE2_WEBHOOK_URL"))


def get_deadline(config: pytest.Config) -> int | None:
    """Return the deadline in seconds, or None if there is no valid one."""
    default = _SCHEDULED_DEADLINE if config.option.rke2_scheduled else ""
    return parse_duration(config.option.rke2_deadline or default)


def parse_duration(text: str) -> int | None:
    """Return the seconds in a duration such as `90s` or `10m`, or None if the text is not one."""
    match = _DURATION.fullmatch(text)
    return int(match[1]) * _SECONDS_PER_UNIT[match[2]] if match else None


def require_valid_health_options(config: pytest.Config) -> None:
    """Raise a `UsageError` for the first option that is wrong."""
    option = config.option
    if unknown := config.stash.get(UNKNOWN_OPTIONS, None):
        raise pytest.UsageError(explain_unknown_arguments(unknown, ALL_OPTIONS, COMMAND.gates))
    for name, allowed in OPTION_CHOICES.items():
        if (value := config.getoption(add_prefixes([name])[0])) not in {None, *allowed}:
            raise pytest.UsageError(f"{name}={value}: expected {' or '.join(allowed)}")
    _require_valid_durations(config)
    if option.rke2_prometheus == "":
        raise pytest.UsageError("--prometheus= names no file: is a variable unset?")
    if "://" in (option.rke2_webhook_file or ""):
        raise pytest.UsageError(
            "--webhook-file takes a file that holds the URL: other users can read a command line"
        )
    for name in list_given_options(config):
        if name not in list_accepted_options(config):
            raise pytest.UsageError(f"{name} applies only to {_list_commands_with(name)}")
    if option.authorize and (option.rke2_scheduled or option.rke2_deadline):
        raise pytest.UsageError("--authorize: a drill cannot be scheduled or have a deadline")


def _require_valid_durations(config: pytest.Config) -> None:
    """Raise a `UsageError` if `--wait` or `--deadline` is malformed, or if they conflict."""
    option = config.option
    for name, text in (("--deadline", option.rke2_deadline), ("--wait", option.rke2_wait)):
        if text is not None and parse_duration(text) is None:
            raise pytest.UsageError(f"{name}={text}: expected a duration such as 90s or 10m")
    wait = parse_duration(option.rke2_wait or "")
    deadline = get_deadline(config)
    if wait and deadline and wait >= deadline:
        raise pytest.UsageError(
            f"--wait={option.rke2_wait} leaves no time for a result before the deadline of "
            f"{deadline} s: give a longer --deadline"
        )


def _list_commands_with(option: str) -> str:
    """Return the commands that take a health option, as text."""
    markers = ["health"]
    markers += (marker for kind in RUN_KINDS if option in kind.options for marker in kind.markers)
    markers += (marker for marker, names in _STEP_OPTIONS.items() if option in names)
    return ", ".join(f"`{marker.replace('_', ' ')}`" for marker in markers)
