"""pytest with the suite's own configuration and gates, whatever the current folder holds.

PYTEST_DONT_REWRITE: the command imports it before pytest starts.
"""

from __future__ import annotations

import sys
from importlib.metadata import version
from pathlib import Path

import pytest

from rke2_acceptance.inventory.installation import COMMAND, COMMAND_NAME, SUITE_DIR


def main(arguments: list[str]) -> int:
    """Run pytest; reports and cache go to the current folder."""
    if arguments == ["--version"]:
        print(COMMAND_NAME, version(COMMAND_NAME))
        return 0
    if {"-h", "--help"} & set(arguments):
        print(
            f"{COMMAND.gates} [OPTIONS] [PATH…]  the gates, or the tests in PATH\n"
            f"{COMMAND.log} --help         the apply log\n"
            f"{COMMAND.lab} --help         the embedded lab alone\n"
            f"an inventory to start from: {SUITE_DIR / 'inventories' / 'wetopi.yaml'}\n"
        )
    own = [
        f"--config-file={SUITE_DIR / 'pyproject.toml'}",
        f"--rootdir={SUITE_DIR}",
        f"--override-ini=cache_dir={Path.cwd() / '.pytest_cache'}",
        # With the suite on the path, its `fixtures` would hide the package of that name.
        "--override-ini=pythonpath=",
    ]
    return pytest.main([*own, *arguments], plugins=[sys.modules[__name__]])


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    """Keep the `cache_dir` setting valid under `-p no:cacheprovider`."""
    if not pluginmanager.hasplugin("cacheprovider"):
        parser.addini("cache_dir", "not used without the cacheprovider plugin")


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config, args: list[str]) -> None:
    """No path means the gates; `tests/…` that is not here is the suite's."""
    named: list[str] = early_config.known_args_namespace.file_or_dir
    for place, word in enumerate(named):
        path = word.partition("::")[0]
        if word in args and not Path(path).exists() and (SUITE_DIR / path).exists():
            named[place] = args[args.index(word)] = f"{SUITE_DIR}/{word}"
    if not named:
        named.append(str(SUITE_DIR / "tests"))
        args.insert(0, named[0])
