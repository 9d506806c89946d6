"""Finds the members that etcd still counts although they belong to no current server."""

from dataclasses import dataclass

from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.etcd.causes import (
    endpoint_cause,
    member_id_cause,
)
from rke2_acceptance.components.etcd.etcd import find_member_nodes
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.components.etcd.etcd import Member, Membership


@dataclass(frozen=True, slots=True)
class LeftoverMember:
    """A member of no known server, or the dead predecessor of a server's current member.

    Attributes:
        responds: Whether any server reports it as healthy.
        is_removable: Whether it is down, while all servers agree and have a healthy member.
    """

    member: Member
    responds: bool
    is_removable: bool

    @property
    def causes(self) -> set[str]:
        """Return the causes by which a finding refers to the member."""
        return {member_id_cause(self.member.id), *map(endpoint_cause, self.member.client_urls)}


def list_leftover_members(membership: Membership, cluster: Cluster) -> list[LeftoverMember]:
    """Return the leftover members, or none if the servers do not agree on who the members are."""
    views = membership.views
    reported = [view.member_list for view in views if not isinstance(view.member_list, Unknown)]
    if len(set(reported)) != 1:
        return []
    members = reported[0].members
    healthy_urls = {
        probe.endpoint
        for view in views
        if not isinstance(view.health, Unknown)
        for probe in view.health
        if probe.healthy
    }
    healthy = [member for member in members if healthy_urls.intersection(member.client_urls)]
    served = {name for member in healthy for name in find_member_nodes(member, cluster)}
    are_servers_healthy = len(reported) == len(views) and all(view.node in served for view in views)
    leftovers = []
    for member in members:
        owners = find_member_nodes(member, cluster)
        responds = member in healthy
        if not owners or (not responds and served.issuperset(owners)):
            # A learner fails the health probe while it is joining, and does not count for quorum.
            is_removable = are_servers_healthy and not responds and not member.learner
            leftovers.append(LeftoverMember(member, responds, is_removable))
    return leftovers
