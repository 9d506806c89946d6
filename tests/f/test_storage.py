"""Phase F2, the CSI driver: encryption gate and installation (runbook, F2)."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from rke2_acceptance.asking.findings import all_of, require_none
from rke2_acceptance.asking.waiting import clears, csi_starts
from rke2_acceptance.inventory.statements import Statement
from rke2_acceptance.session.marks import gate
from rke2_acceptance.subjects.ceph.csi.settings import (
    dedicated,
    filled_in,
    names_the_monitors,
    names_used,
    names_what_is_used,
)
from rke2_acceptance.subjects.ceph.csi.storage_class import facts as class_facts
from rke2_acceptance.subjects.ceph.csi.storage_class import is_as_designed
from rke2_acceptance.subjects.pods.components import CSI, csi_runs, places
from rke2_acceptance.subjects.pods.rollouts import Rollouts, rollout_ends
from rke2_acceptance.subjects.preconditions.checkout import clean_main
from rke2_acceptance.subjects.secrets.at_rest import CLOCK, came_before, ceph_secret
from rke2_acceptance.subjects.secrets.cleanup_stop import ceph
from rke2_acceptance.subjects.secrets.encryption import protected, settled

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rke2_acceptance.asking.findings import Wait
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.inventory.statements import Statement
    from rke2_acceptance.subjects.ceph.csi.settings import CephSettings
    from rke2_acceptance.subjects.ceph.csi.storage_class import StorageClasses
    from rke2_acceptance.subjects.pods.components import Components
    from rke2_acceptance.subjects.preconditions.checkouts import Checkouts
    from rke2_acceptance.subjects.secrets.at_rest import AtRest
    from rke2_acceptance.subjects.secrets.credential import Cleanup
    from rke2_acceptance.subjects.secrets.encryption import Encryption

    Record = Callable[[str, object], None]
    Held = Callable[[], Sequence[Mapping[str, object]]]


@gate("F2.enc-i")
def test_secrets_are_encrypted_before_the_ceph_secret_is_made(
    *,
    encryption: Encryption,
    at_rest: AtRest,
    wait: Wait,
    held: Held,
    record: Record,
    statement: Callable[[], Statement],
) -> None:
    """Runbook F2: before creating the Secret, `rke2 secrets-encrypt status` on all three CPs.

    STOP: the check fails: do not create csi-rbd-secret.
    """
    cluster = encryption.cluster
    findings = protected(settled(encryption.everywhere.polling(), wait, cluster.limits), cluster)
    require_none(findings)
    clock, secret = encryption.clock.again(), ceph_secret(cluster)
    came_before([*held(), {CLOCK: clock}], secret, at_rest.version.again(secret), statement)
    record(CLOCK, clock)


@gate("F2.enc-ii")
def test_etcd_keeps_the_ceph_secret_encrypted(cleanup: Cleanup) -> None:
    """Runbook F2: `etcdctl get /registry/secrets/kube-system/csi-rbd-secret` shows ciphertext.

    STOP: plaintext: do not run the csi playbook.
    """
    require_none(cleanup.kept(ceph(cleanup.cluster)))


@gate("F2.pre")
def test_the_driver_may_be_installed_with_what_there_is(
    ceph_settings: CephSettings,
    statement: Callable[[], Statement],
    record: Record,
    checkouts: Checkouts,
) -> None:
    """Runbook F2: placeholders replaced by reviewed PR; dedicated user, never admin, and pool.

    STOP: the playbook fails early on placeholders or a missing secret, by design.
    """
    seen, cluster = ceph_settings.at_head(), ceph_settings.cluster
    record("files", names_used(seen))
    findings = all_of(lambda: filled_in(seen), lambda: dedicated(ceph_settings.user.again()))
    findings = (
        findings
        or names_the_monitors(seen, cluster)
        or clean_main(checkouts.infrastructure().checkout, cluster)
    )
    require_none(findings)
    names_what_is_used(statement(), seen, cluster)


@gate("F2.pods")
def test_the_csi_driver_runs(
    components: Components, cluster: Cluster, wait: Wait, record: Record, rollouts: Rollouts
) -> None:
    """Runbook F2: `kubectl -n kube-system get pods -l app=ceph-csi-rbd` → all Running.

    STOP: look at the provisioner's logs.
    """
    pods = components.csi.polling()
    lag = csi_starts(cluster.limits)
    findings = clears(lambda: csi_runs(pods(), cluster), wait, lag, "the CSI driver runs")
    record("pods", places(components.csi(), CSI))
    findings = findings or rollout_ends(rollouts.csi.polling(), cluster, wait, lag)
    require_none(findings)


@gate("F2.class")
def test_the_storage_class_is_as_designed(
    storage_classes: StorageClasses, cluster: Cluster, record: Record
) -> None:
    """Runbook F2: provisioner rbd.csi.ceph.com, allowVolumeExpansion true.

    STOP: run the playbook, or correct the class by a reviewed pull request.
    """
    seen = storage_classes.seen()
    record("class", class_facts(seen))
    require_none(is_as_designed(seen, cluster))
