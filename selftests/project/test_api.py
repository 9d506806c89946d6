"""Everything in `rke2_acceptance.api` is documented."""

import inspect
import re

import pytest

from docs import api_reference
from rke2_acceptance import api


def test_the_reference_lists_exactly_the_public_names():
    assert sorted(" ".join(api_reference.SECTIONS.values()).split()) == sorted(api.__all__)


@pytest.mark.parametrize("name", api.__all__)
def test_each_name_and_each_public_method_has_a_docstring(name):
    value = getattr(api, name)
    methods = inspect.getmembers(value, inspect.isfunction) if inspect.isclass(value) else []
    public = [(key, method) for key, method in methods if key == method.__name__ and key[0] != "_"]
    assert not [key for key, method in public if not inspect.getdoc(method)]
    section = api_reference.render().partition(f"### `{name}`\n\n")[2].partition("\n##")[0]
    assert [paragraph for paragraph in section.split("\n\n") if paragraph.strip().endswith(".")]


def test_every_field_is_described():
    assert re.findall(r"(?m)^- `[a-z_]+: [^`]*`$", api_reference.render()) == []
