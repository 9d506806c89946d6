"""Parses RKE2's configuration files, flags and variables, and merges them by RKE2's rules."""

import posixpath
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from rke2_acceptance.cluster.queries.commands import RKE2_CONFIG
from rke2_acceptance.cluster.queries.kube.nodes import SETTINGS_BY_VARIABLE
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.passwords import (
    register_passwords_by_line,
    register_variable_passwords,
)
from rke2_acceptance.components.nodes.setting_keys import (
    FORMS,
    Form,
    find_intended_key,
    get_long_key,
)
from rke2_acceptance.components.nodes.setting_values import WORDS, reduce_settings, reduce_value
from rke2_acceptance.components.nodes.yaml_file import parse_yaml_file
lazy from rke2_acceptance.components.nodes.private_files import PrivateFile
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues

CONFIG_PATH: Final = f"{RKE2_CONFIG}/config.yaml"
RETAINED_CONFIG_KEYS: Final = frozenset(
    {"advertise-address", "cni", "cluster-cidr", "service-cidr", "tls-san", "server", "etcd-s3"}
)
"""The keys that the runbook's gates read."""
_CREDENTIALS_BY_VARIABLE: Final = {
    "RKE2_TOKEN": "token",
    "RKE2_AGENT_TOKEN": "agent-token",
    "AWS_ACCESS_KEY_ID": "etcd-s3-access-key",
    "AWS_SECRET_ACCESS_KEY": "etcd-s3-secret-key",
    "AWS_SESSION_TOKEN": "etcd-s3-session-token",
}
# RKE2 passes a nested list or mapping to its flag in Go's notation, which no setting accepts.
_NESTED_VALUE: Final = "[{ }]"


@dataclass(frozen=True, slots=True)
class ConfigFile:
    """What is kept of one configuration file.

    Attributes:
        entries: One mapping for each entry, in order. A key keeps its `+`.
        misspelled: The setting that each misspelled key was probably meant to be.
        has_merge_key: Whether it has `<<`, whose settings RKE2's parser drops.
    """

    path: str
    entries: tuple[ConfigValues, ...]
    misspelled: Mapping[str, str]
    has_merge_key: bool


def list_config_files_in_load_order(
    paths: Iterable[str], main: str = CONFIG_PATH
) -> tuple[str, ...]:
    """Return the paths that RKE2 reads, in its order: the main file, then drop-ins by name."""
    paths = tuple(paths)
    drop_ins = sorted(
        path
        for path in paths
        if posixpath.dirname(path) == f"{main}.d" and path.lower().endswith((".yaml", ".yml"))
    )
    return (*(path for path in paths if path == main), *drop_ins)


# Many checks ask for the settings, and most nodes have the same files.
@lru_cache(maxsize=1024)
@without_traceback
def parse_config_file(file: PrivateFile) -> ConfigFile:
    """Parse one configuration file into digests and values that may be kept."""
    try:
        document = parse_yaml_file(file)
    except InconclusiveError:
        register_passwords_by_line(file)
        raise
    entries = []
    misspelled = {}
    for written_key, value in document.entries:
        key = get_long_key(written_key.removesuffix("+"))
        if intended := find_dashed_setting(key):
            # The value of a pasted `--name=value` may be a secret.
            key = key.partition("=")[0]
        elif intended := find_intended_key(key):
            misspelled[key] = intended
        items = value if isinstance(value, list) else [value]
        texts = (item if isinstance(item, str) else _NESTED_VALUE for item in items)
        values = tuple(reduce_value(intended or key, text) for text in texts)
        # Any other key may be a secret that a colon follows.
        if intended or WORDS.fullmatch(key):
            entries.append({f"{key}+" if written_key.endswith("+") else key: values})
    return ConfigFile(file.path, tuple(entries), misspelled, "<<" in dict(document.entries))


def find_dashed_setting(key: str) -> str | None:
    """Return the setting that a key names behind dashes, as a pasted flag does, or None.

    RKE2 strips the dashes to see whether it knows the key, but then passes it on with two more.
    """
    setting = get_long_key(key.partition("=")[0].lstrip("-"))
    return setting if key.startswith("-") and setting in FORMS else None


def merge_rke2_configs(configs: Iterable[ConfigValues]) -> ConfigValues:
    """Merge configurations in order: a later key replaces a value, and `key+` appends to it."""
    merged: dict[str, list[str]] = {}
    for config in configs:
        for key, values in config.items():
            if key.endswith("+"):
                merged.setdefault(key.removesuffix("+"), []).extend(values)
            else:
                merged[key] = list(values)
    return {key: tuple(values) for key, values in merged.items()}


def parse_flags(arguments: Sequence[str]) -> ConfigValues:
    """Parse the words that follow `rke2 server` or `rke2 agent`."""
    flags: dict[str, list[str]] = {}
    words = iter(arguments)
    for word in words:
        name, has_value, value = word.lstrip("-").partition("=")
        key = get_long_key(name)
        if not (word.startswith("-") and WORDS.fullmatch(key)):
            continue
        if not has_value:
            takes_value = FORMS.get(key, Form.BOOLEAN) is not Form.BOOLEAN
            value = next(words, "") if takes_value else "true"
        flags.setdefault(key, []).append(value)
    return reduce_settings(flags)


def parse_variables(variables: Mapping[str, str]) -> ConfigValues:
    """Return the settings that RKE2 takes from its environment."""
    register_variable_passwords(variables)
    settings: dict[str, list[str]] = {}
    for name, key in (SETTINGS_BY_VARIABLE | _CREDENTIALS_BY_VARIABLE).items():
        if variables.get(name):
            settings.setdefault(key, [variables[name]])
    return reduce_settings(settings)
