"""Finds the servers where RKE2 is applied, and checks their configuration (gate B.8)."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import ip_address, ip_network

from rke2_acceptance.cluster.queries.commands import RKE2_CONFIG
from rke2_acceptance.cluster.queries.findings import (
    NO_HINT,
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    Level,
    check_all,
    combine_findings,
)
from rke2_acceptance.cluster.queries.host import files
from rke2_acceptance.cluster.queries.host.files import FileStat
from rke2_acceptance.cluster.queries.host.partial_results import (
    list_unknown_reasons,
    unexpected_result_error,
)
from rke2_acceptance.cluster.queries.host.units import Unit, build_server_unit_request, read_unit
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    require_executed,
    value_or_unknown,
)
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.nodes.fixed_settings import (
    FixedSettings,
    advise_on_fixed_setting,
    advise_on_range,
    check_fixed_settings,
    get_expected_ranges,
    query_fixed_settings,
)
from rke2_acceptance.components.nodes.rke2_config import (
    CONFIG_PATH,
    RETAINED_CONFIG_KEYS,
)
from rke2_acceptance.components.nodes.role_steps import APPLY_THE_ROLE
from rke2_acceptance.components.nodes.setting_keys import FORMS, ConfigValues, Form
from rke2_acceptance.components.nodes.setting_values import describe_setting, reveal_value
from rke2_acceptance.components.nodes.startup import Startup
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node

_EXPECTED_CONFIG_DIRECTORY = FileStat(0o750, "root", "root", "directory")
_CORRECT_THE_ROLE = Fix(
    "Compare the rke2-server role's variables with the cluster facts, and correct them. Do not "
    "edit the host by hand.",
    Effect.HARMLESS,
)
_KEEP_SERVER_WARNING = "do not remove `server`: without it, a rebuilt host founds a second cluster"


@dataclass(frozen=True, slots=True)
class AppliedServers:
    """The servers where `rke2-server` is enabled or its config.yaml exists.

    Attributes:
        names: The nodes where RKE2 is applied.
        unknown: The nodes that could not be queried, each with the reason.
        running: The nodes where the unit is running or starting, whether RKE2 is applied or not.
        without_config: The nodes where RKE2 is applied, but config.yaml does not exist.
    """

    names: frozenset[str]
    unknown: tuple[tuple[str, str], ...] = ()
    running: frozenset[str] = frozenset()
    without_config: frozenset[str] = frozenset()

    def __contains__(self, name: str) -> bool:
        return name in self.names

    @property
    def is_empty(self) -> bool:
        """Return whether no node is known to have RKE2 applied."""
        return not self.names

    def get_unknown_reason(self, name: str) -> str | None:
        """Return why it is unknown whether RKE2 is applied on the node, or None if it is known."""
        return dict(self.unknown).get(name)

    def combine_node_findings(
        self, findings_by_node: Mapping[str, Iterable[str]], inconclusive: Iterable[str], hint: Hint
    ) -> Findings:
        """Merge the findings of all nodes, adding the node's name, and the hint if one has no fix.

        If RKE2 is applied on no node, that is itself a finding, so that a check of nothing never
        passes.
        """
        if not findings_by_node and not self.unknown:
            return (
                Finding(
                    "RKE2 is not applied on any server",
                    hint=Diagnose("find out why RKE2 was not installed"),
                    symptom_of=[Cause.RKE2_ABSENT],
                    may_be_effect=True,
                ),
            )
        findings = [
            Finding(finding, where=name, hint=NO_HINT if Finding(finding).fix else hint)
            for name in findings_by_node
            for finding in findings_by_node[name]
        ]
        return combine_findings(findings, [*dict(self.unknown).values(), *inconclusive])


@dataclass(frozen=True, slots=True)
class Rke2NodeConfig:
    """One server's effective RKE2 configuration, and its configuration directory if it exists."""

    node: str
    folder: FileStat | Unknown | None
    values: ConfigValues | Unknown


@dataclass(frozen=True, slots=True)
class Rke2ClusterConfig:
    """The configuration of every server where RKE2 is applied, in inventory order.

    `first_has_joined` says whether the first server is in one cluster with another server. It is
    queried only if the first server has a `server` setting, as it must after its replacement.
    """

    settings: tuple[Rke2NodeConfig, ...]
    applied: AppliedServers
    first_has_joined: bool | Unknown = False


