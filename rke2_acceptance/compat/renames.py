"""What was renamed in `rke2_acceptance`. docs/compatibility.md explains how to add an entry."""

from typing import Final

from rke2_acceptance.compat.table import Renames

RENAMED_FIXTURES: Final = {
    "echoes": "ping",
    "flips": "ceph_routing",
    "knocks": "tcp_probe",
    "scene": "drill_context",
    "vitals": "node_heartbeat",
}
"""Old names of pytest fixtures, and their new names."""

_SCENE: Final = {"scene": "context"}

RENAMES: Final = Renames(
    modules={
        "subjects.health": "health",
        "subjects.health.addons": "compat.adapters.health",
        "subjects.health.certificates": "compat.adapters.health",
        "subjects.health.etcd": "compat.adapters.health",
        "subjects.health.look": "compat.adapters.health",
        "subjects.health.nodes": "compat.adapters.health",
        "subjects.health.snapshots": "compat.adapters.health",
        "subjects.health.volumes": "compat.adapters.health",
        "subjects.health.workloads": "compat.adapters.health",
    },
    names={
        "subjects.health.nodes": {"oom_kills": "kernel_oom_kills"},
        "subjects.health.workloads": {"oom_kills": "container_oom_kills"},
    },
    keywords={
        "drills.run_drill:Drill.__init__": _SCENE,
        "gates.gate:Gate.__init__": {"asks": None},
        "subjects.argocd.drift:Drift.__init__": _SCENE,
        "subjects.control_plane.outage:ControlPlaneOutage.__init__": _SCENE,
        "subjects.restore.restore:Restore.__init__": _SCENE,
        "subjects.restore.snapshot.take:prove": _SCENE,
        "subjects.restore.snapshot.take:still_proved": _SCENE,
        "subjects.restore.snapshot.take:take": _SCENE,
        "subjects.restore.tidying:tidy": _SCENE,
        "subjects.vip.failover:VipFailover.__init__": _SCENE,
        "subjects.workers.drain_drill:WorkerDrain.__init__": _SCENE,
        "subjects.workers.reboot_drill:WorkerReboot.__init__": _SCENE,
        "subjects.workers.worker_drill:WorkerDrill.__init__": _SCENE,
    },
    methods={
        "subjects.ceph.network.nftables:Ruleset": {"chain": "compat.adapters.ceph:get_chain"},
        "subjects.cilium.health:Health": {"of": "compat.adapters.cilium:get_probe"},
        "subjects.cilium.status_report:Status": {"of": "compat.adapters.cilium:get_counts"},
        "subjects.secrets.encryption:Encrypted": {
            "unannotated": "compat.adapters.nodes:is_unannotated"
        },
        "subjects.vip.keepalived_config:Config": {"user_of": "compat.adapters.nodes:script_user"},
        "subjects.workers.worker_drill:WorkerDrill": {
            "forbid_touched": "compat.adapters.functions:forbid_touched"
        },
    },
    attributes={
        "asking.requests:Output": {"seen": "asking.answers:complaint"},
        "drills.run_drill:Drill": _SCENE,
        "gates.gate:Gate": {"asks": "compat.adapters.gates:queries_of"},
        "subjects.argocd.api_types:Operation": {
            "automated": "order.initiated_by.automated",
            "dry": "order.sync.dry_run",
            "path": "result.source.path",
            "repo": "result.source.repo",
            "revision": "result.revision",
        },
        "subjects.argocd.api_types:Tracked": {"named": "compat.adapters.argocd:kind_and_name"},
        "subjects.argocd.application:Application": {
            "compared": "compat.adapters.argocd:compared_source",
            "conditions": "compat.adapters.argocd:conditions",
            "destination": "spec.destination.namespace",
            "health": "status.health.status",
            "history": "compat.adapters.argocd:history_length",
            "path": "spec.source.path",
            "project": "spec.project",
            "prune": "compat.adapters.argocd:prunes",
            "reconciled": "compat.adapters.argocd:reconciled_at",
            "repo": "spec.source.repo",
            "resources": "status.resources",
            "revision": "status.sync.revision",
            "self_heal": "compat.adapters.argocd:self_heals",
            "server": "compat.adapters.argocd:destination_server",
            "sources": "compat.adapters.argocd:source_count",
            "sync": "status.sync.status",
            "target": "spec.source.target_revision",
        },
        "subjects.argocd.argocd:Space": {"name": "metadata.name", "phase": "status.phase"},
        "subjects.argocd.cli:Connection": {
            "attempted": "compat.adapters.argocd:attempted_at",
            "message": "connection_state.message",
            "state": "connection_state.status",
        },
        "subjects.ceph.csi.storage_class:StorageClass": {"name": "metadata.name"},
        "subjects.ceph.network.nftables:Ruleset": {
            "chains": "compat.adapters.ceph:chains",
            "maps": "compat.adapters.ceph:maps",
            "sets": "compat.adapters.ceph:sets",
        },
        "subjects.ceph.tofu.plan:Change": {"unknown": "compat.adapters.ceph:unknown_values"},
        "subjects.ceph.tofu.plan:Resource": {
            "actions": "change.actions",
            "after": "change.after",
            "before": "change.before",
            "importing": "compat.adapters.ceph:is_imported",
            "moved_from": "previous_address",
            "unknown": "change.unknown",
        },
        "subjects.cilium.endpoints:Endpoint": {
            "namespace": "compat.adapters.cilium:namespace",
            "owner": "uid",
        },
        "subjects.cilium.endpoints:RunningPod": {"leaving": "deleting"},
        "subjects.cilium.lan:Lan": {
            "knocks": "compat.adapters.cilium:port_results",
            "members": "compat.adapters.cilium:node_names",
        },
        "subjects.cilium.status_report:Status": {
            "disabled": "compat.adapters.cilium:disabled_components",
            "known": "compat.adapters.cilium:known_components",
            "uncollected": "compat.adapters.cilium:collection_error_count",
        },
        "subjects.nodes.node_heartbeat:Sign": {"lease": "compat.adapters.nodes:lease"},
        "subjects.preconditions.bastion.copied_files:HostsCopy": {
            "changed": "compat.adapters.bastion:changed_at",
            "controllers": "workstation_sha256",
            "mode": "compat.adapters.bastion:file_mode",
            "owner": "compat.adapters.bastion:file_owner",
        },
        "subjects.preconditions.bastion.admin_kubeconfig:Public": {
            "authority": "compat.adapters.bastion:ca_digest",
            "certificate": "compat.adapters.bastion:certificate_digest",
        },
        "subjects.preconditions.checkouts:WithPaths": {"files": "paths", "fix": "paths"},
    },
    values={
        "asking.kube.pods:Pods": {"everywhere": "compat.adapters.pods:everywhere"},
        "subjects.ceph.csi.storage_class:StorageClass": {
            "parameters": "compat.adapters.containers:as_pairs"
        },
        "subjects.cilium.endpoints:Endpoint": {"name": "compat.adapters.cilium:pod_name"},
        "subjects.cilium.endpoints:PodNetwork": {
            "endpoints": "compat.adapters.cilium:endpoints",
            "pods": "compat.adapters.containers:as_tuple",
            "shares": "compat.adapters.containers:as_tuple",
        },
        "subjects.cilium.health:Health": {"nodes": "compat.adapters.containers:as_pairs"},
        "subjects.cilium.lan:Lan": {"agents": "compat.adapters.containers:as_pairs"},
        "subjects.cilium.status_report:Status": {
            "counts": "compat.adapters.containers:as_tuple",
            "troubles": "compat.adapters.cilium:troubles",
        },
        "subjects.preconditions.bastion.provisioning:Provisioned": {
            "kubeconfig": "compat.adapters.bastion:kubeconfig",
            "leftovers": "compat.adapters.bastion:leftovers",
        },
        "subjects.secrets.encryption:Encrypted": {
            "statuses": "compat.adapters.nodes:encryption_statuses"
        },
        "subjects.secrets.encryption:EncryptionStatus": {
            "active": "compat.adapters.nodes:active_key"
        },
        "subjects.vip.keepalived_config:CheckScript": {"user": "compat.adapters.nodes:block_user"},
    },
)
