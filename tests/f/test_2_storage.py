"""Phase F2, the CSI driver: encryption gate and installation (runbook, F2)."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from rke2_acceptance.api import (
    Diagnose,
    Fix,
    assert_one_ready_pod_per_node,
    assert_pods_on_inventory_nodes,
    assert_pods_ready,
    check_all,
    explain_failure,
    gate,
    require_no_findings,
)
from rke2_acceptance.cluster.queries.gate_warnings import require_only_warnings
from rke2_acceptance.cluster.queries.results import require_known, value_or_unknown
from rke2_acceptance.components.ceph.csi.class_settings import (
    check_classes_in_files,
)
from rke2_acceptance.components.ceph.csi.settings import (
    check_ceph_fits_settings,
    check_csi_config_complete,
    check_csi_monitors_match,
    check_dedicated_ceph_user,
    list_config_warnings,
    list_key_warnings,
    require_attested_fsid_and_pool,
    summarize_cluster_ids,
)
from rke2_acceptance.components.pods.rollouts import check_rollout_completes_in_time
from rke2_acceptance.components.pods.system_components import list_csi_plugin_nodes
from rke2_acceptance.components.preconditions.checkouts import (
    check_checkout_on_clean_main,
)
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

from ..helpers import (
    History,
    Record,
    Statement,
    about_workload,
    client,
    describe_ready_pods,
    exclude_replaced_pods,
    get_ceph_settings,
    list_storage_class_problems,
    record_pod_nodes,
)
from ..retries import check_softly, retry, soft_checks, softly, wait_policy, watch_for_crashes
from ..sentences import describe_encryption

if TYPE_CHECKING:
    from kubernetes.client import ApiClient

    from rke2_acceptance.api import Cluster, Node, Wait
    from rke2_acceptance.cluster.queries.kube.nodes import Nodes
    from rke2_acceptance.components.ceph.csi.settings import CephSettings, StorageClasses
    from rke2_acceptance.components.pods.rollouts import Rollouts
    from rke2_acceptance.components.secrets.at_rest import SecretsAtRest
    from rke2_acceptance.components.secrets.credential import CredentialCleanup
    from rke2_acceptance.components.secrets.encryption import Encryption
    from rke2_acceptance.session.run import Run

# F2.pre demands these values of the StorageClass in Git, and F2.class of the installed one.
EXPECTED_CLASS = {
    "provisioner": "rbd.csi.ceph.com",
    "allowVolumeExpansion": True,
    "reclaimPolicy": "Delete",  # Otherwise images stay when their claims are deleted.
}


@gate(
    "F2.enc-i",
    after=[
        "F1.a",
        "F1.b",
        "F1.nat",
        "F1.f",
        "F1.c",
        "F1.d",
        "F1.e",
        "F1.gw",
        "F1.ping",
        "F1.trace",
        "F1.3300",
        "F1.6789",
    ],
    claim="every server reports that Secrets are encrypted before the Ceph Secret is created",
    label="encryption is on before the Ceph Secret is created",
)
def test_secrets_are_encrypted_before_the_ceph_secret_is_made(
    *,
    encryption: Encryption,
    at_rest: SecretsAtRest,
    wait: Wait,
    recorded_facts: History,
    record: Record,
    statement: Statement,
) -> None:
    """Runbook F2: before creating the Secret, `rke2 secrets-encrypt status` on all three CPs.

    STOP: the check fails: do not create csi-rbd-secret.
    """
    cluster = encryption.cluster
    poll, limits = encryption.cluster_status.polling(), cluster.limits
    status = wait_for_encryption_status(poll, wait, limits, within=limits.encryption_settles)
    require_no_findings(check_encryption_enabled(status, cluster))
    clock = encryption.latest_server_time.refresh()
    secret = get_ceph_secret_ref(cluster)
    require_encryption_checked_first(
        [*recorded_facts(), {PASSED_AT_KEY: clock}],
        secret,
        at_rest.version.refresh(secret),
        statement,
    )
    record(PASSED_AT_KEY, clock)
    record("observed", describe_encryption(cluster))


@gate(
    "F2.pre",
    after="F2.enc-i",
    claim=(
        "the CSI settings have no placeholder left, the Ceph user is not admin, and a person has "
        "confirmed the clusterID and the pool"
    ),
    label="CSI settings are filled in, the user is not admin",
)
def test_the_driver_may_be_installed_with_what_there_is(
    ceph_settings: CephSettings,
    statement: Statement,
    record: Record,
    recorded_facts: History,
    run: Run,
) -> None:
    """Runbook F2: placeholders replaced by reviewed PR; dedicated user, never admin, and pool.

    STOP: the playbook fails early on placeholders or a missing secret, by design.
    """
    newest = ceph_settings.newest_config()
    config = newest.config
    user = value_or_unknown(ceph_settings.user.refresh)
    cluster = ceph_settings.cluster
    record("files", summarize_cluster_ids(config))
    record("read on", newest.host)
    checkouts = (*newest.findings, *ceph_settings.keys_in_other_files(newest))
    findings = check_all(
        lambda: check_csi_config_complete(config, newest.host),
        lambda: check_dedicated_ceph_user(require_known(user)),
        lambda: checkouts,
    )
    require_only_warnings(record, findings or checkouts)
    histories = [recorded_facts("F1.3300"), recorded_facts("F1.6789")]
    tested_monitors = [history[-1].get("monitors") if history else None for history in histories]
    monitor_findings = check_csi_monitors_match(config, cluster, tested_monitors)
    require_no_findings(monitor_findings)
    checkout_findings = check_checkout_on_clean_main(
        newest.checkout, allow_untracked=run.is_after_done
    )
    require_no_findings(checkout_findings)
    ceph_findings = check_ceph_fits_settings(ceph_settings.ceph_cluster(), config, cluster)
    class_findings = (
        *check_classes_in_files(config.classes, EXPECTED_CLASS, cluster),
        *ceph_settings.missing_secrets(config),
    )
    warnings = (
        *list_config_warnings(config),
        *list_key_warnings(require_known(user)),
        *checkout_findings,
    )
    require_only_warnings(
        record, (*ceph_findings, *class_findings, *checkouts, *monitor_findings, *warnings)
    )
    require_attested_fsid_and_pool(statement(), config, cluster)


@gate("F2.enc-ii", after="F2.enc-i", claim="etcd stores the Ceph Secret encrypted")
def test_etcd_keeps_the_ceph_secret_encrypted(cleanup: CredentialCleanup, record: Record) -> None:
    """Runbook F2: `etcdctl get /registry/secrets/kube-system/csi-rbd-secret` shows ciphertext.

    STOP: plaintext: do not run the csi playbook.
    """
    require_no_findings(cleanup.check_credential_protected(get_ceph_credential(cleanup.cluster)))
    record(
        "observed",
        f"The value that etcd stores for {get_ceph_secret_ref(cleanup.cluster)} is ciphertext.",
    )


def _assert_csi_rolled_out(rollouts: Rollouts, wait: Wait, run: Run) -> None:
    poll, policy = rollouts.csi.polling(), wait_policy(run, within="pod_ready")
    require_no_findings(check_rollout_completes_in_time(poll, run.cluster, wait, policy))


@gate(
    "F2.pods",
    after=["F2.enc-i", "F2.enc-ii"],
    claim="the CSI provisioner runs, and every worker runs one CSI node plugin",
    label="CSI provisioner and node plugins run",
)
@retry(
    within="pod_ready",
    until="the CSI driver runs",
    then=_assert_csi_rolled_out,
    hint=Diagnose("helm -n kube-system status ceph-csi-rbd"),
    may_be_effect=True,
    subjects=about_workload("kube-system", "ceph-csi-rbd-nodeplugin"),
)
def test_the_csi_driver_runs(
    kube: ApiClient, rollouts: Rollouts, nodes: Nodes, cluster: Cluster, record: Record
) -> None:
    """Runbook F2: `kubectl -n kube-system get pods -l app=ceph-csi-rbd` → all Running.

    STOP: look at the provisioner's logs.
    """
    core = client.CoreV1Api(kube)
    selector = "app=ceph-csi-rbd"
    plugin_hint = "kubectl -n kube-system describe daemonset ceph-csi-rbd-nodeplugin"
    listed = core.list_namespaced_pod("kube-system", label_selector=selector).items
    pods: list[Any] = exclude_replaced_pods(listed)
    record_pod_nodes(record, "pods", pods)
    assert pods, f"Ceph CSI: no pod in kube-system has the label {selector}"
    watch_for_crashes(pods)
    components = [pod.metadata.labels.get("component") for pod in pods]
    plugins = [pod for pod in pods if _is_node_plugin(pod)]
    others = [pod for pod in pods if not _is_node_plugin(pod)]
    assert plugins, "no CSI pod has the label component=nodeplugin"
    check_softly(assert_pods_ready, others, "Ceph CSI")
    check_softly(assert_pods_ready, plugins, "CSI node plugin")
    with softly(
        may_be_effect=True, subjects=about_workload("kube-system", "ceph-csi-rbd-provisioner")
    ):
        assert "provisioner" in components, "no CSI pod has the label component=provisioner"
    plugin_nodes = _list_plugin_nodes(cluster, rollouts, nodes)
    with softly(
        hint=Diagnose(plugin_hint),
        subjects=about_workload("kube-system", "ceph-csi-rbd-nodeplugin"),
    ):
        assert_one_ready_pod_per_node(plugins, "CSI node plugin", plugin_nodes)
    assert_pods_on_inventory_nodes(plugins, "CSI node plugin", cluster)
    record("observed", describe_ready_pods(pods, "Ceph CSI"))


@gate(
    "F2.class",
    after=["F2.enc-i", "F2.enc-ii"],
    claim="the StorageClass provisions RBD images in the pool, and allows volume expansion",
    label="the StorageClass provisions RBD images",
)
@soft_checks()
def test_the_storage_class_is_as_designed(
    kube: ApiClient, storage_classes: StorageClasses, cluster: Cluster, record: Record
) -> None:
    """Runbook F2: provisioner rbd.csi.ceph.com, allowVolumeExpansion true.

    STOP: run the playbook, or correct the class by a reviewed pull request.
    """
    ceph, _ = get_ceph_settings(cluster)
    with explain_failure(hint=Fix("run the playbook ceph-csi.yml")):
        storage_class = client.StorageV1Api(kube).read_storage_class(ceph.storage_class)
    parameters = storage_class.parameters or {}
    fsid = parameters.get("clusterID", "")
    settings = {
        "provisioner": storage_class.provisioner,
        "allowVolumeExpansion": bool(storage_class.allow_volume_expansion),
        "reclaimPolicy": storage_class.reclaim_policy or "Delete",
        "volumeBindingMode": storage_class.volume_binding_mode or "Immediate",
        "clusterID": fsid,
        "pool": parameters.get("pool", ""),
    }
    record("class", settings)

    fix = Fix(
        "correct kubernetes/ceph-csi/storageclass.yaml in a reviewed pull request; a class has to "
        "be created again to change its parameters"
    )
    where = f"StorageClass {ceph.storage_class}"
    for problem in list_storage_class_problems(storage_class, EXPECTED_CLASS, cluster):
        with softly(where, fix):
            raise AssertionError(problem)
    with softly(where, fix):
        assert fsid, "there is no clusterID, expected Ceph's fsid"
        assert not fsid.startswith("<"), f"clusterID is {fsid!r}, expected Ceph's fsid"
    with softly():
        findings = storage_classes.missing_secrets(parameters)
        require_only_warnings(record, findings)
    record("observed", _describe_storage_class(ceph.storage_class, settings))


def _list_plugin_nodes(cluster: Cluster, rollouts: Rollouts, nodes: Nodes) -> Sequence[Node]:
    """Return the agents, except those of another pool whose taints keep the node plugin away."""
    return list_csi_plugin_nodes(
        cluster, lambda: rollouts.csi().daemonsets, lambda: nodes.via_api().nodes
    )


def _is_node_plugin(pod: Any) -> bool:
    """Return whether a CSI pod is a node plugin, whose label the chart's values can change."""
    owners = [owner.kind for owner in pod.metadata.owner_references or ()]
    return "DaemonSet" in owners or pod.metadata.labels.get("component") == "nodeplugin"


def _describe_storage_class(name: str, settings: Mapping[str, object]) -> str:
    """Describe the recorded settings of the StorageClass."""
    expansion = "allows" if settings["allowVolumeExpansion"] else "does not allow"
    return (
        f"The StorageClass {name} uses {settings['provisioner']} with the pool {settings['pool']} "
        f"of the Ceph cluster {settings['clusterID']}. It {expansion} expansion, and its reclaim "
        f"policy is {settings['reclaimPolicy']}."
    )
