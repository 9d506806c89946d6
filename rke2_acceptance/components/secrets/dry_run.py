"""The dry run (`--plan`) of the cleanup after an exposed credential."""

from __future__ import annotations

from contextlib import nullcontext
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.components.secrets.at_rest import SecretVersion
from rke2_acceptance.components.secrets.cleanup_stop import (
    CleanupStopEvent,
    Credential,
    SharedStopFile,
)
from rke2_acceptance.components.secrets.credential import CredentialCleanup
from rke2_acceptance.components.secrets.encryption import Encryption
from rke2_acceptance.components.secrets.exposed_secret import delete_exposed_secret
from rke2_acceptance.drills.dry_run import DryRunContext
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.queries.not_queried import NotQueried

if TYPE_CHECKING:
    from rke2_acceptance.drills.plan import PlanningClient
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.findings import Findings


class DryRunCredentialCleanup(CredentialCleanup):
    """A `CredentialCleanup` that lists every step it might take, without taking any."""

    def __init__(self, cluster: Cluster, client: PlanningClient, gate: str) -> None:
        self.dry_run_client, self._context = client, DryRunContext(cluster, client, gate)
        not_queried = NotQueried()
        super().__init__(
            cluster,
            client,
            self._context.run,
            get_events=tuple,
            log=lambda *_, **__: True,
            authorized_context=nullcontext,
            get_statement=lambda: None,
            record=not_queried,
            block_gate=not_queried,
            notify=not_queried,
        )

    def check_credential_protected(self, credential: Credential) -> Findings:
        """Plan the usual queries, and then the queries and changes that plaintext would cause."""
        findings = super().check_credential_protected(credential)
        authorized = f"--authorize=NAME --scope={credential.gate} is given"
        with self.dry_run_client.only_if("its value is plaintext"):
            self._write_shared_event(credential, CleanupStopEvent.SET, "", "")
        with self.dry_run_client.only_if(f"its value is plaintext, and {authorized}"):
            version = SecretVersion(
                make_placeholder("uid"), make_placeholder("version"), datetime.now(UTC)
            )
            delete_exposed_secret(self._context, credential, version)
        with self.dry_run_client.only_if("a CLEANUP STOP is active"):
            self._read_stored_secret(credential.secret)
            Encryption(self.cluster, self.client).cluster_status.refresh()
        with self.dry_run_client.only_if("a CLEANUP STOP is active and can be released"):
            self._write_shared_event(credential, CleanupStopEvent.RELEASED, "", "")
        return findings

    def _write_shared_event(
        self, credential: Credential, event: CleanupStopEvent, reason: str, uid: str
    ) -> None:
        """Add the command that records a CLEANUP STOP event on the bastion to the plan."""
        command = SharedStopFile(self.cluster, self.client, credential.gate).write_command
        self.dry_run_client.announce_change(
            f"record on the bastion that CLEANUP STOP is {event}", command
        )
        super()._write_shared_event(credential, event, reason, uid)
