"""The directory in which the suite keeps what all operators of a cluster share."""

from typing import Final

lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

_BASTION_STATE_DIR: Final = "~/.rke2-acceptance"
_NODE_STATE_DIR: Final = "/var/lib/rke2-acceptance"


def get_state_directory(cluster: Cluster) -> str:
    """Return the directory on the admin host that contains the lock and the state of a roll.

    On a node it belongs to root and has no cluster name, so that operators find the same files
    even if their logins and their inventories' names differ.
    """
    return f"{_BASTION_STATE_DIR}/{cluster.name}" if cluster.bastion else _NODE_STATE_DIR


def format_state_advice(cluster: Cluster, host: str, command: str) -> str:
    """Return a command as an operator must type it on that host to reach the directory."""
    needs_sudo = cluster.bastion is None and cluster.node(host).login.sudo
    return f"on {host}: {'sudo ' if needs_sudo else ''}{command}"
