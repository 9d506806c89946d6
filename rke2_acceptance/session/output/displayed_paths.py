"""Shows the path of a user's test as its key in the log has it, relative to the working directory.

pytest's paths are relative to its root directory, which is wherever the suite is installed. The
node ids keep those paths, because the cache of `--lf` has them.
"""

import os
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest
from _pytest.junitxml import mangle_test_address, xml_key

from rke2_acceptance.common.workstation.installation import SUITE_DIR

if TYPE_CHECKING:
    from _pytest.nodeid import NodeId


def get_displayed_path(config: pytest.Config, path: str) -> str:
    """Return how to show a path that is relative to the root directory."""
    file = config.rootpath.joinpath(path)
    is_built_in = any(
        os.path.normpath(file).startswith(f"{SUITE_DIR / name}/") for name in ("tests", "selftests")
    )
    if config.rootpath != SUITE_DIR or is_built_in or not path:
        return path
    return os.path.relpath(file, config.invocation_params.dir)


def pytest_configure(config: pytest.Config) -> None:
    """Shorten the ids in pytest's summaries, which would lead through the root directory."""
    if config.rootpath != SUITE_DIR:
        return

    def cwd_relative_nodeid(nodeid: NodeId) -> NodeId:
        relative = pytest.Config.cwd_relative_nodeid(config, nodeid)
        path = get_displayed_path(config, nodeid.path)
        return relative if path == nodeid.path else replace(nodeid, path=path)

    vars(config)["cwd_relative_nodeid"] = cwd_relative_nodeid
    config.pluginmanager.register(_JunitNames(config))


def pytest_itemcollected(item: pytest.Item) -> None:
    """Change the location that pytest prints for a skip."""
    if get_displayed_path(item.config, item.id.path) != item.id.path:
        path, line, name = item.location
        vars(item)["location"] = (get_displayed_path(item.config, path), line, name)


class _JunitNames:
    """Sets the names of JUnit's test cases, unless a test sets them itself."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        """Set the names before pytest derives them from the node id."""
        junit = self._config.stash.get(xml_key, None)
        path = get_displayed_path(self._config, report.id.path)
        if junit is None or path == report.id.path:
            return
        *classnames, name = mangle_test_address(str(replace(report.id, path=path)))
        attributes = junit.node_reporter(report).attrs
        attributes.setdefault("classname", ".".join(filter(None, [junit.prefix, *classnames])))
        if report.when == "collect":
            attributes.setdefault("name", name)

    @pytest.hookimpl(tryfirst=True)
    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Do the same for a file that cannot be collected, which becomes a test case."""
        if not report.passed:
            self.pytest_runtest_logreport(report)
