"""Asks Ceph for its monitors, pools and OSDs, and tests the way to the OSDs (F2.pre)."""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Level
from rke2_acceptance.cluster.queries.host.partial_results import parse_or_unknown
from rke2_acceptance.cluster.queries.host.tcp import Ports
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.query import Uncached, or_unknown
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_success,
    stderr_reason,
)
from rke2_acceptance.common.messages.text import format_count, join_abbreviated
from rke2_acceptance.components.ceph.inventory_keys import find_ceph_client, list_storage_nodes
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.host.tcp import TcpResult
lazy from rke2_acceptance.cluster.queries.query import Observer, Query
lazy from rke2_acceptance.cluster.queries.requests import Result

_TIMEOUT_STATUSES: Final = frozenset({110, 124})
_BLOCKING_FLAGS: Final = frozenset({"pauserd", "pausewr", "full"})
"""With one of these flags on the cluster or on the pool, the creation of an image hangs."""
_ERASURE_CODED_TYPE: Final = 3


class _Address(JsonModel, frozen=True):
    addr: str


class _Addresses(JsonModel, frozen=True):
    addrvec: tuple[_Address, ...]


class _Daemon(JsonModel, frozen=True, rename=None):
    public_addrs: _Addresses


class _Osd(_Daemon, frozen=True):
    up: int


class Pool(JsonModel, frozen=True, rename=None):
    """One pool in `ceph osd dump`."""

    pool_name: str
    flags_names: str = ""
    type: int = 1
    min_size: int = 1
    write_tier: int = -1

    @property
    def is_erasure_coded(self) -> bool:
        """Return whether clients write to an erasure-coded pool, without a cache tier before it."""
        return self.type == _ERASURE_CODED_TYPE and self.write_tier < 0


class _MonitorDump(JsonModel, frozen=True):
    mons: tuple[_Daemon, ...]


class _OsdDump(JsonModel, frozen=True):
    fsid: str
    pools: tuple[Pool, ...]
    osds: tuple[_Osd, ...]
    flags: str = ""


class _GroupState(JsonModel, frozen=True, rename=None):
    state_name: str
    count: int


class _GroupMap(JsonModel, frozen=True, rename=None):
    pgs_by_state: tuple[_GroupState, ...]


class _Status(JsonModel, frozen=True):
    pgmap: _GroupMap


class OsdMap(NamedTuple):
    """What `ceph osd dump` says about the cluster."""

    fsid: str
    flags: Sequence[str]
    pools: Mapping[str, Pool]
    osds_up: int
    ports: Mapping[str, Sequence[int]]  # the public ports of the OSDs that are up, by address

    def list_targets(self) -> list[str]:
        """Return the lowest and highest port of each host, which reveal too narrow a port range."""
        return [
            f"{address}/{port}"
            for address, ports in self.ports.items()
            for port in sorted({min(ports), max(ports)})
        ]


class CephCluster(NamedTuple):
    """The state of Ceph, and the connections to its OSDs that have failed."""

    monitors: tuple[tuple[str, int], ...]  # each address and port
    osd_map: OsdMap
    closed_ports: Mapping[str, Mapping[str, TcpResult] | Unknown]  # by node and `address/port`
    placement_groups: Mapping[str, int] | Unknown  # how many there are in each state


class NoAccess(NamedTuple):
    """The reason why the suite has no way, or no permission, to query Ceph."""

    reason: str


def query_ceph_cluster(observer: Observer) -> Query[CephCluster | NoAccess]:
    """Read Ceph's maps on `rbd_host`, and then connect to the OSDs with one command per worker."""
    cluster = observer.cluster
    client = find_ceph_client(cluster, "ceph")
    if client is None:
        return NoAccess("`names.rbd_host` is not set to a host of the inventory")
    host, ceph = client
    # Otherwise `ceph` would go on for five minutes after the suite has stopped waiting for it.
    options = f"--format json --connect-timeout {math.ceil(cluster.limits.command) + 1}"
    monitor_dump, osd_dump, status = yield [
        observer.command_on(host, f"{ceph} {subcommand} {options}")
        for subcommand in ("mon dump", "osd dump", "status")
    ]
    if refusal := observer.or_placeholder(lambda: _find_refusal([monitor_dump, osd_dump]), None):
        return refusal
    osd_map = observer.or_placeholder(
        lambda: parse_stdout(require_success(osd_dump), parse_osd_dump), None
    )
    targets = osd_map.list_targets() if osd_map else ["OSD-ADDRESS/PORT"]
    closed_ports = yield {
        node.name: or_unknown(_find_closed_ports(observer, node.name, targets))
        for node in list_storage_nodes(cluster)
        if targets
    }
    monitors = parse_stdout(require_success(monitor_dump), parse_monitor_dump)
    assert osd_map is not None  # Only a dry run has none, and it has no results to parse.
    placement_groups = parse_or_unknown(status, parse_placement_groups)
    return CephCluster(monitors, osd_map, closed_ports, placement_groups)


