"""The CLEANUP STOP that follows when etcd stores a credential as plaintext (F2.enc-ii, G.4).

Once plaintext has been observed, the gate does not pass, whatever etcd stores later. The stop is
released when the Secret is confirmed to be gone, the credential's revocation is attested, and
encryption has been checked again (runbook G, encryption gate).
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, Final

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Findings,
    Fix,
    combine_findings,
    format_findings,
)
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.query import DryRunClient
from rke2_acceptance.cluster.queries.requests import Client, HostCommand, Result
from rke2_acceptance.cluster.queries.results import parse_stdout, require_executed, require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.components.argocd.cli import get_argocd_namespace
from rke2_acceptance.components.secrets.at_rest import (
    SecretRef,
    SecretVersion,
    StoredSecret,
    check_secret_encrypted,
    format_stored_prefix,
    get_ceph_secret_ref,
)
from rke2_acceptance.components.secrets.encryption import (
    ClusterEncryption,
    check_encryption_enabled,
)
from rke2_acceptance.drills.locks import DrillLocks
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

CLEANUP_STOP_STEP: Final = "CLEANUP STOP"
"""The step name of CLEANUP STOP records in the apply log."""
STOP_FILE_PREFIX: Final = "cleanup-stop-"
"""The prefix of the stop files on the bastion. The gate's id follows it."""
_MAX_STOP_FILE_BYTES: Final = 16_384
_MAX_FIELD_LENGTH: Final = 300


@dataclass(frozen=True, slots=True)
class Credential:
    """A credential that is stored in a Secret, and the runbook's steps for when it is exposed.

    Attributes:
        gate: The id of the gate that checks it.
        deletion_impact: What stops working when the Secret is deleted.
        local_cleanup: How the operator removes local copies of the credential.
        stop_instruction: What the operator must not do.
        revoke_instruction: How to revoke the credential.
        example_attestation: An example text for attesting the revocation.
    """

    gate: str
    secret: SecretRef
    deletion_impact: str
    local_cleanup: str
    stop_instruction: str
    revoke_instruction: str
    example_attestation: str

    @property
    def delete_command(self) -> str:
        """Return the command that deletes the Secret, in backticks."""
        return f"`kubectl -n {self.secret.namespace} delete secret {self.secret.name}`"

    def format_not_deleted(self, reason: object) -> str:
        """Return a message that says why the Secret was not deleted and how to delete it."""
        return f"it is NOT deleted: {reason}; {self.delete_command}"

    @property
    def authorize_command(self) -> str:
        """Return the command that authorizes the suite to delete the Secret."""
        return f"{COMMAND.gates} --gate={self.gate} --authorize=NAME --scope={self.gate}"

    @property
    def attest_command(self) -> str:
        """Return the command that attests the credential's revocation."""
        attest_option = f'--attest="{self.gate}={self.example_attestation}"'
        return f"{COMMAND.gates} --gate={self.gate} {attest_option} --operator=NAME"

    @property
    def no_undo_warning(self) -> str:
        """Return the warning that is logged before the Secret is deleted."""
        return (
            f"a deleted Secret cannot be restored, and {self.deletion_impact}; it "
            f"is recreated from "
            "its source once this gate has released the stop"
        )


def get_repository_credential(cluster: Cluster) -> Credential:
    """Return the credential with which Argo CD reads the repository."""
    name = cluster.names.get("argocd_repository_secret", "repo-infra-https")
    return Credential(
        gate="G.4",
        secret=SecretRef(get_argocd_namespace(cluster), name),
        deletion_impact="the repository's registration is removed with it",
        local_cleanup="`unset ARGOCD_REPO_TOKEN` in the shell that created it",
        stop_instruction="STOP, no root Application",
        revoke_instruction="revoke or rotate the token on GitHub",
        example_attestation="token revoked on GitHub, by whom and when",
    )


