"""A fake, healthy cluster whose replies a test can break one at a time."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.host.clocks import CLOCK_COMMAND
from rke2_acceptance.cluster.queries.requests import (
    ApiGet,
    CommandResult,
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    NoResponse,
)
from rke2_acceptance.components.nodes.listeners import ETCD_CLIENT_PORT, Listeners
from rke2_acceptance.components.nodes.server_ports import ServerPorts
from rke2_acceptance.components.vip.keepalived import Keepalived
from selftests.components.texts import (
    ABSENT,
    ADDRESSES,
    ADDRS,
    BASTION,
    CA,
    CAT_CA,
    CAT_CHECK,
    CAT_CONF,
    CLUSTER_ID,
    CONFIG,
    CPS,
    CURL,
    FIND_CONFIG,
    GET_API_SERVICE,
    GET_NAMESPACE,
    GET_NODES,
    GET_PODS,
    GET_STATIC_PODS,
    GET_SYSTEM_DAEMONSETS,
    GETENT,
    IDS,
    NO_KUBECTL,
    NO_UNIT,
    PING,
    PING_OK,
    RUN_CHECK,
    SCRIPT,
    SHOW_KEEPALIVED,
    SHOW_SERVER,
    STAT_CHECK,
    STAT_RKE2,
    TLS,
    UID,
    VIP,
    addresses,
    api_service,
    conf,
    endpoint_health,
    etcdctl,
    health,
    items,
    listing,
    member,
    member_list,
    mirrors,
    node_object,
    pod_object,
    rke2_config,
    startup_replies,
    unit,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Request, Result

ROOT = Path(__file__).parents[2]
AT = datetime(2026, 11, 30, 12, 0, tzinfo=UTC)


@dataclass(frozen=True)
class Reply:
    stdout: str = ""
    stderr: str = ""
    rc: int = 0
    silent: str = ""
    raw: bytes | None = None
    cut: int = 0


@dataclass
class World:
    """A fake client with replies by host and command; several replies are returned in turn."""

    cluster: Cluster
    replies: dict[tuple[str, str], list[Reply]] = field(default_factory=dict)
    api: HttpResponse | ConnectionRejected | NoResponse | None = None
    sent: list[Request] = field(default_factory=list)
    clock: Callable[[], float] = lambda: 0.0
    _batch: dict[Request, Result] = field(default_factory=dict)

    def say(self, host, command, *replies):
        """Set the replies to a command on a host; the last one repeats."""
        self.replies[host, command] = list(replies)

    def silence(self, host, *commands, reason=""):
        """Make these commands time out on the host, or all its commands if none are given."""
        message = reason or f"{host}: no answer within 15 s"
        for key in [key for key in self.replies if key[0] == host]:
            if not commands or key[1] in commands:
                self.replies[key] = [Reply(silent=message)]

    def readyz(self, status, body):
        self.api = HttpResponse(self._api_request(), status, body, AT, 0.01)

    def refuse(self, reason):
        self.api = ConnectionRejected(self._api_request(), reason, AT, 0.01)

    def mute(self, reason):
        self.api = NoResponse(self._api_request(), reason, AT, 0.01)

    def _api_request(self):
        return ApiGet("10.72.0.20", "/readyz", self.cluster.limits.api_request)

    def commands(self, host):
        """Return the commands that were sent to the host, in order."""
        return [
            request.command
            for request in self.sent
            if isinstance(request, HostCommand) and request.host == host
        ]

    def forget(self):
        self._batch.clear()

    def send(self, requests):
        for request in requests:
            if request not in self._batch:
                self._batch[request] = self._answer(request)
        return {request: self._batch[request] for request in requests}

    def refresh(self, requests):
        for request in requests:
            self._batch.pop(request, None)
        return self.send(requests)

    def _list_address_lookups(self):
        """Return the requests that follow a probe that could not connect to 127.0.0.1."""
        list_requests = Listeners.configured_endpoint.first_requests
        return [
            request
            for node in self.cluster.control_planes
            for request in list_requests(self.cluster, node, ETCD_CLIENT_PORT)
        ]

    def _answer(self, request):
        self.sent.append(request)
        if isinstance(request, ApiGet):
            assert self.api is not None
            assert request == self.api.request
            return self.api
        has_reply = (
            isinstance(request, HostCommand) and (request.host, request.command) in self.replies
        )
        if not has_reply and request in self._list_address_lookups():
            return NoResponse(request, "this cluster has no settings", AT, 0.0)
        assert isinstance(request, HostCommand)
        if not has_reply and request in ServerPorts.blocked_for_api.first_requests(self.cluster):
            destinations = request.command.partition(";")[0].split()[3:]
            return build_result(request, Reply("".join(f"{port} 0\n" for port in destinations)))
        queue = self.replies[request.host, request.command]
        reply = queue.pop(0) if len(queue) > 1 else queue[0]
        return build_result(request, reply)


def build_addresses_reply(node, *also, interface="eth0"):
    """Return an `ip addr` reply with the node's address and any additional ones."""
    return Reply(addresses(f"{ADDRESSES[node]}/23", *also, interface=interface))


def assign_vip(world, *names):
    """Assign the VIP to exactly these servers."""
    for node in CPS:
        world.say(node, ADDRS, build_addresses_reply(node, *([VIP] if node in names else [])))


