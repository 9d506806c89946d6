"""Queries of RKE2 itself on a node: its versions, its settings and its static pods' manifests."""

from __future__ import annotations

import re
import shlex
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.rke2_config import KeySelection, merge_rke2_configs
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import RKE2
from rke2_acceptance.queries.host.files import parse_sha256sum, require_pipeline_success
from rke2_acceptance.queries.host.units import get_rke2_unit_name
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.rolls.version import Rke2Version
from rke2_acceptance.transport.adaptation import DATA_DIR, build_unit_dump_command

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node

TOKEN_PATH: Final = f"{DATA_DIR}/server/token"
_MANIFESTS: Final = f"{DATA_DIR}/agent/pod-manifests"
_MANIFEST_LINE: Final = re.compile(
    r'(?m)^.*/pod-manifests/([\w.-]+)\.yaml:[ -]*"?(uid|image)"?: *"?([^\s",]+)'
)
_SETTINGS: Final = (
    "data-dir",
    "bind-address",
    "node-ip",
    "service-cidr",
    "etcd-arg",
    "etcd-snapshot-schedule-cron",
    "etcd-disable-snapshots",
    # Without the brackets, the transport would take the command for `rke2 secrets-encrypt`.
    "secrets[-]encryption-provider",
)
_WANTED_KEYS: Final = KeySelection.from_keys(*_SETTINGS)
# Only one word or one quoted value is printed, because the token may be on the same line.
_UNIT_SETTING: Final = (
    r"""(^|[ "'=])RKE2_DATA_DIR=["']?/[[:alnum:]_./@+-]*"""
    rf"""| --({"|".join(_SETTINGS)})([ =]("[^"]*"|'[^']*'|[^- ][^ ]*))?"""
)


@dataclass(frozen=True, slots=True)
class Manifest:
    """The manifest of a static pod. RKE2 derives the UID from the rest of its content."""

    uid: str = ""
    image: str = ""


class Installation(Observer):
    """Queries of RKE2's binary, process and files on a node."""

    @query
    def binary_version(self, node: Node) -> Query[str]:
        """Return the version of the binary on disk, such as `v1.36.3+rke2r1`."""
        result = yield self.command_on(node.name, f"sudo -n {RKE2} --version")
        return parse_stdout(require_success(result), parse_rke2_version)

    @query
    def process_version(self, node: Node) -> Query[str]:
        """Return the version of the running process, even if its binary has been replaced."""
        pid = f"$(systemctl show --value -p MainPID {get_rke2_unit_name(node)})"
        result = yield self.command_on(node.name, f"pid={pid}; sudo -n /proc/$pid/exe --version")
        return parse_stdout(require_success(result), parse_rke2_version)

    @query
    def manifests(self, node: Node) -> Query[dict[str, Manifest]]:
        """Return the manifests of the static pods by component."""
        command = f"""sudo -n grep -rHE '^[ -]*"?(uid|image)"?:' {_MANIFESTS}"""
        output = require_executed((yield self.command_on(node.name, command)))
        if output.rc == 1 or (output.rc == 2 and "No such file" in output.stderr_text):
            return {}
        return parse_manifests(require_success(output).text)

    @query
    def token_digest(self, server: str) -> Query[str]:
        """Return the SHA-256 of the secret part of a server's token, which stays on the server."""
        command = f"sudo -n cut -d: -f4 {TOKEN_PATH} | tr -d '\\n' | sha256sum"
        result = yield self.command_on(server, command)
        return parse_stdout(require_pipeline_success(result), parse_sha256sum)

    @query
    def settings(self, node: Node) -> Query[dict[str, str]]:
        """Return the few settings that health checks need, as the node's files have them.

        As in RKE2, a flag overrides the configuration files, and those override a variable.
        """
        select = f"grep -v '^ *#' | grep -oE {shlex.quote(_UNIT_SETTING)}"
        config_result, unit_result = yield (
            self.command_on(node.name, _WANTED_KEYS.build_all_files_command()),
            self.command_on(node.name, f"{build_unit_dump_command(node)} | {select}"),
        )
        unit_output = require_executed(unit_result)
        unit_text = "" if unit_output.rc == 1 else require_success(unit_output).text
        settings = {}
        for path in re.findall("(?m)^.?RKE2_DATA_DIR=[^/]?(/.*)", unit_text):
            settings["data-dir"] = path
        for key, values in merge_rke2_configs(_WANTED_KEYS.read(config_result)).items():
            settings[key] = ",".join(values).strip()
        for key, value in re.findall(r"(?m)^ --([a-z-]+)[ =]?(.*)", unit_text):
            settings[key] = value.strip("\"'") or "true"
        return settings

    @query
    def setting(self, node: Node, key: str, default: str = "") -> Query[str]:
        """Return the value that RKE2 was started with, or else the one in the node's files."""
        with suppress(InconclusiveError):
            nodes = yield self.observer_for(Nodes).via_api.subquery()
            registered = nodes.find_node(node.name)
            if registered and registered.has_settings:
                return str(registered.read_settings().get(key, [default])[-1])
        settings = yield from self.settings.subquery(node)
        return settings.get(key) or default

    def get_data_dir(self, node: Node) -> str:
        """Return the node's data directory for use in advice, or the default if it is unknown."""
        if node.paths:
            return node.paths.data_dir
        with suppress(InconclusiveError):
            if path := re.match(r"/[\w./@+-]*", self.settings(node).get("data-dir", "")):
                return path[0].rstrip("/")
        return DATA_DIR

    def format_command(self, node: Node, arguments: str) -> str:
        """Return advice to run a subcommand of `rke2` on the node, with the node's own paths."""
        # sudo's own PATH lacks /usr/local/bin on RHEL and SLES, and /opt/rke2/bin everywhere.
        binary = f"{node.paths.prefix}/bin/rke2" if node.paths else RKE2
        data_dir = self.get_data_dir(node)
        option = "" if data_dir == DATA_DIR else f" --data-dir {data_dir}"
        return f"on {node.name}: sudo {binary} {arguments}{option}"


def parse_rke2_version(text: str) -> str:
    """Parse the output of `rke2 --version`."""
    if not (match := re.search(r"(?m)^\S+ version (v[\w.+-]{1,60})(?!\S)", text)):
        raise ParseError("no version of RKE2")
    return match[1]


def parse_manifests(text: str) -> dict[str, Manifest]:
    """Parse the `uid` and `image` lines that grep found in the manifests of the static pods."""
    fields: dict[str, dict[str, str]] = {}
    for component, key, value in _MANIFEST_LINE.findall(text):
        fields.setdefault(component, {}).setdefault(key, value)
    return {component: Manifest(**values) for component, values in fields.items()}


def normalize_version(text: str) -> str:
    """Return a version without its release candidate, which Kubernetes' components do not carry."""
    with suppress(ValueError):
        return str(replace(Rke2Version.parse(text), candidate=None))
    return sanitize(text, 60)


def get_image_version(image: str) -> str | None:
    """Return the normalized RKE2 version in an image's tag, or None if the tag has none."""
    version = Rke2Version.from_image(image)
    return normalize_version(str(version)) if version else None
