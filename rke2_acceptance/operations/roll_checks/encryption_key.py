"""Checks of a rotation of the key that encrypts Secrets.

`rotate-keys` runs on one server and re-encrypts every Secret. The other servers load the new key
when they restart, and cannot read Secrets until then.
"""

from typing import Final

from rke2_acceptance.cluster.queries.commands import RKE2, RKE2_CONFIG
from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Hint, PermanentFinding
from rke2_acceptance.cluster.queries.host.units import format_unit_hint
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    excerpt,
    require_known,
)
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.secrets.encryption import (
    STABLE_ROTATION_STAGES,
    Encryption,
    EncryptionStatus,
)
from rke2_acceptance.operations.roll_checks.maintenance import format_advice
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.rolls.state import Roll

# The fact that identifies the old key in `before`, and the new one in `node`. A fact whose name
# contains "key" would be redacted before it is stored.
_ROTATED_AT: Final = "rotated_at"


def _get_rotation_time(status: EncryptionStatus) -> str:
    """Return the time with which the active key's name ends. The first key has none."""
    return status.active.partition("key-")[2][:40]


def _has_rotated(status: EncryptionStatus, roll: Roll) -> bool:
    """Return whether the server has a newer key than at the start, or is switching to one."""
    rotated_at = _get_rotation_time(status)
    is_new = rotated_at != roll.facts.get(_ROTATED_AT, rotated_at)
    return is_new or status.stage not in STABLE_ROTATION_STAGES


def find_rotated_server(cluster: Cluster, client: Client, roll: Roll) -> str | None:
    """Return the server that must go first because it rotated the key, or None if any may go."""
    if roll.kind is not RollKind.ENCRYPTION_KEY or roll.has_started:
        return None
    rotated = (
        name
        for name, status in Encryption(cluster, client).statuses().items()
        if isinstance(status, EncryptionStatus) and _has_rotated(status, roll)
    )
    return next(rotated, cluster.api_servers[0].name)


def check_rotation_possible(roll: RollContext) -> Query[Findings]:
    """Return findings unless every API server encrypts Secrets, and save which key is in use."""
    cluster = roll.cluster
    results = yield roll.query(Encryption).statuses.subquery()
    statuses = {node: require_known(results[node.name]) for node in cluster.api_servers}
    if roll.is_opening:
        # This is the old key even if `rotate-keys` has already run on one of several servers.
        roll.saved[_ROTATED_AT] = min(map(_get_rotation_time, statuses.values()))
    return tuple(
        Finding(
            f"its rotation stage is {excerpt(status.stage)}"
            if status.enabled
            else "it does not encrypt Secrets",
            where=node.name,
            expected="expected encryption in the stage start or reencrypt_finished",
            hint=Hint(format_advice(cluster, node, f"sudo {RKE2} secrets-encrypt status")),
        )
        for node, status in statuses.items()
        if not status.enabled or status.stage not in STABLE_ROTATION_STAGES
    )


def check_encryption_declared(roll: RollContext) -> Query[Findings]:
    """Return a finding for each API server whose configuration leaves encryption to the default."""
    settings = yield {
        node.name: roll.query(Installation).settings.subquery(node)
        for node in roll.cluster.api_servers
    }
    return tuple(
        Finding(
            "RKE2's configuration does not have `secrets-encryption: true`",
            where=name,
            expected="which item 0.8 of the runbook requires before a key rotation",
            hint=Fix(
                f"merge that line into the rke2-server role's {RKE2_CONFIG}/config.yaml\n"
                "apply it, and restart the servers one at a time in a roll of the kind `restart`",
                Effect.STOPS_NODE,
            ),
            cause="secrets-encryption is not declared",
        )
        for name, values in settings.items()
        if values.get("secrets-encryption", "").lower() != "true"
    )


def format_rotation(cluster: Cluster) -> str:
    """Return the command that rotates the key."""
    command = f"sudo {RKE2} secrets-encrypt rotate-keys"
    return format_advice(cluster, cluster.api_servers[0], command)


def check_may_restart(roll: RollContext) -> Query[Findings]:
    """Return findings unless re-encryption has finished, and the server that did it goes first."""
    cluster = roll.cluster
    name = roll.node.name
    # A node that is being resumed may be down, and that must not prevent its repair.
    is_resumed = roll.state.nodes[name].reservation is not None
    results = yield roll.query(Encryption).statuses.subquery()
    statuses = {
        server: require_known(status)
        for server, status in results.items()
        if not (is_resumed and server == name and isinstance(status, Unknown))
    }
    if unfinished := tuple(
        Finding(
            f"Secrets are still being re-encrypted: the stage is {excerpt(status.stage)}",
            where=server,
            expected="expected reencrypt_finished",
            hint=Hint(f"restart no server; {format_unit_hint(server, 'rke2-server')}"),
        )
        for server, status in statuses.items()
        if status.stage not in STABLE_ROTATION_STAGES
    ):
        return unfinished
    if is_resumed:
        return ()
    rotated = [server for server, status in statuses.items() if _has_rotated(status, roll.state)]
    if not rotated:
        hint = Fix(format_rotation(cluster))
        return (PermanentFinding("no server has a new encryption key yet", hint=hint),)
    if not roll.state.has_started and name not in rotated:
        observed = f"{rotated[0]} has rotated the key, so it must restart before {name}"
        return (PermanentFinding(observed, hint=Hint(f"repeat this step for {rotated[0]}")),)
    return ()


def check_new_key_loaded(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the server has the same new key as those that passed before it."""
    node = roll.node
    if (old_key := roll.state.facts.get(_ROTATED_AT)) is None:
        raise InconclusiveError(Finding("the roll has not saved which key was the old one"))
    status = require_known((yield roll.query(Encryption).status.subquery(node)))
    new_key = roll.saved[_ROTATED_AT] = _get_rotation_time(status)
    passed = roll.state.list_nodes(NodeStatus.PASSED)
    events = (roll.state.nodes[name].latest for name in passed)
    other_keys = {event.data.get("facts", {}).get(_ROTATED_AT) for event in events if event} - {
        None
    }
    if new_key == old_key or not status.enabled:
        observed = "it does not have the new key, so it cannot read the re-encrypted Secrets"
    elif status.stage != "reencrypt_finished" or other_keys - {new_key}:
        observed = "its key or its rotation stage is not that of the finished rotation"
    else:
        return ()
    hint = Hint(f"restart no other server; {format_unit_hint(node.name, 'rke2-server')}")
    return (Finding(observed, where=node.name, details=[f"it reports {status}"], hint=hint),)
