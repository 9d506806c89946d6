"""A simulation of etcdctl 3.6.14 inside the etcd pod (captures: etcd-3.6.14.out)."""

import re
from base64 import b64encode

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.ceph.storage import encode_secret_for_etcd
from rke2_acceptance.lab.components.etcd.etcd import EtcdCluster, EtcdMember
from rke2_acceptance.lab.components.etcd.listeners import get_loopback
from rke2_acceptance.lab.components.etcd.stored_objects import get_etcd_key, get_revision
from rke2_acceptance.lab.components.pods.in_container import container_not_found_error
from rke2_acceptance.lab.tools.call import (
    Invocation,
    ParsedOptions,
    UsageError,
    format_compact_json,
    parse_go_flags,
)

# RKE2's static pod mounts these files. client.crt is on the host but not in the container (handbook
# 3.2).
_MOUNTED_FILE_PATTERN = re.compile(r"((server|peer)-ca\.crt|(peer-)?server-client\.(crt|key))")
_VALUE_OPTIONS = "--endpoints --cacert --cert --key -w|--write-out --command-timeout --dial-timeout"
_DEADLINE_EXCEEDED = "context deadline exceeded"
_QUOTA_BYTES = 2**31


async def run_etcdctl_in_pod(call: Invocation, _pod: KubeObject) -> int:
    """Run etcdctl in the host's etcd pod, or raise ExecStartError if etcd is not running."""
    if "etcd" not in call.host.processes:
        raise container_not_found_error("etcd")
    return await etcdctl(call)


async def etcdctl(call: Invocation) -> int:
    """Simulate `member list`, `endpoint health`, `endpoint status` and `get`."""
    flags = "--cluster --print-value-only --hex --keys-only"
    options = parse_go_flags(
        "etcdctl", call.arguments, flags, f"{_VALUE_OPTIONS} --consistency --limit"
    )
    for path in map(options.get, ("--cert", "--key", "--cacert")):
        directory, _, name = (path or "").rpartition("/")
        is_mounted = directory == f"{call.host.data_dir}/server/tls/etcd"
        if path is not None and not (is_mounted and _MOUNTED_FILE_PATTERN.fullmatch(name)):
            return call.fail(f"Error: open {path}: no such file or directory", 128)
    output_format = options.get("-w") or "simple"
    if output_format not in ("simple", "json"):
        raise UsageError(f"Error: unknown output format: {output_format}", 4)
    endpoint = options.get("--endpoints") or "127.0.0.1:2379"
    cluster = call.world.get_etcd_cluster(call.host)
    other_loopback = "127.0.0.1" if get_loopback(call.world, call.host) == "::1" else "[::1]"
    if "etcd" not in call.host.processes or cluster is None or other_loopback in endpoint:
        error = (
            'latest balancer error: connection error: desc = "transport: Error while dialing: '
            f'dial tcp {endpoint.rpartition("//")[2]}: connect: connection refused"'
        )
        return _fail_with_timeout(call, "Cluster/MemberList", error)
    return _run_subcommand(call, options, cluster, endpoint, output_format)


