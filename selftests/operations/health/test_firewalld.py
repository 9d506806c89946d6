"""H13 warns about firewalld, and passes nevertheless."""

from selftests.operations.health.harness import fault
from selftests.operations.health.node_changes import SERVER


def test_an_active_firewalld_is_a_warning(lab):
    assert lab.run("H13").findings == []
    result = lab.run("H13", fault("unit-on-host", host=SERVER, unit="firewalld"))
    assert (result.verdict, result.codes) == ("PASS", {"H13.firewalld"})
