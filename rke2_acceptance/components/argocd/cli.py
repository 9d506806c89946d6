"""Runs `argocd` on the bastion, shortens its errors, and builds its commands for the operator.

The CLI reaches the server through its own port-forward, with the administrator's kubeconfig. The
version needs no login, but the other commands do. `--core` mode needs no login either, but its
results come from the CLI itself and not from the server.
"""

import json
import re
import shlex
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from msgspec import structs

from rke2_acceptance.cluster.queries import commands, json_models
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    combine_findings,
    name_causes,
)
from rke2_acceptance.cluster.queries.json_models import JsonModel, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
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
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import drop_cut_words, elide_around_error, redact_start
from rke2_acceptance.components.argocd.errors import (
    COMPARISON_ERRORS,
    KnownError,
    add_known_error,
    find_known_error,
)
from rke2_acceptance.components.nodes.pins import format_pin_hint
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import CommandResult, Result

_ERROR_PREFIXES: Final = re.compile(
    r"rpc error: code = \w+ desc = |Unable to connect to repository: "
    r"|error testing repository connectivity: |unable to ls-remote HEAD on repository: "
    r"|one or more synchronization tasks completed unsuccessfully, reason: "
)
_FATAL_AS_TEXT: Final = re.compile(r'level=fatal msg=("(?:[^"\\]|\\.)*")')
_MAX_ERROR_LENGTH: Final = 293
"""An error of this length fits into one excerpt."""

_VERSION_LINE: Final = re.compile(r"(?P<who>argocd|argocd-server): (?P<version>v?[0-9][\w.+-]*)")
# The last one follows `argocd login --core`, which creates no session with the server.
_LOGGED_OUT: Final = re.compile(
    r'Unauthenticated|server address unspecified|invalid session|configmap "argocd-cm" not found'
)
_SERVER_CAUSES: Final = (Cause.POD_DOWN.on("argocd-server"), "G.1 argocd-server")
_SERVER_DOWN: Final = re.compile(r"Failed to establish connection|cannot find ready pod|dial tcp")
_TLS_REFUSED: Final = re.compile(r"\bEOF\b|connection reset|handshake")
# The CLI stores this option with the login, so later commands do not need it.
_PLAINTEXT_ADVICE: Final = "if the server has `server.insecure`, add --plaintext to `argocd login`"
_PERMISSION_DENIED: Final = KnownError(
    r"^rpc error: code = permissiondenied",
    "the account that is logged in may not read the Application",
    "Log in to argocd with an account that has the permissions `applications, get` and "
    "`projects, get`.",
)
_CREDENTIAL_FREE_URL: Final = re.compile(
    r"https?://[\w.-]+(:\d+)?(/[\w.~%/-]*)?"
    r"|(ssh://)?[\w.-]+@[\w.-]+(:\d+)?(/[\w.~%/-]*)?"
    r"|[\w.-]+@[\w.-]+:[\w.~%/-]+",
    re.ASCII,
)
"""URLs whose form cannot contain a credential."""
CREDENTIAL_PLACEHOLDER: Final = "(credential)@"
"""The text that replaces a possible credential in a URL."""


def get_argocd_namespace(cluster: Cluster) -> str:
    """Return the namespace in which Argo CD runs."""
    return cluster.names.get("argocd_namespace", "argocd")


def build_argocd_command(cluster: Cluster, arguments: str) -> str:
    """Return an `argocd` command line. Even after a login, each call needs the port-forward."""
    forward = f"--port-forward --port-forward-namespace {get_argocd_namespace(cluster)}"
    kubeconfig = f"KUBECONFIG={commands.get_kubeconfig_path(cluster)}"
    return f"{commands.build_path_prefix(cluster)}{kubeconfig} argocd {arguments} {forward}"


def format_argocd_hint(cluster: Cluster, *arguments: str) -> Hint:
    """Return advice to run `argocd` with these arguments on the bastion."""
    return Hint(f"on {cluster.admin_host}: {build_argocd_command(cluster, shlex.join(arguments))}")


def format_application_name(cluster: Cluster, namespace: str, name: str) -> str:
    """Return an Application's name for `argocd`, with its namespace unless that is Argo CD's."""
    return name if namespace in {"", get_argocd_namespace(cluster)} else f"{namespace}/{name}"


def quote_error(message: str) -> str:
    """Quote an error message, keeping both ends of a long one and the object that it names.

    Each layer of Argo CD adds a prefix, so the cause comes last.
    """
    text = _ERROR_PREFIXES.sub("", redact_start(message, len(message))).strip()
    if len(text) > _MAX_ERROR_LENGTH:
        text = drop_cut_words(elide_around_error(text, _MAX_ERROR_LENGTH, head_percent=48))
    return excerpt(text)