def _run_subcommand(
    call: Invocation,
    options: ParsedOptions,
    cluster: EtcdCluster,
    endpoint: str,
    output_format: str,
) -> int:
    """Run the requested etcdctl subcommand and return its exit code."""
    local_member = cluster.list_members_on(call.host.name)[0]
    # Members that never started have no client URL and are silently left out.
    all_endpoints = [(member.client_url, member) for member in cluster.members if member.started]
    endpoints = all_endpoints if "--cluster" in options else [(endpoint, local_member)]
    can_read = cluster.has_quorum or options.get("--consistency") == "s"
    match options.positional:
        case ["member", "list"]:
            if not can_read:
                return _fail_with_timeout(call, "Cluster/MemberList")
            return _print_member_list(
                call, cluster, local_member, output_format, hexadecimal="--hex" in options
            )
        case _ if "--hex" in options:
            raise UsageError("etcdctl: the lab supports --hex only for `member list`")
        case ["endpoint", "health"] if "--cluster" in options and not cluster.has_quorum:
            _log_retry_warning(call, "Cluster/MemberList")
            text = "failed to fetch endpoints from etcd cluster member list"
            return call.fail(f"Error: {text}: {_DEADLINE_EXCEEDED}")
        case ["endpoint", "health"]:
            return _print_endpoint_health(call, cluster, endpoints, output_format)
        case ["endpoint", "status"]:
            return _print_endpoint_status(call, cluster, endpoints, output_format)
        case ["get", *keys] if (len(keys), output_format) in {(1, "simple"), (2, "json")}:
            print_result = _print_secret_value if len(keys) == 1 else _print_keys
            return (
                print_result(call, cluster, keys[0], options)
                if can_read
                else _fail_with_timeout(call, "KV/Range")
            )
    message = f'Error: unknown command "{" ".join(options.positional)}" for "etcdctl"'
    raise UsageError(f"{message}\nRun 'etcdctl --help' for usage.")


def _log_retry_warning(call: Invocation, method: str, error: str = _DEADLINE_EXCEEDED) -> None:
    """Print the warning that the etcd client logs when a gRPC call times out."""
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
    call.print_error(format_compact_json(line))


def _fail_with_timeout(call: Invocation, method: str, error: str = _DEADLINE_EXCEEDED) -> int:
    """Print etcdctl's messages for a timed-out gRPC call and return exit status 1."""
    _log_retry_warning(call, method, error)
    return call.fail(f"Error: {_DEADLINE_EXCEEDED}")


def _omit_empty(**fields: object) -> KubeObject:
    """Return the fields that are not empty, as Go's `omitempty` does."""
    return {key: value for key, value in fields.items() if value}


def _print_member_list(
    call: Invocation,
    cluster: EtcdCluster,
    local_member: EtcdMember,
    output_format: str,
    *,
    hexadecimal: bool,
) -> int:
    """Print the output of `etcdctl member list` and return the exit code."""

    def format_id(number: int) -> int | str:
        return f"{number:x}" if hexadecimal else number

    rows = []
    for member in cluster.members:
        name, url = (member.name, member.client_url) if member.started else ("", "")
        urls = {"peerURLs": [member.peer_url], "clientURLs": url and [url]}
        # The hexadecimal printer of etcdctl 3.6 omits isLearner.
        is_learner = member.learner and not hexadecimal
        rows.append(_omit_empty(ID=format_id(member.id), name=name, **urls, isLearner=is_learner))
        if output_format == "simple":
            state, learner = (
                "started" if member.started else "unstarted",
                format_compact_json(member.learner),
            )
            call.print_lines(f"{member.id:x}, {state}, {name}, {member.peer_url}, {url}, {learner}")
    if output_format == "json":
        ids = {"cluster_id": format_id(cluster.id), "member_id": format_id(local_member.id)}
        call.print_lines(
            format_compact_json({"header": ids | {"raft_term": cluster.term}, "members": rows})
        )
    return 0


def _print_endpoint_health(
    call: Invocation,
    cluster: EtcdCluster,
    endpoints: list[tuple[str, EtcdMember]],
    output_format: str,
) -> int:
    """Print the output of `etcdctl endpoint health` and return the exit code."""
    rows: list[KubeObject] = []
    for endpoint, member in endpoints:
        error = cluster.alarm and f"Active Alarm(s): {cluster.alarm} "
        if member.node not in cluster.alive_nodes or not cluster.has_quorum:
            error = _DEADLINE_EXCEEDED
            _log_retry_warning(call, "KV/Range")
        elif member.learner:
            error = "rpc error: code = Unavailable desc = etcdserver: rpc not supported for learner"
        took = "5.000758050s" if error else f"{2.1 + member.id % 900 / 1000:.6f}ms"
        rows.append(
            {"endpoint": endpoint, "health": not error} | _omit_empty(took=took, error=error)
        )
    if output_format == "json":
        call.print_lines(format_compact_json(rows))
    for row in rows if output_format == "simple" else ():
        url = row["endpoint"]
        if row["health"]:
            call.print_lines(
                f"{url} is healthy: successfully committed proposal: took = {row['took']}"
            )
        else:
            call.print_error(f"{url} is unhealthy: failed to commit proposal: {row['error']}")
    return 0 if all(row["health"] for row in rows) else call.fail("Error: unhealthy cluster")


