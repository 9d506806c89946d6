"""Reads, parses and merges RKE2's configuration files: `config.yaml`, then `config.yaml.d`."""

from __future__ import annotations

import posixpath
import re
import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeAlias

import yaml

from rke2_acceptance.components.nodes.config_filter import (
    UNSUPPORTED_YAML_STATUS,
    build_filter_for_keys,
    build_filter_for_other_keys,
)
from rke2_acceptance.inventory.document import YAML_ERRORS
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import RKE2_CONFIG
from rke2_acceptance.queries.findings import Finding, Fix
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from rke2_acceptance.queries.requests import Result

ConfigValues: TypeAlias = "Mapping[str, tuple[str, ...]]"
"""The values of each key as strings, with comma-separated lists split."""

_MAX_CONFIG_LENGTH = 256 * 1024
_MAX_PATH_LENGTH = 200

RETAINED_CONFIG_KEYS = frozenset(
    {"cni", "cluster-cidr", "service-cidr", "tls-san", "server", "etcd-s3"}
)
"""The keys that the runbook's gates read. No others leave the node."""
SECRET_KEYS = r"t|\S*(token|secret|password|access-key|datastore-endpoint)[-a-z0-9]*"
"""A pattern for the keys whose values are credentials. `t` is the short form of `token`."""

CONFIG_PATH = f"{RKE2_CONFIG}/config.yaml"


def list_config_files_in_load_order(paths: Iterable[str]) -> tuple[str, ...]:
    """Return the paths that RKE2 reads, in its order: the main file, then drop-ins by name."""
    folder = f"{CONFIG_PATH}.d"
    paths = tuple(paths)
    drop_ins = sorted(
        path
        for path in paths
        if posixpath.dirname(path) == folder and path.lower().endswith((".yaml", ".yml"))
    )
    return (*(path for path in paths if path == CONFIG_PATH), *drop_ins)


def parse_rke2_config(text: str) -> ConfigValues:
    """Parse one configuration file into its retained keys, keeping any `+` suffix on a key."""
    return {
        key: _parse_string_list(value, key)
        for key, value in _load_mapping(text).items()
        if isinstance(key, str) and key.removesuffix("+") in RETAINED_CONFIG_KEYS
    }


def parse_all_settings(text: str) -> ConfigValues:
    """Parse one configuration file into all of its keys, with values as RKE2 passes them to flags.

    The caller must have removed the secrets from the text.
    """

    def format_value(value: object) -> str:
        if isinstance(value, list | dict):
            raise ParseError("a value is neither a scalar nor a list of scalars")
        if isinstance(value, bool):
            return str(value).lower()
        return "" if value is None else str(value)

    return {
        str(key): tuple(map(format_value, value if isinstance(value, list) else [value]))
        for key, value in _load_mapping(text).items()
    }


def _load_mapping(text: str) -> dict[Any, Any]:
    """Parse a configuration file as a YAML mapping, which is empty for an empty file."""
    if len(text) > _MAX_CONFIG_LENGTH:
        raise ParseError("too long to be a configuration")
    try:
        document: Any = yaml.safe_load(text)
        tokens = list(yaml.scan(text))
    except YAML_ERRORS:
        raise ParseError("not YAML") from None
    # The filter on the node may have removed an alias's anchor, or part of a value as a comment.
    if any(isinstance(token, yaml.AliasToken) for token in tokens):
        raise ParseError("a value is an alias")
    if any(
        isinstance(token, yaml.ScalarToken) and re.search(r"(^|\W)#", token.value)
        for token in tokens
    ):
        raise ParseError("a value contains what looks like a comment")
    if document is None:
        return {}
    if not isinstance(document, dict):
        raise ParseError("not a mapping")
    return document


def _parse_string_list(value: object, key: str) -> tuple[str, ...]:
    """Convert a scalar or list to strings, splitting at commas unless the key is `server`."""
    rows = value if isinstance(value, list) else [] if value is None else [value]
    if not all(isinstance(row, (str, int, float)) for row in rows):
        raise ParseError(f"{key} is neither a scalar nor a list of scalars")
    texts = [str(row).strip() for row in rows]
    if key == "server":
        return tuple(texts)
    return tuple(part.strip() for text in texts for part in text.split(",") if part.strip())


def merge_rke2_configs(configs: Iterable[ConfigValues]) -> ConfigValues:
    """Merge configurations in order: a later key replaces a value, and `key+` appends to it."""
    values: dict[str, tuple[str, ...]] = {}
    for part in configs:
        for key, value in part.items():
            name = key.removesuffix("+")
            values[name] = (*values.get(name, ()), *value) if key.endswith("+") else value
    return values


@dataclass(frozen=True, slots=True)
class KeySelection:
    """The keys of the configuration that a query wants.

    Attributes:
        sed_script: The quoted script that removes all other keys on the node.
        parse: The parser for what remains of one file.
        is_secret: Whether the output must be kept out of the evidence.
    """

    sed_script: str
    parse: Callable[[str], ConfigValues] = parse_all_settings
    is_secret: bool = False

    @classmethod
    def from_keys(cls, *keys: str) -> KeySelection:
        """Return the selection of these keys."""
        return cls(build_filter_for_keys("|".join(keys)))

    def build_file_command(self, path: str) -> str:
        """Return a command that prints the selected keys of one file."""
        return f"sudo -n sed -zE {self.sed_script} {shlex.quote(path)}"

    def build_all_files_command(self) -> str:
        """Return a command that prints the selected keys of every file, each followed by NUL."""
        pipeline = f'grep -hsz ^ {CONFIG_PATH} {CONFIG_PATH}.d/*.y*ml | sed -zE "$0"'
        return f"sudo -n sh -c '{pipeline}' {self.sed_script}"

    def read(self, result: Result, path: str = "") -> list[ConfigValues]:
        """Return the values in each of the files that one of these commands has printed.

        Raises:
            InconclusiveError: The command failed, or a file is in a form that cannot be filtered.
        """
        output = require_executed(result)
        name = sanitize(path, _MAX_PATH_LENGTH) or f"{CONFIG_PATH} or a drop-in"
        if output.rc == UNSUPPORTED_YAML_STATUS:
            raise InconclusiveError(
                Finding(
                    "RKE2's configuration cannot be read without the risk of showing a secret",
                    where=output.request.host,
                    details=[f"{name} is invalid or unusual YAML"],
                    hint=Fix("write one document, in which each key has a scalar or a flat list"),
                )
            )
        return parse_stdout(
            require_success(output),
            lambda text: [self.parse(file) for file in text.split("\0")],
            quote=False,
        )


RUNBOOK_KEYS = KeySelection(
    build_filter_for_keys("|".join(sorted(RETAINED_CONFIG_KEYS))), parse_rke2_config
)
ALL_KEYS_EXCEPT_SECRETS = KeySelection(build_filter_for_other_keys(SECRET_KEYS), is_secret=True)
"""What RKE2 publishes on its Node. An argument for a component may still hold a password."""