def _find_refusal(results: Iterable[Result]) -> NoAccess | None:
    """Return why `ceph` is missing, not set up or not permitted. A timeout is none of these."""
    for result in results:
        if not isinstance(result, CommandResult) or result.rc == 0:
            continue
        if result.rc not in _TIMEOUT_STATUSES and "timed out" not in result.stderr_text:
            return NoAccess(f"`ceph` failed on {result.request.host}: {stderr_reason(result)}")
    return None


def _find_closed_ports(
    observer: Observer, node: str, targets: Sequence[str]
) -> Query[dict[str, TcpResult]]:
    """Return the targets to which the node has failed to connect twice."""
    find_closed = observer.observer_for(Ports).find_closed
    timeout = observer.cluster.limits.ceph_port
    closed = yield from find_closed.subquery(node, targets, timeout)
    if closed:
        closed = yield Uncached(find_closed.subquery(node, list(closed), timeout))
    return closed


def parse_monitor_dump(text: str) -> tuple[tuple[str, int], ...]:
    """Return the address and port of each listener in `ceph mon dump --format json`."""
    monitors = as_json(_MonitorDump)(text).mons
    return tuple(endpoint for monitor in monitors for endpoint in _list_endpoints(monitor))


def parse_osd_dump(text: str) -> OsdMap:
    """Parse the output of `ceph osd dump --format json`."""
    dump = as_json(_OsdDump)(text)
    ports: dict[str, list[int]] = defaultdict(list)
    for osd in dump.osds:
        for address, port in _list_endpoints(osd) if osd.up else ():
            ports[address].append(port)
    pools = {pool.pool_name: pool for pool in dump.pools}
    osds_up = sum(1 for osd in dump.osds if osd.up)
    return OsdMap(dump.fsid, dump.flags.split(","), pools, osds_up, dict(ports))


def parse_placement_groups(text: str) -> dict[str, int]:
    """Return the number of placement groups in each state, from `ceph status --format json`."""
    states = as_json(_Status)(text).pgmap.pgs_by_state
    if not states:
        raise ParseError("it lists no placement group")
    return {state.state_name: state.count for state in states}


def _list_endpoints(daemon: _Daemon) -> list[tuple[str, int]]:
    """Return a daemon's public addresses and ports. With both IP versions, return only IPv4."""
    endpoints = []
    for entry in daemon.public_addrs.addrvec:
        host, _, port = entry.addr.rpartition(":")
        try:
            # The address becomes part of a command, and an IPv6 zone could be any text.
            address = ip_address(host.strip("[]").partition("%")[0])
            endpoints.append((str(address), int(port)))
        except ValueError:
            raise ParseError("a public address is not an IP address with a port") from None
    return [endpoint for endpoint in endpoints if ":" not in endpoint[0]] or endpoints


