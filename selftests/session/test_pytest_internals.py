"""Pins the pytest internals in use, so that an incompatible version fails by name."""

import pkgutil
import re
import tomllib
from operator import attrgetter

import pytest

from selftests.project.tree import ROOT

IMPORTED_NAMES = {
    "_pytest.config:ConftestImportFailure",
    "_pytest.config:get_config",
    "_pytest.config.findpaths:CONFIG_LOADERS_BY_NAME",
    "_pytest.config.findpaths:load_config_dict_from_file",
    "_pytest.junitxml:mangle_test_address",
    "_pytest.junitxml:xml_key",
    "_pytest.mark.expression:Expression",
    "_pytest.nodeid:NodeId",
    "_pytest.pathlib:ImportMode",
    "_pytest.pathlib:fnmatch_ex",
    "_pytest.pathlib:import_path",
    "_pytest.runner:SetupState",
    "_pytest.runner:runtestprotocol",
    "_pytest.warnings:catch_warnings_for_item",
}
ITEM_ATTRIBUTES = (
    "_fixtureinfo",
    "_report_sections",
    "_repr_failure_py",
    "_request._fixture_defs",
    "callspec._idlist",
    "config.cwd_relative_nodeid",
    "config._inicache",
    "config._parser._opt2dest",
    "config._parser.optparser._actions",
    "config.pluginmanager._confcutdir",
    "config.trace.root._writer",
    "session._initialpaths",
    "session._initialpaths_with_parents",
    "session._setupstate",
    "stash._storage",
)


@pytest.mark.parametrize("name", sorted(IMPORTED_NAMES))
def test_pytest_still_has_the_private_name(name):
    assert pkgutil.resolve_name(name) is not None


@pytest.mark.parametrize("path", ITEM_ATTRIBUTES)
def test_pytest_still_has_the_private_attribute(request, path):
    owner, _, name = f"node.{path}".rpartition(".")
    assert hasattr(attrgetter(owner)(request), name)


def test_pytest_still_has_the_terminals_stream_and_the_list_of_calls(request):
    assert hasattr(pytest.TerminalReporter(request.config)._tw, "_file")
    assert "_calls" in pytest.Metafunc.__init__.__code__.co_names


def test_every_private_import_is_listed():
    sources = [*(ROOT / "rke2_acceptance").rglob("*.py"), *(ROOT / "fixtures").glob("*.py")]
    imported = {
        f"{module}:{name}"
        for source in sources
        for module, names in re.findall(r"from (_pytest\S*) import (.+)", source.read_text("utf-8"))
        for name in names.split(", ")
    }
    assert imported == IMPORTED_NAMES


def test_only_the_tested_minor_version_is_allowed():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    major, minor = pytest.version_tuple[:2]
    assert f"pytest>={major}.{minor},<{major}.{minor + 1}" in project["dependencies"]
