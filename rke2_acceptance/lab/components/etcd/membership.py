"""Logic that decides whether a starting server resumes, joins or creates an etcd cluster."""

import math
from functools import partial

from rke2_acceptance.lab.api.objects import ObjectStore
from rke2_acceptance.lab.components.etcd import databases
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster, EtcdMember
from rke2_acceptance.lab.components.program_helpers import format_compact_json
from rke2_acceptance.lab.contents.populate import populate_new_cluster
from rke2_acceptance.lab.model import journal
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.injected_faults import RejoinOutcome
from rke2_acceptance.lab.model.world import SERVER_UNIT, SUPERVISOR_PORT, TcpOutcome, World


async def start_etcd_member(world: World, host: Host) -> bool:
    """Start the member in the host's database, or a new one, and return whether it is up."""
    database = databases.read_database(host)
    if database is None:
        return await _start_without_database(world, host)
    if database in (databases.TRUNCATED_CONTENT, databases.CORRUPT_CONTENT):
        return await _fail_on_corrupt_database(world, host, database)
    members = [(cluster, member) for cluster in world.etcd for member in cluster.members]
    candidates = [pair for pair in members if databases.encode_member_identity(*pair) == database]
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
            databases.create_database(host, old, former)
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
    """Return whether the host's member is still a learner."""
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
    connection = world.connect(host, world.layout.join_endpoint.host, SUPERVISOR_PORT)
    if (
        connection.outcome is not TcpOutcome.OPEN
        or connection.host is None
        or not world.is_api_ready(connection.host)
    ):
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
    databases.create_database(host, cluster, member)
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
    """Return whether the host's config.yaml names no server to join."""
    return b"\nserver:" not in b"\n" + host.files.read("/etc/rancher/rke2/config.yaml")


async def _fail_on_corrupt_database(world: World, host: Host, content: bytes) -> bool:
    """Log retries forever for a corrupt database, or crash and return False if truncated."""
    text = "Failed to test etcd connection: failed to get etcd status: context deadline exceeded"
    while content == databases.CORRUPT_CONTENT:
        journal.write_rke2_journal_entry(world, host, "info", text)
        await world.timeline.sleep(world.delays.server_restart)
    journal.write_journal_entry(world, host, SERVER_UNIT, "unexpected fault address 0x7f47cc095000")
    journal.write_journal_entry(world, host, SERVER_UNIT, "fatal error: fault")
    journal.write_journal_entry(
        world, host, SERVER_UNIT, "[signal SIGBUS: bus error code=0x2 addr=0x7f47cc095000]"
    )
    return False
