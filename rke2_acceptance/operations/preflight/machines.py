"""Reads what `preflight` has to know about a machine. Its rules are functions of that."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from ipaddress import ip_address
from posixpath import basename
from typing import Final

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, split_into_findings
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import ParseError, require_executed
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.installation import parse_rke2_version
from rke2_acceptance.components.nodes.passwords import REGISTRIES_PATH, register_registry_passwords
from rke2_acceptance.components.nodes.private_files import (
    PrivateFile,
    PrivateFiles,
    build_read_request,
    build_root_request,
    is_plain_path,
    quote_patterns,
)
from rke2_acceptance.components.nodes.setting_keys import get_items, get_value, is_enabled
from rke2_acceptance.components.nodes.setting_values import reveal_value
from rke2_acceptance.components.nodes.start_rules.host import Host
from rke2_acceptance.components.nodes.start_rules.host_facts import ETCD_LOG, ETCD_TOMBSTONE, Hosts
from rke2_acceptance.components.nodes.start_rules.node_password import PASSWORD_PATH
from rke2_acceptance.components.nodes.startup import (
    Startup,
    StartupSettings,
    UnitSettings,
    build_startup_request,
    parse_settings,
)
from rke2_acceptance.components.nodes.tokens import Tokens, parse_token_file
from rke2_acceptance.components.nodes.unit_file import Service
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.procedures.rolls.version import Rke2Version
lazy from rke2_acceptance.cluster.inventory.access import IpAddress
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import Request
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.components.nodes.setting_values import TokenDigest

TOKEN_KEYS: Final = ("token", "agent-token")
_MISSING: Final = PrivateFile("", exists=False)
_IDENTITY_COMMAND: Final = (
    'echo "name=$(uname -n)"; echo "id=$(cat /etc/machine-id)"; '
    'echo "bash=$(command -v bash)"; echo "curl=$(command -v curl)"'
)


@dataclass(frozen=True, slots=True)
class PreflightRequest:
    """What the operator has asked to check.

    Attributes:
        names: The nodes to check. The cluster's other nodes serve only as their peers.
        version: The version that will be installed, if the operator has named it.
        config_files: The files that stand for the configuration of some nodes.
        cluster: The run's cluster with the hosts that will join it.
    """

    names: tuple[str, ...]
    version: Rke2Version | None = None
    config_files: Mapping[str, Sequence[PrivateFile]] = field(default_factory=dict)
    cluster: Cluster | None = None


@dataclass(frozen=True)
class Machine:
    """A machine that has answered.

    Attributes:
        host: What the host rules judge. Its `settings` are None if they are missing or invalid.
        errors: Why its settings are invalid.
        identity: Its `name` and machine `id`, and the paths of `bash` and `curl` if it has them.
        tokens: The `token` and the `agent-token` in its settings.
        stored_tokens: Those that a server has written at its start.
        environment: The variables of its unit, which may include a proxy's password.
        authority: The CA that a server has created or was given.
        unchecked_drop_ins: The host's own drop-ins, for which `--node-config` names no file.
        installed_version: The version of the binary on disk, whatever `--to` says.
    """

    host: Host
    startup: StartupSettings
    is_checked: bool = True
    errors: tuple[Finding, ...] = ()
    identity: Mapping[str, str] = field(default_factory=dict)
    tokens: Mapping[str, TokenDigest | None] = field(default_factory=dict)
    stored_tokens: Mapping[str, TokenDigest | None] = field(default_factory=dict)
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    registries: PrivateFile = _MISSING
    password: PrivateFile = _MISSING
    authority: PrivateFile = _MISSING
    unchecked_drop_ins: tuple[str, ...] = ()
    installed_version: Rke2Version | None = None

    @property
    def node(self) -> Node:
        """Return the node, with the role and the data directory that its settings give it."""
        return self.host.node

    @property
    def name(self) -> str:
        """Return the name by which the operator knows it, which need not be that of its Node."""
        return self.node.name

    @property
    def settings(self) -> ConfigValues:
        """Return its settings, which are empty if they are not known."""
        return self.startup.values

    @property
    def has_settings(self) -> bool:
        """Return whether its settings are known."""
        return self.host.settings is not None

    @property
    def ca_hash(self) -> str:
        """Return the hash of a server's CA as its own token has it, or "" if it has none yet."""
        token = self.stored_tokens.get("token")
        return token.authority if token else ""

    @property
    def has_joined(self) -> bool:
        """Return whether it runs as a member. An agent's unit may run while it fails to join."""
        with suppress(ParseError):
            if not (self.host.is_server or self.host.facts.has_data):
                return False
        return self.host.is_running

    @property
    def has_tombstone(self) -> bool:
        """Return whether it is stopped, and has learned that etcd has removed its member."""
        with suppress(ParseError):
            return not self.has_joined and bool(self.host.facts.find_paths(f"*/{ETCD_TOMBSTONE}"))
        return False

    def is_joining(self, first: Machine | None) -> bool:
        """Return whether it has yet to join through `server`, and does not found the cluster."""
        if self.has_joined:
            return False
        # Servers with an external datastore find each other there.
        is_founder = self is first or "datastore-endpoint" in self.settings
        return bool(get_value(self.settings, "server")) or not (is_founder or self.resumes(first))

    def resumes(self, first: Machine | None) -> bool:
        """Return whether it is stopped, and has an etcd database of the first server's cluster."""
        if first is None or first is self or self.has_joined or not self.host.runs_etcd:
            return False
        with suppress(ParseError):
            if self.host.facts.find_paths(f"*/{ETCD_LOG}"):
                return bool(self.ca_hash) and self.ca_hash == first.ca_hash
        return False

    @property
    def public_addresses(self) -> list[IpAddress]:
        """Return its `advertise-address` and `node-external-ip`. A server advertises the first."""
        addresses: list[IpAddress] = []
        for key in ("advertise-address", "node-external-ip"):
            with suppress(ValueError):
                addresses += map(ip_address, get_items(self.settings, key))
        return [address for address in dict.fromkeys(addresses) if not address.is_unspecified]

    @cached_property
    def address(self) -> IpAddress | None:
        """Return the address that RKE2 will use, or None if it is not known."""
        candidates = [*get_items(self.settings, "node-ip")]
        if not self.has_settings:
            candidates += map(str, self.node.ip_addresses)
        with suppress(ValueError):
            addresses = (ip_address(text) for text in candidates)
            given = next((address for address in addresses if not address.is_unspecified), None)
            return given or ip_address(self.host.default_address)
        return None


