"""The gates that only maintenance has. Those of `node` prove that the node was really changed."""

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.operations.roll_checks import (
    certificates,
    changes,
    configuration,
    encryption_key,
    replacement,
)
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.waiting import wait_until
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import before, next_node, node

MAINTENANCE = [kind for kind in RollKind if kind is not RollKind.UPGRADE]
IN_PLACE = [kind for kind in MAINTENANCE if kind is not RollKind.REPLACE]
RESTARTS = [RollKind.RESTART, RollKind.CERTIFICATES, RollKind.ENCRYPTION_KEY]


@before.gate(
    "node-states",
    stop="Without this record, no gate could prove that a node has changed.",
    kinds=MAINTENANCE,
    last=True,
)
def test_node_states(roll: RollContext) -> None:
    """The state of each node can be read and is saved."""
    roll.require(changes.save_state)
    # This gate runs only after all others have passed, so the operator may act on its notes.
    if roll.is_opening and roll.state.kind is RollKind.REPLACE:
        roll.note(replacement.describe_removal(roll))
    elif roll.is_opening and roll.state.kind is RollKind.ENCRYPTION_KEY:
        roll.note("Before `next`, rotate the key on one server, unless you have already done so:")
        roll.note(encryption_key.format_rotation(roll.cluster))


@before.gate(
    "encryption",
    stop="Enable encryption, or finish the rotation that is under way.",
    kinds=[RollKind.ENCRYPTION_KEY],
)
def test_rotation_possible(roll: RollContext) -> None:
    """Secrets are encrypted, and no rotation is under way."""
    roll.require(encryption_key.check_rotation_possible)


@before.gate(
    "encryption-setting",
    stop="The runbook allows a key rotation only once encryption is configured explicitly.",
    kinds=[RollKind.ENCRYPTION_KEY],
    requires=[Part.RUNBOOK_SITE],
    only_if=(lambda roll, _: not roll.events, "a rotation that may have begun must be finished"),
)
def test_encryption_declared(roll: RollContext) -> None:
    """Every server has `secrets-encryption: true`."""
    roll.require(encryption_key.check_encryption_declared)


@before.gate(
    "other-members",
    stop="Repair the other etcd members before you remove one.",
    kinds=[RollKind.REPLACE],
    requires=[Part.ETCD],
)
def test_other_members(roll: RollContext) -> None:
    """The etcd members that stay are healthy."""
    roll.require(replacement.check_other_members)


@next_node.gate(
    "node-state",
    stop="Without this record, no gate could prove that the node has changed.",
    kinds=IN_PLACE,
)
def test_node_state(roll: RollContext) -> None:
    """The state of the node can be read and is saved."""
    roll.require(changes.save_state)


@next_node.gate(
    "key-rotated",
    stop="A restart during re-encryption, or in the wrong order, can make Secrets unreadable.",
    kinds=[RollKind.ENCRYPTION_KEY],
    first=True,
)
def test_key_rotated(roll: RollContext) -> None:
    """The key is rotated on the server that restarts first."""
    roll.require_eventually(
        encryption_key.check_may_restart,
        description="all Secrets are re-encrypted",
        within=roll.limits.roll_node,
    )
    if roll.cluster.api_servers[1:]:
        roll.note(
            "Until its restart, a server reports a hash mismatch and answers 500 for Secrets. "
            "That is expected: continue the roll."
        )


@next_node.gate(
    "removed",
    stop="Do not start RKE2 on the new host while the cluster remembers the old one.",
    kinds=[RollKind.REPLACE],
    first=True,
)
def test_removed(roll: RollContext) -> None:
    """The old Node, etcd member and node password are gone."""
    wait_until(roll, "the old node is removed", replacement.check_old_node_removed)


@next_node.gate(
    "wiped",
    stop="Rebuild the host, add its new host key to known_hosts, and do not start RKE2 yet.",
    kinds=[RollKind.REPLACE],
    first=True,
)
def test_wiped(roll: RollContext) -> None:
    """The host is reachable, and RKE2 has not started on it."""
    roll.require(replacement.check_host_wiped)


