"""Each limit is positive, finite and says where it comes from."""

import inspect
import math
import re

from rke2_acceptance.inventory.limits import Limits
from selftests.project.tree import ROOT


def test_source_and_value():
    source = r'(\w+): .*\n    """(?:Suite:|Design|Runbook|Handbook|gates.md)'
    of_health = "".join(map(inspect.getsource, Limits.__bases__))
    described = re.findall(r'(\w+): .*\n    """', of_health)
    described += re.findall(source, inspect.getsource(Limits))
    assert sorted(described) == sorted(Limits.list_keys())
    assert all(0 < getattr(Limits(), name) < math.inf for name in Limits.list_keys())


def test_whole_limits():
    counted = {"parallel_commands", "read_cap_bytes", "evidence_cap_bytes", "hubble_last"}
    assert Limits.list_integer_keys() >= counted


def test_each_limit_limits_something():
    """A number that nobody reads is a promise that nobody keeps."""
    texts = [
        path.read_text()
        for folder in ("rke2_acceptance", "fixtures", "tests")
        for path in (ROOT / folder).rglob("*.py")
        if not path.name.endswith("limits.py")
    ]
    read = {name for text in texts for name in re.findall(r"\blimits\.(\w+)", text)}
    assert set(Limits.list_keys()) - read == set()
