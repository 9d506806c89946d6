"""Refuses a plain drill's stop that costs etcd's quorum only because a member was already down."""

from collections.abc import Mapping

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.drills.locks import DrillRefusedError


def require_quorum_survives(
    votes: Mapping[str, bool], down_before: set[str], stopping: set[str]
) -> None:
    """Raise `DrillRefusedError` if the stop would keep the quorum only with the missing members.

    Args:
        votes: Whether each of etcd's voters is up now.
        down_before: The names of the members that were down before the drill.
        stopping: The names of the servers that are about to stop.
    """
    voting = {name for name, is_up in votes.items() if is_up}
    down = down_before & (votes.keys() - voting)
    targets = voting & stopping
    remaining = len(voting - targets)
    quorum = count_quorum(min_voters=len(votes))
    if len(voting) >= quorum and remaining < quorum <= remaining + len(down):
        down_names = ", ".join(sorted(down))
        target_names = ", ".join(sorted(targets))
        raise DrillRefusedError(
            Finding(
                f"the command that stops {target_names} is refused, "
                f"because etcd is already down on {down_names}",
                details=[f"{remaining} of {len(votes)} members would remain"],
                expected=f"expected {quorum} members for a quorum",
                hint=Fix(f"repair {down_names}, and then authorize the drill again"),
            )
        )
