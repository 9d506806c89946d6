"""Each kind of rename works on a small package, and the real tables have no stale entry."""

import inspect
import re
import sys
from importlib import import_module

import pytest

import rke2_acceptance
from rke2_acceptance.compat import release_0_1
from rke2_acceptance.compat.aliases import resolve
from rke2_acceptance.compat.index import INDEX
from rke2_acceptance.lab.replies import is_meant_for_older_command
from selftests.compat import write_index
from selftests.compat.write_index import read_table

SOURCE = """
from abc import ABC, abstractmethod
from dataclasses import dataclass

def format_names(names, separator): return separator.join(names)
def read_sizes(result): return result.sizes
def to_tuple(result, value, for_0_1): return tuple(value)

class Check(ABC):
    @abstractmethod
    def evaluate(self): return "base"

class BuiltIn(Check):
    def evaluate(self): return "built-in"

@dataclass(frozen=True, slots=True)
class Result:
    sizes: list
    number: complex = 2 + 3j
"""
TABLES = {
    "modules": {"old_sample": "sample"},
    "names": {"sample.core": {"named": "format_names"}},
    "keywords": {"sample.core:format_names": {"between": "separator", "unused": None}},
    "methods": {"sample.core:Check": {"see": "evaluate"}},
    "attributes": {
        "sample.core:Check": {"words": "messages"},
        "sample.core:Removed": {"old": "new"},
        "sample.core:Result": {"real": "number.real", "all": "sample.core:read_sizes"},
    },
    "values": {"sample.core:Result": {"sizes": "sample.core:to_tuple"}},
}


@pytest.fixture
def core(tmp_path, monkeypatch):
    """Add the package `sample` and its renames to the suite, and import it by its old name."""
    (tmp_path / "sample").mkdir()
    (tmp_path / "sample/core.py").write_text(SOURCE)
    monkeypatch.setattr(rke2_acceptance, "__path__", [*rke2_acceptance.__path__, str(tmp_path)])
    for name, entries in TABLES.items():
        table = getattr(import_module(f"rke2_acceptance.compat.tables.{name}"), name.upper())
        for key, entry in entries.items():
            monkeypatch.setitem(table, key, entry)
    monkeypatch.setitem(INDEX, "sample.core", write_index.build_index(TABLES)["sample.core"])
    yield import_module("rke2_acceptance.old_sample.core")
    for package in ("sample", "old_sample"):
        delattr(rke2_acceptance, package)
        del sys.modules[f"rke2_acceptance.{package}"]
        del sys.modules[f"rke2_acceptance.{package}.core"]


def test_a_moved_package_serves_the_same_objects_and_no_other_modules(core):
    assert core.Result is import_module("rke2_acceptance.sample.core").Result
    with pytest.raises(ModuleNotFoundError):
        import_module("rke2_acceptance.old_sample.nonesuch")


def test_renamed_function_and_keywords(core):
    assert core.named("ab", between="-", unused=1) == core.format_names("ab", "-") == "a-b"
    inspect.signature(core.named).bind("ab", between="-")
    assert inspect.getsource(core.named).startswith("def format_names")
    with pytest.raises(TypeError, match="both 'between' and 'separator'"):
        core.named("ab", between="-", separator="+")


def test_a_method_can_be_overridden_and_called_under_either_name(core):
    class Old(core.Check):
        def see(self):
            return f"old {super().see()}"

    class New(core.Check):
        def evaluate(self):
            return "new"

    class Mixed(Old):
        def evaluate(self):
            return f"mixed {super().see()}"

    assert (Old().evaluate(), New().see()) == ("old base", "new")
    assert Old().see() == "old base"
    assert Mixed().see() == Mixed().evaluate() == "mixed old base"
    assert core.BuiltIn().see() == core.BuiltIn.see(None) == "built-in"


def test_an_instance_may_use_the_old_name_of_a_method_for_itself(core):
    check = core.BuiltIn()
    check.see = "own"
    assert (check.see, check.evaluate()) == ("own", "built-in")


def test_renamed_attributes_and_changed_values(core):
    result = core.Result([1, 2])
    assert (result.real, result.sizes) == (2, (1, 2))
    assert result.all == core.read_sizes(result) == [1, 2], "the package gets today's value"


def test_assigning_to_an_old_attribute_sets_the_new_one(core):
    check = core.BuiltIn()
    check.words = "text"
    assert vars(check) == {"messages": "text"}


def test_the_index_is_current():
    is_current = write_index.INDEX_FILE.read_text("utf-8") == write_index.format_index()
    assert is_current, f"the tables have changed; run `{write_index.COMMAND}`"


@pytest.mark.parametrize(
    ("package", "modules", "names"),
    [
        ("rke2_acceptance", read_table("modules"), read_table("names")),
        ("fixtures", release_0_1.MODULES, release_0_1.NAMES),
    ],
)
def test_every_old_module_and_name_resolves(package, modules, names):
    for module in modules:
        import_module(f"{package}.{module}")
    for module, old_names in names.items():
        for name in old_names:
            getattr(import_module(f"{package}.{module}"), name)


@pytest.mark.thorough
@pytest.mark.parametrize("table", ["methods", "attributes", "values"])
def test_every_old_member_resolves(table):
    for owner, names in read_table(table).items():
        cls = resolve(owner)
        assert cls.__module__ == f"rke2_acceptance.{owner.partition(':')[0]}"
        assert all(resolve(new) for new in names.values() if ":" in new)
        if table != "values":
            own_members = re.findall(r"(?m)^    (?:def )?(\w+)[(:]", inspect.getsource(cls))
            assert not names.keys() & set(own_members), f"an alias hides a member of {owner}"


def test_every_old_keyword_is_accepted():
    for function, keywords in read_table("keywords").items():
        assert keywords.keys() <= inspect.signature(resolve(function)).parameters.keys(), function


@pytest.mark.parametrize(
    ("pattern", "older"), [("git .* grep", True), ("ls-files.*grep", False), ("git ", False)]
)
def test_a_reply_for_git_grep_does_not_answer_the_pipeline(pattern, older):
    line = "git -C checkout ls-files -v | grep -v '^H '"
    assert is_meant_for_older_command(re.compile(pattern), line) is older
