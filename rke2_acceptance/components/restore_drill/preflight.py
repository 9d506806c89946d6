"""Checks, before any server is stopped, for whatever could make a restore fail halfway.

The reset gets config.yaml and the server's environment. It would miss any flag that the unit file
or a drop-in adds.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Hint, check_all
from rke2_acceptance.cluster.queries.host.machine import SERVER_DB_DIR, Machines
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    require_known,
    require_success,
)
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.control_plane.outage import (
    Mounts,
    NodeMounts,
    build_server_stop_steps,
    check_killall_unmounts_no_volume,
)
from rke2_acceptance.components.etcd.snapshot_files import SnapshotFiles, check_enough_space
from rke2_acceptance.components.etcd.snapshots import RKE2_DATA_DIR, is_normalized_subpath
from rke2_acceptance.components.etcd.status import EtcdStatus, NodeStatusView
from rke2_acceptance.components.nodes.private_files import PrivateFile, PrivateFiles
from rke2_acceptance.components.nodes.rke2 import Rke2
from rke2_acceptance.components.nodes.rke2_config import parse_flags
from rke2_acceptance.components.nodes.setting_keys import BOOLEANS
from rke2_acceptance.components.nodes.setting_values import describe_setting, parse_token
from rke2_acceptance.components.nodes.tokens import Tokens
from rke2_acceptance.components.nodes.unit_file import parse_environment_file, parse_service
from rke2_acceptance.components.preconditions.proxmox import (
    Proxmox,
    check_vm_snapshots_predate_rke2,
)
from rke2_acceptance.components.restore_drill.seal import ServerSeal
from rke2_acceptance.components.restore_drill.snapshot import Markers, read_workstation_token
from rke2_acceptance.components.restore_drill.verification import check_both_markers_exist
from rke2_acceptance.components.secrets.encryption import (
    Encryption,
    check_encryption_enabled,
    check_encryption_unchanged,
)
from rke2_acceptance.drills.health import DisruptionKind
from rke2_acceptance.drills.units import check_no_leftover_units
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.host.units import Unit
lazy from rke2_acceptance.components.nodes.rke2 import Rke2ClusterConfig
lazy from rke2_acceptance.components.restore_drill.snapshot import Snapshot
lazy from rke2_acceptance.drills.context import DrillContext

ENVIRONMENT_FILES = (
    "/etc/default/rke2-server",
    "/etc/sysconfig/rke2-server",
    "/usr/local/lib/systemd/system/rke2-server.env",
)

FORBIDDEN_CONFIG_KEYS: Final = ("server", "etcd-s3", "log")
"""The keys that concern joining or remote snapshots, or that hide the reset's success message."""

_RKE2_VARIABLE_PREFIXES = ("RKE2_", "K3S_", "AWS_")
_FORBIDDEN_VARIABLE_PREFIXES = (
    "RKE2_URL",
    "RKE2_CONFIG",
    "RKE2_DATA_DIR",
    "RKE2_CLUSTER_RESET",
    "RKE2_ETCD",
    "AWS_",
)
# The reset would use such a token instead of the one that was verified.
_FORBIDDEN_IN_UNIT = (*_FORBIDDEN_VARIABLE_PREFIXES, "RKE2_TOKEN", "K3S_TOKEN")
_UNIT: Final = "rke2-server.service"
_PLAIN_PATH: Final = re.compile(r"[\w@%+=:,./-]+")


@dataclass(frozen=True, slots=True)
class ServerSetup:
    """The settings that one server starts with, apart from its configuration files.

    Attributes:
        unit: The unit file and its drop-ins.
        variables: The names of RKE2's variables in its environment files.
        token_sha256: The SHA-256 of the secret part of its token in hex, or "" if it has none.
        other_files: The names of RKE2's variables in each further environment file of the unit.
    """

    node: str
    unit: PrivateFile
    variables: frozenset[str]
    token_sha256: str
    other_files: Mapping[str, frozenset[str]] = field(default_factory=dict)


