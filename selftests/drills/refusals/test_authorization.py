"""An authorization covers only its gates, its cluster and its time window."""

from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.authorization import Authorization


def authorize(seconds_ago=0):
    given = datetime.now(UTC) - timedelta(seconds=seconds_ago)
    return Authorization("Ana", frozenset({"C.5", "F6-2"}), given, 3600.0, "ours", "operator")


@pytest.mark.parametrize(
    ("gate", "cluster", "reason"),
    [
        ("C.5", "ours", None),
        ("C.6", "ours", "Ana authorized only C.5, F6-2, not C.6"),
        ("F6", "ours", "Ana authorized only C.5, F6-2, not F6"),
        ("C.5", "theirs", "the authorization by Ana is for a different cluster"),
        ("C.5", None, "the authorization by Ana is for a different cluster"),
    ],
)
def test_only_the_named_gates_on_the_identified_cluster_are_authorized(gate, cluster, reason):
    assert authorize().find_refusal_reason(gate, cluster) == reason


def test_an_authorization_expires_at_the_end_of_its_window():
    authorize(seconds_ago=1800).require_not_expired()
    with pytest.raises(InconclusiveError, match="the authorization by Ana expired"):
        authorize(seconds_ago=3600).require_not_expired()
