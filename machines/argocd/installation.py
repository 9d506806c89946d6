"""Installs Argo CD as the runbook does, from a manifest that the lab writes.

The manifest's pods run no process. The controller, repo-server, server and Redis are systemd units
on the worker that has those pods, and its kubelet forwards the server's port.
"""

import base64
import json
from typing import Any, Final

import yaml

from machines import cluster, topology, workers
from machines.argocd import repository
from machines.argocd.programs import ARGOCD_PATH, install_programs, start_service
from machines.console import progress_step
from machines.container import Container

NAMESPACE: Final = "argocd"
MANIFEST_PATH: Final = (
    f"kubernetes/gitops/bootstrap/argocd-install-v{topology.ARGOCD_VERSION}/install.yaml"
)
USER: Final = f"system:serviceaccount:{NAMESPACE}:argocd"
"""The user of all components in the audit log."""

_BASTION: Final = Container(topology.BASTION)
_WORKER: Final = Container(topology.WORKERS[0])
_STATE_DIR: Final = "/var/lib/argocd"
_TIMEOUT_SECONDS: Final = 120.0
_SERVER_PORT: Final = 8080
"""The port to which `kwok.yaml` forwards."""
_REDIS: Final = "--redis=127.0.0.1:6379"
_REPO_SERVER: Final = "--repo-server=127.0.0.1:8081"
_OPTIONS_BY_COMPONENT: Final = {
    "argocd-repo-server": (_REDIS, "--address=127.0.0.1"),
    "argocd-server": (_REDIS, _REPO_SERVER, "--address=127.0.0.1", f"--port={_SERVER_PORT}"),
    "argocd-application-controller": (_REDIS, _REPO_SERVER),
}
_ENVIRONMENT: Final = {
    "HOME": _STATE_DIR,
    "KUBECONFIG": f"{_STATE_DIR}/kubeconfig",
    "ARGOCD_FAKE_IN_CLUSTER": "true",
    "ARGOCD_GPG_ENABLED": "false",
    "ARGOCD_TLS_DATA_PATH": f"{_STATE_DIR}/tls",
    "ARGOCD_SSH_DATA_PATH": _STATE_DIR,
    "ARGOCD_PLUGINSOCKFILEPATH": _STATE_DIR,
}
_WORKLOAD_KINDS: Final = {
    "argocd-application-controller": "StatefulSet",
    "argocd-applicationset-controller": "Deployment",
    "argocd-dex-server": "Deployment",
    "argocd-notifications-controller": "Deployment",
    "argocd-redis": "Deployment",
    "argocd-repo-server": "Deployment",
    "argocd-server": "Deployment",
}


def render_manifest() -> str:
    """Return the least that Argo CD needs to run, and the workloads that G.1 looks for."""
    account = {"kind": "ServiceAccount", "name": "argocd", "namespace": NAMESPACE}
    documents = [
        *map(build_definition, ("Application", "ApplicationSet", "AppProject")),
        _build_object("v1", "ConfigMap", "argocd-cm"),
        _build_object("v1", "ConfigMap", "argocd-rbac-cm"),
        _build_object("v1", "Secret", "argocd-secret"),
        _build_object("v1", "ServiceAccount", account["name"]),
        _build_object(
            "rbac.authorization.k8s.io/v1",
            "ClusterRoleBinding",
            account["name"],
            roleRef={"kind": "ClusterRole", "name": "cluster-admin"},
            subjects=[account],
        ),
        # The CLI finds the server's pods by this Service's labels.
        _build_object("v1", "Service", "argocd-server", spec={"ports": [{"port": _SERVER_PORT}]}),
        *(_build_workload(kind, name) for name, kind in _WORKLOAD_KINDS.items()),
    ]
    return yaml.safe_dump_all(documents, sort_keys=False)


