"""etcdctl 3.6.14, as it runs inside the etcd pod (captures: etcd-3.6.14.out)."""

import re

from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.subjects.ceph.storage import stored
from rke2_acceptance.lab.subjects.etcd.etcd import EtcdCluster, Member
from rke2_acceptance.lab.subjects.imitation import compact, go_flags
from rke2_acceptance.lab.subjects.pods.in_container import not_found_container
from rke2_acceptance.lab.tools.call import Call, Options, UsageError

_TLS = "/var/lib/rancher/rke2/server/tls/etcd"
# What RKE2's static pod mounts; client.crt is on the host but not in the container (handbook 3.2).
_MOUNTED = re.compile(rf"{_TLS}/((server|peer)-ca\.crt|(peer-)?server-client\.(crt|key))")
_VALUED = "--endpoints --cacert --cert --key -w|--write-out --command-timeout --dial-timeout"
_TIMED_OUT = "context deadline exceeded"
_QUOTA = 2**31


async def in_pod(call: Call, _pod: Object) -> int:
    """The same in the etcd pod of the host, if that runs."""
    if "etcd" not in call.host.processes:
        raise not_found_container("etcd")
    return await etcdctl(call)


async def etcdctl(call: Call) -> int:
    """`member list`, `endpoint health`, `endpoint status`, `get` of a Secret."""
    flags = "--cluster --print-value-only --hex"
    options = go_flags("etcdctl", call.arguments, flags, f"{_VALUED} --consistency")
    for path in map(options.get, ("--cert", "--key", "--cacert")):
        if path is not None and not _MOUNTED.fullmatch(path):
            return call.fail(f"Error: open {path}: no such file or directory", 128)
    form = options.get("-w") or "simple"
    if form not in ("simple", "json"):
        raise UsageError(f"Error: unknown output format: {form}", 4)
    endpoint = options.get("--endpoints") or "127.0.0.1:2379"
    cluster = call.world.cluster_of(call.host)
    if "etcd" not in call.host.processes or cluster is None:
        why = (
            'latest balancer error: connection error: desc = "transport: Error while dialing: '
            f'dial tcp {endpoint.rpartition("//")[2]}: connect: connection refused"'
        )
        return _timed_out(call, "Cluster/MemberList", why)
    return _answer(call, options, cluster, endpoint, form)


def _answer(call: Call, options: Options, cluster: EtcdCluster, endpoint: str, form: str) -> int:
    own = cluster.on(call.host.name)[0]
    # Members that never started have no client URL and are silently left out.
    everyone = [(member.client_url, member) for member in cluster.members if member.started]
    asked = everyone if "--cluster" in options else [(endpoint, own)]
    reads = cluster.quorum or options.get("--consistency") == "s"
    match options.rest:
        case ["member", "list"]:
            if not reads:
                return _timed_out(call, "Cluster/MemberList")
            return _list(call, cluster, own, form, hexadecimal="--hex" in options)
        case _ if "--hex" in options:
            raise UsageError("etcdctl: the lab knows --hex for `member list` only")
        case ["endpoint", "health"] if "--cluster" in options and not cluster.quorum:
            _warn(call, "Cluster/MemberList")
            text = "failed to fetch endpoints from etcd cluster member list"
            return call.fail(f"Error: {text}: {_TIMED_OUT}")
        case ["endpoint", "health"]:
            return _health(call, cluster, asked, form)
        case ["endpoint", "status"]:
            return _status(call, cluster, asked, form)
        case ["get", key] if form == "simple":
            return _get(call, cluster, key, options) if reads else _timed_out(call, "KV/Range")
    said = f'Error: unknown command "{" ".join(options.rest)}" for "etcdctl"'
    raise UsageError(f"{said}\nRun 'etcdctl --help' for usage.")


def _warn(call: Call, method: str, error: str = _TIMED_OUT) -> None:
    line = {
        "level": "warn",
        "ts": f"{call.world.now(call.host):%Y-%m-%dT%H:%M:%S.%fZ}",
        "logger": "etcd-client",
        "caller": "v3@v3.6.14/retry_interceptor.go:68",
        "msg": "retrying of unary invoker failed",
        "target": "etcd-endpoints://0x9aad2170780/127.0.0.1:2379",
        "method": f"/etcdserverpb.{method}",
        "attempt": 0,
        "error": f"rpc error: code = DeadlineExceeded desc = {error}",
    }
    call.complain(compact(line))


def _timed_out(call: Call, method: str, error: str = _TIMED_OUT) -> int:
    _warn(call, method, error)
    return call.fail(f"Error: {_TIMED_OUT}")


