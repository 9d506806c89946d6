"""Tests the choice between the two infrastructure checkouts, with real Git."""

import shutil

import pytest

from rke2_acceptance.cluster.queries.findings import Level
from rke2_acceptance.cluster.queries.query import Observer, run_query
from rke2_acceptance.cluster.queries.requests import WORKSTATION, NoResponse
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.newest_checkout import (
    query_newest_checkout,
    read_committed_file,
)
from selftests.components.ceph.two_checkouts import BASTION, TwoCheckouts, merge
from selftests.components.preconditions.git_helpers import LocalClient
from selftests.components.world import AT


class ClientWithoutBastion(LocalClient):
    def _answer(self, request):
        if request.host == BASTION:
            return NoResponse(request, "the connection timed out", AT, 0.0)
        return super()._answer(request)


@pytest.fixture
def site(tmp_path):
    return TwoCheckouts(tmp_path)


def choose(site, default_host, client_type=LocalClient):
    """Return the chosen host, the text of its file, and the levels of the findings."""
    observer = Observer(site.cluster, client_type())

    def read(location):
        return read_committed_file(observer, location, "settings")

    result = run_query(observer.client, query_newest_checkout(observer, read, default_host))
    levels = [finding.level for finding in result.findings]
    return result.newest.location.host, result.newest.settings, levels


@pytest.mark.parametrize("host", [BASTION, WORKSTATION])
def test_the_checkout_that_is_ahead_counts(site, host):
    assert choose(site, host) == (host, None, [])
    merge(site.bastion if host == BASTION else site.workstation, {"settings": "new"})
    for default_host in (BASTION, WORKSTATION):
        assert choose(site, default_host) == (host, "new", [Level.WARN])


def test_an_unmerged_commit_does_not_put_a_checkout_ahead(site):
    site.workstation.commit("Propose a change", settings="new")
    assert choose(site, BASTION) == (BASTION, None, [])
    site.workstation.git("update-ref", "-d", "refs/remotes/origin/main")
    assert choose(site, BASTION) == (BASTION, None, [Level.UNKNOWN])


def test_diverged_checkouts_are_inconclusive_if_they_disagree(site):
    merge(site.bastion, {"settings": "one"})
    merge(site.workstation, {"settings": "two"})
    assert choose(site, BASTION) == (BASTION, "one", [Level.UNKNOWN])
    merge(site.workstation, {"settings": "one"})
    assert choose(site, BASTION) == (BASTION, "one", [Level.WARN])


def test_one_checkout_is_enough(site):
    shutil.rmtree(site.bastion.path)
    assert choose(site, BASTION) == (WORKSTATION, None, [])
    shutil.rmtree(site.workstation.path)
    with pytest.raises(InconclusiveError, match="there is no checkout"):
        choose(site, BASTION)


def test_only_the_default_checkout_must_be_reachable(site):
    assert choose(site, WORKSTATION, ClientWithoutBastion) == (WORKSTATION, None, [Level.WARN])
    with pytest.raises(InconclusiveError, match="timed out"):
        choose(site, BASTION, ClientWithoutBastion)
