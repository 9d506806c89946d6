"""What else tells rke2-server how to start: its unit, its environment files, its token.

The reset's transient unit reads config.yaml and the server's environment files, and nothing else:
what the unit file or a drop-in adds would be lost on it.
"""

from __future__ import annotations

import hashlib
import re
import shlex
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.restore.snapshot.files import require_pipeline_success
from rke2_acceptance.inventory import small_file
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, check_all
from rke2_acceptance.queries.host.files import parse_sha256sum
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import WORKSTATION
from rke2_acceptance.queries.results import (
    excerpt,
    parse_stdout,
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


TOKEN_PATH = "/var/lib/rancher/rke2/server/token"
ENVIRONMENT_FILES = (
    "/etc/default/rke2-server",
    "/etc/sysconfig/rke2-server",
    "/usr/local/lib/systemd/system/rke2-server.env",
)

FORBIDDEN_CONFIG_KEYS: Final = ("server", "etcd-s3")
"""Keys of config.yaml under which the runbook's reset is another one: it would join a cluster, or
look for its snapshot elsewhere."""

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
    """How one server is started, beside its config files.

    Attributes:
        unit: text of the unit and its drop-ins.
        variables: names set in its environment files; their values stay on the host.
        token_sha256: SHA-256 of the secret part of its token, in hex.
    """

    node: str
    unit: str
    variables: frozenset[str]
    token_sha256: str


class ServerSetups(Observer):
    """How servers are started."""

    @query
    def on_node(self, node: Node) -> Query[ServerSetup]:
        """Unit, environment and token of that node's server."""
        # Only names and a digest leave the host: the files hold the token.
        commands = (
            "systemctl cat rke2-server.service",
            f"sudo -n sed -nE 's/^([A-Za-z_][A-Za-z0-9_]*)=.*/\\1/p' {' '.join(ENVIRONMENT_FILES)}",
            f"sudo -n cut -d: -f4 {TOKEN_PATH} | tr -d '\\n' | sha256sum",
        )
        unit, environment, token = yield [self.command_on(node.name, each) for each in commands]
        named = require_executed(environment)
        if named.rc not in {0, 2} or not all(map(_FILE_NOT_FOUND.fullmatch, named.stderr_lines)):
            seen = f"the environment files of rke2-server cannot be read (rc {named.rc})"
            raise InconclusiveError(Finding(seen, where=node.name, details=[stderr_reason(named)]))
        digest = parse_stdout(require_pipeline_success(token), parse_sha256sum)
        return ServerSetup(
            node.name, require_success(unit).text, frozenset(named.text.split()), digest
        )


def build_review_findings(host: str, problems: Iterable[str]) -> Findings:
    """What forbids a restore on that host, as findings."""
    look = "do not begin; have the configuration reviewed"
    return tuple(Finding(seen, where=host, hint=look) for seen in problems)


def check_setup_allows_reset(
    configuration: Rke2ClusterConfig, setup: ServerSetup, node: Node
) -> Findings:
    """Nothing in files, variables, unit or drop-ins makes the reset another one."""
    return check_all(
        lambda: build_review_findings(node.name, _check_environment(setup)),
        lambda: build_review_findings(node.name, _check_config(configuration, node)),
        lambda: build_review_findings(node.name, _check_unit_file(setup)),
    )


def _check_environment(setup: ServerSetup) -> Iterator[str]:
    """The reset reads these files, too, so that only what makes it another one matters."""
    if named := sorted(
        name for name in setup.variables if name.startswith(_FORBIDDEN_VARIABLE_PREFIXES)
    ):
        yield f"its environment files set {excerpt(', '.join(named))}"


def _check_config(configuration: Rke2ClusterConfig, node: Node) -> Iterator[str]:
    settings = next((each for each in configuration.settings if each.node == node.name), None)
    if settings is None:
        raise InconclusiveError(Finding("its configuration was not read", where=node.name))
    for key in FORBIDDEN_CONFIG_KEYS:
        if (values := require_known(settings.values).get(key)) and values != ("False",):
            yield f"config.yaml sets `{key}` to {excerpt(', '.join(values))}"


def _parse_unit_setting(unit: str, key: str) -> list[str]:
    """As systemd reads a unit and its drop-ins: an empty assignment takes back what came before."""
    values: list[str] = []
    for line in unit.replace("\\\n", " ").splitlines():
        name, separator, value = line.strip().partition("=")
        if separator and name == key:
            values = [*values, value.strip()] if value.strip() else []
    return values


def _check_unit_file(setup: ServerSetup) -> Iterator[str]:
    assigned = partial(_parse_unit_setting, setup.unit)
    unread = Finding("the unit file of rke2-server cannot be read", where=setup.node)
    try:
        starts = [" ".join(shlex.split(each.lstrip("-@:+!"))) for each in assigned("ExecStart")]
        words = [word for each in assigned("Environment") for word in shlex.split(each)]
    except ValueError:
        raise InconclusiveError(Finding(unread, details=["a quote is not closed"])) from None
    if not starts:
        raise InconclusiveError(Finding(unread, details=["nothing in it starts anything"]))
    if len(starts) != 1 or not starts[0].endswith("/rke2 server"):
        yield Finding(
            f"its unit starts {excerpt('; '.join(starts))}", expected="must be `rke2 server` alone"
        )
    if lost := sorted(
        {word.partition("=")[0] for word in words if word.startswith(_RKE2_VARIABLE_PREFIXES)}
    ):
        yield f"its unit file sets {excerpt(', '.join(lost))}, which the reset would not get"
    files = {each.lstrip("-").replace("%N", "rke2-server") for each in assigned("EnvironmentFile")}
    if others := sorted(files - set(ENVIRONMENT_FILES)):
        yield f"its unit reads {excerpt(', '.join(others))}, which the reset would not"


def check_token_matches(setup: ServerSetup, token_path: Path | None) -> Findings:
    """Server and controller have the same token: with another one a reset fails half-way."""
    if setup.token_sha256 == hashlib.sha256(b"").hexdigest():
        return build_review_findings(setup.node, ["its token file is empty"])
    if setup.token_sha256 == _hash_token_file(token_path):
        return ()
    return build_review_findings(
        setup.node, ["its token is not the controller's, by the SHA-256 of both"]
    )


def _hash_token_file(token_path: Path | None) -> str:
    """SHA-256 of the secret part, the last of `K10<hash>::server:<secret>`, or the whole."""
    if token_path is None:
        seen = "the inventory names no `controller: node_token` to compare tokens with"
        raise InconclusiveError(Finding(seen, hint="add the path of the join token there"))
    unread = partial(Finding, where=WORKSTATION, hint="see what gate 0.4 says of the join token")
    try:
        text = small_file.read_small_file(token_path).data.decode("utf-8").strip()
    except small_file.UnreadableFileError as error:
        raise InconclusiveError(unread(f"{token_path} {error}")) from None
    except UnicodeDecodeError:
        raise InconclusiveError(unread(f"{token_path} cannot be read: it is not text")) from None
    return hashlib.sha256(text.split(":", 3)[-1].encode()).hexdigest()
