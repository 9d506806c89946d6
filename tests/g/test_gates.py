"""Phase G, Argo CD (runbook, "Phase G")."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import known
from rke2_acceptance.asking.findings import all_of, require_none
from rke2_acceptance.asking.waiting import clears
from rke2_acceptance.session.marks import gate
from rke2_acceptance.subjects.argocd.application import (
    in_order,
    sync_told,
    synced_once,
    syncing,
    told,
)
from rke2_acceptance.subjects.argocd.argocd import CONTROLLER, SERVER, active, pods_told, seven_pods
from rke2_acceptance.subjects.argocd.cli import pinned_versions, versions_told
from rke2_acceptance.subjects.argocd.manifest import reviewed_manifest
from rke2_acceptance.subjects.argocd.repository import connected
from rke2_acceptance.subjects.preconditions.checkout import clean_main
from rke2_acceptance.subjects.secrets.at_rest import CLOCK, came_before
from rke2_acceptance.subjects.secrets.cleanup_stop import initial_admin, repository
from rke2_acceptance.subjects.secrets.encryption import protected, settled

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rke2_acceptance.asking.findings import Wait
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.inventory.statements import Statement
    from rke2_acceptance.subjects.argocd.argocd import ArgoCd
    from rke2_acceptance.subjects.argocd.cli import ArgoCdCli
    from rke2_acceptance.subjects.argocd.manifest import ArgoCdManifest
    from rke2_acceptance.subjects.argocd.repository import ArgoCdRepository
    from rke2_acceptance.subjects.preconditions.checkouts import Checkouts
    from rke2_acceptance.subjects.secrets.at_rest import AtRest
    from rke2_acceptance.subjects.secrets.credential import Cleanup
    from rke2_acceptance.subjects.secrets.encryption import Encryption

    Record = Callable[[str, object], None]
    Held = Callable[..., Sequence[Mapping[str, object]]]


@gate("G.1")
def test_the_seven_pods_of_argo_cd_run(argocd: ArgoCd, cluster: Cluster, record: Record) -> None:
    """Runbook G: `kubectl -n argocd get pods` → all Running/Ready, 7/7.

    STOP: pods not all Running.
    """
    seen = argocd.pods()
    record("pods", pods_told(seen))
    require_none(seven_pods(seen, cluster))


@gate("G.2")
def test_client_and_server_are_of_the_pinned_version(
    argocd_cli: ArgoCdCli, cluster: Cluster, record: Record
) -> None:
    """Runbook G: `argocd version --short` → v3.4.8, client and server."""
    seen = argocd_cli.version()
    record("versions", versions_told(seen))
    require_none(pinned_versions(seen, cluster))


@gate("G.3")
def test_secrets_were_encrypted_before_the_credential_was_made(
    *,
    encryption: Encryption,
    at_rest: AtRest,
    wait: Wait,
    held: Held,
    record: Record,
    statement: Callable[[], Statement],
) -> None:
    """Runbook G, step 1: check (i) FIRST, before creating the Secret, on all three CPs.

    STOP: check (i) fails, before any credential material enters the cluster.
    """
    cluster = encryption.cluster
    findings = protected(settled(encryption.everywhere.polling(), wait, cluster.limits), cluster)
    require_none(findings)
    clock, secret = encryption.clock.again(), repository(cluster).secret
    checks = [*held("G.3", "F2.enc-i"), {CLOCK: clock}]
    came_before(checks, secret, at_rest.version.again(secret), statement)
    record(CLOCK, clock)


@gate("G.4")
def test_etcd_keeps_the_repository_credential_encrypted(cleanup: Cleanup) -> None:
    """Runbook G, step 3: `etcdctl get /registry/secrets/argocd/repo-infra-https` → ciphertext.

    STOP: plaintext → CLEANUP STOP.
    """
    cluster = cleanup.cluster
    findings = all_of(
        lambda: cleanup.kept(repository(cluster)),
        lambda: cleanup.password_kept(initial_admin(cluster)),
    )
    require_none(findings)


@gate("G.5")
def test_argo_cd_reaches_the_repository_with_the_labelled_secret(
    argocd: ArgoCd, argocd_cli: ArgoCdCli, argocd_repository: ArgoCdRepository, cluster: Cluster
) -> None:
    """Runbook G, step 17: `argocd repo list` → the repository's connection is Successful.

    STOP: argocd repo list not Successful.
    """
    seen, clock = argocd_cli.repositories.again(), known(lambda: argocd.clock(SERVER))
    require_none(connected(seen, argocd_repository.registrations.again(), clock, cluster))


@gate("G.6")
def test_the_root_application_is_synced_healthy_and_as_reviewed(
    argocd: ArgoCd, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook G: `argocd app get root` → Synced, Healthy, source main @ kubernetes/platform.

    STOP: root app not Synced+Healthy after argocd app wait.
    """
    sample, clock = argocd.application.polling(), known(lambda: argocd.clock(CONTROLLER))
    what, lag = "the root Application is Synced and Healthy", syncing(cluster.limits)
    findings = clears(lambda: in_order(sample(), cluster, clock), wait, lag, what)
    if seen := argocd.application():
        record("application", told(seen))
    require_none(findings)


@gate("G.7")
def test_the_sync_of_the_root_application_succeeded(
    argocd: ArgoCd, cluster: Cluster, wait: Wait, record: Record
) -> None:
    """Runbook G: `argocd app sync root` → Succeeded (no-op, placeholders only)."""
    sample = argocd.application.polling()
    what = "the root Application's sync ends"
    findings = clears(lambda: synced_once(sample(), cluster), wait, syncing(cluster.limits), what)
    require_none(findings)
    if seen := argocd.application():
        record("sync", sync_told(seen))


@gate("G.8")
def test_the_namespace_that_the_sync_makes_is_active(argocd: ArgoCd, cluster: Cluster) -> None:
    """Runbook G: `kubectl get ns platform` → Active, created by the sync."""
    require_none(active(argocd.namespace(), cluster))


@gate("G.10")
def test_the_pinned_manifest_is_the_recorded_one(
    argocd_manifest: ArgoCdManifest, cluster: Cluster, record: Record, checkouts: Checkouts
) -> None:
    """Runbook G: the SHA-256 is the recorded one; the awk rule splits it into 1 and 58."""
    seen = argocd_manifest.pinned()
    if seen:
        record("sha256", seen.sha256)
    findings = reviewed_manifest(seen, cluster)
    findings = findings or clean_main(checkouts.on_the_bastion(), cluster)
    require_none(findings)
