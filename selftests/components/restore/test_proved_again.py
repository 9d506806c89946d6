"""No server is stopped on an old proof: it is made again, and the log says so."""

import time

import pytest

from rke2_acceptance.components.etcd.etcd import Etcd
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.restore.snapshot import quorum
from rke2_acceptance.components.restore.snapshot.shared_state import RestoreState
from rke2_acceptance.drills.dry_run import DryRunContext
from rke2_acceptance.drills.plan import PlannedRequests, PlanningClient
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.requests import ApiGet, HostCommand
from selftests.components.drilling import context_in
from selftests.components.world import healthy, wetopi

LIMIT = 300.0
TITLE = "prove quorum and API (P1) again"


class Stage:
    """A context in a world of answers, and its log."""

    def __init__(self, world):
        self.world = world
        self.memory = RestoreState()
        self.steps = []
        assert world.cluster.limits.p1_max_age == LIMIT
        self.context = context_in(world, "F6-2", self._log)

    def _log(self, what, /, **fields):
        self.steps.append((what, fields["state"], fields["why"]))
        return True

    def proved(self, seconds):
        """P1 passed so long ago."""
        self.memory.quorum_verified_at = None if seconds is None else time.monotonic() - seconds

    def look(self):
        quorum.reverify_quorum_if_stale(self.context, self.memory)

    @property
    def asked(self):
        """The hosts whose member list was asked for, and the API."""
        return [
            "API" if isinstance(each, ApiGet) else each.host
            for each in self.world.sent
            if not isinstance(each, HostCommand) or "member list" in each.command
        ]


@pytest.fixture
def stage():
    return Stage(healthy())


EVERYBODY = ["rke-cp01", "rke-cp02", "rke-cp03", "API"]


def test_p1_remembers_when_it_asked(stage):
    cluster = wetopi()
    etcd, api = Etcd(cluster, stage.world), Api(cluster, stage.world)
    etcd.membership()
    before = time.monotonic()
    quorum.verify_quorum(etcd, api, stage.memory)
    assert stage.memory.quorum_verified_at is not None
    assert before <= stage.memory.quorum_verified_at <= time.monotonic()
    assert sorted(stage.asked) == sorted([*EVERYBODY, *EVERYBODY[:3]])


def test_a_red_p1_is_no_proof(stage):
    stage.world.readyz(500, b"etcd failed")
    with pytest.raises(AssertionError, match="500"):
        quorum.verify_quorum(Etcd(wetopi(), stage.world), Api(wetopi(), stage.world), stage.memory)
    assert stage.memory.quorum_verified_at is None


@pytest.mark.parametrize("seconds", [0.0, LIMIT - 5])
def test_a_young_proof_is_enough(stage, seconds):
    stage.proved(seconds)
    stage.look()
    assert (stage.asked, stage.steps) == ([], [])


@pytest.mark.parametrize(
    ("seconds", "why"),
    [
        (LIMIT + 1, "proved 301 s ago, at most 300 s are allowed"),
        (None, "this run has not proved it"),
    ],
)
def test_an_old_proof_is_made_again(stage, seconds, why):
    stage.proved(seconds)
    before = time.monotonic()
    stage.look()
    assert sorted(stage.asked) == sorted(EVERYBODY)
    assert stage.steps == [(TITLE, "done", why)]
    assert stage.memory.quorum_verified_at is not None
    assert stage.memory.quorum_verified_at >= before
    stage.look()
    assert len(stage.steps) == 1


def test_what_does_not_hold_any_more_is_said(stage):
    stage.proved(LIMIT + 1)
    old = stage.memory.quorum_verified_at
    stage.world.readyz(500, b"etcd failed")
    with pytest.raises(AssertionError, match="500"):
        stage.look()
    ((title, state, why),) = stage.steps
    assert (title, state) == (TITLE, "failed")
    assert "301 s ago" in why
    assert "500" in why
    assert stage.memory.quorum_verified_at == old


def test_what_nobody_answers_is_asked_once_more_and_then_not_known(stage):
    stage.proved(LIMIT + 1)
    stage.world.mute("10.72.0.20: no answer within 5 s")
    with pytest.raises(InconclusiveError, match="no answer within 5 s"):
        stage.look()
    assert stage.asked.count("API") == 2
    assert [step[:2] for step in stage.steps] == [(TITLE, "failed")]


def test_a_plan_has_it_as_what_may_be_and_counts_on_nothing_of_it():
    client = PlanningClient(wetopi())
    context = DryRunContext(wetopi(), client, "F6-2")
    quorum.reverify_quorum_if_stale(context, RestoreState(quorum_verified_at=time.monotonic()))
    entries = [entry for entry in client.pop_entries() if isinstance(entry, PlannedRequests)]
    why = "the proof of quorum and API (P1) is older than 300 s"
    assert {each.only_if for each in entries} == {why}
    assert client.cached_requests == frozenset()
