"""Each kind of run is complete, and is selected and recognized only by its own names."""

import pytest

from rke2_acceptance.cli.usage import SUBCOMMANDS
from rke2_acceptance.procedures.model.run_kinds import (
    RUN_KINDS,
    find_run_kind,
    list_selected_kinds,
    load_function,
)

pytestmark = pytest.mark.parametrize("kind", RUN_KINDS, ids=lambda kind: kind.name)


def test_everything_that_an_entry_names_exists(kind):
    assert kind.name in SUBCOMMANDS
    assert kind.directory.is_dir()
    for reference in filter(None, (kind.plan, kind.summarize, kind.extend_json)):
        assert callable(load_function(reference))


def test_a_negated_marker_selects_nothing(kind):
    for marker in kind.markers:
        assert list_selected_kinds(f"health or {marker}") == [kind]
        assert list_selected_kinds(f"not (drill or {marker})") == []


def test_a_run_with_other_checks_is_not_of_the_kind(kind):
    assert find_run_kind([kind.name]) is kind
    # If the name is not reserved, the second key is a gate of a user's phase.
    owner = kind if kind.reserves_name else None
    assert find_run_kind([kind.name, f"{kind.name}.step[node]"]) is owner
    assert find_run_kind([kind.name, "H1"]) is None
    assert find_run_kind([f"{kind.name}.py::test_custom"]) is None
