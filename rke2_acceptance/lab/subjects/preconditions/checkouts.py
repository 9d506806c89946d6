"""The Git repositories that the runbook is applied from (runbook 0, items 1 and 2)."""

from functools import cache

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.subjects.argocd.manifest import MANIFEST, text
from rke2_acceptance.lab.subjects.ceph.storage import FSID, POOL
from rke2_acceptance.lab.subjects.preconditions.gitwriter import History

_IGNORED = ".venv/\nansible/files/rke2/node-token\nansible/inventories/prod/hosts.json\n"
GROUP_VARS = "ansible/inventories/prod/group_vars/all.yml"
NAMES = {
    "vip": "rke2_api_vip",
    "pods": "rke2_cluster_cidr",
    "services": "rke2_service_cidr",
    "tls_san": "rke2_tls_san",
    "server_url": "rke2_server_url",
}
"""The variables that hold the cluster's facts; but for the last one the names are the lab's own."""
_SANS = "".join(f"  - {address}\n" for address in layout.TLS_SAN)
_VARIABLES = f"""\
# What all plays of the cluster share.
rke2_api_vip: {layout.VIP}
rke2_server_url: "https://{layout.VIP}:9345"
rke2_cluster_cidr: {layout.PODS}
rke2_service_cidr: {layout.SERVICES}
rke2_tls_san:
{_SANS}natgw_ceph_routing_enabled: false
natgw_ceph_address: ""
"""
_INSTALL = "- name: Create the configuration\n  ansible.builtin.template:\n"
_FOLDER = "- name: Create the folder\n  ansible.builtin.file:\n    mode: '0750'\n"


def _roles(content: str) -> dict[str, str]:
    return {f"ansible/roles/rke2-{role}/tasks/main.yml": content for role in ("server", "agent")}


def _ceph(cluster: str, monitor: str) -> dict[str, str]:
    values = f"csiConfig:\n  - clusterID: {cluster}\n    monitors:\n      - {monitor}\n"
    storage_class = (
        "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata:\n  name: ceph-rbd\n"
        f"provisioner: rbd.csi.ceph.com\nparameters:\n  clusterID: {cluster}\n  pool: {POOL}\n"
    )
    # Comments may still name what stood there.
    return {
        "kubernetes/ceph-csi/values.yaml": f"# clusterID: <cluster-id>, see README\n{values}",
        "kubernetes/ceph-csi/storageclass.yaml": storage_class,
    }


@cache
def infrastructure() -> History:
    """The infrastructure repository (runbook, STEP 0; handbook 2.1)."""
    first = {
        ".gitignore": _IGNORED,
        "ansible/playbooks/cilium.yml": "---\n",
        GROUP_VARS: _VARIABLES,
    }
    commits = {
        "Add the Cilium addon": first,
        "Add the agent role": _roles(_INSTALL),
        "Create /etc/rancher/rke2 before templating": _roles(_FOLDER + _INSTALL),
        "Add the workers' playbook": {"ansible/playbooks/rke2-workers.yml": "---\n"},
        "Add Argo CD": {"kubernetes/gitops/app.root.yaml": "kind: Application\n", MANIFEST: text()},
        "Add the CSI driver": _ceph("<cluster-id>", "<MONValue1>"),
        "Name the Ceph cluster": _ceph(FSID, "192.168.96.10:6789"),
    }
    return History(commits, wanted=2)


@cache
def docs() -> History:
    """The repository of the design documents."""
    commits = {
        "Begin": {"README.md": "Design documents.\n"},
        "Decide on the API endpoint and on Cilium as the first addon": {
            "docs/decisions/ADR-0004-rke2-api-endpoint.md": "Accepted.\n",
            "docs/decisions/ADR-0005-cilium-first-addon.md": "Accepted.\n",
        },
        "Say more": {"README.md": "Design documents of the platform.\n"},
    }
    return History(commits, wanted=1)
