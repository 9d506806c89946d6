"""One attempt to restore a snapshot, and the directory in which the workstation keeps it.

How far the attempt has come is never stored here. Every step reads that from the nodes. What
operators have decided is also kept on the servers, so that a colleague can take over.
"""

import secrets
from copy import copy
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.workstation.paths import may_exist
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory

DOWNLOAD_DIRECTORY: Final = "rke2-restore-files"
"""The directory in the working directory that gets the copies, unless `--save-to` names one."""
_ATTEMPT_FILE: Final = "attempt.json"
_SIGHTINGS_FILE: Final = "sightings.json"
_SHARED_FIELDS: Final = (
    *("revision", "began_by", "snapshot_name", "nodes", "uid", "off", "destroyed", "accepted"),
    *("baselines", "follows_manual_reset", "outdated_hashes", "plans", "removed_nodes"),
    *("returned", "restart_round", "old_peer_ids", "old_member_ids", "is_overwritten"),
    *("sightings", "accepted_sightings", "counted_answers"),
    *("step_number", "step_title", "had_quorum", "is_over", "database_indexes"),
)


class Baseline(msgspec.Struct, frozen=True):
    """How a server was when the attempt first saw it. `NodeState` describes the fields."""

    has_database: bool = False
    is_api_ready: bool = False
    reset_signs: tuple[str, ...] = ()


class Attempt(msgspec.Struct, kw_only=True):
    """What `restore before` has verified, and what operators have decided since.

    Attributes:
        server: The server on which the snapshot is restored.
        digest: The SHA-256 of the unpacked snapshot.
        version: The RKE2 version to go back to. It is empty unless this is a rollback.
        replaces: The ids of the unfinished restores that this one takes over from.
        earlier_ids: The ids of all attempts that the nodes may have had before this one.
        nodes: The names of the cluster's nodes when the attempt was checked.
        unchecked: The nodes that did not answer `before`, which applies the start rules.
        artifact_files: For each node, the files of `artifact_directory` that a rollback stages.
        image_sets: RKE2's image archives that the snapshot's charts need, such as `cilium`.
        drain_seconds: The time limit of a rollback's drain.
        uid: The UID of the namespace kube-system in the snapshot.
        bootstrap_digests: The SHA-256 of the snapshot's CAs and keys, by path below `server`.
        password_hash: The short hash of the token that opens the snapshot.
        authorities: The hashes by which a token may name the snapshot's CA.
        outdated_hashes: The short hashes of the servers' tokens that do not open the snapshot.
        plans: The names of the Plans that would upgrade the nodes again after a rollback.
        removed_nodes: The snapshot's Nodes that were deleted after it was taken.
        agents_without_node: The inventory's agents for which the snapshot has no Node.
        is_before_cni: Whether the snapshot is from before the runbook's installation of Cilium.
        off: For each node that is declared off, who has said so and why.
        destroyed: The same for those of them that are attested as destroyed.
        accepted: The same for each risk that was accepted.
        baselines: For each server, how it was when the attempt first saw it.
        database_indexes: With `--keep-data`, the `consistent_index` that `before` read in each
            server's database. The snapshot is the database of `server` at that index.
        old_peer_ids: The member ID of each other server before the reset. It is empty unless the
            reset keeps the IDs of the cluster and of `server`. See `reused_ids.py`.
        old_member_ids: The same for every restore, as far as `before` could read them.
        is_overwritten: Whether a step has seen that the old servers overwrote the restored data.
        sightings: When each lost server was last seen running before the reset, in seconds on the
            servers' clocks. See `sightings.py`.
        accepted_sightings: The latest of those times for which the loss was accepted.
        counted_answers: The markers of `sightings.sh` that `sightings` already includes.
        had_quorum: Whether any API server was ready when the attempt began.
        follows_manual_reset: Whether etcd was reset by hand during a restore that this replaces.
        returned: The servers that may be serving their old data, as last seen since the reset.
        restart_round: How often such a server has appeared. See `restarts.py`.
        step_number: How many different actions `next` has printed. `step_title` is the last one's.
        revision: Counts the changes to the fields that the servers keep too.
        is_checked: Whether the latest `before` has passed.
        has_reset: Whether the log has recorded that the reset began.
        has_ended_roll: Whether no roll from before the reset is open any more.
        is_over: Whether `after` has confirmed the restore, or it was abandoned.
    """

    id: str = ""
    server: str = ""
    digest: str = ""
    version: str = ""
    replaces: tuple[str, ...] = ()
    earlier_ids: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    unchecked: tuple[str, ...] = ()
    snapshot_file: str = ""
    snapshot_name: str = ""
    is_archive: bool = False
    token_file: str = ""
    installer_file: str = ""
    artifact_directory: str = ""
    artifact_files: dict[str, tuple[str, ...]] = {}
    image_sets: tuple[str, ...] = ()
    drain_seconds: int = 300
    save_directory: str = ""
    uid: str = ""
    bootstrap_digests: dict[str, str] = {}
    password_hash: str = ""
    authorities: tuple[str, ...] = ()
    outdated_hashes: tuple[str, ...] = ()
    plans: tuple[str, ...] = ()
    removed_nodes: tuple[str, ...] = ()
    agents_without_node: tuple[str, ...] = ()
    is_before_cni: bool = False
    began_by: str = ""
    authorized_by: str = ""
    authorized_until: datetime | None = None
    off: dict[str, str] = {}
    destroyed: dict[str, str] = {}
    accepted: dict[str, str] = {}
    baselines: dict[str, Baseline] = {}
    database_indexes: dict[str, int] = {}
    old_peer_ids: dict[str, int] = {}
    old_member_ids: dict[str, int] = {}
    is_overwritten: bool = False
    sightings: dict[str, int] = {}
    accepted_sightings: dict[str, int] = {}
    counted_answers: tuple[str, ...] = ()
    had_quorum: bool = False
    follows_manual_reset: bool = False
    returned: tuple[str, ...] = ()
    restart_round: int = 0
    step_number: int = 0
    step_title: str = ""
    revision: int = 0
    is_checked: bool = False
    has_reset: bool = False
    has_ended_roll: bool = False
    is_over: bool = False

    @property
    def kind(self) -> str:
        """Return `rollback` or `restore`, which selects among the gates."""
        return "rollback" if self.version else "restore"

    @property
    def keeps_data(self) -> bool:
        """Return whether the snapshot was made from the database of a surviving server."""
        return bool(self.database_indexes)

    @property
    def unaccepted_sightings(self) -> list[str]:
        """Return the lost servers that were seen running, unless `lost-writes` was accepted."""
        return sorted(
            name
            for name, seen_at in self.sightings.items()
            if name in self.off and seen_at > self.accepted_sightings.get(name, 0)
        )

    def accepts(self, risk: str, node: str) -> bool:
        """Return whether the risk was accepted for this node, or for all of them."""
        return risk in self.accepted or f"{risk} {node}" in self.accepted

    def encode_shared(self) -> bytes:
        """Return the fields that the servers keep, as one line of JSON."""
        fields = {name: getattr(self, name) for name in _SHARED_FIELDS}
        # The step `reset` reads this, because its line may have been printed before a sighting.
        fields["may_lose_writes"] = bool(self.unaccepted_sightings)
        return msgspec.json.encode(fields, order="deterministic")

    def adopt_shared(self, other: Attempt) -> None:
        """Take the fields that the servers keep from another copy of this attempt."""
        for name in _SHARED_FIELDS:
            setattr(self, name, copy(getattr(other, name)))

    def get_saved_path(self, node: str) -> Path:
        """Return the file on the workstation that takes a server's state from before the reset."""
        return Path(self.save_directory, f"before-restore-{self.id}-{node}.tar")


