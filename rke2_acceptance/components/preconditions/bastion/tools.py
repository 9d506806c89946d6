"""Check the versions of the tools that the bastion needs from phase E on."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.findings import Finding, Findings, Fix
from rke2_acceptance.queries.host import bastion_tools
from rke2_acceptance.queries.requests import CommandResult, HostCommand, Result
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    format_request,
    parse_stdout,
    require_executed,
    require_known,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Query

# Each pattern matches the first line of a tool's output, and leaves out the build metadata.
_VERSION_PATTERNS: Final = {
    "ansible-core": re.compile(r"ansible-playbook \[core (?P<version>[0-9][\w.]*)\].*"),
    "helm": re.compile(r"(?P<version>v[0-9]+\.[0-9]+\.[0-9]+[\w.-]*)(?:\+\S+)?"),
    "kubectl": re.compile(r"Client Version: (?P<version>v[0-9]+\.[0-9]+\.[0-9]+[\w.-]*)(?:\+\S+)?"),
    "cilium-cli": re.compile(r"cilium-cli: (?P<version>v?[0-9]\S*)(?: compiled with .*)?"),
    "hubble-cli": re.compile(r"hubble (?P<version>v?[0-9][^\s@]*)(?:@\S+)?(?: compiled with .*)?"),
}
_COMMAND_NOT_FOUND_LINE = re.compile(
    r".*(?:: No such file or directory|: command not found|: not found)"
)
_EXIT_NOT_FOUND, _EXIT_TIMED_OUT = 127, 124


@dataclass(frozen=True, slots=True)
class ToolVersion:
    """A tool, named as in `versions:`, and its version, which is None if it is not installed."""

    name: str
    request: HostCommand
    version: str | Unknown | None


def query_bastion_tool_versions(cluster: Cluster) -> tuple[Query[ToolVersion], ...]:
    """Return a version query for each tool that phases E to G need (runbook 0 item 9)."""
    query_version, tool_path = (
        partial(query_tool_version, cluster, cluster.admin_host),
        partial(bastion_tools.get_tool_path, cluster),
    )
    default_playbook = "~/wetopi-infrastructure/.venv/bin/ansible-playbook"
    return (
        query_version(
            "ansible-core",
            f"{cluster.operations.get('ansible_playbook', default_playbook)} --version",
        ),
        query_version("helm", f"{tool_path('helm')} version --short"),
        query_version("kubectl", f"{tool_path('kubectl')} version --client"),
        # cilium looks up the latest release on the Internet before it exits, with no timeout.
        query_version(
            "cilium-cli",
            f"timeout {cluster.limits.connect:g} {tool_path('cilium')} version --client",
        ),
        query_version("hubble-cli", f"{tool_path('hubble')} version"),
    )


def query_tool_version(cluster: Cluster, host: str, name: str, command: str) -> Query[ToolVersion]:
    """Run a tool's version command on the host, and return the version that it reports."""
    # The first run of a tool is slow, especially in a virtual environment.
    request = HostCommand(host, command, cluster.limits.connect + cluster.limits.command)
    result = yield request
    return ToolVersion(name, request, value_or_unknown(lambda: _read_version(result, name)))


def _read_version(result: Result, name: str) -> str | None:
    """Return the version in a command's result, or None if the command was not found."""
    # A missing tool is a definite result here, not an inconclusive one.
    stderr = (
        result.stderr_text
        if isinstance(result, CommandResult) and result.rc == _EXIT_NOT_FOUND
        else ""
    )
    if any(map(_COMMAND_NOT_FOUND_LINE.fullmatch, stderr.splitlines())):
        return None
    output = require_executed(result)
    output = output if output.rc == _EXIT_TIMED_OUT else require_success(output)
    return parse_stdout(output, lambda text: parse_tool_version(text, name))


def parse_tool_version(text: str, name: str) -> str:
    """Return the tool's version from the first matching line, without build metadata."""
    for line in text.splitlines():
        if match := _VERSION_PATTERNS[name].fullmatch(line.strip()):
            return match["version"]
    raise ParseError(f"the output contains no version of {name}")


def check_tool_version(tool_version: ToolVersion, cluster: Cluster) -> Findings:
    """Return a finding if the tool is missing, is not the pinned version, or is not Helm v3.

    The last condition applies only to Helm.
    """
    name, version, pinned = (
        tool_version.name,
        require_known(tool_version.version),
        cluster.versions.get(tool_version.name, ""),
    )
    hint = f"install {name} {pinned}".rstrip()
    finding = partial(
        Finding,
        where=tool_version.request.host,
        hint=Fix(hint),
        details=[format_request(tool_version.request)],
    )
    if version is None:
        return (finding(f"{name} is not installed"),)
    if pinned and version.removeprefix("v") != pinned.removeprefix("v"):
        return (finding(f"{name} is {excerpt(version)}", expected=f"the inventory pins {pinned}"),)
    if name == "helm" and not version.startswith("v3."):
        expected = "the runbook needs Helm v3"
        return (
            finding(f"helm is {excerpt(version)}", expected=expected, hint=Fix("install helm v3")),
        )
    return ()
