"""A server's etcd database on disk, which records the member that it belongs to.

Because the identity is stored in the file, moving, copying or removing the directory has the same
consequences as on a real server.
"""

import json

from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster, EtcdMember
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.host import Host

DB_DIR = "/var/lib/rancher/rke2/server/db"
ETCD_DIR = f"{DB_DIR}/etcd"
SNAPSHOTS_DIR = f"{DB_DIR}/snapshots"
RESET_FLAG_PATH = f"{DB_DIR}/reset-flag"
_DATABASE_PATH = f"{ETCD_DIR}/member/snap/db"
# A failed restore leaves one of these contents in place of a database.
TRUNCATED_CONTENT, CORRUPT_CONTENT = b"TRUNCATED", b"FLIPPED"


def create_database(host: Host, cluster: EtcdCluster, member: EtcdMember) -> None:
    """Create the data directory of this member, replacing any existing one."""
    write_database(host, encode_member_identity(cluster, member))
    host.files.add_file(f"{ETCD_DIR}/name", member.name.encode(), 0o600)


def encode_member_identity(cluster: EtcdCluster, member: EtcdMember) -> bytes:
    """Return the database content that identifies this member and its cluster."""
    return json.dumps({"cluster": cluster.key, "member": member.id}).encode()


def read_database(host: Host) -> bytes | None:
    """Return the host's database content, or None if it has no database.

    The content is a member's identity or a marker for corruption.
    """
    return host.files.read(_DATABASE_PATH) if host.files.exists(_DATABASE_PATH) else None


def write_database(host: Host, content: bytes) -> None:
    """Replace the host's database with one that has this content."""
    files, wal = host.files, f"{ETCD_DIR}/member/wal"
    files.remove(ETCD_DIR)
    for directory in (DB_DIR, ETCD_DIR, f"{ETCD_DIR}/member", f"{ETCD_DIR}/member/snap", wal):
        files.add_directory(directory, 0o700)
    files.add_file(f"{ETCD_DIR}/config", b"log-outputs:\n- stderr\n", 0o600)
    files.put(_DATABASE_PATH, FileEntry(FileType.FILE, 0o600, content=content, size=4_718_624))
    files.put(f"{wal}/{0:016}-{0:016}.wal", FileEntry(FileType.FILE, 0o600, size=64_000_000))