def _print_endpoint_status(
    call: Invocation,
    cluster: EtcdCluster,
    endpoints: list[tuple[str, EtcdMember]],
    output_format: str,
) -> int:
    """Print the output of `etcdctl endpoint status` and return the exit code."""
    rows = []
    leader, index, size = (
        cluster.leader,
        cluster.revision + 220,
        _QUOTA_BYTES * cluster.quota_used_percent // 100,
    )
    for endpoint, member in endpoints:
        if member.node not in cluster.alive_nodes:
            _log_retry_warning(call, "Maintenance/Status")
            call.print_error(
                f"Failed to get the status of endpoint {endpoint} ({_DEADLINE_EXCEEDED})"
            )
            continue
        ids = {"cluster_id": cluster.id, "member_id": member.id}
        version = call.world.hosts[member.node].rke2.etcd
        storage_version = f"{version.rpartition('.')[0]}.0"
        status = _omit_empty(
            header=ids | {"revision": cluster.revision, "raft_term": cluster.term},
            version=version,
            dbSize=size or 4718624,
            leader=leader and leader.id,
            raftIndex=index,
            raftTerm=cluster.term,
            raftAppliedIndex=index,
            errors=([] if leader else ["etcdserver: no leader"])
            + ([f"memberID:{member.id} alarm:{cluster.alarm} "] if cluster.alarm else []),
            dbSizeInUse=size or 2310144,
            storageVersion=storage_version,
            dbSizeQuota=_QUOTA_BYTES,
            isLearner=member.learner,
        )
        rows.append({"Endpoint": endpoint, "Status": status | {"downgradeInfo": {}}})
        if output_format == "simple":
            call.print_lines(
                f"{endpoint}, {member.id:x}, {version}, {storage_version}, "
                "4.7 MB, 2.3 MB, 52%, 2.1 GB, "
                f"{format_compact_json(member is leader)}, {format_compact_json(member.learner)}, "
                f"{cluster.term}, {index}, {index}, , , false"
            )
    if output_format == "json":
        call.print_lines(format_compact_json(rows or None))
    return int(len(rows) < len(endpoints))


def _print_keys(call: Invocation, cluster: EtcdCluster, first: str, options: ParsedOptions) -> int:
    """Print a range of keys with their revisions. The lab does not track when one was created."""
    if "--keys-only" not in options:
        raise UsageError("etcdctl: the lab supports a range only with --keys-only")
    items = call.world.get_cluster_store(cluster).peek_all()
    revisions = {get_etcd_key(item): get_revision(item) for item in items}
    rows = [
        {"key": b64encode(key.encode()).decode(), "create_revision": 2, "mod_revision": revision}
        for key, revision in sorted(revisions.items())
        if first <= key < options.positional[-1]
    ]
    limit = int(options.get("--limit") or len(rows))
    page = _omit_empty(kvs=rows[:limit], more=len(rows) > limit, count=len(rows))
    call.print_lines(format_compact_json(page))
    return 0


def _print_secret_value(
    call: Invocation, cluster: EtcdCluster, key: str, options: ParsedOptions
) -> int:
    """Print the stored value of a Secret. A missing key prints nothing and is no error."""
    key_match = re.fullmatch(r"/registry/secrets/([^/]+)/([^/]+)", key)
    if key_match is None:
        raise UsageError(f"etcdctl: the lab supports only the keys of Secrets, not {key}")
    secret = call.world.get_cluster_store(cluster).peek("Secret", key_match[1], key_match[2])
    if secret and (value := encode_secret_for_etcd(call.world, secret)):
        if "--print-value-only" not in options:
            call.print_lines(key)
        call.write(value + b"\n")
    return 0
