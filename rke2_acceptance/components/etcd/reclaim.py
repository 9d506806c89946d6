"""The steps that reclaim space in etcd without losing quorum, as commands that need no API."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.etcd.etcdctl import format_endpoint_option
from rke2_acceptance.components.nodes.listeners import ETCD_CLIENT_PORT, Listeners

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.components.etcd.status import MemberState
    from rke2_acceptance.components.nodes.installation import Installation

_SOCKET: Final = "unix:///run/k3s/containerd/containerd.sock"
_CONTAINER: Final = "--name '^etcd$' --label io.kubernetes.pod.namespace=kube-system"
_TIMEOUT: Final = "--command-timeout=5m"


def format_size(size: float) -> str:
    """Return a number of bytes in MiB."""
    return f"{size / 2**20:,.0f} MiB"


def format_crictl(data_dir: str) -> str:
    """Return the command that runs RKE2's crictl, without arguments."""
    return f"sudo {data_dir}/bin/crictl --runtime-endpoint {_SOCKET}"


def format_etcdctl_for(installation: Installation, node: Node) -> str:
    """Return the command of `format_etcdctl` with the node's own paths and address."""
    endpoint = installation.observer_for(Listeners).configured_endpoint(node, ETCD_CLIENT_PORT)
    return format_etcdctl(installation.get_data_dir(node), endpoint)


def format_etcdctl(data_dir: str, endpoint: str | None = None) -> str:
    """Return the command that runs etcdctl in the local etcd container, without arguments."""
    crictl = format_crictl(data_dir)
    tls = f"{data_dir}/server/tls"
    option = f" {format_endpoint_option(endpoint)}" if endpoint else ""
    return (
        f'{crictl} exec "$({crictl} ps -q {_CONTAINER})" etcdctl --cacert={tls}/etcd/server-ca.crt'
        f" --cert={tls}/etcd/server-client.crt --key={tls}/etcd/server-client.key{option}"
    )


def list_reclaim_steps(
    installation: Installation, members: Sequence[MemberState], *, disarm: bool
) -> Iterator[str]:
    """Yield the steps in order. Each command has the form `on NODE: COMMAND`."""
    cluster = installation.cluster
    # A server whose etcd is full can crash-loop when it starts, and containerd stops with it.
    yield "Do not restart RKE2 while etcd is full. Stop at the first step that fails."
    if len(members) < len(cluster.etcd_nodes) or not any(member.is_leader for member in members):
        yield (
            "Defragmenting blocks a member, which is not safe until every member responds and one "
            "is the leader. Fix that first (H8, H10), then run this check again for the commands."
        )
        return
    if any(
        100 * member.in_use >= cluster.limits.etcd_quota_percent * member.quota
        for member in members
    ):
        yield (
            "The bytes in use are near the quota, so defragmenting will not help unless the "
            "compaction frees old revisions. If they are still near it afterwards, delete data "
            "that you no longer need, or raise quota-backend-bytes under etcd-arg on every server."
        )
    ordered = sorted(members, key=lambda member: member.is_leader)
    data_dirs = {
        member.node: installation.get_data_dir(cluster.node(member.node)) for member in ordered
    }
    first = ordered[0].node
    commands = {name: format_etcdctl_for(installation, cluster.node(name)) for name in data_dirs}
    etcdctl = commands[first]
    database = f"{data_dirs[first]}/server/db"

    needed = format_size(2 * max(member.size for member in members))
    yield f"Check that every server has {needed} free, for a snapshot and a new database file."
    for name, data_dir in data_dirs.items():
        yield f"on {name}: sudo df -BM {data_dir}/server/db/etcd"

    # The container can only write to etcd's own directory.
    yield "Take a snapshot. It contains every Secret, so delete it when etcd is healthy again."
    saved = f"{database}/etcd/before-defrag.db"
    move = f"sudo mv {saved} {database}/before-defrag-$(date +%s).db"
    yield f"on {first}: {etcdctl} {_TIMEOUT} snapshot save {saved} && {move}"

    yield "Compact once. If etcd says that the revision has been compacted already, continue."
    revision = f"{etcdctl} endpoint status -w json | grep -oE '\"revision\":[0-9]+' | cut -d: -f2"
    compact = f'{etcdctl} {_TIMEOUT} compact --physical "$revision"'
    yield f"on {first}: revision=$({revision}) && {compact}"

    # `endpoint health` fails for as long as an alarm is active.
    verify = "endpoint status --cluster -w table" if disarm else "endpoint health --cluster"
    yield (
        "Defragment one member at a time, the leader last. All members must respond in between."
        if members[1:]
        else "Defragment the only member. The Kubernetes API does not respond in the meantime."
    )
    for name, command in commands.items():
        yield f"on {name}: {command} {_TIMEOUT} defrag"
        yield f"on {name}: {command} {verify}"

    if disarm:
        yield "Disarm the alarm only if DB SIZE is under the quota on every member."
        yield f"on {first}: {etcdctl} alarm disarm"
        yield f"on {first}: {etcdctl} endpoint health --cluster"
