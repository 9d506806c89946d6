"""Tests that each limit is positive, finite and used, and that its source is documented."""

import inspect
import math
import re

from rke2_acceptance.cluster.inventory.limits import Limits
from selftests.project.tree import ROOT


def test_each_limit_has_a_source_and_a_positive_default():
    source = r'(?m)^    (\w+): .*\n    """(?:Suite:|Runbook|Handbook)'
    health_source = "".join(map(inspect.getsource, Limits.__bases__))
    described = re.findall(r'(?m)^    (\w+): .*\n    """', health_source)
    described += re.findall(source, inspect.getsource(Limits))
    assert sorted(described) == sorted(Limits.list_keys())
    assert all(0 < getattr(Limits(), name) < math.inf for name in Limits.list_keys())


def test_counts_are_integers():
    counted = {"parallel_commands", "read_cap_bytes", "evidence_cap_bytes", "hubble_last"}
    assert all(isinstance(getattr(Limits(), key), int) for key in counted)


def test_each_limit_is_used():
    """A limit that no code reads would be a setting without any effect."""
    texts = [
        path.read_text()
        for directory in ("rke2_acceptance", "fixtures", "tests")
        for path in (ROOT / directory).rglob("*.py")
        if not path.name.endswith("limits.py")
    ]
    used = {name for text in texts for name in re.findall(r"\blimits\.(\w+)", text)}
    assert set(Limits.list_keys()) - used == set()
