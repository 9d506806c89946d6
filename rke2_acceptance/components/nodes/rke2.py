"""Where RKE2 is applied; its effective configuration there matches the cluster facts (B.8)."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.components.nodes.rke2_config import (
    ConfigValues,
    list_config_files_in_load_order,
    merge_rke2_configs,
    parse_rke2_config,
)
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.commands import RKE2_CONFIG
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.host import files
from rke2_acceptance.queries.host.files import FileStat
from rke2_acceptance.queries.host.partial_results import (
    list_unknown_reasons,
    unexpected_result_error,
)
from rke2_acceptance.queries.host.units import Unit, build_server_unit_request, read_unit
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.results import (
    Unknown,
    parse_stdout,
    require_executed,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.requests import HostCommand

T = TypeVar("T")
_CONFIG_PATH = f"{RKE2_CONFIG}/config.yaml"
_EXPECTED_CONFIG_DIRECTORY = FileStat(0o750, "root", "root", "directory")
_CONFIG_HINT = "compare with the cluster facts, re-run the rke2-server role; do not edit by hand"
# The join token never leaves the host; it may also stand alone on the line after its key.
_DROP_SECRETS_SED_SCRIPT = (
    r"""'/^[[:space:]]*["'"'"']?[[:alnum:]-]*(token|secret|password|access-key|datastore-endpoint)"""
    r"""[[:alnum:]-]*["'"'"']?[[:space:]]*:|"""
    r"""^[[:space:]]+["'"'"']?[[:alnum:]:]{16,}["'"'"']?[[:space:]]*$/d'"""
)


@dataclass(frozen=True, slots=True)
class AppliedServers:
    """The control planes where `rke2-server` is enabled, or its configuration file is there."""

    names: frozenset[str]
    unknown: tuple[tuple[str, str], ...] = ()  # those that could not be asked, and why
    running: frozenset[str] = frozenset()  # where it runs, or tries to, applied or not

    def __contains__(self, name: str) -> bool:
        return name in self.names

    @property
    def is_empty(self) -> bool:
        """As far as is known, it is applied to none."""
        return not self.names

    def get_unknown_reason(self, name: str) -> str | None:
        """The reason, if it is not known whether RKE2 is applied there."""
        return dict(self.unknown).get(name)

    def combine_node_findings(
        self, findings_by_node: Mapping[str, Iterable[str]], inconclusive: list[str], hint: str
    ) -> Findings:
        """What is found on each of them; where there is none, nothing passes."""
        if not findings_by_node and not self.unknown:
            return (Finding("RKE2 is applied nowhere", hint="see where the playbook failed"),)
        placed = [
            Finding(each, where=name, hint=hint)
            for name in findings_by_node
            for each in findings_by_node[name]
        ]
        return combine_findings(placed, [*dict(self.unknown).values(), *inconclusive])


@dataclass(frozen=True, slots=True)
class Rke2NodeConfig:
    """One control plane's effective configuration, and its folder if that is there."""

    node: str
    folder: FileStat | Unknown | None
    values: ConfigValues | Unknown


@dataclass(frozen=True, slots=True)
class Rke2ClusterConfig:
    """The settings of every control plane that RKE2 is applied to, in inventory order."""

    settings: tuple[Rke2NodeConfig, ...]
    applied: AppliedServers