class ServerSetups(Observer):
    """Queries of how servers are started."""

    @query
    def on_node(self, node: Node) -> Query[ServerSetup]:
        """Return the unit file, variable names and token digest of the node's server."""
        read = self.observer_for(PrivateFiles).read
        unit, environment, token = yield (
            replace(self.command_on(node.name, f"systemctl cat {_UNIT}"), secret=True),
            read.subquery(node, ENVIRONMENT_FILES, are_defaults=True),
            self.observer_for(Tokens).stored.subquery(node, "token"),
        )
        unit_file = PrivateFile(_UNIT, require_success(unit).stdout)
        others = yield read.subquery(node, _list_other_environment_files(unit_file, node))
        return ServerSetup(
            node.name,
            unit_file,
            _list_rke2_variables(environment.values()),
            token.password if token else "",
            {
                file.name: _list_rke2_variables([file])
                for path, file in others.items()
                if path not in environment
            },
        )


def _list_other_environment_files(unit: PrivateFile, node: Node) -> list[str]:
    """Return the unit's environment files apart from the default ones."""
    try:
        service = parse_service(unit, _UNIT, node.name)
    except ParseError:
        # `_check_unit_file` reports this.
        return []
    return [path for path, _ in service.environment_files if path not in ENVIRONMENT_FILES]


def _list_rke2_variables(files: Iterable[PrivateFile]) -> frozenset[str]:
    """Return the names of the variables in the environment files that configure RKE2."""
    return frozenset(
        name
        for file in files
        for name in parse_environment_file(file)
        if name.startswith(_RKE2_VARIABLE_PREFIXES)
    )


def _build_review_findings(host: str, problems: Iterable[str]) -> Findings:
    """Turn problems that forbid a restore into findings that ask for a configuration review."""
    hint = Hint("do not begin; have the configuration reviewed")
    return tuple(Finding(problem, where=host, hint=hint) for problem in problems)


def check_setup_allows_reset(
    configuration: Rke2ClusterConfig, setup: ServerSetup, node: Node
) -> Findings:
    """Return a finding for each setting that would make the reset differ from the runbook's.

    This covers the configuration files, the environment files, the unit and its drop-ins.
    """
    return check_all(
        lambda: _build_review_findings(node.name, _check_environment(setup)),
        lambda: _build_review_findings(node.name, _check_config(configuration, node)),
        lambda: _build_review_findings(node.name, _check_unit_file(setup)),
    )


def _check_environment(setup: ServerSetup) -> Iterator[str]:
    """Yield a message if the environment files set variables that change what the reset does.

    Other variables are harmless, because the reset reads the same files.
    """
    if forbidden := _format_forbidden_variables(setup.variables, _FORBIDDEN_VARIABLE_PREFIXES):
        yield f"its environment files set {forbidden}"


def _format_forbidden_variables(names: Iterable[str], prefixes: tuple[str, ...]) -> str:
    """Return those of the variables that have one of the prefixes, or "" if there are none."""
    forbidden = sorted(name for name in names if name.startswith(prefixes))
    return excerpt(", ".join(forbidden)) if forbidden else ""


def _check_config(configuration: Rke2ClusterConfig, node: Node) -> Iterator[str]:
    """Yield a message for each key in config.yaml that changes what the reset does."""
    settings = next(
        (candidate for candidate in configuration.settings if candidate.node == node.name), None
    )
    if settings is None:
        raise InconclusiveError(Finding("its configuration was not read", where=node.name))
    for key in FORBIDDEN_CONFIG_KEYS:
        values = require_known(settings.values).get(key)
        if values and BOOLEANS.get(values[-1]) is not False:
            yield f"config.yaml sets `{key}` to {excerpt(describe_setting(key, values))}"


def _check_unit_file(setup: ServerSetup) -> Iterator[str]:
    """Yield a message for flags that the reset would miss, and for variables that change it."""
    unreadable = Finding("the unit file of rke2-server cannot be read", where=setup.node)
    try:
        service = parse_service(setup.unit, _UNIT, setup.node, strict=True)
    except ParseError as error:
        raise InconclusiveError(Finding(unreadable, details=[str(error)])) from None
    if not service.commands:
        raise InconclusiveError(Finding(unreadable, details=["it has no ExecStart"]))
    if len(service.commands) != 1 or not " ".join(service.commands[0]).endswith("/rke2 server"):
        commands = "; ".join(map(_describe_command, service.commands))
        yield Finding(
            f"its unit starts {excerpt(commands)}",
            expected="expected only `rke2 server`",
        )
    if forbidden := _format_forbidden_variables(service.environment, _FORBIDDEN_IN_UNIT):
        yield f"its unit file sets {forbidden}"
    for path, variables in setup.other_files.items():
        if forbidden := _format_forbidden_variables(variables, _FORBIDDEN_IN_UNIT):
            yield f"its unit reads {excerpt(path)}, and it sets {forbidden}"


