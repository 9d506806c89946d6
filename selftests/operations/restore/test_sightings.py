"""A lost server that has run since the copy of `--keep-data` holds back the reset."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.operations.restore import sightings
from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.decision import choose_next
from selftests.operations.restore.test_members import CLUSTER, DATABASE, OWN
from selftests.operations.restore.test_restarts import build_server, observe

SURVIVOR = build_server("a", files=DATABASE, clock=1000)
SILENT = observe(SURVIVOR)
ANSWERING = observe(SURVIVOR, answering={"b": "a"})


def build_attempt(**fields):
    defaults = {"id": "one", "server": "a", "database_indexes": {"a": 7}, "off": {"b": "no power"}}
    return Attempt(**defaults | fields)


@pytest.mark.parametrize(
    ("steps", "is_stopped"),
    [
        ([(SILENT, False)], False),
        ([(ANSWERING, False), (SILENT, False)], True),
        ([(ANSWERING, False), (SILENT, True)], False),
        ([(SILENT, True), (ANSWERING, False)], True),
        ([(ANSWERING, True)], True),
        ([(ANSWERING, False), (SILENT, True), (ANSWERING, False)], True),
        ([(ANSWERING, False), (observe(replace(SURVIVOR, members=(OWN,))), True)], True),
        ([(observe(SURVIVOR, build_server("b", files=DATABASE)), False)], True),
    ],
    ids=["unseen", "seen", "accepted", "early", "running", "again", "quorum", "taking part"],
)
def test_only_an_acceptance_after_the_latest_sighting_counts(steps, is_stopped):
    attempt = build_attempt(destroyed={"b": "burnt"})
    for observation, is_accepted in steps:
        sightings.record_sightings(attempt, observation, is_accepted=is_accepted)
    findings = choose_next(CLUSTER, attempt, SILENT).findings
    assert ("abandon --back=b" in findings[0]) is is_stopped


@pytest.mark.parametrize("fields", [{"database_indexes": {}}, {"has_reset": True}])
def test_nothing_is_recorded_for_a_snapshot_or_after_the_reset(fields):
    attempt = build_attempt(**fields)
    sightings.record_sightings(attempt, ANSWERING, is_accepted=False)
    assert not attempt.sightings


def test_a_later_sighting_on_another_workstation_outweighs_an_acceptance():
    attempt = build_attempt(sightings={"b": 5}, accepted_sightings={"b": 5})
    sightings.merge_sightings(attempt, [Attempt(sightings={"b": 4})])
    assert not attempt.unaccepted_sightings
    sightings.merge_sightings(attempt, [Attempt(sightings={"b": 6})])
    assert attempt.unaccepted_sightings == ["b"]


@pytest.mark.parametrize(
    ("fields", "last_write", "is_inherited"),
    [
        ({"digest": "same"}, 2000, True),
        ({"digest": "other"}, 999, True),
        ({"digest": "other"}, 1001, False),
        ({"digest": "same", "database_indexes": {}}, 999, True),
        ({"digest": "other", "database_indexes": {}}, 999, False),
    ],
)
def test_a_later_restore_inherits_what_its_data_lacks(fields, last_write, is_inherited):
    attempt = build_attempt(id="two", **fields)
    earlier = Attempt(id="one", digest="same", sightings={"b": 1000})
    sightings.inherit_sightings(attempt, [earlier], last_write)
    assert bool(attempt.unaccepted_sightings) is is_inherited


def test_a_sighting_is_inherited_although_only_an_agent_could_be_read():
    agent = replace(SURVIVOR, node=replace(SURVIVOR.node, role=Role.WORKER))
    earlier = build_attempt(digest="same")
    sightings.record_sightings(earlier, observe(agent, answering={"b": "a"}), is_accepted=False)
    attempt = build_attempt(id="two", digest="other")
    sightings.inherit_sightings(attempt, [earlier], last_write=999)
    assert attempt.unaccepted_sightings == ["b"]
