"""Tests of query shapes and rounds, and of how the parts of a finding reach the log."""

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, combine_findings, format_findings
from rke2_acceptance.cluster.queries.json_models import Count, JsonModel, as_json
from rke2_acceptance.cluster.queries.query import Uncached, or_unknown, run_query
from rke2_acceptance.cluster.queries.results import ParseError, Unknown, value_or_unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.session.records import serialize_findings


class Echo(list):
    """A fake client that records its calls and returns each request in upper case."""

    def send(self, requests):
        self.append(requests)
        return {request: request.upper() for request in requests}

    def refresh(self, requests):
        self.append("refresh")
        return self.send(requests)


def one_round(shape):
    return (yield shape)


def two_rounds(first):
    result = yield first
    if result == "BAD":
        raise InconclusiveError("bad")
    return (yield f"{result}x")


def test_results_have_the_shape_of_the_requests():
    shape = ["a", ("b", None), {1: "a"}, []]
    assert run_query(client := Echo(), one_round(shape)) == ["A", ("B", None), {1: "A"}, []]
    assert client == [["a", "b"]]


def test_subqueries_share_rounds_and_an_unknown_one_hides_no_other():
    shape = [two_rounds("a"), or_unknown(two_rounds("bad")), two_rounds("b")]
    assert run_query(client := Echo(), one_round(shape)) == ["AX", Unknown("bad"), "BX"]
    assert client == [["a", "bad", "b"], ["Ax", "Bx"]]
    with pytest.raises(InconclusiveError, match="bad"):
        run_query(Echo(), one_round([two_rounds("a"), two_rounds("bad")]))


def test_an_uncached_shape_bypasses_the_cache():
    run_query(client := Echo(), one_round(Uncached(two_rounds("a"))))
    assert client == ["refresh", ["a"], "refresh", ["Ax"]]


def test_a_finding_keeps_its_parts_through_exceptions():
    log_fields = {"seen": "no link", "where": "cp02", "right": "must have one", "look": "ip a"}
    finding = Finding("no link", where="cp02", expected="must have one", hint="ip a")
    reason = value_or_unknown(lambda: combine_findings((), [finding, "more"])).reason
    assert reason == "cp02: no link, must have one; next: ip a; more"
    serialized = serialize_findings(format_findings([reason], "no drill", "3 s"))
    assert serialized == {
        "findings": [log_fields | {"hint_label": "next", "effects": [None]}, {"seen": "more"}],
        "consequence": "no drill",
        "since": "3 s",
    }


class Sized(JsonModel, frozen=True):
    db_size: Count


@pytest.mark.parametrize("size", ["true", '"1"', "1.5", "-1", "null", "[" * 5000])
def test_a_json_model_rejects_other_types(size):
    assert as_json(Sized)('{"dbSize": 1, "more": 2}') == Sized(1)
    with pytest.raises(ParseError):
        as_json(Sized)(f'{{"dbSize": {size}}}')