class Rke2(Observer):
    """RKE2 on the control planes."""

    @query
    def applied_servers(self) -> Query[AppliedServers]:
        """Which control planes RKE2 has been applied to."""
        seen = yield {
            node.name: (
                or_unknown(self._query_server_unit(node.name)),
                or_unknown(self._query_config_exists(node.name)),
            )
            for node in self.cluster.control_planes
        }
        names, unknown, running = set(), [], set()
        for name, (unit, written) in seen.items():
            if written is True or (isinstance(unit, Unit) and unit.enabled):
                names.add(name)
            elif why := list_unknown_reasons(unit, written):
                unknown.append((name, why[0]))
            if isinstance(unit, Unit) and unit.active not in {"inactive", "failed"}:
                running.add(name)
        return AppliedServers(frozenset(names), tuple(unknown), frozenset(running))

    def query_applied_servers(
        self, query_node: Callable[[str], Query[T]]
    ) -> Query[tuple[tuple[T, ...], AppliedServers]]:
        """Ask something of each control plane that RKE2 is applied to."""
        applied = yield self.applied_servers.subquery()
        names = [node.name for node in self.cluster.control_planes]
        there = self.or_placeholder(lambda: [name for name in names if name in applied], names)
        return (yield tuple(map(query_node, there))), applied

    @query
    def configuration(self) -> Query[Rke2ClusterConfig]:
        """Effective configuration wherever RKE2 is applied."""
        return Rke2ClusterConfig(*(yield self.query_applied_servers(self._query_node_config)))

    @query
    def config_values(self, node: Node) -> Query[ConfigValues]:
        """The effective configuration of any node; its main file comes with the batch."""
        values: ConfigValues
        values, _ = yield (
            self._query_config_values(node.name),
            self._build_config_read_command(node.name, _CONFIG_PATH),
        )
        return values

    def _query_server_unit(self, node: str) -> Query[Unit]:
        return read_unit((yield build_server_unit_request(self.cluster, node)))

    def _query_config_exists(self, node: str) -> Query[bool]:
        find = self.command_on(node, f"sudo -n find {RKE2_CONFIG} -maxdepth 1 -name config.yaml")
        output = require_executed((yield find))
        paths = output.text.splitlines()
        if (output.rc == 0 and paths in ([], [_CONFIG_PATH])) or files.is_file_missing(output):
            return _CONFIG_PATH in paths
        raise unexpected_result_error(output, "find does not tell whether config.yaml is there")

    def _query_node_config(self, node: str) -> Query[Rke2NodeConfig]:
        stat = self.command_on(node, f"sudo -n stat -c '%a %U %G %F' {RKE2_CONFIG}")
        folder, values = yield stat, or_unknown(self._query_config_values(node))
        return Rke2NodeConfig(node, value_or_unknown(lambda: files.read_file_stat(folder)), values)

    def _query_config_values(self, node: str) -> Query[ConfigValues]:
        find = f"sudo -n find {RKE2_CONFIG} -maxdepth 2 -name '*.y*ml'"
        found = yield self.command_on(node, find)
        paths = self.or_placeholder(
            lambda: list(list_config_files_in_load_order(files.read_found_paths(found))),
            [_CONFIG_PATH],
        )
        texts = yield [self._build_config_read_command(node, path) for path in paths]
        return merge_rke2_configs(
            parse_stdout(require_success(each), parse_rke2_config, quote=False) for each in texts
        )

    def _build_config_read_command(self, node: str, path: str) -> HostCommand:
        return self.command_on(
            node, f"sudo -n sed -E {_DROP_SECRETS_SED_SCRIPT} {shlex.quote(path)}"
        )


def check_rke2_config(configuration: Rke2ClusterConfig, cluster: Cluster) -> Findings:
    """Wherever RKE2 is applied: cni none, CIDRs, SANs, server and the folder as the facts say."""
    found = {each.node: _check_node_config(each, cluster) for each in configuration.settings}
    unknown = [
        why
        for each in configuration.settings
        for why in list_unknown_reasons(each.folder, each.values)
    ]
    return configuration.applied.combine_node_findings(found, unknown, _CONFIG_HINT)


def _check_node_config(settings: Rke2NodeConfig, cluster: Cluster) -> Iterator[Finding]:
    folder, values, network = settings.folder, settings.values, cluster.network
    if not isinstance(folder, Unknown) and folder != _EXPECTED_CONFIG_DIRECTORY:
        seen = sanitize(str(folder or "not there"), 80)
        yield Finding(f"{RKE2_CONFIG} is {seen}", details=[f"must be {_EXPECTED_CONFIG_DIRECTORY}"])
    if isinstance(values, Unknown):
        return

    def wrong(key: str, right: str) -> Finding:
        seen = sanitize(", ".join(values.get(key, ())), 80) or "not set"
        return Finding(f"RKE2's {key} is {seen}", expected=right)

    if values.get("cni") != ("none",):
        yield wrong("cni", "must be none")
    for key, cidr in (("cluster-cidr", network.pods), ("service-cidr", network.services)):
        if [_normalize_address(each, ip_network) for each in values.get(key, ())] != [str(cidr)]:
            yield wrong(key, f"must be {cidr}")
    names = {_normalize_address(each, ip_address) for each in values.get("tls-san", ())}
    if missing := [str(each) for each in network.tls_san if str(each) not in names]:
        yield Finding(f"RKE2's tls-san lacks {', '.join(missing)}", details=[wrong("tls-san", "")])
    first = settings.node == cluster.first_control_plane.name
    join = f"https://{network.vip}:{network.supervisor_port}"
    if [each.removesuffix("/") for each in values.get("server", ())] != ([] if first else [join]):
        yield wrong("server", f"must be {'unset on the first server' if first else join}")


def _normalize_address(text: str, parse: Callable[[str], object]) -> str:
    try:
        return str(parse(text))
    except ValueError:
        return text
