"""A credential as etcd keeps it, and the way out of a CLEANUP STOP (gates F2.enc-ii, G.4)."""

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
from rke2_acceptance.queries.findings import Finding, Findings

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from contextlib import AbstractContextManager

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.attestations import Attestation
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Client


@dataclass
class CredentialCleanup:
    """What a gate does about a credential that is exposed.

    Attributes:
        get_events: what the log holds of the gate's CLEANUP STOPs, oldest first.
        log: records one event; False if it cannot be recorded.
        authorized_context: what a deletion is made with; None if nobody has authorized it.
        get_statement: what a named human states of the gate in this run.
        record: puts a fact into the gate's line.
        block_gate: ends the gate as BLOCKED.
        notify: tells the operator something at the end of the run.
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
        """Etcd keeps it encrypted, and no CLEANUP STOP stands; right after a release, undecided."""
        stop = self._load_active_stop(credential)
        return (
            self._try_release_stop(credential, stop)
            if stop
            else self._check_and_stop_if_exposed(credential)
        )

    def check_password_encrypted(self, secret: SecretRef) -> Findings:
        """Etcd keeps a first password encrypted, or there is none any more."""
        seen = self._read_stored_secret(secret)
        self.record("initial admin", summarize_stored_secret(seen) if seen.before else "gone")
        return check_admin_password_encrypted(seen)

    def _read_stored_secret(self, secret: SecretRef) -> StoredSecret:
        return SecretsAtRest(self.cluster, self.client).stored_secret.refresh(secret)

    def _check_and_stop_if_exposed(self, credential: Credential) -> Findings:
        seen = self._read_stored_secret(credential.secret)
        self.record("stored", summarize_stored_secret(seen))
        if not seen.is_plaintext:
            return check_secret_encrypted(seen)
        self._set_stop(credential, seen)
        return (
            build_cleanup_stop_finding(
                credential, seen, self._delete_if_authorized(credential, seen)
            ),
        )

    def _try_release_stop(self, credential: Credential, stop: CleanupStop) -> Findings:
        self.record("cleanup stop", stop.reason)
        first = stop
        there = SecretsAtRest(self.cluster, self.client).version.refresh(credential.secret)
        deletion = ""
        if there is not None:
            seen = self._read_stored_secret(credential.secret)
            self.record("stored", summarize_stored_secret(seen))
            if seen.is_plaintext and seen.uid != stop.uid:
                # Another one, exposed like the first: whatever was revoked was not this.
                self._set_stop(credential, seen)
                stop = find_active_cleanup_stop(self.get_events()) or stop
            if seen.is_plaintext or seen.uid == stop.uid:
                deletion = self._delete_if_authorized(credential, seen)
            else:
                deletion = (
                    "it is not the exposed one: it was made anew while the stop stands, and the "
                    f"suite does not delete it; {credential.delete_command}"
                )
            there = SecretsAtRest(self.cluster, self.client).version.refresh(credential.secret)
        if stop is first:
            # What is stated in this run was said before another one was seen.
            stop = self._record_revocation(stop)
        status = Encryption(self.cluster, self.client).cluster_status.refresh()
        if deletion and there is None:
            self.notify(f"{credential.gate}, Secret {credential.secret}, {deletion}")
        remains = describe_remaining_secret(credential, there, deletion)
        if findings := check_cleanup_stop_releasable(
            credential, stop, remains, status, self.cluster
        ):
            return findings
        self._release_stop(credential, stop)
        look = f"make Secret {credential.secret} anew with another credential, and check it at once"
        why = Finding("CLEANUP STOP is released", details=[stop.revocation], hint=look)
        # Also where another finding decides the verdict.
        for line in format_notes(f"{credential.gate}: {why.observed}", stop.revocation, hint=look):
            self.notify(line)
        raise InconclusiveError(why)

    def _load_active_stop(self, credential: Credential) -> CleanupStop | None:
        """The stop that stands, by the log or by the bastion."""
        own = find_active_cleanup_stop(self.get_events())
        try:
            told = SharedStopFile(self.cluster, self.client, credential.gate).read()
        except InconclusiveError as undecided:
            self.block_gate(str(undecided))
            raise
        if told is None:
            if own:
                self._write_shared_event(credential, CleanupStopEvent.SET, own.reason, own.uid)
            return own
        uid, why = told["uid"], told["why"]
        if told["state"] == CleanupStopEvent.RELEASED:
            if own and uid and uid == own.uid:
                self.log(CleanupStopEvent.RELEASED, why=f"by another log: {why}", uid=uid)
                return None
            return own
        if own is None or uid != own.uid:
            self.log(CleanupStopEvent.SET, why=f"{why} (set by another log)", uid=uid)
            own = find_active_cleanup_stop(self.get_events())
        return own

    def _set_stop(self, credential: Credential, stored: StoredSecret) -> None:
        """Before anything else is done about it, so that whatever ends this run leaves it set."""
        at = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
        uid = stored.uid
        which = f" (UID {uid})" if uid else ""
        why = f"{at}, when etcd kept Secret {credential.secret} as plaintext{which}"
        recorded = self.log(CleanupStopEvent.SET, why=why, uid=uid)
        self._write_shared_event(credential, CleanupStopEvent.SET, why, uid)
        if not recorded:
            self.notify("the CLEANUP STOP is not in the apply log, which cannot be written")

    def _write_shared_event(
        self, credential: Credential, event: CleanupStopEvent, reason: str, uid: str
    ) -> None:
        """What cannot be kept on the bastion is told: the log has it, others do not know it."""
        shared = SharedStopFile(self.cluster, self.client, credential.gate)
        try:
            shared.write({"state": event, "why": reason, "uid": uid, "run": self.run})
        except InconclusiveError as undecided:
            headline = f"{credential.gate}: the CLEANUP STOP is not kept on the bastion"
            for line in format_notes(
                headline, undecided, hint="tell the other operators of the stop"
            ):
                self.notify(line)

    def _record_revocation(self, stop: CleanupStop) -> CleanupStop:
        """The stop with what is stated now; that is kept, whatever else is still missing."""
        if (said := self.get_statement()) is None:
            return stop
        self.log(
            CleanupStopEvent.REVOKED, why=f"{said.name} at {said.at}: {said.text}", uid=stop.uid
        )
        self.record("revocation", said.to_log_fields())
        return find_active_cleanup_stop(self.get_events()) or stop

    def _release_stop(self, credential: Credential, stop: CleanupStop) -> None:
        """End it, first for the others: what is cut in between stands here still."""
        event = {
            "state": CleanupStopEvent.RELEASED,
            "why": stop.revocation,
            "uid": stop.uid,
            "run": self.run,
        }
        SharedStopFile(self.cluster, self.client, credential.gate).write(event)
        if not self.log(CleanupStopEvent.RELEASED, why=stop.revocation, uid=stop.uid):
            seen = "CLEANUP STOP is not released: the apply log is broken"
            raise InconclusiveError(Finding(seen, hint="is its disk full? df -h"))

    def _delete_if_authorized(self, credential: Credential, stored: StoredSecret) -> str:
        """Delete what was looked at, if that is authorized; what became of it."""
        try:
            with self.authorized_context() as context:
                if context is None:
                    return ""
                if stored.before is None or not stored.uid:
                    other = "in another state than the one that was read in etcd, or not at all"
                    return credential.format_not_deleted(f"the API has it {other}")
                told = delete_exposed_secret(context, credential, stored.before)
                self.record("deletion", told)
                return told
        except InconclusiveError as reason:
            return credential.format_not_deleted(reason)
