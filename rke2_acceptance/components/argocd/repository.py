"""Checks that one labelled Secret registers the repository and Argo CD reaches it (G.5).

Of a Secret's values, only the type and the URL, with any credential redacted, are kept after
parsing.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from rke2_acceptance.cluster.queries import json_models
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    combine_findings,
    format_findings,
)
from rke2_acceptance.cluster.queries.identities import identify
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.configuration import Secret
from rke2_acceptance.cluster.queries.kube.model import parse_list
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import ParseError, ReadInterval, Unknown, excerpt
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.incidentals import mask_counters
from rke2_acceptance.common.messages.text import format_times
from rke2_acceptance.components.argocd.application import require_inventory_names
from rke2_acceptance.components.argocd.cli import (
    CREDENTIAL_PLACEHOLDER,
    RepositoryConnection,
    RepositoryList,
    format_argocd_hint,
    get_argocd_namespace,
    normalize_repository_url,
    quote_error,
    redact_url_credential,
)
from rke2_acceptance.components.argocd.errors import (
    COMPARISON_ERRORS,
    CREDENTIAL_REFUSED,
    add_known_error,
    find_known_error,
    name_repository_fault,
)
from rke2_acceptance.components.nodes.readiness import compute_elapsed_bounds
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.host.clocks import Skew

_REPOSITORY_LABEL: Final = "argocd.argoproj.io/secret-type=repository"
_RECREATE_SECRET_HINT: Final = Fix("recreate the Secret from stdin, as the runbook says")
# The server writes times in whole seconds, rounded down.
_TIME_RESOLUTION_SECONDS: Final = 1.0


@dataclass(frozen=True, slots=True)
class RepositorySecret:
    """A repository's Secret. `created_by_cli` means that Argo CD's CLI or UI has written it."""

    name: str
    url: str
    type: str
    has_username: bool
    has_password: bool
    created_by_cli: bool


class ArgoCdRepository(Observer):
    """Queries for the Secrets that register repositories."""

    @query
    def secrets(self) -> Query[tuple[RepositorySecret, ...]]:
        """Return all Secrets that have the repository label."""
        path = f"/api/v1/namespaces/{get_argocd_namespace(self.cluster)}/secrets"
        listing = objects.build_list_request(self.cluster, path, label_selector=_REPOSITORY_LABEL)
        result = yield KubeGet(listing.path, listing.limit, secret=True)
        try:
            # `parse_response` must not do the parsing, because its errors quote the body.
            return parse_repository_secrets(objects.parse_response(result, str))
        except ParseError as error:
            message = "the Secrets that register repositories cannot be read"
            hint = Hint("inspect their keys by hand, without printing a value")
            raise InconclusiveError(Finding(message, details=[str(error)], hint=hint)) from None


def parse_repository_secrets(text: str) -> tuple[RepositorySecret, ...]:
    """Parse a JSON list of repository Secrets. A `ParseError` never quotes a value."""
    return tuple(
        RepositorySecret(
            name=secret.name,
            url=redact_url_credential(secret.read_text("url")),
            type=secret.read_text("type"),
            has_username=bool(secret.read_text("username").strip()),
            has_password=bool(secret.read_text("password").strip()),
            created_by_cli=secret.metadata.annotations.get("managed-by") == "argocd.argoproj.io",
        )
        for secret in parse_list(text, Secret)
    )


def check_repository_connected(
    repositories: RepositoryList,
    secrets: Sequence[RepositorySecret],
    clock: Skew | Unknown,
    cluster: Cluster,
) -> Findings:
    """Return findings unless only the expected Secret registers the repository and it connects.

    The server's connection attempt must be recent. `clock` is the clock skew of the server's node.
    """
    url, name = require_inventory_names(
        cluster, "infrastructure_repository", "argocd_repository_secret"
    )
    matching = [
        connection for connection in repositories.connections if _is_same_url(connection.repo, url)
    ]
    findings = [
        Finding(reason, hint=_RECREATE_SECRET_HINT)
        for reason in _check_repository_secret(secrets, name, url)
    ]
    findings += _check_other_secrets([secret for secret in secrets if secret.name != name], url)
    if len(matching) != 1:
        details = [
            f"expected {url}",
            *(f"registered {excerpt(connection.repo)}" for connection in repositories.connections),
        ]
        message = f"argocd lists the repository {format_times(len(matching))}"
        hint = format_argocd_hint(cluster, "repo", "list")
        findings.append(
            Finding(message, expected="expected once", details=details, hint=Diagnose(hint))
        )
    for connection in matching:
        findings += _check_connection(connection, cluster)
    return combine_findings(
        findings,
        (
            reason
            for connection in matching
            for reason in _check_connection_is_recent(
                connection, repositories.read_interval, clock, cluster
            )
        ),
    )


def _check_repository_secret(
    secrets: Sequence[RepositorySecret], name: str, url: str
) -> Iterator[str]:
    """Yield findings unless the named Secret has the URL, type git, a username and a password."""
    matching = [secret for secret in secrets if secret.name == name]
    if not matching:
        yield f"no Secret {name} has the label {_REPOSITORY_LABEL}"
    for secret in matching:
        if not _is_same_url(secret.url, url):
            yield Finding(f"Secret {name} is for {excerpt(secret.url)}", expected=f"expected {url}")
        if secret.type != "git":
            yield Finding(f"Secret {name} has type {excerpt(secret.type)}", expected="expected git")
        for key, is_set in (("username", secret.has_username), ("password", secret.has_password)):
            if not is_set:
                yield f"Secret {name} has no {key}"


def list_repository_warnings(secrets: Sequence[RepositorySecret], cluster: Cluster) -> list[str]:
    """Return a warning if the repository's token may have been passed on a command line."""
    return [
        f"Secret {secret.name} was written by Argo CD's CLI or UI; if its token was passed to "
        "`argocd repo add --password`, replace it, because the process list has shown it"
        for secret in secrets
        if secret.created_by_cli and secret.name == cluster.names.get("argocd_repository_secret")
    ]