def read_machine(ctx: Context, request: PreflightRequest, node: Node) -> Query[Machine]:
    """Return what the node's machine says, or raise `InconclusiveError`."""
    # sudo is tried first, so that a host without it is not asked anything else.
    local_files = request.config_files.get(node.name)
    startup, errors = yield from _read_settings(ctx, node, local_files)
    drop_ins = yield from _list_other_drop_ins(ctx, node, local_files or ())
    is_known = bool(startup.files or startup.unit.program) and not errors
    if is_known:
        node = apply_settings(node, startup.values)
    registries = reveal_value(get_value(startup.values, "private-registry")) or REGISTRIES_PATH
    stored = {key: f"{node.data_dir}/server/{key}" for key in TOKEN_KEYS}
    authority = f"{node.data_dir}/server/tls/server-ca.crt"
    variable_files = [path for path, _ in startup.unit.service.environment_files]
    read = ctx.query(PrivateFiles).read
    facts, identity, version, tokens, files, environment = yield (
        ctx.query(Hosts).facts.subquery(node, node.data_dir),
        HostCommand(node.name, _IDENTITY_COMMAND, ctx.limits.command),
        _read_version(ctx, node, startup.unit.binary),
        {key: ctx.query(Tokens).in_settings.subquery(node, startup, key) for key in TOKEN_KEYS},
        read.subquery(node, [registries, PASSWORD_PATH, authority, *stored.values()]),
        read.subquery(node, variable_files),
    )
    register_registry_passwords(files.get(registries, _MISSING))
    is_checked = node.name in request.names
    lines = require_executed(identity).text.splitlines()
    expected_address = "" if isinstance(node.address, str) else str(node.address)
    settings = startup.values if is_known else None
    host = Host(node, facts, settings, expected_address=expected_address)
    try:
        is_running = host.is_running
    except ParseError:
        observed = "systemctl does not describe its services"
        hint = Diagnose(f"on {node.name}: systemctl status")
        raise InconclusiveError(Finding(observed, hint=hint)) from None
    machine = Machine(
        host,
        startup,
        is_checked,
        errors,
        dict(line.split("=", 1) for line in lines if "=" in line),
        tokens,
        {key: parse_token_file(files.get(path, _MISSING)) for key, path in stored.items()},
        startup.unit.service.build_environment(environment.values()),
        files.get(registries, _MISSING),
        files[PASSWORD_PATH],
        files.get(authority, _MISSING),
        drop_ins,
        version,
    )
    if is_checked and not is_running:
        version = request.version or version or _parse_version(ctx.cluster.versions.get("rke2", ""))
    return replace(machine, host=replace(host, version=version))


