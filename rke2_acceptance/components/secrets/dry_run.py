"""What is done about an exposed credential, on paper (`--plan`)."""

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
    """What a gate does about an exposed credential, on paper: all that it may come to."""

    def __init__(self, cluster: Cluster, client: PlanningClient, gate: str) -> None:
        self.dry_run_client, self._context = client, DryRunContext(cluster, client, gate)
        nobody = NotQueried()
        super().__init__(
            cluster,
            client,
            self._context.run,
            get_events=tuple,
            log=lambda *_, **__: True,
            authorized_context=nullcontext,
            get_statement=lambda: None,
            record=nobody,
            block_gate=nobody,
            notify=nobody,
        )

    def check_credential_protected(self, credential: Credential) -> Findings:
        """What it always asks, and then what it asks and changes if it finds plaintext."""
        found = super().check_credential_protected(credential)
        given = f"--authorize=NAME --scope={credential.gate} is given"
        with self.dry_run_client.only_if("its value is plaintext"):
            self._write_shared_event(credential, CleanupStopEvent.SET, "", "")
        with self.dry_run_client.only_if(f"its value is plaintext, and {given}"):
            seen = SecretVersion(
                make_placeholder("uid"), make_placeholder("version"), datetime.now(UTC)
            )
            delete_exposed_secret(self._context, credential, seen)
        with self.dry_run_client.only_if("a CLEANUP STOP stands"):
            self._read_stored_secret(credential.secret)
            Encryption(self.cluster, self.client).cluster_status.refresh()
        with self.dry_run_client.only_if("a CLEANUP STOP stands, and all that ends it is so"):
            self._write_shared_event(credential, CleanupStopEvent.RELEASED, "", "")
        return found

    def _write_shared_event(
        self, credential: Credential, event: CleanupStopEvent, reason: str, uid: str
    ) -> None:
        path = SharedStopFile(self.cluster, self.client, credential.gate).write_command
        self.dry_run_client.announce_change(
            f"keep on the bastion that CLEANUP STOP is {event}", path
        )
        super()._write_shared_event(credential, event, reason, uid)
