"""The id and the name of every health check. H23 and H28 are reserved for upgrades.

A check is declared here, and its functions in health's registry. The inventory's waivers, the
reports and the command line need a check's name and access, and may not import its functions. A
decorator could therefore replace only the tables of the registry. A check's functions may be in
several modules, so their order would then follow the order of imports.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from rke2_acceptance.cluster.inventory.access import MISSING_ACCESS, Access, Reason, ReasonCode
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.findings.catalog import list_codes
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster


class Check(NamedTuple):
    """A health check.

    Attributes:
        requires: The parts without which the check is left out.
        access: The access without which the check is left out.
        host_portion: What it leaves out without SSH, if the rest of it can run.
        proxy_portion: What it leaves out without `nodes/proxy`.
        has_api_evidence: Whether the API can show that it fails, although not that it passes.
            Without SSH, it is then selected only if there is something to report.
        partial_claim: What a PASS means if portions were not checked, where the whole claim would
            mention them.
        may_measure_nothing: Whether all its portions can be left out while it runs. Each of them
            records a value, so a pass without one is shown as left out.
    """

    id: str
    name: str
    requires: tuple[Part, ...] = ()
    access: Access = Access.OBJECTS
    host_portion: str = ""
    proxy_portion: str = ""
    has_api_evidence: bool = False
    partial_claim: str = ""
    may_measure_nothing: bool = False

    def list_unreachable_portions(self, access: Access) -> dict[str, str]:
        """Return the portions that need more access than this, each with the reason."""
        portions = {Access.HOSTS: self.host_portion, Access.PROXY: self.proxy_portion}
        return {
            portion: Reason(MISSING_ACCESS[needed], ReasonCode.NO_ACCESS)
            for needed, portion in portions.items()
            if portion and access < needed
        }

    @property
    def codes(self) -> tuple[str, ...]:
        """Return the finding codes that a waiver can name."""
        return list_codes(self.id)


_ETCD: Final = (Part.ETCD,)
_FILES: Final = "the certificates' files"
CHECKS: Final = (
    Check(
        "H1",
        "node-certificates",
        access=Access.HOSTS,
        host_portion=_FILES,
        has_api_evidence=True,
        may_measure_nothing=True,
    ),
    Check("H2", "supervisor-certificate", access=Access.HOSTS),
    Check(
        "H3",
        "ca-certificates",
        access=Access.HOSTS,
        host_portion=_FILES,
        has_api_evidence=True,
        may_measure_nothing=True,
    ),
    Check(
        "H4",
        "kubeconfig-certificate",
        (Part.KUBECONFIG,),
        access=Access.HOSTS,
        host_portion="the admin host's kubeconfig",
        has_api_evidence=True,
    ),
    Check(
        "H5",
        "snapshots",
        _ETCD,
        host_portion="the snapshots' files",
        partial_claim="Every etcd node has recorded a snapshot on schedule.",
    ),
    Check(
        "H6",
        "snapshot-copies",
        _ETCD,
        host_portion="copies on the admin host",
        partial_claim="The snapshots' records show no failed upload and no change of the token.",
    ),
    Check("H7", "etcd-quota", _ETCD, access=Access.HOSTS),
    Check("H8", "etcd-consistency", _ETCD, access=Access.HOSTS),
    Check("H9", "etcd-performance", _ETCD, access=Access.HOSTS),
    Check("H10", "etcd-members", _ETCD, access=Access.HOSTS),
    Check("H11", "disks-and-memory", access=Access.HOSTS),
    Check("H12", "clocks", access=Access.HOSTS),
    Check("H13", "services", access=Access.HOSTS),
    Check("H14", "oom-kills", host_portion="the kernels' OOM kills"),
    Check(
        "H15",
        "versions",
        host_portion="binaries and etcd's version",
        partial_claim="All kubelets and control-plane pods run the same version.",
    ),
    Check("H16", "nodes"),
    Check("H17", "pods"),
    Check("H18", "leader-leases", may_measure_nothing=True),
    Check("H19", "charts"),
    Check(
        "H20",
        "volumes",
        host_portion="connections to Ceph",
        proxy_portion="free space",
        partial_claim="Volumes are bound and attached.",
    ),
    Check(
        "H21",
        "webhooks",
        host_portion="the calls of each API server",
        partial_claim="No required admission webhook lacks an endpoint or a valid CA.",
    ),
    Check("H22", "api-services"),
    Check("H24", "keepalived", (Part.KEEPALIVED,), access=Access.HOSTS),
    Check(
        "H25",
        "cilium",
        (Part.CILIUM,),
        host_portion="the agents' status and settings, and the tunnel",
        partial_claim="Cilium runs, and has identities left.",
    ),
    Check("H26", "hubble", (Part.HUBBLE, Part.CILIUM_CLI), access=Access.HOSTS),
    Check("H27", "argocd", (Part.ARGOCD,)),
    Check("H29", "secrets-encryption", access=Access.HOSTS),
    Check("H30", "controllers"),
    Check("H31", "dns"),
    Check("H32", "jobs"),
    Check("H33", "capacity"),
    Check("H34", "kubelets", access=Access.PROXY, may_measure_nothing=True),
    Check(
        "H35",
        "api-servers",
        host_portion="each API server and the VIP",
        partial_claim="The API answers at its endpoint.",
        may_measure_nothing=True,
    ),
    Check("H36", "namespaces"),
    Check("H37", "inventory", host_portion="what is installed on the hosts"),
    Check("H38", "traffic"),
    Check("H40", "kernel-tables", access=Access.HOSTS),
    Check("H41", "raid-and-network", access=Access.HOSTS),
    Check("H42", "load", access=Access.HOSTS),
)
_BY_ID_OR_NAME: Final = {key.lower(): check for check in CHECKS for key in (check.id, check.name)}


def find_check(id_or_name: str) -> Check | None:
    """Return the check with that id or name, in any letter case."""
    return _BY_ID_OR_NAME.get(id_or_name.lower())


def explain_missing_part(cluster: Cluster, parts: Iterable[Part]) -> str:
    """Return a sentence about the first part that the cluster lacks, or "" if it has them all."""
    missing = next((part for part in parts if not cluster.has(part)), None)
    return missing.absence if missing else ""


def explain_left_out(cluster: Cluster, check_id: str) -> str:
    """Return why the check does not apply to the cluster, or "" if it applies."""
    check = find_check(check_id)
    if check is None or (check.has_api_evidence and cluster.is_api_only):
        return ""
    # Without the access, nothing is known about the check's parts either.
    return explain_missing_access(cluster, check_id) or explain_missing_part(
        cluster, check.requires
    )


def explain_missing_access(cluster: Cluster, check_id: str) -> str:
    """Return why this run cannot read what the check needs, or "" if it can."""
    check = find_check(check_id)
    if check and cluster.access < check.access:
        return Reason(MISSING_ACCESS[check.access], ReasonCode.NO_ACCESS)
    return ""


def are_all_health_checks(keys: Iterable[str]) -> bool:
    """Return whether these keys of tests all belong to health checks."""
    return all(map(find_check, keys))