def get_ceph_credential(cluster: Cluster) -> Credential:
    """Return the credential with which the CSI driver accesses Ceph."""
    return Credential(
        gate="F2.enc-ii",
        secret=get_ceph_secret_ref(cluster),
        deletion_impact="no volume is created, attached or mounted until it is recreated",
        local_cleanup="remove the keyring from wherever the Secret was created",
        stop_instruction="STOP, do not run the csi playbook",
        revoke_instruction=(
            "rotate the Ceph user's key (`ceph auth rotate`, or delete and recreate the user)"
        ),
        example_attestation="key rotated, by whom and when",
    )


def list_checked_credentials(cluster: Cluster) -> tuple[Credential, ...]:
    """Return all credentials whose encryption a gate checks."""
    return get_ceph_credential(cluster), get_repository_credential(cluster)


def get_argocd_admin_secret_ref(cluster: Cluster) -> SecretRef:
    """Return a reference to the Secret with Argo CD's initial admin password. It may not exist."""
    return SecretRef(get_argocd_namespace(cluster), "argocd-initial-admin-secret")


class CleanupStopEvent(StrEnum):
    """The `state` of a CLEANUP STOP record in the apply log."""

    SET = "set"
    REVOKED = "revocation stated"
    RELEASED = "released"


@dataclass(frozen=True, slots=True)
class CleanupStop:
    """An active stop: its reason, the Secret's UID if known, and any attested revocation."""

    reason: str
    uid: str
    revocation: str = ""


def find_active_cleanup_stop(events: Iterable[Mapping[str, Any]]) -> CleanupStop | None:
    """Replay one gate's events, oldest first, and return the active stop or None."""
    stop: CleanupStop | None = None
    for event in events:
        match event.get("state"):
            case CleanupStopEvent.SET:
                stop = CleanupStop(str(event.get("why", "")), str(event.get("uid") or ""))
            case CleanupStopEvent.REVOKED if stop:
                stop = replace(stop, revocation=str(event.get("why", "")))
            case CleanupStopEvent.RELEASED:
                stop = None
    return stop


class _StopFileContent(JsonModel, frozen=True):
    state: str
    uid: Any = ""
    why: Any = ""


@dataclass(frozen=True, slots=True)
class SharedStopFile:
    """A file on the bastion that shares a gate's last stop event with other apply logs."""

    cluster: Cluster
    client: Client
    gate: str

    @property
    def path(self) -> str:
        """Return the file's path on the bastion."""
        return (
            f"{DrillLocks(self.cluster, self.client, {}).directory}/{STOP_FILE_PREFIX}{self.gate}"
        )

    @property
    def write_command(self) -> str:
        """Return the command that writes the file atomically from standard input."""
        path, directory = self.path, self.path.rpartition("/")[0]
        temporary_path = f"{path}.new"
        return (
            f"umask 077; mkdir -p {directory} && cat > {temporary_path} && mv -f "
            f"{temporary_path} {path}"
        )

    def read(self) -> Mapping[str, str] | None:
        """Return the state, UID and reason of the last event, or None if there is no file."""
        output = require_executed(
            self._run_on_bastion(f"head -c {_MAX_STOP_FILE_BYTES} {self.path}")
        )
        absent = output.rc == 1 and "No such file or directory" in output.stderr_text
        if absent or isinstance(self.client, DryRunClient):
            return None
        try:
            content = parse_stdout(require_success(output), as_json(_StopFileContent), quote=False)
        except InconclusiveError as error:
            message = format_findings([str(error)], "whether a CLEANUP STOP is active is unknown")
            raise InconclusiveError(message) from None
        # Anybody may have written the file, so each value is reduced to one printable line.
        parts = {"state": content.state, "uid": content.uid, "why": content.why}
        return {key: sanitize(str(value or ""), _MAX_FIELD_LENGTH) for key, value in parts.items()}

    def write(self, event: Mapping[str, Any]) -> None:
        """Write the event to the file, or raise `InconclusiveError` if that is not confirmed."""
        require_success(
            self._run_on_bastion(self.write_command, json.dumps(event, sort_keys=True).encode())
        )

    def _run_on_bastion(self, command: str, stdin: bytes | None = None) -> Result:
        """Run a command on the bastion, bypassing the cache, and return its result."""
        timeout = self.cluster.limits.command
        request = HostCommand(self.cluster.admin_host, command, timeout, stdin=stdin)
        return self.client.refresh([request])[request]


