"""A server's etcd database on disk: whose it is, and what a start finds there.

The file itself says so, so that moving, copying or removing the folder has the real consequences.
"""

import json

from rke2_acceptance.lab.model.filesystem import Entry, Kind
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.subjects.etcd.etcd import EtcdCluster, Member

FOLDER = "/var/lib/rancher/rke2/server/db"
ETCD = f"{FOLDER}/etcd"
SNAPSHOTS = f"{FOLDER}/snapshots"
RESET_FLAG = f"{FOLDER}/reset-flag"
_FILE = f"{ETCD}/member/snap/db"
# What a failed restore leaves in place of a database.
TRUNCATED, FLIPPED = b"TRUNCATED", b"FLIPPED"


def create(host: Host, cluster: EtcdCluster, member: Member) -> None:
    """Make the folder of that member, in place of what is there."""
    write(host, owner(cluster, member))
    host.files.file(f"{ETCD}/name", member.name.encode(), 0o600)


def owner(cluster: EtcdCluster, member: Member) -> bytes:
    """What the database of that member holds."""
    return json.dumps({"cluster": cluster.key, "member": member.id}).encode()


def found(host: Host) -> bytes | None:
    """What the host's database holds: its owner or its damage; None without one."""
    return host.files.read(_FILE) if host.files.has(_FILE) else None


def write(host: Host, content: bytes) -> None:
    """Replace the host's database."""
    files, wal = host.files, f"{ETCD}/member/wal"
    files.remove(ETCD)
    for folder in (FOLDER, ETCD, f"{ETCD}/member", f"{ETCD}/member/snap", wal):
        files.folder(folder, 0o700)
    files.file(f"{ETCD}/config", b"log-outputs:\n- stderr\n", 0o600)
    files.put(_FILE, Entry(Kind.FILE, 0o600, content=content, size=4_718_624))
    files.put(f"{wal}/{0:016}-{0:016}.wal", Entry(Kind.FILE, 0o600, size=64_000_000))
