"""The effects of the pods that are scheduled on this node, beyond their API objects.

The first Cilium agent makes the node Ready, and CoreDNS really runs.
"""

from __future__ import annotations

import datetime
import urllib.error
import urllib.request
from typing import TYPE_CHECKING, Any, Final

from . import containers, journal, kubelet, unit
from .paths import AGENT, COREDNS, PROGRAMS

if TYPE_CHECKING:
    from .api import Api, Json
    from .config import Config

CNI_ANNOTATION: Final = "machines-lab/cni"
"""The annotation that makes kwok's stages report the node as Ready."""

_COREDNS_CONTAINER: Final = "coredns"
_READINESS_PORT: Final = 8181
_PROBE_TIMEOUT_SECONDS: Final = 1.0
_TOKEN_LIFETIME_SECONDS: Final = 365 * 24 * 3600


class ScheduledPods:
    """The pods that the API has assigned to this node."""

    def __init__(self, api: Api, config: Config) -> None:
        self._api = api
        self._config = config
        self._has_cni = False

    def reconcile(self) -> None:
        """Start or stop containers to match the API, and report their readiness to it."""
        name = self._config.node_name
        try:
            response = self._api.request(
                "GET", f"/api/v1/pods?fieldSelector=spec.nodeName%3D{name}"
            )
            pods = [pod for pod in response["items"] if "deletionTimestamp" not in pod["metadata"]]
            self._reconcile_cni(pods)
            self._reconcile_coredns(_find_pod_by_app(pods, "kube-dns"))
        except unit.API_ERRORS as error:
            journal.info(f"Waiting for the pods of this node: {error}")

    def _reconcile_cni(self, pods: list[Json]) -> None:
        """Annotate the node as having a network once a Cilium agent is running on it."""
        agent = _find_pod_by_app(pods, "cilium")
        if self._has_cni or agent is None or agent.get("status", {}).get("phase") != "Running":
            return
        body = {"metadata": {"annotations": {CNI_ANNOTATION: "cilium"}}}
        self._api.request("PATCH", f"/api/v1/nodes/{self._config.node_name}", body)
        self._has_cni = True

    def _reconcile_coredns(self, pod: Json | None) -> None:
        """Run CoreDNS for the pod and report its readiness, or stop it if `pod` is None."""
        running = containers.read_scheduled_manifests().get(_COREDNS_CONTAINER)
        if pod is None:
            if running:
                containers.remove_scheduled_pod(_COREDNS_CONTAINER)
            return
        manifest = _build_coredns_manifest(pod)
        if manifest != running:
            self._write_coredns_config(pod)
            containers.add_scheduled_pod(_COREDNS_CONTAINER, manifest)
        self._report_readiness(pod, ready=self._is_coredns_ready())

    def _write_coredns_config(self, pod: Json) -> None:
        """Write the Corefile and credentials that a ConfigMap and a volume would provide."""
        COREDNS.mkdir(parents=True, exist_ok=True)
        COREDNS.chmod(0o700)
        (COREDNS / "kubeconfig").write_text(
            _render_kubeconfig(self._config.api_service, self._request_token(pod))
        )
        (COREDNS / "Corefile").write_text(_render_corefile(self._config.node_ip))

    def _request_token(self, pod: Json) -> str:
        """Request and return a service account token that is bound to the pod."""
        metadata, account = pod["metadata"], pod["spec"]["serviceAccountName"]
        reference = {
            "apiVersion": "v1",
            "kind": "Pod",
            "name": metadata["name"],
            "uid": metadata["uid"],
        }
        body = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {"expirationSeconds": _TOKEN_LIFETIME_SECONDS, "boundObjectRef": reference},
        }
        path = f"/api/v1/namespaces/{metadata['namespace']}/serviceaccounts/{account}/token"
        return str(self._api.request("POST", path, body)["status"]["token"])

    def _is_coredns_ready(self) -> bool:
        """Return whether CoreDNS passes its readiness probe."""
        url = f"http://{self._config.node_ip}:{_READINESS_PORT}/ready"
        try:
            with urllib.request.urlopen(url, timeout=_PROBE_TIMEOUT_SECONDS):
                return True
        except (urllib.error.URLError, OSError):
            return False

    def _report_readiness(self, pod: Json, *, ready: bool) -> None:
        """Update the pod's readiness in the API if it has changed."""
        status, expected = pod.get("status", {}), "True" if ready else "False"
        current = {entry["type"]: entry["status"] for entry in status.get("conditions", [])}
        if current.get("Ready", expected) == expected or not status.get("containerStatuses"):
            return
        now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        conditions = [
            {"type": kind, "status": expected, "lastTransitionTime": now}
            for kind in ("Ready", "ContainersReady")
        ]
        container_statuses = [{**entry, "ready": ready} for entry in status["containerStatuses"]]
        metadata = pod["metadata"]
        self._api.request(
            "PATCH",
            f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}/status",
            {"status": {"conditions": conditions, "containerStatuses": container_statuses}},
            patch="strategic-merge",
        )


def _find_pod_by_app(pods: list[Json], app: str) -> Json | None:
    """Return the first pod whose `k8s-app` label is `app`, or None."""
    matches = (pod for pod in pods if pod["metadata"].get("labels", {}).get("k8s-app") == app)
    return next(matches, None)


def _build_coredns_manifest(pod: Json) -> dict[str, Any]:
    """Return the manifest that runs the real CoreDNS program for this pod."""
    metadata = {key: pod["metadata"][key] for key in ("name", "namespace", "uid")}
    command = [str(PROGRAMS / "coredns"), "-conf", str(COREDNS / "Corefile")]
    return {
        "metadata": metadata,
        "spec": {"containers": [{"name": _COREDNS_CONTAINER, "command": command}]},
    }


def _render_kubeconfig(api_service: str, token: str) -> str:
    """Return a kubeconfig that reaches the API's Service address with a bearer token."""
    # Use the Service address, so that the requests of CoreDNS go through kube-proxy.
    cluster = {
        "server": f"https://{api_service}:443",
        "certificate-authority": f"{AGENT}/server-ca.crt",
    }
    return kubelet.render_kubeconfig(cluster, {"token": token})


def _render_corefile(address: str) -> str:
    """Return a CoreDNS configuration that serves the cluster's names on this address."""
    # The lab has no Internet access, so the second block returns NXDOMAIN for all other names.
    return f"""cluster.local:53 in-addr.arpa:53 ip6.arpa:53 {{
    bind {address}
    errors
    ready {address}:{_READINESS_PORT}
    kubernetes {{
        kubeconfig {COREDNS}/kubeconfig
        pods insecure
        fallthrough in-addr.arpa ip6.arpa
        ttl 30
    }}
    cache 30
    loadbalance
}}
.:53 {{
    bind {address}
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}
"""
