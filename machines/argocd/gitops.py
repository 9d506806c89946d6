"""The operator's side of GitOps: the credential, the project, the Applications and the commits."""

import json
import secrets
from collections.abc import Mapping, Sequence
from typing import Any, Final

import yaml

from machines import cluster, workers
from machines.argocd import repository
from machines.argocd.installation import NAMESPACE, kubectl

type Object = dict[str, Any]

ROOT: Final = "root"
ROOT_PATH: Final = "kubernetes/platform"
TARGET_NAMESPACE: Final = "platform"
CREDENTIAL_NAME: Final = "repo-infra-https"
_PROJECT: Final = "platform"
_API_VERSION: Final = "argoproj.io/v1alpha1"
_IN_CLUSTER: Final = "https://kubernetes.default.svc"


def build_object(api_version: str, kind: str, name: str, **fields: object) -> Object:
    """Return an object without a namespace, which gets that of its Application."""
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def add_metadata(item: Object, **metadata: object) -> Object:
    """Return a copy of the object with these fields of its metadata."""
    return {**item, "metadata": {**item["metadata"], **metadata}}


def build_application(name: str, path: str, namespace: str, options: Sequence[str] = ()) -> Object:
    """Return a self-healing Application with these sync options."""
    policy = {
        "automated": {"prune": True, "selfHeal": True},
        "syncOptions": ["CreateNamespace=true", *options],
    }
    spec = {
        "project": _PROJECT,
        "source": {"repoURL": repository.URL, "path": path, "targetRevision": "main"},
        "destination": {"server": _IN_CLUSTER, "namespace": namespace},
        "syncPolicy": policy,
    }
    return add_metadata(
        build_object(_API_VERSION, "Application", name, spec=spec), namespace=NAMESPACE
    )


def apply_root() -> None:
    """Apply the runbook's root Application."""
    apply(build_application(ROOT, ROOT_PATH, TARGET_NAMESPACE))


def apply_project(*namespaces: str) -> None:
    """Apply the AppProject, which may deploy to the target namespace and to these."""
    spec = {
        "sourceRepos": [repository.URL],
        "destinations": [
            {"server": _IN_CLUSTER, "namespace": name} for name in (TARGET_NAMESPACE, *namespaces)
        ],
        "clusterResourceWhitelist": [{"group": "", "kind": "Namespace"}],
    }
    apply(build_object(_API_VERSION, "AppProject", _PROJECT, spec=spec))


def apply_credential(token: str) -> None:
    """Register the repository with a labelled Secret."""
    values = {"type": "git", "url": repository.URL, "username": repository.USERNAME}
    secret = build_object("v1", "Secret", CREDENTIAL_NAME, stringData=values | {"password": token})
    apply(add_metadata(secret, labels={"argocd.argoproj.io/secret-type": "repository"}))


def apply(item: Object, namespace: str = NAMESPACE) -> None:
    """Apply the object by hand, with a client-side `kubectl apply`."""
    cluster.kubectl("apply", f"--namespace={namespace}", "--filename=-", stdin=json.dumps(item))


def patch(resource: str, fields: Object, namespace: str = NAMESPACE) -> None:
    """Change an object by hand, with `kubectl patch`."""
    options = (f"--namespace={namespace}", "--type=merge", "--patch-file=/dev/stdin")
    cluster.kubectl("patch", resource, *options, stdin=json.dumps(fields))


def commit_objects(objects_by_path: Mapping[str, Sequence[Object]] | None = None) -> None:
    """Make a commit after which these directories hold exactly these objects."""
    files = {
        f"{path}/objects.yaml": yaml.safe_dump_all(objects)
        for path, objects in (objects_by_path or {}).items()
    }
    # The README changes too, so that there is always something to commit.
    repository.commit_files("Change the platform", {**files, "README.md": secrets.token_hex()})


def get_application(name: str) -> Object:
    """Return the Application with its status."""
    application: Object = json.loads(kubectl("get", "application", name, "--output=json"))
    return application


def refresh(name: str = ROOT, expected: str = "Synced Healthy Succeeded") -> None:
    """Make Argo CD look at Git, and wait until the Application is at rest.

    Args:
        name: The Application.
        expected: Its sync status, its health, and the phase of its last sync.

    Raises:
        LabError: It did not reach that state at the newest commit.
    """
    annotation = "argocd.argoproj.io/refresh"
    kubectl("annotate", "application", name, f"{annotation}=normal", "--overwrite")

    def check() -> list[str]:
        application = get_application(name)
        status = application.get("status", {})
        sync, operation = status.get("sync", {}), status.get("operationState", {})
        health = status.get("health", {})
        state = f"{sync.get('status')} {health.get('status')} {operation.get('phase')}"
        if annotation in application["metadata"].get("annotations", {}):
            return [f"{name} has not been refreshed"]
        if "operation" in application or state != expected:
            return [f"{name} is {state}, expected {expected}: {status.get('conditions')}"]
        if "Unknown" not in state and sync["revision"] != repository.get_head():
            return [f"{name} is not at the newest commit"]
        return []

    workers.wait_until_passing(check)
