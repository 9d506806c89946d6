"""Lets plain `pytest -m gate_c` find the built-in gates outside the checkout.

Other projects use markers such as `destructive` too, and `$RKE2_INVENTORY` may be exported in any
shell. So the gates are added only where there are no other tests. Every pytest run in the
environment loads this module, so it imports little.
"""

import os
import re
import shlex
import sys
from collections.abc import Generator
from pathlib import Path
from typing import Final

import pytest
from _pytest.pathlib import fnmatch_ex

from rke2_acceptance.common.workstation.installation import COMMAND_NAME, SUITE_DIR
from rke2_acceptance.procedures.model.run_kinds import list_selected_kinds
from rke2_acceptance.session.arguments import invocation

_TESTS_DIR: Final = SUITE_DIR / "tests"
_SUITE_MARKER: Final = re.compile(r"gate_\w+|destructive|drill|health")
_SUITE_DIRECTORIES: Final = pytest.StashKey[list[Path]]()
"""The directories of the built-in gates and of the inventory's, if this module has added them."""
HAS_OTHER_TESTS: Final = pytest.StashKey[bool]()


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Add the built-in tests if the options select some and name a cluster, but name no path."""
    has_paths = config.args_source is pytest.Config.ArgsSource.ARGS
    if has_paths or not _selects_missing_tests(config) or not _names_cluster(config):
        return
    directories = [_TESTS_DIR, *_list_gate_directories(config)]
    paths = _list_paths(config)
    if not (config.option.lab or config.option.inventory):
        # This may be a subdirectory of another project, whose tests are elsewhere.
        paths += _list_project_roots(config)
    if not any(_has_test_files(config, path, directories) for path in paths):
        config.args.insert(0, str(_TESTS_DIR))
        config.stash[_SUITE_DIRECTORIES] = directories


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None]:
    """Remove the gates again if a plugin has found tests in other files, such as YAML files."""
    if directories := config.stash.get(_SUITE_DIRECTORIES, None):
        others = [
            item for item in items if not any(map(item.path.resolve().is_relative_to, directories))
        ]
        if others:
            items[:] = others
            config.stash[HAS_OTHER_TESTS] = True
    return (yield)


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """If nothing ran because the built-in tests were not collected, name the command for them."""
    config = session.config
    if exitstatus != pytest.ExitCode.NO_TESTS_COLLECTED or hasattr(config, "workerinput"):
        return
    if (
        HAS_OTHER_TESTS in config.stash
        or _selects_missing_tests(config)
        or _only_names_cluster(config)
    ):
        config.add_cleanup(lambda: print(_format_advice(config), file=sys.stderr))


def _format_advice(config: pytest.Config) -> str:
    """Return why the built-in tests were not collected, and the command that runs them."""
    from rke2_acceptance.records.applylog.redaction.redact import redact

    paths = config.option.file_or_dir
    words = [COMMAND_NAME, *(word for word in config.invocation_params.args if word not in paths)]
    if not _names_cluster(config):
        reason = "no cluster is named"
        words.append("--inventory=PATH")
    elif paths:
        reason = "the command names other paths"
    elif HAS_OTHER_TESTS in config.stash or _selects_missing_tests(config):
        reason = "this project has its own tests"
    else:
        reason = "neither -m nor --gate selects them"
    return (
        f"The tests of {COMMAND_NAME} were not collected, because {reason}.\n"
        f"If you meant those, run: {redact(shlex.join(words))}"
    )


def _selects_missing_tests(config: pytest.Config) -> bool:
    """Return whether the options select built-in tests, while the paths contain none."""
    option = config.option
    selects_suite = (
        option.gate
        or option.adopt
        or list_selected_kinds(option.markexpr)
        or any(map(_SUITE_MARKER.fullmatch, list_selected_markers(config)))
    )
    return bool(selects_suite) and _lacks_built_in_tests(config)


def _only_names_cluster(config: pytest.Config) -> bool:
    """Return whether the command names a cluster but no tests, as `pytest --lab -k etcd` does."""
    if config.option.file_or_dir or not _lacks_built_in_tests(config):
        return False
    if invocation.has_cluster_options(config):
        return True
    # `$RKE2_INVENTORY` may be exported in the shell of another project.
    if not (config.option.keyword and _names_cluster(config)):
        return False
    paths = [*_list_paths(config), *_list_project_roots(config)]
    return not any(_has_test_files(config, path, []) for path in paths)


def _lacks_built_in_tests(config: pytest.Config) -> bool:
    """Return whether the run collects tests, but from paths without the built-in ones."""
    if invocation.list_command_options(config):
        return False
    paths = _list_paths(config)
    return not any(path == SUITE_DIR or path.is_relative_to(_TESTS_DIR) for path in paths)


def list_selected_markers(config: pytest.Config) -> list[str]:
    """Return the words in `-m`, except for the negated ones."""
    selected = re.sub(r"\bnot\s*(\(.*?\)|\s\w+)", "", config.option.markexpr)
    return re.findall(r"\w+", selected)


def _list_paths(config: pytest.Config) -> list[Path]:
    """Return the absolute paths from which pytest collects tests."""
    return [Path(config.invocation_params.dir, argument).resolve() for argument in config.args]


def _list_project_roots(config: pytest.Config) -> list[Path]:
    """Return pytest's root directory, and that of the Git checkout in which the run starts."""
    start = config.invocation_params.dir.resolve()
    checkouts = [path for path in (start, *start.parents) if os.path.lexists(path / ".git")]
    return [config.rootpath.resolve(), *checkouts[:1]]


def _names_cluster(config: pytest.Config) -> bool:
    """Return whether an option, the environment or a default inventory names a cluster."""
    return bool(
        config.option.lab
        or invocation.discovers_cluster(config)
        or invocation.find_inventory(config)
    )


def _list_gate_directories(config: pytest.Config) -> list[Path]:
    """Return the inventory's directories of gates. The session reports an invalid inventory."""
    from rke2_acceptance.cluster.inventory.loader import InventoryError, load_inventory

    if not (chosen := invocation.find_inventory(config)):
        return []
    try:
        return [path.resolve() for path in load_inventory(chosen[0]).gate_directories]
    except InventoryError:
        return []


def _has_test_files(config: pytest.Config, root: Path, excluded: list[Path]) -> bool:
    """Return whether pytest would find a file of tests outside the excluded directories.

    The session must be set up before anything is collected, so this goes by the files' names.
    """

    def matches(path: Path, setting: str) -> bool:
        return any(fnmatch_ex(pattern, path) for pattern in config.getini(setting))

    if not root.is_dir():
        return True
    for name, subdirectories, files in os.walk(root):
        directory = Path(name)
        is_environment = "pyvenv.cfg" in files or "conda-meta" in subdirectories
        is_skipped = directory != root and (is_environment or matches(directory, "norecursedirs"))
        if is_skipped or directory in excluded:
            subdirectories.clear()
        elif any(matches(directory / file, "python_files") for file in files):
            return True
    return False
