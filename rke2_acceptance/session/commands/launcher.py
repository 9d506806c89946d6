"""Starts pytest with the suite's configuration and gates, from any working directory.

PYTEST_DONT_REWRITE: the command imports it before pytest starts.
"""

import os
import re
import sys
from collections.abc import Generator
from functools import cache
from pathlib import Path
from typing import Final

import pytest
from _pytest.config import get_config

from rke2_acceptance.common.messages.argument_errors import RejectedArgumentsError
from rke2_acceptance.common.messages.exhaustion import describe_exhaustion
from rke2_acceptance.common.messages.text import find_similar
from rke2_acceptance.common.workstation.installation import COMMAND_NAME, SUITE_DIR
from rke2_acceptance.session.checks import user_config

_PLUGIN_FLAGS: Final = ("--self-contained-html", "--sudo")
"""The flags of the pytest plugins that the suite depends on."""
_UNKNOWN_MARKER: Final = re.compile(
    r"(?P<problem>Unknown marker\(s\) in '-m' expression: (?P<first>\w*).*\.) Use 'pytest"
)


@cache
def load_pytest_options() -> dict[str, bool]:
    """Return whether each of pytest's own options is a flag."""
    actions = get_config()._parser.optparser._actions
    options = {name: action.nargs == 0 for action in actions for name in action.option_strings}
    return options | dict.fromkeys(_PLUGIN_FLAGS, True)


def main(arguments: list[str], *plugins: object) -> int:
    """Run pytest and return its exit status. Reports and cache go to the working directory."""
    suite_options = [
        f"--config-file={SUITE_DIR / 'pyproject.toml'}",
        f"--rootdir={SUITE_DIR}",
        f"--override-ini=cache_dir={Path.cwd() / '.pytest_cache'}",
        # With the suite on the path, its `fixtures` would hide the package of that name.
        "--override-ini=pythonpath=",
    ]
    return pytest.main([*suite_options, *arguments], plugins=[sys.modules[__name__], *plugins])


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_parse() -> Generator[None, pytest.Config, pytest.Config]:
    """Leave argparse's errors to the command, which knows the options of its subcommands."""
    try:
        return (yield)
    except pytest.UsageError as error:
        if match := re.match(r"usage: .*?: error: ([^\n]*)", str(error), re.DOTALL):
            raise RejectedArgumentsError(match[1]) from None
        raise


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config) -> Generator[None]:
    """Suggest the marker that was meant. pytest's own advice names a command that may be absent."""
    try:
        return (yield)
    except pytest.UsageError as error:
        match = _UNKNOWN_MARKER.match(str(error))
        if match is None:
            raise
        markers = [re.split("[:(]", line)[0] for line in config.getini("markers")]
        similar = find_similar(match["first"], markers)
        advice = f"Did you mean {similar}? " if similar else ""
        advice += f"`{COMMAND_NAME} --markers` lists them all."
        raise pytest.UsageError(f"{match['problem']} {advice}") from None


@pytest.hookimpl(tryfirst=True)
def pytest_internalerror(excinfo: pytest.ExceptionInfo[BaseException]) -> None:
    """Leave a lack of memory or space to the command, which reports it without a traceback."""
    if describe_exhaustion(excinfo.value):
        raise excinfo.value


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    """Keep the `cache_dir` setting valid under `-p no:cacheprovider`."""
    if not pluginmanager.hasplugin("cacheprovider"):
        parser.addini("cache_dir", "not used without the cacheprovider plugin")


def pytest_configure(config: pytest.Config) -> None:
    """Hold back pytest's banner even if no cluster is named, and so no session plugin is loaded."""
    from rke2_acceptance.session.output import terminal

    if not config.pluginmanager.is_registered(terminal):
        config.pluginmanager.register(terminal)


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config, args: list[str]) -> None:
    """Default to the gates, look in the suite for a missing path, and read the user's settings."""
    paths: list[str] = early_config.known_args_namespace.file_or_dir
    for index, word in enumerate(paths):
        path = word.partition("::")[0]
        if word in args and not Path(path).exists() and (SUITE_DIR / path).exists():
            paths[index] = args[args.index(word)] = f"{SUITE_DIR}/{word}"
    # A conftest.py may need `pythonpath`. The user's `-c` replaces the suite's, which comes first.
    if early_config.inipath and early_config.inipath != SUITE_DIR / "pyproject.toml":
        user_config.adopt_file(early_config, early_config.inipath)
    else:
        files = (Path(os.path.abspath(word.partition("::")[0])) for word in paths)  # noqa: PTH100 it removes `..`
        user_config.adopt_settings(early_config, filter(os.path.exists, files))
    if not paths:
        paths.append(str(SUITE_DIR / "tests"))
        args.insert(0, paths[0])
