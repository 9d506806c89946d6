"""CLEANUP STOP: a credential that could be read in etcd, and how that ends (F2.enc-ii, G.4).

Once it was seen, the gate stays red, whatever is there later: until the Secret is seen gone, the
credential's revocation is stated, and encryption is measured again (runbook G, encryption gate).
"""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.argocd.messages import get_argocd_namespace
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
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings, format_findings
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.query import DryRunClient
from rke2_acceptance.queries.requests import Client, HostCommand, Result
from rke2_acceptance.queries.results import parse_stdout, require_executed, require_success

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rke2_acceptance.inventory.cluster import Cluster

CLEANUP_STOP_STEP: Final = "CLEANUP STOP"
"""The step of its lines in the log."""
STOP_FILE_PREFIX: Final = "cleanup-stop-"
"""How the names of its files on the bastion begin; the gate's id follows."""
_MAX_STOP_FILE_BYTES: Final = 16_384
_MAX_FIELD_LENGTH: Final = 300


@dataclass(frozen=True, slots=True)
class Credential:
    """A credential that is kept as a Secret, and what the runbook orders when it was exposed.

    Attributes:
        gate: id of the gate that looks at it.
        deletion_impact: what goes with the Secret.
        local_cleanup: what else on the operator's side still has it.
        stop_instruction: what must not be done.
        revoke_instruction: how it is made worthless.
        example_attestation: what a statement of that says.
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
        """The command that deletes the Secret."""
        return f"`kubectl -n {self.secret.namespace} delete secret {self.secret.name}`"

    def format_not_deleted(self, reason: object) -> str:
        """What is said where the suite has not deleted it."""
        return f"it is NOT deleted: {reason}; {self.delete_command}"

    @property
    def authorize_command(self) -> str:
        """How a named human lets the suite delete it."""
        return f"{COMMAND.gates} --gate={self.gate} --authorize=NAME --scope={self.gate}"

    @property
    def attest_command(self) -> str:
        """How a named human states that it is worthless."""
        stated = f'--attest="{self.gate}={self.example_attestation}"'
        return f"{COMMAND.gates} --gate={self.gate} {stated} --operator=NAME"

    @property
    def no_undo_warning(self) -> str:
        """What is said before it is deleted."""
        return (
            f"a Secret that is deleted does not come back, and {self.deletion_impact}; it "
            f"is made anew from "
            "its source once this gate has released the stop"
        )


def get_repository_credential(cluster: Cluster) -> Credential:
    """The credential with which Argo CD reads the repository."""
    name = cluster.names.get("argocd_repository_secret", "repo-infra-https")
    return Credential(
        gate="G.4",
        secret=SecretRef(get_argocd_namespace(cluster), name),
        deletion_impact="the repository's registration goes with it",
        local_cleanup="`unset ARGOCD_REPO_TOKEN` in the shell that made it",
        stop_instruction="STOP, no root Application",
        revoke_instruction="revoke or rotate the token on GitHub",
        example_attestation="token revoked on GitHub, by whom and when",
    )


def get_ceph_credential(cluster: Cluster) -> Credential:
    """The key with which the CSI driver reaches Ceph."""
    return Credential(
        gate="F2.enc-ii",
        secret=get_ceph_secret_ref(cluster),
        deletion_impact="no volume is made, attached or mounted until it is made anew",
        local_cleanup="remove the keyring from wherever the Secret was made",
        stop_instruction="STOP, do not run the csi playbook",
        revoke_instruction=(
            "rotate the Ceph user's key (`ceph auth rotate`, or delete and make the user)"
        ),
        example_attestation="key rotated, by whom and when",
    )


def list_checked_credentials(cluster: Cluster) -> tuple[Credential, ...]:
    """All that a gate looks at."""
    return get_ceph_credential(cluster), get_repository_credential(cluster)


def get_argocd_admin_secret_ref(cluster: Cluster) -> SecretRef:
    """The Secret with the first password of Argo CD's administrator; it may be gone."""
    return SecretRef(get_argocd_namespace(cluster), "argocd-initial-admin-secret")


class CleanupStopEvent(StrEnum):
    """What a line of the log says of a CLEANUP STOP."""

    SET = "set"
    REVOKED = "revocation stated"
    RELEASED = "released"


@dataclass(frozen=True, slots=True)
class CleanupStop:
    """One that stands: what was seen when, of which UID if any, and who stated it `revocation`."""

    reason: str
    uid: str
    revocation: str = ""


