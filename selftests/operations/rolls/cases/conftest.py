"""The fixture that plays the stories of rolls."""

import pytest

from selftests.operations.rolls.cases.player import Player


@pytest.fixture
def player(request, tmp_path_factory):
    """Provide a player whose beginnings of stories are shared by the workers of xdist."""
    base = tmp_path_factory.getbasetemp()
    is_worker = hasattr(request.config, "workerinput")
    return Player((base.parent if is_worker else base) / "roll-stories")
