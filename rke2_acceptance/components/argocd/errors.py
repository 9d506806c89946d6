"""Says what an error of Argo CD means and how to repair it, for G.5 to G.7 and for H27."""

import re
import zlib
from collections.abc import Iterable
from typing import Final, NamedTuple

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.known_causes import normalize_line
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect


class KnownError(NamedTuple):
    """A class of errors. The pattern is searched for in the message in lower case.

    If the message may lack the reason, `component` names the workload whose log has it.
    """

    pattern: str
    meaning: str
    repair: str
    component: str = ""


CREDENTIAL_REFUSED: Final = KnownError(
    # A private repository answers a token without access with "not found".
    r"authentication (required|failed)|authorization failed|invalid username|status code: 40[13]"
    r"|repository not found|unable to authenticate",
    "the Git server refuses the credential",
    "Check the repository's address, and that its Secret has the Application's `project` or none, "
    "because Argo CD uses no other. Replace the credential only if `argocd repo list` shows that "
    "the connection has failed.",
)
COMPARISON_ERRORS: Final = (
    KnownError(
        r"^failed to load live state|failed to get cluster (version|info)",
        "Argo CD cannot read the destination cluster",
        "Check that the application controller reaches the destination's API, and that its "
        "credential may list the quoted resource.",
    ),
    KnownError(
        r"dial tcp \S+:6379\b|lookup \S*redis|\b(noauth|wrongpass) ",
        "Argo CD cannot use its Redis",
        "Check that argocd-redis is Ready, that NetworkPolicies allow port 6379, and that all of "
        "Argo CD's pods have started since its password last changed.",
        component="argocd-redis",
    ),
    KnownError(
        r"code = unavailable|repo client",
        "argocd-repo-server is unreachable",
        "Check that argocd-repo-server is Ready. If it is, check DNS, the pod network, and that "
        "NetworkPolicies let Argo CD's other pods reach it on port 8081.",
        component="argocd-repo-server",
    ),
    KnownError(
        r"code = deadlineexceeded",
        "argocd-repo-server does not answer in time",
        "Find out from the log of argocd-repo-server whether it waits for Git, renders slowly or "
        "gets no requests. Then repair that connection, or give it more CPU and memory.",
        component="argocd-repo-server",
    ),
    KnownError(
        r"helm (pull|dependency build|repo add|registry login)\b",
        "a Helm chart cannot be fetched",
        "Check the chart's address, version and credential, and DNS and egress from the cluster.",
        component="argocd-repo-server",
    ),
    CREDENTIAL_REFUSED,
    KnownError(
        r"x509:|(: |^)tls: ",
        "TLS to the Git server fails",
        "Check that the right server answers, with a valid certificate. If its CA is private, add "
        "that CA to the ConfigMap argocd-tls-certs-cm.",
    ),
    KnownError(
        r"status code: (429|5\d\d)",
        "the Git server or its proxy answers with an error",
        "Wait until the outage or the rate limit has ended, or check the Git server's log.",
    ),
    KnownError(
        r"dial tcp|no such host|deadline exceeded|(i/o|handshake) timeout|timeout exceeded"
        r'|connection re(set|fused)|proxyconnect|": (unexpected )?eof\b',
        "the Git server is unreachable from argocd-repo-server",
        "Check the Git server, and DNS and egress from the cluster.",
        component="argocd-repo-server",
    ),
    KnownError(
        r"app path does not exist|unable to resolve .* to a commit sha",
        "the repository lacks the Application's path or revision",
        "Push what is missing, or correct the Application's source in Git.",
    ),
    KnownError(
        r"failed to unmarshal|error converting yaml|kustomize build|helm template",
        "the manifests in Git cannot be rendered",
        "Correct the quoted file in Git.",
    ),
)
"""The errors of fetching the desired and the live state. The first that matches wins."""
SYNC_ERRORS: Final = (
    # This comes first, because the reply of a webhook can resemble any other error.
    KnownError(
        r"failed calling webhook",
        "an admission webhook does not work",
        "Repair the quoted webhook, and sync again.",
    ),
    KnownError(
        r"crd is installed|no matches for kind"
        r"|^(?!.*failed to get cluster).*could not find the requested resource",
        "the cluster lacks the CRD of a resource",
        "Install that CRD, or correct the resource's apiVersion and kind in Git. Then sync again.",
    ),
    KnownError(
        r"metadata\.annotations: too long",
        "a resource is too large for a client-side apply",
        "Give that resource the sync option ServerSideApply=true in Git, and sync again.",
    ),
    KnownError(
        r"not permitted in project|allowed destinations in project|project \S+ which does not",
        "its AppProject is missing or does not allow this",
        "Apply the reviewed AppProject. If that does not allow the quoted source, destination or "
        "kind, correct the Application or the project in Git.",
    ),
    KnownError(
        r'namespaces "\S+" not found',
        "the namespace of a resource does not exist",
        "Add the Namespace in Git, or the sync option CreateNamespace=true, and sync again.",
    ),
)
"""The errors of validating an Application and of applying its resources."""


def find_known_error(message: str, known_errors: Iterable[KnownError]) -> KnownError | None:
    """Return the first of the classes to which Argo CD's message belongs."""
    text = normalize_line(message)
    return next((error for error in known_errors if re.search(error.pattern, text)), None)


def name_repository_fault(message: str) -> str:
    """Return a name that the repository's connection and a comparison share for the same error."""
    if known := find_known_error(message, COMPARISON_ERRORS):
        return Cause.REPOSITORY_FAILS.on(known.meaning)
    # Each layer adds a prefix, and each attempt has its own ports and ids.
    innermost = re.split(r": |desc = ", normalize_line(message).strip(": "))[-1]
    words = [word for word in innermost.split() if not re.search(r"\d", word)]
    # The name is stored, so it must not repeat the message.
    return Cause.REPOSITORY_FAILS.on(f"{zlib.crc32(ascii(words).encode()):08x}")


def link_to_repository(finding: Finding, message: str) -> Finding:
    """Let the finding share the card of the repository, if that fails with the same error."""
    return finding.copy_with(symptom_of=(name_repository_fault(message),), may_be_effect=True)


def add_known_error(finding: Finding, error: KnownError | None) -> Finding:
    """Return the finding with the error's meaning and repair, or unchanged if there is none."""
    if error is None:
        return finding
    return finding.copy_with(
        subjects=(Subject(Kind.COMPONENT, error.component),) if error.component else (),
        observed=f"{finding.observed}: {error.meaning}",
        hint=Fix(error.repair, Effect.CHANGES_ETCD),
    )