def _filled(**fields: object) -> Object:
    """Go leaves out the fields that are empty."""
    return {key: value for key, value in fields.items() if value}


def _list(call: Call, cluster: EtcdCluster, own: Member, form: str, *, hexadecimal: bool) -> int:
    def shown(number: int) -> int | str:
        return f"{number:x}" if hexadecimal else number

    rows = []
    for each in cluster.members:
        name, url = (each.name, each.client_url) if each.started else ("", "")
        urls = {"peerURLs": [each.peer_url], "clientURLs": url and [url]}
        flagged = each.learner and not hexadecimal  # 3.6's hexadecimal printer leaves it out.
        rows.append(_filled(ID=shown(each.id), name=name, **urls, isLearner=flagged))
        if form == "simple":
            state, learner = "started" if each.started else "unstarted", compact(each.learner)
            call.say(f"{each.id:x}, {state}, {name}, {each.peer_url}, {url}, {learner}")
    if form == "json":
        ids = {"cluster_id": shown(cluster.id), "member_id": shown(own.id)}
        call.say(compact({"header": ids | {"raft_term": cluster.term}, "members": rows}))
    return 0


def _health(call: Call, cluster: EtcdCluster, asked: list[tuple[str, Member]], form: str) -> int:
    rows: list[Object] = []
    for endpoint, member in asked:
        error = cluster.alarm and f"Active Alarm(s): {cluster.alarm} "
        if member.node not in cluster.alive or not cluster.quorum:
            error = _TIMED_OUT
            _warn(call, "KV/Range")
        elif member.learner:
            error = "rpc error: code = Unavailable desc = etcdserver: rpc not supported for learner"
        took = "5.000758050s" if error else f"{2.1 + member.id % 900 / 1000:.6f}ms"
        rows.append({"endpoint": endpoint, "health": not error} | _filled(took=took, error=error))
    if form == "json":
        call.say(compact(rows))
    for row in rows if form == "simple" else ():
        who = row["endpoint"]
        if row["health"]:
            call.say(f"{who} is healthy: successfully committed proposal: took = {row['took']}")
        else:
            call.complain(f"{who} is unhealthy: failed to commit proposal: {row['error']}")
    return 0 if all(row["health"] for row in rows) else call.fail("Error: unhealthy cluster")


def _status(call: Call, cluster: EtcdCluster, asked: list[tuple[str, Member]], form: str) -> int:
    rows = []
    leader, index, size = cluster.leader, cluster.revision + 220, _QUOTA * cluster.filled // 100
    for endpoint, member in asked:
        if member.node not in cluster.alive:
            _warn(call, "Maintenance/Status")
            call.complain(f"Failed to get the status of endpoint {endpoint} ({_TIMED_OUT})")
            continue
        ids = {"cluster_id": cluster.id, "member_id": member.id}
        status = _filled(
            header=ids | {"revision": cluster.revision, "raft_term": cluster.term},
            version="3.6.14",
            dbSize=size or 4718624,
            leader=leader and leader.id,
            raftIndex=index,
            raftTerm=cluster.term,
            raftAppliedIndex=index,
            errors=([] if leader else ["etcdserver: no leader"])
            + ([f"memberID:{member.id} alarm:{cluster.alarm} "] if cluster.alarm else []),
            dbSizeInUse=size or 2310144,
            storageVersion="3.6.0",
            dbSizeQuota=_QUOTA,
            isLearner=member.learner,
        )
        rows.append({"Endpoint": endpoint, "Status": status | {"downgradeInfo": {}}})
        if form == "simple":
            call.say(
                f"{endpoint}, {member.id:x}, 3.6.14, 3.6.0, 4.7 MB, 2.3 MB, 52%, 2.1 GB, "
                f"{compact(member is leader)}, {compact(member.learner)}, "
                f"{cluster.term}, {index}, {index}, , , false"
            )
    if form == "json":
        call.say(compact(rows or None))
    return int(len(rows) < len(asked))


def _get(call: Call, cluster: EtcdCluster, key: str, options: Options) -> int:
    """A missing key is no error, and prints nothing."""
    place = re.fullmatch(r"/registry/secrets/([^/]+)/([^/]+)", key)
    if place is None:
        raise UsageError(f"etcdctl: the lab has the values of Secrets only, not {key}")
    secret = call.world.store_of(cluster).peek("Secret", place[1], place[2])
    if secret and (value := stored(call.world, secret)):
        if "--print-value-only" not in options:
            call.say(key)
        call.write(value + b"\n")
    return 0
