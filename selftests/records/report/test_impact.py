"""A suggested command that disrupts something says what it disrupts."""

import pytest

from rke2_acceptance.procedures.gates import GATES
from rke2_acceptance.records.report.cards import Card, CardStatus
from rke2_acceptance.records.report.impact import describe_impact

RESTORE = "stops one server (F6-2, F6-2R); takes the API down and resets etcd (F6-3)"


@pytest.mark.parametrize(
    ("command", "impact"),
    [
        ("pytest -m destructive --authorize=NAME --lab", RESTORE),
        ("rke2-acceptance -m gate_f6 --authorize=NAME", RESTORE),
        ("rke2-acceptance run C.6 --authorize=NAME", "stops one server (C.6)"),
        ("pytest --gate=C.1,W-2 --authorize=NAME", "reboots a worker (W-2)"),
        (
            "rke2-acceptance upgrade watch --authorize=Ana",
            "upgrades and restarts the remaining nodes",
        ),
        ("pytest -m gate_c --lab", ""),
        ("pytest --gate=P2 --authorize=NAME", ""),
    ],
)
def test_the_impact_is_that_of_the_drills_that_the_command_authorizes(command, impact):
    assert describe_impact([command]) == impact


def test_every_built_in_drill_has_an_impact():
    assert [gate.id for gate in GATES if gate.impact] == [gate.id for gate in GATES if gate.drill]


def test_a_card_shows_the_impact_above_the_command():
    command = "pytest -m destructive --authorize=NAME"
    card = Card(CardStatus.ALL_PASSED, "", "", {"next": [command]})
    assert card.all_rows == [("impact", [f"the command below {RESTORE}"]), ("next", [command])]
