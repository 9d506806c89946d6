"""Everything in `rke2_acceptance.api` is documented."""

import inspect

import pytest

from docs import api_reference
from rke2_acceptance import api


def test_the_reference_lists_exactly_the_public_names():
    assert sorted(" ".join(api_reference.SECTIONS.values()).split()) == sorted(api.__all__)


@pytest.mark.parametrize("name", api.__all__)
def test_each_name_and_each_public_method_has_a_docstring(name):
    value = getattr(api, name)
    methods = inspect.getmembers(value, inspect.isfunction) if inspect.isclass(value) else []
    assert inspect.getdoc(value)
    assert not [key for key, method in methods if key[0] != "_" and not inspect.getdoc(method)]
