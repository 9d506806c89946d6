"""Whether the labelled Secret alone registers the repository, and Argo CD reaches it (G.5).

Of a Secret only the type and the URL, without any credential in it, outlive the reading.
"""

from __future__ import annotations

import re
from base64 import b64decode
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from msgspec import field

from rke2_acceptance.components.argocd.api_types import Metadata
from rke2_acceptance.components.argocd.application import require_inventory_names
from rke2_acceptance.components.argocd.cli import (
    CREDENTIAL_PLACEHOLDER,
    RepositoryConnection,
    RepositoryList,
    redact_url_credential,
)
from rke2_acceptance.components.argocd.messages import (
    format_argocd_hint,
    get_argocd_namespace,
    quote_error,
)
from rke2_acceptance.components.nodes.node_heartbeat import compute_elapsed_bounds
from rke2_acceptance.inventory.text import format_times
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings, format_findings
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.queries.results import ParseError, ReadInterval, Unknown, excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.clock import Skew

_REPOSITORY_LABEL: Final = "argocd.argoproj.io/secret-type=repository"
_RECREATE_SECRET_HINT: Final = "make the Secret anew as the runbook says, from stdin"
# The server writes times in whole seconds, cut off.
_TIME_RESOLUTION_SECONDS: Final = 1.0
_REPO_SERVER_DOWN: Final = re.compile(r"code = (?:Unavailable|DeadlineExceeded)|repo client")
_GIT_UNREACHABLE: Final = re.compile(
    r"dial tcp|no such host|deadline exceeded|timeout|connection re(?:set|fused)|proxyconnect"
    r"|\bEOF\b|status code: (?:429|5\d\d)",
    re.IGNORECASE,
)
_TLS_ERROR: Final = re.compile(r"x509:|tls: ")
_CREDENTIAL_REFUSED: Final = re.compile(
    r"authentication (?:required|failed)|authorization failed|invalid username|status code: 40[13]"
    r"|repository not found",  # which is how a private repository answers a token without access
    re.IGNORECASE,
)


class _AnnotatedMetadata(Metadata, frozen=True):
    annotations: dict[str, str] = field(default_factory=dict)


class _Secret(JsonModel, frozen=True):
    metadata: _AnnotatedMetadata
    data: dict[str, str] = field(default_factory=dict)

    def _decode(self, key: str) -> str:
        try:
            return b64decode(self.data.get(key, ""), validate=True).decode("utf-8")
        except ValueError:
            raise ParseError(f"data.{key} is not text in base64") from None

    def to_repository_secret(self) -> RepositorySecret:
        """All that may be kept of it."""
        return RepositorySecret(
            name=self.metadata.name,
            url=redact_url_credential(self._decode("url")),
            type=self._decode("type"),
            has_username=bool(self._decode("username").strip()),
            has_password=bool(self._decode("password").strip()),
            created_by_cli="managed-by" in self.metadata.annotations,
        )


@dataclass(frozen=True, slots=True)
class RepositorySecret:
    """One Secret that registers a repository; `created_by_cli` if `argocd repo add` made it."""

    name: str
    url: str
    type: str
    has_username: bool
    has_password: bool
    created_by_cli: bool


class ArgoCdRepository(Observer):
    """How repositories are registered."""

    @query
    def secrets(self) -> Query[tuple[RepositorySecret, ...]]:
        """Every Secret with the label that registers a repository."""
        path = f"/api/v1/namespaces/{get_argocd_namespace(self.cluster)}/secrets"
        listing = objects.build_list_request(self.cluster, path, label_selector=_REPOSITORY_LABEL)
        answer = yield KubeGet(listing.path, listing.limit, secret=True)
        try:
            # Not parsed by `got`, which quotes what is misread.
            return parse_repository_secrets(objects.parse_response(answer, str))
        except ParseError as error:
            unread = "the Secrets that register repositories cannot be read"
            look = "look at their keys by hand, without printing a value"
            raise InconclusiveError(Finding(unread, details=[str(error)], hint=look)) from None


def parse_repository_secrets(text: str) -> tuple[RepositorySecret, ...]:
    """A list of such Secrets; no `ParseError` quotes a value."""
    return tuple(
        convert_json(item, _Secret).to_repository_secret() for item in kube.parse_list_items(text)
    )


def check_repository_connected(
    repositories: RepositoryList,
    secrets: Sequence[RepositorySecret],
    clock: Skew | Unknown,
    cluster: Cluster,
) -> Findings:
    """The labelled Secret alone registers it, and the server, by its `clock`, just reached it."""
    url, name = require_inventory_names(
        cluster, "infrastructure_repository", "argocd_repository_secret"
    )
    ours = [row for row in repositories.connections if row.repo == url]
    found = [
        Finding(why, hint=_RECREATE_SECRET_HINT)
        for why in _check_repository_secret(secrets, name, url)
    ]
    found += _check_other_secrets([each for each in secrets if each.name != name], url)
    if len(ours) != 1:
        rows = [
            f"wanted {url}",
            *(f"known {excerpt(row.repo)}" for row in repositories.connections),
        ]
        count = f"argocd knows the repository {format_times(len(ours))}"
        look = format_argocd_hint(cluster, "repo", "list")
        found.append(Finding(count, expected="must be once", details=rows, hint=look))
    for row in ours:
        found += _check_connection(row, cluster)
    return combine_findings(
        found,
        (
            why
            for row in ours
            for why in _check_connection_is_recent(row, repositories.read_interval, clock, cluster)
        ),
    )


