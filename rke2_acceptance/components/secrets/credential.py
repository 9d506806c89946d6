"""Check that a credential is encrypted, and set or release its CLEANUP STOP (F2.enc-ii, G.4)."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from rke2_acceptance.components.secrets.at_rest import (
    SecretRef,
    SecretsAtRest,
    StoredSecret,
    check_secret_encrypted,
    summarize_stored_secret,
)
from rke2_acceptance.components.secrets.cleanup_stop import (
    CleanupStop,
    CleanupStopEvent,
    Credential,
    SharedStopFile,
    build_cleanup_stop_finding,
    check_admin_password_encrypted,
    check_cleanup_stop_releasable,
    describe_remaining_secret,
    find_active_cleanup_stop,
)
from rke2_acceptance.components.secrets.encryption import Encryption
from rke2_acceptance.components.secrets.exposed_secret import delete_exposed_secret
from rke2_acceptance.drills.notes import format_notes
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from contextlib import AbstractContextManager

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.attestations import Attestation
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Client


@dataclass
class CredentialCleanup:
    """The steps that a gate takes when a credential is exposed.

    Attributes:
        get_events: Returns the gate's CLEANUP STOP records from the apply log, oldest first.
        log: Records one event, and returns False if that fails.
        authorized_context: Provides the context for a deletion, or None if none is authorized.
        get_statement: Returns the attestation of the gate in this run, if any.
        record: Adds a fact to the gate's record.
        block_gate: Ends the gate as BLOCKED.
        notify: Shows the operator a message at the end of the run.
    """

    cluster: Cluster
    client: Client
    run: str
    get_events: Callable[[], Sequence[Mapping[str, Any]]]
    log: Callable[..., bool]
    authorized_context: Callable[[], AbstractContextManager[DrillContext | None]]
    get_statement: Callable[[], Attestation | None]
    record: Callable[[str, Any], object]
    block_gate: Callable[[str], Any]
    notify: Callable[[str], object]

    def check_credential_protected(self, credential: Credential) -> Findings:
        """Return findings if the credential is stored as plaintext or its CLEANUP STOP is active.

        The run that releases the stop is inconclusive, because the Secret must be recreated first.
        """
        stop = self._load_active_stop(credential)
        return (
            self._try_release_stop(credential, stop)
            if stop
            else self._check_and_stop_if_exposed(credential)
        )

    def check_password_encrypted(self, secret: SecretRef) -> Findings:
        """Return findings if the initial admin password is stored as plaintext."""
        stored = self._read_stored_secret(secret)
        self.record("initial admin", summarize_stored_secret(stored) if stored.before else "gone")
        return check_admin_password_encrypted(stored)

    def _read_stored_secret(self, secret: SecretRef) -> StoredSecret:
        """Read how a Secret is stored in etcd, bypassing the cache."""
        return SecretsAtRest(self.cluster, self.client).stored_secret.refresh(secret)

    def _check_and_stop_if_exposed(self, credential: Credential) -> Findings:
        """Check the Secret.

        If it is plaintext, set the stop and delete it if that is authorized.
        """
        stored = self._read_stored_secret(credential.secret)
        self.record("stored", summarize_stored_secret(stored))
        if not stored.is_plaintext:
            return check_secret_encrypted(stored)
        self._set_stop(credential, stored)
        return (
            build_cleanup_stop_finding(
                credential, stored, self._delete_if_authorized(credential, stored)
            ),
        )

    def _try_release_stop(self, credential: Credential, stop: CleanupStop) -> Findings:
        """Return findings if the stop must stay, or release it and raise `InconclusiveError`."""
        self.record("cleanup stop", stop.reason)
        original_stop = stop
        version = SecretsAtRest(self.cluster, self.client).version.refresh(credential.secret)
        deletion = ""
        if version is not None:
            stored = self._read_stored_secret(credential.secret)
            self.record("stored", summarize_stored_secret(stored))
            if stored.is_plaintext and stored.uid != stop.uid:
                # A new Secret is exposed too, and an earlier revocation does not cover it.
                self._set_stop(credential, stored)
                stop = find_active_cleanup_stop(self.get_events()) or stop
            if stored.is_plaintext or stored.uid == stop.uid:
                deletion = self._delete_if_authorized(credential, stored)
            else:
                deletion = (
                    "it is not the exposed one: it was recreated while the stop was active, "
                    "and the "
                    f"suite does not delete it; {credential.delete_command}"
                )
            version = SecretsAtRest(self.cluster, self.client).version.refresh(credential.secret)
        if stop is original_stop:
            # This run's attestation counts only if no new exposure was found after it.
            stop = self._record_revocation(stop)
        status = Encryption(self.cluster, self.client).cluster_status.refresh()
        if deletion and version is None:
            self.notify(f"{credential.gate}, Secret {credential.secret}, {deletion}")
        remaining_secret = describe_remaining_secret(credential, version, deletion)
        if findings := check_cleanup_stop_releasable(
            credential, stop, remaining_secret, status, self.cluster
        ):
            return findings
        self._release_stop(credential, stop)
        hint = Fix(
            f"recreate Secret {credential.secret} with a new credential, and check it immediately"
        )
        finding = Finding("CLEANUP STOP is released", details=[stop.revocation], hint=hint)
        # The operator must see this even if another finding decides the verdict.
        for line in format_notes(
            f"{credential.gate}: {finding.observed}", stop.revocation, hint=hint
        ):
            self.notify(line)
        raise InconclusiveError(finding)

    def _load_active_stop(self, credential: Credential) -> CleanupStop | None:
        """Reconcile the apply log with the bastion's file, and return any active stop."""
        local_stop = find_active_cleanup_stop(self.get_events())
        try:
            shared_event = SharedStopFile(self.cluster, self.client, credential.gate).read()
        except InconclusiveError as error:
            self.block_gate(str(error))
            raise
        if shared_event is None:
            if local_stop:
                self._write_shared_event(
                    credential, CleanupStopEvent.SET, local_stop.reason, local_stop.uid
                )
            return local_stop
        uid, reason = shared_event["uid"], shared_event["why"]
        if shared_event["state"] == CleanupStopEvent.RELEASED:
            if local_stop and uid and uid == local_stop.uid:
                self.log(CleanupStopEvent.RELEASED, why=f"by another log: {reason}", uid=uid)
                return None
            return local_stop
        if local_stop is None or uid != local_stop.uid:
            self.log(CleanupStopEvent.SET, why=f"{reason} (set by another log)", uid=uid)
            local_stop = find_active_cleanup_stop(self.get_events())
        return local_stop

    def _set_stop(self, credential: Credential, stored: StoredSecret) -> None:
        """Record a new stop in the apply log and on the bastion.

        This comes before any other step, so that the stop is set even if the run is killed.
        """
        timestamp = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
        uid = stored.uid
        uid_suffix = f" (UID {uid})" if uid else ""
        reason = (
            f"{timestamp}, when etcd stored Secret {credential.secret} as plaintext{uid_suffix}"
        )
        recorded = self.log(CleanupStopEvent.SET, why=reason, uid=uid)
        self._write_shared_event(credential, CleanupStopEvent.SET, reason, uid)
        if not recorded:
            self.notify("the CLEANUP STOP is not in the apply log, which cannot be written")

    def _write_shared_event(
        self, credential: Credential, event: CleanupStopEvent, reason: str, uid: str
    ) -> None:
        """Write the event to the bastion for other operators, and warn if that fails."""
        shared = SharedStopFile(self.cluster, self.client, credential.gate)
        try:
            shared.write({"state": event, "why": reason, "uid": uid, "run": self.run})
        except InconclusiveError as error:
            headline = f"{credential.gate}: the CLEANUP STOP could not be saved on the bastion"
            for line in format_notes(
                headline, error, hint="tell the other operators about the stop"
            ):
                self.notify(line)

    def _record_revocation(self, stop: CleanupStop) -> CleanupStop:
        """Log this run's attestation of the revocation, if any, and return the updated stop.

        The attestation is kept even if the stop cannot be released yet.
        """
        if (attestation := self.get_statement()) is None:
            return stop
        self.log(
            CleanupStopEvent.REVOKED,
            why=f"{attestation.name} at {attestation.at}: {attestation.text}",
            uid=stop.uid,
        )
        self.record("revocation", attestation.to_log_fields())
        return find_active_cleanup_stop(self.get_events()) or stop

    def _release_stop(self, credential: Credential, stop: CleanupStop) -> None:
        """Release the stop on the bastion and then in the apply log.

        If the run is interrupted in between, this log still shows the stop as active.
        """
        event = {
            "state": CleanupStopEvent.RELEASED,
            "why": stop.revocation,
            "uid": stop.uid,
            "run": self.run,
        }
        SharedStopFile(self.cluster, self.client, credential.gate).write(event)
        if not self.log(CleanupStopEvent.RELEASED, why=stop.revocation, uid=stop.uid):
            message = "CLEANUP STOP is not released: the apply log cannot be written"
            raise InconclusiveError(Finding(message, hint=Diagnose("is its disk full? df -h")))

    def _delete_if_authorized(self, credential: Credential, stored: StoredSecret) -> str:
        """Delete the Secret and describe the outcome, or return "" if not authorized."""
        try:
            with self.authorized_context() as context:
                if context is None:
                    return ""
                if stored.before is None or not stored.uid:
                    return credential.format_not_deleted(
                        "in the API it is missing, or differs from the version read in etcd"
                    )
                message = delete_exposed_secret(context, credential, stored.before)
                self.record("deletion", message)
                return message
        except InconclusiveError as error:
            return credential.format_not_deleted(error)
