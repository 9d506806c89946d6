"""Everything in `rke2_acceptance.api` is documented, and can be used without other imports."""

import ast
import inspect
import re
from importlib import import_module

import pytest

from docs.scripts import api_reference
from rke2_acceptance import api


def list_annotations(node):
    """Yield the annotations of a function, a variable, or the public members of a class."""
    if isinstance(node, ast.FunctionDef):
        yield node.returns
        yield from (item.annotation for item in ast.walk(node.args) if isinstance(item, ast.arg))
    elif isinstance(node, ast.AnnAssign):
        yield node.annotation
    elif is_alias(node):
        yield node.value
    elif isinstance(node, ast.ClassDef):
        yield from node.bases
        for member in node.body:
            if not re.fullmatch(r"_[a-z]\w*", api_reference.get_name(member)):
                yield from list_annotations(member)


def is_alias(node):
    """Return whether it names a type. A plain assignment keeps a union usable in `isinstance`."""
    is_assigned = isinstance(node, ast.Assign) and isinstance(node.value, ast.BinOp | ast.Subscript)
    return is_assigned or isinstance(node, ast.TypeAlias)


def find_node(module, name):
    return api_reference.find_definition(api_reference.parse_module(module), name)[0]


def list_mentioned_types(module, name):
    """Yield the package's types in a name's signatures, also through aliases and base classes."""
    node = find_node(module, name)
    bases = getattr(node, "bases", ())
    for annotation in filter(None, list_annotations(node)):
        for word in ast.walk(annotation):
            location = isinstance(word, ast.Name) and api_reference.locate(module, word.id)
            if not location:
                continue
            yield location
            if word in bases or (is_alias(find_node(*location)) and location != (module, name)):
                yield from list_mentioned_types(*location)


@pytest.mark.thorough
def test_exactly_the_types_that_the_signatures_mention_are_exported():
    described = {
        api_reference.locate(api.__name__, name) for name in api_reference.list_described_names()
    }
    mentioned = {location for name in described for location in list_mentioned_types(*name)}
    exported = {api_reference.locate(api.__name__, name) for name in api.__all__}
    # Only the suite sets or reads the members that have these types.
    internal = {place for place in mentioned if place[1] in {"Notice", "Occasion", "_Request"}}
    assert exported == described | (mentioned - internal)


@pytest.mark.parametrize("name", api.__all__)
def test_a_name_is_the_same_at_run_time_as_for_a_type_checker(name):
    module, original_name = api_reference.locate(api.__name__, name)
    assert getattr(api, name) is getattr(import_module(module), original_name)


@pytest.mark.parametrize("name", api_reference.list_described_names())
def test_each_name_and_each_public_method_has_a_docstring(name):
    value = getattr(api, name)
    methods = inspect.getmembers(value, inspect.isfunction) if inspect.isclass(value) else []
    public = [(key, method) for key, method in methods if key == method.__name__ and key[0] != "_"]
    assert not [key for key, method in public if not inspect.getdoc(method)]
    section = api_reference.render().partition(f"### `{name}`\n\n")[2].partition("\n##")[0]
    assert [paragraph for paragraph in section.split("\n\n") if paragraph.strip().endswith(".")]


def test_every_field_is_described():
    values = [getattr(api, name) for name in api_reference.list_described_names()]
    classes = {base for value in values if inspect.isclass(value) for base in value.__mro__}
    items = [item for cls in classes for _, item in api_reference.list_members(cls)]
    assert items
    assert [item for item in items if re.fullmatch(r"- `[a-z_]+: [^`]*`", item)] == []


def test_the_reference_describes_the_members_that_the_manual_uses():
    classes = {"ctx": "Context", "cluster": "Cluster", "node": "Node", "context": "DrillContext"}
    docs = api_reference.TARGET.parents[1]
    sources = [path.read_text("utf-8") for path in (docs / "examples").glob("*.py")]
    pages = [*docs.glob("*.md"), docs / "development" / "writing-a-check.md"]
    sources += [path.read_text("utf-8") for path in pages]
    used = set(re.findall(rf"(?<![\w/-])({'|'.join(classes)})\.(\w+)", "\n".join(sources)))
    assert ("cluster", "api_servers") in used
    for variable, member in used:
        name = classes[variable]
        if hasattr(getattr(api, name), member):
            section = api_reference.render().partition(f"### `{name}`\n")[2].partition("\n##")[0]
            assert re.search(rf"(?m)^- `{member}\b", section), f"{name}.{member}"


def test_the_annotations_of_public_classes_and_functions_can_be_evaluated():
    for value in (getattr(api, name) for name in api.__all__):
        if inspect.isclass(value) or inspect.isfunction(value):
            # This raises `NameError` for a name that is imported only under `TYPE_CHECKING`.
            assert isinstance(inspect.get_annotations(value), dict)
