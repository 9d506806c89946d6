"""A question's shapes and rounds, and a finding's parts on their way to the log."""

import pytest

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, combine_findings, format_findings
from rke2_acceptance.queries.json_models import Count, JsonModel, as_json
from rke2_acceptance.queries.query import Uncached, or_unknown, run_query
from rke2_acceptance.queries.results import ParseError, Unknown, value_or_unknown
from rke2_acceptance.session.records import serialize_findings


class Echo(list):
    def send(self, requests):
        self.append(requests)
        return {each: each.upper() for each in requests}

    def refresh(self, requests):
        self.append("anew")
        return self.send(requests)


def asking(shape):
    return (yield shape)


def twice(first):
    answer = yield first
    if answer == "BAD":
        raise InconclusiveError("bad")
    return (yield f"{answer}x")


def test_answers_come_in_the_shape_that_was_asked():
    shape = ["a", ("b", None), {1: "a"}, []]
    assert run_query(client := Echo(), asking(shape)) == ["A", ("B", None), {1: "A"}, []]
    assert client == [["a", "b"]]


def test_parts_go_in_step_and_one_that_is_unknown_hides_no_other():
    shape = [twice("a"), or_unknown(twice("bad")), twice("b")]
    assert run_query(client := Echo(), asking(shape)) == ["AX", Unknown("bad"), "BX"]
    assert client == [["a", "bad", "b"], ["Ax", "Bx"]]
    with pytest.raises(InconclusiveError, match="bad"):
        run_query(Echo(), asking([twice("a"), twice("bad")]))


def test_what_is_wanted_anew_is_not_taken_from_the_batch():
    run_query(client := Echo(), asking(Uncached(twice("a"))))
    assert client == ["anew", ["a"], "anew", ["Ax"]]


def test_a_finding_keeps_its_parts_through_exceptions():
    parts = {"seen": "no link", "where": "cp02", "right": "must have one", "look": "ip a"}
    reason = value_or_unknown(lambda: combine_findings((), [Finding(**parts), "more"])).reason
    assert reason == "cp02: no link, must have one; next: ip a; more"
    told = serialize_findings(format_findings([reason], "no drill", "3 s"))
    assert told == {
        "findings": [parts, {"seen": "more"}],
        "consequence": "no drill",
        "since": "3 s",
    }


class Sized(JsonModel, frozen=True):
    db_size: Count


@pytest.mark.parametrize("size", ["true", '"1"', "1.5", "-1", "null", "[" * 5000])
def test_a_row_takes_its_type_and_no_other(size):
    assert as_json(Sized)('{"dbSize": 1, "more": 2}') == Sized(1)
    with pytest.raises(ParseError):
        as_json(Sized)(f'{{"dbSize": {size}}}')
