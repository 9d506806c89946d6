"""Reads and validates the health options. Every pytest run loads this, so it imports little."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Final

import pytest

from rke2_acceptance.inventory.run_kinds import list_shared_options
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.arguments.options import HEALTH_OPTIONS, add_prefixes

UNKNOWN_OPTIONS: Final = pytest.StashKey[list[str]]()
LEFT_OUT_CHECKS: Final = pytest.StashKey[Mapping[str, str]]()
"""The reason why each selected check that does not apply to the cluster was left out, by id."""
_CHOICES: Final = {"fail-on": ("failure", "warning"), "format": ("text", "json")}
_DURATION: Final = re.compile(r"([1-9][0-9]{0,5})([smh]?)")
_SECONDS_PER_UNIT: Final = {"": 1, "s": 1, "m": 60, "h": 3600}
_SCHEDULED_DEADLINE: Final = "10m"


def list_given_options(config: pytest.Config) -> list[str]:
    """Return the short names of the health options that were given."""
    names = zip(HEALTH_OPTIONS, add_prefixes(HEALTH_OPTIONS), strict=True)
    return [name for name, registered in names if config.getoption(registered) is not None]


def selects_health(config: pytest.Config) -> bool:
    """Return whether `-m` asks for the health checks."""
    return re.search(r"(?<!not )\bhealth\b", config.option.markexpr) is not None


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
    match = _DURATION.fullmatch(config.option.rke2_deadline or default)
    return int(match[1]) * _SECONDS_PER_UNIT[match[2]] if match else None


def require_valid_health_options(config: pytest.Config) -> None:
    """Raise a `UsageError` for the first option that is wrong."""
    option = config.option
    if unknown := config.stash.get(UNKNOWN_OPTIONS, None):
        # Their values are left out, because one may be the webhook's URL.
        names = " ".join(word.partition("=")[0] for word in unknown)
        raise pytest.UsageError(f"unrecognized arguments: {names}; see --help")
    for name, allowed in _CHOICES.items():
        if (value := config.getoption(f"--rke2-{name}")) not in {None, *allowed}:
            raise pytest.UsageError(f"--{name}={value}: expected {' or '.join(allowed)}")
    if option.rke2_deadline is not None and not _DURATION.fullmatch(option.rke2_deadline):
        raise pytest.UsageError(
            f"--deadline={option.rke2_deadline}: expected a duration such as 90s or 10m"
        )
    if option.rke2_prometheus == "":
        raise pytest.UsageError("--prometheus= names no file: is a variable unset?")
    if "://" in (option.rke2_webhook_file or ""):
        raise pytest.UsageError(
            "--webhook-file takes a file that holds the URL: other users can read a command line"
        )
    shared = list_shared_options(option.markexpr)
    health_options = [name for name in list_given_options(config) if name not in shared]
    if health_options and not selects_health(config):
        raise pytest.UsageError(
            f"{health_options[0]} applies to health checks only: use it with -m health"
        )
    if option.authorize and (option.rke2_scheduled or option.rke2_deadline):
        raise pytest.UsageError("--authorize: a drill cannot be scheduled or have a deadline")
