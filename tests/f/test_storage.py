"""Phase F2, the CSI driver: encryption gate and installation (runbook, F2)."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from rke2_acceptance.api import check_all, check_eventually, gate, require_no_findings
from rke2_acceptance.components.ceph.csi.settings import (
    check_csi_config_complete,
    check_csi_monitors_match,
    check_dedicated_ceph_user,
    check_rbd_storage_class,
    require_attested_fsid_and_pool,
    summarize_cluster_ids,
    summarize_storage_class,
)
from rke2_acceptance.components.pods.rollouts import Rollouts, check_rollout_completes_in_time
from rke2_acceptance.components.pods.system_components import (
    CEPH_CSI,
    check_csi_pods_running,
    map_pods_to_nodes,
)
from rke2_acceptance.components.preconditions.checkouts import check_checkout_on_clean_main
from rke2_acceptance.components.secrets.at_rest import (
    PASSED_AT_KEY,
    get_ceph_secret_ref,
    require_encryption_checked_first,
)
from rke2_acceptance.components.secrets.cleanup_stop import get_ceph_credential
from rke2_acceptance.components.secrets.encryption import (
    check_encryption_enabled,
    wait_for_encryption_status,
)
from rke2_acceptance.inventory.attestations import Attestation
from rke2_acceptance.queries.polling import csi_start_policy

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rke2_acceptance.api import Cluster, Wait
    from rke2_acceptance.components.ceph.csi.settings import CephSettings, StorageClasses
    from rke2_acceptance.components.pods.system_components import Components
    from rke2_acceptance.components.preconditions.checkouts import Checkouts
    from rke2_acceptance.components.secrets.at_rest import SecretsAtRest
    from rke2_acceptance.components.secrets.credential import CredentialCleanup
    from rke2_acceptance.components.secrets.encryption import Encryption
    from rke2_acceptance.inventory.attestations import Attestation

    Record = Callable[[str, object], None]
    History = Callable[[], Sequence[Mapping[str, object]]]


@gate("F2.enc-i")
def test_secrets_are_encrypted_before_the_ceph_secret_is_made(
    *,
    encryption: Encryption,
    at_rest: SecretsAtRest,
    wait: Wait,
    recorded_facts: History,
    record: Record,
    statement: Callable[[], Attestation],
) -> None:
    """Runbook F2: before creating the Secret, `rke2 secrets-encrypt status` on all three CPs.

    STOP: the check fails: do not create csi-rbd-secret.
    """
    cluster = encryption.cluster
    findings = check_encryption_enabled(
        wait_for_encryption_status(encryption.cluster_status.polling(), wait, cluster.limits),
        cluster,
    )
    require_no_findings(findings)
    clock, secret = encryption.latest_server_time.refresh(), get_ceph_secret_ref(cluster)
    require_encryption_checked_first(
        [*recorded_facts(), {PASSED_AT_KEY: clock}],
        secret,
        at_rest.version.refresh(secret),
        statement,
    )
    record(PASSED_AT_KEY, clock)


@gate("F2.enc-ii")
def test_etcd_keeps_the_ceph_secret_encrypted(cleanup: CredentialCleanup) -> None:
    """Runbook F2: `etcdctl get /registry/secrets/kube-system/csi-rbd-secret` shows ciphertext.

    STOP: plaintext: do not run the csi playbook.
    """
    require_no_findings(cleanup.check_credential_protected(get_ceph_credential(cleanup.cluster)))


@gate("F2.pre")
def test_the_driver_may_be_installed_with_what_there_is(
    ceph_settings: CephSettings,
    statement: Callable[[], Attestation],
    record: Record,
    checkouts: Checkouts,
) -> None:
    """Runbook F2: placeholders replaced by reviewed PR; dedicated user, never admin, and pool.

    STOP: the playbook fails early on placeholders or a missing secret, by design.
    """
    config, cluster = ceph_settings.committed_config(), ceph_settings.cluster
    record("files", summarize_cluster_ids(config))
    findings = check_all(
        lambda: check_csi_config_complete(config),
        lambda: check_dedicated_ceph_user(ceph_settings.user.refresh()),
    )
    findings = (
        findings
        or check_csi_monitors_match(config, cluster)
        or check_checkout_on_clean_main(checkouts.infrastructure().checkout, cluster)
    )
    require_no_findings(findings)
    require_attested_fsid_and_pool(statement(), config, cluster)


@gate("F2.pods")
def test_the_csi_driver_runs(
    components: Components, cluster: Cluster, wait: Wait, record: Record, rollouts: Rollouts
) -> None:
    """Runbook F2: `kubectl -n kube-system get pods -l app=ceph-csi-rbd` → all Running.

    STOP: look at the provisioner's logs.
    """
    poll_pods = components.csi.polling()
    policy = csi_start_policy(cluster.limits)
    findings = check_eventually(
        lambda: check_csi_pods_running(poll_pods(), cluster), wait, policy, "the CSI driver runs"
    )
    record("pods", map_pods_to_nodes(components.csi(), CEPH_CSI))
    findings = findings or check_rollout_completes_in_time(
        rollouts.csi.polling(), cluster, wait, policy
    )
    require_no_findings(findings)


@gate("F2.class")
def test_the_storage_class_is_as_designed(
    storage_classes: StorageClasses, cluster: Cluster, record: Record
) -> None:
    """Runbook F2: provisioner rbd.csi.ceph.com, allowVolumeExpansion true.

    STOP: run the playbook, or correct the class by a reviewed pull request.
    """
    storage_class = storage_classes.rbd_class()
    record("class", summarize_storage_class(storage_class))
    require_no_findings(check_rbd_storage_class(storage_class, cluster))