def find_fatal_message(stderr: str) -> str:
    """Return the message of the CLI's last fatal log line, or "" if there is none.

    The other lines are noise from its port-forward, and also appear when a call succeeds.
    """
    for line in reversed(stderr.splitlines()):
        with suppress(ValueError, RecursionError):
            if text_match := _FATAL_AS_TEXT.search(line):
                return str(json.loads(text_match[1]))
            match json.loads(line):
                case {"level": "fatal", "msg": str(message)}:
                    return message
    return ""


class ArgoCdVersions(NamedTuple):
    """The client and server versions as printed, including the build suffix."""

    client: str
    server: str | Unknown


class _ConnectionState(JsonModel, frozen=True):
    status: str = ""
    message: str = ""
    attempted_at: Any = None


class RepositoryConnection(JsonModel, frozen=True):
    """A repository and its connection state: `Successful`, `Failed` or `Unknown`."""

    repo: str
    type: str = ""
    project: str = ""
    connection_state: _ConnectionState = _ConnectionState()


class RepositoryList(NamedTuple):
    """All repositories, with the interval in which they were read."""

    connections: tuple[RepositoryConnection, ...]
    read_interval: ReadInterval


class ArgoCdCli(Observer):
    """Queries that run the `argocd` CLI on the bastion."""

    @query
    def version(self) -> Query[ArgoCdVersions]:
        """Return the versions of the client and the server."""
        output = yield from self._run("version --short")
        versions = parse_stdout(output, parse_versions)
        if "argocd-server" in versions and output.rc == 0:
            return ArgoCdVersions(versions["argocd"], versions["argocd-server"])
        if _LOGGED_OUT.search(output.stderr_text):
            return ArgoCdVersions(versions["argocd"], Unknown(self._describe_logged_out(output)))
        return ArgoCdVersions(versions["argocd"], Unknown(self._describe_server_failure(output)))

    @query
    def repositories(self) -> Query[RepositoryList]:
        """Return all repositories, after the server has tested each connection again."""
        output = yield from self._run_logged_in("repo list --refresh hard -o json")
        return RepositoryList(parse_stdout(output, parse_repositories), get_read_interval(output))

    @query
    def require_login(self) -> Query[None]:
        """Raise `InconclusiveError` unless the CLI has a login that the server accepts."""
        yield from self._run_logged_in("repo list -o json")

    def _run_logged_in(self, arguments: str) -> Query[CommandResult]:
        """Run a subcommand that needs a login, and raise `InconclusiveError` if it fails."""
        output = yield from self._run(arguments)
        if output.rc != 0 and _LOGGED_OUT.search(output.stderr_text):
            raise InconclusiveError(self._describe_logged_out(output))
        if output.rc != 0:
            raise InconclusiveError(self._describe_server_failure(output))
        return require_success(output)

    def _run(self, arguments: str) -> Query[CommandResult]:
        """Run `argocd`. If it logs a fatal error, that message replaces its noisy stderr."""
        cluster, limits = self.cluster, self.cluster.limits
        command = f"{build_argocd_command(cluster, arguments)} </dev/null"
        request = HostCommand(cluster.admin_host, command, limits.connect + limits.kubectl)
        with name_causes(*_SERVER_CAUSES):
            output = require_executed((yield request))
        fatal = find_fatal_message(output.stderr_text)
        return replace(output, stderr=fatal.encode(errors="replace")) if fatal else output

    def build_application_request(self, *arguments: str) -> HostCommand:
        """Return the request to run `argocd app`, whose output and errors can quote manifests."""
        limits = self.cluster.limits
        command = build_argocd_command(self.cluster, shlex.join(("app", *arguments)))
        # Argo CD may have to fetch the repository and render a chart.
        timeout = limits.connect + max(limits.kubectl, limits.argocd_sync)
        return HostCommand(self.cluster.admin_host, f"{command} </dev/null", timeout, secret=True)

    def require_application_output(self, result: Result) -> CommandResult:
        """Return the result of such a request, or raise `InconclusiveError` if it has failed.

        Only the class of an error is reported, because Helm's errors repeat the chart's values.
        """
        output = require_executed(result)
        if output.rc == 0:
            return output
        error = find_fatal_message(output.stderr_text) or output.stderr_text
        if match := _LOGGED_OUT.search(error):
            reason = error if error.startswith("rpc error: code = Unauthenticated") else match[0]
            stderr = reason.encode(errors="replace")
            raise InconclusiveError(self._describe_logged_out(replace(output, stderr=stderr)))
        is_from_server = error.startswith("rpc error")
        if not is_from_server and (match := _SERVER_DOWN.search(error)):
            raise InconclusiveError(
                self._describe_server_failure(replace(output, stderr=match[0].encode()))
            )
        # A refresh can deploy a commit, and a diagnosis only reads.
        command = output.request.command.removesuffix(" </dev/null").replace(" --refresh ", " ")
        finding = Finding(
            f"`argocd app` exited with status {output.rc}",
            where=self.cluster.admin_host,
            details=["its error is not shown, because it can quote the Application's values"],
            diagnose=[f"on {self.cluster.admin_host}: {command} >/dev/null"],
        )
        known = find_known_error(error, (_PERMISSION_DENIED, *COMPARISON_ERRORS))
        # The log of argocd-repo-server repeats the error, so it is not examined either.
        finding = add_known_error(finding, known).copy_with(diagnose=finding.diagnose, subjects=())
        raise InconclusiveError(finding)

    def _describe_logged_out(self, output: CommandResult) -> Finding:
        """Return the finding that the argocd CLI on the bastion is not logged in."""
        return Finding(
            "nobody is logged in to argocd",
            where=self.cluster.admin_host,
            details=[
                stderr_reason(output),
                "type the password at the prompt, never into the command",
                _PLAINTEXT_ADVICE,
            ],
            hint=Fix(
                format_argocd_hint(self.cluster, "login", "--username", "admin"), Effect.HARMLESS
            ),
            shows=FindingCode.LOGIN_REFUSED,
        )

    def _describe_server_failure(self, output: CommandResult) -> Finding:
        """Return the finding that the CLI got no answer, or only an error, from its server."""
        is_down = _SERVER_DOWN.search(output.stderr_text)
        details = [format_exit_status(output)]
        if _TLS_REFUSED.search(output.stderr_text):
            details.append(_PLAINTEXT_ADVICE)
        return Finding(
            "argocd cannot reach its server" if is_down else "argocd got no result from its server",
            where=self.cluster.admin_host,
            details=details,
            hint=Diagnose(
                f"kubectl -n {get_argocd_namespace(self.cluster)} logs deploy/argocd-server "
                f"--tail=50"
            ),
            symptom_of=_SERVER_CAUSES,
            may_be_effect=True,
            subjects=[Subject(Kind.COMPONENT, "argocd-server")],
        )