@next_node.gate(
    "join-settings",
    stop="Do not start RKE2. A server without `server` founds a new cluster.",
    kinds=[RollKind.REPLACE],
    depends_on=["next.wiped"],
    first=True,
)
def test_join_settings(roll: RollContext) -> None:
    """The host is configured to join this cluster."""
    roll.require(configuration.check_join_settings)


@next_node.gate(
    "join-token",
    stop="The cluster would reject the node. Accept this gate if it has a bootstrap token.",
    kinds=[RollKind.REPLACE],
    depends_on=["next.wiped"],
    acceptable=True,
    first=True,
)
def test_join_token(roll: RollContext) -> None:
    """The host has this cluster's token."""
    roll.require(configuration.check_join_token)


@next_node.gate(
    "same-version",
    stop="Starting RKE2 would change its version, without the gates of an upgrade.",
    kinds=MAINTENANCE,
    depends_on=["next.wiped"],
)
def test_installed_version(roll: RollContext) -> None:
    """Starting RKE2 will not change the node's version."""
    roll.require(changes.check_installed_version)


@node.gate(
    "restarted",
    stop="The roll waits for this node, on which RKE2 still has its old process.",
    kinds=RESTARTS,
    first=True,
)
def test_restarted(roll: RollContext) -> None:
    """RKE2 runs as a new process."""
    wait_until(roll, "RKE2 is restarted", changes.check_node_changed)


@node.gate(
    "rebooted",
    stop="The roll waits for this node, which still has its old boot ID.",
    kinds=[RollKind.REBOOT],
    first=True,
)
def test_rebooted(roll: RollContext) -> None:
    """The node has a new boot ID."""
    wait_until(roll, "the node is rebooted", changes.check_node_changed)


@node.gate(
    "same-cluster",
    stop="If the node has another CA, stop it at once. Restore nothing.",
    kinds=[RollKind.REPLACE],
    first=True,
)
def test_same_cluster(roll: RollContext) -> None:
    """The new node has the CAs of this cluster."""
    wait_until(roll, "RKE2 starts with the cluster's CAs", replacement.check_same_cluster)


@node.gate(
    "replaced",
    stop="The new node has not joined. RKE2's log on it says why.",
    kinds=[RollKind.REPLACE],
    depends_on=["node.same-cluster"],
    first=True,
)
def test_replaced(roll: RollContext) -> None:
    """The node has joined with a new identity."""
    wait_until(roll, "the new node joins", changes.check_node_changed)


@node.gate(
    "arguments",
    stop="RKE2 does not run with the settings in its configuration files.",
    kinds=[RollKind.RESTART],
    depends_on=["node.restarted"],
    acceptable=True,
    first=True,
)
def test_arguments(roll: RollContext) -> None:
    """The running arguments match the configuration."""
    wait_until(roll, "RKE2 reports its configured arguments", configuration.check_arguments)


@node.gate(
    "certificates",
    stop="The rotation is not complete. Leave the other nodes alone until this one passes.",
    kinds=[RollKind.CERTIFICATES],
    depends_on=["node.restarted"],
    first=True,
)
def test_certificates(roll: RollContext) -> None:
    """New certificates are served, and the CAs are the same."""
    checks = certificates.check_certificates_renewed, certificates.check_same_authorities
    wait_until(roll, "the new certificates are served", *checks)


@node.gate(
    "encryption-key",
    stop="Restart no other server until this one has the new key.",
    kinds=[RollKind.ENCRYPTION_KEY],
    applies=lambda server: server.runs_api_server,
    depends_on=["node.restarted"],
    first=True,
)
def test_encryption_key(roll: RollContext) -> None:
    """The server has loaded the new encryption key."""
    wait_until(roll, "the server has the new key", encryption_key.check_new_key_loaded)


@node.gate(
    "same-version",
    stop="The node changed its version without the gates of an upgrade.",
    kinds=MAINTENANCE,
    depends_on=["node.restarted", "node.rebooted", "node.replaced"],
)
def test_same_version(roll: RollContext) -> None:
    """The node runs the same version as before."""
    checks = changes.check_installed_version, changes.check_running_version
    wait_until(roll, "the node reports its version", *checks)
