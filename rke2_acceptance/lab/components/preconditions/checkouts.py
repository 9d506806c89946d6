"""The Git repositories that the runbook is applied from (runbook 0, items 1 and 2).

They are written directly, so that commits are reproducible and git need not run.
"""

import hashlib
import struct
import zlib
from functools import cache
from pathlib import Path

from rke2_acceptance.lab.components.argocd.manifest import (
    ARGOCD_MANIFEST_PATH,
    build_argocd_manifest,
)
from rke2_acceptance.lab.components.ceph.network import GATEWAY_CEPH_ADDRESS
from rke2_acceptance.lab.components.ceph.storage import (
    CEPH_FSID,
    CEPH_POOL,
    CSI_SECRET,
    STORAGE_CLASS,
)
from rke2_acceptance.lab.model.layout import Layout

_AUTHOR = "Operator <operator@lab>"
_FIRST_COMMIT_EPOCH = 1788000000
_FILE_MODE, _DIRECTORY_MODE = 0o100644, 0o040000
_GIT_CONFIG = "[core]\n\trepositoryformatversion = 0\n\tfilemode = true\n\tbare = false"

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
COMMITS_SINCE = {"routing": 2, "csi": 1}
"""How many commits a checkout lacks if it was last pulled before each change of phase F."""
_CONFIG_TASK = "- name: Create the configuration\n  ansible.builtin.template:\n"
_DIRECTORY_TASK = "- name: Create the folder\n  ansible.builtin.file:\n    mode: '0750'\n"


class GitHistory:
    """A repository's reviewed branch, built from the message and new files of each commit."""

    def __init__(self, files_by_message: dict[str, dict[str, str]], required_commit: int) -> None:
        # The oldest commit comes first.
        self.commits: list[str] = []
        self.commit_times: list[int] = []
        self._objects: dict[str, bytes] = {}
        self.files_by_commit: list[dict[str, bytes]] = []
        files, parent = dict[str, bytes](), ""
        for hour, (message, added) in enumerate(files_by_message.items()):
            files = files | {path: text.encode() for path, text in added.items()}
            self.commit_times.append(_FIRST_COMMIT_EPOCH + 3600 * hour)
            signature = f"{_AUTHOR} {self.commit_times[-1]} +0000"
            tree = self._store_tree(files).hex()
            text = f"tree {tree}\n{parent}author {signature}\ncommitter {signature}\n\n{message}\n"
            self.commits.append(self._store_object("commit", text.encode()).hex())
            self.files_by_commit.append(files)
            parent = f"parent {self.commits[-1]}\n"
        # A checkout must contain this commit.
        self.required_commit = self.commits[required_commit]

    def check_out(self, folder: Path, state: str, missing_commits: int = 0) -> None:
        """Write a clone of the main branch in the given state, or a correct one if it is empty."""
        head_index = -1 - missing_commits
        if state == "behind":
            head_index = self.commits.index(self.required_commit) - 1
        texts = {"HEAD": "ref: refs/heads/main", "config": _GIT_CONFIG}
        texts["refs/heads/main"] = self.commits[head_index]
        if state != "unfetched":
            texts["refs/remotes/origin/main"] = self.commits[-2 if state == "unreviewed" else -1]
        files = {f".git/{name}": f"{text}\n".encode() for name, text in texts.items()}
        files[".git/index"] = self._build_index(self.files_by_commit[head_index])
        for digest, content in self._objects.items():
            files[f".git/objects/{digest[:2]}/{digest[2:]}"] = zlib.compress(content, 1)
        (folder / ".git/info").mkdir(parents=True, exist_ok=True)
        for path, content in (files | self.files_by_commit[head_index]).items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_bytes(content)

    def _store_tree(self, files: dict[str, bytes], prefix: str = "") -> bytes:
        """Store the files under the prefix as a tree object and return its binary digest."""
        entries = (
            path.removeprefix(prefix).partition("/") for path in files if path.startswith(prefix)
        )
        body = b""
        # Git sorts a directory as if its name ended with a slash.
        for name in sorted({first + slash for first, slash, _ in entries}):
            if name.endswith("/"):
                body += f"{_DIRECTORY_MODE:o} {name[:-1]}\0".encode() + self._store_tree(
                    files, prefix + name
                )
            else:
                body += f"{_FILE_MODE:o} {name}\0".encode() + self._store_object(
                    "blob", files[prefix + name]
                )
        return self._store_object("tree", body)

    def _store_object(self, kind: str, content: bytes) -> bytes:
        """Store a Git object and return its binary SHA-1 digest."""
        encoded = f"{kind} {len(content)}\0".encode() + content
        digest = hashlib.sha1(encoded, usedforsecurity=False).digest()
        self._objects[digest.hex()] = encoded
        return digest

    def _build_index(self, files: dict[str, bytes]) -> bytes:
        """Store the files as Git blobs and return the bytes of an index that lists them."""
        body = struct.pack(">4sII", b"DIRC", 2, len(files))
        for path, content in sorted(files.items()):
            # Timestamps of 0 make Git compare the file's content instead of trusting the index.
            entry = struct.pack(">10I", 0, 0, 0, 0, 0, 0, _FILE_MODE, 0, 0, len(content))
            entry += (
                self._store_object("blob", content) + struct.pack(">H", len(path)) + path.encode()
            )
            body += entry + b"\0" * (8 - len(entry) % 8)
        return body + hashlib.sha1(body, usedforsecurity=False).digest()


