"""No gate gets a marker in place of a fact, with which any comparison would pass or fail."""

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.session.hidden_facts import guard_facts, require_whole


@pytest.mark.parametrize(
    ("name", "value"),
    [("serial", "[redacted]"), ("disks", [{"a": "x [redacted]"}]), ("password", "plum-tree")],
)
def test_a_hidden_fact_is_unknown(name, value):
    with pytest.raises(InconclusiveError, match=r"was hidden.*run disk\.1 again"):
        require_whole("disk.1", name, value)
    facts = guard_facts("disk.1", {name: value, "count": 3})
    assert facts["count"] == 3
    with pytest.raises(InconclusiveError):
        facts.get(name)


@pytest.mark.parametrize("value", ["S4EVNX0R612345K", None, {"a": [1, 2.5]}])
def test_any_other_fact_comes_back(value):
    assert require_whole("disk.1", "serial", value) == value
