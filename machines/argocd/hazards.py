"""Workloads that are Synced, but that a full sync or the edit of a ConfigMap would change.

Nothing in an Application's status shows any of them. They are all in place at once, so that one
drill meets every one. Afterwards the stage causes that harm itself, to prove that the audit logs
show it.
"""

import base64
from pathlib import Path
from typing import Final

from machines import cluster, topology, workers
from machines.argocd import audit, gitops, installation
from machines.argocd.gitops import ROOT, ROOT_PATH, TARGET_NAMESPACE, add_metadata, build_object
from machines.argocd.programs import start_service
from machines.container import Container
from machines.pki import CertificateAuthority
lazy from machines.argocd.gitops import Object

OTHER_NAMESPACE: Final = "shop"
_SERVER: Final = Container(topology.CONTROL_PLANES[0])
_WEBHOOK_PORT: Final = 8443
_INJECT: Final = {"inject": "true"}
_CHILDREN: Final = {"workloads": [], "settings": [], "base": ["ServerSideApply=true"]}
"""The sync options of each child Application."""
_HARM: Final = {
    f"deployments {TARGET_NAMESPACE}/scaled": "an empty `replicas:` scales it down",
    f"secrets {TARGET_NAMESPACE}/filled": "an empty `data:` empties it",
    f"databases {TARGET_NAMESPACE}/shop": "the status in Git overwrites its own",
    f"deployments {TARGET_NAMESPACE}/injected": "a new webhook changes its pods",
    f"namespaces {OTHER_NAMESPACE}/{OTHER_NAMESPACE}": "a server-side apply removes its label",
    f"deployments {TARGET_NAMESPACE}/uses-config": "a reloader rolls it",
    f"deployments {TARGET_NAMESPACE}/names-config": "a reloader rolls it",
}


def _build_deployment(name: str, container: Object | None = None, **spec: object) -> Object:
    """Return a Deployment with these further fields of its container and its spec."""
    pod = {"containers": [{"name": "main", "image": "web:1", **(container or {})}]}
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    spec |= {"selector": {"matchLabels": {"app": name}}, "template": template}
    return build_object("apps/v1", "Deployment", name, spec=spec)


def _build_workloads(*, has_empty_fields: bool) -> list[Object]:
    """Return the objects of the child `workloads`. Argo CD drops empty fields to compare them."""
    uses_config = _build_deployment(
        "uses-config", {"envFrom": [{"configMapRef": {"name": "used"}}]}
    )
    # The API stores this as "1", so every client-side apply sends a patch.
    resources = {"limits": {"cpu": "1000m"}, "requests": {"cpu": "10m"}}
    return [
        _build_deployment("scaled", None, **({"replicas": None} if has_empty_fields else {})),
        build_object("v1", "Secret", "filled", **({"data": None} if has_empty_fields else {})),
        build_object("example.org/v1alpha1", "Database", "shop", status={"phase": "New"}),
        add_metadata(_build_deployment("injected", {"resources": resources}), labels=_INJECT),
        add_metadata(uses_config, annotations={"reloader.stakater.com/auto": "true"}),
        build_object("v1", "ConfigMap", "used", data={"key": "value"}),
        add_metadata(
            _build_deployment("names-config"),
            annotations={"configmap.reloader.stakater.com/reload": "named"},
        ),
    ]


def deploy() -> None:
    """Deploy the workloads as children of the root, and then give each its hidden difference."""
    gitops.apply(installation.build_definition("Database", "example.org"))
    cluster.kubectl("wait", "--for=condition=Established", "crd/databases.example.org")
    namespace = build_object("v1", "Namespace", OTHER_NAMESPACE)
    config_map = build_object("v1", "ConfigMap", "named", data={"key": "value"})
    gitops.commit_objects(
        {
            ROOT_PATH: [
                gitops.build_application(name, f"apps/{name}", TARGET_NAMESPACE, options)
                for name, options in _CHILDREN.items()
            ],
            "apps/workloads": _build_workloads(has_empty_fields=False),
            "apps/settings": [config_map],
            "apps/base": [namespace, add_metadata(config_map, name="base")],
        }
    )
    refresh()
    gitops.patch("deployment/scaled", {"spec": {"replicas": 4}}, TARGET_NAMESPACE)
    gitops.patch("secret/filled", {"stringData": {"key": "from a controller"}}, TARGET_NAMESPACE)
    gitops.patch("database/shop", {"status": {"phase": "Ready"}}, TARGET_NAMESPACE)
    gitops.apply(add_metadata(namespace, labels={"pod-security.kubernetes.io/warn": "baseline"}))
    _start_webhook()
    kubectl = [f"{cluster.DATA_DIR}/bin/kubectl", f"--kubeconfig={cluster.KUBECONFIG_PATH}"]
    _start_script("reloader", *kubectl, f"--namespace={TARGET_NAMESPACE}")
    gitops.commit_objects({"apps/workloads": _build_workloads(has_empty_fields=True)})
    refresh()


def refresh() -> None:
    """Compare the root and these children with the newest commit, so that a heal is a full sync."""
    for name in (ROOT, *_CHILDREN):
        gitops.refresh(name)


def require_harmful() -> None:
    """Sync the children and edit their ConfigMaps, and raise `LabError` unless all harm is done."""
    started = audit.wait_until_quiet()
    installation.run_argocd("app sync workloads base")
    for name in ("used", "named"):
        gitops.patch(f"configmap/{name}", {"data": {"key": "edited"}}, TARGET_NAMESPACE)

    def check() -> list[str]:
        changed = {change.target for change in audit.read_changes(started)}
        return [
            f"{name} is unchanged, expected that {harm}"
            for name, harm in _HARM.items()
            if name not in changed
        ]

    workers.wait_until_passing(check)


def _start_script(name: str, *arguments: str) -> None:
    """Run a script of this directory on the first server, as a systemd unit of the same name."""
    _SERVER.write_file(f"/opt/{name}.py", Path(__file__).with_name(f"{name}.py").read_text())
    start_service(_SERVER, name, ["python3", f"/opt/{name}.py", *arguments])


def _start_webhook() -> None:
    """Start a mutating webhook on the first server, for the Deployments with its label."""
    address, authority = _SERVER.machine.address, CertificateAuthority.create("injector-ca")
    pair = authority.issue("injector", addresses=[address])
    _SERVER.write_file("/opt/injector.pem", pair.certificate + pair.key, mode=0o600)
    _start_script("injector", str(address), str(_WEBHOOK_PORT), "/opt/injector.pem")
    rule = {"apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments"]}
    webhook = {
        "name": "injector.example.org",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {
            "url": f"https://{address}:{_WEBHOOK_PORT}/",
            "caBundle": base64.b64encode(authority.pair.certificate.encode()).decode(),
        },
        "objectSelector": {"matchLabels": _INJECT},
        "rules": [rule | {"operations": ["UPDATE"]}],
    }
    version, kind = "admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration"
    gitops.apply(build_object(version, kind, "injector", webhooks=[webhook]))
