"""A library whose private names the suite uses is limited to the minor version that is tested."""

import tomllib
from importlib.metadata import version

import pytest

from selftests.project.tree import ROOT


@pytest.mark.parametrize("name", ["paramiko", "pytest", "pytest-html", "pytest-testinfra"])
def test_only_the_installed_minor_version_is_allowed(name):
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    major, minor, *_ = map(int, version(name).split("."))
    assert f"{name}>={major}.{minor},<{major}.{minor + 1}" in project["dependencies"]
