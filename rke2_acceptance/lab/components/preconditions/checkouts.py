"""The Git repositories that the runbook is applied from (runbook 0, items 1 and 2)."""

from functools import cache

from rke2_acceptance.lab.components.argocd.manifest import (
    ARGOCD_MANIFEST_PATH,
    build_argocd_manifest,
)
from rke2_acceptance.lab.components.ceph.storage import CEPH_FSID, CEPH_POOL
from rke2_acceptance.lab.components.preconditions.git_writer import GitHistory
from rke2_acceptance.lab.model.layout import Layout

_GITIGNORE = ".venv/\nansible/files/rke2/node-token\nansible/inventories/prod/hosts.json\n"
GROUP_VARS_PATH = "ansible/inventories/prod/group_vars/all.yml"
GROUP_VAR_NAMES = {
    "vip": "rke2_api_vip",
    "pods": "rke2_cluster_cidr",
    "services": "rke2_service_cidr",
    "tls_san": "rke2_tls_san",
    "server_url": "rke2_server_url",
}
"""The Ansible variables for the cluster's settings.

All names but the last are made up.
"""
_CONFIG_TASK = "- name: Create the configuration\n  ansible.builtin.template:\n"
_DIRECTORY_TASK = "- name: Create the folder\n  ansible.builtin.file:\n    mode: '0750'\n"


def _render_group_vars(layout: Layout) -> str:
    """Return the Ansible group variables that describe the cluster."""
    names = "".join(f"  - {name}\n" for name in layout.tls_san)
    return f"""\
# What all plays of the cluster share.
rke2_api_vip: {layout.vip}
rke2_server_url: "https://{layout.join_endpoint}"
rke2_cluster_cidr: {layout.pod_cidr}
rke2_service_cidr: {layout.service_cidr}
rke2_tls_san:
{names}natgw_ceph_routing_enabled: false
natgw_ceph_address: ""
"""


def _build_role_files(content: str) -> dict[str, str]:
    """Map the task files of the RKE2 server and agent Ansible roles to the content."""
    return {f"ansible/roles/rke2-{role}/tasks/main.yml": content for role in ("server", "agent")}


def _build_ceph_csi_files(cluster_id: str, monitor: str) -> dict[str, str]:
    """Return the contents of the Ceph CSI Helm values and StorageClass files, by path."""
    values = f"csiConfig:\n  - clusterID: {cluster_id}\n    monitors:\n      - {monitor}\n"
    storage_class = (
        "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata:\n  name: ceph-rbd\n"
        f"provisioner: rbd.csi.ceph.com\nparameters:\n  clusterID: {cluster_id}\n  pool: "
        f"{CEPH_POOL}\n"
    )
    # A comment may still contain the placeholder, and checks must tolerate that.
    return {
        "kubernetes/ceph-csi/values.yaml": f"# clusterID: <cluster-id>, see README\n{values}",
        "kubernetes/ceph-csi/storageclass.yaml": storage_class,
    }


@cache
def build_infrastructure_history(layout: Layout | None = None) -> GitHistory:
    """Return the history of the infrastructure repository (runbook, STEP 0; handbook 2.1)."""
    first = {
        ".gitignore": _GITIGNORE,
        "ansible/playbooks/cilium.yml": "---\n",
        GROUP_VARS_PATH: _render_group_vars(layout or Layout.from_node_count(3)),
    }
    commits = {
        "Add the Cilium addon": first,
        "Add the agent role": _build_role_files(_CONFIG_TASK),
        "Create /etc/rancher/rke2 before templating": _build_role_files(
            _DIRECTORY_TASK + _CONFIG_TASK
        ),
        "Add the workers' playbook": {"ansible/playbooks/rke2-workers.yml": "---\n"},
        "Add Argo CD": {
            "kubernetes/gitops/app.root.yaml": "kind: Application\n",
            ARGOCD_MANIFEST_PATH: build_argocd_manifest(),
        },
        "Add the CSI driver": _build_ceph_csi_files("<cluster-id>", "<MONValue1>"),
        "Name the Ceph cluster": _build_ceph_csi_files(CEPH_FSID, "192.168.96.10:6789"),
    }
    return GitHistory(commits, required_commit=2)


@cache
def build_docs_history() -> GitHistory:
    """Return the history of the repository with the design documents."""
    commits = {
        "Begin": {"README.md": "Design documents.\n"},
        "Decide on the API endpoint and on Cilium as the first addon": {
            "docs/decisions/ADR-0004-rke2-api-endpoint.md": "Accepted.\n",
            "docs/decisions/ADR-0005-cilium-first-addon.md": "Accepted.\n",
        },
        "Say more": {"README.md": "Design documents of the platform.\n"},
    }
    return GitHistory(commits, required_commit=1)
