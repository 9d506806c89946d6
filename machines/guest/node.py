"""This node in the Kubernetes API: the Node object and the mirror pods, as a kubelet keeps them."""

from __future__ import annotations

import datetime
import http.client
import json
import platform
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from . import containers, journal
from .api import ApiError
from .paths import VERSION

if TYPE_CHECKING:
    from collections.abc import Mapping

    from .api import Api, Json
    from .config import Config

_PODS_URL_PATH: Final = "/api/v1/namespaces/kube-system/pods"
_KUBELET_PORT: Final = 10250
_MIRROR_ANNOTATION: Final = "kubernetes.io/config.mirror"
# systemd-nspawn gives every boot of a machine a new boot ID, as a kernel does.
_BOOT_ID_PATH: Final = Path("/proc/sys/kernel/random/boot_id")


class Node:
    """This node's objects in the Kubernetes API."""

    def __init__(self, api: Api, config: Config) -> None:
        self._api = api
        self._config = config
        self._path = f"/api/v1/nodes/{config.node_name}"

    def register(self, labels: Mapping[str, str], annotations: Mapping[str, str]) -> None:
        """Create or update the Node with its status and these extra labels and annotations.

        Raises:
            ApiError, OSError, http.client.HTTPException: The API request failed.
        """
        name = self._config.node_name
        metadata = self._build_metadata(labels, annotations)
        registered: Json = {}
        try:
            registered = self._api.request("PATCH", self._path, {"metadata": metadata})
        except ApiError as error:
            if error.status != http.client.NOT_FOUND:
                raise
            journal.info(f"Attempting to register node {name}")
            spec = {"providerID": f"rke2://{name}"}
            body = {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec}
            self._api.request("POST", "/api/v1/nodes", body)
        status = self._build_status()
        # A kubelet reports its conditions as soon as it starts, whereas kwok waits for a minute.
        conditions = registered.get("status", {}).get("conditions", [])
        if any(condition["type"] == "Ready" for condition in conditions):
            status["conditions"] = [{"type": "Ready", "lastHeartbeatTime": _format_current_time()}]
        self._patch_status(status)
        previous_boot_id = registered.get("status", {}).get("nodeInfo", {}).get("bootID")
        if previous_boot_id and previous_boot_id != status["nodeInfo"]["bootID"]:
            self._report_reboot()

    def _report_reboot(self) -> None:
        """Add a restart to each running container, which a kubelet does but kwok does not."""
        now = _format_current_time()
        query = f"fieldSelector=spec.nodeName%3D{self._config.node_name},status.phase%3DRunning"
        for pod in self._api.request("GET", f"/api/v1/pods?{query}")["items"]:
            statuses = pod["status"].get("containerStatuses", [])
            for status in statuses:
                status["restartCount"] += 1
                status["lastState"] = {
                    "terminated": {"exitCode": 255, "reason": "Unknown", "finishedAt": now}
                }
                status["state"] = {"running": {"startedAt": now}}
            path = "/api/v1/namespaces/{namespace}/pods/{name}/status".format(**pod["metadata"])
            self._api.request("PATCH", path, {"status": {"containerStatuses": statuses}})

    def patch_metadata(self, labels: Mapping[str, str], annotations: Mapping[str, str]) -> None:
        """Add RKE2's labels and annotations, and these extra ones, to the existing Node.

        Raises:
            ApiError, OSError, http.client.HTTPException: The API request failed.
        """
        metadata = self._build_metadata(labels, annotations)
        self._api.request("PATCH", self._path, {"metadata": metadata})

    def set_voter_condition(self, *, is_voter: bool) -> None:
        """Set the condition `EtcdIsVoter`, as the server's etcd controller does.

        Raises:
            ApiError, OSError, http.client.HTTPException: The API request failed.
        """
        status, reason = ("True", "MemberNotLearner") if is_voter else ("False", "MemberIsLearner")
        now = _format_current_time()
        current = self._api.request("GET", self._path).get("status", {}).get("conditions", [])
        previous: Json = next((entry for entry in current if entry["type"] == "EtcdIsVoter"), {})
        condition = {
            "type": "EtcdIsVoter",
            "status": status,
            "reason": reason,
            "message": "Node is a voting member of the etcd cluster"
            if is_voter
            else "Node is a learner",
            "lastHeartbeatTime": now,
            "lastTransitionTime": previous.get("lastTransitionTime", now)
            if previous.get("status") == status
            else now,
        }
        self._patch_status({"conditions": [condition]})

    def sync_mirror_pods(self) -> None:
        """Create missing mirror pods, and delete those whose manifest changed or was removed.

        Raises:
            ApiError, OSError, http.client.HTTPException: The API request failed.
        """
        manifests = {
            manifest["metadata"]["name"]: manifest
            for manifest in containers.read_static_manifests().values()
        }
        uid = self._api.request("GET", self._path)["metadata"]["uid"]
        response = self._api.request(
            "GET", f"{_PODS_URL_PATH}?fieldSelector=spec.nodeName%3D{self._config.node_name}"
        )
        present = {
            pod["metadata"]["name"]: pod["metadata"]["annotations"][_MIRROR_ANNOTATION]
            for pod in response["items"]
            if _MIRROR_ANNOTATION in pod["metadata"].get("annotations", {})
        }
        unchanged = {
            name
            for name, manifest in manifests.items()
            if present.get(name) == containers.get_pod_uid(manifest)
        }
        for name in present.keys() - unchanged:
            self._api.request("DELETE", f"{_PODS_URL_PATH}/{name}?gracePeriodSeconds=0")
        for name in manifests.keys() - unchanged:
            self._api.request(
                "POST",
                _PODS_URL_PATH,
                _build_mirror_pod(manifests[name], self._config.node_name, uid),
            )

    def _build_metadata(self, labels: Mapping[str, str], annotations: Mapping[str, str]) -> Json:
        """Return the Node's name, and RKE2's labels and annotations with these extra ones."""
        name = self._config.node_name
        role = "server" if "node-role.kubernetes.io/control-plane" in labels else "agent"
        return {
            "name": name,
            "labels": {
                "beta.kubernetes.io/arch": "amd64",
                "beta.kubernetes.io/instance-type": "rke2",
                "beta.kubernetes.io/os": "linux",
                "kubernetes.io/arch": "amd64",
                "kubernetes.io/hostname": name,
                "kubernetes.io/os": "linux",
                "node.kubernetes.io/instance-type": "rke2",
                **labels,
            },
            "annotations": {
                "rke2.io/hostname": name,
                "rke2.io/internal-ip": self._config.node_ip,
                "rke2.io/node-args": json.dumps([role, *self._config.arguments]),
                **annotations,
            },
        }

    def _patch_status(self, status: Json) -> None:
        """Merge the fields into the status of this node's Node object in the API."""
        self._api.request(
            "PATCH", f"{self._path}/status", {"status": status}, patch="strategic-merge"
        )

    def _build_status(self) -> Json:
        """Return the addresses, capacity and system information that a kubelet reports."""
        size = {"cpu": "2", "memory": "8Gi", "pods": "110", "ephemeral-storage": "40Gi"}
        return {
            "addresses": [
                {"type": "InternalIP", "address": self._config.node_ip},
                {"type": "Hostname", "address": self._config.node_name},
            ],
            "capacity": size,
            "allocatable": size,
            "daemonEndpoints": {"kubeletEndpoint": {"Port": _KUBELET_PORT}},
            "nodeInfo": {
                "architecture": "amd64",
                "bootID": _BOOT_ID_PATH.read_text().strip(),
                "containerRuntimeVersion": "containerd://2.2.5-k3s1",
                "kernelVersion": platform.release(),
                "kubeProxyVersion": "",
                "kubeletVersion": VERSION,
                "machineID": Path("/etc/machine-id").read_text().strip(),
                "operatingSystem": "linux",
                "osImage": platform.freedesktop_os_release()["PRETTY_NAME"],
                "systemUUID": Path("/etc/machine-id").read_text().strip(),
            },
        }


def _build_mirror_pod(manifest: dict[str, Any], node: str, node_uid: str) -> Json:
    """Return the mirror pod that represents a static pod's manifest in the API."""
    digest = containers.get_pod_uid(manifest)
    metadata = {
        **{key: value for key, value in manifest["metadata"].items() if key != "uid"},
        "annotations": {
            "kubernetes.io/config.hash": digest,
            _MIRROR_ANNOTATION: digest,
            "kubernetes.io/config.seen": _format_current_time(),
            "kubernetes.io/config.source": "file",
        },
        "ownerReferences": [
            {
                "apiVersion": "v1",
                "kind": "Node",
                "name": node,
                "uid": node_uid,
                "controller": True,
            }
        ],
    }
    spec = {
        **manifest["spec"],
        "nodeName": node,
        "tolerations": [{"effect": "NoExecute", "operator": "Exists"}],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def _format_current_time() -> str:
    """Return the current UTC time as an RFC 3339 timestamp."""
    return datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
