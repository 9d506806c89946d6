"""Phase F, Ceph: the CSI driver and the first volume (F2)."""

from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.procedures.model.gate import Gate, GateScope
from rke2_acceptance.procedures.runbook.phases import Phase
from rke2_acceptance.procedures.runbook.tables import deviations

_F2_SECTION = "Phase F, F2"
_STOP_ENCRYPTION = (
    "[encryption-gate] measured-protection checks failing: do not run the csi playbook"
)
_STOP_PVC_PENDING = (
    "PVC Pending: describe it, check the provisioner's logs (placeholder clusterID or monitors, "
    "wrong userKey, routing regression)"
)
_STOP_ACCEPTANCE = "an acceptance step (b) to (e) fails"
_SANDBOX_DEVIATION = "the objects are created in a temporary namespace, which is deleted with them"

GATES: tuple[Gate, ...] = (
    Gate(
        id="F2.enc-i",
        phase=Phase.F,
        section=f"{_F2_SECTION}, STOP [encryption-gate], check (i)",
        stop=_STOP_ENCRYPTION,
        queries=("encryption.cluster_status",),
        attestable=True,
        deviation=(
            "stage `reencrypt_finished` is accepted like `start`, because it remains after a "
            "completed rotation; the hash annotations are also counted, because `All hashes "
            "match` ignores a server that has none"
        ),
        extra_demands=deviations.HASH_ANNOTATIONS,
        partly_attested=True,
        precedes_change=True,
    ),
    Gate(
        id="F2.pre",
        phase=Phase.F,
        section=f"{_F2_SECTION}, human prerequisites",
        stop="the playbook fails early on placeholders or a missing Secret, by design; never edit "
        "tracked files at apply time",
        queries=(
            "ceph_settings.newest_config",
            "ceph_settings.ceph_cluster",
        ),
        attestable=True,
        extra_demands=(
            "The files must be valid, F1 must have tested their monitors, their class must be one "
            "that F2.class passes, Ceph must be able to decode the key and, with `names.rbd_host`, "
            "the pool must be usable and every worker must reach every OSD host, because volumes "
            "would fail or hang otherwise; the attestation must quote the clusterID and the pool, "
            "so that it covers no others."
        ),
        deviation=(
            "the settings are read on the workstation or on the bastion, whichever main is ahead; "
            "with `names.rbd_host`, they are also compared with Ceph's own maps"
        ),
        acceptable=True,
        also_attested=True,
        precedes_change=True,
        keeps_history=False,
        attestation_topic="the fsid that `ceph fsid` prints, and the name of the dedicated pool",
        symptom_of=(Cause.GATEWAY_DOWN,),
    ),
    Gate(
        id="F2.enc-ii",
        phase=Phase.F,
        section=f"{_F2_SECTION}, STOP [encryption-gate], check (ii)",
        stop=_STOP_ENCRYPTION,
        has_cleanup_stop=True,
        deviation=(
            "only the length and the first bytes of the value in etcd leave the server; "
            "server-client.crt is used, because the etcd container has neither client.crt nor "
            "`env`; after a CLEANUP STOP, you can attest that you rotated the Ceph key, but never "
            "that the Secret is encrypted"
        ),
        keeps_history=False,
    ),
    Gate(
        id="F2.pods",
        phase=Phase.F,
        section=f"{_F2_SECTION}, install",
        stop=_STOP_PVC_PENDING,
        queries=("rollouts.csi",),
        reads="from the Kubernetes API: the pods of the CSI driver, until they are Ready",
        deviation="`all Running` does not cover the containers, so all of them must also be ready",
        extra_demands=(
            "Every worker needs a node plugin to mount volumes, and the rollout must be complete, "
            "so that the tested pods are the configured ones. An agent with its own `label` needs "
            "none if its taints keep the DaemonSet away. "
            f"{deviations.NO_RECENT_CRASH}"
        ),
        acceptable=True,
        keeps_history=False,
        covered_role=GateScope.WORKER,
        symptom_of=(Cause.RKE2_DOWN.on(), Cause.UNREGISTERED.on()),
    ),
    Gate(
        id="F2.class",
        phase=Phase.F,
        section=f"{_F2_SECTION}, install",
        stop=_STOP_PVC_PENDING,
        reads="from the Kubernetes API: the StorageClass that the inventory names, and its Secrets",
        extra_demands=(
            "The class must use the inventory's pool and the reclaim policy Delete, because F2.d "
            "expects the image to leave that pool, and must name the Secret that expansion needs. "
            "The Secrets that it names must exist, because volumes would fail otherwise."
        ),
        acceptable=True,
        keeps_history=False,
    ),
    Gate(
        id="F2.bound",
        phase=Phase.F,
        section=f"{_F2_SECTION}, PVC acceptance (a)",
        stop=_STOP_PVC_PENDING,
        creates=True,
        extra_demands="The volume must be new, because an existing one does not test the driver.",
        verdict_reusable=False,
        deviation=_SANDBOX_DEVIATION,
        keeps_history=False,
        symptom_of=(Cause.GATEWAY_DOWN,),
    ),
    Gate(
        id="F2.b",
        phase=Phase.F,
        section=f"{_F2_SECTION}, PVC acceptance (b)",
        stop=_STOP_ACCEPTANCE,
        creates=True,
        extra_demands="The mount must be an RBD device, because the data is otherwise not in Ceph.",
        verdict_reusable=False,
        deviation=f"{_SANDBOX_DEVIATION}; the written data is read back from a mounted RBD device",
        keeps_history=False,
    ),
    Gate(
        id="F2.c",
        phase=Phase.F,
        section=f"{_F2_SECTION}, PVC acceptance (c)",
        stop=_STOP_ACCEPTANCE,
        creates=True,
        verdict_reusable=False,
        deviation=_SANDBOX_DEVIATION,
        keeps_history=False,
    ),
    Gate(
        id="F2.d",
        phase=Phase.F,
        section=f"{_F2_SECTION}, PVC acceptance (d)",
        stop=_STOP_ACCEPTANCE,
        creates=True,
        verdict_reusable=False,
        attestable=True,
        attested_afterwards=True,
        list_items_to_attest=lambda cluster: () if cluster.names.get("rbd_host") else ("image",),
        extra_demands=(
            "The PersistentVolume must be gone and the image must leave the trash, because "
            "deleted volumes would otherwise fill the pool."
        ),
        deviation=(
            f"{_SANDBOX_DEVIATION}; the image's name is noted before the deletion, because the "
            "pool may hold images of other PVCs; the trash is listed with --all, because an "
            "interrupted removal is not shown otherwise; without `names.rbd_host`, the gate prints "
            "the image's name and a command for Ceph's owner, and a person then attests that the "
            "image is gone, which stands for as long as the clusterID and the pool are the same"
        ),
        acceptable=True,
    ),
    Gate(
        id="F2.e",
        phase=Phase.F,
        section=f"{_F2_SECTION}, PVC acceptance (e)",
        stop=_STOP_ACCEPTANCE,
        creates=True,
        deviation=(
            "the logs of all containers of all pods are read, including those from before a "
            "restart, because `kubectl logs deploy/…` shows only one pod's first container, and "
            "the driver logs its errors in another"
        ),
        acceptable=True,
        keeps_history=False,
    ),
)