def list_planned_requests(cluster: Cluster, node: Node) -> list[Request]:
    """Return what `read_machine` sends, with placeholders for what the settings decide."""
    return [
        build_startup_request(cluster, node),
        *Hosts.facts.first_requests(cluster, node, node.data_dir),
        HostCommand(node.name, _IDENTITY_COMMAND, cluster.limits.command),
        build_root_request(cluster, node, f"{make_placeholder('binary')} --version"),
        build_read_request(cluster, node, make_placeholder("private-files")),
    ]


def _read_settings(
    ctx: Context, node: Node, local_files: Sequence[PrivateFile] | None
) -> Query[tuple[StartupSettings, tuple[Finding, ...]]]:
    """Return the settings and no findings, or else empty settings and the syntax errors."""
    try:
        unit, files = yield from ctx.query(Startup).sources.subquery(node)
    except InvalidFileError as error:
        return parse_settings(node, UnitSettings(Service()), ()), tuple(split_into_findings(error))
    startup, errors = parse_or_refuse(node, unit, local_files or files)
    if local_files:
        # Advice to add a setting then names the operator's own file.
        unit = replace(unit, variables={**unit.variables, "config": (local_files[0].path,)})
    return replace(startup, unit=unit), errors


def _list_other_drop_ins(
    ctx: Context, node: Node, local_files: Sequence[PrivateFile]
) -> Query[tuple[str, ...]]:
    """Return the host's drop-ins that RKE2 will read in addition to the local files."""
    if not local_files:
        return ()
    try:
        unit, files = yield from ctx.query(Startup).sources.subquery(node)
    except InvalidFileError:
        return ()
    replaced = {basename(file.path) for file in local_files[1:]}
    drop_ins = (file for file in files if file.path != unit.config_path)
    return tuple(file.name for file in drop_ins if basename(file.path) not in replaced)


def parse_or_refuse(
    node: Node, unit: UnitSettings, files: Sequence[PrivateFile]
) -> tuple[StartupSettings, tuple[Finding, ...]]:
    """Return the settings in the files and no findings, or else empty settings and the errors."""
    try:
        return parse_settings(node, unit, files), ()
    except InvalidFileError as error:
        return StartupSettings(unit, (), {}, {}, {}), tuple(split_into_findings(error))


def apply_settings(node: Node, settings: ConfigValues) -> Node:
    """Return the node with the split role and the data directory that its settings give it."""
    data_dir = reveal_value(get_value(settings, "data-dir")).rstrip("/")
    paths = node.paths or Rke2Paths()
    has_datastore = bool(get_value(settings, "datastore-endpoint"))
    return replace(
        node,
        has_etcd=not (is_enabled(settings, "disable-etcd") or has_datastore),
        has_api_server=not is_enabled(settings, "disable-apiserver"),
        paths=replace(paths, data_dir=data_dir) if data_dir.startswith("/") else paths,
    )


def _read_version(ctx: Context, node: Node, binary: str) -> Query[Rke2Version | None]:
    """Return the version of the binary that the unit starts, or None if there is none."""
    if not is_plain_path(binary):
        return None
    result = yield build_root_request(ctx.cluster, node, f"{quote_patterns([binary])} --version")
    try:
        return _parse_version(parse_rke2_version(require_executed(result).text))
    except InconclusiveError, ValueError:
        return None


def _parse_version(text: str) -> Rke2Version | None:
    """Return the version, or None if the text is not one."""
    try:
        return Rke2Version.parse(text)
    except ValueError:
        return None
