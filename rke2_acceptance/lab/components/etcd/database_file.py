"""The file `member/snap/db` of a member, which is written only when something reads it."""

import json
from dataclasses import dataclass

from rke2_acceptance.lab.components.etcd import database
from rke2_acceptance.lab.components.etcd.etcd import AppliedState, EtcdCluster, EtcdMember
from rke2_acceptance.lab.components.restore.snapshots import build_snapshot_of
from rke2_acceptance.lab.model.world import World

_ALARM_NUMBERS = {"NOSPACE": 1, "CORRUPT": 2}
_HASH_BYTES = 32
# etcd grows its file in advance, so the file is longer than its pages.
_UNUSED_BYTES = 4 * database.PAGE_BYTES


@dataclass(eq=False, repr=False)
class DatabaseFile:
    """Returns the member's data in etcd's real format when it is called."""

    world: World
    cluster: EtcdCluster
    member: EtcdMember
    _content: bytes = b""
    _version: tuple[int, str | None] | None = None

    @property
    def identity(self) -> bytes:
        """Return the text in the file that identifies the member and its cluster."""
        return encode_identity(self.cluster, self.member)

    def __call__(self) -> bytes:
        """Return the file's content, which changes only if the member has applied a write."""
        self.world.refresh_live_members(self.cluster)
        store = self.world.get_cluster_store(self.cluster)
        state = self.member.final_state or self.cluster.capture_state(store)
        if self._version != (state.index, state.alarm):
            objects = list(map(store.copy_for_reader, state.objects))
            snapshot = build_snapshot_of(self.world, objects, self._build_buckets(state))
            self._content = snapshot[:-_HASH_BYTES] + bytes(_UNUSED_BYTES)
            self._version = (state.index, state.alarm)
        return self._content

    def _build_buckets(self, state: AppliedState) -> dict[bytes, database.Entries]:
        """Return the buckets that have etcd's own state."""
        alarms = []
        if state.alarm:
            key = database.encode_message({1: self.member.id, 2: _ALARM_NUMBERS[state.alarm]})
            alarms.append((key, b""))
        return {
            b"alarm": alarms,
            b"members": [(b"%x" % member.id, _encode_member(member)) for member in state.members],
            b"meta": [(b"consistent_index", state.index.to_bytes(8)), (b"lab", self.identity)],
        }


def encode_identity(cluster: EtcdCluster, member: EtcdMember) -> bytes:
    """Return the text that identifies this member and its cluster."""
    return json.dumps({"cluster": cluster.key, "member": member.id}).encode()


def _encode_member(member: EtcdMember) -> bytes:
    """Return a member as etcd stores it."""
    document: dict[str, object] = {"id": member.id, "peerURLs": [member.peer_url]}
    if member.learner:
        document["isLearner"] = True
    if member.started:
        document["name"] = member.name
    return json.dumps(document).encode()
