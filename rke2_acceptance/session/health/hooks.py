"""The hooks for the health options. Every pytest run loads this module, so it imports little."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.session.arguments.options import HEALTH_OPTIONS, add_prefixes

if TYPE_CHECKING:
    from collections.abc import Generator


@pytest.hookimpl(wrapper=True)
def pytest_load_initial_conftests(
    early_config: pytest.Config, args: list[str], parser: pytest.Parser
) -> Generator[None]:
    """Accept the short names of our options, unless a plugin or a conftest.py defines them."""
    if (prefixed := add_prefixes(args, parser._opt2dest)) != args:
        # pytest has taken the value in `--check H7` for a path.
        paths = parser.parse_known_args(prefixed).file_or_dir
        early_config.known_args_namespace.file_or_dir = paths
    yield
    args[:] = add_prefixes(args, parser._opt2dest)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, int, int]:
    """Make any health option imply `-m health`."""
    if list_given_options(config) and not config.option.markexpr:
        config.option.markexpr = "health"
    return (yield)


def list_given_options(config: pytest.Config) -> list[str]:
    """Return the short names of the health options that were given."""
    names = zip(HEALTH_OPTIONS, add_prefixes(HEALTH_OPTIONS), strict=True)
    return [name for name, registered in names if config.getoption(registered) is not None]
