"""Checks that a credential is encrypted, and cleans up after one that is not (F2.enc-ii, G.4).

With an operator's authorization, a Secret that was stored as plaintext is deleted. The request is
sent once and applies only to that version of the Secret. It cannot be undone, so a warning is
logged first. The outcome is confirmed by querying the API, not taken from the response.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from http import HTTPStatus
from typing import Any

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Fix, Hint
from rke2_acceptance.cluster.queries.milestones import SETTLED
from rke2_acceptance.cluster.queries.query import NotQueried
from rke2_acceptance.cluster.queries.requests import (
    KUBERNETES,
    HttpResponse,
    KubeChange,
    Result,
    format_kube_request,
)
from rke2_acceptance.cluster.queries.results import Unknown, value_or_unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.secrets.at_rest import (
    SecretRef,
    SecretsAtRest,
    SecretVersion,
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
from rke2_acceptance.drills.context import NO_UNDO, DrillContext
from rke2_acceptance.drills.dry_run import DryRunContext
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.notes import format_notes
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.drills.sandbox.manifests import describe_change_failure
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.common.findings.attestations import Attestation
lazy from rke2_acceptance.drills.plan import PlanningClient

_DELETE_STEP = "delete an exposed Secret"
_ACCEPTED_HTTP_STATUSES = frozenset({200, 202})


def _delete_exposed_secret(
    context: DrillContext, credential: Credential, version: SecretVersion
) -> str:
    """Delete this version of the Secret and return a message that describes the outcome.

    Errors are returned in the message and not raised, so that they cannot hide the exposure itself.
    """
    secret, timeout = credential.secret, context.cluster.limits.kubectl
    path = f"/api/v1/namespaces/{secret.namespace}/secrets/{secret.name}"
    preconditions = {"uid": version.uid, "resourceVersion": version.version}
    options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": preconditions}
    # The response may contain the whole Secret if a finalizer delays the deletion.
    request = KubeChange("DELETE", path, timeout, json.dumps(options), secret=True)
    log = partial(context.log, host=KUBERNETES)
    log_fields = {
        "command": format_kube_request(request),
        "uid": version.uid,
        "version": version.version,
    }
    try:
        context.lock()
        log(NO_UNDO, state="done", why=credential.no_undo_warning)
        context.require_change_allowed()
    except (DrillRefusedError, InconclusiveError) as error:
        return credential.format_not_deleted(error)
    if not log(_DELETE_STEP, state="sending", **log_fields):
        return credential.format_not_deleted("the apply log cannot be written")
    state, message = _determine_deletion_outcome(
        context, credential, context.client.refresh([request])[request], version.uid
    )
    log(_DELETE_STEP, state=state, why=message, **log_fields)
    if state != "unknown":
        log(SETTLED, state="done")
    return message


def _determine_deletion_outcome(
    context: DrillContext, credential: Credential, result: Result, uid: str
) -> tuple[str, str]:
    """Query the Secret, whatever the response was, and return a log state and a message."""
    delete_command, version = (
        credential.delete_command,
        SecretsAtRest(context.cluster, context.client).version,
    )
    status = result.status if isinstance(result, HttpResponse) else None
    response = (
        f"HTTP {status}" if status in _ACCEPTED_HTTP_STATUSES else describe_change_failure(result)
    )
    current = value_or_unknown(
        lambda: context.retry_once(lambda: version.refresh(credential.secret))
    )
    if isinstance(current, Unknown):
        return "unknown", (
            f"its deletion was sent once ({response}), and whether it is gone is not known: "
            f"{current.reason}; check with {delete_command.replace('delete', 'get')}"
        )
    if current is None:
        name = context.authorization.name
        return "done", f"it is deleted, as {name} authorized, and gone (UID {uid})"
    if current.uid != uid:
        return "done", (
            f"it is deleted, and a new one with its name was created since (UID {current.uid}): "
            f"find out who created it, and delete that too: {delete_command}"
        )
    if status is None:
        return "unknown", (
            f"its deletion was sent once without a response ({response}), and it still exists; it "
            f"is not retried automatically; check again shortly, then {delete_command}"
        )
    if status == HTTPStatus.CONFLICT:
        return "failed", f"it is NOT deleted, it was modified in the meantime ({response})"
    still_exists = "the API accepted the request, but it still exists; check for a finalizer"
    return "failed", credential.format_not_deleted(
        still_exists if status in _ACCEPTED_HTTP_STATUSES else response
    )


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
                headline, error, hint=Hint("tell the other operators about the stop")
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
                message = _delete_exposed_secret(context, credential, stored.before)
                self.record("deletion", message)
                return message
        except InconclusiveError as error:
            return credential.format_not_deleted(error)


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
            _delete_exposed_secret(self._context, credential, version)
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
