"""A server's etcd database, and whether the server resumes, joins or creates a cluster with it.

Because the member's identity is stored in the database file, moving, copying or removing the
directory has the same consequences as on a real server.
"""

import math
import re
from functools import partial
from urllib.parse import urlsplit

from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.components.etcd.database_file import DatabaseFile, encode_identity
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster, EtcdMember
from rke2_acceptance.lab.contents.populate import populate_new_cluster
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.filesystem import FileEntry, FileType
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.injected_faults import RejoinOutcome
from rke2_acceptance.lab.model.world import SERVER_UNIT, SUPERVISOR_PORT, TcpOutcome, World
from rke2_acceptance.lab.tools.call import format_compact_json

# A failed restore leaves one of these contents in place of a database.
TRUNCATED_CONTENT, CORRUPT_CONTENT = b"TRUNCATED", b"FLIPPED"


def get_etcd_dir(host: Host) -> str:
    """Return the data directory of the host's etcd member."""
    return f"{host.db_dir}/etcd"


def get_reset_flag_path(host: Host) -> str:
    """Return the file that marks a cluster reset until the server has started again."""
    return f"{host.db_dir}/reset-flag"


def create_database(world: World, host: Host, cluster: EtcdCluster, member: EtcdMember) -> None:
    """Create the data directory of this member, replacing any existing one."""
    write_database(host, DatabaseFile(world, cluster, member))
    host.files.add_file(f"{get_etcd_dir(host)}/name", member.name.encode(), 0o600)


def read_database(host: Host) -> bytes | None:
    """Return the member's identity in the host's database, or a marker for corruption, or None."""
    path = f"{get_etcd_dir(host)}/member/snap/db"
    if not host.files.exists(path):
        return None
    entry = host.files.get_entry(path)
    if isinstance(entry.content, DatabaseFile):
        return entry.content.identity
    identity = re.search(rb'\{"cluster": "[^"]*", "member": \d+\}', entry.read())
    return identity[0] if identity else entry.read()


def write_database(host: Host, content: bytes | DatabaseFile) -> None:
    """Replace the host's database with one that has this content."""
    files, etcd_dir = host.files, get_etcd_dir(host)
    snap, wal = f"{etcd_dir}/member/snap", f"{etcd_dir}/member/wal"
    files.remove(etcd_dir)
    for directory in (host.db_dir, etcd_dir, f"{etcd_dir}/member", snap, wal):
        files.add_directory(directory, 0o700)
    files.add_file(f"{etcd_dir}/config", b"log-outputs:\n- stderr\n", 0o600)
    files.put(f"{snap}/db", FileEntry(FileType.FILE, 0o600, content=content, size=4_718_624))
    files.put(f"{wal}/{0:016}-{0:016}.wal", FileEntry(FileType.FILE, 0o600, size=64_000_000))


async def start_etcd_member(world: World, host: Host) -> bool:
    """Start the member in the host's database, or a new one, and return whether it is up."""
    database = read_database(host)
    if database is None:
        return await _start_without_database(world, host)
    if database in (TRUNCATED_CONTENT, CORRUPT_CONTENT):
        return await _fail_on_corrupt_database(world, host, database)
    members = [(cluster, member) for cluster in world.etcd for member in cluster.members]
    candidates = [pair for pair in members if encode_identity(*pair) == database]
    candidates += [(cluster, member) for cluster, member in members if member.node == host.name]
    if not candidates:
        text = "the member has been permanently removed from the cluster"
        line = format_compact_json({"level": "warn", "msg": "server error", "error": text})
        journal.write_etcd_log(world, host, line, new_container=True)
        journal.write_rke2_journal_entry(world, host, "error", "etcd exited: server is stopping")
        return False
    cluster, member = candidates[0]
    journal.write_rke2_journal_entry(
        world, host, "info", "Starting etcd for existing cluster member"
    )
    _run_member_on_host(world, host, member)
    if member.learner:
        await _promote_learner(world, host, member)
    if cluster is not world.etcd[0]:
        line = (
            '{"level":"error","caller":"rafthttp/util.go:99","msg":"request sent was ignored due '
            f'to cluster ID mismatch","remote-peer-cluster-id":"{world.etcd[0].id:x}",'
            f'"local-member-cluster-id":"{cluster.id:x}"}}'
        )
        journal.write_etcd_log(world, host, line)
    return True


async def _start_without_database(world: World, host: Host) -> bool:
    """Join or create a cluster for a host without a database, and return whether it worked."""
    outcome = world.faults.rejoin_outcomes.get(host.name, RejoinOutcome.SUCCESS)
    for old in world.etcd[1:] if outcome is RejoinOutcome.OLD_DATABASE else ():
        if former := _find_member_by_address(old, host):
            create_database(world, host, old, former)
            _run_member_on_host(world, host, former)
            return True
    if not is_bootstrap_server(host) and outcome is not RejoinOutcome.SEPARATE_CLUSTER:
        return await _join_cluster(world, host, outcome)
    # The host forms a single-member cluster that has only the API server's default objects.
    world.serial += 1
    key = f"alone {host.name} {world.serial}"
    cluster = EtcdCluster(
        world.seed.derive_integer("etcd", key), 2, 4, key=key, objects=ObjectStore()
    )
    world.etcd.insert(0 if is_bootstrap_server(host) else len(world.etcd), cluster)
    journal.write_rke2_journal_entry(
        world, host, "info", "Starting etcd for new cluster, cluster-reset=false"
    )
    _run_member_on_host(world, host, _add_member(world, host, cluster, learner=False))
    populate_new_cluster(world, host, cluster)
    return True


