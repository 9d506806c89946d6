"""Builds the two shell scripts for a node: one that observes it, and one that has its steps.

`node.sh` shares no guard with the restore drill, whose `seal.sh` starts the servers again after a
timeout or a reboot. In a real restore that would let a wiped server found an empty cluster, so a
restore's guard stays until it is lifted.

A reset that ended without restoring anything can still be cancelled, because RKE2 replaces the keys
on disk only after it has written its reset flag. Only `db/etcd` is set aside, which also works if
`db` is a mount point.
"""

import shlex
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.components.nodes.killall import read_killall_functions
from rke2_acceptance.components.restore_drill.reset import read_reset_functions
from rke2_acceptance.components.restore_drill.seal import SEAL_DIR
lazy from rke2_acceptance.cluster.inventory.access import Rke2Paths
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState

STATE_DIR: Final = "/var/lib/rke2-restore"
"""It is outside RKE2's directories, so that the guard outlasts their removal."""
SERVER_DROP_IN: Final = "zzz-restore-server.yaml"
TOKEN_DROP_IN: Final = "zzz-restore-token.yaml"
SYSTEM_PATHS: Final = {
    "STATE_DIR": STATE_DIR,
    "SEAL_DIR": SEAL_DIR,
    "UNIT_DIR": "/etc/systemd/system",
    "MOUNTS_FILE": "/proc/mounts",
    "REPOSITORY_DIRS": "/etc/yum.repos.d /etc/zypp/repos.d",
    "RUNC_ROOT": "/run/containerd/runc/k8s.io",
}
# The last two belong to the controller manager and the scheduler.
_SERVER_PORTS: Final = (2379, 2380, 6443, 9345, 10257, 10259)
_STEP_SCRIPTS: Final = ("reset-signs.sh", "containers.sh", "rollback.sh", "sightings.sh", "node.sh")
_VOLUME_PATTERN: Final = (
    "^/dev/(rbd|nbd)|/kubernetes.io[~/](csi|rbd|cephfs|nfs|iscsi|fc|local-volume)/"
)


@cache
def read_script(name: str) -> str:
    """Return the text of one of this package's shell scripts."""
    return Path(__file__).with_name(name).read_text("utf-8")


def get_script_path(attempt_id: str, node_name: str) -> str:
    """Return the path of a node's script, which exists only for that attempt and on that node."""
    return f"{SYSTEM_PATHS['STATE_DIR']}/{attempt_id}/{node_name}.sh"


def get_node_address(node: Node) -> str:
    """Return the address at which the other nodes reach this one."""
    return str(next(iter(node.ip_addresses), node.address))


def get_join_url(cluster: Cluster, attempt: Attempt, node: Node) -> str:
    """Return the value of `server` that a node needs during the restore.

    The others name the restored server itself, because a shared endpoint may depend on pods that
    are not running yet, or may lead to a server that is still stopped.
    """
    if node.name == attempt.server:
        return ""
    host = _format_url_host(cluster.node(attempt.server))
    return f"https://{host}:{cluster.network.supervisor_port}"


def build_observation_script(node: Node, paths: Rke2Paths) -> str:
    """Return the script that prints the node's state."""
    variables = _list_node_variables(node, paths)
    return (
        _format_assignments(variables) + read_script("reset-signs.sh") + read_script("observe.sh")
    )


def build_node_script(cluster: Cluster, attempt: Attempt, state: NodeState) -> str:
    """Return the script that has the node's settings and steps."""
    parts = [read_killall_functions(), read_reset_functions(), *map(read_script, _STEP_SCRIPTS)]
    return _format_assignments(_list_step_variables(cluster, attempt, state)) + "\n".join(parts)


def build_guard_script(
    cluster: Cluster, attempt: Attempt, state: NodeState, step: str = "guard"
) -> str:
    """Return the script that stores the node's steps on it, and runs the first of them.

    It is one compound command, so a shell that receives only a part of it runs nothing.
    """
    path = get_script_path(attempt.id, state.name)
    steps = build_node_script(cluster, attempt, state)
    return f"""{{
if [ "$(cat /etc/machine-id) $(uname -n)" != {shlex.quote(state.machine)} ]; then
    echo "refused, because this host is not {state.name}" >&2
    exit 75
fi
STEPS={shlex.quote(steps)}
umask 077
if [ ! -e {path} ]; then
    mkdir -p {Path(path).parent} && printf %s "$STEPS" >{path}.$$ || exit
    sync {path}.$$ && mv -T {path}.$$ {path} || exit
fi
exec sh {path} {step}
}}
"""


def _list_node_variables(node: Node, paths: Rke2Paths) -> dict[str, str]:
    """Return the variables that both scripts need."""
    return SYSTEM_PATHS | {
        "UNIT": get_rke2_unit_name(node),
        "PREFIX": paths.prefix,
        "DATA_DIR": paths.data_dir,
        "ETCD_ADDRESSES": f"127.0.0.1 {_format_url_host(node)}" if node.runs_etcd else "",
        "VOLUME_PATTERN": _VOLUME_PATTERN,
        "SERVER_PORTS": " or ".join(f"sport = :{port}" for port in _SERVER_PORTS),
    }


def _list_step_variables(cluster: Cluster, attempt: Attempt, state: NodeState) -> dict[str, str]:
    """Return the variables of `node.sh`."""
    role = "peer" if state.is_server else "agent"
    peers = [node for node in cluster.etcd_nodes if node.name != attempt.server]
    snapshots = state.settings.snapshot_directory or f"{state.paths.data_dir}/server/db/snapshots"
    return _list_node_variables(state.node, state.paths) | {
        "ID": attempt.id,
        "PREVIOUS_ID": state.record.id,
        "RECORD": ",".join([attempt.server, attempt.digest, attempt.version, *attempt.replaces]),
        "SHARED": attempt.encode_shared().decode() if state.is_server else "",
        "ROUND": str(attempt.restart_round),
        "NODE": state.name,
        "MACHINE": state.machine,
        "ROLE": "first" if state.name == attempt.server else role,
        "HAS_ETCD": "yes" if state.node.runs_etcd else "",
        "DIGEST": attempt.digest,
        "VERSION": attempt.version,
        "PASSWORD_HASH": attempt.password_hash,
        "SERVER_URL": get_join_url(cluster, attempt, state.node),
        "PEER_ADDRESSES": " ".join(map(get_node_address, peers)),
        "CONFIG_FILE": state.settings.config_file,
        "KUBECONFIG_FILE": state.paths.kubeconfig,
        "SNAPSHOT_DIR": snapshots,
    }


def _format_assignments(variables: Mapping[str, str]) -> str:
    """Return a paragraph of shell with one line for each variable."""
    return "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items()) + "\n"


def _format_url_host(node: Node) -> str:
    """Return the node's address as it is written in a URL."""
    address = get_node_address(node)
    return f"[{address}]" if ":" in address else address
