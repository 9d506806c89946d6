"""Each kind of rename works on a small package, and the real tables have no stale entry."""

import inspect
import re
import sys
from importlib import import_module

import pytest

from rke2_acceptance.compat.importer import Finder
from rke2_acceptance.compat.release_0_1 import RELEASE_0_1
from rke2_acceptance.compat.renames import RENAMES
from rke2_acceptance.compat.scenarios import is_meant_for_older_command
from rke2_acceptance.compat.table import Renames

SOURCE = """
from abc import ABC, abstractmethod
from dataclasses import dataclass

def format_names(names, separator): return separator.join(names)
def read_sizes(result): return result.sizes
def to_tuple(result, value, for_0_1): return tuple(value)

class Check(ABC):
    @abstractmethod
    def evaluate(self): return "base"

@dataclass(frozen=True, slots=True)
class Result:
    sizes: list
    number: complex = 2 + 3j
"""
TABLE = Renames(
    package="sample",
    old_package="sample",
    modules={"asking": "queries"},
    names={"queries.core": {"named": "format_names"}},
    keywords={"queries.core:format_names": {"between": "separator", "unused": None}},
    methods={"queries.core:Check": {"see": "evaluate"}},
    attributes={"queries.core:Result": {"real": "number.real", "all": "queries.core:read_sizes"}},
    values={"queries.core:Result": {"sizes": "queries.core:to_tuple"}},
)


@pytest.fixture
def core(tmp_path, monkeypatch):
    (tmp_path / "sample/queries").mkdir(parents=True)
    (tmp_path / "sample/queries/core.py").write_text(SOURCE)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "meta_path", [Finder(TABLE), *sys.meta_path])
    yield import_module("sample.asking.core")
    for name in [name for name in sys.modules if name.partition(".")[0] == "sample"]:
        del sys.modules[name]


def test_a_moved_package_serves_the_same_objects_and_no_other_modules(core):
    assert core.Result is import_module("sample.queries.core").Result
    with pytest.raises(ModuleNotFoundError):
        import_module("sample.asking.nonesuch")


def test_renamed_function_and_keywords(core):
    assert core.named("ab", between="-", unused=1) == core.format_names("ab", "-") == "a-b"
    inspect.signature(core.named).bind("ab", between="-")
    with pytest.raises(TypeError, match="both 'between' and 'separator'"):
        core.named("ab", between="-", separator="+")


def test_a_method_can_be_overridden_and_called_under_either_name(core):
    class Old(core.Check):
        def see(self):
            return f"old {super().see()}"

    class New(core.Check):
        def evaluate(self):
            return "new"

    assert (Old().evaluate(), New().see()) == ("old base", "new")


def test_renamed_attributes_and_changed_values(core):
    result = core.Result([1, 2])
    assert (result.real, result.sizes) == (2, (1, 2))
    assert result.all == core.read_sizes(result) == [1, 2], "the package gets today's value"


@pytest.mark.parametrize("table", [RENAMES, RELEASE_0_1])
def test_every_entry_of_the_tables_resolves(table):
    for module in table.modules:
        import_module(f"{table.old_package}.{module}")
    for module, names in table.names.items():
        for name in names:
            getattr(import_module(f"{table.old_package}.{module}"), name)
    for entries in (table.methods, table.attributes, table.values):
        for owner, names in entries.items():
            cls = table.resolve(owner)
            assert cls.__module__ == f"{table.package}.{owner.partition(':')[0]}"
            assert all(table.resolve(new) for new in names.values() if ":" in new)
            if entries is not table.values:
                own_members = re.findall(r"(?m)^    (?:def )?(\w+)[(:]", inspect.getsource(cls))
                assert not names.keys() & set(own_members), f"an alias hides a member of {owner}"


@pytest.mark.parametrize(
    ("pattern", "older"), [("git .* grep", True), ("ls-files.*grep", False), ("git ", False)]
)
def test_a_reply_for_git_grep_does_not_answer_the_pipeline(pattern, older):
    line = "git -C checkout ls-files -v | grep -v '^H '"
    assert is_meant_for_older_command(re.compile(pattern), line) is older