def _find_member_by_address(cluster: EtcdCluster, host: Host) -> EtcdMember | None:
    """Return the etcd member that has the host's IP address, or None."""
    address = host.machine.address
    return next((member for member in cluster.members if member.address == address), None)


def is_learner(world: World, host: Host) -> bool:
    """Return whether the host's member is is a learner."""
    return next(
        (member.learner for cluster in world.etcd for member in cluster.list_members_on(host.name)),
        False,
    )


def _run_member_on_host(world: World, host: Host, member: EtcdMember) -> None:
    """Start the member on the host, and detach any member that ran there before."""
    if "etcd" in host.processes and member.node == host.name:
        return
    for cluster in world.etcd:
        cluster.detach_node(host.name)
    member.node = host.name
    host.processes |= {"etcd"}
    line = '{"level":"info","caller":"embed/etcd.go:323","msg":"starting an etcd server"}'
    journal.write_etcd_log(world, host, line, new_container=True)
    world.timeline.notify_watchers()


async def _join_cluster(world: World, host: Host, mode: RejoinOutcome) -> bool:
    """Join the cluster behind the endpoint, first as a learner, and return whether it worked."""
    log, url = partial(journal.write_rke2_journal_entry, world, host), world.layout.join_endpoint
    if _find_joinable_cluster(world, host) is None or mode is RejoinOutcome.NO_SERVER_FOUND:
        reason = f"dial tcp {url}: connect: connection refused"
        log("error", f'Failed to get CA certs: Get "https://{url}/cacerts": {reason}')
    while (
        cluster := _find_joinable_cluster(world, host)
    ) is None or mode is RejoinOutcome.NO_SERVER_FOUND:
        await world.timeline.sleep(world.delays.join_retry)
    if _find_member_by_address(cluster, host):
        reason = "duplicate node name found, please use a unique name for this node"
        log("error", f'Shutdown request received: "etcd cluster join failed: {reason}"')
        return False
    member = _add_member(world, host, cluster, learner=True)
    log("info", f"Adding member {member.name}={member.peer_url} to etcd cluster")
    _run_member_on_host(world, host, member)
    reason = "context deadline exceeded"
    log("error", f"Failed to check local etcd status for learner management: {reason}")
    await _promote_learner(world, host, member)
    return True


def _find_joinable_cluster(world: World, host: Host) -> EtcdCluster | None:
    """Return the cluster behind the endpoint if it is ready and has no learner, or else None."""
    server = urlsplit(_read_server_url(host)).hostname or world.layout.join_endpoint.host
    connection = world.connect(host, server, SUPERVISOR_PORT)
    if connection.outcome is not TcpOutcome.OPEN or connection.host is None:
        return None
    is_ready = (
        world.is_api_ready if connection.host.machine.has_api_server else world.is_etcd_available
    )
    if not is_ready(connection.host):
        return None
    cluster = world.get_etcd_cluster(connection.host)
    busy = cluster is None or any(member.learner for member in cluster.members)
    return None if busy else cluster


def _add_member(world: World, host: Host, cluster: EtcdCluster, *, learner: bool) -> EtcdMember:
    """Add a member to the cluster, with its database on the host."""
    world.serial += 1
    member_id = world.seed.derive_integer("etcd", cluster.key, host.name, str(world.serial))
    member = EtcdMember(
        member_id, generate_member_name(world, host), host.name, host.machine.address, learner
    )
    cluster.members = sorted([*cluster.members, member], key=lambda other: other.id)
    create_database(world, host, cluster, member)
    return member


def generate_member_name(world: World, host: Host) -> str:
    """Return a name for the host's etcd member, derived from the lab's object counter."""
    return (
        f"{host.name}-{world.seed.derive_hex('etcd name', host.name, str(world.serial), digits=8)}"
    )


async def _promote_learner(world: World, host: Host, member: EtcdMember) -> None:
    """Promote an etcd learner to a voting member after a delay, unless a fault blocks it."""
    stays = world.faults.rejoin_outcomes.get(host.name) is RejoinOutcome.STAYS_LEARNER
    await world.timeline.sleep(math.inf if stays else world.delays.learner_promotion)
    member.learner = False
    world.timeline.notify_watchers()


def is_bootstrap_server(host: Host) -> bool:
    """Return whether the host's config.yaml and its drop-ins name no server to join."""
    return not _read_server_url(host)


def _read_server_url(host: Host) -> str:
    """Return the last value of `server` in the host's configuration, or an empty string."""
    main = "/etc/rancher/rke2/config.yaml"
    paths = [main, *(f"{main}.d/{name}" for name in host.files.list_directory(f"{main}.d"))]
    text = b"\n".join(host.files.read(path) for path in paths if host.files.exists(path))
    urls = re.findall(r'(?m)^\s*"?server"?: *"?([^"\s]*)', text.decode(errors="replace"))
    return str(urls[-1]) if urls else ""


async def _fail_on_corrupt_database(world: World, host: Host, content: bytes) -> bool:
    """Log retries forever for a corrupt database, or crash and return False if truncated."""
    text = "Failed to test etcd connection: failed to get etcd status: context deadline exceeded"
    while content == CORRUPT_CONTENT:
        journal.write_rke2_journal_entry(world, host, "info", text)
        await world.timeline.sleep(world.delays.server_restart)
    journal.write_journal_entry(world, host, SERVER_UNIT, "unexpected fault address 0x7f47cc095000")
    journal.write_journal_entry(world, host, SERVER_UNIT, "fatal error: fault")
    journal.write_journal_entry(
        world, host, SERVER_UNIT, "[signal SIGBUS: bus error code=0x2 addr=0x7f47cc095000]"
    )
    return False
