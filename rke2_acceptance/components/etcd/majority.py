"""The only computation of etcd's quorum. Each caller decides whose votes it can rely on."""

from collections.abc import Iterable
from typing import Protocol


class _Member(Protocol):
    @property
    def is_learner(self) -> bool: ...


def count_quorum(members: Iterable[_Member] = (), *, min_voters: int = 0) -> int:
    """Return how many votes etcd needs. It can spare a member if the others have that many.

    Args:
        members: The members that etcd lists, including those that are down. Learners do not count.
        min_voters: How many voters to assume if fewer are listed, such as the inventory's servers.
    """
    listed_voters = sum(not member.is_learner for member in members)
    return max(listed_voters, min_voters) // 2 + 1