def _describe_command(words: Sequence[str]) -> str:
    """Return a command line without the values of its flags, because one may be a credential."""
    subcommand = [word for word in words[1:2] if word in {"server", "agent"}]
    return " ".join([words[0], *subcommand, *(f"--{key}" for key in parse_flags(words[1:]))])


def check_token_matches(setup: ServerSetup, token_path: Path | None) -> Findings:
    """Return a finding unless the server has the same join token as the workstation.

    With a different token, a reset fails halfway.
    """
    if not setup.token_sha256:
        return _build_review_findings(setup.node, ["its token file is empty or missing"])
    if setup.token_sha256 == _hash_token_file(token_path):
        return ()
    return _build_review_findings(
        setup.node, ["its token differs from the workstation's (compared by SHA-256)"]
    )


@without_traceback
def _hash_token_file(token_path: Path | None) -> str:
    """Return the SHA-256 of the secret in a token file.

    The secret is the last part of `K10<hash>::server:<secret>`, or all of a short token.
    """
    token = parse_token(read_workstation_token(token_path).text)
    return token.password if token else ""


def require_restore_preconditions(context: DrillContext, snapshot: Snapshot) -> None:
    """Raise unless the cluster meets every precondition of a restore. Nothing is changed.

    This checks the snapshot's path, the markers, configuration, token, encryption, disk space, VM
    snapshots, the servers' roles, mounted volumes, leftovers of earlier drills, and whether every
    server would return.
    """
    cluster, client = context.cluster, context.client
    first, nodes = cluster.first_control_plane, cluster.control_planes
    context.clear_cache()
    # These steps need each server's settings, which must be readable before the first one stops.
    for node in nodes:
        build_server_stop_steps(node, context)
    markers, encryption = Markers(cluster, client), Encryption(cluster, client)
    setup = ServerSetups(cluster, client)

    def check_leftovers(node: Node) -> Findings:
        return check_no_leftover_units(context.units.leftovers(node), node)

    def check_space() -> Findings:
        files = SnapshotFiles(cluster, client)
        free = {node.name: files.free_bytes(node.name, SERVER_DB_DIR) for node in nodes}
        return check_space_for_databases(
            free, EtcdStatus(cluster, client).via_all_servers(), cluster
        )

    context.require(
        lambda: check_restore_path(snapshot.path),
        lambda: check_both_markers_exist(
            markers.marker(first, context.run, 1), markers.marker(first, context.run, 2)
        ),
        lambda: check_setup_allows_reset(
            Rke2(cluster, client).configuration(), setup.on_node(first), first
        ),
        lambda: check_token_matches(setup.on_node(first), cluster.controller.get("node_token")),
        lambda: check_encryption_enabled(encryption.cluster_status(), cluster),
        lambda: check_encryption_unchanged(
            snapshot.encryption, encryption.cluster_status(), cluster
        ),
        check_space,
        lambda: check_vm_snapshots_predate_rke2(
            Proxmox(cluster, client).snapshots(), cluster.limits
        ),
        *(partial(_check_runs_etcd, node) for node in nodes),
        *(partial(_check_node_can_be_sealed, context, node) for node in nodes),
        *(partial(check_leftovers, node) for node in nodes),
        *(partial(check_killall_unmounts_no_volume, node, cluster, client) for node in nodes),
        failure_message="the restore was not started",
    )
    context.require_may_go_down(nodes, DisruptionKind.RESET)