def parse_versions(text: str) -> dict[str, str]:
    """Parse `argocd version --short` into the versions of `argocd` and `argocd-server`."""
    lines = [
        match for line in text.splitlines() if (match := _VERSION_LINE.fullmatch(line.strip()))
    ]
    versions = {line["who"]: line["version"] for line in lines}
    if "argocd" not in versions or len(versions) != len(lines):
        raise ParseError("the client version is missing, or a version appears twice")
    return versions


def parse_repositories(text: str) -> tuple[RepositoryConnection, ...]:
    """Parse `argocd repo list -o json`, which prints `null` or `[]` without repositories."""
    value = json_models.parse_json(text)
    connections = [] if value is None else convert_json(value, list[RepositoryConnection])
    return tuple(
        structs.replace(connection, repo=redact_url_credential(connection.repo))
        for connection in connections
    )


def normalize_repository_url(url: str) -> str:
    """Normalize a URL as Argo CD does for comparison, ignoring case and a `.git` suffix."""
    return url.strip().lower().removesuffix(".git")


def redact_url_credential(url: str) -> str:
    """Return the URL unchanged if it cannot contain a credential, or else only its safe parts.

    A redacted URL never equals an expected URL.
    """
    if _CREDENTIAL_FREE_URL.fullmatch(url):
        return url
    try:
        parts = urlsplit(url)
        host = parts.hostname or ""
    except ValueError:
        return "(not a URL)"
    if parts.scheme not in {"http", "https", "ssh"} or not re.fullmatch(r"[\w.-]+", host):
        return "(not shown: the URL may contain a credential)"
    return f"{parts.scheme}://{CREDENTIAL_PLACEHOLDER}{host}/…"


def get_pinned_argocd_version(cluster: Cluster) -> str:
    """Return the Argo CD version that the inventory pins, or raise `InconclusiveError`."""
    if not (pinned := cluster.versions.get("argocd")):
        raise InconclusiveError(
            Finding("`versions:` has no `argocd`", hint=Fix(f"add to {cluster.source}"))
        )
    return pinned


def check_argocd_versions(versions: ArgoCdVersions, cluster: Cluster) -> Findings:
    """Return a finding if the client or the server is not at the pinned version (G.2).

    The build suffix is ignored.
    """
    pinned = get_pinned_argocd_version(cluster)
    findings = (
        Finding(
            f"Argo CD: the {component} is {excerpt(version)}",
            expected=f"expected {pinned}",
            hint=format_pin_hint(
                "install the pinned version", "argocd", version.partition("+")[0], phases="phase G"
            ),
            code=FindingCode.VERSION_PIN,
        )
        for component, version in (("client", versions.client), ("server", versions.server))
        if not isinstance(version, Unknown) and version.partition("+")[0] != pinned
    )
    return combine_findings(
        findings, [versions.server.reason] if isinstance(versions.server, Unknown) else []
    )


def summarize_argocd_versions(versions: ArgoCdVersions) -> dict[str, str]:
    """Return the client and server versions as printed, for the apply log."""
    server = "unknown" if isinstance(versions.server, Unknown) else versions.server
    return {"client": versions.client, "server": server}
