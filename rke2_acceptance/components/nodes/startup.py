"""Queries of what RKE2 would start with: its configuration files, its unit and its variables."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.config_filter import build_filter_for_keys
from rke2_acceptance.components.nodes.rancher import RANCHER_FILE
from rke2_acceptance.components.nodes.rke2_config import (
    CONFIG_PATH,
    KeySelection,
    merge_rke2_configs,
    parse_all_settings,
)
from rke2_acceptance.components.nodes.setting_keys import get_key_pattern, get_value
from rke2_acceptance.components.nodes.yaml_syntax import build_outline_command, find_syntax_error
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Fix
from rke2_acceptance.queries.host.files import parse_path_list
from rke2_acceptance.queries.host.units import get_rke2_unit_name
from rke2_acceptance.queries.kube.nodes import SETTINGS_BY_SHORT_FLAG, SETTINGS_BY_VARIABLE
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import require_executed, require_success

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.components.nodes.rke2_config import ConfigValues
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.requests import HostCommand, Result

MAX_PATH_LENGTH: Final = 200
_PLAIN_PATH: Final = re.compile(r"/[\w ./@+=:,~-]*")
_ONE_SETTING_PER_LINE: Final = ";".join(
    (
        r"s/\r//g",
        r"s/(^|\n)[ \t]*[#\x3b][^\n]*//g",
        r"s/\\\n/ /g",
        r"s/\n[ \t]+/\n/g",
        r"s/\nExec(Condition|StartP|Stop|Reload)[^\n]*//g",
        r's/[ \t]+["\x27]?(-|RKE2?_)/\n\1/g',
        r's/([A-Z]=|Environment=)["\x27]?(--|RKE2?_)/\1\n\2/g',
    )
)
# Only one word or one quoted value is printed, because a secret may follow on the same line.
_VALUE: Final = r"""("[^"]*"|'[^']*'|[^ ]*)"""


@dataclass(frozen=True, slots=True)
class UnitSettings:
    """What RKE2's unit and its environment files contribute.

    Attributes:
        program: The path in `ExecStart`, or "" if the unit is missing or masked.
        environment_files: The environment files without which systemd does not start the unit.
        flags: The values of each flag in `ExecStart`.
        variables: The value of each setting that a variable gives.
    """

    program: str = ""
    environment_files: tuple[str, ...] = ()
    flags: dict[str, tuple[str, ...]] = field(default_factory=dict)
    variables: dict[str, tuple[str, ...]] = field(default_factory=dict)

    @property
    def config_path(self) -> str:
        """Return the path of the main configuration file."""
        return get_value(self.variables, "config") or get_value(self.flags, "config") or CONFIG_PATH


@dataclass(frozen=True, slots=True)
class StartupSettings:
    """The settings with which RKE2 would start on a node.

    Attributes:
        files: The configuration files, in the order in which RKE2 reads them.
        values: The values of each setting, in the form in which RKE2 records them on its Node.
        origins: The file, the unit or the environment that has the last word on each setting.
    """

    unit: UnitSettings
    files: tuple[str, ...]
    values: ConfigValues
    origins: dict[str, str]

    def locate(self, key: str) -> str:
        """Return where a setting is given, or else where to add it, in a form that can be shown."""
        generated = next((path for path in self.files if path.endswith(RANCHER_FILE)), None)
        origin = self.origins.get(key, generated or self.unit.config_path)
        if origin == generated:
            return f"the cluster's configuration in Rancher, which overwrites {RANCHER_FILE}"
        return sanitize(origin, MAX_PATH_LENGTH)


class InvalidYamlError(InconclusiveError):
    """A file that RKE2 reads at its start is not valid, so its settings are not known."""