def _check_other_secrets(others: Iterable[RepositorySecret], url: str) -> Iterator[Finding]:
    """Yield a finding for each other Secret with the same URL, or a credential in its URL."""
    for secret in others:
        prefix, details = f"Secret {excerpt(secret.name)} registers", [excerpt(secret.url)]
        if _is_same_url(secret.url.rstrip("/"), url.rstrip("/")):
            yield Finding(
                f"{prefix} the repository too", details=details, hint=Fix("remove that Secret")
            )
        elif CREDENTIAL_PLACEHOLDER in secret.url:
            # The path is redacted with the credential, so it may be the same repository.
            hint = Fix("remove that Secret, and revoke the credential")
            yield Finding(f"{prefix} a URL with a credential in it", details=details, hint=hint)


def _is_same_url(first: str, second: str) -> bool:
    """Return whether Argo CD takes both URLs for the same repository."""
    return normalize_repository_url(first) == normalize_repository_url(second)


def _describe_failure(error: str, cluster: Cluster) -> Finding:
    """Return the finding for a failed connection. Only a refused credential needs a new token."""
    logs = f"kubectl -n {get_argocd_namespace(cluster)} logs deploy/argocd-repo-server --tail=50"
    finding = Finding(
        "the repository's connection is Failed",
        details=[quote_error(error)] if error else [],
        hint=Diagnose(logs),
        subjects=[Subject(Kind.COMPONENT, "argocd-repo-server")],
    )
    finding = identify(finding, [mask_counters(error)])
    finding = finding.copy_with(shows=name_repository_fault(error))
    known = find_known_error(error, COMPARISON_ERRORS)
    if known is CREDENTIAL_REFUSED:
        repair = f"{_RECREATE_SECRET_HINT}, with a valid token"
        return add_known_error(finding, CREDENTIAL_REFUSED._replace(repair=repair))
    return add_known_error(finding, known).copy_with(diagnose=(logs,))


def _check_connection(connection: RepositoryConnection, cluster: Cluster) -> Iterator[Finding]:
    """Yield findings if the connection failed or has the wrong type or project."""
    if connection.connection_state.status == "Failed":
        yield _describe_failure(connection.connection_state.message, cluster)
    project = cluster.names.get("argocd_project", "platform")
    for field_name, observed, expected in (
        ("type", connection.type, "git"),
        ("project", connection.project, project),
    ):
        if observed not in {"", expected}:
            message = f"the repository's {field_name} is {excerpt(observed)}"
            yield Finding(message, expected=f"expected {expected}", hint=_RECREATE_SECRET_HINT)


def _check_connection_is_recent(
    connection: RepositoryConnection,
    read_interval: ReadInterval,
    clock: Skew | Unknown,
    cluster: Cluster,
) -> Iterator[str]:
    """Yield a reason if it is not certain that the server has just tested the connection."""
    state, logs = (
        connection.connection_state,
        f"kubectl -n {get_argocd_namespace(cluster)} logs --tail=50 deploy",
    )
    hint = Diagnose(f"{logs}/argocd-server")
    if state.status not in {"Failed", "Successful"}:
        message = f"the repository's connection is {excerpt(state.status)}"
        yield Finding(
            message,
            details=[quote_error(state.message)] if state.message else [],
            identity=[f"{message}: {mask_counters(state.message)}"],
            hint=Diagnose(f"{logs}/argocd-repo-server"),
            subjects=[Subject(Kind.COMPONENT, "argocd-repo-server")],
        )
    elif (attempted_at := json_models.parse_optional_time(state.attempted_at)) is None:
        yield Finding(
            "argocd does not report when it tested the repository (attemptedAt)",
            details=[f"the connection is {state.status}, but that may be an old result"],
            hint=Diagnose(format_argocd_hint(cluster, "repo", "list", "--refresh", "hard")),
        )
    elif isinstance(clock, Unknown):
        yield format_findings([clock.reason], "the repository's state may be stale")
    elif (
        age := compute_elapsed_bounds(
            attempted_at, ReadInterval(read_interval.begin, read_interval.begin), clock
        )[0]
    ) >= _TIME_RESOLUTION_SECONDS:
        stale_message = (
            f"the repository's state is {age:.0f} s old: the hard refresh did not test it again"
        )
        yield Finding(stale_message, hint=hint, identity=["the repository's state is stale"])
    elif compute_elapsed_bounds(attempted_at, read_interval, clock)[1] < -cluster.limits.clock_skew:
        future_message = (
            f"the repository's attemptedAt is in the future, at {attempted_at:%Y-%m-%dT%H:%M:%SZ}"
        )
        yield Finding(future_message, hint=Fix("fix time synchronization"))
