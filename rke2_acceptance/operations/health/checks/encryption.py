"""H29: every API server encrypts Secrets at rest, with its configured provider."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.secrets.at_rest import SecretRef, SecretsAtRest, StorageFormat
from rke2_acceptance.components.secrets.encryption import (
    ClusterEncryption,
    Encryption,
    check_encryption_enabled,
)
from rke2_acceptance.operations.diagnosis.causes import (
    API_CAUSE,
    ETCD_QUORUM_CAUSE,
    etcd_member_cause,
)
from rke2_acceptance.operations.health import rolls
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeStatus, Roll
lazy from rke2_acceptance.operations.health.context import HealthContext

# RKE2 creates this Secret in every cluster, so it serves as a sample of what etcd stores.
_SAMPLE: Final = SecretRef("kube-system", "rke2-serving")
"""If this Secret does not exist, H29 relies on the status that the servers report."""


def check_encryption(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding unless every server encrypts Secrets with its configured provider.

    This is gate G.3's check, followed by a check that a sample Secret is not stored as plaintext.
    """
    servers = ctx.cluster.api_servers
    providers = {}
    for node in servers:
        # A server that cannot be reached has no status either, which is reported below.
        with suppress(InconclusiveError):
            providers[node.name] = ctx.query(Installation).setting(
                node, "secrets-encryption-provider"
            )
    state = ctx.query(Encryption).cluster_status()
    enabled = sum(getattr(status, "enabled", False) for status in state.statuses.values())
    ctx.record(Measurement("encrypting_servers", enabled, minimum=len(servers)))
    for finding in ctx.from_gate(
        "H29.encryption",
        "encryption",
        lambda: check_encryption_enabled(state, ctx.cluster, providers, per_server=True),
        urgency=Urgency.AT_RISK,
        cause="encryption",
    ):
        outages = (*finding.symptom_of, API_CAUSE, etcd_member_cause(finding.where))
        if finding.level is Level.UNKNOWN:
            yield finding.copy_with(symptom_of=outages)
        elif ctx.roll and _is_key_being_rotated(ctx, ctx.roll, state):
            yield rolls.excuse(finding, ctx.roll, "the servers differ until all have restarted")
        else:
            server = next((node for node in servers if node.name == finding.where), servers[0])
            status = ctx.query(Installation).format_command(server, "secrets-encrypt status")
            advice = ("Rotate and restart nothing yet, and compare this on every server:", status)
            yield finding.copy_with(symptom_of=(), diagnose=advice)
    has_etcd = ctx.applies("the stored sample Secret", Part.ETCD, "H29.plaintext")
    if has_etcd and enabled == len(servers):
        first = ctx.cluster.etcd_nodes[0].name
        outages = (API_CAUSE, ETCD_QUORUM_CAUSE, etcd_member_cause(first), node_cause(first))
        yield from ctx.isolate(first, _check_sample(ctx), symptom_of=outages)


def _is_key_being_rotated(ctx: HealthContext, roll: Roll, state: ClusterEncryption) -> bool:
    """Return whether a key rotation is under way, and every server that answers still encrypts."""
    statuses = [status for status in state.statuses.values() if not isinstance(status, Unknown)]
    return (
        rolls.is_excusing(roll, RollKind.ENCRYPTION_KEY, ctx.limits, ctx.now)
        and bool(roll.list_nodes(NodeStatus.PENDING, NodeStatus.RESERVED))
        and not roll.list_nodes(NodeStatus.FAILED)
        and all(status.enabled and status.active for status in statuses)
    )


def _check_sample(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding if etcd stores a Secret as plaintext although encryption is enabled."""
    if ctx.query(SecretsAtRest).read_prefix(_SAMPLE).storage_format is StorageFormat.PLAIN:
        server = ctx.cluster.api_servers[0]
        yield Finding(
            f"encryption is enabled, but etcd stores {_SAMPLE} as plaintext",
            code="H29.plaintext",
            where="encryption",
            urgency=Urgency.AT_RISK,
            diagnose=(ctx.query(Installation).format_command(server, "secrets-encrypt status"),),
            fix=(Fix("Take a snapshot, and then rotate the keys, which encrypts all data again."),),
            cause="encryption",
        )
