"""A server's etcd database on disk, which records the member that it belongs to.

Because the identity is stored in the file, moving, copying or removing the directory has the same
consequences as on a real server.
"""

import json

from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster, EtcdMember
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.host import Host

# A failed restore leaves one of these contents in place of a database.
TRUNCATED_CONTENT, CORRUPT_CONTENT = b"TRUNCATED", b"FLIPPED"


def get_etcd_dir(host: Host) -> str:
    """Return the data directory of the host's etcd member."""
    return f"{host.db_dir}/etcd"


def get_reset_flag_path(host: Host) -> str:
    """Return the file that marks a cluster reset until the server has started again."""
    return f"{host.db_dir}/reset-flag"


def create_database(host: Host, cluster: EtcdCluster, member: EtcdMember) -> None:
    """Create the data directory of this member, replacing any existing one."""
    write_database(host, encode_member_identity(cluster, member))
    host.files.add_file(f"{get_etcd_dir(host)}/name", member.name.encode(), 0o600)


def encode_member_identity(cluster: EtcdCluster, member: EtcdMember) -> bytes:
    """Return the database content that identifies this member and its cluster."""
    return json.dumps({"cluster": cluster.key, "member": member.id}).encode()


def read_database(host: Host) -> bytes | None:
    """Return the host's database content, or None if it has no database.

    The content is a member's identity or a marker for corruption.
    """
    path = f"{get_etcd_dir(host)}/member/snap/db"
    return host.files.read(path) if host.files.exists(path) else None


def write_database(host: Host, content: bytes) -> None:
    """Replace the host's database with one that has this content."""
    files, etcd_dir = host.files, get_etcd_dir(host)
    snap, wal = f"{etcd_dir}/member/snap", f"{etcd_dir}/member/wal"
    files.remove(etcd_dir)
    for directory in (host.db_dir, etcd_dir, f"{etcd_dir}/member", snap, wal):
        files.add_directory(directory, 0o700)
    files.add_file(f"{etcd_dir}/config", b"log-outputs:\n- stderr\n", 0o600)
    files.put(f"{snap}/db", FileEntry(FileType.FILE, 0o600, content=content, size=4_718_624))
    files.put(f"{wal}/{0:016}-{0:016}.wal", FileEntry(FileType.FILE, 0o600, size=64_000_000))
