"""A program can write the texts of a finding as YAML, although some are subclasses of `str`."""

import pytest
import yaml

from rke2_acceptance.api import Finding, explain_failure
from rke2_acceptance.cluster.queries.findings import Hint, split_into_findings

TEXT_FIELDS = ("observed", "where", "expected", "hint", "cause", "code", "namespace", "shows")
LIST_FIELDS = ("details", "diagnose", "fix", "symptom_of", "identity", "suspects")


def explain(**arguments):
    with pytest.raises(AssertionError) as raised, explain_failure(**arguments):
        raise AssertionError("it is down")
    return split_into_findings(raised.value)[0]


@pytest.mark.parametrize(
    "finding",
    [
        Finding("it is down"),
        Finding("it is down", hint="start it\nand wait", details=["since noon"], where="a"),
        Finding("it is down", hint=Hint("a hint of the suite without a label")),
        Finding(Finding("it is down", hint="start it"), where="a"),
        Finding("it is down").copy_with(hint="start it"),
        explain(hint="start it"),
        explain(),
        Finding("it is down", diagnose=["look"], fix=["start it"]),
    ],
    ids=["bare", "plain", "built-in", "inherited", "copied", "explained", "unexplained", "steps"],
)
def test_every_text_of_a_finding_can_be_written_as_yaml(finding):
    fields = {name: getattr(finding, name) for name in (*TEXT_FIELDS, "headline", "id")}
    fields |= {name: list(getattr(finding, name)) for name in LIST_FIELDS}
    assert yaml.safe_load(yaml.safe_dump(fields)) == fields


@pytest.mark.parametrize("dump", [yaml.safe_dump, yaml.dump])
def test_a_plain_step_has_effects_and_is_written_as_text(dump):
    given = Finding("it is down", diagnose=["look"], fix=["start it"])
    for finding in (given, Finding(given, where="a"), Finding("x").copy_with(fix=["start it"])):
        assert finding.fix[0].effects == frozenset()
        assert dump(list(finding.fix)) == "- start it\n"
    assert dump(list(given.diagnose)) == "- look\n"


@pytest.mark.parametrize(
    ("where", "nodes"), [("", ()), ("cp-1", ("cp-1",)), ("cp-1, cp-2", ("cp-1", "cp-2"))]
)
def test_a_finding_lists_the_nodes_of_its_place(where, nodes):
    finding = Finding("is down", where=where)
    assert finding.nodes == nodes
    assert "nodes" not in vars(finding)
