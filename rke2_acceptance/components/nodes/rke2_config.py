"""Parses and merges RKE2's configuration files: `config.yaml`, then `config.yaml.d`."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Any, TypeAlias

import yaml

from rke2_acceptance.queries.commands import RKE2_CONFIG
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

ConfigValues: TypeAlias = "Mapping[str, tuple[str, ...]]"
"""The values of each key as strings, with comma-separated lists split."""

_MAX_CONFIG_LENGTH = 256 * 1024

RETAINED_CONFIG_KEYS = frozenset(
    {"cni", "cluster-cidr", "service-cidr", "tls-san", "server", "etcd-s3"}
)
"""The keys that are kept. All others, including secrets, are dropped during parsing."""


def list_config_files_in_load_order(paths: Iterable[str]) -> tuple[str, ...]:
    """Return the paths that RKE2 reads, in its order: the main file, then drop-ins by name."""
    main, folder = f"{RKE2_CONFIG}/config.yaml", f"{RKE2_CONFIG}/config.yaml.d"
    paths = tuple(paths)
    drop_ins = sorted(
        path
        for path in paths
        if posixpath.dirname(path) == folder and path.lower().endswith((".yaml", ".yml"))
    )
    return (*(path for path in paths if path == main), *drop_ins)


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
    except (yaml.YAMLError, ValueError, OverflowError, RecursionError, TypeError, AttributeError):
        raise ParseError("not YAML") from None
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