def check_pool_usable(
    ceph: CephCluster, pool: str, *, is_data_pool: bool = False
) -> Iterator[Finding]:
    """Yield a finding if the pool does not exist, accepts no writes or cannot hold images."""
    pools = ceph.osd_map.pools
    if pool not in pools:
        names = [excerpt(name) for name in pools] or ["no pool"]
        yield Finding(
            f"Ceph has no pool {excerpt(pool)}",
            details=[f"it has {join_abbreviated(names)}"],
            identity=[f"Ceph has no pool {pool}"],
            hint=Fix(
                "have Ceph's administrator create and initialize the pool, or correct its name in "
                "storageclass.yaml and in the inventory"
            ),
        )
        return
    settings = pools[pool]
    all_flags = {*ceph.osd_map.flags, *settings.flags_names.split(",")}
    if "full_quota" in all_flags:
        # Ceph sets `full` together with this flag.
        all_flags.discard("full")
        yield Finding(
            f"the pool {excerpt(pool)} has reached its quota, so volumes would hang",
            diagnose=["on a Ceph host: ceph df detail"],
            fix=[Fix("have Ceph's administrator raise the pool's quota")],
        )
    if flags := sorted(all_flags & _BLOCKING_FLAGS):
        yield Finding(
            f"the pool {excerpt(pool)} is full or paused",
            details=[f"its flags include {', '.join(flags)}"],
            hint=Diagnose("on a Ceph host: ceph health detail"),
        )
    # If no OSD is up, `check_osds_reachable` says so.
    if 0 < ceph.osd_map.osds_up < settings.min_size:
        yield Finding(
            f"too few OSDs are up for the pool {excerpt(pool)}, so volumes would hang",
            details=[f"{ceph.osd_map.osds_up} up, but the pool's min_size is {settings.min_size}"],
            hint=Diagnose("on a Ceph host: ceph osd tree"),
        )
    if settings.is_erasure_coded and not is_data_pool:
        yield Finding(
            f"the pool {excerpt(pool)} is erasure-coded, so it cannot hold an image's metadata",
            hint=Fix(
                "name a replicated pool as `pool` in storageclass.yaml and in the inventory; this "
                "one can be the class's `dataPool`"
            ),
        )
    elif settings.is_erasure_coded and "ec_overwrites" not in all_flags:
        yield Finding(
            f"the erasure-coded data pool {excerpt(pool)} does not allow overwrites",
            hint=Fix("have Ceph's administrator set `allow_ec_overwrites` for it, which RBD needs"),
        )


def check_placement_groups_active(ceph: CephCluster) -> Iterator[Finding]:
    """Yield a warning if placement groups serve no requests, or if their state is not known.

    It is not a failure, because a read-only user cannot list the groups of one pool.
    """
    groups = ceph.placement_groups
    if isinstance(groups, Unknown):
        reason = Finding(groups.reason).observed
        yield Finding(f"Ceph's placement groups were not checked: {reason}", level=Level.WARN)
        return
    inactive = {
        state: count
        for state, count in groups.items()
        if "active" not in state.split("+") or "stale" in state.split("+")
    }
    if inactive:
        states = excerpt(", ".join(inactive))
        yield Finding(
            "Ceph has inactive placement groups, so volumes would hang if they are in this pool",
            details=[f"{sum(inactive.values())} of {sum(groups.values())}: {states}"],
            hint=Diagnose("on a Ceph host: ceph pg dump_stuck inactive stale"),
            level=Level.WARN,
        )


def check_osds_reachable(ceph: CephCluster, cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding if no OSD is up, and one for the workers that fail to reach the same OSDs."""
    if not ceph.osd_map.ports:
        yield Finding("none of Ceph's OSDs is up", hint=Diagnose("on a Ceph host: ceph osd tree"))
    nodes_by_failures: dict[tuple[tuple[str, TcpResult], ...], list[str]] = defaultdict(list)
    for node, closed in ceph.closed_ports.items():
        if isinstance(closed, Unknown):
            yield Finding(closed.reason, where=node, level=Level.UNKNOWN)
        elif closed:
            nodes_by_failures[tuple(closed.items())].append(node)
    network = cluster.network.ceph
    for failures, nodes in nodes_by_failures.items():
        addresses = {target.partition("/")[0] for target, _ in failures}
        places = [f"{target.replace('/', ' port ')} ({result})" for target, result in failures]
        details = [join_abbreviated(places)]
        if network and any(ip_address(address) not in network for address in addresses):
            details.append(f"some OSDs are outside {network}, the only network that F1 has tested")
        hosts = format_count(len(ceph.osd_map.ports), "OSD host")
        yield Finding(
            f"{len(addresses)} of {hosts} cannot be reached, so volumes would hang",
            where=", ".join(nodes),
            identity=[f"{node} cannot reach the OSD {place}" for node in nodes for place in places],
            details=details,
            hint=Fix(
                "allow the nodes to reach the OSDs' ports, on the gateway and on those hosts; "
                "each of those hosts also needs the return route (F1.b)"
            ),
        )
