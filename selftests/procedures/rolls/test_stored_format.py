"""A release refuses a roll whose events it would misread, and reads every other roll."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.procedures.rolls.events import (
    EventType,
    NewerRollError,
    RollEvent,
    RollSetting,
)
from rke2_acceptance.procedures.rolls.state import replay_events

# The first release with rolls refuses every other type, and ignores the keys that it does not know.
TYPES_OF_THE_FIRST_RELEASE = [
    *("opened", "before-passed", "before-failed", "reserved", "node-passed", "node-failed"),
    *("violation", "completed", "abandoned"),
]
OPENING = {
    "kind": "upgrade",
    "target": "v1.36.4+rke2r1",
    "order": ["a"],
    "drains": False,
    "identity": None,
    "baseline_sha256": "",
}


def create_event(event_type, **data):
    return RollEvent(event_type, "roll", datetime.now(UTC), "operator", "run", None, data)


@pytest.mark.parametrize("event_type", EventType)
def test_an_event_without_settings_keeps_its_stored_type_unless_the_type_is_new(event_type):
    event = create_event(event_type, settings={})
    stored = event.to_json()
    assert (stored["type"] == event_type) == (event_type in TYPES_OF_THE_FIRST_RELEASE)
    assert RollEvent.from_json(stored) == event


@pytest.mark.parametrize("setting", RollSetting)
@pytest.mark.parametrize("event_type", [EventType.OPENED, EventType.RESERVED])
def test_the_first_release_refuses_an_event_with_a_setting(event_type, setting):
    event = create_event(event_type, settings={setting.value: 2})
    stored = event.to_json()
    assert stored["type"] not in TYPES_OF_THE_FIRST_RELEASE
    assert RollEvent.from_json(stored) == event


def test_this_release_refuses_the_settings_and_types_of_a_later_one():
    with pytest.raises(NewerRollError, match="zones"):
        RollEvent.from_json(create_event(EventType.OPENED, settings={"zones": 2}).to_json())
    stored = create_event(EventType.OPENED, settings={"parallel": 2}).to_json()
    stored["type"] = stored["type"].replace("opened", "paused")
    with pytest.raises(NewerRollError, match="paused"):
        RollEvent.from_json(stored)


@pytest.mark.parametrize("settings", [[], {"parallel": 0}, {"parallel": "2"}, {"parallel": True}])
def test_malformed_settings_are_refused(settings):
    with pytest.raises(ValueError, match="malformed"):
        RollEvent.from_json(create_event(EventType.OPENED, settings=settings).to_json())


def test_a_later_event_changes_only_the_settings_that_it_names():
    opened = create_event(EventType.OPENED, settings={"parallel": 5, "network": True}, **OPENING)
    resumed = create_event(EventType.BEFORE_PASSED, settings={"parallel": 2})
    roll = replay_events([opened, resumed])
    assert roll.settings == {"parallel": 2, "network": True}
    assert roll.parallel == 2
