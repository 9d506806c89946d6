"""Tells a restore of etcd by hand from the replacement of servers, by the log's identity lines.

A restore keeps the cluster's identity, but renames every member or lowers every revision. Replacing
a server renames its member too. The difference is that a replaced server registers a new Node,
whereas the server on which a snapshot was restored gets its old Node back.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from rke2_acceptance.common.messages.times import parse_utc
from rke2_acceptance.records.applylog.canonical_json import JSON
from rke2_acceptance.records.applylog.record import LogLine, dict_or_empty

# A Node's creation time comes from a server's clock, and a line's time from the workstation's.
_CLOCK_TOLERANCE: Final = timedelta(minutes=1)


@dataclass(slots=True)
class _Member:
    """An etcd member, as the log last saw it under this name.

    Attributes:
        node_created_at: When its Node was created. Releases up to 0.8 did not log that.
        renamed_at: When the log first saw another name on its server.
        may_be_restored: Whether that name has turned out not to be a replacement.
    """

    name: JSON
    seen_at: datetime
    node_created_at: datetime | None
    renamed_at: datetime | None = None
    may_be_restored: bool = False

    def is_replaced_by(self, successor: _Member) -> bool:
        """Return whether the successor's Node was created since this member was last seen."""
        created_at = successor.node_created_at
        if created_at is None or self.may_be_restored:
            return False
        if self.renamed_at and created_at > self.renamed_at:
            return False
        if self.node_created_at is None:
            return created_at > self.seen_at
        return created_at > self.node_created_at and self.seen_at - created_at < _CLOCK_TOLERANCE


class MemberHistory:
    """The members and the Node revisions of the servers since the last restore."""

    def __init__(self) -> None:
        self._members: dict[str, _Member] = {}
        self._revisions: dict[str, JSON] = {}

    def detect_restore(self, line: LogLine) -> bool:
        """Add an identity line, and return whether it shows that etcd was restored."""
        observed_members = _parse_members(line)
        revisions = dict_or_empty(line.fields.get("revisions"))
        decreases = [
            _has_decreased(revisions.get(node), previous)
            for node, previous in self._revisions.items()
        ]
        self._revisions = dict(revisions) or self._revisions
        renamed = self._update_members(observed_members, has_lower_revision=any(decreases))
        are_all_renamed = bool(renamed) and renamed == self._members.keys()
        if are_all_renamed or (decreases and all(decreases)):
            self._members = observed_members
            return True
        self._members = observed_members | self._members
        return False

    def _update_members(
        self, observed_members: dict[str, _Member], *, has_lower_revision: bool
    ) -> set[str]:
        """Update the known members, and return the servers whose new name is no replacement.

        Those keep their old name here, because a restore renames the members one at a time.
        """
        members = self._members
        common_servers = members.keys() & observed_members.keys()
        renamed = {
            node for node in common_servers if observed_members[node].name != members[node].name
        }
        unchanged = common_servers - renamed
        members.update({node: observed_members[node] for node in unchanged})
        # Without an unchanged member, a server that is not seen may be the one that was restored.
        has_peer = bool(unchanged) or (len(common_servers) > 1 and common_servers == members.keys())
        has_hidden_rename = any(
            members[node].renamed_at for node in members.keys() - common_servers
        )
        can_be_replaced = has_peer and not has_lower_revision and not has_hidden_rename
        if can_be_replaced and all(
            members[node].is_replaced_by(observed_members[node]) for node in renamed
        ):
            members.update({node: observed_members[node] for node in renamed})
            return set()
        for node in renamed:
            member = members[node]
            member.renamed_at = member.renamed_at or observed_members[node].seen_at
            # If only the creation time is missing, a later line can still show a replacement.
            if observed_members[node].node_created_at or not can_be_replaced:
                member.may_be_restored = True
        return renamed


def _parse_members(line: LogLine) -> dict[str, _Member]:
    """Return the members in an identity line, by the names of their servers."""
    seen_at = line.time
    creation_times = dict_or_empty(line.fields.get("nodes_created"))
    return {
        node: _Member(name, seen_at, parse_utc(creation_times.get(node)))
        for node, name in dict_or_empty(line.fields.get("members")).items()
    }


def _has_decreased(current: JSON, previous: JSON) -> bool:
    """Return whether both values are integers and the current one is smaller."""
    return isinstance(current, int) and isinstance(previous, int) and current < previous