def build_cleanup_stop_finding(
    credential: Credential, stored: StoredSecret, deletion_message: str
) -> Finding:
    """Build the CLEANUP STOP finding, with the runbook's steps as its hint.

    `deletion_message` is empty if no deletion was authorized.
    """
    first_step = deletion_message or "\n".join(_format_deletion_instructions(credential))
    steps = (
        f"1. {first_step}",
        f"2. {credential.local_cleanup}",
        f"3. {credential.stop_instruction}",
        f"4. {credential.revoke_instruction}: it is exposed",
        "5. find out why encryption does not reach etcd",
        "Create no new Secret before this gate releases the stop. Attest step 4 with",
        credential.attest_command,
    )
    return Finding(
        f"CLEANUP STOP: etcd stores Secret {credential.secret} as PLAINTEXT",
        details=[f"{format_stored_prefix(stored)}, in every snapshot too"],
        hint=Fix("\n".join(steps)),
        code=FindingCode.ATTESTATION_REJECTED,
    )


def _format_deletion_instructions(credential: Credential) -> tuple[str, ...]:
    """Return the lines that explain how to delete a credential and what that affects."""
    return (
        f"delete it: {credential.delete_command}",
        f"or: `{credential.authorize_command}`",
        f"it cannot be undone: {credential.deletion_impact}",
    )


def check_admin_password_encrypted(stored: StoredSecret) -> Findings:
    """Return findings if Argo CD's initial admin password is stored as plaintext."""
    if stored.after is None and not stored.is_plaintext:
        return ()
    hint = Fix(
        "change the administrator's password (`argocd account update-password`), then\n"
        f"`kubectl -n {stored.secret.namespace} delete secret {stored.secret.name}`"
    )
    exposed = Finding("Argo CD's initial administrator login counts as exposed", hint=hint)
    return (*findings, exposed) if (findings := check_secret_encrypted(stored)) else ()


def describe_remaining_secret(
    credential: Credential, version: SecretVersion | None, deletion_message: str
) -> str:
    """Return a finding if a Secret with the exposed one's name exists, or else ""."""
    if version is None:
        return ""
    hint = deletion_message or "; ".join(_format_deletion_instructions(credential))
    return Finding(f"Secret {credential.secret} exists (UID {version.uid})", hint=Fix(hint))


def check_cleanup_stop_releasable(
    credential: Credential,
    stop: CleanupStop,
    remaining_secret: str,
    status: ClusterEncryption,
    cluster: Cluster,
) -> Findings:
    """Return a finding unless the Secret is gone, it is revoked, and check (i) passes now.

    The finding names every unmet condition. If only the attestation of the revocation is missing,
    the result is inconclusive and not a failure.
    """
    findings = [remaining_secret] if remaining_secret else []
    unknown: list[str] = []
    try:
        findings += check_encryption_enabled(status, cluster)
    except InconclusiveError as error:
        unknown.append(str(error))
    if not stop.revocation:
        hint = f"{credential.revoke_instruction}, then `{credential.attest_command}`"
        unknown.append(
            Finding(
                "manual sign-off required: has the credential been revoked?",
                hint=Fix(hint),
                code=FindingCode.ATTESTATION_REJECTED,
            )
        )
    message = format_findings(
        [*findings, *unknown],
        f"CLEANUP STOP is active since {stop.reason}. It cannot be released yet",
    )
    return combine_findings([message] if findings else [], [message] if unknown else [])
