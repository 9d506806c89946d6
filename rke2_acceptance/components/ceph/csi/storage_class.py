"""Check that the RBD driver's StorageClass is configured as the runbook requires (F2.class)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rke2_acceptance.components.ceph.csi.volumes import RBD_DRIVER
from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.components.ceph.problems import Problems, collect_findings
from rke2_acceptance.components.secrets.at_rest import get_ceph_secret_ref
from rke2_acceptance.queries.findings import Finding, Findings, Fix
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.storage import StorageClass
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster


class StorageClasses(Observer):
    """Queries about the RBD StorageClass."""

    @query
    def rbd_class(self) -> Query[StorageClass | None]:
        """Return the StorageClass that the inventory names, or None if it does not exist."""
        name = require_ceph(self.cluster).storage_class
        return objects.query_object(self.cluster, StorageClass, name)


def check_rbd_storage_class(storage_class: StorageClass | None, cluster: Cluster) -> Findings:
    """Return a finding if the RBD StorageClass is missing, and for each wrong setting.

    It must create RBD images in the inventory's pool that can be expanded and that are deleted with
    their claims.
    """
    name = f"StorageClass {require_ceph(cluster).storage_class}"
    if storage_class is None:
        return (Finding(f"{name} does not exist", hint=Fix("run the playbook ceph-csi.yml")),)
    hint = "correct kubernetes/ceph-csi/storageclass.yaml in a reviewed pull request"
    return collect_findings(
        _check_class_settings(storage_class, cluster), where=name, hint=Fix(hint)
    )


def _check_class_settings(storage_class: StorageClass, cluster: Cluster) -> Problems:
    """Yield a problem for each setting of the StorageClass that differs from the runbook."""
    if storage_class.provisioner != RBD_DRIVER:
        yield Finding(
            f"provisioner is {excerpt(storage_class.provisioner)}", expected=f"must be {RBD_DRIVER}"
        )
    if not storage_class.expands:
        yield "allowVolumeExpansion is not true"
    if storage_class.reclaim != "Delete":
        yield (
            f"reclaimPolicy is {excerpt(storage_class.reclaim)}: images stay when their claims "
            f"are deleted"
        )
    if (pool := storage_class.get_parameter("pool")) != require_ceph(cluster).pool:
        yield Finding(f"pool is {excerpt(pool)}", expected=f"must be {require_ceph(cluster).pool}")
    if not (fsid := storage_class.get_parameter("clusterID")) or fsid.startswith("<"):
        yield Finding(f"clusterID is {excerpt(fsid)}", expected="must be Ceph's fsid")
    secret = get_ceph_secret_ref(cluster)
    for step in ("provisioner", "node-stage"):
        key = f"csi.storage.k8s.io/{step}-secret"
        namespace = storage_class.get_parameter(f"{key}-namespace")
        name = storage_class.get_parameter(f"{key}-name")
        reference = f"{namespace}/{name}"
        if reference != f"{secret.namespace}/{secret.name}":
            yield Finding(
                f"its {step} Secret is {excerpt(reference)}", expected=f"must be {secret}"
            )


def summarize_storage_class(storage_class: StorageClass | None) -> dict[str, Any]:
    """Return the settings of the StorageClass to record in the apply log."""
    if storage_class is None:
        return {}
    return {
        "provisioner": storage_class.provisioner,
        "allowVolumeExpansion": storage_class.expands,
        "reclaimPolicy": storage_class.reclaim,
        "volumeBindingMode": storage_class.binding,
        "clusterID": storage_class.get_parameter("clusterID"),
        "pool": storage_class.get_parameter("pool"),
    }
