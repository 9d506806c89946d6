"""Each story of a roll ends as its file says: the roll is stopped at a gate, or it goes on."""

import pytest
import yaml

from selftests.operations.rolls.cases.player import STORIES


@pytest.mark.thorough
@pytest.mark.parametrize("path", sorted(STORIES.glob("*.yaml")), ids=lambda path: path.stem)
@pytest.mark.extended
def test_a_story_ends_as_it_should(path, player, tmp_path):
    player.play(yaml.safe_load(path.read_text()), tmp_path)