def with_keepalived_change(node, old, new):
    """Return a healthy cluster with one substitution in that node's keepalived.conf."""
    world = healthy()
    assert old in conf(node)
    world.say(node, CAT_CONF, Reply(conf(node).replace(old, new, 1)))
    return world


def build_result(request, reply, at=AT, seconds=0.01):
    if reply.silent:
        return NoResponse(request, reply.silent, at, 15.0)
    stdout = reply.stdout.encode() if reply.raw is None else reply.raw
    return CommandResult(request, reply.rc, stdout, reply.stderr.encode(), at, seconds, reply.cut)


@cache
def wetopi():
    return load_inventory(ROOT / "inventories" / "wetopi.yaml")


def healthy(applied=CPS):
    """Return a healthy fake cluster with RKE2 applied to these servers."""
    world = World(wetopi())
    world.readyz(200, b"ok")
    world.say(BASTION, PING, Reply(PING_OK))
    for node in CPS:
        _set_host_replies(world, node, applied)
    for worker in world.cluster.workers:
        world.say(worker.name, ADDRS, Reply(addresses(f"{worker.address}/23")))
    first = "rke-cp01"
    world.say(first, GET_NODES, Reply(items(node_object(name) for name in applied)))
    world.say(first, GET_API_SERVICE, Reply(api_service("10.68.0.1")))
    world.say(first, GET_SYSTEM_DAEMONSETS, Reply(items([])))
    pending = pod_object("coredns-abc", phase="Pending", owners=("ReplicaSet",))
    installer = pod_object("helm-install-x", first, phase="Succeeded", owners=("Job",))
    world.say(first, GET_PODS, Reply(items([*mirrors(applied), pending, installer])))
    world.say(first, GET_STATIC_PODS, Reply(items(mirrors(applied))))
    for node in applied:
        _set_server_replies(world, node, applied)
    return world


def _set_host_replies(world, node, applied):
    """Set the replies that a server gives even before RKE2 is applied."""
    node_addresses = [f"{ADDRESSES[node]}/23"] + (["10.72.0.20/23"] if node == applied[0] else [])
    world.say(node, ADDRS, Reply(addresses(*node_addresses)))
    world.say(node, CLOCK_COMMAND, Reply(f"{AT.timestamp():.0f}\n"))
    world.say(node, CURL, Reply("\n000", rc=77))
    (journal,) = Keepalived.is_in_fault.first_requests(world.cluster, world.cluster.node(node))
    world.say(node, journal.command, Reply(""))
    world.say(node, SHOW_SERVER, Reply(unit("rke2-server.service", **NO_UNIT)))
    world.say(node, SHOW_KEEPALIVED, Reply(unit("keepalived.service", **NO_UNIT)))
    absent = "find: '/etc/rancher/rke2': No such file or directory\n"
    world.say(node, FIND_CONFIG, Reply(stderr=absent, rc=1))
    for command in (
        endpoint_status_command(node),
        member_list(node),
        endpoint_health(node),
        GET_NAMESPACE,
    ):
        world.say(node, command, Reply(stderr=NO_KUBECTL, rc=1))
    world.say(node, CAT_CA, Reply(stderr=f"cat: {TLS}/server-ca.crt: {ABSENT}", rc=1))


def _set_server_replies(world, node, applied):
    """Set the replies of a server where RKE2 is applied."""
    for command, text in {
        CURL: "ok\n200",
        SHOW_SERVER: unit("rke2-server.service"),
        SHOW_KEEPALIVED: unit(
            "keepalived.service",
            Result="success",
            NRestarts="0",
            ExecMainStartTimestamp="Mon 2026-11-30 12:24:11 UTC",
        ),
        FIND_CONFIG: f"{CONFIG}\n",
        member_list(node): listing(member(name) for name in applied),
        endpoint_health(node): health(applied),
        GET_NAMESPACE: json.dumps(
            {"kind": "Namespace", "metadata": {"name": "kube-system", "uid": UID}}
        ),
        CAT_CA: CA,
        CAT_CONF: conf(node),
        STAT_CHECK: "755 root root regular file\n",
        CAT_CHECK: SCRIPT,
        RUN_CHECK: "",
        "sudo -n keepalived -t -f /etc/keepalived/keepalived.conf": "",
        endpoint_status_command(node): json.dumps([endpoint(name) for name in applied]),
        STAT_RKE2: "750 root root directory\n",
        **startup_replies(rke2_config(node)),
    }.items():
        world.say(node, command, Reply(text))
    world.say(node, GETENT, Reply(rc=2))


def endpoint(node, **changes):
    status = {
        "header": {
            "cluster_id": changes.pop("cluster_id", CLUSTER_ID),
            "member_id": IDS[node],
            "revision": 1,
            "raft_term": 3,
        },
        "version": "3.6.14",
        "dbSize": 20480,
        "leader": IDS["rke-cp01"],
        "raftIndex": 1000,
        "raftTerm": 3,
        "raftAppliedIndex": 1000,
    } | changes
    return {"Endpoint": f"https://{ADDRESSES[node]}:2379", "Status": status}


def endpoint_status_command(node):
    return etcdctl(node, "endpoint status --cluster")