def _render_group_vars(layout: Layout, ceph_address: str = "") -> str:
    """Return the Ansible group variables that describe the cluster."""
    names = "".join(f"  - {name}\n" for name in layout.tls_san)
    return f"""\
# What all plays of the cluster share.
rke2_api_vip: {layout.vip}
rke2_server_url: "https://{layout.join_endpoint}"
rke2_cluster_cidr: {layout.pod_cidr}
rke2_service_cidr: {layout.service_cidr}
rke2_tls_san:
{names}natgw_ceph_routing_enabled: {"true" if ceph_address else "false"}
natgw_ceph_address: "{ceph_address}"
"""


def _build_role_files(content: str) -> dict[str, str]:
    """Map the task files of the RKE2 server and agent Ansible roles to the content."""
    return {f"ansible/roles/rke2-{role}/tasks/main.yml": content for role in ("server", "agent")}


def _build_ceph_csi_files(layout: Layout, cluster_id: str, monitor: str) -> dict[str, str]:
    """Return the contents of the Ceph CSI Helm values and StorageClass files, by path."""
    ceph = layout.ceph
    values = f"csiConfig:\n  - clusterID: {cluster_id}\n    monitors:\n      - {monitor}\n"
    storage_class = (
        "apiVersion: storage.k8s.io/v1\nkind: StorageClass\n"
        f"metadata:\n  name: {ceph.storage_class if ceph else STORAGE_CLASS}\n"
        "provisioner: rbd.csi.ceph.com\nallowVolumeExpansion: true\n"
        f"parameters:\n  clusterID: {cluster_id}\n  pool: {ceph.pool if ceph else CEPH_POOL}\n"
    )
    namespace, secret = CSI_SECRET
    for operation in ("provisioner", "controller-expand", "node-stage"):
        key = f"csi.storage.k8s.io/{operation}-secret"
        storage_class += f"  {key}-name: {secret}\n  {key}-namespace: {namespace}\n"
    # A comment may still contain the placeholder, and checks must tolerate that.
    return {
        "kubernetes/ceph-csi/values.yaml": f"# clusterID: <cluster-id>, see README\n{values}",
        "kubernetes/ceph-csi/storageclass.yaml": storage_class,
    }


@cache
def build_infrastructure_history(layout: Layout | None = None) -> GitHistory:
    """Return the history of the infrastructure repository (runbook, STEP 0; handbook 2.1)."""
    layout = layout or Layout.from_node_count(3)
    first = {
        ".gitignore": _GITIGNORE,
        "ansible/playbooks/cilium.yml": "---\n",
        GROUP_VARS_PATH: _render_group_vars(layout),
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
        "Add the CSI driver": _build_ceph_csi_files(layout, "<cluster-id>", "<MONValue1>"),
        "Route the nodes to Ceph": {
            GROUP_VARS_PATH: _render_group_vars(layout, GATEWAY_CEPH_ADDRESS)
        },
        "Name the Ceph cluster": _build_ceph_csi_files(layout, CEPH_FSID, "192.168.96.10:6789"),
    }
    for path, text in layout.reviewed_files:
        last_change = next((files for files in reversed(commits.values()) if path in files), first)
        last_change[path] = text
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
