"""Everything that counts a majority of etcd gives the answers in `quorum_table.txt`."""

from functools import cache
from pathlib import Path

import pytest

from selftests.components.etcd.quorum_callers import TABLES, Situation

MEMBER_COUNTS = range(1, 8)


@cache
def read_table(question):
    """Return the recorded cells of one table, by caller and then by situation."""
    text = Path(__file__).with_name("quorum_table.txt").read_text("utf-8")
    block = next(block for block in text.split("\n\n") if block.startswith(question))
    header, *rows = (line.split() for line in block.splitlines()[1:])
    return {
        caller: {row[0]: row[column] for row in rows} for column, caller in enumerate(header[1:], 1)
    }


@cache
def build_situation(description, member_count):
    """Return the situation with healthy voters added, or None if it has too many members."""
    first, *others = description.split("+")
    missing = member_count - sum(kind != "outsider" for kind in (first, *others))
    return Situation([first, *["up"] * missing, *others]) if missing >= 0 else None


def compute_cell(ask, description):
    situations = [build_situation(description, count) for count in MEMBER_COUNTS]
    return "".join(
        "-" if situation is None else "Y" if ask(situation) else "." for situation in situations
    )


@pytest.mark.parametrize(
    ("question", "caller"),
    [(question, caller) for question, callers in TABLES.items() for caller in callers],
)
def test_a_caller_gives_the_recorded_answers(question, caller):
    recorded = read_table(question)[caller]
    ask = TABLES[question][caller]
    assert {description: compute_cell(ask, description) for description in recorded} == recorded
