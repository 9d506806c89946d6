"""Checks of the systemd unit, environment files and token that rke2-server starts with.

The reset's transient unit reads only config.yaml and the server's environment files. It would miss
any setting that the unit file or a drop-in adds.
"""

from __future__ import annotations

import hashlib
import re
import shlex
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.inventory import small_file
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, Fix, check_all
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import WORKSTATION
from rke2_acceptance.queries.results import (
    excerpt,
    require_executed,
    require_known,
    require_success,
    stderr_reason,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

    from rke2_acceptance.components.nodes.rke2 import Rke2ClusterConfig
    from rke2_acceptance.inventory.cluster import Node


ENVIRONMENT_FILES = (
    "/etc/default/rke2-server",
    "/etc/sysconfig/rke2-server",
    "/usr/local/lib/systemd/system/rke2-server.env",
)

FORBIDDEN_CONFIG_KEYS: Final = ("server", "etcd-s3")
"""The keys of config.yaml that would make the reset join a cluster or use a remote snapshot."""

_RKE2_VARIABLE_PREFIXES = ("RKE2_", "K3S_", "AWS_")
_FORBIDDEN_VARIABLE_PREFIXES = (
    "RKE2_URL",
    "RKE2_CONFIG",
    "RKE2_DATA_DIR",
    "RKE2_CLUSTER_RESET",
    "RKE2_ETCD",
    "AWS_",
)
_FILE_NOT_FOUND = re.compile(r"sed: can't read (?P<path>\S+): No such file or directory")


@dataclass(frozen=True, slots=True)
class ServerSetup:
    """The settings that one server starts with, apart from its configuration files.

    Attributes:
        unit: The text of the unit file and its drop-ins.
        variables: The names of the variables in its environment files. The values stay on the host.
        token_sha256: The SHA-256 of the secret part of its token, in hex.
    """

    node: str
    unit: str
    variables: frozenset[str]
    token_sha256: str


class ServerSetups(Observer):
    """Queries of how servers are started."""

    @query
    def on_node(self, node: Node) -> Query[ServerSetup]:
        """Return the unit file, variable names and token digest of the node's server."""
        list_names = "sudo -n sed -nE 's/^([A-Za-z_][A-Za-z0-9_]*)=.*/\\1/p'"
        commands = (
            "systemctl cat rke2-server.service",
            f"{list_names} {' '.join(ENVIRONMENT_FILES)}",
        )
        # A unit can set credentials, and a line of a quoted value can look like a variable's name.
        (unit, environment), digest = yield (
            [replace(self.command_on(node.name, command), secret=True) for command in commands],
            self.observer_for(Installation).token_digest.subquery(node.name),
        )
        variables = require_executed(environment)
        if variables.rc not in {0, 2} or not all(
            map(_FILE_NOT_FOUND.fullmatch, variables.stderr_lines)
        ):
            observed = (
                f"the environment files of rke2-server cannot be read (exit status {variables.rc})"
            )
            raise InconclusiveError(
                Finding(observed, where=node.name, details=[stderr_reason(variables)])
            )
        return ServerSetup(
            node.name, require_success(unit).text, frozenset(variables.text.split()), digest
        )


def build_review_findings(host: str, problems: Iterable[str]) -> Findings:
    """Turn problems that forbid a restore into findings that ask for a configuration review."""
    hint = "do not begin; have the configuration reviewed"
    return tuple(Finding(problem, where=host, hint=hint) for problem in problems)


def check_setup_allows_reset(
    configuration: Rke2ClusterConfig, setup: ServerSetup, node: Node
) -> Findings:
    """Return a finding for each setting that would make the reset differ from the runbook's.

    This covers the configuration files, the environment files, the unit and its drop-ins.
    """
    return check_all(
        lambda: build_review_findings(node.name, _check_environment(setup)),
        lambda: build_review_findings(node.name, _check_config(configuration, node)),
        lambda: build_review_findings(node.name, _check_unit_file(setup)),
    )


def _check_environment(setup: ServerSetup) -> Iterator[str]:
    """Yield a message if the environment files set variables that change what the reset does.

    Other variables are harmless, because the reset reads the same files.
    """
    if forbidden := sorted(
        name for name in setup.variables if name.startswith(_FORBIDDEN_VARIABLE_PREFIXES)
    ):
        yield f"its environment files set {excerpt(', '.join(forbidden))}"


def _check_config(configuration: Rke2ClusterConfig, node: Node) -> Iterator[str]:
    """Yield a message for each key in config.yaml that changes what the reset does."""
    settings = next(
        (candidate for candidate in configuration.settings if candidate.node == node.name), None
    )
    if settings is None:
        raise InconclusiveError(Finding("its configuration was not read", where=node.name))
    for key in FORBIDDEN_CONFIG_KEYS:
        if (values := require_known(settings.values).get(key)) and values != ("False",):
            yield f"config.yaml sets `{key}` to {excerpt(', '.join(values))}"


def _parse_unit_setting(unit: str, key: str) -> list[str]:
    """Return the values of a key in a unit's text. As in systemd, an empty value clears them."""
    values: list[str] = []
    for line in unit.replace("\\\n", " ").splitlines():
        name, separator, value = line.strip().partition("=")
        if separator and name == key:
            values = [*values, value.strip()] if value.strip() else []
    return values


def _check_unit_file(setup: ServerSetup) -> Iterator[str]:
    """Yield a message for each argument or variable of the unit that the reset would not get."""
    get_values = partial(_parse_unit_setting, setup.unit)
    unreadable = Finding("the unit file of rke2-server cannot be read", where=setup.node)
    try:
        start_commands = [
            " ".join(shlex.split(value.lstrip("-@:+!"))) for value in get_values("ExecStart")
        ]
        assignments = [
            assignment for value in get_values("Environment") for assignment in shlex.split(value)
        ]
    except ValueError:
        raise InconclusiveError(Finding(unreadable, details=["a quote is not closed"])) from None
    if not start_commands:
        raise InconclusiveError(Finding(unreadable, details=["it has no ExecStart"]))
    if len(start_commands) != 1 or not start_commands[0].endswith("/rke2 server"):
        commands = "; ".join(map(_remove_flag_values, start_commands))
        yield Finding(
            f"its unit starts {excerpt(commands)}",
            expected="expected only `rke2 server`",
        )
    if lost := sorted(
        {
            assignment.partition("=")[0]
            for assignment in assignments
            if assignment.startswith(_RKE2_VARIABLE_PREFIXES)
        }
    ):
        yield f"its unit file sets {excerpt(', '.join(lost))}, which the reset would not get"
    files = {
        value.lstrip("-").replace("%N", "rke2-server") for value in get_values("EnvironmentFile")
    }
    if others := sorted(files - set(ENVIRONMENT_FILES)):
        yield f"its unit reads {excerpt(', '.join(others))}, which the reset would not"


def _remove_flag_values(command: str) -> str:
    """Return a command line without the values of its flags, because one may be a credential."""
    program, separator, arguments = command.partition(" -")
    flags = re.findall(r"(?<!\S)--[a-z0-9-]+(?![^\s=])|^-[a-z]\b", f"-{arguments}")
    return " ".join([program, *flags]) if separator else program


def check_token_matches(setup: ServerSetup, token_path: Path | None) -> Findings:
    """Return a finding unless the server has the same join token as the workstation.

    With a different token, a reset fails halfway.
    """
    if setup.token_sha256 == hashlib.sha256(b"").hexdigest():
        return build_review_findings(setup.node, ["its token file is empty"])
    if setup.token_sha256 == _hash_token_file(token_path):
        return ()
    return build_review_findings(
        setup.node, ["its token differs from the workstation's (compared by SHA-256)"]
    )


def _hash_token_file(token_path: Path | None) -> str:
    """Return the SHA-256 of the secret in a token file.

    The secret is the last part of `K10<hash>::server:<secret>`, or all of a short token.
    """
    if token_path is None:
        observed = "the inventory names no `controller: node_token` to compare tokens with"
        raise InconclusiveError(Finding(observed, hint=Fix("add the path of the join token there")))
    build_finding = partial(
        Finding, where=WORKSTATION, hint="see what gate 0.4 reports about the join token"
    )
    try:
        text = small_file.read_small_file(token_path).data.decode("utf-8").strip()
    except small_file.UnreadableFileError as error:
        raise InconclusiveError(build_finding(f"{token_path} {error}")) from None
    except UnicodeDecodeError:
        raise InconclusiveError(
            build_finding(f"{token_path} cannot be read: it is not text")
        ) from None
    return hashlib.sha256(text.split(":", 3)[-1].encode()).hexdigest()
