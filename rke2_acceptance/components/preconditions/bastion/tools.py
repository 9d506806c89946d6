"""The programs that the bastion needs from phase E on, by the version each tells of itself."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.findings import Finding, Findings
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

# The first line of each tool's answer; the version ends where its build begins.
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
    """A program as `versions:` calls it. No version: the shell says that it is not there."""

    name: str
    request: HostCommand
    version: str | Unknown | None


def query_bastion_tool_versions(cluster: Cluster) -> tuple[Query[ToolVersion], ...]:
    """What phases E to G need there (runbook 0 item 9)."""
    ask, cli = (
        partial(query_tool_version, cluster, cluster.bastion.name),
        partial(bastion_tools.get_tool_path, cluster),
    )
    usual = "~/wetopi-infrastructure/.venv/bin/ansible-playbook"
    return (
        ask("ansible-core", f"{cluster.operations.get('ansible_playbook', usual)} --version"),
        ask("helm", f"{cli('helm')} version --short"),
        ask("kubectl", f"{cli('kubectl')} version --client"),
        # cilium asks the Internet for the latest release before it ends, however long that takes.
        ask("cilium-cli", f"timeout {cluster.limits.connect:g} {cli('cilium')} version --client"),
        ask("hubble-cli", f"{cli('hubble')} version"),
    )


def query_tool_version(cluster: Cluster, host: str, name: str, command: str) -> Query[ToolVersion]:
    """Ask one program for its version."""
    # A program that was never run before is slow, a venv above all.
    request = HostCommand(host, command, cluster.limits.connect + cluster.limits.command)
    answer = yield request
    return ToolVersion(name, request, value_or_unknown(lambda: _read_version(answer, name)))


def _read_version(result: Result, name: str) -> str | None:
    # That it is missing is an answer here: it is what was asked.
    shell = (
        result.stderr_text
        if isinstance(result, CommandResult) and result.rc == _EXIT_NOT_FOUND
        else ""
    )
    if any(map(_COMMAND_NOT_FOUND_LINE.fullmatch, shell.splitlines())):
        return None
    output = require_executed(result)
    output = output if output.rc == _EXIT_TIMED_OUT else require_success(output)
    return parse_stdout(output, lambda text: parse_tool_version(text, name))


def parse_tool_version(text: str, name: str) -> str:
    """The version in the first line that tells it, without its build."""
    for line in text.splitlines():
        if match := _VERSION_PATTERNS[name].fullmatch(line.strip()):
            return match["version"]
    raise ParseError("no version of that program")


def check_tool_version(tool_version: ToolVersion, cluster: Cluster) -> Findings:
    """It is there, of the version that the inventory pins, where it does; Helm is v3."""
    name, version, pinned = (
        tool_version.name,
        require_known(tool_version.version),
        cluster.versions.get(tool_version.name, ""),
    )
    look = f"install {name} {pinned}".rstrip()
    finding = partial(
        Finding,
        where=tool_version.request.host,
        hint=look,
        details=[format_request(tool_version.request)],
    )
    if version is None:
        return (finding(f"{name} is not there"),)
    if pinned and version.removeprefix("v") != pinned.removeprefix("v"):
        return (finding(f"{name} is {excerpt(version)}", expected=f"the inventory pins {pinned}"),)
    if name == "helm" and not version.startswith("v3."):
        right = "the runbook needs Helm v3"
        return (finding(f"helm is {excerpt(version)}", expected=right, hint="install helm v3"),)
    return ()
