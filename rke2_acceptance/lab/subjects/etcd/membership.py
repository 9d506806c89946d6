"""Which etcd member a server is when it starts: its old one, a new one, or none."""

import math
from functools import partial

from rke2_acceptance.lab.api.new_cluster import populate
from rke2_acceptance.lab.api.objects import Store
from rke2_acceptance.lab.model import journal, layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.trouble import Rejoin
from rke2_acceptance.lab.model.world import SERVER, SUPERVISOR_PORT, Door, World
from rke2_acceptance.lab.subjects.etcd import databases
from rke2_acceptance.lab.subjects.etcd.etcd import EtcdCluster, Member
from rke2_acceptance.lab.subjects.imitation import compact


async def take_up(world: World, host: Host) -> bool:
    """Start the member that the database names, or become another one; false when it dies."""
    database = databases.found(host)
    if database is None:
        return await _without_database(world, host)
    if database in (databases.TRUNCATED, databases.FLIPPED):
        return await _broken(world, host, database)
    known = [(cluster, member) for cluster in world.etcd for member in cluster.members]
    own = [each for each in known if databases.owner(*each) == database]
    own += [(cluster, member) for cluster, member in known if member.node == host.name]
    if not own:
        text = "the member has been permanently removed from the cluster"
        line = compact({"level": "warn", "msg": "server error", "error": text})
        journal.etcd(world, host, line, fresh=True)
        journal.logrus(world, host, "error", "etcd exited: server is stopping")
        return False
    cluster, member = own[0]
    journal.logrus(world, host, "info", "Starting etcd for existing cluster member")
    _run(world, host, member)
    if member.learner:
        await _promote(world, host, member)
    if cluster is not world.etcd[0]:
        line = (
            '{"level":"error","caller":"rafthttp/util.go:99","msg":"request sent was ignored due '
            f'to cluster ID mismatch","remote-peer-cluster-id":"{world.etcd[0].id:x}",'
            f'"local-member-cluster-id":"{cluster.id:x}"}}'
        )
        journal.etcd(world, host, line)
    return True


async def _without_database(world: World, host: Host) -> bool:
    how = world.trouble.rejoin.get(host.name, Rejoin.WELL)
    for old in world.etcd[1:] if how is Rejoin.OLD_DATABASE else ():
        if former := _by_address(old, host):
            databases.create(host, old, former)
            _run(world, host, former)
            return True
    if not bootstraps(host) and how is not Rejoin.OWN_CLUSTER:
        return await _join(world, host, how)
    # A cluster of one, empty but for what every API server makes itself.
    world.serial += 1
    key = f"alone {host.name} {world.serial}"
    cluster = EtcdCluster(world.seed.integer("etcd", key), 2, 4, key=key, objects=Store())
    world.etcd.insert(0 if bootstraps(host) else len(world.etcd), cluster)
    journal.logrus(world, host, "info", "Starting etcd for new cluster, cluster-reset=false")
    _run(world, host, _newcomer(world, host, cluster, learner=False))
    populate(world, host, cluster)
    return True


def _by_address(cluster: EtcdCluster, host: Host) -> Member | None:
    address = host.machine.address
    return next((each for each in cluster.members if each.address == address), None)


def learns(world: World, host: Host) -> bool:
    """Whether the host's member is a learner still."""
    return next((member.learner for each in world.etcd for member in each.on(host.name)), False)


def _run(world: World, host: Host, member: Member) -> None:
    """The member is this host's from now on; whatever it was before is dead."""
    if "etcd" in host.processes and member.node == host.name:
        return
    for each in world.etcd:
        each.leave(host.name)
    member.node = host.name
    host.processes |= {"etcd"}
    line = '{"level":"info","caller":"embed/etcd.go:323","msg":"starting an etcd server"}'
    journal.etcd(world, host, line, fresh=True)
    world.timeline.changed()


async def _join(world: World, host: Host, how: Rejoin) -> bool:
    """Ask the server behind the VIP to be taken in, first as a learner."""
    log, url = partial(journal.logrus, world, host), f"{layout.VIP}:9345"
    if _reachable(world, host) is None or how is Rejoin.FINDS_NOBODY:
        why = f"dial tcp {url}: connect: connection refused"
        log("error", f'Failed to get CA certs: Get "https://{url}/cacerts": {why}')
    while (cluster := _reachable(world, host)) is None or how is Rejoin.FINDS_NOBODY:
        await world.timeline.pause(world.pace.join)
    if _by_address(cluster, host):
        why = "duplicate node name found, please use a unique name for this node"
        log("error", f'Shutdown request received: "etcd cluster join failed: {why}"')
        return False
    member = _newcomer(world, host, cluster, learner=True)
    log("info", f"Adding member {member.name}={member.peer_url} to etcd cluster")
    _run(world, host, member)
    why = "context deadline exceeded"
    log("error", f"Failed to check local etcd status for learner management: {why}")
    await _promote(world, host, member)
    return True


def _reachable(world: World, host: Host) -> EtcdCluster | None:
    reached = world.connect(host, layout.VIP, SUPERVISOR_PORT)
    if reached.door is not Door.OPEN or reached.host is None or not world.api_ready(reached.host):
        return None
    cluster = world.cluster_of(reached.host)
    busy = cluster is None or any(member.learner for member in cluster.members)
    return None if busy else cluster


def _newcomer(world: World, host: Host, cluster: EtcdCluster, *, learner: bool) -> Member:
    """Add a member to the cluster, with its database on the host."""
    world.serial += 1
    number = world.seed.integer("etcd", cluster.key, host.name, str(world.serial))
    member = Member(number, member_name(world, host), host.name, host.machine.address, learner)
    cluster.members = sorted([*cluster.members, member], key=lambda each: each.id)
    databases.create(host, cluster, member)
    return member


def member_name(world: World, host: Host) -> str:
    """A name for the host's member that changes with the world's serial number."""
    return f"{host.name}-{world.seed.hex('etcd name', host.name, str(world.serial), digits=8)}"


async def _promote(world: World, host: Host, member: Member) -> None:
    stays = world.trouble.rejoin.get(host.name) is Rejoin.STAYS_LEARNER
    await world.timeline.pause(math.inf if stays else world.pace.promote)
    member.learner = False
    world.timeline.changed()


def bootstraps(host: Host) -> bool:
    """Whether the host's config.yaml names no server to join."""
    return b"\nserver:" not in b"\n" + host.files.read("/etc/rancher/rke2/config.yaml")


async def _broken(world: World, host: Host, damage: bytes) -> bool:
    text = "Failed to test etcd connection: failed to get etcd status: context deadline exceeded"
    while damage == databases.FLIPPED:
        journal.logrus(world, host, "info", text)
        await world.timeline.pause(world.pace.restart)
    journal.write(world, host, SERVER, "unexpected fault address 0x7f47cc095000")
    journal.write(world, host, SERVER, "fatal error: fault")
    journal.write(world, host, SERVER, "[signal SIGBUS: bus error code=0x2 addr=0x7f47cc095000]")
    return False