def _check_repository_secret(
    secrets: Sequence[RepositorySecret], name: str, url: str
) -> Iterator[str]:
    ours = [each for each in secrets if each.name == name]
    if not ours:
        yield f"no Secret {name} has the label {_REPOSITORY_LABEL}"
    for each in ours:
        if each.url != url:
            yield Finding(
                f"Secret {name} is for {excerpt(each.url)}", expected=f"must be for {url}"
            )
        if each.type != "git":
            yield Finding(f"Secret {name} has type {excerpt(each.type)}", expected="must be git")
        for key, there in (("username", each.has_username), ("password", each.has_password)):
            if not there:
                yield f"Secret {name} has no {key}"
        if each.created_by_cli:
            yield f"Secret {name} was made by `argocd repo add`, which puts it into an argv"


def _check_other_secrets(others: Iterable[RepositorySecret], url: str) -> Iterator[Finding]:
    for each in others:
        registers, rows = f"Secret {excerpt(each.name)} registers", [excerpt(each.url)]
        if _normalize_url(each.url) == _normalize_url(url):
            yield Finding(
                f"{registers} the repository too", details=rows, hint="remove that Secret"
            )
        elif CREDENTIAL_PLACEHOLDER in each.url:
            # Its path is hidden with the credential: it may be the same repository.
            look = "remove that Secret, and revoke the credential"
            yield Finding(f"{registers} a URL with a credential in it", details=rows, hint=look)


def _normalize_url(url: str) -> str:
    """As Argo CD compares URLs: whatever their case, with `.git` behind it or not."""
    return url.strip().casefold().rstrip("/").removesuffix(".git")


def _describe_failure(error: str, cluster: Cluster) -> Finding:
    """Return the finding for a failed connection. Only a refused credential needs a new token."""
    kubectl = f"kubectl -n {get_argocd_namespace(cluster)}"
    logs = f"{kubectl} logs deploy/argocd-repo-server --tail=50"
    if _REPO_SERVER_DOWN.search(error):
        cause = ": argocd-repo-server is unreachable"
        look = f"{kubectl} get pods -l app.kubernetes.io/name=argocd-repo-server -o wide\n{logs}"
    elif _CREDENTIAL_REFUSED.search(error):
        cause, look = (
            ": the Git server refuses the credential",
            f"{_RECREATE_SECRET_HINT}, with a valid token",
        )
    elif _TLS_ERROR.search(error):
        cause = ": TLS to the Git server fails"
        look = f"{kubectl} get configmap argocd-tls-certs-cm -o yaml"
    elif _GIT_UNREACHABLE.search(error):
        cause = ": the Git server is unreachable from argocd-repo-server"
        look = f"check the Git server, and DNS and egress from the cluster\n{logs}"
    else:
        cause, look = "", logs
    failed = f"the repository's connection is Failed{cause}"
    return Finding(failed, details=[quote_error(error)], hint=look)


def _check_connection(connection: RepositoryConnection, cluster: Cluster) -> Iterator[Finding]:
    if connection.connection_state.status == "Failed":
        yield _describe_failure(connection.connection_state.message, cluster)
    project = cluster.names.get("argocd_project", "platform")
    for what, has, expected in (
        ("type", connection.type, "git"),
        ("project", connection.project, project),
    ):
        if has not in {"", expected}:
            wrong = f"the repository's {what} is {excerpt(has)}"
            yield Finding(wrong, expected=f"must be {expected}", hint=_RECREATE_SECRET_HINT)


def _check_connection_is_recent(
    connection: RepositoryConnection,
    read_interval: ReadInterval,
    clock: Skew | Unknown,
    cluster: Cluster,
) -> Iterator[str]:
    """Why nobody knows whether the server has just reached it."""
    state, logs = (
        connection.connection_state,
        f"kubectl -n {get_argocd_namespace(cluster)} logs --tail=50 deploy",
    )
    look = f"{logs}/argocd-server"
    if state.status not in {"Failed", "Successful"}:
        neither = f"the repository's connection is {excerpt(state.status)}"
        yield Finding(
            neither, details=[quote_error(state.message)], hint=f"{logs}/argocd-repo-server"
        )
    elif (tried := fields.parse_optional_time(state.attempted_at)) is None:
        yield Finding("argocd does not tell when it tried the repository (attemptedAt)", hint=look)
    elif isinstance(clock, Unknown):
        yield format_findings([clock.reason], "the repository's state may be old")
    elif (
        before := compute_elapsed_bounds(
            tried, ReadInterval(read_interval.begin, read_interval.begin), clock
        )[0]
    ) >= _TIME_RESOLUTION_SECONDS:
        old = f"the repository's state is {before:.0f} s old: the hard refresh did not try it anew"
        yield Finding(old, hint=look)
    elif compute_elapsed_bounds(tried, read_interval, clock)[1] < -cluster.limits.clock_skew:
        ahead = f"argocd tried the repository in the future, at {tried:%Y-%m-%dT%H:%M:%SZ}"
        yield Finding(ahead, hint="repair time sync")