class Startup(Observer):
    """Queries of the files that the next start of RKE2 will read."""

    @query
    def settings(self, node: Node) -> Query[StartupSettings]:
        """Return the settings on disk, without credentials.

        Raises:
            InvalidYamlError: A configuration file has a syntax error.
        """
        unit_result, listing = yield (
            self._build_unit_request(node),
            self._build_listing_request(node, CONFIG_PATH),
        )
        unit = self.or_placeholder(lambda: _read_unit(unit_result), UnitSettings())
        if unit.config_path != CONFIG_PATH:
            listing = yield self._build_listing_request(node, unit.config_path)
        paths = self.or_placeholder(lambda: _read_listing(listing, unit), [CONFIG_PATH])
        selection = _get_selection(get_key_pattern(node))
        results, _ = yield (
            [self.secret_command_on(node, selection.build_file_command(path)) for path in paths],
            [self.require_valid_yaml.subquery(node, path) for path in paths],
        )
        configs = {
            path: selection.read(result, path)[0]
            for path, result in zip(paths, results, strict=True)
        }
        return _combine(node, unit, configs)

    @query
    def require_valid_yaml(self, node: Node, path: str) -> Query[None]:
        """Raise `InvalidYamlError`, with only the path and the line, for a syntax error."""
        result = yield self.secret_command_on(node, build_outline_command(path))
        if line := find_syntax_error(require_success(result).text):
            name = sanitize(path, MAX_PATH_LENGTH)
            raise InvalidYamlError(
                Finding(
                    f"{name} is not valid YAML at line {line}, so RKE2 would not start",
                    where=node.name,
                    hint=Fix(f"correct the indentation or the quoting in {name}"),
                    cause=f"invalid YAML on {node.name}",
                )
            )

    @query
    def missing_paths(self, node: Node, paths: Iterable[str]) -> Query[set[str]]:
        """Return those of the absolute paths that do not exist. A broken link does not exist."""
        checked = sorted(set(filter(is_plain_path, paths)))
        if not checked:
            return set()
        # The quotes keep the transport from replacing a path that the node itself has named.
        words = " ".join(f"'{path}'" for path in checked)
        script = 'for path in "$@"; do [ -e "$path" ] || echo "$path"; done'
        result = yield self.command_on(node.name, f"sudo -n sh -c '{script}' sh {words}")
        return set(parse_path_list(require_success(result).text))

    def secret_command_on(self, node: Node, command: str) -> HostCommand:
        """Return a request whose output is not stored."""
        return replace(self.command_on(node.name, command), secret=True)

    def _build_unit_request(self, node: Node) -> HostCommand:
        """Return the request that prints the wanted flags and variables of the unit."""
        short_flags = "".join(SETTINGS_BY_SHORT_FLAG)
        patterns = (
            "^ExecStart=[^ ]*",
            "^EnvironmentFile=/[^ ]*",
            f"^(--({get_key_pattern(node)})|-[{short_flags}])([ =] *{_VALUE}|$)",
            f"^({'|'.join(SETTINGS_BY_VARIABLE)})={_VALUE}",
        )
        select = f"grep -oE {shlex.quote('|'.join(patterns))}"
        return self.secret_command_on(node, f"{build_unit_lines_command(node)} | {select}")

    def _build_listing_request(self, node: Node, config_path: str) -> HostCommand:
        """Return the request that lists a configuration file and its drop-ins."""
        script = 'for path in "$0" "$0".d/* "$0".d/.*; do [ ! -f "$path" ] || echo "$path"; done'
        return self.command_on(node.name, f"sudo -n sh -c '{script}' {shlex.quote(config_path)}")


def is_plain_path(path: str) -> bool:
    """Return whether the text is an absolute path that may stand between single quotes."""
    return _PLAIN_PATH.fullmatch(path) is not None


def build_unit_lines_command(node: Node) -> str:
    """Return a command that prints the unit and its environment files, one setting on each line.

    The output contains secrets, so it must be filtered on the node.
    """
    name = get_rke2_unit_name(node).removesuffix(".service")
    unit = f"sudo -n systemctl cat {name} 2>/dev/null"
    extract = rf"s,%N,{name},g;s,^EnvironmentFile=-?(/[[:alnum:]_./@+-]*).*,\1,p"
    environment = f"sudo -n grep -hs . /dev/null $({unit} | sed -nE '{extract}')"
    return f"{{ {unit}; echo; {environment}; }} | sed -zE '{_ONE_SETTING_PER_LINE}'"


@cache
def _get_selection(keys: str) -> KeySelection:
    """Return the selection of these keys. Most nodes have the same file, so it is parsed once."""
    parse = lru_cache(maxsize=64)(parse_all_settings)
    return KeySelection(build_filter_for_keys(keys), parse, is_secret=True)


def _read_unit(result: Result) -> UnitSettings:
    """Return the unit's settings. grep exits 1 if there is no unit."""
    output = require_executed(result)
    return UnitSettings() if output.rc == 1 else parse_unit_lines(require_success(output).text)


def parse_unit_lines(text: str) -> UnitSettings:
    """Parse the lines of the unit, its drop-ins and its environment files that were selected."""
    program = ""
    environment_files: list[str] = []
    flags: dict[str, tuple[str, ...]] = {}
    variables: dict[str, tuple[str, ...]] = {}
    for line in text.splitlines():
        name, *rest = re.split("[ =]", line, maxsplit=1)
        value = "".join(rest).strip().strip("\"'")
        if name == "ExecStart":
            program = value
            if not value:
                # An empty assignment in a drop-in discards the earlier command.
                flags = {}
        elif name == "EnvironmentFile":
            environment_files.append(value)
        elif name in SETTINGS_BY_VARIABLE:
            variables[SETTINGS_BY_VARIABLE[name]] = (value,)
        elif name.startswith("-"):
            key = SETTINGS_BY_SHORT_FLAG.get(name[1:], name[2:])
            is_bare = not value and "=" not in line
            flags[key] = (*flags.get(key, ()), "true" if is_bare else value)
    return UnitSettings(program, tuple(environment_files), flags, variables)


def _read_listing(result: Result, unit: UnitSettings) -> list[str]:
    """Return the files that RKE2 reads, in its order: the main file, then drop-ins by name."""
    return [
        path
        for path in parse_path_list(require_success(result).text)
        if path == unit.config_path or path.lower().endswith((".yaml", ".yml"))
    ]


def _combine(node: Node, unit: UnitSettings, configs: dict[str, ConfigValues]) -> StartupSettings:
    """Return the settings as RKE2 combines them: variables, then files, then flags."""
    unit_name = get_rke2_unit_name(node)
    from_files = merge_rke2_configs(configs.values())
    variables = {key: values for key, values in unit.variables.items() if any(values)}
    values = {**variables, **from_files}
    origins = dict.fromkeys(variables, f"the environment of {unit_name}")
    for path, config in configs.items():
        origins |= {key.removesuffix("+"): path for key in config}
    for key, from_flags in unit.flags.items():
        values[key] = (*from_files.get(key, ()), *from_flags)
        origins[key] = f"the ExecStart of {unit_name}"
    return StartupSettings(unit, tuple(configs), values, origins)