class Rke2(Observer):
    """Queries of where RKE2 is applied and how it is configured."""

    @query
    def applied_servers(self) -> Query[AppliedServers]:
        """Return the servers where RKE2 has been applied."""
        results = yield {
            node.name: (
                or_unknown(self._query_server_unit(node.name)),
                or_unknown(self._query_config_exists(node.name)),
            )
            for node in self.cluster.control_planes
        }
        names, unknown, running = set(), [], set()
        for name, (unit, has_config) in results.items():
            if has_config is True or (isinstance(unit, Unit) and unit.enabled):
                names.add(name)
            elif reasons := list_unknown_reasons(unit, has_config):
                unknown.append((name, reasons[0]))
            if isinstance(unit, Unit) and unit.active not in {"inactive", "failed"}:
                running.add(name)
        without_config = frozenset(name for name in names if results[name][1] is False)
        return AppliedServers(frozenset(names), tuple(unknown), frozenset(running), without_config)

    def query_applied_servers[T](
        self, query_node: Callable[[str], Query[T]]
    ) -> Query[tuple[tuple[T, ...], AppliedServers]]:
        """Run a query on each server where RKE2 is applied; return the results and the servers."""
        applied = yield self.applied_servers.subquery()
        names = [node.name for node in self.cluster.control_planes]
        applied_names = self.or_placeholder(
            lambda: [name for name in names if name in applied], names
        )
        return (yield tuple(map(query_node, applied_names))), applied

    @query
    def configuration(self) -> Query[Rke2ClusterConfig]:
        """Return the effective configuration of every server where RKE2 is applied."""
        settings, applied = yield self.query_applied_servers(self._query_node_config)
        if not self.or_placeholder(
            lambda: self._has_first_server_setting(settings), placeholder=False
        ):
            return Rke2ClusterConfig(settings, applied)
        has_joined = yield or_unknown(self._query_first_has_joined())
        return Rke2ClusterConfig(settings, applied, has_joined)

    @query
    def fixed_settings(self) -> Query[FixedSettings]:
        """Return whether the running cluster has the expected CNI setting and address ranges."""
        return query_fixed_settings(self)

    @query
    def config_values(self, node: Node) -> Query[ConfigValues]:
        """Return the effective values of the settings that the runbook's gates read."""
        startup = yield from self.observer_for(Startup).settings.subquery(node)
        settings = {**startup.file_values, **startup.values}
        return {
            key: _list_config_items(key, settings[key])
            for key in sorted(RETAINED_CONFIG_KEYS & settings.keys())
        }

    def query_config_values(self, node: str) -> Query[ConfigValues]:
        """Query `config_values` for the node with this name, as a part of another query."""
        return self.config_values.subquery(self.cluster.node(node))

    def _has_first_server_setting(self, settings: Iterable[Rke2NodeConfig]) -> bool:
        """Return whether the first server is configured to join another."""
        return any(
            config.values.get("server")
            for config in settings
            if config.node == self.cluster.first_control_plane.name
            and not isinstance(config.values, Unknown)
        )

    def _query_first_has_joined(self) -> Query[bool]:
        """Query whether the first server and another one are registered in the same cluster."""
        registered = yield self.observer_for(Nodes).via_kubectl.subquery()
        servers = {node.name for node in self.cluster.control_planes} & registered.names
        return self.cluster.first_control_plane.name in servers and len(servers) > 1

    def _query_server_unit(self, node: str) -> Query[Unit]:
        """Query the state of the rke2-server systemd unit on a node."""
        return read_unit((yield build_server_unit_request(self.cluster, node)))

    def _query_config_exists(self, node: str) -> Query[bool]:
        """Query whether RKE2's config.yaml exists on a node."""
        find = self.command_on(node, f"sudo -n find {RKE2_CONFIG} -maxdepth 1 -name config.yaml")
        output = require_executed((yield find))
        paths = output.text.splitlines()
        if (output.rc == 0 and paths in ([], [CONFIG_PATH])) or files.is_file_missing(output):
            return CONFIG_PATH in paths
        raise unexpected_result_error(output, "find could not determine whether config.yaml exists")

    def _query_node_config(self, node: str) -> Query[Rke2NodeConfig]:
        """Query the permissions of a node's RKE2 configuration directory and its settings."""
        stat = self.command_on(node, f"sudo -n stat -c '%a %U %G %F' {RKE2_CONFIG}")
        folder, values = yield stat, or_unknown(self.query_config_values(node))
        return Rke2NodeConfig(node, value_or_unknown(lambda: files.read_file_stat(folder)), values)


def _list_config_items(key: str, values: tuple[str, ...]) -> tuple[str, ...]:
    """Return the items of a setting in the form that custom checks rely on."""
    if FORMS[key] in {Form.BOOLEAN, Form.URL}:
        items = list(values[-1:])
    else:
        items = [item for value in values for item in value.split(",")]
    return tuple(reveal_value(item) for item in items if item)


def check_rke2_config(
    configuration: Rke2ClusterConfig, cluster: Cluster, fixed: FixedSettings | None = None
) -> Findings:
    """Return a finding for each RKE2 setting on a server that differs from the inventory.

    The settings are `cni`, both CIDRs, `tls-san`, `server`, and the mode and owner of the
    configuration directory. `fixed` has the values that the running cluster can no longer change.
    """
    fixed = fixed or FixedSettings()
    if permanent := tuple(check_fixed_settings(fixed, cluster)):
        # The advice for any other finding is to apply the role, which must wait for this decision.
        steps = [Fix("Correct the other settings only after that.", Effect.HARMLESS)]
    else:
        steps = [_CORRECT_THE_ROLE, APPLY_THE_ROLE]
    findings = {
        settings.node: [
            finding if finding.fix else finding.copy_with(diagnose=(), fix=tuple(steps))
            for finding in map(Finding, _check_node_config(settings, configuration, fixed, cluster))
        ]
        for settings in configuration.settings
    }
    unknown = [
        reason
        for settings in configuration.settings
        for reason in list_unknown_reasons(settings.folder, settings.values)
    ]
    unknown += list_unknown_reasons(configuration.first_has_joined)
    return check_all(
        lambda: permanent,
        lambda: configuration.applied.combine_node_findings(findings, unknown, NO_HINT),
    )


