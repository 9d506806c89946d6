"""Checks of a rotation of the key that encrypts Secrets.

`rotate-keys` runs on one server and re-encrypts every Secret. The other servers load the new key
when they restart, and cannot read Secrets until then.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.components.secrets.encryption import (
    STABLE_ROTATION_STAGES,
    EncryptionStatus,
    parse_encryption_status,
)
from rke2_acceptance.health.queries.installation import localize_request
from rke2_acceptance.queries.commands import RKE2
from rke2_acceptance.queries.query import Query, or_unknown, run_query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import parse_stdout, require_success
from rke2_acceptance.rolls.events import RollKind

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.requests import Client
    from rke2_acceptance.rolls.state import Roll


def _query_status(cluster: Cluster, node: Node) -> Query[EncryptionStatus]:
    """Query the encryption status of one API server."""
    command = f"sudo -n {RKE2} secrets-encrypt status -o json"
    request = localize_request(cluster, HostCommand(node.name, command, cluster.limits.command))
    return parse_stdout(require_success((yield request)), parse_encryption_status)


def _has_rotated(status: EncryptionStatus, roll: Roll) -> bool:
    """Return whether the server has a newer key than at the start, or is switching to one."""
    old_key = roll.facts.get("encryption_key", status.active)
    return status.active != old_key or status.stage not in STABLE_ROTATION_STAGES


def find_rotated_server(cluster: Cluster, client: Client, roll: Roll) -> str | None:
    """Return the server that must go first because it rotated the key, or None if any may go."""
    if roll.kind is not RollKind.ENCRYPTION_KEY or roll.has_started:
        return None

    def find() -> Query[str]:
        statuses = yield {
            node.name: or_unknown(_query_status(cluster, node)) for node in cluster.api_servers
        }
        rotated = (
            name
            for name, status in statuses.items()
            if isinstance(status, EncryptionStatus) and _has_rotated(status, roll)
        )
        return next(rotated, cluster.api_servers[0].name)

    return run_query(client, find())