def find_active_cleanup_stop(events: Iterable[Mapping[str, Any]]) -> CleanupStop | None:
    """The stop that stands after these events of one gate, oldest first; None if none does."""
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
    """A gate's last event in a file on the bastion, for operators with logs of their own."""

    cluster: Cluster
    client: Client
    gate: str

    @property
    def path(self) -> str:
        """Where it is on the bastion."""
        return (
            f"{DrillLocks(self.cluster, self.client, {}).directory}/{STOP_FILE_PREFIX}{self.gate}"
        )

    @property
    def write_command(self) -> str:
        """The command that writes it, whole or not at all."""
        path, folder = self.path, self.path.rpartition("/")[0]
        new = f"{path}.new"
        return f"umask 077; mkdir -p {folder} && cat > {new} && mv -f {new} {path}"

    def read(self) -> Mapping[str, str] | None:
        """State, UID and reason of the last event; None if there was none."""
        output = require_executed(
            self._run_on_bastion(f"head -c {_MAX_STOP_FILE_BYTES} {self.path}")
        )
        absent = output.rc == 1 and "No such file or directory" in output.stderr_text
        if absent or isinstance(self.client, DryRunClient):
            return None
        try:
            kept = parse_stdout(require_success(output), as_json(_StopFileContent), quote=False)
        except InconclusiveError as why:
            unknown = format_findings([str(why)], "whether a CLEANUP STOP stands is unknown")
            raise InconclusiveError(unknown) from None
        # Whoever wrote it, it is one harmless line wherever it is shown.
        parts = {"state": kept.state, "uid": kept.uid, "why": kept.why}
        return {key: sanitize(str(value or ""), _MAX_FIELD_LENGTH) for key, value in parts.items()}

    def write(self, event: Mapping[str, Any]) -> None:
        """Let it hold this event; `InconclusiveError` if it may not."""
        require_success(
            self._run_on_bastion(self.write_command, json.dumps(event, sort_keys=True).encode())
        )

    def _run_on_bastion(self, command: str, stdin: bytes | None = None) -> Result:
        limit = self.cluster.limits.command
        request = HostCommand(self.cluster.bastion.name, command, limit, stdin=stdin)
        return self.client.refresh([request])[request]


def build_cleanup_stop_finding(
    credential: Credential, stored: StoredSecret, deletion_message: str
) -> str:
    """What was found, and what the runbook orders; `deletion_message` is empty if none was authorized."""
    first = deletion_message or "\n".join(_format_deletion_instructions(credential))
    steps = (
        f"1. {first}",
        f"2. {credential.local_cleanup}",
        f"3. {credential.stop_instruction}",
        f"4. {credential.revoke_instruction}: it is exposed",
        "5. find out why encryption does not reach etcd",
        "Make no new Secret before this gate releases the stop. Step 4 is stated by",
        credential.attest_command,
    )
    return Finding(
        f"CLEANUP STOP: etcd keeps Secret {credential.secret} as PLAINTEXT",
        details=[f"{format_stored_prefix(stored)}, in every snapshot too"],
        hint="\n".join(steps),
    )


def _format_deletion_instructions(credential: Credential) -> tuple[str, ...]:
    return (
        f"delete it: {credential.delete_command}",
        f"or: `{credential.authorize_command}`",
        f"it cannot be undone: {credential.deletion_impact}",
    )


def check_admin_password_encrypted(stored: StoredSecret) -> Findings:
    """Etcd keeps the administrator's first password encrypted, if that Secret is still there."""
    if stored.after is None and not stored.is_plaintext:
        return ()
    look = (
        "change the administrator's password (`argocd account update-password`), then\n"
        f"`kubectl -n {stored.secret.namespace} delete secret {stored.secret.name}`"
    )
    exposed = Finding("Argo CD's first administrator login counts as exposed", hint=look)
    return (*found, exposed) if (found := check_secret_encrypted(stored)) else ()


def describe_remaining_secret(
    credential: Credential, version: SecretVersion | None, deletion_message: str
) -> str:
    """Why the exposed Secret, or another one in its place, is not gone; empty if there is none."""
    if version is None:
        return ""
    look = deletion_message or "; ".join(_format_deletion_instructions(credential))
    return Finding(f"Secret {credential.secret} is there (UID {version.uid})", hint=look)


def check_cleanup_stop_releasable(
    credential: Credential,
    stop: CleanupStop,
    remaining_secret: str,
    status: ClusterEncryption,
    cluster: Cluster,
) -> Findings:
    """All that ends it is so: nothing `remaining_secret`, it is revoked, and check (i) is green just now.

    Each that is not so is named; a revocation that nobody has stated is not known, not a no.
    """
    found = [remaining_secret] if remaining_secret else []
    unknown: list[str] = []
    try:
        found += check_encryption_enabled(status, cluster)
    except InconclusiveError as undecided:
        unknown.append(str(undecided))
    if not stop.revocation:
        look = f"{credential.revoke_instruction}, then `{credential.attest_command}`"
        unknown.append(Finding("the stop needs your word: is the credential worthless?", hint=look))
    why = format_findings(
        [*found, *unknown], f"CLEANUP STOP stands since {stop.reason}. It is not over"
    )
    return combine_findings([why] if found else [], [why] if unknown else [])
