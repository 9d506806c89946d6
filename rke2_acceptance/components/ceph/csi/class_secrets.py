"""Checks that the Secrets which a StorageClass names exist (F2.pre and F2.class)."""

import re
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.configuration import Secret
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import excerpt
lazy from rke2_acceptance.cluster.queries.query import Observer, Query

PARAMETER_PREFIX: Final = "csi.storage.k8s.io/"
_REQUIRED_OPERATIONS: Final = {
    "provisioner": "created",
    "controller-publish": "attached",
    "node-stage": "mounted",
    "node-publish": "mounted",
    "controller-expand": "expanded",
    "node-expand": "expanded",
}
"""The operations whose Secrets must exist, with what cannot be done to a volume otherwise."""
_OTHER_OPERATIONS: Final = ("controller-modify",)
_OBJECT_NAME: Final = re.compile(r"[a-z0-9](?:[a-z0-9.-]{0,251}[a-z0-9])?")
_NAMESPACE_NAME: Final = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
# The chart calls `controller-publish-secret-name` `controllerPublishSecret`.
_CHART_SETTING: Final = re.compile(r"(?P<operation>[a-zA-Z]+)Secret")
_CHART_NAMESPACE: Final = "kube-system"
# Every version of the chart names a Secret for these, unless the values change it.
_CHART_DEFAULTS: Final = ("provisionerSecret", "controllerExpandSecret", "nodeStageSecret")
_FIX: Final = Fix(
    "correct the class in kubernetes/ceph-csi/ in a reviewed pull request; an installed class has "
    "to be created again, and its existing volumes keep the old reference"
)


class SecretUse(NamedTuple):
    """The Secret that a StorageClass names for one operation.

    Attributes:
        settings: The settings that name it, for messages.
    """

    operation: str
    namespace: str
    name: str
    settings: str

    @property
    def secret(self) -> str:
        """Return the Secret's namespace and name."""
        return f"{self.namespace}/{self.name}"

    @property
    def parameters(self) -> dict[str, str]:
        """Return the parameters with which a class would name the Secret for this operation."""
        prefix = f"{PARAMETER_PREFIX}{self.operation}-secret"
        values = {f"{prefix}-name": self.name, f"{prefix}-namespace": self.namespace}
        return {key: value for key, value in values.items() if value}


class SecretState(Enum):
    """What is known about a Secret that a StorageClass names."""

    EXISTS = auto()
    MISSING = auto()
    INCOMPLETE = auto()
    """The class gives only its name, or only its namespace."""
    INVALID = auto()
    TEMPLATED = auto()
    FORBIDDEN = auto()


_PROBLEMS: Final = {
    SecretState.MISSING: "does not exist",
    SecretState.INCOMPLETE: "lacks its namespace or its name",
    SecretState.INVALID: "has an invalid namespace or name",
}


def list_secret_uses(parameters: Mapping[str, str]) -> list[SecretUse]:
    """Return the Secret of each operation that has its own, or uses the class's default one."""
    uses = []
    for operation in (*_REQUIRED_OPERATIONS, *_OTHER_OPERATIONS):
        for prefix in (f"{operation}-secret", "secret"):
            name = parameters.get(f"{PARAMETER_PREFIX}{prefix}-name")
            namespace = parameters.get(f"{PARAMETER_PREFIX}{prefix}-namespace")
            if name is not None or namespace is not None:
                settings = f"{prefix}-name and {prefix}-namespace"
                uses.append(SecretUse(operation, namespace or "", name or "", settings))
                break
    return uses


def list_chart_secret_uses(section: Mapping[str, str]) -> list[SecretUse]:
    """Return the Secrets that the chart's section `storageClass` names or defaults to."""
    uses = []
    for key in dict.fromkeys(key.removesuffix("Namespace") for key in (*_CHART_DEFAULTS, *section)):
        match = _CHART_SETTING.fullmatch(key)
        name = section.get(key, "csi-rbd-secret")
        if match and name:
            operation = re.sub("(?=[A-Z])", "-", match["operation"]).lower()
            namespace = section.get(f"{key}Namespace") or _CHART_NAMESPACE
            uses.append(SecretUse(operation, namespace, name, f"{key} and {key}Namespace"))
    return uses


def query_secret_states(
    observer: Observer, uses: Sequence[SecretUse]
) -> Query[dict[str, SecretState]]:
    """Return the state of each Secret by its namespace and name. No content is parsed or kept."""
    limit = observer.cluster.limits.kubectl
    states = {}
    requests = {}
    for use in uses:
        if not (use.name and use.namespace):
            states[use.secret] = SecretState.INCOMPLETE
        elif "${" in use.secret:
            states[use.secret] = SecretState.TEMPLATED
        elif _OBJECT_NAME.fullmatch(use.name) and _NAMESPACE_NAME.fullmatch(use.namespace):
            path = Secret.path_of(use.name, use.namespace)
            requests[use.secret] = KubeGet(path, limit, secret=True)
        else:
            states[use.secret] = SecretState.INVALID
    planned = KubeGet("/api/v1/namespaces/<namespace>/secrets/<name>", limit, secret=True)
    results = yield observer.or_placeholder(lambda: requests, {"": planned})
    for secret, result in results.items():
        if objects.is_forbidden(result):
            states[secret] = SecretState.FORBIDDEN
        elif objects.parse_response_or_none(result, lambda _: True):
            states[secret] = SecretState.EXISTS
        else:
            states[secret] = SecretState.MISSING
    return states


def check_secrets_exist(
    uses: Sequence[SecretUse], states: Mapping[str, SecretState], *, is_required: bool = True
) -> Iterator[Finding]:
    """Yield a finding for each missing Secret, and a warning for each that was not checked.

    Args:
        uses: The Secrets of one StorageClass.
        states: The result of `query_secret_states`.
        is_required: False for a class other than the inventory's, which gets only warnings.
    """
    for secret in dict.fromkeys(use.secret for use in uses):
        state = states[secret]
        own = [use for use in uses if use.secret == secret]
        subject = f"the StorageClass's Secret {excerpt(secret)}"
        settings = [f"set by {text}" for text in dict.fromkeys(use.settings for use in own)]
        if state is SecretState.TEMPLATED:
            yield Finding(f"{subject} is a template, so it was not checked", level=Level.WARN)
        elif state is SecretState.FORBIDDEN:
            message = f"{subject} was not checked, because the kubeconfig's user may not read it"
            yield Finding(message, level=Level.WARN)
        elif state is not SecretState.EXISTS:
            problem = _PROBLEMS[state]
            operations = {use.operation for use in own}
            verbs = [verb for name, verb in _REQUIRED_OPERATIONS.items() if name in operations]
            if state is not SecretState.MISSING:
                # The provisioner resolves the references of all operations for each new volume.
                verbs = ["created"]
            if verbs and is_required:
                message = f"{subject} {problem}, so no volume could be {verbs[0]}"
                yield Finding(message, details=settings, hint=_FIX)
            else:
                yield Finding(f"{subject} {problem}", details=settings, level=Level.WARN)
