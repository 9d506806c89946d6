"""What argocd, the command line on the bastion, tells: versions and repository connections.

It reaches the server through a port-forward of its own, with the administrator's kubeconfig. The
version is told to anybody; for the repositories the operator has logged in before. In `--core`
mode no login is needed, but then the answers are the command line's own, not the server's.
"""

from __future__ import annotations

import re
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import urlsplit

from msgspec import structs

from rke2_acceptance.components.argocd.messages import (
    build_argocd_command,
    find_fatal_message,
    format_argocd_hint,
    get_argocd_namespace,
)
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.json_models import JsonModel, convert_json
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    ReadInterval,
    Unknown,
    excerpt,
    format_exit_status,
    get_read_interval,
    parse_stdout,
    require_executed,
    require_success,
    stderr_reason,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import CommandResult

_VERSION_LINE: Final = re.compile(r"(?P<who>argocd|argocd-server): (?P<version>v?[0-9][\w.+-]*)")
# The last one follows `argocd login --core`, which is no session with the server.
_LOGGED_OUT: Final = re.compile(
    r'Unauthenticated|server address unspecified|invalid session|configmap "argocd-cm" not found'
)
_SERVER_DOWN: Final = re.compile(r"Failed to establish connection|cannot find ready pod")
_CREDENTIAL_FREE_URL: Final = re.compile(
    r"https?://[\w.-]+(:\d+)?(/[\w.~%/-]*)?"
    r"|(ssh://)?[\w.-]+@[\w.-]+(:\d+)?(/[\w.~%/-]*)?"
    r"|[\w.-]+@[\w.-]+:[\w.~%/-]+",
    re.ASCII,
)
"""URLs in which there is no place for a credential."""
CREDENTIAL_PLACEHOLDER: Final = "(credential)@"
"""Stands in a URL for what may have been one."""


class ArgoCdVersions(NamedTuple):
    """Versions as they are printed, with their build."""

    client: str
    server: str | Unknown


class _ConnectionState(JsonModel, frozen=True):
    status: str = ""
    message: str = ""
    attempted_at: Any = None


class RepositoryConnection(JsonModel, frozen=True):
    """One repository as the server knows it: `Successful`, `Failed` or `Unknown`."""

    repo: str
    type: str = ""
    project: str = ""
    connection_state: _ConnectionState = _ConnectionState()


class RepositoryList(NamedTuple):
    """Every repository, and when they were asked for."""

    connections: tuple[RepositoryConnection, ...]
    read_interval: ReadInterval


class ArgoCdCli(Observer):
    """Argo CD as its command line tells of it."""

    @query
    def version(self) -> Query[ArgoCdVersions]:
        """Its own version, and the server's."""
        output = yield from self._run("version --short")
        found = parse_stdout(output, parse_versions)
        if "argocd-server" in found and output.rc == 0:
            return ArgoCdVersions(found["argocd"], found["argocd-server"])
        if _LOGGED_OUT.search(output.stderr_text):
            return ArgoCdVersions(found["argocd"], Unknown(self._describe_logged_out(output)))
        return ArgoCdVersions(found["argocd"], Unknown(self._describe_unreachable_server(output)))

    @query
    def repositories(self) -> Query[RepositoryList]:
        """Every repository, after the server has tried each anew."""
        output = yield from self._run("repo list --refresh hard -o json")
        if output.rc != 0 and _LOGGED_OUT.search(output.stderr_text):
            raise InconclusiveError(self._describe_logged_out(output))
        if output.rc != 0 and _SERVER_DOWN.search(output.stderr_text):
            raise InconclusiveError(self._describe_unreachable_server(output))
        return RepositoryList(
            parse_stdout(require_success(output), parse_repositories), get_read_interval(output)
        )

    def _run(self, arguments: str) -> Query[CommandResult]:
        """Run `argocd`. If it logs a fatal error, that message replaces its noisy stderr."""
        cluster, limits = self.cluster, self.cluster.limits
        command = f"{build_argocd_command(cluster, arguments)} </dev/null"
        request = HostCommand(cluster.bastion.name, command, limits.connect + limits.kubectl)
        output = require_executed((yield request))
        fatal = find_fatal_message(output.stderr_text)
        return replace(output, stderr=fatal.encode(errors="replace")) if fatal else output

    def _describe_logged_out(self, output: CommandResult) -> Finding:
        return Finding(
            "nobody is logged in to argocd",
            where=self.cluster.bastion.name,
            details=[
                stderr_reason(output),
                "type the password at the prompt, never into the command",
            ],
            hint=format_argocd_hint(self.cluster, "login", "--username", "admin"),
        )

    def _describe_unreachable_server(self, output: CommandResult) -> Finding:
        return Finding(
            "argocd does not reach its server",
            where=self.cluster.bastion.name,
            details=[format_exit_status(output)],
            hint=(
                f"kubectl -n {get_argocd_namespace(self.cluster)} logs deploy/argocd-server "
                f"--tail=50"
            ),
        )


def parse_versions(text: str) -> dict[str, str]:
    """`argocd version --short`: who (`argocd`, `argocd-server`) to version."""
    lines = [
        match for line in text.splitlines() if (match := _VERSION_LINE.fullmatch(line.strip()))
    ]
    found = {line["who"]: line["version"] for line in lines}
    if "argocd" not in found or len(found) != len(lines):
        raise ParseError("no version of the client, or a version twice")
    return found


def parse_repositories(text: str) -> tuple[RepositoryConnection, ...]:
    """`argocd repo list -o json`; without any repository it prints `null` or `[]`."""
    value = fields.parse_json(text)
    rows = [] if value is None else convert_json(value, list[RepositoryConnection])
    return tuple(structs.replace(row, repo=redact_url_credential(row.repo)) for row in rows)


def redact_url_credential(url: str) -> str:
    """The URL if no credential can be in it; else as much as certainly is none.

    What is shortened equals no expected URL.
    """
    if _CREDENTIAL_FREE_URL.fullmatch(url):
        return url
    try:
        parts = urlsplit(url)
        host = parts.hostname or ""
    except ValueError:
        return "(not a URL)"
    if parts.scheme not in {"http", "https", "ssh"} or not re.fullmatch(r"[\w.-]+", host):
        return "(not shown: no URL that is known to hold no credential)"
    return f"{parts.scheme}://{CREDENTIAL_PLACEHOLDER}{host}/…"


def get_pinned_argocd_version(cluster: Cluster) -> str:
    """The inventory's version of Argo CD."""
    if not (wanted := cluster.versions.get("argocd")):
        raise InconclusiveError(
            Finding("`versions:` names no `argocd`", hint=f"add to {cluster.source}")
        )
    return wanted


def check_argocd_versions(versions: ArgoCdVersions, cluster: Cluster) -> Findings:
    """Client and server are of the pinned version, whatever their build (G.2)."""
    wanted = get_pinned_argocd_version(cluster)
    wrong = partial(Finding, expected=f"must be {wanted}", hint="install the pinned version")
    found = (
        wrong(f"Argo CD: the {who} is {excerpt(version)}")
        for who, version in (("client", versions.client), ("server", versions.server))
        if not isinstance(version, Unknown) and version.partition("+")[0] != wanted
    )
    return combine_findings(
        found, [versions.server.reason] if isinstance(versions.server, Unknown) else []
    )


def summarize_argocd_versions(versions: ArgoCdVersions) -> dict[str, str]:
    """Both as they are printed, for the record."""
    server = "unknown" if isinstance(versions.server, Unknown) else versions.server
    return {"client": versions.client, "server": server}