def _build_object(api_version: str, kind: str, name: str, **fields: object) -> dict[str, Any]:
    """Return an object with the labels by which Argo CD finds its parts."""
    labels = {
        "app.kubernetes.io/name": name,
        "app.kubernetes.io/component": name.removeprefix("argocd-"),
        "app.kubernetes.io/part-of": "argocd",
    }
    metadata = {"name": name, "labels": labels}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def build_definition(kind: str, group: str = "argoproj.io") -> dict[str, Any]:
    """Return a CRD that accepts any field."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": group,
        "scope": "Namespaced",
        "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}],
    }
    return _build_object(
        "apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{group}", spec=spec
    )


def _build_workload(kind: str, name: str) -> dict[str, Any]:
    """Return a workload with one pod, on the worker where the components run."""
    labels = {"app.kubernetes.io/name": name}
    pod = {
        "nodeName": _WORKER.machine.name,
        "containers": [{"name": name, "image": f"argocd:v{topology.ARGOCD_VERSION}"}],
    }
    template = {"metadata": {"labels": dict(labels)}, "spec": pod}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    return _build_object("apps/v1", kind, name, spec=spec)


def install_argocd() -> None:
    """Start the Git server and Argo CD on a lab in phase D, and log in on the bastion.

    Raises:
        LabError: A program could not be installed, or did not start.
    """
    install_programs(_BASTION, _WORKER)
    with progress_step("starting the Git server, Redis and Argo CD"):
        _WORKER.write_file(f"{_STATE_DIR}/tls/{repository.HOST}", repository.start_git_server())
        manifest = render_manifest()
        repository.commit_files("Pin Argo CD's manifest", {MANIFEST_PATH: manifest})
        cluster.kubectl("create", "namespace", NAMESPACE)
        kubectl("apply", "--filename=-", stdin=manifest)
        kubectl("wait", "--for=condition=Established", "customresourcedefinitions", "--all")
        _WORKER.write_file(_ENVIRONMENT["KUBECONFIG"], _render_kubeconfig(), mode=0o600)
        start_service(
            _WORKER, "argocd-redis", ["redis-server", "--bind", "127.0.0.1", "--save", ""]
        )
        for name, options in _OPTIONS_BY_COMPONENT.items():
            environment = {**_ENVIRONMENT, "ARGOCD_BINARY_NAME": name}
            start_service(_WORKER, name, [ARGOCD_PATH, *options], environment)
        _WORKER.wait_until(
            "login to Argo CD", _log_in, timeout=_TIMEOUT_SECONDS, journal_unit="argocd-*"
        )


def _render_kubeconfig() -> str:
    """Return the kubeconfig that takes the place of a pod's service account."""
    kubeconfig = yaml.safe_load(_BASTION.read_file(workers.ADMIN_KUBECONFIG_PATH))
    token = kubectl("create", "token", "argocd", "--duration=168h").strip()
    kubeconfig["users"][0]["user"] = {"token": token}
    kubeconfig["contexts"][0]["context"]["namespace"] = NAMESPACE
    return json.dumps(kubeconfig)


def _log_in() -> bool:
    """Log the bastion's user in as the administrator. A failure raises `LabError`."""
    # An error repeats the command, so the password is not part of it.
    run_argocd('login --username=admin --password="$(cat)"', stdin=read_admin_password())
    return True


def run_argocd(arguments: str, stdin: str | None = None) -> None:
    """Run the CLI in a shell of the bastion's user, and raise `LabError` if it fails."""
    command = (
        f"KUBECONFIG={workers.ADMIN_KUBECONFIG_PATH} argocd {arguments} "
        f"--port-forward --port-forward-namespace={NAMESPACE}"
    )
    argv = ("runuser", "--login", topology.SSH_USER, f"--command={command}")
    _BASTION.check_output(*argv, stdin=stdin, timeout=_TIMEOUT_SECONDS)


def read_admin_password() -> str:
    """Return the password that Argo CD's server has generated.

    Raises:
        LabError: The server has not started yet.
    """
    secret = json.loads(kubectl("get", "secret", "argocd-initial-admin-secret", "--output=json"))
    return base64.b64decode(secret["data"]["password"]).decode()


def kubectl(*arguments: str, stdin: str | None = None) -> str:
    """Run kubectl in Argo CD's namespace, and return its stdout."""
    return cluster.kubectl(f"--namespace={NAMESPACE}", *arguments, stdin=stdin)
