"""All that a health run asks in its one batch."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.asking.commands import RKE2, TLS
from rke2_acceptance.asking.host import clocks
from rke2_acceptance.asking.host.units import Units
from rke2_acceptance.asking.kube import objects
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.asking.requests import HostCommand, Request
from rke2_acceptance.inventory.cluster import Cluster, Role
from rke2_acceptance.reach.kube import config
from rke2_acceptance.subjects.cilium.status import CiliumStatus
from rke2_acceptance.subjects.etcd.etcd import Etcd
from rke2_acceptance.subjects.etcd.status import EtcdStatus
from rke2_acceptance.subjects.nodes.identity import asked_first
from rke2_acceptance.subjects.nodes.node_heartbeat import NodeHeartbeat
from rke2_acceptance.subjects.pods.rollouts import Rollouts
from rke2_acceptance.subjects.secrets.encryption import Encryption
from rke2_acceptance.subjects.vip.keepalived import ask_facts
from rke2_acceptance.subjects.vip.vip import Vip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.asking.question import Question

CERTIFICATES: Final = f"sudo -n {RKE2} certificate check --output json"
DISKS: Final = (
    "sudo -n df -B1 --output=target,size,avail,itotal,iavail "
    "/var/lib/rancher /var/lib/kubelet /var/log"
)
MEMORY: Final = "grep ^Mem /proc/meminfo"
OOM_KILLS: Final = "grep oom_kill /proc/vmstat"
SYNCHRONIZED: Final = "timedatectl show -p NTPSynchronized --value"
METRICS: Final = (
    "curl -sS --max-time 5 http://127.0.0.1:2381/metrics | grep -E "
    "'^etcd_(disk_(wal_fsync|backend_commit)_duration_seconds_bucket|server_(leader_ch|slow_ap))'"
)
AUTHORITIES: Final = {
    f"{name}-ca.crt": f"sudo -n openssl x509 -noout -enddate -in {TLS}/{name}-ca.crt"
    for name in ("server", "client", "request-header", "etcd/server", "etcd/peer")
}
LISTS: Final = {
    "pods": "/api/v1/pods",
    "claims": "/api/v1/persistentvolumeclaims",
    "volumes": "/api/v1/persistentvolumes",
    "classes": "/apis/storage.k8s.io/v1/storageclasses",
    "attachments": "/apis/storage.k8s.io/v1/volumeattachments",
    "snapshots": "/apis/k3s.cattle.io/v1/etcdsnapshotfiles",
    "leases": "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases",
    "charts": "/apis/helm.cattle.io/v1/helmcharts",
    "jobs": "/apis/batch/v1/namespaces/kube-system/jobs",
    "validating": "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
    "mutating": "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations",
    "endpoints": "/apis/discovery.k8s.io/v1/endpointslices",
    "apiservices": "/apis/apiregistration.k8s.io/v1/apiservices",
    "identities": "/apis/cilium.io/v2/ciliumidentities?limit=1",
    "applications": "/apis/argoproj.io/v1alpha1/applications",
}


def served(cluster: Cluster) -> str:
    """When the certificate of a server's supervisor ends."""
    port = cluster.network.supervisor_port
    return (
        f"timeout 5 openssl s_client -connect 127.0.0.1:{port} </dev/null 2>/dev/null | "
        "openssl x509 -noout -enddate"
    )


def copies(cluster: Cluster) -> HostCommand:
    """Kind, size and time of what lies in the bastion's folder of snapshots."""
    command = f"stat -c '%F %s %Y %n' {cluster.operations.get('snapshots', '~/rke2-snapshots')}/*"
    return HostCommand(cluster.bastion.name, command, cluster.limits.command)


def questions(cluster: Cluster) -> list[Request]:
    """Those of the checks, and those of the gates whose judgement they use."""
    found: list[Request] = [
        *filter(None, [config.reading(cluster)]),
        *asked_first(cluster),
        copies(cluster),
    ]
    for node in cluster.nodes:
        commands = [CERTIFICATES, DISKS, MEMORY, OOM_KILLS, SYNCHRONIZED]
        found.append(clocks.ask(cluster, node.name))
        if node.role is Role.CONTROL_PLANE:
            commands += [served(cluster), *AUTHORITIES.values(), METRICS]
            found += [*Units.keepalived.requests(cluster, node), *ask_facts(cluster, node.name)]
        found += [HostCommand(node.name, each, cluster.limits.command) for each in commands]
    of_gates: Sequence[Question[Any, [], Any]] = (
        Etcd.membership,
        EtcdStatus.everywhere,
        Vip.holding,
        Vip.on_workers,
        Nodes.listed,
        Units.rke2_everywhere,
        NodeHeartbeat.of_all,
        Encryption.everywhere,
        CiliumStatus.told,
        Rollouts.cilium,
        Rollouts.csi,
    )
    found += [request for each in of_gates for request in each.requests(cluster)]
    return list(
        dict.fromkeys([*found, *(objects.listing(cluster, each) for each in LISTS.values())])
    )
