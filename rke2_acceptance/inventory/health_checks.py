"""The id and the name of every health check. H23 and H28 are reserved for upgrades."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rke2_acceptance.inventory.parts import Part

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.inventory.cluster import Cluster


class Check(NamedTuple):
    """A health check.

    Attributes:
        kinds: The kinds of its findings, separated by spaces. The code of a finding is the id
            of its check, a dot and its kind.
        requires: The parts without which the check is left out.
    """

    id: str
    name: str
    kinds: str = ""
    requires: tuple[Part, ...] = ()

    @property
    def codes(self) -> tuple[str, ...]:
        """Return the finding codes that a waiver can name."""
        return tuple(f"{self.id}.{kind}" for kind in self.kinds.split())


_ETCD: Final = (Part.ETCD,)
CHECKS: Final = (
    Check("H1", "node-certificates", "not-yet-valid expiry probe-expiry"),
    Check("H2", "supervisor-certificate", "expiry"),
    Check("H3", "ca-certificates", "expiry"),
    Check("H4", "kubeconfig-certificate", "expiry", (Part.KUBECONFIG,)),
    Check("H5", "snapshots", "older failed disabled overdue missing corrupt", _ETCD),
    Check("H6", "snapshot-copies", "upload no-copy token", _ETCD),
    Check("H7", "etcd-quota", "nospace quota growth fragmented error alarm", _ETCD),
    Check("H8", "etcd-consistency", "no-leader diverged member alarm", _ETCD),
    Check(
        "H9",
        "etcd-performance",
        "fsync commit peer-latency slow-requests failed-requests elections proposals",
        _ETCD,
    ),
    Check("H10", "etcd-members", "stopped quorum member alarm even", _ETCD),
    Check(
        "H11",
        "disks-and-memory",
        "read-only memory disk inodes disk-filling inodes-filling",
    ),
    Check("H12", "clocks", "skew unsynchronized"),
    Check("H13", "services", "failed-unit crash-loop stopped disabled restarts rancher-agent"),
    Check("H14", "oom-kills", "container kernel"),
    Check("H15", "versions", "mixed inventory binary static-pod rollout roll-overdue skipped"),
    Check(
        "H16",
        "nodes",
        "missing unlisted not-ready heartbeat cordoned condition flapping taint",
    ),
    Check("H17", "pods", "crash-loop not-ready terminating restarts static-pod sandbox"),
    Check("H18", "leader-leases", "no-leader"),
    Check("H19", "charts", "missing failed incomplete"),
    Check(
        "H20",
        "volumes",
        "claim volume released attachment driver monitors ended-pod space inodes replicas",
    ),
    Check("H21", "webhooks", "no-endpoint ca-bundle"),
    Check("H22", "api-services", "unavailable"),
    Check("H24", "keepalived", "vip configuration stopped", (Part.KEEPALIVED,)),
    Check(
        "H25",
        "cilium",
        "missing error warning addresses identities pod-network probes-disabled "
        "other-cni node pod-cidr policies hubble-port",
        (Part.CILIUM,),
    ),
    Check("H26", "hubble", "lost-events", (Part.HUBBLE, Part.CILIUM_CLI)),
    Check(
        "H27",
        "argocd",
        "not-installed missing stale deleting error warning unhealthy suspended out-of-sync "
        "sync-stuck sync-failed",
        (Part.ARGOCD,),
    ),
    Check("H29", "secrets-encryption", "encryption plaintext"),
    Check("H30", "controllers", "unavailable generation rollout misscheduled add-on rancher-agent"),
    Check("H31", "dns", "no-endpoint cache"),
    Check("H32", "jobs", "failed running cron-job"),
    Check(
        "H33",
        "capacity",
        "pods overcommit quota-overcommit quota autoscaler disruption-budget",
    ),
    Check(
        "H34",
        "kubelets",
        "unreachable evictions client-certificate server-certificate pleg pod-start client-errors",
    ),
    Check(
        "H35",
        "api-servers",
        "down not-ready errors terminated client-errors aggregated vip",
    ),
    Check("H36", "namespaces", "terminating"),
    Check(
        "H37",
        "inventory",
        "node-added node-gone role address cni network profile part-added part-gone "
        "scaled-down endpoint",
    ),
    Check("H40", "kernel-tables", "pids file-descriptors conntrack"),
    Check(
        "H41",
        "raid-and-network",
        "bond receive-errors transmit-errors raid-degraded raid-disk",
    ),
    Check("H42", "load", "load cpu page-faults disk-queue"),
)
_BY_ID_OR_NAME: Final = {key.lower(): check for check in CHECKS for key in (check.id, check.name)}


def find_check(id_or_name: str) -> Check | None:
    """Return the check with that id or name, in any letter case."""
    return _BY_ID_OR_NAME.get(id_or_name.lower())


def explain_missing_part(cluster: Cluster, parts: Iterable[Part]) -> str:
    """Return a sentence about the first part that the cluster lacks, or "" if it has them all."""
    missing = next((part for part in parts if not cluster.has(part)), None)
    return f"this cluster has no {missing.description}" if missing else ""


def explain_left_out(cluster: Cluster, check_id: str) -> str:
    """Return why the check does not apply to the cluster, or "" if it applies."""
    check = find_check(check_id)
    return explain_missing_part(cluster, check.requires) if check else ""


def are_all_health_checks(keys: Iterable[str]) -> bool:
    """Return whether these keys of tests all belong to health checks."""
    return all(map(find_check, keys))
