"""Turns the refusals that a kubeconfig's user meets into one finding with the missing rules."""

from collections.abc import Iterator
from functools import cache
from typing import Final, NamedTuple

import yaml

from rke2_acceptance.cluster.queries.findings import Level, declare_steps
from rke2_acceptance.cluster.queries.kube.objects import FORBIDDEN_CAUSE, is_forbidden
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.workstation.examples import TEMPLATES
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.common.workstation.yaml_loader import FastSafeLoader
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.cluster.queries.requests import Client

MISSING_PERMISSIONS_CAUSE: Final = "missing permissions"
_EXAMPLE: Final = "reader-role"
_KEEP_NO_LINE: Final = ("\0",)
"""Only a probe's status matters. Without its body, it can be logged, and shared by all checks."""
_NAMES_PER_DETAIL: Final = 14
"""The log shortens a long detail, and a user may lack nearly all permissions."""


class Permission(NamedTuple):
    """One resource or URL in the example role. Only a named object has a namespace."""

    group: str
    resource: str
    namespace: str = ""
    name: str = ""

    def get_path(self, version: str) -> str:
        """Return the cheapest request that needs this permission."""
        if self.resource.startswith("/"):
            return self.resource
        prefix = f"/apis/{self.group}/{version}" if self.group else "/api/v1"
        if self.name:
            return f"{prefix}/namespaces/{self.namespace}/{self.resource}/{self.name}"
        return f"{prefix}/{self.resource}?limit=1"

    def describe(self) -> tuple[str, str]:
        """Return the verb and the resource, as `kubectl auth can-i` takes them."""
        if self.resource.startswith("/"):
            return "get", self.resource
        if self.name:
            return "get", f"{self.resource}/{self.name} in {self.namespace}"
        return "list", f"{self.resource}{'.' if self.group else ''}{self.group}"


@cache
def list_needed_permissions() -> tuple[Permission, ...]:
    """Return what the checks need. The example role is the only list of it."""

    def read_rules() -> Iterator[Permission]:
        for role in yaml.load_all(TEMPLATES[_EXAMPLE].read_bytes(), FastSafeLoader):
            namespace = role["metadata"].get("namespace", "")
            for rule in role.get("rules", ()):
                yield from (Permission("", url) for url in rule.get("nonResourceURLs", ()))
                for resource in rule.get("resources", ()):
                    # A log only explains a failure, and its card says if it could not be read.
                    if resource != "pods/log":
                        for name in rule.get("resourceNames", [""]):
                            yield Permission(rule["apiGroups"][0], resource, namespace, name)

    return tuple(read_rules())


def _list_missing_permissions(cluster: Cluster, client: Client) -> list[Permission]:
    """Try each permission whose API group exists. Unlike an access review, this only reads."""
    assert cluster.api_login is not None
    versions = {"": "v1", **cluster.api_login.groups}
    requests = {
        permission: KubeGet(
            permission.get_path(versions[permission.group]),
            cluster.limits.kubectl,
            metrics=_KEEP_NO_LINE,
        )
        for permission in list_needed_permissions()
        if permission.group in versions
    }
    results = client.send(list(requests.values()))
    return [
        permission for permission, request in requests.items() if is_forbidden(results[request])
    ]


def explain_refusal(finding: Finding, cluster: Cluster, client: Client) -> Finding:
    """Return the finding with all missing rules in place of one, if it is about a refusal."""
    if finding.level is not Level.UNKNOWN or finding.cause != FORBIDDEN_CAUSE:
        return finding
    missing = _list_missing_permissions(cluster, client)
    if not missing:
        return finding
    by_verb: dict[str, list[str]] = {}
    for permission in missing:
        verb, name = permission.describe()
        by_verb.setdefault(verb, []).append(name)
    return finding.copy_with(
        observed="the kubeconfig's user may not read all that the checks need",
        where="cluster",
        details=[
            f"it may not {verb} {', '.join(names[start : start + _NAMES_PER_DETAIL])}"
            for verb, names in by_verb.items()
            for start in range(0, len(names), _NAMES_PER_DETAIL)
        ],
        diagnose=("kubectl auth can-i --list",),
        fix=declare_steps(
            Effect.CHANGES_ETCD,
            "Ask an administrator to apply this read-only role, and to bind it to your user:",
            f"{COMMAND_NAME} examples {_EXAMPLE}",
        ),
        cause=MISSING_PERMISSIONS_CAUSE,
    )
