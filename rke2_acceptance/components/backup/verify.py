"""Runs all checks of one snapshot and one token. This needs neither a cluster nor etcd.

etcd has no checksums for values, so damage that a value had before the snapshot can go unnoticed.
Fields that these checks do not know are ignored.
"""

import traceback
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import BinaryIO, Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.components.backup.bootstrap import (
    check_authorities,
    hash_agent_password,
    open_bootstrap,
)
from rke2_acceptance.components.backup.contents import describe_contents
from rke2_acceptance.components.backup.encryption import check_secrets
from rke2_acceptance.components.backup.errors import SnapshotError, UnverifiableError
from rke2_acceptance.components.backup.image import open_image
from rke2_acceptance.components.backup.keyspace import Keyspace
lazy from rke2_acceptance.components.backup.bootstrap import BootstrapFile
lazy from rke2_acceptance.components.backup.contents import Contents
lazy from rke2_acceptance.components.backup.image import Download, FileDigest, Progress
lazy from rke2_acceptance.components.backup.saved_token import SavedToken


class Aspect(StrEnum):
    """What is verified about a snapshot. Each value is the code of its findings."""

    FILE = "backup.file"
    DATABASE = "backup.database"
    ALARMS = "backup.alarms"
    BOOTSTRAP = "backup.bootstrap"
    AUTHORITIES = "backup.cas"
    ENCRYPTION = "backup.encryption"


TITLES: Final = {
    Aspect.FILE: "The file is complete and matches its hash",
    Aspect.DATABASE: "The database is intact",
    Aspect.ALARMS: "No etcd alarm is set",
    Aspect.BOOTSTRAP: "The token opens the bootstrap data",
    Aspect.AUTHORITIES: "The CAs match their keys",
    Aspect.ENCRYPTION: "Every Secret decrypts",
}


@dataclass(slots=True)
class Verification:
    """The result of verifying a snapshot. It holds no key, token or value of a Secret.

    Attributes:
        results: The findings by aspect. An aspect is missing only if an earlier one did not pass.
        digest: The size and the digests, if the file matches its hash.
        contents: What the snapshot holds, if its database is intact.
        bootstrap_files: The digests of the bootstrap data by path below `server`, if it opened.
        agent_password: The SHA-256 of the password that the snapshot expects from agents.
    """

    results: dict[Aspect, list[Finding]] = field(default_factory=dict)
    digest: FileDigest | None = None
    contents: Contents | None = None
    bootstrap_files: dict[str, BootstrapFile] = field(default_factory=dict)
    agent_password: str = field(default="", repr=False)

    @property
    def findings(self) -> list[Finding]:
        """Return all findings, including warnings and what could not be checked."""
        return [finding for findings in self.results.values() for finding in findings]

    @contextmanager
    def collect(self, aspect: Aspect) -> Iterator[list[Finding]]:
        """Yield a list for the aspect's findings. An error ends the block, and becomes one too."""
        findings: list[Finding] = []
        try:
            yield findings
        except SnapshotError as error:
            findings.append(error.finding)
        except OSError as error:
            observed = f"the snapshot cannot be read: {error.strerror}"
            fix = "Check the file's path, its permissions and its disk."
            findings.append(UnverifiableError(observed, fix=fix).finding)
        except MemoryError as error:
            traceback.clear_frames(error.__traceback__)
            observed = "this workstation ran out of memory while it read the snapshot"
            fix = "Free some memory or raise the memory limit, and verify it again."
            findings.append(UnverifiableError(observed, fix=fix).finding)
        self.results[aspect] = [Finding(finding, code=aspect.value) for finding in findings]


def ignore_progress(_activity: str, _done: int, _total: int) -> None:
    """Show no progress."""


@without_traceback
def verify_snapshot(
    source: Path | BinaryIO | Download, token: SavedToken, progress: Progress = ignore_progress
) -> Verification:
    """Verify a snapshot or a ZIP archive with one. Every defect is a finding in the result."""
    verification = Verification()
    with ExitStack() as stack:
        with verification.collect(Aspect.FILE) as findings:
            stream = stack.enter_context(source.open("rb")) if isinstance(source, Path) else source
            image = open_image(stream, stack, progress)
            verification.digest = image.digest
            if isinstance(source, Path) and source.is_file():
                findings.extend(_check_suffix(source, image.digest))
        if verification.digest is None:
            return verification
        with verification.collect(Aspect.DATABASE) as findings:
            keyspace = Keyspace(image, progress)
            verification.contents = describe_contents(keyspace)
            findings.extend(_check_has_cluster(verification.contents))
        if verification.contents is not None:
            _verify_data(verification, keyspace, token, progress)
    return verification


def _verify_data(
    verification: Verification, keyspace: Keyspace, token: SavedToken, progress: Progress
) -> None:
    """Add the results of the aspects that need an intact database."""
    with verification.collect(Aspect.ALARMS) as findings:
        findings.extend(map(_describe_alarm, sorted(keyspace.alarms)))
    with verification.collect(Aspect.BOOTSTRAP):
        bootstrap = open_bootstrap(keyspace, token)
        verification.bootstrap_files = bootstrap.files
        verification.agent_password = hash_agent_password(bootstrap)
    if verification.results[Aspect.BOOTSTRAP]:
        return
    with verification.collect(Aspect.AUTHORITIES) as findings:
        findings.extend(check_authorities(bootstrap, token))
    with verification.collect(Aspect.ENCRYPTION) as findings:
        findings.extend(check_secrets(keyspace, bootstrap, progress))


def _check_suffix(path: Path, digest: FileDigest) -> Iterator[Finding]:
    """Yield a warning if the name is misleading. RKE2 recognizes an archive only by that."""
    if digest.archive_sha256 and path.suffix != ".zip":
        observed = "the file is a ZIP archive, but its name does not end in .zip"
        yield Finding(observed, hint=Fix("Unpack it before a restore."), level=Level.WARN)
    elif path.suffix == ".zip" and not digest.archive_sha256:
        observed = "the file's name ends in .zip, but it is not an archive"
        yield Finding(observed, hint=Fix("Rename it before a restore."), level=Level.WARN)


def _check_has_cluster(contents: Contents) -> Iterator[Finding]:
    """Yield a finding if a restore would give an empty cluster, or one that has no identity."""
    if not contents.objects:
        yield SnapshotError("the snapshot holds no Kubernetes objects").finding
    elif not contents.kube_system_uid:
        yield UnverifiableError("the snapshot has no readable namespace kube-system").finding


def _describe_alarm(name: str) -> Finding:
    """Return the finding about an alarm, which would survive a restore."""
    return Finding(
        f"the snapshot holds a {name} alarm, so the restored etcd would refuse all writes",
        hint=Fix("Use a snapshot from before the alarm, or clear the alarm and take a new one."),
    )