def _check_runs_etcd(node: Node) -> Findings:
    """Return a finding for a server without etcd, whose vote the drill would wait for in vain."""
    if node.runs_etcd:
        return ()
    finding = Finding(
        "it does not run etcd",
        where=node.name,
        expected="expected etcd on every server, because each must rejoin as a voting member",
        hint=Hint("do not run this drill on servers with split roles"),
    )
    return (finding,)


def _check_node_can_be_sealed(context: DrillContext, node: Node) -> Findings:
    """Return findings unless the database can be moved and the server can restart unattended.

    Marks left by an unfinished restore are reported too.
    """
    cluster, client = context.cluster, context.client
    list_missing = "for t in curl flock ss timeout; do command -v $t >/dev/null || echo $t; done"
    request = HostCommand(node.name, f"sudo -n sh -c '{list_missing}'", cluster.limits.command)
    results, mark_findings = (
        client.send([request]),
        ServerSeal(context).check_no_unfinished_restore(node),
    )
    server = context.units.services(node).server
    mounted, remnants = (
        Mounts(cluster, client).for_node(node),
        Machines(cluster, client).etcd_remnants(node),
    )
    return (
        *mark_findings,
        *check_database_movable(
            mounted, remnants.db, is_first_server=node == cluster.first_control_plane
        ),
        *check_server_can_restart(node, server, require_success(results[request]).text),
    )


def check_restore_path(path: str) -> Findings:
    """Return a finding unless the path is a normalized, non-zip path in RKE2's data directory.

    With an empty path the reset would report success and restore nothing. The path comes from the
    server's listing, and both systemd and a root shell read it, so it must be one plain word.
    """
    if not is_normalized_subpath(path, RKE2_DATA_DIR) or path.endswith(".zip"):
        expected = f"expected a normalized path under {RKE2_DATA_DIR}"
    elif not _PLAIN_PATH.fullmatch(path):
        expected = "expected a path without spaces or characters that a shell interprets"
    else:
        return ()
    observed = f"the restore path is {excerpt(path)}"
    return _build_review_findings("", [Finding(observed, expected=expected)])


def check_database_movable(
    mounted: NodeMounts, resolved_db_path: str, *, is_first_server: bool
) -> Findings:
    """Return a finding for each mount or symlink that prevents moving the database aside.

    A mount point cannot be renamed, and a mount inside a peer's database would move with it.
    """
    directory = f"{SERVER_DB_DIR}/etcd/" if is_first_server else f"{SERVER_DB_DIR}/"
    problems = [
        f"{excerpt(mount.target)} is a mount point"
        for mount in mounted.mounts
        if mount.target == SERVER_DB_DIR or f"{mount.target}/".startswith(directory)
    ]
    if resolved_db_path != SERVER_DB_DIR and not is_first_server:
        problems.append(f"{SERVER_DB_DIR} resolves to {excerpt(resolved_db_path)}")
    return _build_review_findings(
        mounted.node, (f"{problem}, and cannot be moved aside" for problem in problems)
    )


def check_server_can_restart(node: Node, server: Unit, missing_commands: str) -> Findings:
    """Return a finding for each command that the undo timer lacks, and for a disabled unit.

    A reboot removes the timer, so the server must then start at boot.
    """
    problems = [f"{excerpt(command)} is not installed" for command in missing_commands.split()]
    if server.file_state != "enabled":
        problems.append(f"{server.name} is {excerpt(server.file_state)}, expected enabled")
    return _build_review_findings(node.name, problems)


def check_space_for_databases(
    free_bytes: Mapping[str, int], member_progress: Iterable[NodeStatusView], cluster: Cluster
) -> Findings:
    """Return a finding for each server that lacks space for several copies of the database.

    The space is needed because the restore keeps the old database.
    """
    sizes = [
        status.db_size
        for view in member_progress
        if not isinstance(view.cluster_status, Unknown)
        for status in view.cluster_status.statuses
    ]
    if not sizes:
        observed = "no etcd member reports its database size"
        raise InconclusiveError(Finding(observed, hint=Hint("check etcd's status (F6-1)")))
    needed = int(max(sizes) * cluster.limits.free_space_factor)
    return tuple(
        finding
        for host in free_bytes
        for finding in check_enough_space(free_bytes[host], needed, host, SERVER_DB_DIR)
    )
