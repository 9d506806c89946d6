"""A report shows the commands in a line of advice apart from its prose."""

import pytest

from rke2_acceptance.records.report.pages.templating import split_text_and_commands


@pytest.mark.parametrize(
    ("line", "pieces"),
    [
        ("pytest -m gate_c", ["", "pytest -m gate_c"]),
        ("kubectl get nodes", ["", "kubectl get nodes"]),
        ("on rke-cp01: ip -4 route", ["on rke-cp01: ", "ip -4 route"]),
        ("run `sync` first", ["run ", "sync", " first"]),
    ],
)
def test_prose_and_commands_alternate(line, pieces):
    assert split_text_and_commands(line) == pieces
