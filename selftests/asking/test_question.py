"""A question's shapes and rounds, and a finding's parts on their way to the log."""

import pytest

from rke2_acceptance.asking.answers import Misread, Unknown, known
from rke2_acceptance.asking.findings import Finding, decide, message
from rke2_acceptance.asking.question import Anew, answered, maybe
from rke2_acceptance.asking.rows import Count, Row, json_of
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.session.records import in_parts


class Echo(list):
    def ask(self, requests):
        self.append(requests)
        return {each: each.upper() for each in requests}

    def refresh(self, requests):
        self.append("anew")
        return self.ask(requests)


def asking(shape):
    return (yield shape)


def twice(first):
    answer = yield first
    if answer == "BAD":
        raise Undecided("bad")
    return (yield f"{answer}x")


def test_answers_come_in_the_shape_that_was_asked():
    shape = ["a", ("b", None), {1: "a"}, []]
    assert answered(asker := Echo(), asking(shape)) == ["A", ("B", None), {1: "A"}, []]
    assert asker == [["a", "b"]]


def test_parts_go_in_step_and_one_that_is_unknown_hides_no_other():
    shape = [twice("a"), maybe(twice("bad")), twice("b")]
    assert answered(asker := Echo(), asking(shape)) == ["AX", Unknown("bad"), "BX"]
    assert asker == [["a", "bad", "b"], ["Ax", "Bx"]]
    with pytest.raises(Undecided, match="bad"):
        answered(Echo(), asking([twice("a"), twice("bad")]))


def test_what_is_wanted_anew_is_not_taken_from_the_batch():
    answered(asker := Echo(), asking(Anew(twice("a"))))
    assert asker == ["anew", ["a"], "anew", ["Ax"]]


def test_a_finding_keeps_its_parts_through_exceptions():
    parts = {"seen": "no link", "where": "cp02", "right": "must have one", "look": "ip a"}
    reason = known(lambda: decide((), [Finding(**parts), "more"])).reason
    assert reason == "cp02: no link, must have one; next: ip a; more"
    told = in_parts(message([reason], "no drill", "3 s"))
    assert told == {
        "findings": [parts, {"seen": "more"}],
        "consequence": "no drill",
        "since": "3 s",
    }


class Sized(Row, frozen=True):
    db_size: Count


@pytest.mark.parametrize("size", ["true", '"1"', "1.5", "-1", "null", "[" * 5000])
def test_a_row_takes_its_type_and_no_other(size):
    assert json_of(Sized)('{"dbSize": 1, "more": 2}') == Sized(1)
    with pytest.raises(Misread):
        json_of(Sized)(f'{{"dbSize": {size}}}')