def create_attempt_id(now: datetime) -> str:
    """Return a new id, which shows the date and is short enough to read in a command."""
    return f"{now:%y%m%d}-{secrets.token_hex(2)}"


@dataclass(frozen=True, slots=True)
class Workspace:
    """The directory beside the apply log that has the attempt and the files that commands need."""

    path: Path

    def write(self, name: str, content: str) -> Path:
        """Create or replace a private file, and return its path."""
        directory = PrivateDirectory(self.path)
        try:
            directory.prepare(scan=False)
            directory.replace(name, content.encode())
        except (OSError, LedgerError) as error:
            observed = f"{self.path / name} cannot be written: {error}"
            raise InconclusiveError(Finding(observed)) from None
        return self.path / name

    def save(self, attempt: Attempt) -> None:
        """Store the attempt in place of the previous one."""
        self.write(_ATTEMPT_FILE, msgspec.json.format(msgspec.json.encode(attempt).decode()))

    def load(self) -> Attempt | None:
        """Return the latest attempt, or None if `before` has never passed here."""
        return self._load(_ATTEMPT_FILE)

    def save_sightings(self, attempt: Attempt) -> None:
        """Store the sightings apart, because a colleague's `status` has no attempt to store."""
        excerpt = Attempt(
            id=attempt.id,
            digest=attempt.digest,
            sightings=attempt.sightings,
            accepted_sightings=attempt.accepted_sightings,
        )
        self.write(_SIGHTINGS_FILE, msgspec.json.encode(excerpt).decode())

    def load_sightings(self) -> Attempt | None:
        """Return an attempt that has only what `save_sightings` has stored, or None."""
        return self._load(_SIGHTINGS_FILE)

    def _load(self, name: str) -> Attempt | None:
        """Return the attempt in a file, or None if there is no such file."""
        path = self.path / name
        try:
            content = PrivateDirectory(self.path).read(name) if may_exist(path) else None
            return None if content is None else msgspec.json.decode(content, type=Attempt)
        except (OSError, LedgerError, msgspec.DecodeError) as error:
            hint = Fix("delete it and run `restore before` again, which adopts the nodes' attempt")
            raise InconclusiveError(Finding(f"{path} cannot be read: {error}", hint=hint)) from None


def prepare_directory(path: Path) -> None:
    """Create the suite's directory for copies, which only its owner reads and Git ignores."""
    if path.name == DOWNLOAD_DIRECTORY:
        Workspace(path).write(".gitignore", "*\n")