def list_config_warnings(configuration: Rke2ClusterConfig, cluster: Cluster) -> Findings:
    """Return a warning for each server that advertises the VIP as its own address."""
    hint = Fix("remove `advertise-address` from the role's variables", Effect.HARMLESS)
    return tuple(
        Finding(finding, where=settings.node, hint=hint)
        for settings in configuration.settings
        if not isinstance(settings.values, Unknown)
        for finding in check_vip_not_advertised(settings.values, cluster)
    )


def check_vip_not_advertised(values: ConfigValues, cluster: Cluster) -> Iterator[Finding]:
    """Yield a warning if a server's settings advertise the VIP as its own address."""
    vip = str(cluster.network.vip)
    for value in values.get("advertise-address", ()):
        if _normalize_address(value, ip_address) == vip:
            yield Finding(
                f"RKE2's advertise-address is the VIP {vip}. Agents open their tunnels to that "
                "address, so `kubectl logs` and `exec` fail through a server that does not hold it",
                level=Level.WARN,
            )


def _check_node_config(
    settings: Rke2NodeConfig,
    configuration: Rke2ClusterConfig,
    fixed: FixedSettings,
    cluster: Cluster,
) -> Iterator[Finding]:
    """Yield a finding for each unexpected permission or setting in a node's RKE2 config."""
    directory, values, network = settings.folder, settings.values, cluster.network
    if not isinstance(directory, Unknown) and not _is_private_directory(directory):
        observed = sanitize(str(directory or "missing"), 80)
        yield Finding(
            f"{RKE2_CONFIG} is {observed}", details=[f"expected {_EXPECTED_CONFIG_DIRECTORY}"]
        )
    if isinstance(values, Unknown):
        return
    if not values and settings.node in configuration.applied.without_config:
        yield Finding(f"{CONFIG_PATH} is missing")
        return

    def build_mismatch(key: str, expected: str) -> Finding:
        observed = sanitize(describe_setting(key, values.get(key, ())), 80) or "not set"
        return Finding(f"RKE2's {key} is {observed}", expected=expected)

    if values.get("cni") != ("none",):
        mismatch = build_mismatch("cni", "expected none")
        yield Finding(mismatch, fix=advise_on_fixed_setting("cni", fixed))
    for key in ("cluster-cidr", "service-cidr"):
        ranges = [str(cidr) for cidr in get_expected_ranges(cluster, key)]
        configured = [_normalize_address(value, ip_network) for value in values.get(key, ())]
        if sorted(configured) != sorted(ranges):
            mismatch = build_mismatch(key, f"expected {','.join(ranges)}")
            yield Finding(mismatch, fix=advise_on_range(key, configured, fixed, cluster))
    names = {_normalize_address(value, ip_address) for value in values.get("tls-san", ())}
    if missing := [str(value) for value in network.tls_san if str(value) not in names]:
        yield Finding(
            f"RKE2's tls-san lacks {', '.join(missing)}", details=[build_mismatch("tls-san", "")]
        )
    join = f"https://{network.vip}:{network.supervisor_port}"
    server = [value.removesuffix("/") for value in values.get("server", ())]
    is_first = settings.node == cluster.first_control_plane.name
    if is_first and not server:
        return
    applied = configuration.applied
    may_have_peers = bool(applied.names - {settings.node} or applied.unknown)
    if is_first and not may_have_peers:
        yield build_mismatch("server", "expected no value on the first server")
    elif server != [join]:
        details = [_KEEP_SERVER_WARNING] if is_first else []
        yield Finding(build_mismatch("server", f"expected {join}"), details=details)
    elif is_first and configuration.first_has_joined is False:
        yield Finding(
            f"RKE2's server is {join}, but this server has joined no other",
            details=[_KEEP_SERVER_WARNING],
        )


def _is_private_directory(directory: FileStat | None) -> bool:
    """Return whether the directory has the runbook's owner and mode, or stricter ones."""
    expected = _EXPECTED_CONFIG_DIRECTORY
    if directory is None or (directory.kind, directory.user) != (expected.kind, expected.user):
        return False
    widest_mode = expected.mode if directory.group == expected.group else 0o700
    return files.is_as_strict_as(directory.mode, widest_mode)


def _normalize_address(text: str, parse: Callable[[str], object]) -> str:
    """Return the canonical form of an address or network, or the text itself if it is invalid."""
    try:
        return str(parse(text))
    except ValueError:
        return text
